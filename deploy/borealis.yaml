# Rendered from helm/borealis by `make manifest`: change the chart, not this file.
#   kubectl apply --server-side -f borealis.yaml
apiVersion: v1
kind: Namespace
metadata:
  name: borealis-system
---
# Source: borealis/crds/backtracks.borealis.dev.yaml
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: backtracks.borealis.dev
spec:
  group: borealis.dev
  scope: Namespaced
  names:
    kind: Backtrack
    listKind: BacktrackList
    plural: backtracks
    singular: backtrack
    categories: [borealis]
  versions:
    - name: v1alpha1
      served: true
      storage: true
      subresources:
        status: {}
      additionalPrinterColumns:
        - {name: Cluster, type: string, jsonPath: .spec.clusterName}
        - {name: Status, type: string, jsonPath: .status.status}
        - {name: Point, type: string, jsonPath: .status.point}
        - {name: Message, type: string, jsonPath: '.status.conditions[?(@.type=="Complete")].message', priority: 1}
        - {name: Age, type: date, jsonPath: .metadata.creationTimestamp}
      schema:
        openAPIV3Schema:
          description: >-
            Rewinds a running DBCluster to an earlier point, in place. Clients see a failover. It is performed only once, even if
            the object is deleted and applied again. Another Backtrack can undo it within the cluster's spec.backtrackWindow.
          type: object
          required: [spec]
          properties:
            apiVersion:
              description: Version of this schema.
              type: string
            kind:
              description: Always Backtrack.
              type: string
            metadata:
              type: object
            spec:
              description: The cluster, and the target of the backtrack.
              type: object
              required: [clusterName]
              x-kubernetes-validations:
                - rule: "self == oldSelf"
                  message: "spec: cannot change; create another Backtrack"
                - rule: "[has(self.time), has(self.lsn), has(self.snapshot), has(self.undo), has(self.undoUpgrade), has(self.recover)].exists_one(given, given)"
                  message: "spec: must name one of time, lsn, snapshot, undo, undoUpgrade and recover; leave out the others"
              properties:
                clusterName:
                  description: Name of the DBCluster, in the same namespace.
                  type: string
                  maxLength: 45
                  x-kubernetes-validations:
                    - rule: "self.matches('^[a-z]([-a-z0-9]*[a-z0-9])?$')"
                      message: "is not a valid DBCluster name; use one such as shop-2"
                time:
                  description: >-
                    The point in time to return to. All commits at or before this time are kept. It is an RFC 3339 timestamp, or
                    an offset from the creation of this Backtrack, such as -5m or -1d.
                  type: string
                  maxLength: 40
                  x-kubernetes-validations:
                    - rule: "(self.matches('^-([0-9]{1,5}d)?([0-9]{1,5}h)?([0-9]{1,5}m)?([0-9]{1,5}s)?$') && self.matches('[1-9]')) || self.matches('^[0-9]{4}-[0-9]{2}-[0-9]{2}[T ][0-9]{2}:[0-9]{2}:[0-9]{2}([.][0-9]+)?(Z|[-+][0-9]{2}(:?[0-9]{2})?)$')"
                      message: "is not a valid time; use a form with a zone such as 2026-05-04T03:02:01Z, or a span such as -5m, -1h30m or -1d"
                lsn:
                  description: Position in the cluster's transaction log, such as 0/16B3748.
                  type: string
                  maxLength: 17
                  x-kubernetes-validations:
                    - rule: "self.matches('^[0-9A-Fa-f]{1,8}/[0-9A-Fa-f]{1,8}$')"
                      message: "is not a valid LSN; use a form such as 0/16B3748"
                snapshot:
                  description: Name of a Snapshot of the cluster.
                  type: string
                  minLength: 1
                  maxLength: 253
                undo:
                  description: Name of a completed Backtrack to undo. The database returns to its state just before that Backtrack.
                  type: string
                  minLength: 1
                  maxLength: 253
                undoUpgrade:
                  description: >-
                    Returns the database to its state and version just before its last major upgrade. A Snapshot preserves the
                    later commits. This does not require spec.backtrackWindow.
                  type: boolean
                  enum: [true]
                recover:
                  description: >-
                    Recovers a MySQL cluster that has no writer because replay has stopped. It replays the whole binlog, and
                    either applies each failing transaction row by row as far as possible, or skips it. The table
                    mysql.borealis_rows_in_doubt lists the changes that were not applied as committed.
                  type: string
                  enum: [apply, skip]
            status:
              description: State of the Backtrack.
              type: object
              # Flux and Helm take an object without a status for ready
              default:
                conditions:
                  - {type: Reconciling, status: "True", reason: Pending, message: waiting for the operator, lastTransitionTime: "1970-01-01T00:00:00Z"}
              properties:
                status:
                  description: >-
                    pending, applying, completed or failed. A failed Backtrack has changed nothing, unless the reason of condition
                    Complete is Interrupted.
                  type: string
                point:
                  description: The time or position that the spec names.
                  type: string
                epoch:
                  description: Epoch of the first writer that the operator asked to perform the backtrack.
                  type: integer
                  format: int64
                engineVersion:
                  description: Major version at the target, if the backtrack crosses a major upgrade.
                  type: string
                snapshot:
                  description: The Snapshot that preserves the commits that undoUpgrade has undone.
                  type: string
                leftLsn:
                  description: End of the transaction log before the backtrack. A Backtrack or a clone can use it as its target.
                  type: string
                leftTime:
                  description: When the database was rewound from leftLsn.
                  type: string
                  format: date-time
                conditions:
                  description: Complete. Its message shows the progress, or the cause of a failure. Reconciling until it ends, and Stalled if it has failed.
                  type: array
                  x-kubernetes-list-type: map
                  x-kubernetes-list-map-keys: [type]
                  items:
                    description: One condition.
                    type: object
                    required: [type, status, reason, message, lastTransitionTime]
                    properties:
                      type:
                        description: Name of the condition.
                        type: string
                        maxLength: 316
                      status:
                        description: "True, False or Unknown."
                        type: string
                        enum: ["True", "False", "Unknown"]
                      reason:
                        description: A machine-readable reason for the status.
                        type: string
                        maxLength: 1024
                      message:
                        description: A human-readable explanation.
                        type: string
                        maxLength: 32768
                      observedGeneration:
                        description: Generation of the spec that the condition describes.
                        type: integer
                        format: int64
                      lastTransitionTime:
                        description: When the status last changed.
                        type: string
                        format: date-time

---
# Source: borealis/crds/databaseroles.borealis.dev.yaml
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: databaseroles.borealis.dev
spec:
  group: borealis.dev
  scope: Namespaced
  names:
    kind: DatabaseRole
    listKind: DatabaseRoleList
    plural: databaseroles
    singular: databaserole
    categories: [borealis]
  versions:
    - name: v1alpha1
      served: true
      storage: true
      subresources:
        status: {}
      additionalPrinterColumns:
        - {name: Cluster, type: string, jsonPath: .spec.clusterName}
        - {name: Role, type: string, jsonPath: .status.name}
        - {name: Ready, type: string, jsonPath: '.status.conditions[?(@.type=="Ready")].status'}
        - {name: Secret, type: string, jsonPath: .status.secretName}
        - {name: Message, type: string, jsonPath: '.status.conditions[?(@.type=="Ready")].message', priority: 1}
        - {name: Age, type: date, jsonPath: .metadata.creationTimestamp}
      schema:
        openAPIV3Schema:
          description: A login role in a DBCluster, with its privileges. The Secret NAME-role has its password and connection URIs.
          type: object
          required: [spec]
          properties:
            apiVersion:
              description: Version of this schema.
              type: string
            kind:
              description: Always DatabaseRole.
              type: string
            metadata:
              type: object
            spec:
              description: The cluster, and the role.
              type: object
              required: [clusterName]
              x-kubernetes-validations:
                - rule: "has(self.name) == has(oldSelf.name) && (!has(self.name) || self.name == oldSelf.name)"
                  message: "spec.name: cannot change; create another DatabaseRole"
              properties:
                clusterName:
                  description: Name of the DBCluster, in the same namespace.
                  type: string
                  maxLength: 45
                  x-kubernetes-validations:
                    - rule: "self.matches('^[a-z]([-a-z0-9]*[a-z0-9])?$')"
                      message: "is not a valid DBCluster name; use one such as shop-2"
                name:
                  description: Name of the role in SQL. The default is the name of this object, with '_' for '-' and '.'.
                  type: string
                  maxLength: 63
                  x-kubernetes-validations:
                    - rule: "self.matches('^[a-z_][-a-z0-9_]*$')"
                      message: "is not a valid name; use lower case letters, digits, '_' and '-', such as shop_eu"
                grants:
                  description: >-
                    Privileges on databases. They cover all tables, including those that are created later. The role's Secret
                    names the first database.
                  type: array
                  maxItems: 100
                  x-kubernetes-list-type: map
                  x-kubernetes-list-map-keys: [database]
                  items:
                    description: Access to one database.
                    type: object
                    required: [database, access]
                    properties:
                      database:
                        description: Name of the database in SQL.
                        type: string
                        maxLength: 63
                      access:
                        description: read selects rows, write also changes them, and owner also creates, alters and drops objects.
                        type: string
                        enum: [read, write, owner]
                memberOf:
                  description: Other roles that this one is a member of. The master user must be able to grant them.
                  type: array
                  maxItems: 100
                  x-kubernetes-list-type: set
                  items:
                    description: Name of a role in SQL.
                    type: string
                    maxLength: 63
                connectionLimit:
                  description: Maximum number of connections of the role to each instance. By default, there is no limit.
                  type: integer
                  format: int32
                  minimum: 1
                passwordSecret:
                  description: A Secret with the password. If omitted, the operator generates one.
                  type: object
                  required: [name]
                  properties:
                    name:
                      description: Name of a Secret in this namespace that has the key password, and the label borealis.dev/role-password=true.
                      type: string
                      maxLength: 253
                passwordRevision:
                  description: Change this number to have a new password generated.
                  type: integer
                  format: int32
                  minimum: 0
                adopt:
                  description: Manage the role even if it already exists.
                  type: boolean
                deletionPolicy:
                  description: Whether the deletion of this object drops the role, unless another object declares it. The default is Retain.
                  type: string
                  enum: [Retain, Delete]
            status:
              description: State of the DatabaseRole.
              type: object
              # Flux and Helm take an object without a status for ready
              default: {observedGeneration: -1}
              properties:
                observedGeneration:
                  description: Generation of the spec that this status describes.
                  type: integer
                  format: int64
                clusterName:
                  description: The DBCluster that this status describes. A deletion drops the role in no other.
                  type: string
                name:
                  description: Name of the role in SQL.
                  type: string
                secretName:
                  description: Name of the Secret with the password and the connection URIs.
                  type: string
                conditions:
                  description: Ready. Its message names the field and the remedy if something is wrong. Stalled while the spec is invalid.
                  type: array
                  x-kubernetes-list-type: map
                  x-kubernetes-list-map-keys: [type]
                  items:
                    description: One condition.
                    type: object
                    required: [type, status, reason, message, lastTransitionTime]
                    properties:
                      type:
                        description: Name of the condition.
                        type: string
                        maxLength: 316
                      status:
                        description: "True, False or Unknown."
                        type: string
                        enum: ["True", "False", "Unknown"]
                      reason:
                        description: A machine-readable reason for the status.
                        type: string
                        maxLength: 1024
                      message:
                        description: A human-readable explanation.
                        type: string
                        maxLength: 32768
                      observedGeneration:
                        description: Generation of the spec that the condition describes.
                        type: integer
                        format: int64
                      lastTransitionTime:
                        description: When the status last changed.
                        type: string
                        format: date-time

---
# Source: borealis/crds/databases.borealis.dev.yaml
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: databases.borealis.dev
spec:
  group: borealis.dev
  scope: Namespaced
  names:
    kind: Database
    listKind: DatabaseList
    plural: databases
    singular: database
    categories: [borealis]
  versions:
    - name: v1alpha1
      served: true
      storage: true
      subresources:
        status: {}
      additionalPrinterColumns:
        - {name: Cluster, type: string, jsonPath: .spec.clusterName}
        - {name: Database, type: string, jsonPath: .status.name}
        - {name: Ready, type: string, jsonPath: '.status.conditions[?(@.type=="Ready")].status'}
        - {name: Message, type: string, jsonPath: '.status.conditions[?(@.type=="Ready")].message', priority: 1}
        - {name: Age, type: date, jsonPath: .metadata.creationTimestamp}
      schema:
        openAPIV3Schema:
          description: >-
            A database in a DBCluster. Only the master user and the roles with a grant can use it.
          type: object
          required: [spec]
          properties:
            apiVersion:
              description: Version of this schema.
              type: string
            kind:
              description: Always Database.
              type: string
            metadata:
              type: object
            spec:
              description: The cluster, and the database.
              type: object
              required: [clusterName]
              x-kubernetes-validations:
                - rule: "has(self.name) == has(oldSelf.name) && (!has(self.name) || self.name == oldSelf.name)"
                  message: "spec.name: cannot change; create another Database"
                - rule: "has(self.locale) == has(oldSelf.locale) && (!has(self.locale) || self.locale == oldSelf.locale)"
                  message: "spec.locale: cannot change; create another Database"
                - rule: "has(self.icuLocale) == has(oldSelf.icuLocale) && (!has(self.icuLocale) || self.icuLocale == oldSelf.icuLocale)"
                  message: "spec.icuLocale: cannot change; create another Database"
                - rule: "has(self.collation) == has(oldSelf.collation) && (!has(self.collation) || self.collation == oldSelf.collation)"
                  message: "spec.collation: cannot change; create another Database"
              properties:
                clusterName:
                  description: Name of the DBCluster, in the same namespace.
                  type: string
                  maxLength: 45
                  x-kubernetes-validations:
                    - rule: "self.matches('^[a-z]([-a-z0-9]*[a-z0-9])?$')"
                      message: "is not a valid DBCluster name; use one such as shop-2"
                name:
                  description: Name of the database in SQL. The default is the name of this object, with '_' for '-' and '.'.
                  type: string
                  maxLength: 63
                  x-kubernetes-validations:
                    - rule: "self.matches('^[a-z_][-a-z0-9_]*$')"
                      message: "is not a valid name; use lower case letters, digits, '_' and '-', such as shop_eu"
                locale:
                  description: For PostgreSQL, the operating system's locale of a new database, such as en_US.UTF-8.
                  type: string
                  maxLength: 100
                icuLocale:
                  description: For PostgreSQL, the ICU locale that sorts a new database, such as de-DE.
                  type: string
                  maxLength: 100
                collation:
                  description: For MySQL, the default collation of a new database, such as utf8mb4_bin.
                  type: string
                  maxLength: 64
                extensions:
                  description: For PostgreSQL, extensions to create in the database, as in spec.extensions of a DBCluster.
                  type: array
                  maxItems: 100
                  items:
                    description: One extension.
                    type: object
                    required: [name]
                    properties:
                      name:
                        description: Name of the extension.
                        type: string
                        maxLength: 63
                adopt:
                  description: Manage the database even if it already exists.
                  type: boolean
                deletionPolicy:
                  description: Whether the deletion of this object drops the database, unless another object declares it. The default is Retain.
                  type: string
                  enum: [Retain, Delete]
            status:
              description: State of the Database.
              type: object
              # Flux and Helm take an object without a status for ready
              default: {observedGeneration: -1}
              properties:
                observedGeneration:
                  description: Generation of the spec that this status describes.
                  type: integer
                  format: int64
                clusterName:
                  description: The DBCluster that this status describes. A deletion drops the database in no other.
                  type: string
                name:
                  description: Name of the database in SQL.
                  type: string
                conditions:
                  description: Ready. Its message names the field and the remedy if something is wrong. Stalled while the spec is invalid.
                  type: array
                  x-kubernetes-list-type: map
                  x-kubernetes-list-map-keys: [type]
                  items:
                    description: One condition.
                    type: object
                    required: [type, status, reason, message, lastTransitionTime]
                    properties:
                      type:
                        description: Name of the condition.
                        type: string
                        maxLength: 316
                      status:
                        description: "True, False or Unknown."
                        type: string
                        enum: ["True", "False", "Unknown"]
                      reason:
                        description: A machine-readable reason for the status.
                        type: string
                        maxLength: 1024
                      message:
                        description: A human-readable explanation.
                        type: string
                        maxLength: 32768
                      observedGeneration:
                        description: Generation of the spec that the condition describes.
                        type: integer
                        format: int64
                      lastTransitionTime:
                        description: When the status last changed.
                        type: string
                        format: date-time

