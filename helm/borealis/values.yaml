# Prefix of every image name, such as registry.example.org/team; empty: no prefix.
registry: ""

operator:
  image:
    repository: borealis/operator
    tag: ""              # empty: the chart's appVersion
  pullPolicy: IfNotPresent
  # One replica is the leader. The others wait for its Lease: they take over at once when it stops normally, 4 to 8 s after
  # it was killed. Databases are served all the time; only a failover in these seconds has to wait.
  replicas: 2
  podDisruptionBudget:
    enabled: true        # a drain leaves one replica; created only with two replicas or more
  # Namespace whose clusters the operator manages; empty: all. With a name, it has rights on objects of that namespace only.
  watchNamespace: ""
  verbose: false         # log more than decisions
  extraEnv: []           # - {name: NAME, value: "value"}
  resources:
    requests: {cpu: 100m, memory: 128Mi}
    limits: {memory: 512Mi}
  nodeSelector: {}
  tolerations: []
  affinity: {}           # empty: replicas avoid each other's Kubernetes nodes
  priorityClassName: ""
  podAnnotations: {}
  podLabels: {}

engine:
  # Image of storage nodes and instances for each PostgreSQL major; the highest is the default of DBCluster's engineVersion.
  images:
    "17": borealis/engine:17-0.1.0

# Names for sizes of instances (spec.instance.dbInstanceClass); empty: db.small to db.4xlarge. A table here replaces all.
instanceClasses: {}      # db.tiny: {cpu: 250m, memory: 512Mi}

# The API server refuses to delete a DBCluster whose spec.deletionProtection is true, and to delete one in the foreground
# while clones or Snapshots need its disks. The policy is cluster-scoped: enable it in one release of each
# Kubernetes cluster.
deletionProtectionPolicy:
  enabled: true

# NetworkPolicies for the operator and for each DBCluster. Only the cluster's own pods and the operator reach its internal
# ports; spec.allowedClients (default: all pods) reach PostgreSQL. If disabled, the operator deletes existing ones too.
networkPolicies:
  enabled: true

monitoring:
  # PodMonitors for the Prometheus operator. Without it, use the pods' annotations prometheus.io/scrape and /port.
  podMonitors:
    enabled: false
    labels: {}           # the labels that your Prometheus selects
    interval: 15s
  # A ConfigMap that Grafana's sidecar loads.
  dashboard:
    enabled: false
    labels: {grafana_dashboard: "1"}
  alerts:
    enabled: false
    kind: PrometheusRule # or ConfigMap: a rules file for a Prometheus without operator
    labels: {}
    # Address of the pages of docs/runbooks for your team; each alert appends the name of its page.
    runbooks: docs/runbooks

serviceAccount:
  name: ""               # empty: the release's own name
  annotations: {}

imagePullSecrets: []     # - {name: secret}
