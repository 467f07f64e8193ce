{{- if (.Values.console).enabled }}
{{- $name := printf "%s-console" (include "borealis.name" . | trimSuffix "-operator") }}
{{- $selector := dict "app.kubernetes.io/name" "borealis-console" "app.kubernetes.io/instance" .Release.Name }}
{{- $labels := merge (deepCopy $selector) (include "borealis.labels" . | fromYaml) }}
{{- $openshift := .Values.openshift | default (.Capabilities.APIVersions.Has "security.openshift.io/v1") -}}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  labels: {{- toYaml $labels | nindent 4 }}
spec:
  replicas: 1
  selector:
    matchLabels: {{- toYaml $selector | nindent 6 }}
  template:
    metadata:
      labels: {{- toYaml $labels | nindent 8 }}
    spec:
      # The pod has no token of its own, only the certificate of the API server's authority.
      automountServiceAccountToken: false
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets: {{- toYaml . | nindent 8 }}
      {{- end }}
      securityContext:
        runAsNonRoot: true
        {{- if not $openshift }}
        runAsUser: 10001
        runAsGroup: 10001
        {{- end }}
        seccompProfile: {type: RuntimeDefault}
      terminationGracePeriodSeconds: 10
      containers:
        - name: console
          image: {{ include "borealis.operatorImage" . }}
          imagePullPolicy: {{ include "borealis.pullPolicy" . }}
          command: ["borealis-console"]
          args:
            - --ca-file=/etc/borealis/kubernetes/ca.crt
            {{- with .Values.console.url }}
            - {{ printf "--url=%s" . | quote }}
            {{- end }}
            {{- with .Values.console.prometheusUrl }}
            - {{ printf "--prometheus-url=%s" . | quote }}
            {{- end }}
          ports:
            - {name: http, containerPort: 7403}
          startupProbe:
            httpGet: {path: /healthz, port: http}
            periodSeconds: 1
            timeoutSeconds: 5
            failureThreshold: 1800
          livenessProbe:
            httpGet: {path: /healthz, port: http}
            timeoutSeconds: 5
          readinessProbe:
            httpGet: {path: /healthz, port: http}
            periodSeconds: 2
            timeoutSeconds: 3
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          resources: {{- toYaml .Values.console.resources | nindent 12 }}
          volumeMounts:
            - {name: kubernetes, mountPath: /etc/borealis/kubernetes, readOnly: true}
            - {name: tmp, mountPath: /tmp}
      volumes:
        - name: tmp  # SQL drivers read a cluster's CA from a file
          emptyDir: {sizeLimit: 16Mi}
        - name: kubernetes
          configMap: {name: kube-root-ca.crt}
      {{- with .Values.operator.nodeSelector }}
      nodeSelector: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.operator.tolerations }}
      tolerations: {{- toYaml . | nindent 8 }}
      {{- end }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  labels: {{- toYaml $labels | nindent 4 }}
spec:
  selector: {{- toYaml $selector | nindent 4 }}
  ports:
    - {name: http, port: 7403, targetPort: http}
{{- end }}