---
# Source: borealis/crds/dbclusters.borealis.dev.yaml
# Values are checked by rules and not by `pattern`, whose message would show a regular expression. An API server limits the
# cost of a rule: the length of its expression, times maxLength, times the maxItems of all lists around it.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: dbclusters.borealis.dev
spec:
  group: borealis.dev
  scope: Namespaced
  names:
    kind: DBCluster
    listKind: DBClusterList
    plural: dbclusters
    singular: dbcluster
    shortNames: [dbc]
    categories: [all, borealis]
  versions:
    - name: v1alpha1
      served: true
      storage: true
      subresources:
        status: {}
        scale:
          specReplicasPath: .spec.readers
          statusReplicasPath: .status.readers
          labelSelectorPath: .status.selector
      additionalPrinterColumns:
        - {name: Engine, type: string, jsonPath: .spec.engine}
        - {name: Version, type: string, jsonPath: .status.engineVersion}
        - {name: Status, type: string, jsonPath: .status.status}
        - {name: Writer, type: string, jsonPath: .status.writer}
        - {name: Readers, type: integer, jsonPath: .status.readers}
        - {name: Storage, type: string, jsonPath: .status.storage}
        - {name: Epoch, type: integer, jsonPath: .status.epoch, priority: 1}
        - {name: Endpoint, type: string, jsonPath: .status.endpoint, priority: 1}
        - {name: Reader-Endpoint, type: string, jsonPath: .status.readerEndpoint, priority: 1}
        - {name: Used, type: string, jsonPath: .status.storageUsed, priority: 1}
        - {name: Size, type: string, jsonPath: .status.volume.size, priority: 1}
        - {name: Log, type: string, jsonPath: .status.volume.log, priority: 1}
        - {name: Copies, type: string, jsonPath: '.status.conditions[?(@.type=="StorageHealthy")].message', priority: 1}
        - {name: Durable, type: string, jsonPath: .status.durableLsn, priority: 1}
        - {name: Age, type: date, jsonPath: .metadata.creationTimestamp}
      schema:
        openAPIV3Schema:
          description: >-
            A database cluster with one writer and up to 15 readers. They share a volume, which has six copies on storage nodes in
            three zones.
          type: object
          required: [spec]
          x-kubernetes-validations:
            - rule: "size(self.metadata.name) <= 45"
              message: "metadata.name: must have 45 characters at most, because pod names derive from it; use a shorter name"
            - rule: "self.metadata.name.matches('^[a-z]([-a-z0-9]*[a-z0-9])?$')"
              message: "metadata.name: must start with a letter and have lower case letters, digits and '-' only, because it becomes the name of a Service; use another name"
            - rule: "!has(self.spec.engineVersion) || !has(self.status) || !has(self.status.engineVersion) || self.spec.engineVersion >= self.status.engineVersion || (has(oldSelf.spec.engineVersion) && self.spec.engineVersion == oldSelf.spec.engineVersion)"
              message: "spec.engineVersion: cannot be lower than status.engineVersion; set it to that, or go back to before an upgrade with `borealis upgrade --undo`"
            - rule: "!has(self.spec.customEndpoints) || self.spec.customEndpoints.all(each, size(self.metadata.name) + size(each.name) <= 55)"
              message: "spec.customEndpoints: a name and that of the DBCluster may have 55 characters together, because they make the name of a Service; use a shorter name"
            # Two rules, for a new DBCluster and for a change. One that has a smaller size from an earlier release keeps it
            - rule: "(has(self.status) && (!has(self.status.observedGeneration) || self.status.observedGeneration >= 0)) || !has(self.spec.instance) || !has(self.spec.instance.scratch) || !self.spec.instance.scratch.size.matches('^(([1-9][0-9]?|[1-4][0-9][0-9]|50[0-9]|51[01])([.][0-9]+)? ?Mi?|5([12][0-9]|3[0-6])([.][0-9]+)? ?M)B?$')"
              message: &smallest-disk "spec.instance.scratch.size: must be at least 512Mi, for WAL and the files that every server needs; use a larger size"
            - rule: "!has(self.spec.instance) || !has(self.spec.instance.scratch) || !self.spec.instance.scratch.size.matches('^(([1-9][0-9]?|[1-4][0-9][0-9]|50[0-9]|51[01])([.][0-9]+)? ?Mi?|5([12][0-9]|3[0-6])([.][0-9]+)? ?M)B?$') || (has(oldSelf.spec.instance) && has(oldSelf.spec.instance.scratch) && self.spec.instance.scratch.size == oldSelf.spec.instance.scratch.size)"
              message: *smallest-disk
          properties:
            apiVersion:
              description: Version of this schema.
              type: string
            kind:
              description: Always DBCluster.
              type: string
            metadata:
              type: object
            spec:
              description: The desired state of the cluster.
              type: object
              x-kubernetes-validations:
                - rule: "(has(self.databaseName) ? self.databaseName : '') == (has(oldSelf.databaseName) ? oldSelf.databaseName : '')"
                  message: "spec.databaseName: cannot change; create further databases with CREATE DATABASE"
                - rule: "has(self.availabilityZones) ? (has(oldSelf.availabilityZones) && self.availabilityZones.all(zone, zone in oldSelf.availabilityZones)) : !has(oldSelf.availabilityZones)"
                  message: "spec.availabilityZones: cannot change, because the disks are in their zones; create a clone in the other zones"
                - rule: "!has(self.serverless) || !has(self.instance) || !(has(self.instance.dbInstanceClass) || (has(self.instance.resources) && (has(self.instance.resources.cpu) || has(self.instance.resources.memory))))"
                  message: "spec.serverless: replaces dbInstanceClass, cpu and memory of spec.instance; leave those out"
                - rule: "has(self.source) == has(oldSelf.source)"
                  message: "spec.source: cannot be added or removed; create another DBCluster"
                - rule: "has(self.temporaryCloneOf) ? (has(oldSelf.temporaryCloneOf) && self.temporaryCloneOf == oldSelf.temporaryCloneOf) : !has(oldSelf.temporaryCloneOf)"
                  message: "spec.temporaryCloneOf: cannot change; create another DBCluster"
                - rule: "!has(self.temporaryCloneOf) || (has(self.source) && has(self.source.mode) && self.source.mode == 'copyOnWrite' && !has(self.backup) && !has(self.global) && !has(self.ttl) && !self.deletionProtection)"
                  message: "spec.temporaryCloneOf: needs spec.source.mode copyOnWrite, and excludes backup, global, ttl and deletionProtection; leave it out"
                - rule: "(has(self.storageEncrypted) && self.storageEncrypted) == has(self.kmsKeyId)"
                  message: "spec.storageEncrypted and spec.kmsKeyId: each needs the other; set storageEncrypted: true and name a key such as secret://my-key, or leave both out"
                - rule: "(has(self.kmsKeyId) ? self.kmsKeyId : '') == (has(oldSelf.kmsKeyId) ? oldSelf.kmsKeyId : '')"
                  message: "spec.kmsKeyId: cannot change, and neither can spec.storageEncrypted; restore a Snapshot into a new DBCluster with that key"
                - rule: "(has(self.kmsSecret) ? self.kmsSecret.name : '') == (has(oldSelf.kmsSecret) ? oldSelf.kmsSecret.name : '')"
                  message: "spec.kmsSecret: cannot change; change the keys of that Secret instead, which running pods follow"
                - rule: "!has(self.kmsSecret) || (has(self.kmsKeyId) && !self.kmsKeyId.startsWith('secret://'))"
                  message: "spec.kmsSecret: is only for a spec.kmsKeyId in AWS KMS or Vault; leave it out"
                - rule: "has(self.kmsSecret) || !has(self.kmsKeyId) || !self.kmsKeyId.startsWith('vault://')"
                  message: "spec.kmsKeyId: needs the address of Vault; name a Secret with VAULT_ADDR in spec.kmsSecret.name"
                - rule: "!has(self.readerAutoscaling) || self.readers >= 1"
                  message: "spec.readers: must be 1 or more with spec.readerAutoscaling, because a HorizontalPodAutoscaler does not act on 0; leave it out"
                # What depends on the engine. Each name of an engine ends with its plain one.
                - rule: "!has(self.engineVersion) || self.engine.endsWith('mysql') || !(self.engineVersion in ['8.4', '9.7'])"
                  message: "spec.engineVersion: is a version of MySQL; set spec.engine to mysql, or use a version of PostgreSQL such as '17'"
                - rule: "!has(self.engineVersion) || !self.engine.endsWith('mysql') || self.engineVersion in ['8.4', '9.7']"
                  message: "spec.engineVersion: is not a supported version of MySQL; use '8.4' or '9.7', or leave it out"
                - rule: "!has(self.extensions) || !self.engine.endsWith('mysql')"
                  message: "spec.extensions: MySQL has no extensions; leave it out"
                - rule: "!has(self.binlogRetention) || self.binlogRetention == 0 || self.engine.endsWith('mysql')"
                  message: "spec.binlogRetention: PostgreSQL has no binlog; leave it out, a replication slot keeps its own WAL"
                - rule: "!has(self.proxy) || !has(self.proxy.enabled) || !self.proxy.enabled || !self.engine.endsWith('mysql')"
                  message: "spec.proxy.enabled: there is no proxy for MySQL; leave it out, and have the application's pool connect to the writer endpoint and retry"
                - rule: "has(self.databaseName) && self.engine.endsWith('postgresql') ? !self.databaseName.startsWith('pg_') && !(self.databaseName in ['postgres', 'template0', 'template1']) : true"
                  message: "spec.databaseName: is reserved by PostgreSQL; choose another name, or leave it out to use postgres"
                - rule: "has(self.databaseName) && self.engine.endsWith('mysql') ? !(self.databaseName in ['information_schema', 'mysql', 'performance_schema', 'sys']) : true"
                  message: "spec.databaseName: is reserved by MySQL; choose another name, or leave it out"
                - rule: "self.engine.endsWith('postgresql') ? !self.masterUsername.startsWith('pg_') && !(self.masterUsername in ['postgres', 'public', 'none', 'current_user', 'session_user', 'user']) : true"
                  message: "spec.masterUsername: is reserved by PostgreSQL; choose another name, such as borealis"
                - rule: "self.engine.endsWith('mysql') ? !(self.masterUsername in ['information_schema', 'mysql', 'performance_schema', 'sys']) : true"
                  message: "spec.masterUsername: is reserved by MySQL; choose another name, such as borealis"
                - rule: "!self.engine.endsWith('mysql') || size(self.masterUsername) <= 32"
                  message: "spec.masterUsername: must have 32 characters at most with MySQL; choose a shorter name"
                # Borealis's own parameters: a test compares the names with those of the engines' contract.
                - rule: >-
                    has(self.parameters) && self.engine.endsWith('postgresql') ? !['allow_in_place_tablespaces',
                    'allow_system_table_mods', 'archive_cleanup_command', 'archive_command', 'archive_library',
                    'bonjour', 'bonjour_name', 'cluster_name', 'config_file', 'data_directory', 'data_sync_retry',
                    'debug_deadlocks', 'dynamic_shared_memory_type', 'event_source', 'external_pid_file', 'hba_file',
                    'ident_file', 'ignore_invalid_pages', 'ignore_system_indexes', 'io_method', 'listen_addresses',
                    'log_directory', 'log_error_verbosity', 'log_file_mode', 'log_filename', 'log_line_prefix', 'port',
                    'primary_conninfo', 'primary_slot_name', 'promote_trigger_file', 'recovery_end_command',
                    'recovery_init_sync_method', 'recovery_min_apply_delay', 'recovery_target',
                    'recovery_target_action', 'recovery_target_inclusive', 'recovery_target_lsn',
                    'recovery_target_name', 'recovery_target_time', 'recovery_target_timeline', 'recovery_target_xid',
                    'remove_temp_files_after_crash', 'reserved_connections', 'restore_command', 'shared_memory_type',
                    'ssl_ca_file', 'ssl_cert_file', 'ssl_crl_dir', 'ssl_crl_file', 'ssl_dh_params_file', 'ssl_key_file',
                    'ssl_passphrase_command', 'ssl_passphrase_command_supports_reload', 'sync_replication_slots',
                    'synchronous_standby_names', 'syslog_facility', 'syslog_ident', 'transaction_read_only',
                    'unix_socket_directories', 'unix_socket_group', 'unix_socket_permissions',
                    'wal_receiver_create_temp_slot', 'wal_receiver_status_interval', 'wal_receiver_timeout',
                    'wal_retrieve_retry_interval', 'wal_sender_timeout', 'wal_sync_method'].exists(n, n in
                    self.parameters) : true
                  messageExpression: >-
                    'spec.parameters: ' + ['allow_in_place_tablespaces', 'allow_system_table_mods',
                    'archive_cleanup_command', 'archive_command', 'archive_library', 'bonjour', 'bonjour_name',
                    'cluster_name', 'config_file', 'data_directory', 'data_sync_retry', 'debug_deadlocks',
                    'dynamic_shared_memory_type', 'event_source', 'external_pid_file', 'hba_file', 'ident_file',
                    'ignore_invalid_pages', 'ignore_system_indexes', 'io_method', 'listen_addresses', 'log_directory',
                    'log_error_verbosity', 'log_file_mode', 'log_filename', 'log_line_prefix', 'port',
                    'primary_conninfo', 'primary_slot_name', 'promote_trigger_file', 'recovery_end_command',
                    'recovery_init_sync_method', 'recovery_min_apply_delay', 'recovery_target',
                    'recovery_target_action', 'recovery_target_inclusive', 'recovery_target_lsn',
                    'recovery_target_name', 'recovery_target_time', 'recovery_target_timeline', 'recovery_target_xid',
                    'remove_temp_files_after_crash', 'reserved_connections', 'restore_command', 'shared_memory_type',
                    'ssl_ca_file', 'ssl_cert_file', 'ssl_crl_dir', 'ssl_crl_file', 'ssl_dh_params_file', 'ssl_key_file',
                    'ssl_passphrase_command', 'ssl_passphrase_command_supports_reload', 'sync_replication_slots',
                    'synchronous_standby_names', 'syslog_facility', 'syslog_ident', 'transaction_read_only',
                    'unix_socket_directories', 'unix_socket_group', 'unix_socket_permissions',
                    'wal_receiver_create_temp_slot', 'wal_receiver_status_interval', 'wal_receiver_timeout',
                    'wal_retrieve_retry_interval', 'wal_sender_timeout', 'wal_sync_method'].filter(n, n in
                    self.parameters)[0] +
                    ' is set by Borealis itself; leave it out'
                  message: "spec.parameters: has a name that Borealis sets itself; leave it out"
                - rule: >-
                    has(self.parameters) && self.engine.endsWith('mysql') ? !['auto_generate_certs',
                    'automatic_sp_privileges', 'basedir', 'bind_address', 'binlog_error_action', 'binlog_order_commits',
                    'binlog_row_value_options', 'datadir', 'default_week_format', 'disabled_storage_engines',
                    'div_precision_increment', 'init_file', 'init_replica', 'init_slave', 'innodb_checksum_algorithm',
                    'innodb_dedicated_server', 'innodb_fast_shutdown', 'innodb_flush_method', 'innodb_force_recovery',
                    'innodb_page_size', 'innodb_read_only', 'innodb_use_native_aio', 'mandatory_roles',
                    'max_binlog_size', 'max_binlog_stmt_cache_size', 'max_relay_log_size', 'mysql_native_password',
                    'offline_mode', 'pid_file', 'port', 'secure_file_priv', 'server_id', 'socket', 'ssl_ca', 'ssl_cert',
                    'ssl_key', 'super_read_only', 'sync_relay_log', 'tmpdir', 'user', 'xa_detach_on_prepare'].exists(n,
                    n in self.parameters) : true
                  messageExpression: >-
                    'spec.parameters: ' + ['auto_generate_certs', 'automatic_sp_privileges', 'basedir', 'bind_address',
                    'binlog_error_action', 'binlog_order_commits', 'binlog_row_value_options', 'datadir',
                    'default_week_format', 'disabled_storage_engines', 'div_precision_increment', 'init_file',
                    'init_replica', 'init_slave', 'innodb_checksum_algorithm', 'innodb_dedicated_server',
                    'innodb_fast_shutdown', 'innodb_flush_method', 'innodb_force_recovery', 'innodb_page_size',
                    'innodb_read_only', 'innodb_use_native_aio', 'mandatory_roles', 'max_binlog_size',
                    'max_binlog_stmt_cache_size', 'max_relay_log_size', 'mysql_native_password', 'offline_mode',
                    'pid_file', 'port', 'secure_file_priv', 'server_id', 'socket', 'ssl_ca', 'ssl_cert', 'ssl_key',
                    'super_read_only', 'sync_relay_log', 'tmpdir', 'user', 'xa_detach_on_prepare'].filter(n, n in
                    self.parameters)[0] +
                    ' is set by Borealis itself; leave it out'
                  message: "spec.parameters: has a name that Borealis sets itself; leave it out"
              properties:
                engine:
                  description: >-
                    The database engine: PostgreSQL on port 5432, or MySQL on port 3306. aurora-postgresql and aurora-mysql are
                    aliases.
                  type: string
                  enum: [postgresql, aurora-postgresql, mysql, aurora-mysql]
                  default: postgresql
                  x-kubernetes-validations:
                    - rule: "self == oldSelf"
                      message: "spec.engine: cannot change; create a new cluster"
                engineVersion:
                  description: >-
                    Major version of the engine, as a string: "15" to "18", or the preview "19", for PostgreSQL; "8.4" or "9.7" for MySQL. Defaults to the
                    chart's default version at the time of creation. Raising it requests a major upgrade, which is rehearsed
                    immediately and performed in the maintenance window.
                  type: string
                  enum: ["15", "16", "17", "18", "19", "8.4", "9.7"]
                readers:
                  description: >-
                    Number of readers (read replicas), in addition to the writer. kubectl scale and a HorizontalPodAutoscaler set
                    it through the scale subresource. With 0, a failed writer is replaced by a new instance. Omit it if you use
                    readerAutoscaling.
                  type: integer
                  format: int32
                  minimum: 0
                  maximum: 15
                  default: 1
                readerAutoscaling:
                  description: >-
                    Creates a HorizontalPodAutoscaler that sets spec.readers according to the load on the readers. Requires the
                    Kubernetes metrics API, for example from metrics-server.
                  type: object
                  required: [maxReaders]
                  x-kubernetes-validations:
                    - rule: "self.minReaders <= self.maxReaders"
                      message: "spec.readerAutoscaling.minReaders: must not exceed maxReaders; lower it, or raise maxReaders"
                  properties:
                    minReaders:
                      description: Minimum number of readers.
                      type: integer
                      format: int32
                      minimum: 1
                      maximum: 15
                      default: 1
                    maxReaders:
                      description: Maximum number of readers.
                      type: integer
                      format: int32
                      minimum: 1
                      maximum: 15
                    targetCPUUtilization:
                      description: Target for the readers' average CPU use, in percent of their CPU request. It may exceed 100.
                      type: integer
                      format: int32
                      minimum: 1
                      default: 60
                    targetConnections:
                      description: >-
                        Target average number of connections for each reader, including idle ones. The autoscaler uses this target
                        or the CPU target, whichever requires more readers. Requires Prometheus, and an adapter that serves
                        borealis_instance_connections at custom.metrics.k8s.io. If omitted, only the CPU target is used.
                      type: integer
                      format: int32
                      minimum: 1
                      maximum: 100000
                    scaleOutStabilizationSeconds:
                      description: How long the load must require more readers before readers are added.
                      type: integer
                      format: int32
                      minimum: 0
                      maximum: 3600
                      default: 0
                    scaleInStabilizationSeconds:
                      description: How long the load must require fewer readers before readers are removed.
                      type: integer
                      format: int32
                      minimum: 0
                      maximum: 3600
                      default: 300
                databaseName:
                  description: >-
                    Name of a database to create with the cluster. It is created only once, and is not managed afterwards. If
                    omitted, no database is created, and on PostgreSQL the master user owns the schema public of the database
                    postgres.
                  type: string
                  maxLength: 63
                  x-kubernetes-validations:
                    - rule: "self.matches('^[a-z_][a-z0-9_]*$')"
                      message: "is not a valid name; use lower case letters, digits and underscores, such as shop_1"
                backup:
                  description: >-
                    Continuous backup to an object store, which receives every commit within seconds. A new cluster can be
                    restored from it with spec.source.backup, even after this cluster and its disks are lost. Condition
                    BackupReady reports its state, and status.earliestRestorableTime shows how far back it reaches.
                  type: object
                  required: [url]
                  properties:
                    snapshotSchedule:
                      description: >-
                        Schedule for Snapshots, as a five-field cron expression in UTC, such as "0 3 * * *" or "@daily". The first
                        Snapshot is taken immediately. These Snapshots are kept in the object store, and retain nothing on the
                        volume.
                      type: string
                      maxLength: 100
                      x-kubernetes-validations: &schedule
                        - rule: "self.matches('^([^ ]+( +[^ ]+){4}|@(hourly|daily|midnight|weekly|monthly|yearly|annually))$')"
                          message: "is not a valid schedule; give minute, hour, day, month and weekday in UTC, such as '0 3 * * *', or a name such as '@daily'"
                    snapshotRetention:
                      description: Number of scheduled Snapshots to keep, regardless of their age. Defaults to 7.
                      type: integer
                      format: int32
                      minimum: 1
                      maximum: 100
                    verifySchedule:
                      description: >-
                        Schedule for restoring the backup into a temporary server and checking its tables and indexes, in the same
                        format as snapshotSchedule. Condition BackupVerified reports the result.
                      type: string
                      maxLength: 100
                      x-kubernetes-validations: *schedule
                    url:
                      description: >-
                        Folder in the object store: s3://bucket/folder, gs://bucket/folder or az://container/folder. Clusters with
                        different names can share it. In local mode, file:///folder is a folder on the local machine.
                      type: string
                      maxLength: 1024
                      x-kubernetes-validations: &url
                        - rule: "self.matches('^((s3|gs|az)://|file:///)[^/\\\\s?#][^\\\\s?#]*$')"
                          message: "is not a valid object store URL; use a form such as s3://bucket/folder, gs://bucket/folder or az://container/folder"
                    secret:
                      description: >-
                        A Secret with the settings of the object store. Its keys are the environment variables of the store's SDK,
                        such as AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY, AWS_REGION and AWS_ENDPOINT_URL;
                        GOOGLE_SERVICE_ACCOUNT_KEY; or AZURE_STORAGE_ACCOUNT_NAME and AZURE_STORAGE_ACCOUNT_KEY. The key ca.crt
                        holds the certificate of a private CA. If omitted, the pod's cloud identity is used.
                      type: object
                      required: [name]
                      properties:
                        name:
                          description: Name of the Secret, in the same namespace.
                          type: string
                          minLength: 1
                          maxLength: 253
                          x-kubernetes-validations: &name
                            - rule: "self.matches('^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$')"
                              message: "is not a valid object name; use lower case letters, digits, '-' and '.', such as my-name"
                audit:
                  description: >-
                    Enables an audit log of logins, failed logins, statements, failovers, backtracks, restores and key changes.
                    Records are written to the standard output of the instances, and to spec.logStore. `audit: {}` records the
                    classes ddl and role. A change causes a rolling restart. Condition AuditReady reports the state.
                  type: object
                  properties:
                    classes:
                      description: >-
                        Classes of statements to record. Defaults to ddl and role. ddl: schema changes. role: GRANT, REVOKE and
                        role management. read: SELECT and COPY TO. write: INSERT, UPDATE, DELETE, TRUNCATE and COPY FROM.
                        function: function calls and DO. misc: all others, such as SET and VACUUM.
                      type: array
                      maxItems: 6
                      x-kubernetes-list-type: set
                      items:
                        description: A class of statements.
                        type: string
                        enum: [ddl, role, read, write, function, misc]
                    roles:
                      description: >-
                        Restricts the classes read, write, function and misc to sessions that logged in as one of these roles.
                        Defaults to all roles. Logins and the classes ddl and role are always recorded for every role.
                      type: array
                      maxItems: 100
                      x-kubernetes-list-type: set
                      items:
                        description: Name of a role.
                        type: string
                        minLength: 1
                        maxLength: 63
                    retentionDays:
                      description: Number of days for which the object store keeps a record. Defaults to 90.
                      type: integer
                      format: int32
                      minimum: 1
                      maximum: 3653
                serverLogExport:
                  description: >-
                    Exports the server log of each instance to spec.logStore, with passwords removed, like
                    enableCloudwatchLogsExports in RDS. `serverLogExport: {}` enables it. A change causes a rolling restart.
                    Condition LogsExported reports the state.
                  type: object
                  properties:
                    retentionDays:
                      description: Number of days for which the object store keeps a message. Defaults to 30.
                      type: integer
                      format: int32
                      minimum: 1
                      maximum: 3653
                logStore:
                  description: >-
                    The object store for spec.audit and spec.serverLogExport. Defaults to that of spec.backup. The instances
                    receive its credentials, so use a separate store to deny them access to the backup.
                  type: object
                  required: [url]
                  properties:
                    url:
                      description: >-
                        Folder in the object store, in the same format as spec.backup.url. The logs are stored in its subfolder
                        _logs.
                      type: string
                      maxLength: 1024
                      x-kubernetes-validations: *url
                    secret:
                      description: A Secret with the settings of the object store, in the same format as spec.backup.secret.
                      type: object
                      required: [name]
                      properties:
                        name:
                          description: Name of the Secret, in the same namespace.
                          type: string
                          minLength: 1
                          maxLength: 253
                          x-kubernetes-validations: *name
                storageEncrypted:
                  description: >-
                    Encrypts the transaction log, pages, Snapshots and backups under spec.kmsKeyId. Storage nodes and the object
                    store see only ciphertext. Defaults to false. It cannot be changed; restore a Snapshot into a new cluster
                    instead.
                  type: boolean
                kmsKeyId:
                  description: >-
                    The key for spec.storageEncrypted: the ID, ARN or alias/NAME of an AWS KMS key; vault://MOUNT/KEY for the
                    transit engine of Vault or OpenBao; or secret://NAME for a Secret with 32 random bytes under the key named
                    key. Without it, nobody can read the cluster or its backup. The field cannot be changed, but the key can be
                    rotated. Condition KeyAvailable reports its state.
                  type: string
                  maxLength: 512
                  x-kubernetes-validations: &kmsKeyId
                    - rule: "self.matches('^(secret://[a-z0-9]([-a-z0-9.]*[a-z0-9])?|vault://([-a-zA-Z0-9_][-a-zA-Z0-9_.]*/)+[-a-zA-Z0-9_][-a-zA-Z0-9_.]*|(arn:aws[a-z-]*:kms:[a-z0-9-]+:[0-9]{12}:)?alias/[-a-zA-Z0-9_/]+|(arn:aws[a-z-]*:kms:[a-z0-9-]+:[0-9]{12}:key/)?([0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}|mrk-[0-9a-f]{32}))$')"
                      message: "is not a valid key ID; use a form such as secret://NAME or vault://MOUNT/KEY, or the id, ARN or alias/NAME of an AWS KMS key"
                kmsSecret:
                  description: >-
                    A Secret with the address and the credentials of the KMS. For AWS, the keys are AWS_ACCESS_KEY_ID,
                    AWS_SECRET_ACCESS_KEY, AWS_REGION and AWS_ENDPOINT_URL, and omitted values come from the pod's cloud identity.
                    For Vault, they are VAULT_ADDR, and VAULT_TOKEN or VAULT_ROLE. The key ca.crt holds the certificate of a
                    private CA. The name of the Secret cannot be changed, but its content can.
                  type: object
                  required: [name]
                  properties:
                    name:
                      description: Name of the Secret, in the same namespace.
                      type: string
                      minLength: 1
                      maxLength: 253
                      x-kubernetes-validations: *name
                backupRetentionPeriod:
                  description: Number of days for which the backup supports point-in-time recovery.
                  type: integer
                  format: int32
                  minimum: 1
                  maximum: 35
                  default: 7
                backtrackWindow:
                  description: >-
                    Number of hours for which the volume retains the data for a Backtrack, or for a clone of an earlier time. If
                    it is 0 or omitted, backtracking is disabled. The window shrinks when the disks are nearly full;
                    status.volume.earliestRestorableTime shows how far back it reaches.
                  type: integer
                  format: int32
                  minimum: 0
                  maximum: 72
                source:
                  description: >-
                    Initializes the cluster from another cluster, a Snapshot or a backup, instead of with an empty database. A
                    clone of a cluster or a Snapshot accepts connections before it has copied the pages. status.source shows
                    whether it still depends on its source.
                  type: object
                  x-kubernetes-validations:
                    - rule: >-
                        has(self.cluster) == has(oldSelf.cluster) && (!has(self.cluster) || self.cluster == oldSelf.cluster) &&
                        has(self.snapshot) == has(oldSelf.snapshot) && (!has(self.snapshot) || self.snapshot == oldSelf.snapshot) &&
                        has(self.snapshotNamespace) == has(oldSelf.snapshotNamespace) &&
                        (!has(self.snapshotNamespace) || self.snapshotNamespace == oldSelf.snapshotNamespace) &&
                        has(self.backup) == has(oldSelf.backup) && (!has(self.backup) || self.backup == oldSelf.backup) &&
                        has(self.lsn) == has(oldSelf.lsn) && (!has(self.lsn) || self.lsn == oldSelf.lsn) &&
                        has(self.time) == has(oldSelf.time) && (!has(self.time) || self.time == oldSelf.time)
                      message: "spec.source: cannot change; create another DBCluster"
                    - rule: "!has(self.snapshotNamespace) || has(self.snapshot)"
                      message: "spec.source.snapshotNamespace: only a Snapshot can be shared; name one in spec.source.snapshot"
                    - rule: "[has(self.cluster), has(self.snapshot), has(self.backup)].exists_one(given, given)"
                      message: "spec.source: must name one of cluster, snapshot and backup; leave out the others"
                    - rule: "!(has(self.lsn) && has(self.time)) && !(has(self.snapshot) && (has(self.lsn) || has(self.time)))"
                      message: "spec.source: names more than one point; give either lsn or time, together with cluster or backup"
                  properties:
                    cluster:
                      description: Name of the DBCluster to clone. Without lsn or time, the clone includes its latest commit.
                      type: string
                      minLength: 1
                      maxLength: 45
                    snapshotNamespace:
                      description: >-
                        Namespace of the Snapshot, if it differs from that of this cluster. The Snapshot's spec.sharedWith must
                        list this cluster's namespace.
                      type: string
                      maxLength: 63
                      x-kubernetes-validations: &word
                        - rule: "self.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?$')"
                          message: "is not allowed; use lower case letters, digits and '-', such as shop-1"
                    snapshot:
                      description: Name of a Snapshot.
                      type: string
                      minLength: 1
                      maxLength: 253
                    backup:
                      description: >-
                        The backup of a DBCluster in an object store. That cluster does not have to exist, and can have had the
                        same name as this one. Without lsn or time, the latest commit in the backup is restored.
                      type: object
                      required: [url, cluster]
                      properties:
                        encrypted:
                          description: >-
                            If true, a backup that is not encrypted is refused. Set it for every encrypted backup: otherwise
                            anybody who can write to the object store can substitute an unencrypted one.
                          type: boolean
                        uid:
                          description: The uid of that cluster, if several clusters have had its name. borealis backup ls shows it.
                          type: string
                          maxLength: 63
                          x-kubernetes-validations: *word
                        url:
                          description: The spec.backup.url of that cluster.
                          type: string
                          maxLength: 1024
                          x-kubernetes-validations: *url
                        secret:
                          description: A Secret with the settings of the object store, in the same format as spec.backup.secret.
                          type: object
                          required: [name]
                          properties:
                            name:
                              description: Name of the Secret, in the same namespace.
                              type: string
                              minLength: 1
                              maxLength: 253
                              x-kubernetes-validations: *name
                        cluster:
                          description: Name of the DBCluster that was backed up.
                          type: string
                          minLength: 1
                          maxLength: 45
                          x-kubernetes-validations:
                            - rule: "self.matches('^[a-z]([-a-z0-9]*[a-z0-9])?$')"
                              message: "is not a valid DBCluster name; use lower case letters, digits and '-', starting with a letter, such as shop-1"
                    lsn:
                      description: Position in the cluster's transaction log, such as 0/16B3748.
                      type: string
                      maxLength: 17
                      x-kubernetes-validations:
                        - rule: "self.matches('^[0-9A-Fa-f]{1,8}/[0-9A-Fa-f]{1,8}$')"
                          message: "is not a valid LSN; use a form such as 0/16B3748"
                    time:
                      description: >-
                        The point in time to recover to. All commits at or before this time are included. It is an RFC 3339
                        timestamp, or an offset from the creation of this DBCluster, such as -5m or -1d.
                      type: string
                      maxLength: 40
                      x-kubernetes-validations:
                        - rule: "(self.matches('^-([0-9]{1,5}d)?([0-9]{1,5}h)?([0-9]{1,5}m)?([0-9]{1,5}s)?$') && self.matches('[1-9]')) || self.matches('^[0-9]{4}-[0-9]{2}-[0-9]{2}[T ][0-9]{2}:[0-9]{2}:[0-9]{2}([.][0-9]+)?(Z|[-+][0-9]{2}(:?[0-9]{2})?)$')"
                          message: "is not a valid time; use a form with a zone such as 2026-05-04T03:02:01Z, or a span such as -5m, -1h30m or -1d"
                    mode:
                      description: >-
                        copy (the default) copies the source's pages in the background, after which the cluster is independent.
                        copyOnWrite stores only changed pages, and continues to depend on the source or its backup. It can be
                        changed to copy later.
                      type: string
                      enum: [copy, copyOnWrite]
                    kmsKeyId:
                      description: >-
                        The key of an encrypted source, if it differs from spec.kmsKeyId. It is required for a backup, and is
                        found automatically for a DBCluster or a Snapshot. Every page is copied and re-encrypted before the
                        cluster accepts connections, after which this key is no longer needed. The field can be corrected until
                        then.
                      type: string
                      maxLength: 512
                      x-kubernetes-validations: *kmsKeyId
                    kmsSecret:
                      description: A Secret with the address and the credentials of that key's KMS, in the same format as spec.kmsSecret.
                      type: object
                      required: [name]
                      properties:
                        name:
                          description: Name of the Secret, in the same namespace.
                          type: string
                          minLength: 1
                          maxLength: 253
                          x-kubernetes-validations: *name
                masterUsername:
                  description: Name of the master user, which owns the databases but is not a superuser. MySQL allows at most 32 characters.
                  type: string
                  maxLength: 63
                  default: borealis
                  x-kubernetes-validations:
                    - rule: "self.matches('^[a-z_][a-z0-9_]*$')"
                      message: "is not a valid name; use lower case letters, digits and underscores, such as shop_1"
                    - rule: "self == oldSelf"
                      message: "spec.masterUsername: cannot change; create further users with CREATE ROLE"
                    - rule: "!(self in ['borealis_admin', 'borealis_replication'])"
                      message: "spec.masterUsername: is reserved by Borealis; choose another name, such as borealis"
                masterUserSecret:
                  description: >-
                    A Secret with the master user's password. If omitted, a password is generated. In both cases, the Secret named
                    in status.masterUserSecret has all connection details.
                  type: object
                  required: [name]
                  properties:
                    name:
                      description: Name of the Secret, in the same namespace; its key "password" holds the password.
                      type: string
                      minLength: 1
                      maxLength: 253
                      x-kubernetes-validations: *name
                tls:
                  description: TLS for client connections and for the cluster's internal connections. Changes require no restart.
                  type: object
                  properties:
                    required:
                      description: Refuses connections without TLS. By default, connections with and without TLS are accepted.
                      type: boolean
                    serverSecret:
                      description: >-
                        A Secret with the server certificate that is presented to clients, for example from cert-manager. Renewals
                        are picked up automatically. Condition CertificatesReady reports if it is unusable. If omitted, the
                        cluster's own CA issues the certificate.
                      type: object
                      required: [name]
                      properties:
                        name:
                          description: >-
                            Name of the Secret, in the same namespace. It contains tls.crt (the server certificate followed by its
                            chain), tls.key (not encrypted) and optionally ca.crt, all in PEM format.
                          type: string
                          minLength: 1
                          maxLength: 253
                          x-kubernetes-validations: *name
                    certificateLifetime:
                      description: >-
                        Validity period of each certificate that the operator issues, from 2m to 1825d. Defaults to 90d. A
                        certificate is renewed after half of that period.
                      type: string
                      maxLength: 24
                      x-kubernetes-validations: &lifetime
                        - rule: "self.matches('^([0-9]{1,5}d)?([0-9]{1,5}h)?([0-9]{1,5}m)?([0-9]{1,5}s)?$')"
                          message: "is not a valid duration; use a form such as 2m, 12h or 90d"
                        - rule: "!self.matches('^(0+d)?(0+h)?((0+m)?(0*([0-9]{1,2}|1[01][0-9])s)?|0*1m(0*[0-5]?[0-9]s)?)$')"
                          message: "is shorter than two minutes; use a span such as 2m, 12h or 90d"
                    authorityLifetime:
                      description: >-
                        Validity period of the cluster's certificate authority, from 2m to 3650d. Defaults to 3650d. The next CA
                        is published after half of that period, and starts signing a quarter of the period later. A change starts
                        such a rollover immediately.
                      type: string
                      maxLength: 24
                      x-kubernetes-validations: *lifetime
                enablePerformanceInsights:
                  description: >-
                    Unless this is false, each instance samples its active sessions once a second, for borealis top and the load
                    metrics. The samples contain user names, database names and normalized statements. The storage nodes keep
                    them for 24 hours. Changes require no restart.
                  type: boolean
                publicStatements:
                  description: >-
                    Lets anyone who can reach port 7402, such as Prometheus, read the normalized statements of the last minute.
                    Condition WriterStable then shows those of a lost writer.
                    borealis top and the console do not need it. Defaults to false, but to true for an older cluster whose volume
                    lacks privateStatements (see docs/guides/upgrade.md). Changes require no restart.
                  type: boolean
                enableIAMDatabaseAuthentication:
                  description: >-
                    Allows the identities in spec.iam.roleMappings to log in with a token as their password. Changes require no
                    restart. Condition LoginsReady reports the state.
                  type: boolean
                iam:
                  description: Settings for IAM authentication. They apply only if enableIAMDatabaseAuthentication is true.
                  type: object
                  properties:
                    roleMappings:
                      description: >-
                        Maps identities to database roles. A mapped role accepts only tokens, and only over TLS. Create the role
                        with SQL. When you remove an entry, new logins are refused within seconds, but existing sessions stay
                        connected.
                      type: array
                      maxItems: 100
                      x-kubernetes-list-type: atomic
                      items:
                        description: One role and one identity.
                        type: object
                        required: [role]
                        x-kubernetes-validations:
                          - rule: >-
                              (has(self.serviceAccount) ? 1 : 0) + (has(self.oidcUser) ? 1 : 0) + (has(self.oidcGroup) ? 1 : 0)
                              + (has(self.awsArn) ? 1 : 0) + (has(self.accessKeySecret) ? 1 : 0) == 1
                            message: "must have exactly one identity; give one of serviceAccount, oidcUser, oidcGroup, awsArn and accessKeySecret"
                        properties:
                          role:
                            description: Name of the database role. It cannot be the master user.
                            type: string
                            maxLength: 63
                            x-kubernetes-validations:
                              - rule: "self.matches('^[A-Za-z_][-A-Za-z0-9_.@]*$')"
                                message: "is not a valid role name; use letters, digits and _ - . @, such as app_reader"
                          serviceAccount:
                            description: >-
                              A ServiceAccount in this Kubernetes cluster, as NAME in the DBCluster's namespace, or as
                              NAMESPACE/NAME.
                            type: string
                            maxLength: 317
                            x-kubernetes-validations:
                              - rule: "self.matches('^([a-z0-9]([-a-z0-9.]*[a-z0-9])?/)?[a-z0-9]([-a-z0-9.]*[a-z0-9])?$')"
                                message: "is not a valid ServiceAccount name; use a form such as web or shop/web"
                          oidcUser:
                            description: A user of the issuer in spec.iam.oidc, identified by the value of its usernameClaim.
                            type: string
                            minLength: 1
                            maxLength: 255
                          oidcGroup:
                            description: All users of the issuer in spec.iam.oidc whose groupsClaim has this value.
                            type: string
                            minLength: 1
                            maxLength: 255
                          awsArn:
                            description: The ARN of an AWS user or role, which is verified through STS. A role matches all of its sessions.
                            type: string
                            maxLength: 640
                            x-kubernetes-validations:
                              - rule: "self.matches('^arn:[-a-z]+:iam::[0-9]{12}:(role|user)/[!-~]+$')"
                                message: "is not the ARN of a user or role; use a form such as arn:aws:iam::123456789012:role/etl"
                          accessKeySecret:
                            description: >-
                              Name of a Secret in the same namespace that contains AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY.
                              RDS authentication tokens that are signed with these keys are accepted. You can generate the keys
                              yourself, because AWS does not need to know them.
                            type: string
                            minLength: 1
                            maxLength: 253
                            x-kubernetes-validations: *name
                    audience:
                      description: >-
                        The audience of tokens for this cluster. Defaults to borealis.dev/NAMESPACE/NAME. Set it if a DBCluster
                        with the same name in another Kubernetes cluster maps the same AWS or OIDC users.
                      type: string
                      maxLength: 255
                      x-kubernetes-validations:
                        - rule: "self.matches('^[!-~]+$')"
                          message: "is not a valid audience; use ASCII without spaces, such as borealis.dev/production/shop"
                    hostnames:
                      description: >-
                        Additional host names for which RDS authentication tokens can be signed. The names of the cluster's
                        Services are always accepted, provided that they include the namespace.
                      type: array
                      maxItems: 10
                      x-kubernetes-list-type: set
                      items:
                        description: A DNS name or an IPv4 address, without a port.
                        type: string
                        maxLength: 253
                        x-kubernetes-validations:
                          - rule: "self.matches('^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$')"
                            message: "is not a valid host name; use lower case and no port, such as db.example.com"
                    oidc:
                      description: The OpenID Connect issuer of oidcUser and oidcGroup. Instance pods must be able to reach it.
                      type: object
                      required: [issuerURL]
                      properties:
                        issuerURL:
                          description: The issuer's URL, exactly as in the claim iss of its tokens.
                          type: string
                          maxLength: 512
                          x-kubernetes-validations: &trusted
                            - rule: "self.matches('^(https://[^/@?# ]+|http://(localhost|127([.][0-9]+){3})(:[0-9]+)?)(/[^?# ]*)?$')"
                              message: "is not a secure URL; use HTTPS and no query, such as https://example.com"
                        audience:
                          description: The audience of the issuer's tokens, usually a client ID. Defaults to spec.iam.audience.
                          type: string
                          maxLength: 255
                        usernameClaim:
                          description: The claim that is compared with oidcUser, such as email. Defaults to sub.
                          type: string
                          maxLength: 255
                        groupsClaim:
                          description: The claim that is searched for oidcGroup. Defaults to groups.
                          type: string
                          maxLength: 255
                        certificateAuthority:
                          description: >-
                            The certificate, in PEM format, of the CA that signs the issuer's certificate. Defaults to the public
                            CAs.
                          type: string
                          maxLength: 16384
                    sts:
                      description: >-
                        The STS endpoint that verifies an awsArn. Clients must sign for the same endpoint, and instance pods must
                        be able to reach it.
                      type: object
                      properties:
                        region:
                          description: The AWS region. Defaults to us-east-1.
                          type: string
                          maxLength: 32
                          x-kubernetes-validations:
                            - rule: "self.matches('^[-a-z0-9]+$')"
                              message: "is not a valid region; use a name such as eu-west-1"
                        endpoint:
                          description: The URL, such as that of a VPC endpoint. Defaults to the region's public endpoint.
                          type: string
                          maxLength: 512
                          x-kubernetes-validations: *trusted
                extensions:
                  description: >-
                    PostgreSQL extensions to preload, create and update. Condition ExtensionsReady lists those that cannot be
                    used, with the reason. Removing an entry does not drop the extension. Extensions that the master user can
                    create with CREATE EXTENSION do not need to be listed. Not supported for MySQL.
                  type: array
                  maxItems: 100
                  x-kubernetes-list-type: atomic
                  items:
                    description: One extension in one database.
                    type: object
                    required: [name]
                    properties:
                      name:
                        description: >-
                          Name of an extension that the engine image supports, such as pg_cron, vector or postgis. Extensions that
                          give access to the server's files, programs or other processes are refused.
                        type: string
                        maxLength: 63
                        x-kubernetes-validations:
                          - rule: "self.matches('^[a-z][-a-z0-9_]*$')"
                            message: "is not allowed; use lower case letters, digits, '_' and '-', such as pg_cron"
                          # A test compares the names with those of the engine's contract.
                          - rule: >-
                              !(self in ['adminpack', 'auto_explain', 'earthdistance', 'file_fdw', 'pageinspect',
                              'pg_surgery', 'pg_walinspect', 'pgaudit', 'plperlu', 'plpython3u', 'plpythonu', 'pltclu'])
                            message: "spec.extensions: is refused in any image; remove it, and see docs/guides/extensions.md"
                      database:
                        description: Name of the database. Defaults to spec.databaseName, or to postgres if that is not set.
                        type: string
                        minLength: 1
                        maxLength: 63
                        x-kubernetes-validations:
                          - rule: "self.matches('^[A-Za-z0-9_][-A-Za-z0-9_.$]*$')"
                            message: "is not allowed; use letters, digits, '_', '-', '.' and '$', such as Old-Shop"
                          - rule: "!(self in ['template0', 'template1'])"
                            message: "spec.extensions: is a template database; name another database"
                imageVariant:
                  description: >-
                    A variant of the engine image, such as postgis. The chart lists it in engine.images as VERSION-VARIANT.
                    Running pods switch to it in the same way as for a minor upgrade.
                  type: string
                  maxLength: 32
                  x-kubernetes-validations:
                    - rule: "self.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?$')"
                      message: "is not allowed; use lower case letters, digits and '-', such as postgis"
                runScheduledJobs:
                  description: >-
                    Whether extensions such as pg_cron run their jobs. Defaults to true, except for a clone or a restored cluster.
                    A change restarts the instances.
                  type: boolean
                binlogRetention:
                  description: >-
                    For MySQL, the number of hours of binlog that each instance offers to external replicas and change data
                    capture consumers. The volume retains it. If omitted, an instance offers only the last 256 MiB of its own
                    binlog. A reduction takes effect after one hour.
                  type: integer
                  minimum: 0
                  maximum: 2160
                allowedClients:
                  description: >-
                    The clients that can connect to the database, as NetworkPolicy peers. If omitted, all clients can connect.
                    Requires a network plugin that enforces NetworkPolicies, and networkPolicies.enabled in the operator's chart.
                  type: array
                  minItems: 1
                  maxItems: 50
                  x-kubernetes-list-type: atomic
                  items:
                    description: Pods selected by their labels and those of their namespaces, or a block of IP addresses.
                    type: object
                    x-kubernetes-validations:
                      - rule: "has(self.ipBlock) ? (!has(self.podSelector) && !has(self.namespaceSelector)) : (has(self.podSelector) || has(self.namespaceSelector))"
                        message: "spec.allowedClients: a peer has podSelector, namespaceSelector or both, or ipBlock alone; write one of these"
                    properties:
                      podSelector:
                        description: >-
                          Selects pods by label, in the DBCluster's namespace unless namespaceSelector is set. An empty selector
                          matches all pods.
                        type: object
                        properties: &selector
                          matchLabels:
                            description: Labels that must be present with these values.
                            type: object
                            maxProperties: 20
                            additionalProperties:
                              description: Value of one label.
                              type: string
                              maxLength: 63
                              x-kubernetes-validations: &label-value
                                - rule: "self.matches('^([^\\\\W_]([-\\\\w.]*[^\\\\W_])?)?$')"
                                  message: "is not a valid label value; use letters, digits, '-', '_' and '.', such as blue-1"
                          matchExpressions:
                            description: Additional label requirements, all of which must be met.
                            type: array
                            maxItems: 20
                            x-kubernetes-list-type: atomic
                            items:
                              description: A condition on one label.
                              type: object
                              required: [key, operator]
                              x-kubernetes-validations:
                                - rule: "self.operator in ['In', 'NotIn'] ? (has(self.values) && size(self.values) > 0) : (!has(self.values) || size(self.values) == 0)"
                                  message: "a condition requires values for In and NotIn, and none for Exists and DoesNotExist; add or remove them"
                              properties:
                                key:
                                  description: Name of the label.
                                  type: string
                                  maxLength: 317
                                  x-kubernetes-validations: &label-key
                                    - rule: "self.matches('^([a-z0-9]([-a-z0-9.]*[a-z0-9])?/)?[A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?$')"
                                      message: "is not a valid label name; use a form such as team or example.com/team"
                                operator:
                                  description: How the label's value relates to the values.
                                  type: string
                                  enum: [In, NotIn, Exists, DoesNotExist]
                                values:
                                  description: Values for In and NotIn.
                                  type: array
                                  maxItems: 50
                                  x-kubernetes-list-type: atomic
                                  items:
                                    description: One value.
                                    type: string
                                    maxLength: 63
                                    x-kubernetes-validations: *label-value
                      namespaceSelector:
                        description: Selects namespaces by label. An empty selector matches all namespaces.
                        type: object
                        properties: *selector
                      ipBlock:
                        description: >-
                          IP addresses outside Kubernetes, such as those of an office. Not all network plugins apply it to the
                          addresses of pods.
                        type: object
                        required: [cidr]
                        properties:
                          cidr:
                            description: Block of addresses, such as 10.0.0.0/8.
                            type: string
                            maxLength: 43
                            x-kubernetes-validations: &block
                              - rule: "self.matches('^[0-9a-fA-F.:]+/[0-9]{1,3}$')"
                                message: "is not a valid CIDR block; use a form such as 10.0.0.0/8"
                          except:
                            description: Parts of the block that may not connect.
                            type: array
                            maxItems: 50
                            x-kubernetes-list-type: atomic
                            items:
                              description: Block of addresses.
                              type: string
                              maxLength: 43
                              x-kubernetes-validations: *block
                parameters:
                  description: >-
                    Engine parameters for all instances, such as max_connections or PostgreSQL's work_mem. A parameter that
                    requires a restart causes a rolling restart. Quote the values on and off, and fractions. MySQL's
                    lower_case_table_names and its full-text parameters can be set only at creation.
                  type: object
                  maxProperties: 100
                  additionalProperties:
                    description: Value of one parameter, as in postgresql.conf or my.cnf.
                    x-kubernetes-int-or-string: true
                    anyOf: [{type: integer}, {type: string}]
                    maxLength: 1000
                  x-kubernetes-validations:
                    - rule: "self.all(n, n.matches('^[a-z_][a-z0-9_]{0,62}([.][a-z_][a-z0-9_]{0,62})?$'))"
                      message: "spec.parameters: has an invalid parameter name; write it in lower case, with digits, underscores and at most one dot, such as work_mem or time_zone"
                    # These may be given with the value that they have anyway.
                    - rule: "!('archive_mode' in self) || string(self['archive_mode']) in ['off', 'OFF', 'false', '0']"
                      message: "spec.parameters: archive_mode is set by Borealis itself; leave it out, or give off"
                    - rule: "!('binlog_checksum' in self) || string(self['binlog_checksum']) in ['CRC32', 'crc32']"
                      message: "spec.parameters: binlog_checksum is set by Borealis itself; leave it out, or give CRC32"
                    - rule: "!('binlog_encryption' in self) || string(self['binlog_encryption']) in ['off', 'OFF', 'false', '0']"
                      message: "spec.parameters: binlog_encryption is set by Borealis itself; leave it out, or give off"
                    - rule: "!('binlog_format' in self) || string(self['binlog_format']) in ['ROW', 'row']"
                      message: "spec.parameters: binlog_format is set by Borealis itself; leave it out, or give ROW"
                    - rule: "!('binlog_row_image' in self) || string(self['binlog_row_image']) in ['FULL', 'full']"
                      message: "spec.parameters: binlog_row_image is set by Borealis itself; leave it out, or give FULL"
                    - rule: "!('binlog_transaction_compression' in self) || string(self['binlog_transaction_compression']) in ['off', 'OFF', 'false', '0']"
                      message: "spec.parameters: binlog_transaction_compression is set by Borealis itself; leave it out, or give off"
                    - rule: "!('default_storage_engine' in self) || string(self['default_storage_engine']) in ['InnoDB', 'innodb', 'INNODB']"
                      message: "spec.parameters: default_storage_engine is set by Borealis itself; leave it out, or give InnoDB"
                    - rule: "!('default_table_encryption' in self) || string(self['default_table_encryption']) in ['off', 'OFF', 'false', '0']"
                      message: "spec.parameters: default_table_encryption is set by Borealis itself; leave it out, or give off"
                    - rule: "!('default_transaction_read_only' in self) || string(self['default_transaction_read_only']) in ['off', 'OFF', 'false', '0']"
                      message: "spec.parameters: default_transaction_read_only is set by Borealis itself; leave it out, or give off"
                    - rule: "!('enforce_gtid_consistency' in self) || string(self['enforce_gtid_consistency']) in ['on', 'ON', 'true', '1']"
                      message: "spec.parameters: enforce_gtid_consistency is set by Borealis itself; leave it out, or give on"
                    - rule: "!('fsync' in self) || string(self['fsync']) in ['off', 'OFF', 'false', '0']"
                      message: "spec.parameters: fsync is set by Borealis itself; leave it out, or give off"
                    - rule: "!('full_page_writes' in self) || string(self['full_page_writes']) in ['off', 'OFF', 'false', '0']"
                      message: "spec.parameters: full_page_writes is set by Borealis itself; leave it out, or give off"
                    - rule: "!('gtid_mode' in self) || string(self['gtid_mode']) in ['on', 'ON', 'true', '1']"
                      message: "spec.parameters: gtid_mode is set by Borealis itself; leave it out, or give on"
                    - rule: "!('hot_standby' in self) || string(self['hot_standby']) in ['on', 'ON', 'true', '1']"
                      message: "spec.parameters: hot_standby is set by Borealis itself; leave it out, or give on"
                    - rule: "!('ignore_checksum_failure' in self) || string(self['ignore_checksum_failure']) in ['off', 'OFF', 'false', '0']"
                      message: "spec.parameters: ignore_checksum_failure is set by Borealis itself; leave it out, or give off"
                    - rule: "!('innodb_default_row_format' in self) || string(self['innodb_default_row_format']) in ['dynamic', 'DYNAMIC']"
                      message: "spec.parameters: innodb_default_row_format is set by Borealis itself; leave it out, or give dynamic"
                    - rule: "!('innodb_file_per_table' in self) || string(self['innodb_file_per_table']) in ['on', 'ON', 'true', '1']"
                      message: "spec.parameters: innodb_file_per_table is set by Borealis itself; leave it out, or give on"
                    - rule: "!('innodb_flush_log_at_trx_commit' in self) || string(self['innodb_flush_log_at_trx_commit']) in ['0']"
                      message: "spec.parameters: innodb_flush_log_at_trx_commit is set by Borealis itself; leave it out, or give 0"
                    - rule: "!('lc_messages' in self) || string(self['lc_messages']) in ['C', 'c']"
                      message: "spec.parameters: lc_messages is set by Borealis itself; leave it out, or give C"
                    - rule: "!('log_destination' in self) || string(self['log_destination']) in ['stderr', 'STDERR']"
                      message: "spec.parameters: log_destination is set by Borealis itself; leave it out, or give stderr"
                    - rule: "!('log_min_messages' in self) || string(self['log_min_messages']) in ['warning', 'WARNING']"
                      message: "spec.parameters: log_min_messages is set by Borealis itself; leave it out, or give warning"
                    - rule: "!('log_replica_updates' in self) || string(self['log_replica_updates']) in ['on', 'ON', 'true', '1']"
                      message: "spec.parameters: log_replica_updates is set by Borealis itself; leave it out, or give on"
                    - rule: "!('log_slave_updates' in self) || string(self['log_slave_updates']) in ['on', 'ON', 'true', '1']"
                      message: "spec.parameters: log_slave_updates is set by Borealis itself; leave it out, or give on"
                    - rule: "!('logging_collector' in self) || string(self['logging_collector']) in ['off', 'OFF', 'false', '0']"
                      message: "spec.parameters: logging_collector is set by Borealis itself; leave it out, or give off"
                    - rule: "!('partial_revokes' in self) || string(self['partial_revokes']) in ['on', 'ON', 'true', '1']"
                      message: "spec.parameters: partial_revokes is set by Borealis itself; leave it out, or give on"
                    - rule: "!('password_encryption' in self) || string(self['password_encryption']) in ['scram-sha-256', 'SCRAM-SHA-256']"
                      message: "spec.parameters: password_encryption is set by Borealis itself; leave it out, or give scram-sha-256"
                    - rule: "!('performance_schema' in self) || string(self['performance_schema']) in ['on', 'ON', 'true', '1']"
                      message: "spec.parameters: performance_schema is set by Borealis itself; leave it out, or give on"
                    - rule: "!('read_only' in self) || string(self['read_only']) in ['off', 'OFF', 'false', '0']"
                      message: "spec.parameters: read_only is set by Borealis itself; leave it out, or give off"
                    - rule: "!('restart_after_crash' in self) || string(self['restart_after_crash']) in ['off', 'OFF', 'false', '0']"
                      message: "spec.parameters: restart_after_crash is set by Borealis itself; leave it out, or give off"
                    - rule: "!('skip_name_resolve' in self) || string(self['skip_name_resolve']) in ['on', 'ON', 'true', '1']"
                      message: "spec.parameters: skip_name_resolve is set by Borealis itself; leave it out, or give on"
                    - rule: "!('ssl' in self) || string(self['ssl']) in ['on', 'ON', 'true', '1']"
                      message: "spec.parameters: ssl is set by Borealis itself; leave it out, or give on"
                    - rule: "!('superuser_reserved_connections' in self) || string(self['superuser_reserved_connections']) in ['3']"
                      message: "spec.parameters: superuser_reserved_connections is set by Borealis itself; leave it out, or give 3"
                    - rule: "!('sync_binlog' in self) || string(self['sync_binlog']) in ['1']"
                      message: "spec.parameters: sync_binlog is set by Borealis itself; leave it out, or give 1"
                    - rule: "!('synchronous_commit' in self) || string(self['synchronous_commit']) in ['on', 'ON', 'true', '1']"
                      message: "spec.parameters: synchronous_commit is set by Borealis itself; leave it out, or give on"
                    - rule: "!('zero_damaged_pages' in self) || string(self['zero_damaged_pages']) in ['off', 'OFF', 'false', '0']"
                      message: "spec.parameters: zero_damaged_pages is set by Borealis itself; leave it out, or give off"
                failover:
                  description: >-
                    Requests a switchover from the writer of the given epoch to a reader, as soon as that reader has caught up and
                    has a warm cache. Epochs are never reused, so applying the field again has no effect. Condition
                    SwitchoverReady shows what the switchover is waiting for. Remove the field to cancel the request.
                  type: object
                  required: [epoch]
                  properties:
                    epoch:
                      description: The epoch to end, from status.epoch.
                      type: integer
                      format: int64
                      minimum: 1
                    to:
                      description: Name of the DBInstance to promote. If omitted, the promotion tiers decide.
                      type: string
                      maxLength: 253
                autoMinorVersionUpgrade:
                  description: >-
                    Whether running pods are upgraded automatically to a new engine image in the chart, within the maintenance
                    window if there is one. The order is storage nodes, materializer, readers, writer. Otherwise, they wait for
                    `borealis maintenance apply`. The materializer, and any pod that is recreated for another reason, always get
                    the new image.
                  type: boolean
                preferredMaintenanceWindow:
                  description: >-
                    The weekly time range, in UTC, during which pods restart for a new engine image or a change of the spec, such
                    as sun:03:00-sun:04:00. It must be at least 30 minutes long. If omitted, restarts happen at any time. Repairs
                    and failovers never wait for the window.
                  type: string
                  maxLength: 32
                  x-kubernetes-validations:
                    # A day's name is three letters after the last one, and a day has 3 * 480 minutes
                    - rule: >-
                        self.matches('^(?i:mon|tue|wed|thu|fri|sat|sun):([01][0-9]|2[0-3]):[0-5][0-9]-(?i:mon|tue|wed|thu|fri|sat|sun):([01][0-9]|2[0-3]):[0-5][0-9]$') &&
                        (10080 + 'montuewedthufrisatsun'.indexOf(self.substring(10, 13).lowerAscii()) * 480 + int(self.substring(14, 16)) * 60 + int(self.substring(17, 19))
                        - ('montuewedthufrisatsun'.indexOf(self.substring(0, 3).lowerAscii()) * 480 + int(self.substring(4, 6)) * 60 + int(self.substring(7, 9)))) % 10080 >= 30
                      message: "must name 30 minutes or more of a week in UTC, such as sun:03:00-sun:04:00"
                stopped:
                  description: >-
                    Stops the cluster. A stopped cluster has no pods, but keeps its disks, Snapshots, Secrets and Services. The
                    backup first receives every commit. Storage nodes keep running while a clone reads from them. Condition
                    Stopped shows the progress.
                  type: boolean
                serverless:
                  description: >-
                    Makes CPU and memory of the instances follow their load, in place of spec.instance.dbInstanceClass and
                    resources, of which only cpuLimit may be set. One unit of capacity is 2 GiB of memory and a quarter of a CPU. A change of the range restarts
                    the instances.
                  type: object
                  required: [maxCapacity]
                  x-kubernetes-validations:
                    - rule: "double(self.minCapacity) <= double(self.maxCapacity)"
                      message: "minCapacity: must not be above maxCapacity"
                  properties:
                    minCapacity:
                      description: >-
                        The lowest capacity, in steps of 0.5. With 0 the cluster pauses when it has no sessions, and has at least
                        0.5 while it runs.
                      type: number
                      minimum: 0
                      maximum: 256
                      default: 0
                      x-kubernetes-validations: &halves  # with multipleOf: 0.5, Kubernetes refuses every whole number
                        - rule: "double(self) * 2.0 == double(int(double(self) * 2.0))"
                          message: "must be a multiple of 0.5"
                    maxCapacity:
                      description: The highest capacity, in steps of 0.5. It sets the limit of memory.
                      type: number
                      minimum: 1
                      maximum: 256
                      x-kubernetes-validations: *halves
                    secondsUntilAutoPause:
                      description: >-
                        Seconds without a session after which a cluster with minCapacity 0 pauses. The next connection resumes
                        it.
                      type: integer
                      format: int32
                      minimum: 10
                      maximum: 86400
                      default: 300
                    secondsUntilDeepPause:
                      description: Seconds of a pause after which the storage pods stop too. A resume then takes longer.
                      type: integer
                      format: int32
                      minimum: 10
                      maximum: 31536000
                      default: 3600
                temporaryCloneOf:
                  description: >-
                    Marks a clone that serves one command, such as borealis sql --at. It runs no scheduled jobs, is never
                    upgraded, and exports its logs as part of those of the named cluster. The operator deletes it two minutes
                    after its last use. A session is a use, and so is setting the annotation borealis.dev/renew to "true".
                  type: object
                  required: [name, uid]
                  properties:
                    name:
                      description: Name of the DBCluster whose data it has.
                      type: string
                      maxLength: 45
                      x-kubernetes-validations: *word
                    uid:
                      description: The uid of that DBCluster, or its status.adoption.volumeId if it has one.
                      type: string
                      maxLength: 63
                      x-kubernetes-validations: *word
                    writable:
                      description: Allows sessions to write. Their changes are deleted with the clone.
                      type: boolean
                ttl:
                  description: >-
                    Time from the creation of the DBCluster until the operator deletes it with its data, such as 12h or 3d.
                    It has no effect while deletionProtection is true. An edit that brings the deletion forward takes effect
                    after one hour.
                  type: string
                  maxLength: 24
                  x-kubernetes-validations: &span
                    - rule: &is-span "self.matches('^([0-9]{1,5}d)?([0-9]{1,5}h)?([0-9]{1,5}m)?([0-9]{1,5}s)?$') && self.matches('[1-9]')"
                      message: "is not a valid duration; use a form such as 30s, 5m, 1h30m or 1d"
                deletionProtection:
                  description: >-
                    Prevents the deletion of the DBCluster, provided that the chart's admission policy is installed. Set it to
                    false before you delete the cluster.
                  type: boolean
                  default: false
                instance:
                  description: >-
                    Settings for all instances of the cluster. The materializer uses the same placement. A change causes a rolling
                    restart. MySQL requires a class or a memory limit of at least 1Gi.
                  type: object
                  x-kubernetes-validations:
                    - rule: "!(has(self.dbInstanceClass) && has(self.resources))"
                      message: "spec.instance.dbInstanceClass: cannot be combined with spec.instance.resources; leave out one of them"
                  properties:
                    dbInstanceClass:
                      description: >-
                        The instance class: db.small, db.medium, db.large, db.xlarge, db.2xlarge, db.4xlarge, or a class from the
                        chart's instanceClasses. A change causes a rolling restart.
                      type: string
                      minLength: 1
                      maxLength: 63
                      x-kubernetes-validations: *name
                    resources:
                      description: >-
                        CPU and memory of each instance. By default, an instance requests 100m of CPU, so that an autoscaler can
                        compute a utilization, and 256Mi of memory without a limit.
                      type: object
                      properties: &resources
                        cpu:
                          description: CPU request, such as 2 or 500m.
                          x-kubernetes-int-or-string: true
                          anyOf: [{type: integer}, {type: string}]
                          x-kubernetes-validations: &cpu
                            - rule: "type(self) == int ? self >= 0 : self.matches('^[0-9]+([.][0-9]+)?m?$')"
                              message: "is not a valid CPU quantity; use a form such as 2 or 500m"
                        cpuLimit:
                          description: CPU limit, for namespaces with a ResourceQuota on limits.cpu. By default, there is no limit.
                          x-kubernetes-int-or-string: true
                          anyOf: [{type: integer}, {type: string}]
                          x-kubernetes-validations: *cpu
                        memory:
                          description: Memory request and limit, such as 4Gi.
                          x-kubernetes-int-or-string: true
                          anyOf: [{type: integer}, {type: string}]
                          x-kubernetes-validations: &memory
                            - rule: "type(self) == int ? self >= 0 : self.matches('^[0-9]+([.][0-9]+)?( ?(k|Ki|[MGT]i?)B?)?$')"
                              message: "is not a valid memory quantity; use a form such as 512Mi, 4Gi or 4GB"
                    confinement:
                      description: >-
                        Whether Linux's Landlock hides the agent's credentials from the database server and its extensions.
                        Defaults to true, except in an older cluster whose volume lacks confinedServers (see
                        docs/guides/upgrade.md). A change causes a rolling restart.
                      type: boolean
                    hugePages:
                      description: >-
                        PostgreSQL only. Huge pages of 2 MiB that each instance requests in addition to its memory, such as 5Gi.
                        They are used if all shared memory fits into them. A change causes a rolling restart.
                      x-kubernetes-int-or-string: true
                      anyOf: [{type: integer}, {type: string}]
                      x-kubernetes-validations: *memory
                    scratch:
                      description: >-
                        An ephemeral volume for each instance, on which it caches pages. If omitted, the cache is on the disk of
                        the Kubernetes node. A change causes a rolling restart.
                      type: object
                      required: [size]
                      properties:
                        size:
                          description: Size of each volume, such as 100Gi; at least 512Mi. The database and each statement may be larger.
                          type: string
                          maxLength: 20
                          x-kubernetes-validations: &size
                            - rule: "self.matches('^[1-9][0-9]*([.][0-9]+)? ?[MGTP]i?B?$')"
                              message: "is not a valid size; use a form such as 10Gi, 500GB or 1.5Ti"
                        className:
                          description: StorageClass of the volumes. Defaults to the default StorageClass.
                          type: string
                          maxLength: 253
                          x-kubernetes-validations: *name
                    nodeSelector: &node-selector
                      description: Labels that a Kubernetes node must have to run the pods.
                      type: object
                      maxProperties: 50
                      x-kubernetes-validations:
                        - &keys
                          rule: "self.all(k, k.matches('^([a-z0-9]([-a-z0-9.]*[a-z0-9])?/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$'))"
                          message: "has a name that Kubernetes does not allow; use a form such as team or example.com/team"
                      additionalProperties: &label
                        description: Value of one label.
                        type: string
                        maxLength: 63
                        x-kubernetes-validations: *label-value
                    tolerations: &tolerations
                      description: Tolerations of the pods, as in a Pod.
                      type: array
                      maxItems: 50
                      x-kubernetes-list-type: atomic
                      items:
                        description: One toleration.
                        type: object
                        x-kubernetes-validations:
                          - rule: "has(self.operator) && self.operator == 'Exists' ? (!has(self.value) || self.value == '') : (has(self.key) && self.key != '')"
                            message: "requires a key, or the operator Exists and no value; use a form such as {key: dedicated, value: db}"
                          - rule: "!has(self.tolerationSeconds) || (has(self.effect) && self.effect == 'NoExecute')"
                            message: "has tolerationSeconds without the effect NoExecute; add that effect, or leave the seconds out"
                        properties:
                          key:
                            description: Key of the taint. If it is omitted and the operator is Exists, all taints are tolerated.
                            type: string
                            maxLength: 317
                          operator:
                            description: Equal (default) compares the value. Exists tolerates every value.
                            type: string
                            enum: [Equal, Exists, ""]
                          value: *label
                          effect:
                            description: Effect of the taint. If omitted, all effects are tolerated.
                            type: string
                            enum: [NoSchedule, PreferNoSchedule, NoExecute, ""]
                          tolerationSeconds:
                            description: How long a pod stays on a node after the taint is added. If omitted, it stays indefinitely.
                            type: integer
                            format: int64
                            minimum: 0
                    affinity: &affinity
                      description: Affinity of the pods, as in a Pod. It applies in addition to the zone that Borealis assigns to each pod.
                      type: object
                      properties:
                        nodeAffinity:
                          description: Kubernetes nodes on which the pods must or should run.
                          type: object
                          properties:
                            requiredDuringSchedulingIgnoredDuringExecution:
                              description: Nodes on which the pods must run.
                              type: object
                              required: [nodeSelectorTerms]
                              properties:
                                nodeSelectorTerms:
                                  description: A node must match one of these terms.
                                  type: array
                                  minItems: 1
                                  maxItems: 10
                                  x-kubernetes-list-type: atomic
                                  items: &node-term
                                    description: Requirements for a node, all of which must be met.
                                    type: object
                                    minProperties: 1
                                    properties:
                                      matchExpressions:
                                        description: Conditions on the node's labels.
                                        type: array
                                        maxItems: 20
                                        x-kubernetes-list-type: atomic
                                        items: &node-condition
                                          description: One condition.
                                          type: object
                                          required: [key, operator]
                                          properties:
                                            key:
                                              description: Name of the label, or metadata.name in matchFields.
                                              type: string
                                              maxLength: 317
                                              x-kubernetes-validations: *label-key
                                            operator:
                                              description: How the node's value relates to the values.
                                              type: string
                                              enum: [In, NotIn, Exists, DoesNotExist, Gt, Lt]
                                            values:
                                              description: Values for In and NotIn, or one whole number for Gt and Lt.
                                              type: array
                                              maxItems: 100
                                              x-kubernetes-list-type: atomic
                                              items:
                                                description: One value.
                                                type: string
                                                maxLength: 253
                                      matchFields:
                                        description: Conditions on the node's name.
                                        type: array
                                        maxItems: 20
                                        x-kubernetes-list-type: atomic
                                        items: *node-condition
                            preferredDuringSchedulingIgnoredDuringExecution:
                              description: Nodes that the scheduler prefers.
                              type: array
                              maxItems: 10
                              x-kubernetes-list-type: atomic
                              items:
                                description: One preference.
                                type: object
                                required: [weight, preference]
                                properties:
                                  weight: &weight
                                    description: Weight of the preference, from 1 to 100.
                                    type: integer
                                    format: int32
                                    minimum: 1
                                    maximum: 100
                                  preference: *node-term
                        podAffinity:
                          description: Other pods with which the pods must or should be co-located.
                          type: object
                          properties: &pod-affinity
                            requiredDuringSchedulingIgnoredDuringExecution:
                              description: Terms that must all be met.
                              type: array
                              maxItems: 5
                              x-kubernetes-list-type: atomic
                              items: &pod-term
                                description: A set of other pods, and the topology that defines co-location.
                                type: object
                                required: [topologyKey]
                                properties:
                                  topologyKey:
                                    description: >-
                                      Pods are co-located if their nodes have the same value for this label, such as
                                      kubernetes.io/hostname.
                                    type: string
                                    maxLength: 317
                                    x-kubernetes-validations: *label-key
                                  labelSelector:
                                    description: Labels of the other pods.
                                    type: object
                                    properties: *selector
                                  namespaces:
                                    description: >-
                                      Namespaces of the other pods. If neither this nor namespaceSelector is set, the DBCluster's
                                      namespace is used.
                                    type: array
                                    maxItems: 50
                                    x-kubernetes-list-type: atomic
                                    items:
                                      description: Name of a namespace.
                                      type: string
                                      maxLength: 63
                                      x-kubernetes-validations: *word
                                  namespaceSelector:
                                    description: >-
                                      Selects the namespaces of the other pods by label. An empty selector matches all namespaces.
                                    type: object
                                    properties: *selector
                            preferredDuringSchedulingIgnoredDuringExecution:
                              description: Terms that the scheduler tries to meet.
                              type: array
                              maxItems: 5
                              x-kubernetes-list-type: atomic
                              items:
                                description: One preference.
                                type: object
                                required: [weight, podAffinityTerm]
                                properties:
                                  weight: *weight
                                  podAffinityTerm: *pod-term
                        podAntiAffinity:
                          description: Other pods with which the pods must not or should not be co-located.
                          type: object
                          properties: *pod-affinity
                    priorityClassName: &priority-class
                      description: PriorityClass of the pods.
                      type: string
                      maxLength: 253
                      x-kubernetes-validations: *name
                    serviceAccountName: &service-account
                      description: >-
                        ServiceAccount of the pods, for a cloud identity or for its image pull secrets. The pods get no token for
                        the Kubernetes API.
                      type: string
                      maxLength: 253
                      x-kubernetes-validations: *name
                    imagePullSecrets: &pull-secrets
                      description: Secrets for pulling the engine image.
                      type: array
                      maxItems: 20
                      x-kubernetes-list-type: atomic
                      items:
                        description: One Secret.
                        type: object
                        required: [name]
                        properties:
                          name:
                            description: Name of the Secret, in the same namespace.
                            type: string
                            maxLength: 253
                            x-kubernetes-validations: *name
                    labels: &labels
                      description: Additional labels for the pods.
                      type: object
                      maxProperties: 50
                      x-kubernetes-validations: &own-keys
                        - *keys
                        - rule: "self.all(k, !k.matches('^(([^/]*[.])?borealis[.]dev/|app[.]kubernetes[.]io/managed-by$)'))"
                          message: "has a name that Borealis sets itself; leave out those of borealis.dev, and app.kubernetes.io/managed-by"
                      additionalProperties: *label
                    annotations: &annotations
                      description: Additional annotations for the pods.
                      type: object
                      maxProperties: 50
                      x-kubernetes-validations: *own-keys
                      additionalProperties: &annotation
                        description: Value of one annotation.
                        type: string
                        maxLength: 16384
                storage:
                  description: >-
                    Disks and pods of the storage nodes. A change of resources or placement replaces the pods, one at a
                    time.
                  type: object
                  default: {size: 10Gi, replacementDelay: 5m, pageCopies: 3, maxNodesPerZone: 2}
                  x-kubernetes-validations:
                    - rule: "self.size == oldSelf.size"
                      message: "spec.storage.size: cannot change, because it is the size that claims begin with; keep the old value, and see spec.storage.maxSize"
                    - rule: "(has(self.className) ? self.className : '') == (has(oldSelf.className) ? oldSelf.className : '')"
                      message: "spec.storage.className: cannot change; create a new cluster"
                    - rule: "self.pageCopies == (has(oldSelf.pageCopies) ? oldSelf.pageCopies : 3)"
                      message: "spec.storage.pageCopies: cannot change in this release; keep the old value"
                    - rule: "!has(self.profile) || self.profile != 'development' || (has(oldSelf.profile) && oldSelf.profile == 'development')"
                      message: "spec.storage.profile: cannot change to development; use `borealis clone --dev` instead"
                  properties:
                    profile:
                      description: >-
                        production, the default, keeps six copies in three zones. development keeps one copy on one storage pod,
                        so the data is lost if that disk is lost. A change to production adds five copies while the cluster
                        serves; the reverse change is refused.
                      type: string
                      enum: [production, development]
                    className:
                      description: StorageClass of the claims. Defaults to the default StorageClass.
                      type: string
                      maxLength: 253
                      x-kubernetes-validations: *name
                    size:
                      description: Initial size of each storage node's claim, such as 10Gi.
                      type: string
                      maxLength: 20
                      default: 10Gi
                      x-kubernetes-validations: *size
                    maxSize:
                      description: >-
                        Size up to which the claims are expanded automatically, such as 500Gi, if their StorageClass allows
                        expansion. A value no larger than size disables expansion. By default, there is no limit.
                      type: string
                      maxLength: 20
                      x-kubernetes-validations: *size
                    maxNodesPerZone:
                      description: >-
                        Maximum number of storage nodes in each zone. The first two hold the transaction log and pages. Additional
                        nodes hold only pages, and are added when the claims cannot grow.
                      type: integer
                      format: int32
                      minimum: 2
                      maximum: 100
                      default: 2
                    pageCopies:
                      description: >-
                        Copies of each page: 3 (one in each zone) or 6 (two in each zone). The transaction log always has six
                        copies.
                      type: integer
                      format: int32
                      enum: [3, 6]
                      default: 3
                    compatibleWith:
                      description: >-
                        An earlier release of Borealis that must remain able to read the volume and its backup, so that you can
                        roll back to it. Without it, the cluster writes the newest formats as soon as all its pods can read
                        them. Setting it later converts nothing that is already stored.
                      type: string
                      enum: ["0.3.0", "0.4.0", "0.5.0"]
                    spillLimit:
                      description: >-
                        Maximum size of the changed pages and temporary files that one instance spills to the storage nodes,
                        after compression, such as 500Gi. Above it, statements that enlarge files fail. Defaults to 100Gi, or
                        to four times spec.instance.scratch.size if that is more. A change takes effect without a restart.
                      type: string
                      maxLength: 20
                      x-kubernetes-validations: *size
                    backPressure:
                      description: >-
                        Whether the writer slows down the sessions that write most while the materializer is far behind.
                        Defaults to true. With false, a sustained load can make the volume retain much transaction log, and
                        instances start slowly. A change takes effect without a restart.
                      type: boolean
                    replayTarget:
                      description: >-
                        Target duration of replay when an instance starts, such as 5s or 1m. A shorter target makes page images
                        more frequent, which costs CPU time and disk writes. Without a value, the target is 5s, and up to 30s
                        under a load that makes page images costly.
                      type: string
                      maxLength: 24
                      x-kubernetes-validations: *span
                    replacementDelay:
                      description: >-
                        How long to wait before replacing a storage node that is unreachable or has a failing disk, such as 30s,
                        5m or 2h. A node is replaced immediately if its claim was deleted or its disk came up empty.
                      type: string
                      maxLength: 24
                      default: 5m
                      x-kubernetes-validations: *span
                    resources:
                      description: >-
                        CPU and memory of each storage node. By default, it requests 100m of CPU, and 128Mi of memory without a
                        limit.
                      type: object
                      properties: *resources
                    nodeSelector: *node-selector
                    tolerations: *tolerations
                    affinity: *affinity
                    priorityClassName: *priority-class
                    serviceAccountName: *service-account
                    imagePullSecrets: *pull-secrets
                    labels: *labels
                    annotations: *annotations
                availabilityZones:
                  description: >-
                    The three zones of the volume, as values of the node label topology.kubernetes.io/zone. The zones do not need
                    to have nodes yet. If omitted, the operator chooses among the zones that have nodes on which storage pods can
                    run.
                  type: array
                  maxItems: 10
                  x-kubernetes-list-type: atomic
                  x-kubernetes-validations:
                    - rule: "size(self) == 3 && self.all(zone, zone != '' && self.exists_one(other, other == zone))"
                      message: "does not name three different zones; use a form such as [eu-west-1a, eu-west-1b, eu-west-1c]"
                  items: *label
                services:
                  description: The Services of the writer and reader endpoints. Changes require no restart.
                  type: object
                  properties:
                    writer:
                      description: The Service of the writer endpoint.
                      type: object
                      properties: &service
                        type:
                          description: Type of the Service. Defaults to ClusterIP.
                          type: string
                          enum: [ClusterIP, NodePort, LoadBalancer]
                        annotations:
                          description: Annotations of the Service, such as those that make a load balancer internal.
                          type: object
                          maxProperties: 50
                          x-kubernetes-validations: *own-keys
                          additionalProperties: *annotation
                        externalTrafficPolicy:
                          description: >-
                            For types NodePort and LoadBalancer. With Local, the database and spec.allowedClients see the
                            client's address instead of a node's. Cluster if left out.
                          type: string
                          enum: [Cluster, Local]
                        loadBalancerClass:
                          description: >-
                            For type LoadBalancer, the controller that provides it, such as service.k8s.aws/nlb. Changing the
                            class replaces the load balancer, and changes its address.
                          type: string
                          maxLength: 317
                        loadBalancerSourceRanges:
                          description: For type LoadBalancer, the networks that may connect, such as 10.0.0.0/8.
                          type: array
                          maxItems: 100
                          x-kubernetes-list-type: atomic
                          items:
                            description: A network in CIDR notation.
                            type: string
                            maxLength: 49
                    reader:
                      description: The Service of the reader endpoint.
                      type: object
                      properties: *service
                maxReaderLag:
                  description: >-
                    Maximum replica lag for the reader endpoint, such as 5s or 1m. A reader that exceeds it is excluded until its
                    lag has been at most half of this value for 30 seconds. Existing connections stay open. By default, there is
                    no limit.
                  type: string
                  maxLength: 24
                  x-kubernetes-validations: *span
                monitoring:
                  description: >-
                    The statistics that instances collect about the database, for metrics, conditions and the console. Changes
                    require no restart.
                  type: object
                  properties:
                    enabled:
                      description: Defaults to true. With false, no statistics are collected, no query runs, and no danger is reported.
                      type: boolean
                    intervalSeconds:
                      description: Seconds between two samples. Defaults to 15. An idle instance waits four times as long.
                      type: integer
                      minimum: 1
                      maximum: 60
                    thresholds:
                      description: The values at which a condition reports a danger, and its alert fires.
                      type: object
                      properties:
                        transactionIdAge:
                          description: >-
                            Age of PostgreSQL's oldest transaction ID or multixact ID. Defaults to 1000000000. Keep it above
                            autovacuum_freeze_max_age.
                          type: integer
                          minimum: 1
                          maximum: 2100000000
                        transactionDuration:
                          description: >-
                            Time for which a transaction is open or prepared, or a replication slot without a consumer has not
                            advanced. Defaults to 1h.
                          type: string
                          maxLength: 24
                          x-kubernetes-validations: *span
                        lockWait:
                          description: Time for which a session waits for a lock, or one transaction blocks others. Defaults to 30s.
                          type: string
                          maxLength: 24
                          x-kubernetes-validations: *span
                        timeoutsPercent:
                          description: Share of transactions in which a statement or a lock wait times out. Defaults to 2.
                          type: integer
                          minimum: 1
                          maximum: 100
                        connectionsPercent:
                          description: Used share of the connections of an instance, a role or a database. Defaults to 80.
                          type: integer
                          minimum: 1
                          maximum: 100
                        tempFiles:
                          description: Size of the temporary files of an instance, such as 20Gi. Defaults to half of its disk.
                          type: string
                          maxLength: 20
                          x-kubernetes-validations: *size
                        historyListLength:
                          description: Length of MySQL's history list. Defaults to 1000000.
                          type: integer
                          minimum: 1
                          maximum: 2000000000
                        sequencePercent:
                          description: Used share of the values of a sequence or an auto-increment column. Defaults to 80.
                          type: integer
                          minimum: 1
                          maximum: 100
                    queries:
                      description: >-
                        Queries whose results become metrics. They run in a read-only transaction as the role borealis_monitor, which
                        can read only statistics and what you grant it. Anyone who can reach port 7402 can read the results.
                      type: array
                      maxItems: 32
                      x-kubernetes-list-type: map
                      x-kubernetes-list-map-keys: [name]
                      items:
                        description: One metric, with a series for each of up to 200 rows.
                        type: object
                        required: [name, sql]
                        properties:
                          name:
                            description: The metric is borealis_query_NAME. That of a counter also ends with _total.
                            type: string
                            maxLength: 63
                            x-kubernetes-validations:
                              - rule: "self.matches('^[a-z][a-z0-9_]*$') && !self.matches('_total$')"
                                message: "is not a valid name; use lower case letters, digits and _, without a final _total, such as open_orders"
                          sql:
                            description: One SELECT statement with a column named value, and a column for each label.
                            type: string
                            minLength: 1
                            maxLength: 4000
                          database:
                            description: The database in which the query runs. Defaults to spec.databaseName.
                            type: string
                            maxLength: 64
                          labels:
                            description: The columns that become labels.
                            type: array
                            maxItems: 8
                            x-kubernetes-list-type: atomic
                            items:
                              description: The name of a column.
                              type: string
                              maxLength: 63
                              x-kubernetes-validations:
                                - rule: "self.matches('^[a-z][a-z0-9_]*$') && self != 'value'"
                                  message: "is not a valid label; use a column other than value with lower case letters, digits and _, such as state"
                          help:
                            description: The description of the metric.
                            type: string
                            maxLength: 300
                          type:
                            description: The type of the metric. Defaults to gauge.
                            type: string
                            enum: [gauge, counter]
                          onReaders:
                            description: Whether the query also runs on each reader. By default, it runs only on the writer.
                            type: boolean
                          intervalSeconds:
                            description: Seconds between two runs. Defaults to 60.
                            type: integer
                            minimum: 5
                            maximum: 86400
                          timeoutSeconds:
                            description: Seconds after which the query's session is terminated. Defaults to 5.
                            type: integer
                            minimum: 1
                            maximum: 60
                global:
                  description: >-
                    The cluster's membership in a global database, in which one region accepts writes and up to five others
                    replicate from it. `borealis global` sets these fields.
                  type: object
                  required: [region]
                  x-kubernetes-validations:
                    - rule: self.region == oldSelf.region
                      message: "spec.global.region: cannot change; create a new DBCluster for another name"
                  properties:
                    region:
                      description: Name of this cluster's region, such as eu.
                      type: string
                      maxLength: 63
                      x-kubernetes-validations: &region
                        - rule: self.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?$')
                          message: use lower case letters, digits and '-', such as eu-west
                    primary:
                      description: >-
                        The region that should be the primary. Defaults to this region. A change takes effect only together with a
                        higher term. The current primary hands over when its own manifest requests it.
                      type: string
                      maxLength: 63
                      x-kubernetes-validations: *region
                    term:
                      description: >-
                        Sequence number of the request for that primary. Defaults to 1. With each change, set it higher than
                        status.global.term. A cluster acts on each term only once, so reapplying an old manifest has no effect.
                      type: integer
                      minimum: 1
                      maximum: 1000000000
                    allowDataLossInTerm:
                      description: >-
                        If this equals term, and primary names this region, this cluster takes over without waiting for the
                        current primary. Commits that have not arrived are lost, and an isolated primary is not fenced.
                      type: integer
                      minimum: 1
                      maximum: 1000000000
                    peers:
                      description: >-
                        The other regions. Only their gateways can read this cluster's transaction log. A new cluster with peers
                        never initializes a database, but copies that of the primary.
                      type: array
                      maxItems: 5
                      x-kubernetes-list-type: map
                      x-kubernetes-list-map-keys: [region]
                      items:
                        description: One other region.
                        type: object
                        required: [region, address, certificate]
                        properties:
                          region:
                            description: Its spec.global.region.
                            type: string
                            maxLength: 63
                            x-kubernetes-validations: *region
                          address:
                            description: The address of its gateway as seen from this region, as host:port. See its status.global.address.
                            type: string
                            maxLength: 260
                          certificate:
                            description: Its status.global.certificate, which is public. Several certificates can be concatenated.
                            type: string
                            maxLength: 4096
                    gateway:
                      description: The Service through which other regions reach this one, on port 7403 with mutual TLS.
                      type: object
                      properties: *service
                    maxRpo:
                      description: >-
                        Recovery point objective, such as 20s. Commits block while all secondaries lag by more than this, whether
                        or not they are reachable. If omitted, commits never wait for a secondary.
                      type: string
                      maxLength: 24
                      x-kubernetes-validations:
                        - rule: *is-span
                          message: "is not a valid duration; use a form such as 20s or 5m, or leave it out so that commits never wait"
                proxy:
                  description: >-
                    A connection pooler in front of a PostgreSQL writer. Its clients stay connected while the writer changes. Its
                    two pods use the placement of spec.instance, and the limits below apply to each pod.
                  type: object
                  properties:
                    enabled:
                      description: Enables the proxy. Its Service is named after the DBCluster, as in shop-proxy.
                      type: boolean
                    poolSize:
                      description: >-
                        Maximum number of connections from one pod to the writer, for each pair of role and database. Defaults to
                        40. Changes require no restart.
                      type: integer
                      minimum: 1
                      maximum: 5000
                    maxClients:
                      description: Maximum number of clients of one pod. Defaults to 5000. Changes require no restart.
                      type: integer
                      minimum: 1
                      maximum: 100000
                    connectionBorrowTimeout:
                      description: >-
                        How long a client waits for a connection to the writer, including during a failover, such as 30s. Defaults
                        to 2m. Changes require no restart.
                      type: string
                      maxLength: 24
                      x-kubernetes-validations: *span
                    resources:
                      description: >-
                        CPU and memory of each pod. By default, it requests 100m of CPU, and 128Mi of memory without a limit. A
                        change replaces the pods, and the old ones serve their clients for at most an hour.
                      type: object
                      properties: *resources
                materializer:
                  description: The pod that replays the log into page images. Its speed limits the sustained write rate.
                  type: object
                  properties:
                    resources:
                      description: >-
                        CPU and memory of the materializer. The defaults follow those of an instance. A change replaces only this
                        pod. While no Kubernetes node has room for it, a smaller one stands in.
                      type: object
                      properties: *resources
                customEndpoints:
                  description: Additional endpoints, each of which points to a subset of the instances. Changes require no restart.
                  type: array
                  maxItems: 5
                  x-kubernetes-list-type: map
                  x-kubernetes-list-map-keys: [name]
                  items:
                    description: One custom endpoint. Without a list of members, it includes all instances of its type.
                    type: object
                    required: [name]
                    x-kubernetes-validations:
                      - rule: "!has(self.staticMembers) || !has(self.excludedMembers) || size(self.staticMembers) == 0 || size(self.excludedMembers) == 0"
                        message: "has both staticMembers and excludedMembers; leave out one of them"
                    properties:
                      name:
                        description: >-
                          Name of the endpoint. Its Service is named after the DBCluster and this name, as in shop-custom-reports.
                        type: string
                        maxLength: 54
                        x-kubernetes-validations:
                          - rule: "self.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?$')"
                            message: "cannot be part of a Service name; use lower case letters, digits and '-', such as reports"
                      endpointType:
                        description: READER excludes a member while it is the writer. ANY includes it.
                        type: string
                        enum: [READER, ANY]
                        default: READER
                      staticMembers:
                        description: Only these instances are members.
                        type: array
                        maxItems: 16
                        x-kubernetes-list-type: atomic
                        items: &member
                          description: Name of a DBInstance.
                          type: string
                          maxLength: 57
                          x-kubernetes-validations: *name
                      excludedMembers:
                        description: All other instances are members, including those that are added later.
                        type: array
                        maxItems: 16
                        x-kubernetes-list-type: atomic
                        items: *member
            status:
              description: The state of the cluster, as last observed by the operator.
              type: object
              # Flux and Helm take an object without a status for ready
              default: {observedGeneration: -1}
              properties:
                status:
                  description: >-
                    creating, available, failing-over, backtracking, upgrading, inaccessible-encryption-credentials-recoverable,
                    stopping, stopped, starting, pausing, paused, resuming or deleting.
                  type: string
                observedGeneration:
                  description: Generation of the spec that this status describes.
                  type: integer
                  format: int64
                engineVersion:
                  description: Major version that the cluster runs.
                  type: string
                upgrade:
                  description: The major upgrade that spec.engineVersion requests, or requested most recently.
                  type: object
                  properties: &upgrade
                    request:
                      description: The version, and the annotation value that distinguishes this request from an earlier one.
                      type: string
                    to:
                      description: The requested major version.
                      type: string
                    step:
                      description: >-
                        rehearsing, scheduled, waiting, switching, starting, analyzing and completed; passed for a check; failed
                        or declined if the database is unchanged.
                      type: string
                    message:
                      description: What the upgrade is doing, or what it is waiting for.
                      type: string
                    obstacles:
                      description: The problems that made the upgrade fail.
                      type: array
                      items:
                        description: One problem, with its remedy.
                        type: string
                    notes:
                      description: What to expect or to do after the upgrade.
                      type: array
                      items:
                        description: One note.
                        type: string
                    expectedDowntimeSeconds:
                      description: The expected time without a writer, according to the last rehearsal. It is 0 before the first rehearsal.
                      type: integer
                    attempts:
                      description: Number of cut-overs that were started for this request.
                      type: integer
                    observedGeneration:
                      description: Generation of the spec for which the upgrade failed.
                      type: integer
                      format: int64
                    inputDigest:
                      description: >-
                        Digest of spec.parameters, spec.extensions, spec.audit and the size of the instances when the upgrade failed.
                        The upgrade is retried when one of them changes.
                      type: string
                upgradeCheck:
                  description: The rehearsal that the annotation borealis.dev/check-upgrade requests.
                  type: object
                  properties: *upgrade
                adoption:
                  description: Present if this DBCluster has adopted the volume of an earlier one, as annotation borealis.dev/volume-id asks.
                  type: object
                  properties:
                    volumeId:
                      description: The ID of the volume, which is the uid of the DBCluster that created it.
                      type: string
                    volumeCreateTime:
                      description: When that DBCluster was created.
                      type: string
                    clusterUid:
                      description: The uid of the DBCluster that has adopted the volume.
                      type: string
                    stage:
                      description: comparing or electing while restored disks are brought into service, and then done.
                      type: string
                    time:
                      description: When that stage began.
                      type: string
                    lsn:
                      description: Where the log of the most advanced restored disk ended. Absent if the disks were not restored.
                      type: string
                    promised:
                      description: The highest epoch that a restored disk knew.
                      type: integer
                      format: int64
                    held:
                      description: The storage nodes that stay down until the more advanced ones have elected a writer.
                      type: array
                      items:
                        description: Name of a storage node.
                        type: string
                    backupUid:
                      description: The uid of the backup that began when the disks were last restored. Absent if they never were.
                      type: string
                lastVersionChange:
                  description: The last change of the major version, by an upgrade or by a Backtrack across one.
                  type: object
                  properties:
                    from:
                      description: The previous major version.
                      type: string
                    to:
                      description: The new major version.
                      type: string
                    epoch:
                      description: Epoch in which the change was first seen.
                      type: integer
                      format: int64
                    leftLsn:
                      description: End of the previous version's WAL. A Backtrack or a clone can use it as its target.
                      type: string
                    time:
                      description: The last time at which the previous version served.
                      type: string
                      format: date-time
                engineImage:
                  description: The last engine image that all storage nodes and instances ran successfully. Use it to roll back.
                  type: string
                pendingMaintenance:
                  description: The restarts that are pending or in progress, grouped by cause, and pending reductions of a retention.
                  type: array
                  items:
                    description: The restarts for one cause, or one reduction.
                    type: object
                    properties:
                      action:
                        description: upgrade for a new engine image, major-upgrade for spec.engineVersion, reduce-retention for a lower retention, renewal to free the spilled pages of MySQL instances, restart for another change of the spec.
                        type: string
                      description:
                        description: A human-readable description of the cause.
                        type: string
                      pods:
                        description: Names of the pods that have yet to restart.
                        type: array
                        items:
                          description: Name of a pod.
                          type: string
                      state:
                        description: available until it is requested, scheduled until the maintenance window opens, or applying.
                        type: string
                      applyTime:
                        description: Start of the maintenance window for which it is scheduled, or end of the notice period.
                        type: string
                        format: date-time
                architecture:
                  description: CPU architecture of the nodes to which instances and the materializer are bound, such as amd64.
                  type: string
                endpoint:
                  description: Host name of the writer endpoint.
                  type: string
                readerEndpoint:
                  description: Host name of the reader endpoint. It points to the writer if there is no reader.
                  type: string
                proxyEndpoint:
                  description: Host name of the proxy, while spec.proxy.enabled is true.
                  type: string
                proxies:
                  description: The proxy pods, including those that are only serving their remaining clients.
                  type: array
                  x-kubernetes-list-type: atomic
                  items:
                    description: Name of a pod.
                    type: string
                acceptedParameters:
                  description: >-
                    The parameters that every instance has accepted. If a new value in spec.parameters is refused, the
                    parameter keeps the value in this list.
                  type: array
                  items:
                    description: One parameter.
                    type: object
                    properties:
                      name:
                        description: Name of the parameter.
                        type: string
                      value:
                        description: Its last accepted value.
                        type: string
                replicationSlots:
                  description: The writer's replication slots, up to 100. Their sizes are refreshed once a minute.
                  type: array
                  items:
                    description: One slot.
                    type: object
                    properties:
                      name:
                        description: Name of the slot.
                        type: string
                      database:
                        description: The database that it decodes; empty for a physical slot.
                        type: string
                      state:
                        description: active while a consumer is connected, inactive, invalidated, or dropped.
                        type: string
                      reason:
                        description: Why it was invalidated or dropped.
                        type: string
                      dropTime:
                        description: When Borealis dropped it. It is listed for another hour.
                        type: string
                        format: date-time
                      lagBytes:
                        description: WAL that the consumer has not confirmed.
                        type: integer
                        format: int64
                      retainedBytes:
                        description: WAL that the slot retains.
                        type: integer
                        format: int64
                      limitBytes:
                        description: WAL above which the slot is dropped.
                        type: integer
                        format: int64
                writerLosses:
                  description: The unplanned ends of writers in the last ten minutes, oldest first, and at most ten.
                  type: array
                  x-kubernetes-list-type: atomic
                  items:
                    description: One such end.
                    type: object
                    properties:
                      pod:
                        description: Name of the writer's pod.
                        type: string
                      epoch:
                        description: The epoch in which it was the writer.
                        type: integer
                        format: int64
                      time:
                        description: When the loss was noticed.
                        type: string
                        format: date-time
                      reason:
                        description: >-
                          out-of-memory; agent-lost if the container has ended otherwise or the pod is unreachable; or a
                          cause of the metric borealis_instance_leaderships_ended_total, such as server-died or lease-lost.
                        type: string
                      message:
                        description: The cause in words.
                        type: string
                laggingReaders:
                  description: Readers that are excluded from the reader endpoint because of spec.maxReaderLag.
                  type: array
                  x-kubernetes-list-type: atomic
                  items:
                    description: One such reader.
                    type: object
                    required: [pod, since]
                    properties:
                      pod:
                        description: Name of its pod.
                        type: string
                      since:
                        description: When it was excluded.
                        type: string
                        format: date-time
                      caughtUpSince:
                        description: Since when its lag has been at most half of the limit. It is added back 30 seconds later.
                        type: string
                        format: date-time
                customEndpoints:
                  description: The custom endpoints that are in effect.
                  type: array
                  x-kubernetes-list-type: atomic
                  items:
                    description: One custom endpoint.
                    type: object
                    required: [name]
                    properties:
                      name:
                        description: As in the spec.
                        type: string
                      endpointType:
                        description: As in the spec.
                        type: string
                      staticMembers: &members-asked
                        description: As in the spec.
                        type: array
                        x-kubernetes-list-type: atomic
                        items: &member-found
                          description: Name of a DBInstance.
                          type: string
                      excludedMembers: *members-asked
                      endpoint:
                        description: Its host name.
                        type: string
                      members:
                        description: The instances to which it currently points.
                        type: array
                        x-kubernetes-list-type: atomic
                        items: *member-found
                instanceEndpoints:
                  description: The host name of each instance. It stays the same across failovers and pod restarts.
                  type: array
                  x-kubernetes-list-type: atomic
                  items:
                    description: The endpoint of one instance.
                    type: object
                    required: [name]
                    properties:
                      name:
                        description: Name of the DBInstance.
                        type: string
                      endpoint:
                        description: Its host name.
                        type: string
                port:
                  description: Port of all endpoints.
                  type: integer
                  format: int32
                masterUserSecret:
                  description: The Secret with the host, port, username, password, dbname and uri, and the hosts of all instances.
                  type: object
                  properties:
                    name:
                      description: Name of the Secret.
                      type: string
                writer:
                  description: Name of the writer's pod. Empty while there is no writer.
                  type: string
                global:
                  description: The cluster's role in a global database. Without one, only rebuilds and backupUid can be present.
                  type: object
                  properties:
                    region:
                      description: Name of this cluster among the regions.
                      type: string
                    role:
                      description: primary or secondary. A primary is shown as a secondary from the start of its switchover.
                      type: string
                    primary:
                      description: The primary region, as far as this region knows.
                      type: string
                    term:
                      description: The highest term that this cluster has acted on or learned of. A new request needs a higher one.
                      type: integer
                      format: int64
                    switchingTo:
                      description: The region to which this one is handing over. Present only during a switchover.
                      type: string
                    state:
                      description: primary, holding (in a switchover), seeding, following, disconnected, outdated or diverged.
                      type: string
                    address:
                      description: Address of the gateway's Service, as host:port. Absent while it has none.
                      type: string
                    certificate:
                      description: The certificate that the gateway presents to its peers, in PEM format. It is public.
                      type: string
                    gateway:
                      description: Name of the gateway's pod.
                      type: string
                    rebuilds:
                      description: How many times the volume has been rebuilt from a page image of the primary.
                      type: integer
                      format: int64
                    backupUid:
                      description: The uid of the current volume's backup. Each rebuild starts a new one.
                      type: string
                    peers:
                      description: The other regions.
                      type: array
                      x-kubernetes-list-type: atomic
                      items:
                        description: One other region.
                        type: object
                        properties:
                          region:
                            description: Its name.
                            type: string
                          state:
                            description: Its status.global.state, or unreachable.
                            type: string
                          operation:
                            description: Its status.operation.kind, while it is reachable.
                            type: string
                          message:
                            description: Why it is unreachable.
                            type: string
                replication:
                  description: The lag between regions; refreshed once a minute, and when a state changes.
                  type: object
                  properties:
                    lagSeconds:
                      description: For a secondary, how far it was behind the primary at lastContact.
                      type: number
                    lagBytes:
                      description: The same lag, in bytes of transaction log.
                      type: integer
                      format: int64
                    lastContact:
                      description: When the primary last sent anything. A failover may lose all later commits, in addition to the lag.
                      type: string
                      format: date-time
                    peers:
                      description: For a primary, how far each other region is behind.
                      type: array
                      x-kubernetes-list-type: atomic
                      items:
                        description: One other region.
                        type: object
                        properties:
                          region:
                            description: Its name.
                            type: string
                          lagSeconds:
                            description: Age of the oldest commit that it lacks.
                            type: number
                          lagBytes:
                            description: Bytes of transaction log that it lacks.
                            type: integer
                            format: int64
                materializer:
                  description: Name of the pod that makes the page images and the backup. Empty while there is none.
                  type: string
                epoch:
                  description: Number of the current writer's epoch, which is also its timeline in PostgreSQL.
                  type: integer
                  format: int64
                operation:
                  description: The operation in progress, and those that are waiting. Absent while there is none.
                  type: object
                  properties:
                    kind:
                      description: >-
                        create, adoption, backtrack, major-upgrade, upgrade-check, region-switchover, rebuild, switchover,
                        instance-rollout, storage-rollout, renewal, resync, stop or delete. Later releases may add kinds.
                      type: string
                    step:
                      description: The current step of the operation. It is waiting until the operation begins.
                      type: string
                    since:
                      description: When this field first showed this kind.
                      type: string
                      format: date-time
                    waiting:
                      description: The operations that are not proceeding, which can include the one in progress.
                      type: array
                      x-kubernetes-list-type: atomic
                      items:
                        description: One operation that waits, or is refused.
                        type: object
                        properties:
                          kind:
                            description: The kind of the operation.
                            type: string
                          reason:
                            description: A machine-readable code, such as OperationInProgress, Refused or SecondaryBehind.
                            type: string
                          message:
                            description: A human-readable description of the cause.
                            type: string
                lastFailover:
                  description: The last failover or switchover. Absent before the first one.
                  type: object
                  properties:
                    reason:
                      description: writer-lost for a failover; requested, rollout or pod-deleted for a switchover.
                      type: string
                    message:
                      description: What the operator observed, or the reader that took over without it.
                      type: string
                    status:
                      description: in-progress, completed, or cancelled if the old writer has kept its role.
                      type: string
                    startTime:
                      description: When that was observed. Absent if the operator missed a change that it had requested.
                      type: string
                      format: date-time
                    completionTime:
                      description: When the operator observed a writer again, or when a writer that the readers elected first committed.
                      type: string
                      format: date-time
                    oldWriter:
                      description: Name of the previous writer's pod.
                      type: string
                    oldEpoch:
                      description: Its epoch.
                      type: integer
                      format: int64
                    candidate:
                      description: Name of the pod that the operator most recently tried to promote.
                      type: string
                    choice:
                      description: Why the operator or the readers chose that pod.
                      type: string
                    chosenBy:
                      description: readers, if the new writer was elected without the operator. Absent otherwise.
                      type: string
                    newWriter:
                      description: Name of the pod that the storage nodes elected.
                      type: string
                    newEpoch:
                      description: Its epoch.
                      type: integer
                      format: int64
                    seconds:
                      description: The duration of each step. A step that was not measured is absent.
                      type: object
                      properties:
                        detection:
                          description: >-
                            From the last status of the unresponsive writer, or the last commit that the readers saw, until
                            startTime.
                          type: number
                        choice:
                          description: From startTime until the candidate was told to promote, or started its own election.
                          type: number
                        election:
                          description: >-
                            Until the new writer was elected, including the wait for the old writer to stop or for its lease to
                            expire.
                          type: number
                        replay:
                          description: Until it had replayed the old writer's transaction log.
                          type: number
                        promotion:
                          description: Until its first commit.
                          type: number
                        total:
                          description: >-
                            From startTime to completionTime. The time that the steps do not account for is spent in the operator.
                          type: number
                readers:
                  description: Number of readers that accept connections.
                  type: integer
                  format: int32
                selector:
                  description: Label selector of the reader pods, for the scale subresource.
                  type: string
                storage:
                  description: The number of current storage nodes and their total number, such as 6/6.
                  type: string
                capacity:
                  description: The capacity of a serverless cluster's writer; 0 while the cluster is paused.
                  type: number
                expirationTime:
                  description: When the operator deletes the cluster because of spec.ttl or spec.temporaryCloneOf, unless deletionProtection is true.
                  type: string
                  format: date-time
                progress:
                  description: Work that has run for 30 seconds or more, with the slowest pod of each kind; refreshed once a minute.
                  type: array
                  items:
                    description: One kind of work.
                    type: object
                    properties:
                      work:
                        description: repair, scrub, backup, verification, restore, seeding or snapshot.
                        type: string
                      pod:
                        description: The pod that does it.
                        type: string
                      step:
                        description: The current step.
                        type: string
                      percent:
                        description: The completed share of that step. Absent if its size is unknown.
                        type: integer
                      remainingSeconds:
                        description: An estimate of the time until that step ends. Absent if there is none.
                        type: integer
                        format: int64
                      advancing:
                        description: Whether the work has made progress in the last ten minutes.
                        type: boolean
                storageUsed:
                  description: Disk usage of the fullest storage node, such as 41%.
                  type: string
                backup:
                  description: The backup in the object store; refreshed once a minute.
                  type: object
                  properties:
                    latestRestorableTime:
                      description: All commits up to this time are in the store.
                      type: string
                      format: date-time
                    lagSeconds:
                      description: Age of latestRestorableTime when it was read.
                      type: integer
                      format: int64
                    bytes:
                      description: Size of all objects of the backup, including Snapshots. It is refreshed every ten minutes.
                      type: integer
                      format: int64
                    lastScheduledSnapshotTime:
                      description: When spec.backup.snapshotSchedule last made a Snapshot that reached the store.
                      type: string
                      format: date-time
                    lastVerification:
                      description: The last restore by spec.backup.verifySchedule.
                      type: object
                      properties:
                        time:
                          description: When it finished.
                          type: string
                          format: date-time
                        passed:
                          description: Whether the backup was restored, and the check found no corruption.
                          type: boolean
                        fault:
                          description: Why it failed; empty if it passed.
                          type: string
                encryption:
                  description: The key under which the volume is encrypted. Absent if it is not.
                  type: object
                  properties:
                    kmsKeyId:
                      description: The key, as spec.kmsKeyId names it.
                      type: string
                    keyVersion:
                      description: The version of that key under which the data keys are currently wrapped. A rotation changes it.
                      type: string
                earliestRestorableTime:
                  description: The earliest time to which the cluster can be restored from its backup. Absent without a backup.
                  type: string
                  format: date-time
                latestRestorableTime:
                  description: The latest time to which the cluster can be restored from its backup. Absent without a backup.
                  type: string
                  format: date-time
                volume:
                  description: The content of the volume. It is refreshed once a minute.
                  type: object
                  properties:
                    size:
                      description: Size of one copy of the pages and the transaction log, such as 34.1 GiB.
                      type: string
                    stored:
                      description: Size of all copies on all storage nodes.
                      type: string
                    spilled:
                      description: The part of stored that consists of pages which instances have spilled. It is absent if there are none.
                      type: string
                    log:
                      description: >-
                        How much transaction log is retained and since when, and what retains more than the newest page image
                        requires.
                      type: string
                    claimSize:
                      description: Size of the claim of each storage node; it grows with the volume, up to spec.storage.maxSize.
                      type: string
                    pageNodes:
                      description: Number of additional storage nodes that hold only pages. They are added when the claims cannot grow.
                      type: integer
                      format: int32
                    imageTime:
                      description: When the newest page image was made. New instances start from it.
                      type: string
                      format: date-time
                    blobsMissing:
                      description: Parts of page images that storage nodes have yet to fetch from each other.
                      type: integer
                      format: int64
                    earliestRestorableTime:
                      description: With spec.backtrackWindow, the earliest target time for a Backtrack or a clone.
                      type: string
                      format: date-time
                    earliestRestorableLsn:
                      description: With spec.backtrackWindow, the earliest target LSN. It is absent while the volume has all its log.
                      type: string
                    latestRestorableTime:
                      description: When earliestRestorableTime was read. The volume always reaches up to the last commit.
                      type: string
                      format: date-time
                    borrowed:
                      description: For a clone or a restored cluster, the size of the pages that exist only on its source.
                      type: string
                source:
                  description: How a clone or a restored cluster depends on its source.
                  type: object
                  properties:
                    cluster:
                      description: Name of the DBCluster from which it was cloned.
                      type: string
                    backup:
                      description: >-
                        URL of the backup from which it was restored. Keep that backup and its Secret until the cluster is
                        independent.
                      type: string
                    state:
                      description: restoring, copying, sharing (copyOnWrite) or independent.
                      type: string
                    images:
                      description: The page images that the source retains for it.
                      type: array
                      x-kubernetes-list-type: atomic
                      items:
                        description: Name of a page image.
                        type: string
                clones:
                  description: DBClusters that read this cluster's pages. Its deletion waits for them.
                  type: array
                  x-kubernetes-list-type: atomic
                  items:
                    description: Name of a DBCluster.
                    type: string
                snapshots:
                  description: Retained Snapshots that exist only on this cluster's volume. Its deletion waits for them.
                  type: array
                  x-kubernetes-list-type: atomic
                  items:
                    description: Name of a Snapshot.
                    type: string
                durableLsn:
                  description: The position up to which the transaction log is durable. It is refreshed once a minute.
                  type: string
                lsnTime:
                  description: When durableLsn and volume were read.
                  type: string
                  format: date-time
                members:
                  description: >-
                    Deprecated: use storageNodes, which has the same fields. The six storage nodes that hold the transaction log.
                  type: array
                  x-kubernetes-list-type: map
                  x-kubernetes-list-map-keys: [name]
                  items:
                    description: One storage node.
                    type: object
                    required: [name]
                    properties:
                      name:
                        description: Name of its pod and of its claim.
                        type: string
                      id:
                        description: Its identity in the volume; a new disk gets a new one.
                        type: string
                      zone:
                        description: Its zone, or a placeholder if there are too few zones.
                        type: string
                      state:
                        description: As in storageNodes.
                        type: string
                storageNodes:
                  description: All storage nodes, including one that is joining as a replacement.
                  type: array
                  x-kubernetes-list-type: map
                  x-kubernetes-list-map-keys: [name]
                  items:
                    description: One storage node.
                    type: object
                    required: [name]
                    properties:
                      name:
                        description: Name of its pod and of its claim.
                        type: string
                      id:
                        description: Its identity in the volume; a new disk gets a new one.
                        type: string
                      zone:
                        description: Its zone, or a placeholder if there are too few zones.
                        type: string
                      node:
                        description: The Kubernetes node on which it runs, or on which its disk was provisioned.
                        type: string
                      size:
                        description: Size of its claim.
                        type: string
                      pagesOnly:
                        description: True for a page node, which holds no transaction log and takes no part in commits.
                        type: boolean
                      state:
                        description: empty, catching-up, current, disk-lost, disk-in-use, failed, retired, not-responding, missing or stopped.
                        type: string
                      since:
                        description: When it last became current, or stopped being current.
                        type: string
                        format: date-time
                      message:
                        description: Its problem, and what the operator is doing about it.
                        type: string
                      waitedSeconds:
                        description: >-
                          How long the operator has waited for it while four others were reachable. It advances in quarters of
                          spec.storage.replacementDelay.
                        type: integer
                        format: int32
                conditions:
                  description: >-
                    Ready, WriterAvailable, PagesAvailable, TasksRunning, StorageHealthy, StorageSpace, LogTrimmed,
                    CacheSufficient, WritesUnthrottled,
                    ThreeZones, PodsRunning, ParametersApplied, InstancesUpToDate, StorageUpToDate, PodsCompatible,
                    DisruptionBudgetsReady, MasterUserSecretReady, Reconciled; AutoscalingActive with
                    spec.readerAutoscaling; LoginsReady with spec.enableIAMDatabaseAuthentication or spec.tls.required;
                    KeyAvailable and InstanceDisksEncrypted with spec.storageEncrypted; AuditReady with spec.audit;
                    KeyCredentialsCurrent while the token for Vault is going to expire;
                    LogsExported with spec.serverLogExport;
                    ReplayRunning; CopiesEqual with MySQL; SwitchoverReady while a switchover waits;
                    WriterStable after a writer has run out of memory, or several writers were lost;
                    ProxyReady with spec.proxy.enabled; GlobalRole and GlobalReplication with spec.global;
                    ReadersCurrent with spec.maxReaderLag; CustomEndpointsReady with spec.customEndpoints;
                    ExtensionsReady with spec.extensions; CollationsCurrent while one is outdated;
                    EngineVersionCurrent after a major upgrade that has failed or was undone;
                    TablesHaveKeys while a table of MySQL has no primary key; SlotsHealthy with replication slots;
                    TransactionIdsSufficient, ConnectionsSufficient, LockWaitsShort, TempFilesSmall, HistoryListShort,
                    TimeoutsRare, CleanupUnblocked and SequencesSufficient while one of spec.monitoring.thresholds is exceeded;
                    LockTableSufficient while PostgreSQL's lock table is nearly full;
                    DeclaredObjectsPresent while a declared database or role has vanished;
                    MetricQueriesSucceed while one of spec.monitoring.queries fails;
                    DeletionScheduled for an hour after an edit that deletes data; Stalled while the spec is invalid;
                    CertificatesReady; CertificateAuthority while the CA is lost;
                    Paused and CapacityFollowsLoad with spec.serverless;
                    InstancesRenewed while MySQL instances need a restart to free their spilled pages;
                    Stopped with spec.stopped; UpgradeHealthy while a pod does not come up with a new engine image;
                    BackupReady with spec.backup; BackupVerified with spec.backup.verifySchedule; StorageReplacement while a
                    storage node is being replaced; SnapshotsExist, OnlyCopy, ClonesExist, ReplicationIncomplete
                    and BackupIncomplete while a deletion waits
                    for Snapshots, clones or the backup.
                  type: array
                  x-kubernetes-list-type: map
                  x-kubernetes-list-map-keys: [type]
                  items:
                    description: One condition.
                    type: object
                    required: [type, status, reason, message, lastTransitionTime]
                    properties:
                      type:
                        description: Name of the condition.
                        type: string
                        maxLength: 316
                      status:
                        description: "True, False or Unknown."
                        type: string
                        enum: ["True", "False", "Unknown"]
                      reason:
                        description: A machine-readable reason for the status.
                        type: string
                        maxLength: 1024
                      message:
                        description: A human-readable explanation.
                        type: string
                        maxLength: 32768
                      observedGeneration:
                        description: Generation of the spec that the condition describes.
                        type: integer
                        format: int64
                      lastTransitionTime:
                        description: When the status last changed.
                        type: string
                        format: date-time

