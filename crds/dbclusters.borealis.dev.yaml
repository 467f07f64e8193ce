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
            A database cluster: one writer and up to 15 readers over a shared volume, whose six copies lie on storage
            nodes in three zones.
          type: object
          required: [spec]
          x-kubernetes-validations:
            - rule: "size(self.metadata.name) <= 45"
              message: "metadata.name: must have 45 characters at most, because pod names derive from it; use a shorter name"
            - rule: "self.metadata.name.matches('^[a-z]([-a-z0-9]*[a-z0-9])?$')"
              message: "metadata.name: must start with a letter and have lower case letters, digits and '-' only, because it becomes the name of a Service; use another name"
            - rule: "!has(self.spec.engineVersion) || !has(self.status) || !has(self.status.engineVersion) || self.spec.engineVersion == self.status.engineVersion"
              message: "spec.engineVersion: cannot change from what status.engineVersion says the cluster runs; set it to that, or leave it out"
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
              description: What the cluster should be.
              type: object
              x-kubernetes-validations:
                - rule: "(has(self.databaseName) ? self.databaseName : '') == (has(oldSelf.databaseName) ? oldSelf.databaseName : '')"
                  message: "spec.databaseName: cannot change; create further databases with CREATE DATABASE"
                - rule: "has(self.source) == has(oldSelf.source)"
                  message: "spec.source: cannot be added or removed; make another DBCluster"
                - rule: "!has(oldSelf.engineVersion) || (has(self.engineVersion) && self.engineVersion == oldSelf.engineVersion)"
                  message: "spec.engineVersion: cannot change, because major version upgrades are not available in this release; keep the old value"
                - rule: "!has(self.readerAutoscaling) || self.readers >= 1"
                  message: "spec.readers: must be 1 or more beside spec.readerAutoscaling, because a HorizontalPodAutoscaler does not act on 0; leave it out"
              properties:
                engine:
                  description: Database engine. aurora-postgresql is accepted as another name of postgresql.
                  type: string
                  enum: [postgresql, aurora-postgresql]
                  default: postgresql
                  x-kubernetes-validations:
                    - rule: "self == oldSelf"
                      message: "spec.engine: cannot change; make a new cluster"
                engineVersion:
                  description: >-
                    Major version of the engine, as a string such as "17". Left out, it is the newest one that the
                    operator has an image for when the cluster is made.
                  type: string
                  enum: ["15", "16", "17", "18"]
                readers:
                  description: >-
                    Number of readers wanted, next to the writer. The scale subresource sets it, so that kubectl scale
                    and a HorizontalPodAutoscaler drive it. With 0, a lost writer is replaced by a new instance. Leave it
                    out with readerAutoscaling, which then sets it.
                  type: integer
                  format: int32
                  minimum: 0
                  maximum: 15
                  default: 1
                readerAutoscaling:
                  description: >-
                    Have a HorizontalPodAutoscaler set spec.readers by the load of the readers. It needs the metrics API
                    of Kubernetes, such as that of metrics-server. Without this section there is none.
                  type: object
                  required: [maxReaders]
                  x-kubernetes-validations:
                    - rule: "self.minReaders <= self.maxReaders"
                      message: "spec.readerAutoscaling.minReaders: must not exceed maxReaders; lower it, or raise maxReaders"
                  properties:
                    minReaders:
                      description: Fewest readers.
                      type: integer
                      format: int32
                      minimum: 1
                      maximum: 15
                      default: 1
                    maxReaders:
                      description: Most readers.
                      type: integer
                      format: int32
                      minimum: 1
                      maximum: 15
                    targetCPUUtilization:
                      description: Processor use of all readers to aim at, in percent of what they request.
                      type: integer
                      format: int32
                      minimum: 1
                      maximum: 100
                      default: 60
                    scaleOutStabilizationSeconds:
                      description: How long the load must need more readers before readers are added.
                      type: integer
                      format: int32
                      minimum: 0
                      maximum: 3600
                      default: 0
                    scaleInStabilizationSeconds:
                      description: How long the load must need fewer readers before readers are removed.
                      type: integer
                      format: int32
                      minimum: 0
                      maximum: 3600
                      default: 300
                storage:
                  description: Disk of each of the six storage nodes.
                  type: object
                  default: {size: 10Gi, replacementDelay: 5m, replayTarget: 5s, pageCopies: 3, maxNodesPerZone: 2}
                  x-kubernetes-validations:
                    - rule: "self.size == oldSelf.size"
                      message: "spec.storage.size: cannot change, because it is the size that claims begin with; keep the old value, and see spec.storage.maxSize"
                    - rule: "(has(self.className) ? self.className : '') == (has(oldSelf.className) ? oldSelf.className : '')"
                      message: "spec.storage.className: cannot change; make a new cluster"
                    - rule: "self.pageCopies == (has(oldSelf.pageCopies) ? oldSelf.pageCopies : 3)"
                      message: "spec.storage.pageCopies: cannot change in this release; keep the old value"
                  properties:
                    className:
                      description: StorageClass of the claims. Left out, it is the default class of Kubernetes.
                      type: string
                      maxLength: 253
                      pattern: "^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$"
                    size:
                      description: Size with which each storage node's claim begins, such as 10Gi.
                      type: string
                      maxLength: 20
                      pattern: "^[1-9][0-9]*(\\.[0-9]+)?(M|G|T|P|Mi|Gi|Ti|Pi)$"
                      default: 10Gi
                    maxSize:
                      description: >-
                        Size up to which the claims grow by themselves, such as 500Gi, if their StorageClass allows it. A
                        value no larger than size keeps them as they are. Left out, there is no limit.
                      type: string
                      maxLength: 20
                      pattern: "^[1-9][0-9]*(\\.[0-9]+)?(M|G|T|P|Mi|Gi|Ti|Pi)$"
                    maxNodesPerZone:
                      description: >-
                        Most storage nodes of a zone. Two hold the log and pages. Further ones are made for pages alone
                        when the claims cannot grow any more.
                      type: integer
                      format: int32
                      minimum: 2
                      maximum: 100
                      default: 2
                    pageCopies:
                      description: >-
                        Copies of each page: 3 (one in each zone) or 6 (two in each zone). The log always has six.
                      type: integer
                      format: int32
                      enum: [3, 6]
                      default: 3
                    replayTarget:
                      description: >-
                        For how long an instance that starts may replay log, such as 5s or 1m. A shorter time has images of
                        the pages made more often, which takes more processor time and writes more.
                      type: string
                      maxLength: 6
                      pattern: "^[1-9][0-9]{0,4}(s|m|h)$"
                      default: 5s
                    replacementDelay:
                      description: >-
                        For how long a storage node that does not answer, or whose disk fails, is waited for before a new
                        one takes its place, such as 30s, 5m or 2h. One whose disk is lost for certain (its claim deleted,
                        or a disk that came up empty) is replaced at once.
                      type: string
                      maxLength: 6
                      pattern: "^[1-9][0-9]{0,4}(s|m|h)$"
                      default: 5m
                databaseName:
                  description: >-
                    Name of a database to create with the cluster, once: what becomes of it afterwards is yours. Left out,
                    none is created, and the master user has the schema public of postgres.
                  type: string
                  maxLength: 63
                  pattern: "^[a-z_][a-z0-9_]*$"
                  x-kubernetes-validations:
                    - rule: "!self.startsWith('pg_') && !(self in ['postgres', 'template0', 'template1'])"
                      message: "spec.databaseName: is reserved by PostgreSQL; choose another name, or leave it out to use postgres"
                backup:
                  description: >-
                    Continuous backup to an object store: every commit is there within seconds, and a new cluster can begin
                    with it by spec.source.backup, also when this one and its disks are gone. Condition BackupReady says how
                    it is, and status.earliestRestorableTime how far back it reaches.
                  type: object
                  required: [url]
                  properties:
                    snapshotSchedule:
                      description: >-
                        When to take a Snapshot, in the five fields of cron and in UTC, such as "0 3 * * *". The first one is
                        taken at once. These Snapshots are kept in the object store, and hold nothing on the volume.
                      type: string
                      maxLength: 100
                      pattern: "^\\S+( +\\S+){4}$"
                    snapshotRetention:
                      description: How many of the scheduled Snapshots are kept, whatever their age; 7 if left out.
                      type: integer
                      format: int32
                      minimum: 1
                      maximum: 100
                    verifySchedule:
                      description: >-
                        When to restore the backup into a scratch PostgreSQL and check it with amcheck, in the form of
                        snapshotSchedule. The materializer's disk needs room for a second copy of the database. Condition
                        BackupVerified has the outcome.
                      type: string
                      maxLength: 100
                      pattern: "^\\S+( +\\S+){4}$"
                    url:
                      description: >-
                        Folder of the object store: s3://bucket/folder, gs://bucket/folder or az://container/folder. Clusters
                        can share it if their names differ. file:///folder is a folder of this machine, for the local mode.
                      type: string
                      maxLength: 1024
                      pattern: "^((s3|gs|az)://|file:///)[^/\\s?#][^\\s?#]*$"
                    secret:
                      description: >-
                        A Secret of yours with settings of the object store, under the names that its SDKs use as environment
                        variables, such as AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY, AWS_REGION and AWS_ENDPOINT_URL;
                        GOOGLE_SERVICE_ACCOUNT_KEY; AZURE_STORAGE_ACCOUNT_NAME and AZURE_STORAGE_ACCOUNT_KEY. Key ca.crt is for
                        a store with an authority of its own. Left out, the pod's own identity counts.
                      type: object
                      required: [name]
                      properties:
                        name:
                          description: Name of the Secret, in the same namespace.
                          type: string
                          minLength: 1
                          maxLength: 253
                          pattern: "^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$"
                backupRetentionPeriod:
                  description: Days for which one can go back with the backup.
                  type: integer
                  format: int32
                  minimum: 1
                  maximum: 35
                  default: 7
                backtrackWindow:
                  description: >-
                    Hours for which the volume keeps what a Backtrack, or a clone of an earlier time, needs. 0 or left out: no
                    backtrack. On nearly full disks the window shrinks; status.volume.earliestRestorableTime says how far it reaches.
                  type: integer
                  format: int32
                  minimum: 0
                  maximum: 72
                source:
                  description: >-
                    What the cluster begins with instead of an empty database: the content of another one, from its namespace
                    or from a backup. A clone of a cluster or Snapshot serves before it has the pages; status.source says
                    whether it still needs its source.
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
                      message: "spec.source: cannot change; make another DBCluster"
                    - rule: "!has(self.snapshotNamespace) || has(self.snapshot)"
                      message: "spec.source.snapshotNamespace: only a Snapshot can be shared; name one in spec.source.snapshot"
                    - rule: "[has(self.cluster), has(self.snapshot), has(self.backup)].exists_one(given, given)"
                      message: "spec.source: must name one of cluster, snapshot and backup; leave out the others"
                    - rule: "!(has(self.lsn) && has(self.time)) && !(has(self.snapshot) && (has(self.lsn) || has(self.time)))"
                      message: "spec.source: names more than one point; give either lsn or time, beside cluster or backup"
                  properties:
                    cluster:
                      description: Name of a DBCluster. Without lsn and time, its last commit is the last one that is copied.
                      type: string
                      minLength: 1
                      maxLength: 45
                    snapshotNamespace:
                      description: Namespace of the Snapshot, if it is another one. Its spec.sharedWith must name this one.
                      type: string
                      maxLength: 63
                      pattern: "^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"
                    snapshot:
                      description: Name of a Snapshot.
                      type: string
                      minLength: 1
                      maxLength: 253
                    backup:
                      description: >-
                        The backup of a DBCluster in an object store. That cluster need not exist any more, and may have had
                        the name of this one. Without lsn and time, its last commit is the last one that is copied.
                      type: object
                      required: [url, cluster]
                      properties:
                        uid:
                          description: Its uid, if several clusters have had that name; borealis-storage backup ls shows it.
                          type: string
                          maxLength: 63
                          pattern: "^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"
                        url:
                          description: What spec.backup.url of that cluster was.
                          type: string
                          maxLength: 1024
                          pattern: "^((s3|gs|az)://|file:///)[^/\\s?#][^\\s?#]*$"
                        secret:
                          description: A Secret of yours with settings of the object store, as for spec.backup.
                          type: object
                          required: [name]
                          properties:
                            name:
                              description: Name of the Secret, in the same namespace.
                              type: string
                              minLength: 1
                              maxLength: 253
                              pattern: "^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$"
                        cluster:
                          description: Name of the DBCluster that was backed up.
                          type: string
                          minLength: 1
                          maxLength: 45
                          pattern: "^[a-z]([-a-z0-9]*[a-z0-9])?$"
                    lsn:
                      description: Position in the cluster's log, such as 0/16B3748.
                      type: string
                      maxLength: 17
                      pattern: "^[0-9A-Fa-f]{1,8}/[0-9A-Fa-f]{1,8}$"
                    time:
                      description: >-
                        The last commit at or before this time is the last one that is copied. RFC 3339, or a span before the
                        creation of this DBCluster, such as -5m.
                      type: string
                      maxLength: 40
                      pattern: "^(-[1-9][0-9]{0,4}[smh]|[0-9]{4}-[0-9]{2}-[0-9]{2}T[0-9]{2}:[0-9]{2}:[0-9]{2}([.][0-9]+)?(Z|[-+][0-9]{2}:[0-9]{2}))$"
                    mode:
                      description: >-
                        copy (default) copies the source's pages in the background, and is independent then. copyOnWrite stores
                        only what changes, and needs the source or its backup meanwhile. It can be changed to copy.
                      type: string
                      enum: [copy, copyOnWrite]
                masterUsername:
                  description: Name of the master user, who owns the databases but is no superuser.
                  type: string
                  maxLength: 63
                  pattern: "^[a-z_][a-z0-9_]*$"
                  default: borealis
                  x-kubernetes-validations:
                    - rule: "self == oldSelf"
                      message: "spec.masterUsername: cannot change; create further users with CREATE ROLE"
                    - rule: "!self.startsWith('pg_') && !(self in ['postgres', 'public', 'none', 'current_user', 'session_user', 'user'])"
                      message: "spec.masterUsername: is reserved by PostgreSQL; choose another name, such as borealis"
                    - rule: "!(self in ['borealis_admin', 'borealis_replication'])"
                      message: "spec.masterUsername: is a role of Borealis's own; choose another name, such as borealis"
                masterUserSecret:
                  description: >-
                    A Secret of yours with the master user's password. Left out, a password is generated. Either way
                    the Secret named in status.masterUserSecret has everything that is needed to connect.
                  type: object
                  required: [name]
                  properties:
                    name:
                      description: Name of the Secret, in the same namespace; its key "password" holds the password.
                      type: string
                      minLength: 1
                      maxLength: 253
                      pattern: "^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$"
                extensions:
                  description: >-
                    Extensions of PostgreSQL to have, in the first database or another one. Condition ExtensionsReady says
                    which cannot be used, and why. Taking one away here drops nothing. Not needed for those that the
                    master user can make by CREATE EXTENSION.
                  type: array
                  maxItems: 100
                  x-kubernetes-list-type: atomic
                  items:
                    description: One extension of one database.
                    type: object
                    required: [name]
                    properties:
                      name:
                        description: >-
                          Name of the extension. Those that would give files, programs or other processes of the server are
                          not made.
                        type: string
                        # A test compares the names with those of the engine's contract.
                        enum: [
                          amcheck, bloom, btree_gin, btree_gist, citext, cube, dblink, dict_int, fuzzystrmatch,
                          hstore, intarray, isn, lo, ltree, pg_buffercache, pg_freespacemap, pg_prewarm,
                          pg_stat_statements, pg_trgm, pg_visibility, pgcrypto, pgrowlocks, pgstattuple,
                          postgres_fdw, seg, sslinfo, tablefunc, tcn, tsm_system_rows, tsm_system_time,
                          unaccent, uuid-ossp
                        ]
                      database:
                        description: Name of the database. Left out, it is spec.databaseName, or postgres without one.
                        type: string
                        minLength: 1
                        maxLength: 63
                        pattern: "^[A-Za-z0-9_][-A-Za-z0-9_.$]*$"
                        x-kubernetes-validations:
                          - rule: "!(self in ['template0', 'template1'])"
                            message: "spec.extensions: is a template of PostgreSQL's own; name another database"
                allowedClients:
                  description: >-
                    Who may connect to PostgreSQL, as peers of a NetworkPolicy. Left out, everybody may. It needs a
                    network plugin that enforces NetworkPolicies, and networkPolicies.enabled in the operator's chart.
                  type: array
                  minItems: 1
                  maxItems: 50
                  x-kubernetes-list-type: atomic
                  items:
                    description: Pods by their labels and those of their namespaces, or a block of addresses.
                    type: object
                    x-kubernetes-validations:
                      - rule: "has(self.ipBlock) ? (!has(self.podSelector) && !has(self.namespaceSelector)) : (has(self.podSelector) || has(self.namespaceSelector))"
                        message: "spec.allowedClients: a peer has podSelector, namespaceSelector or both, or ipBlock alone; write one of these"
                    properties:
                      podSelector:
                        description: >-
                          Pods with these labels, of the DBCluster's namespace unless namespaceSelector names others. An empty one selects all.
                        type: object
                        properties:
                          matchLabels:
                            description: Labels that must be there, with these values.
                            type: object
                            maxProperties: 20
                            additionalProperties:
                              description: Value of one label.
                              type: string
                              maxLength: 63
                              pattern: "^([A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?)?$"
                          matchExpressions:
                            description: Further conditions on labels, all of which must hold.
                            type: array
                            maxItems: 20
                            x-kubernetes-list-type: atomic
                            items:
                              description: A condition on one label.
                              type: object
                              required: [key, operator]
                              x-kubernetes-validations:
                                - rule: "self.operator in ['In', 'NotIn'] ? (has(self.values) && size(self.values) > 0) : (!has(self.values) || size(self.values) == 0)"
                                  message: "spec.allowedClients: a condition wants values for In and NotIn, and none for Exists and DoesNotExist; add or remove them"
                              properties:
                                key:
                                  description: Name of the label.
                                  type: string
                                  maxLength: 317
                                  pattern: "^([a-z0-9]([-a-z0-9.]*[a-z0-9])?/)?[A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?$"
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
                                    pattern: "^([A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?)?$"
                      namespaceSelector:
                        description: >-
                          Namespaces with these labels. An empty one selects all.
                        type: object
                        properties:
                          matchLabels:
                            description: Labels that must be there, with these values.
                            type: object
                            maxProperties: 20
                            additionalProperties:
                              description: Value of one label.
                              type: string
                              maxLength: 63
                              pattern: "^([A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?)?$"
                          matchExpressions:
                            description: Further conditions on labels, all of which must hold.
                            type: array
                            maxItems: 20
                            x-kubernetes-list-type: atomic
                            items:
                              description: A condition on one label.
                              type: object
                              required: [key, operator]
                              x-kubernetes-validations:
                                - rule: "self.operator in ['In', 'NotIn'] ? (has(self.values) && size(self.values) > 0) : (!has(self.values) || size(self.values) == 0)"
                                  message: "spec.allowedClients: a condition wants values for In and NotIn, and none for Exists and DoesNotExist; add or remove them"
                              properties:
                                key:
                                  description: Name of the label.
                                  type: string
                                  maxLength: 317
                                  pattern: "^([a-z0-9]([-a-z0-9.]*[a-z0-9])?/)?[A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?$"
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
                                    pattern: "^([A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?)?$"
                      ipBlock:
                        description: Addresses outside of Kubernetes, such as those of an office. Pods are not selected by it everywhere.
                        type: object
                        required: [cidr]
                        properties:
                          cidr:
                            description: Block of addresses, such as 10.0.0.0/8.
                            type: string
                            maxLength: 43
                            pattern: "^[0-9a-fA-F.:]+/[0-9]{1,3}$"
                          except:
                            description: Parts of it that may not connect.
                            type: array
                            maxItems: 50
                            x-kubernetes-list-type: atomic
                            items:
                              description: Block of addresses.
                              type: string
                              maxLength: 43
                              pattern: "^[0-9a-fA-F.:]+/[0-9]{1,3}$"
                parameters:
                  description: >-
                    Parameters of PostgreSQL by name, for all instances, such as work_mem or "32MB". One that needs a
                    restart is rolled through the instances, readers first. Write on, off and fractions in quotes.
                  type: object
                  maxProperties: 100
                  additionalProperties:
                    description: Value of one parameter, as in postgresql.conf.
                    x-kubernetes-int-or-string: true
                    anyOf: [{type: integer}, {type: string}]
                    maxLength: 1000
                  x-kubernetes-validations:
                    - rule: "self.all(n, n.matches('^[a-z_][a-z0-9_]{0,62}([.][a-z_][a-z0-9_]{0,62})?$'))"
                      message: "spec.parameters: a name is not one of PostgreSQL; write it in lower case, with digits, underscores and at most one dot, such as work_mem"
                    # Borealis's own: a test compares the names with those of the engine's contract.
                    - rule: >-
                        !['allow_in_place_tablespaces', 'allow_system_table_mods', 'archive_cleanup_command',
                        'archive_command', 'archive_library', 'archive_mode', 'bonjour', 'bonjour_name',
                        'cluster_name', 'config_file', 'data_directory', 'data_sync_retry', 'debug_deadlocks',
                        'default_transaction_read_only', 'dynamic_shared_memory_type', 'event_source',
                        'external_pid_file', 'fsync', 'full_page_writes', 'hba_file', 'hot_standby',
                        'ident_file', 'ignore_checksum_failure', 'ignore_invalid_pages',
                        'ignore_system_indexes', 'io_method', 'lc_messages', 'listen_addresses', 'log_destination',
                        'log_directory', 'log_error_verbosity', 'log_file_mode', 'log_filename', 'log_line_prefix',
                        'log_min_messages', 'logging_collector', 'max_connections', 'max_locks_per_transaction',
                        'max_prepared_transactions', 'max_replication_slots', 'max_wal_senders',
                        'max_worker_processes', 'password_encryption', 'port', 'primary_conninfo',
                        'primary_slot_name', 'promote_trigger_file', 'recovery_end_command',
                        'recovery_init_sync_method', 'recovery_min_apply_delay', 'recovery_target',
                        'recovery_target_action', 'recovery_target_inclusive', 'recovery_target_lsn',
                        'recovery_target_name', 'recovery_target_time', 'recovery_target_timeline',
                        'recovery_target_xid', 'remove_temp_files_after_crash', 'reserved_connections',
                        'restart_after_crash', 'restore_command', 'shared_buffers', 'shared_memory_type', 'ssl',
                        'ssl_ca_file', 'ssl_cert_file', 'ssl_crl_dir', 'ssl_crl_file', 'ssl_dh_params_file',
                        'ssl_key_file', 'ssl_passphrase_command', 'ssl_passphrase_command_supports_reload',
                        'superuser_reserved_connections', 'sync_replication_slots', 'synchronous_commit',
                        'synchronous_standby_names', 'syslog_facility', 'syslog_ident', 'transaction_read_only',
                        'unix_socket_directories', 'unix_socket_group', 'unix_socket_permissions',
                        'wal_receiver_create_temp_slot', 'wal_receiver_status_interval', 'wal_receiver_timeout',
                        'wal_retrieve_retry_interval', 'wal_sender_timeout', 'wal_sync_method',
                        'zero_damaged_pages'].exists(n, n in self)
                      messageExpression: >-
                        'spec.parameters: ' + ['allow_in_place_tablespaces', 'allow_system_table_mods',
                        'archive_cleanup_command', 'archive_command', 'archive_library', 'archive_mode', 'bonjour',
                        'bonjour_name', 'cluster_name', 'config_file', 'data_directory', 'data_sync_retry',
                        'debug_deadlocks', 'default_transaction_read_only', 'dynamic_shared_memory_type',
                        'event_source', 'external_pid_file', 'fsync', 'full_page_writes', 'hba_file', 'hot_standby',
                        'ident_file', 'ignore_checksum_failure', 'ignore_invalid_pages',
                        'ignore_system_indexes', 'io_method', 'lc_messages', 'listen_addresses', 'log_destination',
                        'log_directory', 'log_error_verbosity', 'log_file_mode', 'log_filename', 'log_line_prefix',
                        'log_min_messages', 'logging_collector', 'max_connections', 'max_locks_per_transaction',
                        'max_prepared_transactions', 'max_replication_slots', 'max_wal_senders',
                        'max_worker_processes', 'password_encryption', 'port', 'primary_conninfo',
                        'primary_slot_name', 'promote_trigger_file', 'recovery_end_command',
                        'recovery_init_sync_method', 'recovery_min_apply_delay', 'recovery_target',
                        'recovery_target_action', 'recovery_target_inclusive', 'recovery_target_lsn',
                        'recovery_target_name', 'recovery_target_time', 'recovery_target_timeline',
                        'recovery_target_xid', 'remove_temp_files_after_crash', 'reserved_connections',
                        'restart_after_crash', 'restore_command', 'shared_buffers', 'shared_memory_type', 'ssl',
                        'ssl_ca_file', 'ssl_cert_file', 'ssl_crl_dir', 'ssl_crl_file', 'ssl_dh_params_file',
                        'ssl_key_file', 'ssl_passphrase_command', 'ssl_passphrase_command_supports_reload',
                        'superuser_reserved_connections', 'sync_replication_slots', 'synchronous_commit',
                        'synchronous_standby_names', 'syslog_facility', 'syslog_ident', 'transaction_read_only',
                        'unix_socket_directories', 'unix_socket_group', 'unix_socket_permissions',
                        'wal_receiver_create_temp_slot', 'wal_receiver_status_interval', 'wal_receiver_timeout',
                        'wal_retrieve_retry_interval', 'wal_sender_timeout', 'wal_sync_method',
                        'zero_damaged_pages'].filter(n, n in self)[0] + ' is set by Borealis itself; leave it out'
                      message: "spec.parameters: has a name that Borealis sets itself; leave it out"
                deletionProtection:
                  description: >-
                    While true, the DBCluster cannot be deleted, provided that the chart's policy for it is installed. Set
                    it to false first.
                  type: boolean
                  default: false
                instance:
                  description: What all instances of the cluster have in common.
                  type: object
                  x-kubernetes-validations:
                    - rule: "!(has(self.dbInstanceClass) && has(self.resources))"
                      message: "spec.instance.dbInstanceClass: cannot stand beside spec.instance.resources; leave out one of them"
                  properties:
                    dbInstanceClass:
                      description: >-
                        Size of the instances: db.small, db.medium, db.large, db.xlarge, db.2xlarge, db.4xlarge, or what
                        the operator's table has instead. A changed one replaces the pods, readers first.
                      type: string
                      minLength: 1
                      maxLength: 63
                      pattern: "^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$"
                    resources:
                      description: >-
                        Processor and memory of each instance. Without a processor 100m are reserved, so that load is a share
                        of something; without memory there is no limit.
                      type: object
                      properties:
                        cpu:
                          description: Processors to reserve, such as 2 or 500m.
                          x-kubernetes-int-or-string: true
                          anyOf: [{type: integer}, {type: string}]
                          pattern: "^[0-9]+(\\.[0-9]+)?m?$"
                        memory:
                          description: Memory to reserve, which is also the limit, such as 4Gi.
                          x-kubernetes-int-or-string: true
                          anyOf: [{type: integer}, {type: string}]
                          pattern: "^[0-9]+(\\.[0-9]+)?(k|M|G|T|Ki|Mi|Gi|Ti)?$"
                    scratch:
                      description: >-
                        A volume for the data directory of each instance, which lasts as long as its pod. Left out, the
                        directory is on the disk of the Kubernetes node. A change replaces the pods, readers first.
                      type: object
                      required: [size]
                      properties:
                        size:
                          description: Size of each volume, such as 100Gi. If the database is larger, pages come when they are read.
                          type: string
                          maxLength: 20
                          pattern: "^[1-9][0-9]*(\\.[0-9]+)?(M|G|T|P|Mi|Gi|Ti|Pi)$"
                        className:
                          description: StorageClass of the volumes. Left out, it is the default class of Kubernetes.
                          type: string
                          maxLength: 253
                          pattern: "^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$"
            status:
              description: What the cluster is, as the operator last saw it.
              type: object
              properties:
                status:
                  description: creating, available, failing-over, backtracking or deleting.
                  type: string
                observedGeneration:
                  description: Generation of the spec that this status speaks of.
                  type: integer
                  format: int64
                engineVersion:
                  description: Major version that the cluster runs.
                  type: string
                endpoint:
                  description: Host name of the writer endpoint.
                  type: string
                readerEndpoint:
                  description: Host name of the reader endpoint; it leads to the writer when there is no reader.
                  type: string
                port:
                  description: Port of both endpoints.
                  type: integer
                  format: int32
                masterUserSecret:
                  description: Where applications find host, port, username, password, dbname and uri.
                  type: object
                  properties:
                    name:
                      description: Name of the Secret.
                      type: string
                writer:
                  description: Name of the pod that writes; empty while there is none.
                  type: string
                materializer:
                  description: Name of the pod that makes images of the pages and the backup; empty while there is nothing to do.
                  type: string
                epoch:
                  description: Number of the present writer's leadership, which is also its PostgreSQL timeline.
                  type: integer
                  format: int64
                readers:
                  description: Number of readers that take connections.
                  type: integer
                  format: int32
                selector:
                  description: Label selector of the reader pods, for the scale subresource.
                  type: string
                storage:
                  description: Storage nodes that are current, of all, such as 6/6.
                  type: string
                storageUsed:
                  description: How full the fullest storage node is, such as 41%.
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
                      description: How old that time was when it was read.
                      type: integer
                      format: int64
                    bytes:
                      description: Size of all its objects, Snapshots included; counted every ten minutes.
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
                          description: When it ended.
                          type: string
                          format: date-time
                        passed:
                          description: Whether the backup was restored, and amcheck found no damage.
                          type: boolean
                        fault:
                          description: Why it failed; empty if it passed.
                          type: string
                earliestRestorableTime:
                  description: From this time on, the cluster can be restored from its backup. Absent without one.
                  type: string
                  format: date-time
                latestRestorableTime:
                  description: Up to this time, the cluster can be restored from its backup. Absent without one.
                  type: string
                  format: date-time
                volume:
                  description: What the volume keeps; refreshed once a minute.
                  type: object
                  properties:
                    size:
                      description: One copy of the pages and of the log, such as 34.1 GiB.
                      type: string
                    stored:
                      description: All copies on all storage nodes.
                      type: string
                    log:
                      description: How much log is kept, since when, and what holds more of it than the newest image needs.
                      type: string
                    claimSize:
                      description: Size of the claim of each storage node; it grows with the volume, up to spec.storage.maxSize.
                      type: string
                    pageNodes:
                      description: Storage nodes beside the first six, for pages alone; they come where claims cannot grow.
                      type: integer
                      format: int32
                    imageTime:
                      description: When the newest image of the pages was made. An instance starts from it.
                      type: string
                      format: date-time
                    blobsMissing:
                      description: Parts of images that storage nodes still fetch from each other.
                      type: integer
                      format: int64
                    earliestRestorableTime:
                      description: With spec.backtrackWindow, the earliest time that a Backtrack or a clone can name.
                      type: string
                      format: date-time
                    latestRestorableTime:
                      description: When that was read. The volume always reaches up to the last commit.
                      type: string
                      format: date-time
                    borrowed:
                      description: Of a clone or a restored cluster, the pages that lie on its source alone.
                      type: string
                source:
                  description: What a clone or a restored cluster needs of its source.
                  type: object
                  properties:
                    cluster:
                      description: Name of the DBCluster whose volume it began with.
                      type: string
                    backup:
                      description: URL of the backup that it began with. Keep objects and Secret until it is independent.
                      type: string
                    state:
                      description: restoring, copying, sharing (copyOnWrite) or independent.
                      type: string
                    images:
                      description: Images of the pages that the source keeps for it.
                      type: array
                      x-kubernetes-list-type: atomic
                      items:
                        description: Name of an image.
                        type: string
                clones:
                  description: DBClusters that read this one's pages. Its deletion waits for them.
                  type: array
                  x-kubernetes-list-type: atomic
                  items:
                    description: Name of a DBCluster.
                    type: string
                snapshots:
                  description: Retained Snapshots that only this cluster's volume keeps. Its deletion waits for them.
                  type: array
                  x-kubernetes-list-type: atomic
                  items:
                    description: Name of a Snapshot.
                    type: string
                durableLsn:
                  description: Position in the log up to which all is durable; refreshed once a minute.
                  type: string
                lsnTime:
                  description: When durableLsn and volume were read.
                  type: string
                  format: date-time
                storageNodes:
                  description: Each storage node, also one that joins as a replacement.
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
                        description: Its zone, or the stand-in for one.
                        type: string
                      node:
                        description: The Kubernetes node that it runs on, or that its disk was made on.
                        type: string
                      size:
                        description: Size of its claim.
                        type: string
                      pagesOnly:
                        description: True for one that keeps pages and no log. It is none of the six that commits need.
                        type: boolean
                      state:
                        description: empty, catching-up, current, disk-lost, disk-in-use, failed, retired, not-responding or missing.
                        type: string
                      since:
                        description: Since when it is current, or since when it is not.
                        type: string
                        format: date-time
                      message:
                        description: What is wrong with it, and what the operator does about it.
                        type: string
                      waitedSeconds:
                        description: >-
                          For how long it has been waited for while the operator heard four others, in quarters of
                          spec.storage.replacementDelay.
                        type: integer
                        format: int32
                conditions:
                  description: >-
                    Ready, WriterAvailable, PagesAvailable, StorageHealthy, StorageSpace, LogTrimmed, ThreeZones, PodsRunning, ParametersApplied,
                    InstancesUpToDate, MasterUserSecretReady, Reconciled; AutoscalingActive with spec.readerAutoscaling; SnapshotsExist and ClonesExist while
                    a deletion waits for Snapshots; ExtensionsReady with spec.extensions; BackupReady with spec.backup;
                    BackupVerified with spec.backup.verifySchedule; StorageReplacement while a
                    storage node is being replaced.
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
                        description: Why, in one word for programs.
                        type: string
                        maxLength: 1024
                      message:
                        description: Why, in words for people.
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
