# What each condition, reason and event means. tests/test_repository_reference.py fails if this differs from the
# operator's source. Below a condition, `true`, `false` and `unknown` list the reasons of that status.
conditions:
  DBCluster:
    Ready:
      means: Applications can connect as the master user and write. In a secondary region, they can read.
      true:
        Available: The writer endpoint accepts connections.
        Secondary: The cluster is a secondary region, and its reader endpoint accepts connections.
        Paused: The cluster is paused. The first connection resumes it, and waits until it serves.
      false:
        NoReader: No instance of the secondary region is serving. `GlobalReplication` shows the progress.
        NoWriter: There is no writer. The message says what the election is waiting for.
        PromotionFails: An instance has failed in its promotion, or writers keep failing soon after it. The message has the server's error. Readers serve, the promotion is retried, and a backtrack is possible.
        NotReady: The writer is not serving clients. The message quotes its status.
        Copying: A clone or a restored cluster is being recovered to its target.
        RestoreFailed: The content of `spec.source` cannot be restored. The message names the cause, and the instance keeps retrying.
        SettingUp: The first writer is creating the master user and the first database.
        ConfigInvalid: The spec of a new cluster is invalid. The message names the field and the remedy.
        StateBroken: An object that a failover or a new pod needs was corrupted or deleted, and the operator cannot recreate it.
        NameTaken: An object that the cluster does not own has a name that the cluster needs.
        AdoptionPending: The volume that annotation `borealis.dev/volume-id` names cannot be adopted, or not yet. The message gives the remedy.
        Deleting: The instances have been shut down, and the deletion is waiting for the backup.
        Stopped: "`spec.stopped` is true."
    Stopped:
      means: Present while `spec.stopped` is true. Once the stop has begun, the conditions that depend on pods are absent.
      true:
        Stopped: No pods are running, except for storage nodes that clones read from. The message lists those clones.
      false:
        Waiting: The database is still serving. `status.operation.waiting` shows what the stop is waiting for.
        BackingUp: The instances are shutting down. The storage nodes and the materializer run until the backup has every commit and Snapshot.
        EndingPods: The remaining pods are terminating.
    Paused:
      means: Present with `spec.serverless`. While the cluster is paused, the conditions that rest on a running server are absent.
      true:
        Paused: No instance is the writer. The storage nodes run.
        DeepPause: The storage nodes are stopped too.
      false:
        Disabled: "`spec.serverless.minCapacity` is not 0."
        Sessions: The cluster has had a session within `secondsUntilAutoPause`. The message has the addresses of the last clients.
        Blocked: A pause would lose data or stop background work, such as an unlogged table or a subscription. The message names it.
        Busy: An operation or other work needs the cluster. The message names it.
        Preparing: The writer vacuums the tables that have changed. A connection cancels the pause.
        Pausing: The writer has paused. The readers pause, and the backup is completed.
        Resuming: The paused writer is being promoted. Connections wait.
    CapacityFollowsLoad:
      means: The requests of the instances are what their load calls for. Present with `spec.serverless`.
      true:
        Resizing: The operator resizes the pods in place.
      false:
        ResizeRefused: Kubernetes has refused a resize, because it is older than 1.33 or a quota is used up. The pod keeps its requests.
        NoRoom: The node of an instance has no room for all that its load calls for. The message says how much it has.
    WriterAvailable:
      means: An instance is the writer and serves clients.
      true:
        Writing: The message names the pod and the epoch.
      false:
        NoWriter: As for `Ready`.
        PromotionFails: As for `Ready`.
        NotReady: As for `Ready`.
        Copying: As for `Ready`.
        RestoreFailed: As for `Ready`.
        Secondary: Another region is the primary, or is about to be.
        Deleting: As for `Ready`.
    WriterStable:
      means: Present only for up to ten minutes after unplanned ends of writers. The message has the last cause, and with `spec.publicStatements` the statements that had run longest.
      false:
        WriterOutOfMemory: The kernel has killed the last lost writer's container, or a process of its server, for lack of memory.
        WritersLost: At least two writers were lost within ten minutes. `status.writerLosses` lists them.
    GlobalRole:
      means: The cluster has the role that `spec.global` requests, or one from a later term. Present only in a global database.
      true:
        Primary: This region is the primary.
        Secondary: Another region is the primary. The message notes if the spec has an outdated term.
      false:
        Waiting: The request is pending. The message says what it is waiting for.
        SwitchingOver: Commits are blocked until the other region has received the whole transaction log and takes over, for at most 30 seconds.
        Refused: A cluster that already has a database cannot become a secondary, and no cluster can change its region.
    GlobalReplication:
      means: Replication to all regions is working, as far as this region can tell.
      true:
        Following: This secondary is receiving the primary's transaction log.
        Replicating: All other regions are replicating from this one.
        NoPeers: There is no other region.
      false:
        Seeding: The gateway is copying the primary's page image. The message shows the progress.
        Disconnected: This secondary is not receiving the transaction log. The message names the field and the remedy. Readers serve the data that they have.
        Outdated: The primary was backtracked, or has removed transaction log that this region still needs. The volume will be rebuilt.
        Diverged: This region may have commits that the primary lacks. They are saved as a Snapshot, and the volume is then rebuilt.
        Rebuilding: The pods are being replaced to rebuild the volume.
        PeerBehind: A region is unreachable, is not replicating, or could not accept writes if it took over.
        NoStorage: The storage nodes of this secondary are full, or fewer than four are available.
        CommitsHeld: Commits are blocked, because all other regions lag by more than `spec.global.maxRpo`.
        NoGateway: The gateway pod is not responding.
    KeyAvailable:
      means: The pods can use `spec.kmsKeyId`. Present only for an encrypted cluster.
      true:
        Available: The key works, and nothing in this cluster needs an earlier version of it.
        Rotating: The key has a new version, which has not reached all pods yet. Keep the previous version.
        LogsBehind: The exported logs are not known to have the key ring under the newest key version. Keep the earlier versions until an instance of this release has reached the object store.
        BackupBehind: The backup is not known to have the key ring under the newest key version. Keep the earlier versions.
      false:
        KeyPending: No instance has unwrapped the key ring yet.
        GracePeriod: The KMS refuses the key. Instances keep running, and stop if that lasts 80 s, or 30 s for a `secret://` key.
        KeyRefused: The key is disabled, deleted or replaced, or access to it is denied. The instances stop, and resume when the key is available again.
        KmsUnreachable: The KMS is unreachable, or cannot be called. Running pods continue, and new pods wait.
        RotationFails: The KMS decrypts, but does not generate a new wrapping key. The cluster continues to serve.
        SourceUnreadable: The key ring of the backup that is being restored cannot be read.
        KeyRingLost: The volume's ConfigMap was restored without the key ring, and no storage node that has the key ring is reachable.
    KeyCredentialsCurrent:
      means: Present only while renewals cannot keep the `VAULT_TOKEN` of an encrypted cluster valid.
      false:
        TokenExpiring: The token has a maximum TTL or a parent, or may not renew itself. The database stops when it expires.
    InstanceDisksEncrypted:
      means: The data directories of the instances, which hold unencrypted pages, are on encrypted disks. Present only for an encrypted cluster.
      true:
        Encrypted: Each one is on a Node or a StorageClass that is known to encrypt.
      false:
        NotKnown: Set `spec.instance.scratch` to a class that encrypts, or label the Node or StorageClass `borealis.dev/encrypted=true`.
    PagesAvailable:
      means: Every instance can fetch the pages that it needs.
      true:
        Available: No page fetch is failing.
      false:
        FetchFails: A page is not available from any storage node or from the source. Queries that need it fail.
      unknown:
        NoEvidence: No instance is reachable.
    ReplayRunning:
      means: The readers and the materializer are replaying the committed transactions.
      true:
        Running: No pod reports that its replay fails or makes no progress.
      false:
        ReplayStopped: The message lists the pods and their errors. An affected reader serves no clients and cannot be promoted. The writer resynchronizes the replicas, and rollouts wait.
        ReplayStalled: A pod has transactions to replay, but has made no progress for 7 s. Rollouts wait if this applies to all replicas.
      unknown:
        NoEvidence: No reader or materializer is reachable.
    CopiesEqual:
      means: On MySQL, the readers and the materializer matched the writer at their last comparison. The parameter `borealis_compare_seconds` sets the interval.
      true:
        Equal: The message lists the pods that have been compared.
      false:
        CopiesDiffer: A replica has diverged. The message lists the pods and tables. A failover prefers other readers, and rollouts wait.
      unknown:
        NoEvidence: No instance or materializer is reachable.
        NotCompared: None of the current pods has been compared yet.
    TransactionIdsSufficient:
      means: PostgreSQL is far from [wraparound](../guides/wraparound.md). This and the next nine conditions are present only while they are False. Their message names the [culprit and the remedy](../guides/monitoring.md#dangers).
      false:
        WraparoundNear: The oldest transaction ID or multixact ID has reached `spec.monitoring.thresholds.transactionIdAge`.
        WraparoundImminent: It has also reached an age of 1.8 billion.
        WraparoundStop: PostgreSQL assigns no more IDs, so writes fail.
    ConnectionsSufficient:
      means: Every instance has free connections.
      false:
        ConnectionsNearLimit: An instance has reached `spec.monitoring.thresholds.connectionsPercent`.
        ConnectionsExhausted: It has also reached 98 % of its limit, so new connections may be refused.
        PageTablesLarge: The page tables of an instance's sessions take a quarter of its memory.
        RoleConnectionsNearLimit: A role has reached `spec.monitoring.thresholds.connectionsPercent` of its own limit.
        DatabaseConnectionsNearLimit: A database of PostgreSQL has reached that share of its own limit.
    LockWaitsShort:
      means: No session waits long for a lock.
      false:
        SessionsBlocked: A wait has reached `spec.monitoring.thresholds.lockWait`, or one transaction has blocked other sessions for as long.
    TimeoutsRare:
      means: Few statements fail because of a timeout or a cancellation.
      false:
        StatementsTimeOut: Their share has reached `spec.monitoring.thresholds.timeoutsPercent`, and no single blocker explains them.
    LockTableSufficient:
      means: PostgreSQL's lock table has free entries.
      false:
        LockTableNearlyFull: That of an instance is 80 % full.
    TempFilesSmall:
      means: Temporary files leave room for the pages on each instance's disk.
      false:
        TempFilesLarge: Those of an instance have reached `spec.monitoring.thresholds.tempFiles`.
    HistoryListShort:
      means: MySQL purges old row versions in time.
      false:
        HistoryListLong: An instance has reached `spec.monitoring.thresholds.historyListLength`.
    CleanupUnblocked:
      means: Nothing keeps dead rows from vacuum or purge for long.
      false:
        OldTransaction: An open or prepared transaction has reached `spec.monitoring.thresholds.transactionDuration`, or is 100 million transactions behind.
        SlotStalled: A replication slot has had no consumer and no progress for as long, or is as far behind.
    SequencesSufficient:
      means: All sequences and auto-increment columns have values left.
      false:
        SequenceNearEnd: The listed ones have reached `spec.monitoring.thresholds.sequencePercent`.
    MetricQueriesSucceed:
      means: The last run of each of `spec.monitoring.queries` has succeeded.
      false:
        MetricQueryFails: The message has the query's name and its error. Its metric is absent.
    SlotsHealthy:
      means: All replication slots are usable. Present only while there is a slot, or for an hour after Borealis has dropped one.
      true:
        Healthy: The WAL of every slot is available.
      false:
        SlotNearLimit: The listed slots have reached three quarters of the WAL limit at which they are dropped.
        SlotPluginMissing: The output plugin of the listed slots is no longer allowed. They are kept, but their consumers cannot read them.
        SlotLost: A slot was dropped or invalidated. The message names the slot and the cause.
    DeletionScheduled:
      means: An edit of the spec will [delete data](deletions.md#the-notice-period) unless it is reverted. The message has the time and the remedy. Present for one hour after the edit.
      true:
        ClusterExpires: "`spec.ttl` was added or shortened, or is no longer overridden by `spec.deletionProtection`."
        RetentionReduced: A retention period was reduced, Snapshots were scheduled more often, or a peer region was removed.
    PodsCompatible:
      means: All pods support a common version of the storage protocol.
      true:
        Compatible: All pods can communicate with each other.
        EarlierRelease: All pods can communicate, but the listed ones run an earlier release.
      false:
        RestartNeeded: Some pods are too old to communicate with new ones. The message gives the command that restarts them.
        OperatorOutdated: Some pods run a later release than the operator. Upgrade the chart.
      unknown:
        NoEvidence: No instance or storage node is reachable.
    StorageHealthy:
      means: All six members of the volume are current, and have their pages.
      true:
        AllCurrent: All six members are current.
        SomeSlow: All six members are current, but some respond slowly to the writer.
      false:
        Formatting: A new cluster is waiting for its six disks.
        Degraded: Four or five members are current. Commits continue.
        NoWriteQuorum: Fewer than four members are current. Commits are blocked.
        PagesMissing: A storage node is still fetching pages from the others. Do not remove any disk.
        ConfigurationUnknown: A pod has a newer membership configuration than the volume's ConfigMap.
      unknown:
        Synchronizing: Members have been catching up for less than 10 seconds, as they do in every election.
    ThreeZones:
      means: The volume is spread over three real zones.
      true:
        Placed: Each zone has two members.
      false:
        Development: The cluster has the development profile, and so only one copy of its data, or it is still growing to six.
        StandIns: Kubernetes nodes are used in place of zones, so the loss of a zone may stop commits. The message gives the reason.
    MasterUserSecretReady:
      means: Applications can log in with the Secret in `status.masterUserSecret`. While this is False, the last valid password stays in effect.
      true:
        Ready: The Secret has everything that a client needs.
      false:
        PasswordDiffers: The database has a [password from another region](../guides/global.md#passwords-and-keys) that the Secret lacks.
        Making: The operator is creating the Secret.
        SecretMissing: The Secret named in `spec.masterUserSecret` does not exist.
        KeyMissing: The Secret has no key `password`.
        PasswordNotText: The password is not valid UTF-8.
        PasswordUnfit: The password contains a line break or a NUL character.
        PasswordTooShort: The message gives the minimum length.
        PasswordTooLong: The message gives the maximum length.
        NoAccess: Logging in with the Secret fails, and the writer cannot repair it. For example, its database was dropped.
      unknown:
        NoEvidence: No writer has applied the password yet. In a secondary, no reader has checked it.
    ParametersApplied:
      means: Every instance runs with `spec.parameters`, `spec.monitoring` and `spec.publicStatements`.
      true:
        Applied: All parameters are in effect.
      false:
        Pending: Some instances have not applied them yet.
        RestartPending: A parameter requires a restart, which is pending or in progress.
        ParameterRefused: The engine rejects a name or a value. The parameter keeps its last accepted value, and the other parameters are in effect.
        ParameterHeld: The change would drop a replication slot, so the parameter keeps its value while the slot exists. The other parameters are in effect.
        ParameterIgnored: The parameter exists only in RDS or Aurora, or another setting takes precedence. The other parameters are in effect.
        EarlierRelease: The listed instances ignore `spec.monitoring` or `spec.publicStatements` until they are upgraded. The parameters are in effect.
        ParameterReserved: The parameter is [reserved by Borealis](parameters.md).
      unknown:
        NoEvidence: No instance is reachable.
    LoginsReady:
      means: Every instance enforces `spec.iam` and `spec.tls.required`. Present only with `spec.enableIAMDatabaseAuthentication` or `spec.tls.required`.
      true:
        Ready: All instances enforce these settings. The message names the audience for tokens.
      false:
        Pending: An instance has not applied the last change yet, or is fetching the issuer's keys.
        MappingInvalid: The message names the invalid entry or field of `spec.iam`. The other entries are in effect.
        SecretUnusable: The Secret named in an `accessKeySecret` is missing, or has no usable key. The other entries are in effect.
        KeysUnknown: The operator cannot read the API server's keys for ServiceAccount tokens. The instances keep the keys that they have.
        CheckFailing: An instance cannot reach the OIDC issuer or STS, a mapped role cannot log in, or PostgreSQL was built without LDAP.
        EarlierRelease: The listed pods accept no tokens, and accept clients without TLS. Delete them one at a time.
    DeclaredObjectsPresent:
      means: Present only while the database of a Database or the role of a DatabaseRole has [vanished](../guides/databases.md#renamed-or-dropped-with-sql).
      false:
        Vanished: It was renamed or dropped with SQL. The message names the object and the way back.
    ExtensionsReady:
      means: The extensions in `spec.extensions` are available. Present only with that field.
      true:
        Ready: All extensions are available.
      false:
        Pending: The writer is creating them.
        ExtensionRefused: The message names the extension, the database and the cause.
      unknown:
        Secondary: A secondary region has the extensions of its primary. The field applies when it takes over.
    SwitchoverReady:
      means: Present only while a switchover is pending. The writer continues to serve in the meantime.
      false:
        CatchingUp: The candidate readers lag, or are still fetching the writer's hot pages.
        NoSuccessor: No reader is ready for promotion, or the one in `spec.failover.to` is not.
        OpenTransactions: Transactions through the proxy did not finish within a second. The message names the role and the database. After 5 minutes, they are terminated.
        Waiting: Something else must finish first. The message names it.
        EpochAhead: "`spec.failover.epoch` is higher than `status.epoch`. Correct or remove it, or else the future writer of that epoch will switch over."
    ProxyReady:
      means: Clients can connect through the proxy. Present only with `spec.proxy.enabled`.
      true:
        Ready: Both pods accept connections. The message lists old pods that are still serving their remaining clients.
        Degraded: Only one pod accepts connections.
      false:
        Secondary: A secondary region runs no proxy pods, so connections are refused.
        NoWriter: Clients wait at the proxy until there is a writer.
        Creating: Its Service or its Secret does not exist yet.
        NoPodReady: No pod has logged in to a writer yet, or no pod is responding.
        LoginFailed: The writer rejects the proxy's login. The message gives the reason.
    ReadersCurrent:
      means: No reader lags by more than `spec.maxReaderLag`. Present only with that field.
      true:
        Current: No reader is excluded from the reader endpoint because of its lag.
      false:
        ReadersLagging: The listed readers are excluded from the reader endpoint until they have caught up.
      unknown:
        NoEvidence: No instance is reachable.
    CustomEndpointsReady:
      means: Every endpoint in `spec.customEndpoints` accepts connections. Present only with that field.
      true:
        Ready: Every endpoint points to at least one instance.
      false:
        Creating: A new endpoint is waiting for its Service, for a certificate with its name, or for its first member.
        NoMembers: The listed endpoints have no available member, so they refuse connections.
        UnknownMember: A name in `staticMembers` is not a DBInstance of the cluster. The other members continue to serve.
      unknown:
        NoEvidence: No instance is reachable.
    CollationsCurrent:
      means: Present only while a collation is outdated.
      false:
        VersionMismatch: The engine image has different collation libraries than those that built the indexes, so the indexes may miss rows.
    EngineVersionCurrent:
      means: Present only while the upgrade to `spec.engineVersion` will not happen without a new request.
      false:
        UpgradeFailed: The database is unchanged. The message names a cause, and `status.upgrade.obstacles` lists all of them.
        UpgradeDeclined: The upgrade was undone, so it is not repeated.
    TablesHaveKeys:
      means: On MySQL, present only while a table has no primary key.
      false:
        PrimaryKeyMissing: The message lists up to 20 tables. Replaying their changes is slow, and some statements on them stop replay.
    UpgradeHealthy:
      means: Present only while a pod fails to start with a new engine image.
      false:
        UpgradeStalled: No further pods are restarted. The message names the pod, and the image to roll back to.
    InstancesUpToDate:
      means: Every instance pod matches the spec.
      true:
        UpToDate: No pod needs a restart.
      false:
        RollingOut: The listed pods are being restarted one at a time, with the writer last.
        Scheduled: The listed pods are waiting for the maintenance window.
        Waiting: The rollout is paused. The message says what it is waiting for.
    InstancesRenewed:
      means: Present only while MySQL instances need a restart to free their spilled pages and their old page image.
      false:
        Renewing: The listed pods are being restarted one at a time, with the writer last.
        Scheduled: The renewal begins at the time in the message. No action is required.
        Waiting: The renewal is paused. The message says what it is waiting for.
    StorageUpToDate:
      means: Every storage pod matches `spec.storage`.
      true:
        UpToDate: No pod needs a restart.
      false:
        RollingOut: The listed pods are being restarted one at a time.
        Scheduled: The listed pods are waiting for the maintenance window.
        Waiting: The rollout is paused. The message says what it is waiting for.
    PodsRunning:
      means: All pods of the cluster are running. Otherwise, the message quotes the scheduler or the kubelet, and gives a remedy.
      true:
        AllRunning: No pod is blocked from starting.
      false:
        ImagePullFailed: A node cannot pull the engine image.
        CrashLooping: A container exits repeatedly.
        NotStarting: A container does not start for another reason.
        ClaimPending: A claim is not bound to a volume.
        Unschedulable: A pod cannot be scheduled on any Kubernetes node.
    DisruptionBudgetsReady:
      means: The cluster's PodDisruptionBudgets protect it from drains.
      true:
        EvictionsAllowed: One storage pod and one instance may be evicted.
        EvictionsWait: A drain has to wait. The message gives the reason.
      false:
        Creating: The operator is creating a budget.
        Forbidden: The operator has no permission to manage budgets. Upgrade the chart.
        OtherBudget: One of your own budgets selects the same pods, so the operator keeps none for them.
    TasksRunning:
      means: The background tasks of all pods are running, and the instances have their native libraries.
      true:
        Running: No pod reports a fault.
      false:
        TaskFailed: A task has exited, hangs or fails repeatedly. The message names the pod, the task and the cause.
        Suspended: The writer has failed repeatedly, so it postpones the tasks that it does not need in order to serve. The message has the last error.
        LibrariesMissing: An instance is running without a native library. The message names the pod and the library. Use the engine image of this release.
      unknown:
        NoEvidence: No instance or storage node is reachable.
    CacheSufficient:
      means: Each instance has at least the smallest disk, and can spill changed pages to the storage nodes. It is absent while no instance runs.
      true:
        Sufficient: No instance reports a problem.
      false:
        SpillRefused: An instance has reached its spill limit, or the storage nodes have no space for spilled pages. Statements that go on enlarging tables or temporary files fail.
        SpillNearLimit: An instance has spilled 80 % of its limit. End the statement that writes most, or raise `spec.storage.spillLimit`.
        FileSystemUnsupported: The file system of an instance's disk does not free evicted pages, as on btrfs or under gVisor. The instance works until its disk is full.
        DiskTooSmall: An instance has less than 512 MiB of disk space. The message says whether its volume, its Kubernetes node or a limit is the cause.
    WritesUnthrottled:
      means: The writer slows no session down for the materializer. It is absent while there is no writer.
      true:
        Unthrottled: No session has paused in the last 15 seconds.
        BackPressureOff: The field `spec.storage.backPressure` is false.
      false:
        MaterializerBehind: The materializer is far behind, so the sessions that write most are slowed down. This is normal during a bulk load.
    StorageSpace:
      means: The storage nodes have free space.
      true:
        Enough: Every storage node is less than 85 % full.
      false:
        CannotGrow: A storage node is 80 % full, and the volume cannot grow.
        ExpansionFails: Kubernetes fails to expand a claim.
        NearlyFull: A storage node is 85 % full.
        Full: The database is read-only. Fewer than four members are below 95 %, or the writer has stopped writing in anticipation of that.
      unknown:
        NoEvidence: No storage node is reachable.
    LogTrimmed:
      means: The volume removes the transaction log that page images have superseded.
      true:
        Trimmed: Old transaction log is being removed.
      false:
        LogHeld: Something, such as a Snapshot, has retained a large amount of old transaction log for an hour or more. The message names it.
        NoImages: A page image is overdue, so all transaction log since the last one is retained.
        ImagesFail: The materializer fails to make a page image.
      unknown:
        NoEvidence: No storage node is reachable.
    BackupReady:
      means: Commits are reaching the object store without delay. Present only with `spec.backup`.
      true:
        BackedUp: The backup is current.
      false:
        BackupPending: The initial backup is in progress.
        BackupStalled: The initial backup is making no progress.
        BackupSecretMissing: The Secret named in `spec.backup.secret` does not exist.
        BackupFailed: The object store is unreachable or rejects requests. The backup resumes automatically.
        BackupLate: Recent commits are not in the object store.
        BackupClockWrong: The backup's latest time is in the future according to the operator's clock.
    BackupVerified:
      means: The last scheduled restore passed. Present only with `spec.backup.verifySchedule`.
      true:
        Verified: The backup was restored, and the check of its tables and indexes found no corruption.
      false:
        VerificationPending: The first verification has not finished.
        VerificationOverdue: A scheduled verification has not finished in time.
        VerificationFailed: The message gives the error.
    CertificatesReady:
      means: Certificates are renewed in time, the pods have loaded them, and `spec.tls.serverSecret` is usable.
      true:
        Renewing: Each certificate is renewed after half of its lifetime.
        RollingOver: A new CA is about to take over. The message says when, or which pods it is waiting for.
        EarlierRelease: Some pods cannot reload certificates, so all certificates are valid for ten years until those pods are replaced.
      false:
        SecretMissing: The Secret that `spec.tls.serverSecret` names does not exist.
        SecretInvalid: That Secret has no PEM data, an invalid chain, a weak key, or a certificate that is not valid for servers.
        KeyMismatch: Its private key does not match its first certificate.
        KeyEncrypted: Its key has a passphrase.
        CertificateExpired: Its certificate, or one in the chain, has expired.
        CertificateNotYetValid: Its certificate, or one in the chain, is not valid yet.
        RenewalOverdue: A certificate has less than a sixth of its lifetime left.
        NotLoaded: Reachable pods have not loaded a renewed Secret after several minutes.
        RestartNeeded: A Secret has changed, and pods of an earlier release read it only at startup.
    CertificateAuthority:
      means: Present only while the key of the cluster's CA is lost.
      false:
        Missing: The operator cannot issue certificates until a new CA has taken over. The message describes the next steps.
    AuditReady:
      means: Every instance writes the audit log, and its records reach the object store. Present only with `spec.audit`.
      true:
        Exported: The message names the object store and the retention period.
      false:
        RestartPending: Some instances are still running with the previous spec.
        NotInForce: An instance lacks pgaudit, or runs an earlier release.
        NoStore: Neither `spec.logStore` nor `spec.backup` is set.
        StoreFailed: The object store is unreachable or rejects requests. The records are buffered in memory.
        RecordsDropped: The buffer has overflowed within the last hour, so the audit log has a gap.
        ExportPending: An instance is unreachable, or has not written to the object store yet.
    LogsExported:
      means: The server log of every instance reaches the object store. Present only with `spec.serverLogExport`.
      true:
        Exported: The message names the object store and the retention period.
      false:
        RestartPending: Some instances are still running with the previous spec.
        NotInForce: An instance runs an earlier release.
        NoStore: Neither `spec.logStore` nor `spec.backup` is set.
        StoreFailed: The object store is unreachable or rejects requests. The messages are buffered in memory.
        RecordsDropped: The buffer has overflowed within the last hour, so the exported log has a gap.
        ExportPending: An instance is unreachable, or has not written to the object store yet.
    AutoscalingActive:
      means: The HorizontalPodAutoscaler controls the number of readers. Present only with `spec.readerAutoscaling`. If the autoscaler fails, its own reason is shown.
      true:
        Active: It keeps the number of readers within the limits.
        TooManyReaders: The load requires more than `maxReaders` readers.
      false:
        Creating: The operator is creating the autoscaler.
        Waiting: Kubernetes has not processed the autoscaler yet.
        FailedGetResourceMetric: The autoscaler cannot read the CPU metrics. Install metrics-server.
        FailedGetPodsMetric: The autoscaler cannot read the metric for `targetConnections`. Install Prometheus and an adapter.
    StorageReplacement:
      means: Present only while a member is replaced, or a development cluster grows to six copies.
      true:
        Growing: Storage nodes are added one after the other. The message says what the next step waits for.
        Joining: The new member is catching up. The message shows the progress.
    SnapshotsExist:
      means: Present only while a deletion waits for Snapshots.
      true:
        SnapshotsExist: Retained Snapshots depend on the volume. The database continues to serve in the meantime.
    OnlyCopy:
      means: Present only while the deletion of a cluster with a backup or with other regions waits for its replicas.
      true:
        OnlyCopy: Only the writer has every commit. The database continues to serve until the replicas are resynchronized.
    ClonesExist:
      means: Present only while a deletion waits for clones.
      true:
        ClonesExist: Clones still read pages of this volume.
    ReplicationIncomplete:
      means: Present only during the deletion of a cluster with `spec.global.peers`. While it is True, the disks and the gateway are kept.
      true:
        SecondaryBehind: A secondary has not confirmed the last commits of this primary. The message says how to end the wait.
        SwitchingOver: A switchover between regions is in progress.
        CatchingUp: This secondary has a backup, and waits for the commits of the primary. It gives up if the primary is unreachable for 90 s, and after 15 minutes unless the primary is being deleted too.
        NotifyingPeers: The gateway announces the deletion to the other regions, for 10 s at most, or for 60 s in a stopped secondary.
      false:
        ReplicationComplete: No other region needs this cluster.
        NotCaughtUp: This secondary is removed without the last commits of its primary, whose disks still have them.
    BackupIncomplete:
      means: Present only during the deletion of a cluster with a backup. While it is True, the disks are kept.
      true:
        Copying: The materializer is copying the last commits.
        BackupHeldUp: The last commits cannot be copied. The message gives the cause, and the annotation that ends the wait.
      false:
        BackupComplete: The object store has every commit.
    Reconciled:
      means: The operator's last reconciliation completed all pending work. After an unexpected error, the reason is the name of that error.
      true:
        Done: The reconciliation succeeded.
      false:
        ConfigInvalid: A field is invalid. A running cluster continues without it, and no changes are rolled out.
        SourceMissing: The object that `spec.source` names does not exist, or does not exist yet.
        StateBroken: As for `Ready`.
        NameTaken: As for `Ready`.
        AdoptionPending: As for `Ready`.
        KubeError: The Kubernetes API rejected a request, for example because of a quota or an admission policy.
        KubeDown: The Kubernetes API did not respond.
        NotFound: An object disappeared during the reconciliation.
        Conflict: Another client modified an object first.
        AlreadyExists: An object that the operator tried to create already exists.
        AgentError: A pod failed to carry out a request from the operator.
        AgentDown: A pod did not respond.
        AgentRefused: A pod refused a request.
        AgentOutdated: A pod runs an earlier release that does not support the request.
        OperatorError: Any other anticipated error.
        WaitingForNode: A deletion is waiting for a pod whose Kubernetes node is not ready. This is also a Warning event.
        WaitingForPod: A deletion is waiting for a pod that does not terminate. This is also a Warning event.
        WaitingForClaim: A deletion is waiting for a claim to be removed. This is also a Warning event.
    Stalled:
      means: Present only while the spec is invalid, so that Flux and Helm report a failure.
      true:
        ConfigInvalid: The message names the field and the remedy.
  DBInstance:
    Ready:
      means: The instance accepts connections. An error in its spec is reported as the reason even while the status is True.
      true:
        Available: The message names the pod and its role.
      false:
        Starting: The pod is being created, is attaching to the volume, or is catching up.
        Unschedulable: The pod cannot be scheduled on any Kubernetes node in its zone.
        NotResponding: The pod is not responding to the operator.
        CutOff: The reader cannot reach any storage node, and is missing commits. It has been removed from the reader endpoint.
        ReplayStopped: The reader cannot apply a transaction from the binlog. It has been removed from the reader endpoint.
        LimitExceeded: The cluster already has 16 instances.
        UnknownClass: The operator has no such instance class.
        ConfigInvalid: A field is invalid. The message names the field and the remedy.
        ClusterMissing: There is no DBCluster of that name.
        Deleting: The cluster is being deleted.
        Stopped: The cluster is stopped.
      unknown:
        NoEvidence: The operator has not written a status yet.
    Stalled:
      means: Present only while the spec is invalid, so that Flux and Helm report a failure.
      true:
        ConfigInvalid: The message names the field and the remedy.
    NameReserved:
      means: Present only on a DBInstance that you have created with a name of the form `<cluster>-instance-<n>`.
      true:
        GeneratedForm: The operator uses such names for its own instances.
  Snapshot:
    Ready:
      means: The Snapshot has been taken, and its position is final.
      true:
        Available: A new cluster can be restored from it.
      false:
        NoWriter: It will be taken as soon as there is a writer.
        ClusterStopped: It will be taken after its DBCluster has been started.
        Unconfirmed: Fewer than three storage nodes confirm the writer.
        Pinning: Fewer than four members have recorded its pin.
        Replaying: No reader or materializer has replayed up to its position yet, or one of them has diverged.
        ClusterMissing: It will be taken when a DBCluster with that name exists.
        NotRestored: It was taken after the restored disks of its cluster were copied, and no backup has it.
        ClusterDeleted: Its cluster is being deleted, so it has failed.
      unknown:
        NoEvidence: The operator has not written a status yet.
    Stored:
      means: The Snapshot is in the object store. Present only if its cluster has `spec.backup`.
      true:
        Stored: It survives the deletion of its cluster.
      false:
        Copying: It is not in the object store yet.
        BeforeBackup: It is older than the backup, so it exists only on the volume.
        ObjectsMissing: It was stored, but objects that it needs are now missing.
      unknown:
        EarlierKeyVersion: The KMS key was rotated, and the Snapshot's backup is not known to use the new version.
    Restorable:
      means: Deprecated. It repeats `status.restorable`.
      true:
        Available: A new cluster can be restored from it.
      false:
        NotAvailable: It has not been taken.
        ObjectsMissing: It existed only in the object store. See `Stored`.
      unknown:
        EarlierKeyVersion: It exists only in the object store. See `Stored`.
  Backtrack:
    Complete:
      means: The database has been rewound to the target.
      true:
        Completed: The message gives the position before the backtrack.
      false:
        Pending: It is waiting for another operation, or for a writer.
        Applying: The writer is recovering the database to the target.
        Failed: Nothing was changed. The message gives the reason.
        Interrupted: The deletion of the cluster interrupted it. It may have taken effect.
    Reconciling:
      means: Present until the Backtrack ends, so that Flux and Helm wait for it.
      true:
        Pending: Condition `Complete` shows the progress.
    Stalled:
      means: Present after a failure, so that Flux and Helm report it.
      true:
        Failed: The message gives the reason.
  Database:
    Ready:
      means: The database is as specified.
      true:
        Applied: The writer has confirmed it. Once a minute, the writer reverts changes that were made with SQL.
        Secondary: The cluster is a secondary region, and has what its primary has. The spec applies once it takes over.
      false:
        Pending: The writer has not applied this spec yet.
        Refused: The database server rejects a part of it. The message names the field and the remedy.
        ConfigInvalid: The spec is invalid. The message names the field and the remedy.
        Renamed: The database was renamed with SQL, and is not recreated. The message has the statement that undoes it.
        Dropped: The database was dropped with SQL, and is not recreated. The message has the commands that restore it.
        Rewound: The database of an object with `spec.adopt` is missing after a backtrack. It is not created, because it may have another name.
        NameTaken: An older Database manages the same database.
        DropScheduled: The object was deleted. The message says when the database is dropped.
        ClusterNotFound: The DBCluster does not exist.
      unknown:
        NoEvidence: The cluster has no writer.
        Stopped: The cluster is stopped.
    Stalled:
      means: Present only while the spec is invalid, so that Flux and Helm report a failure.
      true:
        ConfigInvalid: The message names the field and the remedy.
  DatabaseRole:
    Ready:
      means: The role is as specified.
      true:
        Applied: The writer has confirmed it. Once a minute, the writer reverts changes that were made with SQL.
        Secondary: The cluster is a secondary region, and has what its primary has. The spec applies once it takes over.
      false:
        Pending: The writer has not applied this spec yet.
        Refused: The database server rejects a part of it. The message names the field and the remedy.
        ConfigInvalid: The spec is invalid. The message names the field and the remedy.
        Renamed: The role was renamed with SQL, and is not recreated. The message has the statement that undoes it.
        Rewound: As for a Database.
        NameTaken: An older DatabaseRole manages the same role, or another Secret has the name of its Secret.
        DropScheduled: The object was deleted. The message says when the role is dropped.
        PasswordUnusable: The password cannot be read or used. The last valid password stays in effect.
        ClusterNotFound: The DBCluster does not exist.
      unknown:
        NoEvidence: The cluster has no writer.
        Stopped: The cluster is stopped.
    Stalled:
      means: Present only while the spec is invalid, so that Flux and Helm report a failure.
      true:
        ConfigInvalid: The message names the field and the remedy.

events:
  Normal:
    WriterElected: The cluster has its first writer.
    KeyRingCreated: The data keys of an encrypted volume have been created.
    KeyRotated: The data keys are wrapped under a new version of `spec.kmsKeyId`.
    FailoverCompleted: A new writer serves in a new epoch.
    FailoverCancelled: The writer that appeared to be lost is still writing.
    SwitchoverStarted: A switchover has started, on request, for a rollout, or because the writer's pod is being deleted.
    RolloutStarted: Instance pods differ from the spec.
    RenewalScheduled: MySQL instances will be restarted to free their spilled pages and their old page image.
    RenewalStarted: Those restarts have begun.
    RenewalCompleted: No instance waits for its renewal any longer.
    RolloutCompleted: All instance pods match the spec.
    InstanceRestarting: A rollout deleted an instance's pod.
    InstanceReplaced: A lost instance pod was deleted, and is being replaced.
    InstanceRemoved: An instance pod was deleted, and is not replaced.
    StorageRestarting: A rollout deleted a storage pod.
    MaintenanceApplied: The requested restarts are complete.
    ImageWithdrawn: A pod that failed with an engine image is being replaced, because the chart now names another image.
    ClusterStopping: The pods are shutting down because of `spec.stopped`.
    ClusterStopped: Condition `Stopped` became True.
    ClusterStarting: The pods of a stopped cluster are being recreated.
    ClusterStarted: A cluster that was stopped has a writer again.
    ClusterPaused: A serverless cluster has paused.
    ClusterDeepPause: The storage nodes of a paused cluster stop.
    ClusterResuming: A paused cluster resumes. The message says why.
    ClusterResumed: A cluster that was paused has a writer again.
    ClusterExpired: "`spec.ttl` has run out, and the operator deletes the cluster."
    RetentionApplied: A reduced retention has taken effect, after its notice period or on request.
    AdditionStarted: A storage node is added to a cluster that grows to six copies.
    AdditionCompleted: That storage node has become a member.
    StorageWhole: Condition `StorageHealthy` became True.
    ReplacementCompleted: A new member has replaced an old one.
    ClaimsEnlarged: The operator has requested an expansion of the claims.
    PageNodeAdded: A page node was added. The event is a Warning if the node replaces a lost one.
    PageNodeRemoved: A page node was removed.
    MaterializerReplaced: The materializer pod has exited, was unresponsive, or differs from the spec.
    GatewayReplaced: The gateway pod has exited, was unresponsive, or differs from the spec.
    GlobalSwitchoverStarted: The writer is stopping, so that another region can take over.
    GlobalSwitchoverCompleted: The target region has received the whole transaction log, and is now the primary.
    GlobalSwitchoverCancelled: A later request cancelled the switchover, and this region accepts writes again.
    PrimaryRegionConfirmed: A new term names the region that is already the primary.
    PrimaryRegionChanged: Another region has reported a primary with a later term.
    ProxyPodDraining: An outdated proxy pod has been replaced. It leaves the Service, and serves its remaining clients for at most an hour.
    ProxyPodDeleted: A proxy pod has drained, has exited, was unresponsive, or is outdated and not serving.
    AuthorityPublished: All pods trust a new CA. The message says when it starts signing, and clients must trust it by then.
    AuthorityReplaced: The new CA signs all certificates.
    BacktrackStarted: The operator has requested a backtrack from the writer, or from an instance whose replay has stopped.
    BacktrackCompleted: The database has been rewound to the Backtrack's target.
    MajorUpgradeStarted: The rehearsal has passed, and the writer is about to stop. The message has the expected downtime.
    MajorUpgradeCompleted: The new version is serving, and its statistics have been collected.
    EngineVersionChanged: The major version of the volume has changed, so the instances are being replaced.
    SnapshotScheduled: A Snapshot was created according to `spec.backup.snapshotSchedule`.
    SnapshotExpired: A Snapshot was deleted according to `spec.backup.snapshotRetention`.
    VolumeAdopted: The DBCluster has adopted the volume of an earlier one.
  Warning:
    DeletionScheduled: Condition `DeletionScheduled` has appeared, or its message has changed.
    DeclaredObjectVanished: A Database or a DatabaseRole reports `Renamed`, `Dropped` or `Rewound`. The message names the way back.
    FailoverStarted: The writer has been lost. The message names the candidate, or what the election is waiting for.
    MaterializerReduced: No Kubernetes node takes the materializer, so a smaller one stands in.
    LoadBalancerReplaced: A load balancer is recreated with another address, to make it internal or to change its class.
    StorageDegraded: Condition `StorageHealthy` became False.
    ReplacementStarted: A new member is joining to replace one that is lost, unreachable or slow.
    ReplacementGivenUp: The replacement was abandoned. The message gives the reason.
    BacktrackFailed: A Backtrack failed. The message says why.
    MajorUpgradeInterrupted: A cut-over was interrupted before it committed. The old version is serving, and the upgrade starts again.
    MajorUpgradeFailed: The upgrade was abandoned, and the database is unchanged. The message gives the reason.
    SnapshotGivenUp: A scheduled Snapshot did not reach the object store, and is deleted.
    FinalReplicationSkipped: A region is removed although a secondary may lack the last commits.
    FinalBackupSkipped: The cluster is removed although its backup may lack the last commits.
    GlobalSwitchoverAbandoned: The target region did not receive the end of the transaction log in time, or is being stopped or deleted. This region accepts writes again.
    GlobalFailover: This region takes over without waiting for the primary.
    GlobalFailoverRefused: This region has no copy of the database yet. The request is discarded, so that it cannot take effect later.
    VolumeRebuilt: The volume of a secondary is being rebuilt. The message gives the reason, and names the Snapshot of any commits that only this region had.
    ResyncRequested: Replay has stopped or a replica has diverged, so the writer was asked to store its own files as the next page image.
    LabelsRestored: Labels that were missing from objects of the cluster have been restored.
    VolumeRestored: The database continues from restored disks. The message gives their last LSN, and the backup that may have later commits.
    VolumeConfigRebuilt: The volume's ConfigMap was lost, and is rebuilt from the storage nodes.

# Words of Kubernetes that the operator reads, and never writes as a reason
foreign: [
  AbleToScale, ScalingActive, ScalingLimited, ContainerCreating, PodInitializing, ErrImageNeverPull, ErrImagePull,
  ImageInspectError, ImagePullBackOff, InvalidImageName,
]
# Reasons that the operator computes, so that they are no word of its source
computed: [Applying, Completed]