---
# Source: borealis/crds/dbinstances.borealis.dev.yaml
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: dbinstances.borealis.dev
spec:
  group: borealis.dev
  scope: Namespaced
  names:
    kind: DBInstance
    listKind: DBInstanceList
    plural: dbinstances
    singular: dbinstance
    shortNames: [dbi]
    categories: [all, borealis]
  versions:
    - name: v1alpha1
      served: true
      storage: true
      subresources:
        status: {}
      additionalPrinterColumns:
        - {name: Cluster, type: string, jsonPath: .spec.clusterName}
        - {name: Role, type: string, jsonPath: .status.role}
        - {name: Status, type: string, jsonPath: .status.status}
        - {name: Zone, type: string, jsonPath: .status.zone}
        - {name: Tier, type: integer, jsonPath: .spec.promotionTier}
        - {name: Class, type: string, jsonPath: .status.dbInstanceClass}
        - {name: Reason, type: string, jsonPath: ".status.conditions[?(@.type=='Ready')].reason", priority: 1}
        - {name: Pod, type: string, jsonPath: .status.pod, priority: 1}
        - {name: Node, type: string, jsonPath: .status.node, priority: 1}
        - {name: Age, type: date, jsonPath: .metadata.creationTimestamp}
      schema:
        openAPIV3Schema:
          description: >-
            One instance of a DBCluster. The operator creates one for the writer and one for each of spec.readers, and those that
            you create are additional. A cluster has at most 16, so the operator creates fewer of its own if necessary.
          type: object
          required: [spec]
          x-kubernetes-validations:
            - rule: "size(self.metadata.name) <= 57"
              message: "metadata.name: must have 57 characters at most, because pod names derive from it; use a shorter name"
          properties:
            apiVersion:
              description: Version of this schema.
              type: string
            kind:
              description: Always DBInstance.
              type: string
            metadata:
              type: object
            spec:
              description: The desired state of the instance.
              type: object
              required: [clusterName]
              properties:
                clusterName:
                  description: Name of the DBCluster, in the same namespace.
                  type: string
                  minLength: 1
                  maxLength: 45
                  x-kubernetes-validations:
                    - rule: "self == oldSelf"
                      message: "spec.clusterName: cannot change; create a new DBInstance"
                promotionTier:
                  description: Priority for promotion to writer. Tier 0 is promoted first.
                  type: integer
                  format: int32
                  minimum: 0
                  maximum: 15
                  default: 1
                dbInstanceClass:
                  description: The instance class, such as db.large. It overrides that of the DBCluster, which applies by default.
                  type: string
                  minLength: 1
                  maxLength: 63
                  x-kubernetes-validations:
                    - rule: "self.matches('^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$')"
                      message: "is not a valid instance class; use one such as db.large"
            status:
              description: The state of the instance, as last observed by the operator.
              type: object
              # Flux and Helm take an object without a status for ready
              default:
                conditions:
                  - {type: Ready, status: Unknown, reason: NoEvidence, message: waiting for the operator, lastTransitionTime: "1970-01-01T00:00:00Z"}
              properties:
                status:
                  description: >-
                    creating, available, failing-over, not-responding, inaccessible-encryption-credentials-recoverable, stopped, or
                    waiting for what condition Ready names.
                  type: string
                role:
                  description: starting, attaching, reader, promoting, writer or stopped.
                  type: string
                pod:
                  description: Name of its pod.
                  type: string
                zone:
                  description: Zone of its pod, or a placeholder if there are too few zones.
                  type: string
                node:
                  description: Kubernetes node of its pod.
                  type: string
                confinement:
                  description: >-
                    Whether Landlock confines its database server: enforced, off, or unavailable with the reason. Empty while
                    that is unknown.
                  type: string
                dbInstanceClass:
                  description: Instance class that its pod has; empty if it has none.
                  type: string
                conditions:
                  description: Ready; Stalled while the spec is invalid; NameReserved if its name is of the form that the operator generates.
                  type: array
                  x-kubernetes-list-type: map
                  x-kubernetes-list-map-keys: [type]
                  items:
                    description: One condition.
                    type: object
                    required: [type, status, reason, message, lastTransitionTime]
                    properties:
                      type:
                        description: Name of the condition.
                        type: string
                        maxLength: 316
                      status:
                        description: "True, False or Unknown."
                        type: string
                        enum: ["True", "False", "Unknown"]
                      reason:
                        description: A machine-readable reason for the status.
                        type: string
                        maxLength: 1024
                      message:
                        description: A human-readable explanation.
                        type: string
                        maxLength: 32768
                      observedGeneration:
                        description: Generation of the spec that the condition describes.
                        type: integer
                        format: int64
                      lastTransitionTime:
                        description: When the status last changed.
                        type: string
                        format: date-time

