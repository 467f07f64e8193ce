# Extensions in two databases. Borealis preloads the library that one of them needs.
apiVersion: borealis.dev/v1alpha1
kind: DBCluster
metadata:
  name: extensions
spec:
  engine: postgresql
  readers: 1
  databaseName: app
  extensions:
    - name: pg_stat_statements
    - name: postgres_fdw
    - name: postgres_fdw
      database: reports   # once it is there: CREATE DATABASE reports
