apiVersion: v2
name: borealis
description: Aurora-style database clusters - a quorum volume of six storage nodes under unmodified PostgreSQL or MySQL
type: application
version: 0.5.0
appVersion: 0.5.0
kubeVersion: ">=1.27.0-0"
keywords: [postgresql, mysql, database, operator, aurora, high-availability]