---
# Source: borealis/crds/snapshots.borealis.dev.yaml
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: snapshots.borealis.dev
spec:
  group: borealis.dev
  scope: Namespaced
  names:
    kind: Snapshot
    listKind: SnapshotList
    plural: snapshots
    singular: snapshot
    categories: [borealis]
  versions:
    - name: v1alpha1
      served: true
      storage: true
      subresources:
        status: {}
      additionalPrinterColumns:
        - {name: Cluster, type: string, jsonPath: .spec.clusterName}
        - {name: Status, type: string, jsonPath: .status.status}
        - {name: LSN, type: string, jsonPath: .status.lsn}
        - {name: Time, type: date, jsonPath: .status.time, priority: 1}
        - {name: Log-Bytes, type: integer, jsonPath: .status.logBytes, priority: 1}
        - {name: Restorable, type: boolean, jsonPath: .status.restorable}
        - {name: Store, type: string, jsonPath: .status.backup.url, priority: 1}
        - {name: Age, type: date, jsonPath: .metadata.creationTimestamp}
      schema:
        openAPIV3Schema:
          description: >-
            A named position in a DBCluster's transaction log. The volume retains its pages for as
            long as the Snapshot exists. If the DBCluster has spec.backup, the Snapshot is also kept in the object store, and
            survives the cluster. To restore it, use spec.source of a new DBCluster.
          type: object
          required: [spec]
          properties:
            apiVersion:
              description: Version of this schema.
              type: string
            kind:
              description: Always Snapshot.
              type: string
            metadata:
              type: object
            spec:
              description: The cluster, and the options of the Snapshot.
              type: object
              required: [clusterName]
              properties:
                clusterName:
                  description: Name of the DBCluster, in the same namespace.
                  type: string
                  minLength: 1
                  maxLength: 45
                  x-kubernetes-validations:
                    - rule: "self == oldSelf"
                      message: "spec.clusterName: cannot change; create a new Snapshot"
                deletionPolicy:
                  description: >-
                    What happens to the Snapshot when the DBCluster is deleted. With Retain, it is kept, and blocks the deletion
                    unless it is in the object store. With Delete, it is deleted with the cluster.
                  type: string
                  enum: [Retain, Delete]
                  default: Retain
                lastReplayed:
                  description: >-
                    If the cluster has no writer because replay has stopped, take the Snapshot at the last replayed position
                    instead of waiting for a writer. It then lacks the later commits.
                  type: boolean
                sharedWith:
                  description: >-
                    Namespaces in which DBClusters can be restored from the Snapshot, once it is in the object store. Each needs
                    its own credentials for the store, in a Secret with the name in status.backup.secret.
                  type: array
                  maxItems: 100
                  items:
                    description: Name of a namespace.
                    type: string
                    maxLength: 63
                    x-kubernetes-validations:
                      - rule: "self.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?$')"
                        message: "is not allowed; use lower case letters, digits and '-', such as shop-1"
            status:
              description: State of the Snapshot.
              type: object
              # Flux and Helm take an object without a status for ready
              default:
                conditions:
                  - {type: Ready, status: Unknown, reason: NoEvidence, message: waiting for the operator, lastTransitionTime: "1970-01-01T00:00:00Z"}
              properties:
                status:
                  description: creating, available or failed.
                  type: string
                lsn:
                  description: >-
                    Position in the transaction log. It follows every commit from before the Snapshot was taken, and is final once
                    the Snapshot is available.
                  type: string
                epoch:
                  description: Epoch of the writer that reported the position.
                  type: integer
                  format: int64
                time:
                  description: When the position was read.
                  type: string
                  format: date-time
                imageVariant:
                  description: The spec.imageVariant that its cluster had. A restore needs it too.
                  type: string
                engineVersion:
                  description: Major version of the engine at the time of the Snapshot.
                  type: string
                kmsKeyId:
                  description: The key under which it is encrypted, as spec.kmsKeyId of its DBCluster names it. A restore needs that key.
                  type: string
                kmsSecret:
                  description: The Secret with the address and the credentials of that key's KMS.
                  type: object
                  properties:
                    name:
                      description: Name of the Secret.
                      type: string
                clusterUid:
                  description: The uid of the DBCluster that created its volume. A later cluster with the same name is unrelated to the Snapshot, unless it adopts that volume.
                  type: string
                rebuilds:
                  description: The cluster's status.global.rebuilds when it was taken. Absent for 0.
                  type: integer
                  format: int64
                image:
                  description: >-
                    Name of the Snapshot's own page image, which is made in the background. With it, the Snapshot retains no
                    transaction log.
                  type: string
                backup:
                  description: Its location in the object store. Absent until it has been stored.
                  type: object
                  properties:
                    url:
                      description: Folder of the object store.
                      type: string
                    secret:
                      description: The Secret with the settings of the store.
                      type: object
                      properties:
                        name:
                          description: Name of the Secret.
                          type: string
                    masterUsername:
                      description: >-
                        The master user, which owns the tables. A cluster that is restored from the Snapshot must use the same
                        name.
                      type: string
                    uid:
                      description: The uid of a backup that consists of this Snapshot alone. Absent if it is part of its cluster's continuous backup.
                      type: string
                    owner:
                      description: The status.adoption.backupUid of its DBCluster when it was stored. Absent if there was none.
                      type: string
                    keyVersion:
                      description: The version of the KMS key that the backup needed when its cluster last checked. Absent without encryption.
                      type: string
                    only:
                      description: >-
                        True if it exists only in the object store, as scheduled Snapshots do. The volume then retains nothing for
                        it.
                      type: boolean
                logStart:
                  description: The LSN at which a restore of the Snapshot starts replay.
                  type: string
                logBytes:
                  description: Bytes of transaction log that it requires, from logStart to lsn.
                  type: integer
                  format: int64
                restorable:
                  description: >-
                    Whether a cluster can be restored from it. It is also false if the Snapshot exists only in the object store
                    and condition Stored is not True.
                  type: boolean
                conditions:
                  description: Ready; Stored if its DBCluster has spec.backup; Restorable, which is deprecated and repeats status.restorable.
                  type: array
                  x-kubernetes-list-type: map
                  x-kubernetes-list-map-keys: [type]
                  items:
                    description: One condition.
                    type: object
                    required: [type, status, reason, message, lastTransitionTime]
                    properties:
                      type:
                        description: Name of the condition.
                        type: string
                        maxLength: 316
                      status:
                        description: "True, False or Unknown."
                        type: string
                        enum: ["True", "False", "Unknown"]
                      reason:
                        description: A machine-readable reason for the status.
                        type: string
                        maxLength: 1024
                      message:
                        description: A human-readable explanation.
                        type: string
                        maxLength: 32768
                      observedGeneration:
                        description: Generation of the spec that the condition describes.
                        type: integer
                        format: int64
                      lastTransitionTime:
                        description: When the status last changed.
                        type: string
                        format: date-time

