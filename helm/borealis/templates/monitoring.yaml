{{- $name := include "borealis.name" . }}
{{- with .Values.monitoring.podMonitors }}
{{- if .enabled }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ $name }}
  namespace: {{ $.Release.Namespace }}
  labels: {{- merge (include "borealis.labels" $ | fromYaml) .labels | toYaml | nindent 4 }}
spec:
  selector:
    matchLabels: {{- include "borealis.selector" $ | nindent 6 }}
  podMetricsEndpoints:
    - {port: probe, interval: {{ .interval }}}
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ $name }}-databases
  namespace: {{ $.Release.Namespace }}
  labels: {{- merge (include "borealis.labels" $ | fromYaml) .labels | toYaml | nindent 4 }}
spec:
  namespaceSelector:
    {{- with $.Values.operator.watchNamespace }}
    matchNames: [{{ . }}]
    {{- else }}
    any: true
    {{- end }}
  selector:
    matchLabels: {app.kubernetes.io/managed-by: borealis}
  podMetricsEndpoints:
    - port: probe
      interval: {{ .interval }}
      relabelings:
        - {sourceLabels: [__meta_kubernetes_namespace], targetLabel: dbcluster_namespace}
        - {sourceLabels: [__meta_kubernetes_pod_label_borealis_dev_cluster], targetLabel: dbcluster}
        - {sourceLabels: [__meta_kubernetes_pod_label_borealis_dev_component], targetLabel: component}
{{- end }}
{{- end }}
{{- with .Values.monitoring.dashboard }}
{{- if .enabled }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}-dashboard
  namespace: {{ $.Release.Namespace }}
  labels: {{- merge (include "borealis.labels" $ | fromYaml) .labels | toYaml | nindent 4 }}
data:
  borealis.json: |
    {{- $.Files.Get "monitoring/dashboard.json" | nindent 4 }}
{{- end }}
{{- end }}
{{- with .Values.monitoring.alerts }}
{{- if .enabled }}
{{- $rules := $.Files.Get "monitoring/alerts.yaml" | replace ".md#" (printf "%s#" (dig "runbookSuffix" ".md" .)) }}
{{- $rules = replace "RUNBOOKS/" (printf "%s/" (trimSuffix "/" .runbooks)) $rules }}
---
{{- if eq .kind "PrometheusRule" }}
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
{{- else }}
apiVersion: v1
kind: ConfigMap
{{- end }}
metadata:
  name: {{ $name }}-alerts
  namespace: {{ $.Release.Namespace }}
  labels: {{- merge (include "borealis.labels" $ | fromYaml) .labels | toYaml | nindent 4 }}
{{- if eq .kind "PrometheusRule" }}
spec:
  {{- $rules | nindent 2 }}
{{- else }}
data:
  borealis.yaml: |
    {{- $rules | nindent 4 }}
{{- end }}
{{- end }}
{{- end }}
