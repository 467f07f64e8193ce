# Alert rules for Prometheus. The chart replaces RUNBOOKS by the address of docs/runbooks.
# Rules about clusters use the operator's metrics only, so they work even if the database's pods are not scraped.
groups:
  - name: borealis-clusters
    rules:
      - alert: BorealisNoWriter
        expr: >-
          min by (dbcluster_namespace, dbcluster) (borealis_operator_cluster_condition{condition="WriterAvailable"}) == 0
          and on (dbcluster_namespace, dbcluster) borealis_operator_cluster_epoch > 0
          unless on (dbcluster_namespace, dbcluster) borealis_operator_cluster_phase{phase="starting"} == 1
          unless on (dbcluster_namespace, dbcluster) borealis_operator_cluster_global_secondary == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.dbcluster_namespace }}/{{ $labels.dbcluster }} has no writer"
          description: The cluster has accepted no writes for more than a minute. A failover normally takes seconds.
          runbook_url: RUNBOOKS/writer.md#borealisnowriter
      - alert: BorealisCreationStuck
        expr: >-
          borealis_operator_cluster_phase{phase="creating"} == 1
          unless on (dbcluster_namespace, dbcluster) (borealis_operator_cluster_work_advancing{work="restore"} == 1
          and resets(borealis_operator_cluster_work_elapsed_seconds[1d]) < 3)
          unless on (dbcluster_namespace, dbcluster) borealis_operator_cluster_condition{condition="GlobalReplication",reason=~"Seeding|Rebuilding"}
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.dbcluster_namespace }}/{{ $labels.dbcluster }} has not become available"
          description: The cluster has been creating for 15 minutes.
          runbook_url: RUNBOOKS/lifecycle.md#borealiscreationstuck
      - alert: BorealisStopOrStartStuck
        expr: >-
          borealis_operator_cluster_phase{phase=~"starting|resuming"} == 1
          or borealis_operator_cluster_phase{phase=~"stopping|pausing"} == 1
          unless on (dbcluster_namespace, dbcluster) borealis_operator_cluster_work_advancing{work="backup"} == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.dbcluster_namespace }}/{{ $labels.dbcluster }} is still {{ $labels.phase }}"
          description: A stop or a start has taken more than 15 minutes.
          runbook_url: RUNBOOKS/lifecycle.md#borealisstoporstartstuck
      - alert: BorealisFailoversOften
        expr: >-
          increase(borealis_operator_cluster_failovers_total[1h]) > 3
          or on (dbcluster_namespace, dbcluster)
          min by (dbcluster_namespace, dbcluster) (borealis_operator_cluster_condition{condition="WriterStable"}) == 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.dbcluster_namespace }}/{{ $labels.dbcluster }} fails over repeatedly, or for lack of memory"
          description: The writer has changed more than three times within an hour, or condition WriterStable is False.
          runbook_url: RUNBOOKS/writer.md#borealisfailoversoften
      - alert: BorealisReadersMissing
        expr: >-
          borealis_operator_cluster_readers_ready < borealis_operator_cluster_readers_wanted
          unless on (dbcluster_namespace, dbcluster) (borealis_operator_cluster_work_advancing{work="restore"} == 1
          and on (dbcluster_namespace, dbcluster) borealis_operator_cluster_epoch == 0)
          unless on (dbcluster_namespace, dbcluster) borealis_operator_cluster_condition{condition="GlobalReplication",reason=~"Seeding|Rebuilding"}
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.dbcluster_namespace }}/{{ $labels.dbcluster }} has too few readers"
          description: For 15 minutes, fewer readers have been in service than the spec or the autoscaler requires.
          runbook_url: RUNBOOKS/readers.md#borealisreadersmissing
      - alert: BorealisAutoscalingInactive
        expr: min by (dbcluster_namespace, dbcluster) (borealis_operator_cluster_condition{condition="AutoscalingActive"}) == 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Reader autoscaling of {{ $labels.dbcluster_namespace }}/{{ $labels.dbcluster }} is inactive"
          description: The HorizontalPodAutoscaler cannot operate, so the number of readers does not change.
          runbook_url: RUNBOOKS/readers.md#borealisautoscalinginactive
      - alert: BorealisReaderLag
        expr: borealis_operator_cluster_reader_lag_seconds > 10
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A reader of {{ $labels.dbcluster_namespace }}/{{ $labels.dbcluster }} is {{ $value | humanizeDuration }} behind"
          description: The replica lag of the slowest reader exceeds ten seconds.
          runbook_url: RUNBOOKS/readers.md#borealisreaderlag
      - alert: BorealisReplayStopped
        expr: min by (dbcluster_namespace, dbcluster) (borealis_operator_cluster_condition{condition="ReplayRunning",reason!="NoEvidence"}) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "A replica of {{ $labels.dbcluster_namespace }}/{{ $labels.dbcluster }} has stopped replay"
          description: The replica cannot be promoted. If all replicas stop at the same record, no failover is possible. Condition ReplayRunning has the error.
          runbook_url: RUNBOOKS/readers.md#borealisreplaystopped
      - alert: BorealisCopiesDiffer
        expr: borealis_operator_cluster_condition{condition="CopiesEqual",reason="CopiesDiffer"} == 0
        labels: {severity: critical}
        annotations:
          summary: "A replica of {{ $labels.dbcluster_namespace }}/{{ $labels.dbcluster }} has diverged from the writer"
          description: A failover to this replica would make the difference permanent. Condition CopiesEqual lists the pods and tables.
          runbook_url: RUNBOOKS/readers.md#borealiscopiesdiffer
      - alert: BorealisSlotAtRisk
        expr: min by (dbcluster_namespace, dbcluster, reason) (borealis_operator_cluster_condition{condition="SlotsHealthy"}) == 0
        labels: {severity: warning}
        annotations:
          summary: "A replication slot of {{ $labels.dbcluster_namespace }}/{{ $labels.dbcluster }} needs attention: {{ $labels.reason }}"
          description: The slot is about to be dropped, or is lost already; condition SlotsHealthy names it.
          runbook_url: RUNBOOKS/transactions.md#borealisslotatrisk
      - alert: BorealisDeletionScheduled
        expr: max by (dbcluster_namespace, dbcluster, reason) (borealis_operator_cluster_condition{condition="DeletionScheduled"}) == 1
        labels: {severity: warning}
        annotations:
          summary: "An edit of {{ $labels.dbcluster_namespace }}/{{ $labels.dbcluster }} will delete data: {{ $labels.reason }}"
          description: The edit takes effect within an hour, unless it is reverted. Condition DeletionScheduled names the field and the time.
          runbook_url: RUNBOOKS/lifecycle.md#borealisdeletionscheduled
      - alert: BorealisPodsNotRunning
        expr: min by (dbcluster_namespace, dbcluster) (borealis_operator_cluster_condition{condition="PodsRunning"}) == 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "A pod of {{ $labels.dbcluster_namespace }}/{{ $labels.dbcluster }} is not running"
          description: Kubernetes cannot schedule or start a pod. Condition PodsRunning names the pod and the cause.
          runbook_url: RUNBOOKS/instances.md#borealispodsnotrunning
      - alert: BorealisTaskFailed
        expr: min by (dbcluster_namespace, dbcluster) (borealis_operator_cluster_condition{condition="TasksRunning",reason!="NoEvidence"}) == 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "A background task of {{ $labels.dbcluster_namespace }}/{{ $labels.dbcluster }} has failed"
          description: A task in a pod has exited, hangs or fails repeatedly. Condition TasksRunning names the task and the cause.
          runbook_url: RUNBOOKS/instances.md#borealistaskfailed
      - alert: BorealisCacheTooSmall
        expr: >-
          borealis_operator_cluster_cache_hit_ratio < 0.9
          or borealis_operator_cluster_cache_wait_ratio > 0.25
          or min without (condition, reason) (borealis_operator_cluster_condition{condition="CacheSufficient",reason=~"DiskTooSmall|FileSystemUnsupported"}) == 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "Larger instance disks would speed up {{ $labels.dbcluster_namespace }}/{{ $labels.dbcluster }}"
          description: For 30 minutes, reads or writes of an instance have often waited for storage nodes, or it has had less than the smallest disk.
          runbook_url: RUNBOOKS/instances.md#borealiscachetoosmall
      - alert: BorealisSpillLimit
        expr: >-
          min by (dbcluster_namespace, dbcluster) (borealis_operator_cluster_condition{condition="CacheSufficient",reason=~"SpillRefused|SpillNearLimit"}) == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "An instance of {{ $labels.dbcluster_namespace }}/{{ $labels.dbcluster }} is at or near its spill limit"
          description: At the limit, statements that go on enlarging tables or temporary files fail. Condition CacheSufficient names the instance.
          runbook_url: RUNBOOKS/instances.md#borealisspilllimit
      - alert: BorealisParametersRefused
        expr: >-
          borealis_operator_cluster_condition{condition="ParametersApplied",reason=~"ParameterRefused|ParameterReserved|ParameterHeld"} == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Parameters of {{ $labels.dbcluster_namespace }}/{{ $labels.dbcluster }} are refused"
          description: The database runs without some of spec.parameters.
          runbook_url: RUNBOOKS/databases.md#borealisparametersrefused
      - alert: BorealisKeyUnavailable
        expr: min by (dbcluster_namespace, dbcluster) (borealis_operator_cluster_condition{condition="KeyAvailable", reason!="KeyPending"}) == 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.dbcluster_namespace }}/{{ $labels.dbcluster }} cannot use its encryption key"
          description: If the KMS refuses the key, the instances have stopped. If the KMS is unreachable, no new instance can start.
          runbook_url: RUNBOOKS/security.md#borealiskeyunavailable
      - alert: BorealisKeyCredentialsExpire
        expr: min by (dbcluster_namespace, dbcluster) (borealis_operator_cluster_condition{condition="KeyCredentialsCurrent"}) == 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The Vault token of {{ $labels.dbcluster_namespace }}/{{ $labels.dbcluster }} is going to expire"
          description: Renewals cannot keep VAULT_TOKEN of the kmsSecret valid. The database stops when the token expires.
          runbook_url: RUNBOOKS/security.md#borealiskeycredentialsexpire
      - alert: BorealisMasterUserSecretUnfit
        expr: min by (dbcluster_namespace, dbcluster) (borealis_operator_cluster_condition{condition="MasterUserSecretReady",reason!="NoEvidence"}) == 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The master user's Secret of {{ $labels.dbcluster_namespace }}/{{ $labels.dbcluster }} is invalid"
          description: The Secret is missing, has no key named password, or has a password that is too short. No new password is applied.
          runbook_url: RUNBOOKS/connections.md#borealismasterusersecretunfit
      - alert: BorealisCertificateExpires
        expr: min by (dbcluster_namespace, dbcluster) (borealis_operator_cluster_condition{condition="CertificatesReady"}) == 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "A certificate of {{ $labels.dbcluster_namespace }}/{{ $labels.dbcluster }} has not been renewed"
          description: A renewed certificate is overdue, is unusable, or has not reached all pods. Connections will be refused when the old one expires.
          runbook_url: RUNBOOKS/security.md#borealiscertificateexpires
  - name: borealis-volumes
    rules:
      - alert: BorealisVolumeDegraded
        expr: borealis_operator_cluster_storage_members_current < borealis_operator_cluster_storage_members
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} of 6 storage nodes of {{ $labels.dbcluster_namespace }}/{{ $labels.dbcluster }} are current"
          description: The volume is available, but has had fewer than six copies for 30 minutes.
          runbook_url: RUNBOOKS/storage-nodes.md#borealisvolumedegraded
      - alert: BorealisVolumeAtRisk
        expr: >-
          borealis_operator_cluster_storage_members_current < borealis_operator_cluster_storage_members - 1
          unless on (dbcluster_namespace, dbcluster) borealis_operator_cluster_phase{phase="starting"} == 1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} of 6 storage nodes of {{ $labels.dbcluster_namespace }}/{{ $labels.dbcluster }} are current"
          description: If one more storage node is lost, no transaction can commit.
          runbook_url: RUNBOOKS/storage-nodes.md#borealisvolumeatrisk
      - alert: BorealisNoWriteQuorum
        expr: >-
          borealis_operator_cluster_storage_members_current <= borealis_operator_cluster_storage_members / 2
          and on (dbcluster_namespace, dbcluster) borealis_operator_cluster_epoch > 0
          unless on (dbcluster_namespace, dbcluster) borealis_operator_cluster_phase{phase="starting"} == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.dbcluster_namespace }}/{{ $labels.dbcluster }} has {{ $value }} current storage nodes"
          description: Fewer than a write quorum are current, so no commit can be acknowledged and no writer elected.
          runbook_url: RUNBOOKS/storage-nodes.md#borealisnowritequorum
      - alert: BorealisStorageNearlyFull
        expr: borealis_operator_cluster_storage_used_ratio > 0.85
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Storage of {{ $labels.dbcluster_namespace }}/{{ $labels.dbcluster }} is {{ $value | humanizePercentage }} full"
          description: The database becomes read-only when three storage nodes are 95 % full.
          runbook_url: RUNBOOKS/storage-space.md#borealisstoragenearlyfull
      - alert: BorealisStorageFull
        expr: borealis_operator_cluster_condition{condition="StorageSpace",reason="Full"} == 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.dbcluster_namespace }}/{{ $labels.dbcluster }} is read-only: its volume is full"
          description: Fewer than four storage nodes have free space.
          runbook_url: RUNBOOKS/storage-space.md#borealisstoragefull
      - alert: BorealisLogHeld
        expr: borealis_operator_cluster_condition{condition="LogTrimmed",reason="LogHeld"} == 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.dbcluster_namespace }}/{{ $labels.dbcluster }} retains WAL or binlog that no instance needs"
          description: A Snapshot or a storage node retains it, and the volume grows. Condition LogTrimmed names the cause.
          runbook_url: RUNBOOKS/storage-space.md#borealislogheld
      - alert: BorealisNoImages
        expr: borealis_operator_cluster_condition{condition="LogTrimmed",reason=~"NoImages|ImagesFail"} == 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "No page images are being made for {{ $labels.dbcluster_namespace }}/{{ $labels.dbcluster }}"
          description: WAL or binlog accumulates, and instances take longer to start.
          runbook_url: RUNBOOKS/storage-space.md#borealisnoimages
      - alert: BorealisBackupLate
        expr: >-
          borealis_operator_cluster_backup_lag_seconds > 60
          or on (dbcluster_namespace, dbcluster)
          borealis_operator_cluster_condition{condition="BackupReady",reason!="BackupPending"} == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The backup of {{ $labels.dbcluster_namespace }}/{{ $labels.dbcluster }} is behind"
          description: Recent commits are not in the object store; condition BackupReady says why.
          runbook_url: RUNBOOKS/backup.md#borealisbackuplate
      - alert: BorealisBackupUnverified
        expr: borealis_operator_cluster_condition{condition="BackupVerified",reason!="VerificationPending"} == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The backup of {{ $labels.dbcluster_namespace }}/{{ $labels.dbcluster }} is not verified"
          description: The backup could not be restored, corruption was found, or the verification is overdue. See condition BackupVerified.
          runbook_url: RUNBOOKS/backup.md#borealisbackupunverified
      - alert: BorealisMemberLost
        expr: max by (namespace, pod) (borealis_storage_state{state=~"disk-lost|failed"}) == 1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "Storage node {{ $labels.namespace }}/{{ $labels.pod }} is out of service"
          description: Its disk is empty, corrupt or failing. The node acknowledges no writes, and has not been replaced yet.
          runbook_url: RUNBOOKS/storage-nodes.md#borealismemberlost
      - alert: BorealisMemberSlow
        expr: borealis_operator_cluster_condition{condition="StorageHealthy",reason="SomeSlow"} == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "A storage node of {{ $labels.dbcluster_namespace }}/{{ $labels.dbcluster }} is slow"
          description: It responds much more slowly than the others, and has not been replaced. Condition StorageHealthy names the node and the reason.
          runbook_url: RUNBOOKS/storage-nodes.md#borealismemberslow
      - alert: BorealisReplacementStuck
        expr: >-
          borealis_operator_cluster_storage_replacing == 1
          unless on (dbcluster_namespace, dbcluster) borealis_operator_cluster_work_advancing{work="repair"} == 1
        for: 2h
        labels: {severity: warning}
        annotations:
          summary: "A storage node of {{ $labels.dbcluster_namespace }}/{{ $labels.dbcluster }} has not advanced in joining for two hours"
          description: The volume is available. No other storage node can be replaced until the new one has caught up.
          runbook_url: RUNBOOKS/storage-nodes.md#borealisreplacementstuck
      - alert: BorealisDamagedLog
        expr: increase(borealis_storage_corrupt_reads_total[1h]) > 0
        labels: {severity: critical}
        annotations:
          summary: "Storage node {{ $labels.namespace }}/{{ $labels.pod }} has read corrupt data"
          description: A checksum did not match. The data was not used.
          runbook_url: RUNBOOKS/storage-nodes.md#borealisdamagedlog
      - alert: BorealisCommitsSlow
        expr: >-
          histogram_quantile(0.99, sum by (namespace, pod, le) (rate(borealis_instance_commit_seconds_bucket[5m]))) > 0.25
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Commits on {{ $labels.namespace }}/{{ $labels.pod }} wait {{ $value | humanizeDuration }}"
          description: The 99th percentile of the wait for four of the six storage nodes exceeds 250 ms.
          runbook_url: RUNBOOKS/writer.md#borealiscommitsslow
  - name: borealis-regions
    rules:
      - alert: BorealisGlobalLag
        expr: >-
          borealis_operator_cluster_global_lag_seconds > 10
          and on (dbcluster_namespace, dbcluster) borealis_operator_cluster_condition{condition="GlobalReplication"} == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A secondary of {{ $labels.dbcluster_namespace }}/{{ $labels.dbcluster }} is {{ $value | humanizeDuration }} behind"
          description: The secondary replicates more slowly than the primary writes. A failover would lose the commits of that period.
          runbook_url: RUNBOOKS/global.md#borealisgloballag
      - alert: BorealisGlobalDisconnected
        expr: >-
          min by (dbcluster_namespace, dbcluster) (borealis_operator_cluster_condition{condition="GlobalReplication",reason=~"Disconnected|NoGateway|NoStorage"}) == 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.dbcluster_namespace }}/{{ $labels.dbcluster }} is disconnected from its other regions"
          description: A secondary receives no WAL or binlog, or the gateway is not running. The potential data loss grows with every commit.
          runbook_url: RUNBOOKS/global.md#borealisglobaldisconnected
      - alert: BorealisGlobalPeerBehind
        expr: >-
          min by (dbcluster_namespace, dbcluster) (borealis_operator_cluster_condition{condition="GlobalReplication",reason="PeerBehind"}) == 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "A secondary of {{ $labels.dbcluster_namespace }}/{{ $labels.dbcluster }} is not replicating"
          description: A region is unreachable, is not replicating, or could not take over. Condition GlobalReplication names the region and the cause.
          runbook_url: RUNBOOKS/global.md#borealisglobalpeerbehind
      - alert: BorealisGlobalRebuildStuck
        expr: >-
          min by (dbcluster_namespace, dbcluster) (borealis_operator_cluster_condition{condition="GlobalReplication",reason=~"Diverged|Outdated|Rebuilding"}) == 0
          unless on (dbcluster_namespace, dbcluster) borealis_operator_cluster_work_advancing{work=~"seeding|snapshot"} == 1
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.dbcluster_namespace }}/{{ $labels.dbcluster }} cannot replicate from its primary and has not been rebuilt"
          description: The secondary has been diverged, outdated or rebuilding for 30 minutes.
          runbook_url: RUNBOOKS/global.md#borealisglobalrebuildstuck
      - alert: BorealisGlobalCommitsHeld
        expr: >-
          min by (dbcluster_namespace, dbcluster) (borealis_operator_cluster_condition{condition="GlobalReplication",reason="CommitsHeld"}) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Commits on {{ $labels.dbcluster_namespace }}/{{ $labels.dbcluster }} wait for a secondary"
          description: All secondaries are unreachable or lag by more than spec.global.maxRpo.
          runbook_url: RUNBOOKS/global.md#borealisglobalcommitsheld
      - alert: BorealisGlobalRequestWaits
        expr: >-
          min by (dbcluster_namespace, dbcluster) (borealis_operator_cluster_condition{condition="GlobalRole"}) == 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.dbcluster_namespace }}/{{ $labels.dbcluster }} does not have the role that its spec requests"
          description: A switchover or failover is pending or was refused, and a pending one starts as soon as it can. Condition GlobalRole gives the reason.
          runbook_url: RUNBOOKS/global.md#borealisglobalrequestwaits
  - name: borealis-databases  # spec.monitoring.thresholds of each cluster decides when these conditions are False
    rules:
      - alert: BorealisWraparoundNear
        expr: min by (dbcluster_namespace, dbcluster) (borealis_operator_cluster_condition{condition="TransactionIdsSufficient",reason="WraparoundNear"}) == 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.dbcluster_namespace }}/{{ $labels.dbcluster }} needs a vacuum against wraparound"
          description: Condition TransactionIdsSufficient and `borealis status` name the database and what holds vacuum back.
          runbook_url: RUNBOOKS/transactions.md#borealiswraparoundnear
      - alert: BorealisWraparoundImminent
        expr: min by (dbcluster_namespace, dbcluster) (borealis_operator_cluster_condition{condition="TransactionIdsSufficient",reason!="WraparoundNear"}) == 0
        labels: {severity: critical}
        annotations:
          summary: "Writes of {{ $labels.dbcluster_namespace }}/{{ $labels.dbcluster }} stop because of wraparound"
          description: Condition TransactionIdsSufficient and `borealis status` name the database and what holds vacuum back.
          runbook_url: RUNBOOKS/transactions.md#borealiswraparoundimminent
      - alert: BorealisCleanupBlocked
        expr: min by (dbcluster_namespace, dbcluster) (borealis_operator_cluster_condition{condition="CleanupUnblocked"}) == 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.dbcluster_namespace }}/{{ $labels.dbcluster }} cannot remove dead rows"
          description: Condition CleanupUnblocked and `borealis status` name the transaction or the slot.
          runbook_url: RUNBOOKS/transactions.md#borealiscleanupblocked
      - alert: BorealisSessionsBlocked
        expr: min by (dbcluster_namespace, dbcluster) (borealis_operator_cluster_condition{condition="LockWaitsShort"}) == 0
        labels: {severity: warning}
        annotations:
          summary: "Sessions of {{ $labels.dbcluster_namespace }}/{{ $labels.dbcluster }} wait behind a lock"
          description: Condition LockWaitsShort and `borealis status` name the head of the queue.
          runbook_url: RUNBOOKS/transactions.md#borealissessionsblocked
      - alert: BorealisStatementsTimeOut
        expr: min by (dbcluster_namespace, dbcluster) (borealis_operator_cluster_condition{condition="TimeoutsRare"}) == 0
        labels: {severity: warning}
        annotations:
          summary: "Statements of {{ $labels.dbcluster_namespace }}/{{ $labels.dbcluster }} keep timing out"
          description: Condition TimeoutsRare and `borealis status` name the instance.
          runbook_url: RUNBOOKS/transactions.md#borealisstatementstimeout
      - alert: BorealisLockTableNearlyFull
        expr: min by (dbcluster_namespace, dbcluster) (borealis_operator_cluster_condition{condition="LockTableSufficient"}) == 0
        labels: {severity: warning}
        annotations:
          summary: "The lock table of {{ $labels.dbcluster_namespace }}/{{ $labels.dbcluster }} is nearly full"
          description: Condition LockTableSufficient and `borealis status` name the session with the most locks.
          runbook_url: RUNBOOKS/transactions.md#borealislocktablenearlyfull
      - alert: BorealisConnectionsNearLimit
        expr: min by (dbcluster_namespace, dbcluster) (borealis_operator_cluster_condition{condition="ConnectionsSufficient"}) == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.dbcluster_namespace }}/{{ $labels.dbcluster }} has few free connections"
          description: Condition ConnectionsSufficient and `borealis status` name the user with the most connections.
          runbook_url: RUNBOOKS/connections.md#borealisconnectionsnearlimit
      - alert: BorealisConnectionsExhausted
        expr: min by (dbcluster_namespace, dbcluster) (borealis_operator_cluster_condition{condition="ConnectionsSufficient",reason="ConnectionsExhausted"}) == 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.dbcluster_namespace }}/{{ $labels.dbcluster }} has run out of connections"
          description: Condition ConnectionsSufficient and `borealis status` name the user with the most connections.
          runbook_url: RUNBOOKS/connections.md#borealisconnectionsexhausted
      - alert: BorealisTempFilesLarge
        expr: min by (dbcluster_namespace, dbcluster) (borealis_operator_cluster_condition{condition="TempFilesSmall"}) == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Temporary files fill a disk of {{ $labels.dbcluster_namespace }}/{{ $labels.dbcluster }}"
          description: Condition TempFilesSmall and `borealis status` name the session.
          runbook_url: RUNBOOKS/instances.md#borealistempfileslarge
      - alert: BorealisHistoryListLong
        expr: min by (dbcluster_namespace, dbcluster) (borealis_operator_cluster_condition{condition="HistoryListShort"}) == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Purge is far behind in {{ $labels.dbcluster_namespace }}/{{ $labels.dbcluster }}"
          description: Condition HistoryListShort and `borealis status` name the oldest transaction.
          runbook_url: RUNBOOKS/transactions.md#borealishistorylistlong
      - alert: BorealisSequenceNearEnd
        expr: min by (dbcluster_namespace, dbcluster) (borealis_operator_cluster_condition{condition="SequencesSufficient"}) == 0
        labels: {severity: warning}
        annotations:
          summary: "A sequence of {{ $labels.dbcluster_namespace }}/{{ $labels.dbcluster }} is near its end"
          description: Condition SequencesSufficient and `borealis status` name the sequence.
          runbook_url: RUNBOOKS/databases.md#borealissequencenearend
      - alert: BorealisMetricQueryFails
        expr: min by (dbcluster_namespace, dbcluster) (borealis_operator_cluster_condition{condition="MetricQueriesSucceed"}) == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A metric query of {{ $labels.dbcluster_namespace }}/{{ $labels.dbcluster }} fails"
          description: Condition MetricQueriesSucceed and `borealis status` name the query and its error.
          runbook_url: RUNBOOKS/databases.md#borealismetricqueryfails
  - name: borealis-conditions
    rules:
      - alert: BorealisPagesUnavailable
        expr: >-
          min by (dbcluster_namespace, dbcluster) (borealis_operator_cluster_condition{condition="PagesAvailable",reason="FetchFails"}) == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "An instance of {{ $labels.dbcluster_namespace }}/{{ $labels.dbcluster }} cannot fetch pages"
          description: An instance cannot fetch a page from the storage nodes or from its source.
          runbook_url: RUNBOOKS/instances.md#borealispagesunavailable
      - alert: BorealisCopiesIncomplete
        expr: >-
          min by (dbcluster_namespace, dbcluster) (borealis_operator_cluster_condition{condition="StorageHealthy",reason=~"PagesMissing|ConfigurationUnknown"}) == 0
          unless on (dbcluster_namespace, dbcluster) borealis_operator_cluster_work_advancing{work=~"repair|restore"} == 1
          unless on (dbcluster_namespace, dbcluster) delta(borealis_operator_cluster_blobs_missing[30m]) < 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "A storage node of {{ $labels.dbcluster_namespace }}/{{ $labels.dbcluster }} lacks pages or has an unknown configuration"
          description: For an hour, a storage node has lacked pages without progress, or has had a configuration that the operator does not know.
          runbook_url: RUNBOOKS/storage-nodes.md#borealiscopiesincomplete
      - alert: BorealisStorageCannotGrow
        expr: >-
          min by (dbcluster_namespace, dbcluster) (borealis_operator_cluster_condition{condition="StorageSpace",reason=~"CannotGrow|ExpansionFails"}) == 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "The volume of {{ $labels.dbcluster_namespace }}/{{ $labels.dbcluster }} cannot grow"
          description: The volume needs more space, and cannot grow.
          runbook_url: RUNBOOKS/storage-space.md#borealisstoragecannotgrow
      - alert: BorealisWritesThrottled
        expr: >-
          min by (dbcluster_namespace, dbcluster) (borealis_operator_cluster_condition{condition="WritesUnthrottled"}) == 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "Writes to {{ $labels.dbcluster_namespace }}/{{ $labels.dbcluster }} are slowed down"
          description: For an hour, sessions have written faster than the materializer replays.
          runbook_url: RUNBOOKS/writer.md#borealiswritesthrottled
      - alert: BorealisZonesMissing
        expr: >-
          min by (dbcluster_namespace, dbcluster) (borealis_operator_cluster_condition{condition="ThreeZones",reason="StandIns"}) == 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "The volume of {{ $labels.dbcluster_namespace }}/{{ $labels.dbcluster }} is not in three zones"
          description: The volume of a production cluster is not spread over three zones.
          runbook_url: RUNBOOKS/storage-nodes.md#borealiszonesmissing
      - alert: BorealisDisksUnencrypted
        expr: >-
          min by (dbcluster_namespace, dbcluster) (borealis_operator_cluster_condition{condition="InstanceDisksEncrypted"}) == 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "Instance disks of {{ $labels.dbcluster_namespace }}/{{ $labels.dbcluster }} may be unencrypted"
          description: An instance of an encrypted cluster uses a disk that is not known to encrypt.
          runbook_url: RUNBOOKS/security.md#borealisdisksunencrypted
      - alert: BorealisAuthorityLost
        expr: >-
          min by (dbcluster_namespace, dbcluster) (borealis_operator_cluster_condition{condition="CertificateAuthority"}) == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The CA of {{ $labels.dbcluster_namespace }}/{{ $labels.dbcluster }} is lost"
          description: The Secret with the key of the cluster's CA was deleted or corrupted.
          runbook_url: RUNBOOKS/security.md#borealisauthoritylost
      - alert: BorealisLoginsNotReady
        expr: >-
          min by (dbcluster_namespace, dbcluster) (borealis_operator_cluster_condition{condition="LoginsReady"}) == 0
          unless on (dbcluster_namespace, dbcluster) borealis_operator_cluster_phase{phase="creating"} == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Login settings of {{ $labels.dbcluster_namespace }}/{{ $labels.dbcluster }} are not in effect"
          description: An instance does not enforce spec.iam or spec.tls.required, or cannot check tokens.
          runbook_url: RUNBOOKS/connections.md#borealisloginsnotready
      - alert: BorealisLogsNotExported
        expr: >-
          min by (dbcluster_namespace, dbcluster) (borealis_operator_cluster_condition{condition=~"AuditReady|LogsExported",reason!~"RestartPending"}) == 0
          unless on (dbcluster_namespace, dbcluster) borealis_operator_cluster_phase{phase="creating"} == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Audit records or server logs of {{ $labels.dbcluster_namespace }}/{{ $labels.dbcluster }} are not stored"
          description: The audit log or the server log does not reach the object store.
          runbook_url: RUNBOOKS/security.md#borealislogsnotexported
      - alert: BorealisProxyUnavailable
        expr: >-
          min by (dbcluster_namespace, dbcluster) (borealis_operator_cluster_condition{condition="ProxyReady",reason=~"Creating|NoPodReady|LoginFailed"}) == 0
          unless on (dbcluster_namespace, dbcluster) borealis_operator_cluster_phase{phase="creating"} == 1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "The proxy of {{ $labels.dbcluster_namespace }}/{{ $labels.dbcluster }} accepts no clients"
          description: No pod of the proxy accepts clients.
          runbook_url: RUNBOOKS/connections.md#borealisproxyunavailable
      - alert: BorealisEndpointUnavailable
        expr: >-
          min by (dbcluster_namespace, dbcluster) (borealis_operator_cluster_condition{condition="CustomEndpointsReady",reason!~"NoEvidence"}) == 0
          unless on (dbcluster_namespace, dbcluster) borealis_operator_cluster_phase{phase="creating"} == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "A custom endpoint of {{ $labels.dbcluster_namespace }}/{{ $labels.dbcluster }} lacks members"
          description: A custom endpoint has no available member, or names an instance that does not exist.
          runbook_url: RUNBOOKS/connections.md#borealisendpointunavailable
      - alert: BorealisReadersExcluded
        expr: >-
          min by (dbcluster_namespace, dbcluster) (borealis_operator_cluster_condition{condition="ReadersCurrent",reason="ReadersLagging"}) == 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Lagging readers of {{ $labels.dbcluster_namespace }}/{{ $labels.dbcluster }} get no new connections"
          description: For 15 minutes, a reader has lagged by more than spec.maxReaderLag.
          runbook_url: RUNBOOKS/readers.md#borealisreadersexcluded
      - alert: BorealisExtensionsMissing
        expr: >-
          min by (dbcluster_namespace, dbcluster) (borealis_operator_cluster_condition{condition="ExtensionsReady",reason!~"Secondary"}) == 0
          unless on (dbcluster_namespace, dbcluster) borealis_operator_cluster_phase{phase="creating"} == 1
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "An extension of {{ $labels.dbcluster_namespace }}/{{ $labels.dbcluster }} is not available"
          description: An extension in spec.extensions cannot be used.
          runbook_url: RUNBOOKS/databases.md#borealisextensionsmissing
      - alert: BorealisCollationsOutdated
        expr: >-
          min by (dbcluster_namespace, dbcluster) (borealis_operator_cluster_condition{condition="CollationsCurrent"}) == 0
        labels: {severity: critical}
        annotations:
          summary: "Indexes of {{ $labels.dbcluster_namespace }}/{{ $labels.dbcluster }} may miss rows"
          description: The engine image sorts text differently from the one that built the indexes.
          runbook_url: RUNBOOKS/databases.md#borealiscollationsoutdated
      - alert: BorealisPrimaryKeyMissing
        expr: >-
          min by (dbcluster_namespace, dbcluster) (borealis_operator_cluster_condition{condition="TablesHaveKeys"}) == 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "A table of {{ $labels.dbcluster_namespace }}/{{ $labels.dbcluster }} has no primary key"
          description: A MySQL table has had no primary key for an hour.
          runbook_url: RUNBOOKS/databases.md#borealisprimarykeymissing
      - alert: BorealisDeclarationFails
        expr: >-
          borealis_operator_cluster_declarations_failing > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "A Database or DatabaseRole of {{ $labels.dbcluster_namespace }}/{{ $labels.dbcluster }} is not applied"
          description: A Database or a DatabaseRole cannot be applied.
          runbook_url: RUNBOOKS/databases.md#borealisdeclarationfails
      - alert: BorealisDeclaredObjectVanished
        expr: min by (dbcluster_namespace, dbcluster) (borealis_operator_cluster_condition{condition="DeclaredObjectsPresent"}) == 0
        labels: {severity: warning}
        annotations:
          summary: "A declared database or role of {{ $labels.dbcluster_namespace }}/{{ $labels.dbcluster }} was renamed or dropped"
          description: Condition DeclaredObjectsPresent and `borealis status` name it, and the way back.
          runbook_url: RUNBOOKS/databases.md#borealisdeclaredobjectvanished
      - alert: BorealisSnapshotUnusable
        expr: >-
          borealis_operator_cluster_snapshots_unusable > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "A Snapshot of {{ $labels.dbcluster_namespace }}/{{ $labels.dbcluster }} is not usable"
          description: A Snapshot has not been taken for an hour, or the object store has lost a part of it.
          runbook_url: RUNBOOKS/backup.md#borealissnapshotunusable
      - alert: BorealisBacktrackFailed
        expr: >-
          borealis_operator_cluster_backtracks_failed > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "A Backtrack of {{ $labels.dbcluster_namespace }}/{{ $labels.dbcluster }} has failed"
          description: A Backtrack has failed, and no later one has completed.
          runbook_url: RUNBOOKS/backup.md#borealisbacktrackfailed
      - alert: BorealisSwitchoverWaits
        expr: >-
          min by (dbcluster_namespace, dbcluster) (borealis_operator_cluster_condition{condition="SwitchoverReady"}) == 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "A switchover of {{ $labels.dbcluster_namespace }}/{{ $labels.dbcluster }} is pending"
          description: A switchover has been pending for 15 minutes.
          runbook_url: RUNBOOKS/writer.md#borealisswitchoverwaits
      - alert: BorealisRolloutStuck
        expr: >-
          min by (dbcluster_namespace, dbcluster) (borealis_operator_cluster_condition{condition=~"InstancesUpToDate|StorageUpToDate|InstancesRenewed",reason!~"Scheduled"}) == 0
        for: 2h
        labels: {severity: warning}
        annotations:
          summary: "A rolling restart of {{ $labels.dbcluster_namespace }}/{{ $labels.dbcluster }} does not finish"
          description: A rolling restart has been in progress or paused for two hours.
          runbook_url: RUNBOOKS/lifecycle.md#borealisrolloutstuck
      - alert: BorealisUpgradeStalled
        expr: >-
          min by (dbcluster_namespace, dbcluster) (borealis_operator_cluster_condition{condition="UpgradeHealthy"}) == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A pod of {{ $labels.dbcluster_namespace }}/{{ $labels.dbcluster }} fails with a new engine image"
          description: A pod does not start with a new engine image.
          runbook_url: RUNBOOKS/lifecycle.md#borealisupgradestalled
      - alert: BorealisMajorUpgradeFailed
        expr: >-
          min by (dbcluster_namespace, dbcluster) (borealis_operator_cluster_condition{condition="EngineVersionCurrent",reason="UpgradeFailed"}) == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The major upgrade of {{ $labels.dbcluster_namespace }}/{{ $labels.dbcluster }} has failed"
          description: The upgrade to spec.engineVersion has failed.
          runbook_url: RUNBOOKS/lifecycle.md#borealismajorupgradefailed
      - alert: BorealisPodsIncompatible
        expr: >-
          min by (dbcluster_namespace, dbcluster) (borealis_operator_cluster_condition{condition="PodsCompatible",reason!~"NoEvidence"}) == 0
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: "Pods of {{ $labels.dbcluster_namespace }}/{{ $labels.dbcluster }} run incompatible releases"
          description: Some pods cannot communicate with the others, or run a later release than the operator.
          runbook_url: RUNBOOKS/lifecycle.md#borealispodsincompatible
      - alert: BorealisBudgetsMissing
        expr: >-
          min by (dbcluster_namespace, dbcluster) (borealis_operator_cluster_condition{condition="DisruptionBudgetsReady"}) == 0
          unless on (dbcluster_namespace, dbcluster) borealis_operator_cluster_phase{phase="creating"} == 1
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.dbcluster_namespace }}/{{ $labels.dbcluster }} is not protected from drains"
          description: The operator cannot keep the cluster's PodDisruptionBudgets.
          runbook_url: RUNBOOKS/operator.md#borealisbudgetsmissing
      - alert: BorealisResizeFails
        expr: >-
          min by (dbcluster_namespace, dbcluster) (borealis_operator_cluster_condition{condition="CapacityFollowsLoad"}) == 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "The capacity of {{ $labels.dbcluster_namespace }}/{{ $labels.dbcluster }} does not follow its load"
          description: An instance of a serverless cluster cannot be resized.
          runbook_url: RUNBOOKS/instances.md#borealisresizefails
      - alert: BorealisStopWaits
        expr: >-
          min by (dbcluster_namespace, dbcluster) (borealis_operator_cluster_condition{condition="Stopped",reason="Waiting"}) == 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "The stop of {{ $labels.dbcluster_namespace }}/{{ $labels.dbcluster }} has not begun"
          description: A requested stop has waited for an hour.
          runbook_url: RUNBOOKS/lifecycle.md#borealisstopwaits
      - alert: BorealisDeletionWaits
        expr: >-
          max by (dbcluster_namespace, dbcluster) (borealis_operator_cluster_condition{condition=~"SnapshotsExist|ClonesExist|OnlyCopy|ReplicationIncomplete|BackupIncomplete"}) == 1
          unless on (dbcluster_namespace, dbcluster) borealis_operator_cluster_work_advancing{work=~"backup"} == 1
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "The deletion of {{ $labels.dbcluster_namespace }}/{{ $labels.dbcluster }} waits"
          description: For an hour, a deletion has waited for something that needs the disks.
          runbook_url: RUNBOOKS/lifecycle.md#borealisdeletionwaits
  - name: borealis-operator
    rules:
      - alert: BorealisNoOperator
        expr: absent(borealis_operator_leader == 1)
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: No Borealis operator is active
          description: The databases keep running, but failed pods are not replaced and the writer endpoint does not follow a failover.
          runbook_url: RUNBOOKS/operator.md#borealisnooperator
      - alert: BorealisPassesFail
        expr: min by (dbcluster_namespace, dbcluster) (borealis_operator_cluster_condition{condition="Reconciled"}) == 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The operator cannot reconcile {{ $labels.dbcluster_namespace }}/{{ $labels.dbcluster }}"
          description: Condition Reconciled names the cause.
          runbook_url: RUNBOOKS/operator.md#borealispassesfail
      - alert: BorealisPassesCrash
        expr: increase(borealis_operator_passes_total{outcome="crashed"}[15m]) > 0
        labels: {severity: warning}
        annotations:
          summary: The Borealis operator has encountered a bug
          description: A reconciliation failed with an unexpected error. The operator's log has the traceback.
          runbook_url: RUNBOOKS/operator.md#borealispassescrash
      - alert: BorealisPassesLate
        expr: >-
          time() - borealis_operator_cluster_last_pass_timestamp_seconds > 300
          unless on (dbcluster_namespace, dbcluster) borealis_operator_cluster_phase{phase="deleting"} == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The operator has not reconciled {{ $labels.dbcluster_namespace }}/{{ $labels.dbcluster }} for {{ $value | humanizeDuration }}"
          description: No reconciliation has completed, so the operator would not notice a failover.
          runbook_url: RUNBOOKS/operator.md#borealispasseslate