---
# Source: borealis/templates/networkpolicy.yaml
# The operator serves only its probes and metrics. Kubelets and monitoring may run anywhere, so every source is allowed.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: borealis-operator
  namespace: borealis-system
  labels:
    app.kubernetes.io/name: borealis-operator
    app.kubernetes.io/instance: borealis
    app.kubernetes.io/version: "0.5.0"
    app.kubernetes.io/part-of: borealis
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: borealis-operator
      app.kubernetes.io/instance: borealis
  policyTypes: [Ingress]
  ingress:
    - ports:
        - {port: 7402, protocol: TCP}
---
# Source: borealis/templates/deployment.yaml
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: borealis-operator
  namespace: borealis-system
  labels:
    app.kubernetes.io/name: borealis-operator
    app.kubernetes.io/instance: borealis
    app.kubernetes.io/version: "0.5.0"
    app.kubernetes.io/part-of: borealis
spec:
  minAvailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: borealis-operator
      app.kubernetes.io/instance: borealis
---
# Source: borealis/templates/serviceaccount.yaml
apiVersion: v1
kind: ServiceAccount
metadata:
  name: borealis-operator
  namespace: borealis-system
  labels:
    app.kubernetes.io/name: borealis-operator
    app.kubernetes.io/instance: borealis
    app.kubernetes.io/version: "0.5.0"
    app.kubernetes.io/part-of: borealis
