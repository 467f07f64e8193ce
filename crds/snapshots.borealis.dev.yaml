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
            A named point of a DBCluster's log. The volume keeps what leads to it, an image of the pages and log, as long as
            the Snapshot exists. With spec.backup of the DBCluster the object store keeps it too, and it outlives the cluster.
            spec.source of a DBCluster restores it.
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
              description: What the snapshot is of.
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
                      message: "spec.clusterName: cannot change; make a new Snapshot"
                deletionPolicy:
                  description: >-
                    What the deletion of the DBCluster does to it. Retain: it stays, and the deletion waits unless the Snapshot is
                    in the object store. Delete: it is deleted with the cluster.
                  type: string
                  enum: [Retain, Delete]
                  default: Retain
                lastReplayed:
                  description: >-
                    If the cluster has no writer because replay has stopped, take it where replay has stopped instead of
                    waiting for a writer. It then lacks the later commits.
                  type: boolean
                sharedWith:
                  description: >-
                    Namespaces whose DBClusters may begin with it once it is in the object store. Each needs keys of its own
                    for the store, in a Secret with the name in status.backup.secret.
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
              properties:
                status:
                  description: creating, available or failed.
                  type: string
                lsn:
                  description: >-
                    Position in the log; all that was committed before the Snapshot was made lies before it. Final once the
                    Snapshot is available.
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
                  description: Major version of the engine that wrote the log.
                  type: string
                kmsKeyId:
                  description: The key under which it is encrypted, as spec.kmsKeyId of its DBCluster names it. A restore needs that key.
                  type: string
                kmsSecret:
                  description: The Secret with address and credentials of that key's KMS.
                  type: object
                  properties:
                    name:
                      description: Name of the Secret.
                      type: string
                clusterUid:
                  description: The uid of its DBCluster. A later cluster of that name has nothing to do with it.
                  type: string
                rebuilds:
                  description: The cluster's status.global.rebuilds when it was taken. Absent for 0.
                  type: integer
                  format: int64
                image:
                  description: Name of an image of its own, by which it outlives a rebuild of the volume. It then holds no log.
                  type: string
                backup:
                  description: Where an object store keeps it. Absent while none does.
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
                      description: The user who owns the tables. A cluster that begins with the Snapshot needs the same.
                      type: string
                    uid:
                      description: The uid of a backup that consists of this Snapshot alone. Absent if it is part of its cluster's continuous backup.
                      type: string
                    keyVersion:
                      description: The version of the KMS key that the backup needed when its cluster last checked. Absent without encryption.
                      type: string
                    only:
                      description: True if only the object store keeps it, as with scheduled Snapshots. The volume then keeps no log for it.
                      type: boolean
                logStart:
                  description: LSN at which the log begins that a restore of the Snapshot replays.
                  type: string
                logBytes:
                  description: Bytes of log that it needs, from logStart to lsn.
                  type: integer
                  format: int64
                restorable:
                  description: Whether a cluster can be made from it. False also if only the object store keeps it, and condition Stored is not True.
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
