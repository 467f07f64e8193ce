# Prefix of every image name, such as registry.example.org/team. A release's chart defaults to its own registry. Without a
# prefix, images named borealis/... are never pulled, and must be on the nodes.
registry: ""

operator:
  image:
    # Image of the operator.
    repository: borealis/operator
    # Tag of that image. Defaults to the chart's appVersion.
    tag: ""
  # Pull policy of the operator's image.
  pullPolicy: IfNotPresent
  # One replica is active, and the others wait for its Lease. They take over immediately when it shuts down, or 4 to 8 s after
  # it is killed. The databases continue to serve, and a standby moves their endpoints if a writer fails meanwhile.
  replicas: 2
  podDisruptionBudget:
    # Keeps one replica running during a drain. The budget is created only if there are at least two replicas.
    enabled: true
  # Namespace whose clusters the operator manages. Defaults to all namespaces. If set, the operator can access namespaced objects only there.
  watchNamespace: ""
  # Enables detailed logging. By default, the operator logs only its decisions.
  verbose: false
  # Additional environment variables of the operator, each as {name: NAME, value: "value"}.
  extraEnv: []
  # Requests and limits of the operator's container.
  resources:
    requests: {cpu: 100m, memory: 128Mi}
    limits: {memory: 512Mi}
  # Labels of the Kubernetes nodes on which the operator may run.
  nodeSelector: {}
  # Tolerations of the operator's pods.
  tolerations: []
  # Affinity of the operator's pods. The replicas always prefer different Kubernetes nodes.
  affinity: {}
  # Makes the replicas also prefer different zones. Helm detects zones automatically; set this for `helm template` if the nodes have them.
  spreadAcrossZones: false
  # PriorityClass of the operator's pods.
  priorityClassName: ""
  # Additional annotations of the operator's pods.
  podAnnotations: {}
  # Additional labels of the operator's pods.
  podLabels: {}

engine:
  # Image of storage nodes and instances for each engineVersion: "15" to "18" are PostgreSQL, "8.4" and "9.7" are MySQL. A key
  # such as "17-postgis" names the image for spec.imageVariant: postgis. For "19", add an image of your own.
  images:
    "15": borealis/engine:15-0.5.0
    "15-postgis": borealis/engine-postgis:15-0.5.0
    "16": borealis/engine:16-0.5.0
    "16-postgis": borealis/engine-postgis:16-0.5.0
    "17": borealis/engine:17-0.5.0
    "17-postgis": borealis/engine-postgis:17-0.5.0
    "18": borealis/engine:18-0.5.0
    "18-postgis": borealis/engine-postgis:18-0.5.0
    "8.4": borealis/engine-mysql:8.4-0.5.0
    "9.7": borealis/engine-mysql:9.7-0.5.0
  # PostgreSQL version of a new cluster that has no spec.engineVersion. Defaults to "17", or to a later version whose image
  # you have changed above, except for the preview "19".
  defaultVersion: ""

# Instance classes for spec.instance.dbInstanceClass, each in the form db.tiny: {cpu: 250m, memory: 512Mi}.
# If set, they replace all default classes (db.small to db.4xlarge). MySQL requires at least 1Gi of memory.
instanceClasses: {}

console:
  # Runs the web console. It has no privileges: each request uses the Kubernetes token of its user.
  enabled: false
  # The console's URL, such as https://console.example.com. By default, it is reachable only through `kubectl port-forward` to port 7403.
  url: ""
  # URL of a Prometheus that scrapes the clusters. It lets the charts show the last seven days.
  prometheusUrl: ""
  # Requests and limits of its container.
  resources:
    requests: {cpu: 50m, memory: 128Mi}
    limits: {memory: 384Mi}

userRoles:
  # Adds Borealis's kinds to Kubernetes' roles view, edit and admin. Otherwise, bind the chart's two ClusterRoles for users yourself.
  aggregate: true

deletionProtectionPolicy:
  # The API server refuses to delete a DBCluster whose spec.deletionProtection is true, and to delete one in the foreground
  # while clones, Snapshots or the backup need its disks. The policy is cluster-scoped: enable it in one release of each
  # Kubernetes cluster.
  enabled: true

networkPolicies:
  # Creates NetworkPolicies for the operator and for each DBCluster. Only a cluster's own pods and the operator can reach its
  # internal ports, and spec.allowedClients restricts access to the database. If disabled, existing policies are deleted.
  enabled: true

# DNS suffix of the Kubernetes cluster. The databases' certificates have it in the full names of their Services.
clusterDomain: cluster.local

# Omits the user and group from pods, because OpenShift assigns them. Helm detects OpenShift automatically; set this for `helm template`.
openshift: false

monitoring:
  podMonitors:
    # PodMonitors for the Prometheus operator. Without it, use the pods' annotations prometheus.io/scrape and /port.
    enabled: false
    # The labels by which your Prometheus selects PodMonitors.
    labels: {}
    # Time between two scrapes, in seconds or minutes.
    interval: 15s
  dashboard:
    # A ConfigMap with the dashboard, which Grafana's sidecar loads.
    enabled: false
    # The labels by which that sidecar selects ConfigMaps.
    labels: {grafana_dashboard: "1"}
  alerts:
    # Alert rules for Prometheus.
    enabled: false
    # PrometheusRule, or ConfigMap to get a rules file for a Prometheus that runs without the Prometheus operator.
    kind: PrometheusRule
    # The labels by which your Prometheus selects rules.
    labels: {}
    # The URL at which you publish docs/runbooks. Each alert appends its page and its anchor.
    runbooks: docs/runbooks
    # The file name extension of the published pages: .html for the output of `make site`, or empty for none.
    runbookSuffix: .md

serviceAccount:
  # Name of the operator's ServiceAccount. Defaults to the name of the release.
  name: ""
  # Annotations of that ServiceAccount.
  annotations: {}

# Secrets for pulling the operator's image, each as {name: secret}. A DBCluster specifies its own.
imagePullSecrets: []