---
# Source: borealis/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: borealis-operator
  labels:
    app.kubernetes.io/name: borealis-operator
    app.kubernetes.io/instance: borealis
    app.kubernetes.io/version: "0.5.0"
    app.kubernetes.io/part-of: borealis
rules:
  - apiGroups: [""]
    resources: [nodes]
    verbs: [list]
  - apiGroups: [storage.k8s.io]
    resources: [storageclasses]
    verbs: [list]
  - nonResourceURLs: [/.well-known/openid-configuration, /openid/v1/jwks]   # public keys of ServiceAccounts' tokens, for spec.iam
    verbs: [get]
  - apiGroups: [borealis.dev]
    resources: [dbclusters]
    verbs: [delete, get, list, patch, watch]
  - apiGroups: [borealis.dev]
    resources: [dbinstances]
    verbs: [create, delete, list, patch, watch]
  - apiGroups: [borealis.dev]
    resources: [snapshots]
    verbs: [create, delete, get, list, watch]
  - apiGroups: [borealis.dev]
    resources: [backtracks]
    verbs: [list, watch]
  - apiGroups: [borealis.dev]
    resources: [databases, databaseroles]
    verbs: [list, patch, watch]
  - apiGroups: [borealis.dev]
    resources: [dbclusters/status, dbinstances/status, snapshots/status, backtracks/status, databases/status, databaseroles/status]
    verbs: [patch]
  - apiGroups: [borealis.dev]
    resources: [dbclusters/finalizers]   # needed by some admission plugins to set owner references with blockOwnerDeletion
    verbs: [update]
  - apiGroups: [""]
    resources: [pods]
    verbs: [create, delete, list, patch, watch]
  - apiGroups: [""]
    resources: [pods/resize]
    verbs: [patch]
  - apiGroups: [""]
    resources: [persistentvolumeclaims]
    verbs: [create, delete, list, patch]
  - apiGroups: [""]
    resources: [services]
    verbs: [create, delete, list, patch, watch]
  - apiGroups: [""]
    resources: [secrets]
    verbs: [create, delete, get, list, patch, update]
  - apiGroups: [""]
    resources: [configmaps]
    verbs: [create, delete, get, list, patch, update]   # OpenShift's admission requires delete for a change of the owner
  - apiGroups: [""]
    resources: [events]
    verbs: [create]
  - apiGroups: [discovery.k8s.io]
    resources: [endpointslices]
    verbs: [create, delete, list, patch, update, watch]
  - apiGroups: [discovery.k8s.io]
    resources: [endpointslices/restricted]   # OpenShift's admission requires it for addresses of pods
    verbs: [create]
  - apiGroups: [policy]
    resources: [poddisruptionbudgets]
    verbs: [create, delete, list, patch]
  - apiGroups: [autoscaling]
    resources: [horizontalpodautoscalers]
    verbs: [create, delete, list, patch]
  - apiGroups: [networking.k8s.io]
    resources: [networkpolicies]
    verbs: [create, delete, list, patch]
