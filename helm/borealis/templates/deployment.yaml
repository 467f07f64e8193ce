{{- $openshift := .Values.openshift | default (.Capabilities.APIVersions.Has "security.openshift.io/v1") -}}
{{- /* The scheduler ignores all spread constraints on a node that lacks the label of one. Autopilot refuses anti-affinity. */ -}}
{{- $zone := "topology.kubernetes.io/zone" -}}
{{- $hasZones := .Values.operator.spreadAcrossZones -}}
{{- range (lookup "v1" "Node" "" "").items -}}
{{- $hasZones = or $hasZones (hasKey (.metadata.labels | default dict) $zone) -}}
{{- end -}}
{{- $domains := compact (list "kubernetes.io/hostname" (ternary $zone "" (not (empty $hasZones)))) -}}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ include "borealis.name" . }}
  namespace: {{ .Release.Namespace }}
  labels: {{- include "borealis.labels" . | nindent 4 }}
spec:
  replicas: {{ .Values.operator.replicas }}
  selector:
    matchLabels: {{- include "borealis.selector" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "borealis.labels" . | nindent 8 }}
        {{- with .Values.operator.podLabels }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      annotations:
        prometheus.io/scrape: "true"
        prometheus.io/port: "7402"
        # Borealis's own ports bypass the sidecars of service meshes.
        {{- $annotations := deepCopy (.Values.operator.podAnnotations | default dict) }}
        {{- range list "traffic.sidecar.istio.io/excludeInboundPorts" "traffic.sidecar.istio.io/excludeOutboundPorts" "config.linkerd.io/skip-inbound-ports" "config.linkerd.io/skip-outbound-ports" }}
        {{- $_ := set $annotations . (list (get $annotations . | toString) "7400,7401,7402,7403" | compact | join ",") }}
        {{- end }}
        {{- with $annotations }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    spec:
      serviceAccountName: {{ include "borealis.serviceAccount" . }}
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.operator.priorityClassName }}
      priorityClassName: {{ . }}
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
        - name: operator
          image: {{ include "borealis.operatorImage" . }}
          imagePullPolicy: {{ include "borealis.pullPolicy" . }}
          command: ["borealis-operator"]
          args:
            - --lease-name={{ include "borealis.name" . }}
            {{- with .Values.operator.watchNamespace }}
            - --namespace={{ . }}
            {{- end }}
            {{- if .Values.operator.verbose }}
            - --verbose
            {{- end }}
          ports:
            - {name: probe, containerPort: 7402}
          startupProbe:
            httpGet: {path: /healthz, port: probe}
            periodSeconds: 1
            timeoutSeconds: 5
            failureThreshold: 1800
          livenessProbe:
            httpGet: {path: /healthz, port: probe}
            periodSeconds: 10
            timeoutSeconds: 5
          readinessProbe:
            httpGet: {path: /readyz, port: probe}
            periodSeconds: 2
            timeoutSeconds: 3
          env:
            - name: BOREALIS_ENGINE_IMAGES
              value: {{ include "borealis.engineImages" . | quote }}
            - name: BOREALIS_DEFAULT_ENGINE_VERSION
              value: {{ include "borealis.defaultEngineVersion" . | quote }}
            {{- if .Values.networkPolicies.enabled }}
            # The operator's namespace and labels, for the NetworkPolicies of clusters; without them clusters get none.
            - name: BOREALIS_OPERATOR_PEER
              value: {{ include "borealis.peer" . | quote }}
            {{- end }}
            {{- with .Values.instanceClasses }}
            - name: BOREALIS_INSTANCE_CLASSES
              value: {{ toJson . | quote }}
            {{- end }}
            - name: BOREALIS_CLUSTER_DOMAIN
              value: {{ .Values.clusterDomain | default "cluster.local" | quote }}
            {{- if $openshift }}
            - name: BOREALIS_OPENSHIFT
              value: "true"
            {{- end }}
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: POD_NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            - name: POD_IP
              valueFrom: {fieldRef: {fieldPath: status.podIP}}
            {{- with .Values.operator.extraEnv }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          resources: {{- toYaml .Values.operator.resources | nindent 12 }}
          volumeMounts:
            - {name: tmp, mountPath: /tmp}
      volumes:
        - name: tmp
          emptyDir: {sizeLimit: 64Mi}
      {{- with .Values.operator.nodeSelector }}
      nodeSelector: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.operator.affinity }}
      affinity: {{- toYaml . | nindent 8 }}
      {{- end }}
      topologySpreadConstraints:
        {{- range $domains }}
        - maxSkew: 1
          topologyKey: {{ . }}
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {{- include "borealis.selector" $ | nindent 14 }}
        {{- end }}
      tolerations:
        # The operator repairs clusters, so it must leave a dead Kubernetes node sooner than other pods.
        - {key: node.kubernetes.io/not-ready, operator: Exists, effect: NoExecute, tolerationSeconds: 10}
        - {key: node.kubernetes.io/unreachable, operator: Exists, effect: NoExecute, tolerationSeconds: 10}
        {{- with .Values.operator.tolerations }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
{{- if and .Values.operator.podDisruptionBudget.enabled (gt (int .Values.operator.replicas) 1) }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "borealis.name" . }}
  namespace: {{ .Release.Namespace }}
  labels: {{- include "borealis.labels" . | nindent 4 }}
spec:
  minAvailable: 1
  selector:
    matchLabels: {{- include "borealis.selector" . | nindent 6 }}
{{- end }}
