{{- $prefix := include "borealis.name" . | trimSuffix "-operator" }}
{{- $aggregates := dig "aggregate" true (.Values.userRoles | default dict) }}
{{- $kinds := "[dbclusters, dbinstances, snapshots, backtracks, databases, databaseroles]" -}}
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $prefix }}-view
  labels:
    {{- include "borealis.labels" . | nindent 4 }}
    {{- if $aggregates }}
    rbac.authorization.k8s.io/aggregate-to-view: "true"
    {{- end }}
rules:
  - {apiGroups: [borealis.dev], resources: {{ $kinds }}, verbs: [get, list, watch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $prefix }}-edit
  labels:
    {{- include "borealis.labels" . | nindent 4 }}
    {{- if $aggregates }}
    rbac.authorization.k8s.io/aggregate-to-edit: "true"
    rbac.authorization.k8s.io/aggregate-to-admin: "true"
    {{- end }}
rules:
  - {apiGroups: [borealis.dev], resources: {{ $kinds }}, verbs: [get, list, watch, create, update, patch, delete, deletecollection]}
  - {apiGroups: [borealis.dev], resources: [dbclusters/scale], verbs: [get, update, patch]}