---
# Source: borealis/templates/userroles.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: borealis-view
  labels:
    app.kubernetes.io/name: borealis-operator
    app.kubernetes.io/instance: borealis
    app.kubernetes.io/version: "0.5.0"
    app.kubernetes.io/part-of: borealis
    rbac.authorization.k8s.io/aggregate-to-view: "true"
rules:
  - {apiGroups: [borealis.dev], resources: [dbclusters, dbinstances, snapshots, backtracks, databases, databaseroles], verbs: [get, list, watch]}
---
# Source: borealis/templates/userroles.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: borealis-edit
  labels:
    app.kubernetes.io/name: borealis-operator
    app.kubernetes.io/instance: borealis
    app.kubernetes.io/version: "0.5.0"
    app.kubernetes.io/part-of: borealis
    rbac.authorization.k8s.io/aggregate-to-edit: "true"
    rbac.authorization.k8s.io/aggregate-to-admin: "true"
rules:
  - {apiGroups: [borealis.dev], resources: [dbclusters, dbinstances, snapshots, backtracks, databases, databaseroles], verbs: [get, list, watch, create, update, patch, delete, deletecollection]}
  - {apiGroups: [borealis.dev], resources: [dbclusters/scale], verbs: [get, update, patch]}
---
# Source: borealis/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: borealis-operator
  labels:
    app.kubernetes.io/name: borealis-operator
    app.kubernetes.io/instance: borealis
    app.kubernetes.io/version: "0.5.0"
    app.kubernetes.io/part-of: borealis
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: borealis-operator}
subjects:
  - {"kind":"ServiceAccount","name":"borealis-operator","namespace":"borealis-system"}
---
# Source: borealis/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: borealis-operator-lease
  namespace: borealis-system
  labels:
    app.kubernetes.io/name: borealis-operator
    app.kubernetes.io/instance: borealis
    app.kubernetes.io/version: "0.5.0"
    app.kubernetes.io/part-of: borealis
rules:
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    verbs: [create, get, update]
---
# Source: borealis/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: borealis-operator-lease
  namespace: borealis-system
  labels:
    app.kubernetes.io/name: borealis-operator
    app.kubernetes.io/instance: borealis
    app.kubernetes.io/version: "0.5.0"
    app.kubernetes.io/part-of: borealis
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: borealis-operator-lease}
subjects:
  - {"kind":"ServiceAccount","name":"borealis-operator","namespace":"borealis-system"}
---
# Source: borealis/templates/deployment.yaml
apiVersion: apps/v1
kind: Deployment
metadata:
  name: borealis-operator
  namespace: borealis-system
  labels:
    app.kubernetes.io/name: borealis-operator
    app.kubernetes.io/instance: borealis
    app.kubernetes.io/version: "0.5.0"
    app.kubernetes.io/part-of: borealis
spec:
  replicas: 2
  selector:
    matchLabels:
      app.kubernetes.io/name: borealis-operator
      app.kubernetes.io/instance: borealis
  template:
    metadata:
      labels:
        app.kubernetes.io/name: borealis-operator
        app.kubernetes.io/instance: borealis
        app.kubernetes.io/version: "0.5.0"
        app.kubernetes.io/part-of: borealis
      annotations:
        prometheus.io/scrape: "true"
        prometheus.io/port: "7402"
        # Borealis's own ports bypass the sidecars of service meshes.
        config.linkerd.io/skip-inbound-ports: 7400,7401,7402,7403
        config.linkerd.io/skip-outbound-ports: 7400,7401,7402,7403
        traffic.sidecar.istio.io/excludeInboundPorts: 7400,7401,7402,7403
        traffic.sidecar.istio.io/excludeOutboundPorts: 7400,7401,7402,7403
    spec:
      serviceAccountName: borealis-operator
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        seccompProfile: {type: RuntimeDefault}
      terminationGracePeriodSeconds: 10
      containers:
        - name: operator
          image: borealis/operator:0.5.0
          imagePullPolicy: Never
          command: ["borealis-operator"]
          args:
            - --lease-name=borealis-operator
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
              value: "{\"15\":\"borealis/engine:15-0.5.0\",\"15-postgis\":\"borealis/engine-postgis:15-0.5.0\",\"16\":\"borealis/engine:16-0.5.0\",\"16-postgis\":\"borealis/engine-postgis:16-0.5.0\",\"17\":\"borealis/engine:17-0.5.0\",\"17-postgis\":\"borealis/engine-postgis:17-0.5.0\",\"18\":\"borealis/engine:18-0.5.0\",\"18-postgis\":\"borealis/engine-postgis:18-0.5.0\",\"8.4\":\"borealis/engine-mysql:8.4-0.5.0\",\"9.7\":\"borealis/engine-mysql:9.7-0.5.0\"}"
            - name: BOREALIS_DEFAULT_ENGINE_VERSION
              value: "17"
            # The operator's namespace and labels, for the NetworkPolicies of clusters; without them clusters get none.
            - name: BOREALIS_OPERATOR_PEER
              value: "{\"namespaceSelector\":{\"matchLabels\":{\"kubernetes.io/metadata.name\":\"borealis-system\"}},\"podSelector\":{\"matchLabels\":{\"app.kubernetes.io/instance\":\"borealis\",\"app.kubernetes.io/name\":\"borealis-operator\"}}}"
            - name: BOREALIS_CLUSTER_DOMAIN
              value: "cluster.local"
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: POD_NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            - name: POD_IP
              valueFrom: {fieldRef: {fieldPath: status.podIP}}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          resources:
            limits:
              memory: 512Mi
            requests:
              cpu: 100m
              memory: 128Mi
          volumeMounts:
            - {name: tmp, mountPath: /tmp}
      volumes:
        - name: tmp
          emptyDir: {sizeLimit: 64Mi}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: borealis-operator
              app.kubernetes.io/instance: borealis
      tolerations:
        # The operator repairs clusters, so it must leave a dead Kubernetes node sooner than other pods.
        - {key: node.kubernetes.io/not-ready, operator: Exists, effect: NoExecute, tolerationSeconds: 10}
        - {key: node.kubernetes.io/unreachable, operator: Exists, effect: NoExecute, tolerationSeconds: 10}
---
# Source: borealis/templates/deletionprotection.yaml
# The API server refuses to delete a DBCluster whose spec.deletionProtection is true, alone or in a collection, also while
# the operator is down. A deletion of the namespace still deletes everything else in it: protect namespaces by RBAC.
# It also refuses a deletion in the foreground while clones, Snapshots or the backup need the volume: the garbage collector
# would delete pods and disks at once, whatever finalizers the DBCluster has (docs/design/backup.md#deletion).
# It refuses to orphan the dependents until the operator has recorded what a later DBCluster needs to adopt them.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: borealis-deletion-protection
  labels:
    app.kubernetes.io/part-of: borealis
  annotations:
    helm.sh/resource-policy: keep   # databases outlive the release, so their protection must too
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - apiGroups: [borealis.dev]
        apiVersions: ["*"]
        resources: [dbclusters]
        operations: [DELETE]
        scope: Namespaced
  variables:
    - name: foreground   # a request that names no propagation policy gets the one of the object's finalizer
      expression: >-
        has(request.options.propagationPolicy) ? (request.options.propagationPolicy == "Foreground")
        : (has(oldObject.metadata.finalizers) && "foregroundDeletion" in oldObject.metadata.finalizers)
    - name: orphaning
      expression: >-
        has(request.options.propagationPolicy) ? (request.options.propagationPolicy == "Orphan")
        : (has(request.options.orphanDependents) ? (request.options.orphanDependents == true)
        : (has(oldObject.metadata.finalizers) && "orphan" in oldObject.metadata.finalizers))
    - name: needed   # the operator writes no empty lists
      expression: >-
        has(oldObject.status) && (has(oldObject.status.clones) || has(oldObject.status.snapshots))
    - name: backedUp   # the operator completes the backup before it deletes the disks
      expression: >-
        has(oldObject.spec) && has(oldObject.spec.backup) && has(oldObject.status) && has(oldObject.status.epoch)
        && oldObject.status.epoch > 0
    - name: followed   # the operator sends the last commits to the secondaries before it deletes the disks
      expression: >-
        has(oldObject.status) && has(oldObject.status.global) && has(oldObject.status.global.primary)
        && oldObject.status.global.primary == oldObject.status.global.region
        && has(oldObject.status.global.peers) && size(oldObject.status.global.peers) > 0
    - name: skipped
      expression: >-
        has(oldObject.metadata.annotations)
        && "borealis.dev/skip-final-backup" in oldObject.metadata.annotations
        && oldObject.metadata.annotations["borealis.dev/skip-final-backup"] == "true"
  validations:
    - expression: >-
        !has(oldObject.spec) || !has(oldObject.spec.deletionProtection) || !oldObject.spec.deletionProtection
      reason: Forbidden
      message: >-
        spec.deletionProtection is true; set it to false first
      messageExpression: >-
        "spec.deletionProtection is true; to delete this database with all its data, first run: kubectl patch dbcluster "
        + oldObject.metadata.name + " --namespace " + oldObject.metadata.namespace
        + " --type=merge --patch '{\"spec\":{\"deletionProtection\":false}}'"
    - expression: >-
        !(variables.foreground && variables.needed)
      reason: Forbidden
      message: >-
        clones or Snapshots need this cluster's disks (status.clones, status.snapshots), which a deletion in the foreground
        would destroy at once; delete them first, or use --cascade=background (Argo CD: propagation policy background),
        which waits for them
    - expression: >-
        !(variables.foreground && variables.followed && !variables.skipped)
      reason: Forbidden
      message: >-
        a deletion in the foreground would destroy this primary's disks before its secondaries have the last commits; use
        --cascade=background (Argo CD: propagation policy background), which waits for them, or give those commits
        up with the annotation borealis.dev/skip-final-backup=true
    - expression: >-
        !(variables.foreground && variables.backedUp && !variables.skipped)
      reason: Forbidden
      message: >-
        a deletion in the foreground would destroy this cluster's disks before spec.backup has the last commits; use
        --cascade=background (Argo CD: propagation policy background), which waits for the backup, or give those commits
        up with the annotation borealis.dev/skip-final-backup=true
    - expression: >-
        !variables.orphaning
        || (has(oldObject.metadata.annotations) && "borealis.dev/volume-of" in oldObject.metadata.annotations)
      reason: Forbidden
      message: >-
        --cascade=orphan would leave disks that the operator has not prepared for adoption yet; wait until the DBCluster
        has the annotation borealis.dev/volume-of
---
# Source: borealis/templates/deletionprotection.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: borealis-deletion-protection
  labels:
    app.kubernetes.io/part-of: borealis
  annotations:
    helm.sh/resource-policy: keep   # databases outlive the release, so their protection must too
spec:
  policyName: borealis-deletion-protection
  validationActions: [Deny]
