# All that Borealis deletes. tests/test_repository_deletions.py fails if the source has a function that deletes and is
# not named here. `fields` are those of a DBCluster whose edit gives an hour's notice.
deletions:
  Clusters and disks:
    - action: The cluster and its disks
      cause: Deleting the DBCluster or its namespace, or `borealis delete`
      safeguard: "`spec.deletionProtection`. A [deletion](../guides/delete.md) waits for the backup, secondary regions, retained Snapshots and clones"
      source:
        - manage/operations/deletion.py:begin_deletion
        - operator/plan/cluster/removal.py:_deletions
    - action: The cluster and its disks, when `spec.ttl` has run out
      cause: Adding or shortening `spec.ttl`, or clearing `spec.deletionProtection` beside it
      safeguard: The notice period, and then those of a deletion
      fields: [spec.ttl]
      source: [operator/plan/cluster/expiry.py:expiry_steps]
    - action: A [temporary clone](../guides/mistakes.md#the-temporary-clone)
      cause: Its command ends, it is not used for two minutes, or its source is deleted, stopped or rebuilt
      safeguard: Only a copy is deleted. `spec.temporaryCloneOf` cannot be added to an existing cluster
      source:
        - manage/operations/past/temporary_clone.py:delete_clone
        - operator/plan/cluster/temporary_clones.py:_delete
    - action: The disk of a replaced storage node
      cause: The node is lost, or unreachable for `spec.storage.replacementDelay`
      safeguard: Its successor has become a member of the volume. Only a copy is deleted
      source: [operator/plan/storage/membership.py:clear_up]
    - action: The pages that a replica has spilled to the storage nodes
      cause: The instance releases them or ends, it has been unreachable for 15 minutes, or the WAL or a page image needs their space
      safeguard: They are derived from the WAL. An instance that still needs them restarts, and no commit is lost
      source:
        - engine/storage/disk/spill.py:_remove
        - engine/storage/disk/spill.py:remove_private_blobs
    - action: The pages that the writer has spilled to the storage nodes
      cause: The writer releases them, its data directory is gone, or a later writer has written WAL
      safeguard: Neither a lack of space nor an unreachable writer deletes their last copy, because [replay may have stopped](../guides/recovery.md)
      source: [engine/storage/disk/spill.py:_remove]
    - action: The oldest part of the [performance history](../guides/load.md)
      cause: It is older than 24 hours, or the history exceeds 32 MiB on a storage node
      safeguard: It has no rows of the database
      source: [engine/storage/disk/insights.py:_remove]
    - action: The disk of a page node
      cause: Lowering or removing `spec.storage.maxNodesPerZone`, or draining its claim
      safeguard: The other storage nodes have all its pages. Only a copy is deleted
      source: [operator/plan/storage/growth_steps.py:_remove_page_nodes]
    - action: The content of a secondary region's volume
      cause: The region has diverged after a failover with `spec.global.allowDataLossInTerm`, or the primary no longer has the WAL that it needs
      safeguard: A Snapshot first preserves the commits that the primary lacks. Its Snapshots are kept, and its backtrack window starts again
      source: [engine/storage/disk/rebuild.py:rebuild_if_due]
  Databases and roles:
    - action: A declared database or role
      cause: Deleting its Database or DatabaseRole while `spec.deletionPolicy` is `Delete`
      safeguard: The drop [waits 20 seconds](../guides/databases.md#deleting-and-renaming-objects), and is cancelled if another object declares the name. No edit of the object drops anything
      source:
        - engine/engines/mysql/sql/declared.py:drop_database
        - engine/engines/mysql/sql/declared.py:drop_role
        - engine/engines/postgres/sql/declared/databases.py:drop_database
        - engine/engines/postgres/sql/declared/roles.py:drop_role
    - action: The Secret of a DatabaseRole
      cause: Deleting the DatabaseRole
      safeguard: A retained role keeps its password
      source: [operator/plan/access/declared/steps.py:_delete_unused_secrets]
    - action: The role with which the proxy looks up passwords
      cause: Disabling `spec.proxy`
      safeguard: It owns no data, and is recreated with the proxy
      source: [engine/engines/postgres/sql/proxy_role.py:_drop]
    - action: A MySQL database that an import is about to fill
      cause: "`borealis import`"
      safeguard: The database is empty, or is left from an interrupted attempt of the import
      source:
        - manage/importing/mysql/dump_loader.py:_take_database
        - manage/importing/mysql/steps.py:_copy_schema
  Replication:
    - action: A logical replication slot
      cause: It retains more WAL than `max_slot_wal_keep_size`, or than the volume has space for
      safeguard: Condition `SlotsHealthy` warns at three quarters of the limit. An edit of `wal_level`, `max_replication_slots` or that limit [waits](../guides/replication.md#changes-that-would-drop-a-slot) while it would drop a slot
      source: [engine/engines/postgres/slots/watch.py:_drop]
    - action: Logical replication slots that a new writer cannot keep
      cause: Its parameters do not allow them, and the operator does not know of the slots, as when it adopts a volume whose configuration does not record them
      safeguard: Such an edit waits, also across an adoption. To adopt [such an older volume](../guides/upgrade.md#from-030), keep the earlier `spec.parameters`. A backtrack or a regional failover [invalidates slots](../guides/replication.md#after-a-change-of-writer)
      source:
        - engine/engines/postgres/slots/lasting.py:adopt
        - engine/engines/postgres/slots/lasting.py:rewrite
    - action: The slot, subscription and temporary role of an import
      cause: "`borealis import`, when it finishes or is aborted"
      safeguard: The import has created them itself
      source:
        - manage/importing/postgres/scaffold.py:render_removal
        - manage/importing/postgres/subscription.py:unpublish
        - manage/importing/postgres/subscription.py:unsubscribe
    - action: Retained binlog
      cause: Its age, or a nearly full volume. Lowering or removing `spec.binlogRetention`
      safeguard: The notice period
      fields: [spec.binlogRetention]
      source: [engine/engines/mysql/log/purge.py:_purge_binlog]
    - action: The WAL that a secondary region has not received
      cause: It exceeds a quarter of a claim. Removing or renaming the region in `spec.global.peers`, or removing `spec.global`
      safeguard: The notice period. The region loses its access immediately. If it returns later, it may be rebuilt
      fields: [spec.global.peers]
      source: [operator/plan/storage/regions/role.py:peer_pins]
  History and Snapshots:
    - action: The history of the backtrack window, and the commits that a backtrack has undone
      cause: Their age, or a nearly full volume. Lowering or removing `spec.backtrackWindow`. Deleting a Backtrack releases the commits that it has undone
      safeguard: The notice period
      fields: [spec.backtrackWindow]
      source:
        - operator/plan/storage/window.py:window_pins
        - operator/plan/storage/window.py:undo_pins
        - engine/storage/disk/journal_file.py:remove_below
        - engine/storage/disk/blobs.py:drop
    - action: The data of the previous major version
      cause: 24 hours have passed since the upgrade, or `spec.backtrackWindow` if that is longer. A nearly full volume
      safeguard: The notice period, if the window is lowered
      source: [operator/plan/storage/window.py:version_pins]
    - action: A Snapshot, on the volume and in the backup
      cause: Deleting the Snapshot, or `borealis snapshot delete`
      safeguard: The backup keeps it while a cluster is being restored from it, and if the whole namespace is deleted
      source:
        - manage/operations/snapshots.py:delete_snapshot
        - operator/plan/storage/pins.py:_find_pins
        - operator/plan/storage/snapshot_images.py:_list_waiting
        - engine/offsite/backup/store/holds.py:release_holds
    - action: "A Snapshot with `deletionPolicy: Delete`"
      cause: Deleting its cluster
      safeguard: Changing `spec.deletionPolicy` deletes nothing by itself
      source: [operator/plan/lifecycle/deletion.py:delete_snapshots]
    - action: The oldest scheduled Snapshots
      cause: A newer one is in the backup. Lowering or removing `spec.backup.snapshotRetention`, or making `spec.backup.snapshotSchedule` more frequent
      safeguard: The notice period. Removing the schedule keeps all of them
      fields: [spec.backup.snapshotRetention, spec.backup.snapshotSchedule]
      source: [operator/plan/snapshots/schedule.py:_delete]
    - action: A scheduled Snapshot that has not reached the backup
      cause: The object store is unreachable for 10 minutes, or `spec.backup` is removed meanwhile
      safeguard: The older Snapshots are kept
      source: [operator/plan/snapshots/schedule.py:_delete]
  Backups and logs:
    - action: Restore points in the backup
      cause: Their age. Lowering or removing `spec.backupRetentionPeriod`
      safeguard: The notice period. Snapshots and restored clusters keep what they need. Changing or removing `spec.backup` deletes nothing
      fields: [spec.backupRetentionPeriod]
      source:
        - engine/offsite/backup/expiry.py:_remove_blobs
        - engine/offsite/backup/expiry.py:remove_backup
        - engine/offsite/backup/store/contents.py:delete_histories
        - engine/offsite/backup/store/contents.py:delete_marks
        - engine/offsite/backup/store/contents.py:forget_image
        - engine/offsite/backup/store/stored_log.py:trim
    - action: Exported records of the audit log and the server log
      cause: Their age. Lowering or removing `spec.audit.retentionDays` or `spec.serverLogExport.retentionDays`
      safeguard: The notice period. Removing the whole section, or changing `spec.logStore`, keeps the last retention
      fields: [spec.audit.retentionDays, spec.serverLogExport.retentionDays]
      source: [engine/offsite/audit/expiry.py:expire_folder]

# Functions that the search finds, and that delete nothing that users have stored
harmless:
  They carry out a deletion that is decided elsewhere:
    - engine/offsite/backup/store/object_store.py:_delete
    - engine/offsite/backup/store/stored_log.py:delete
    - engine/engines/postgres/slots/lasting.py:_delete
    - engine/storage/disk/blobs.py:forget
    - engine/storage/disk/disk.py:remove
    - engine/storage/disk/summaries.py:remove_below
    - operator/execute/executor.py:_write
    - operator/handlers/registry.py:_wire_clusters
    - operator/handlers/registry.py:remove
  They delete what is superseded, unfinished or derived:
    - engine/offsite/backup/borrowed_backup.py:release
    - engine/offsite/backup/log_copier.py:_merge
    - engine/offsite/backup/store/contents.py:put_mark
    - engine/offsite/backup/store/key_ring.py:keep_key_ring
    - engine/offsite/backup/store/key_ring.py:replace_key_ring
    - engine/storage/disk/blob_references.py:remove_image
    - engine/storage/disk/blobs.py:_open
    - engine/storage/disk/blobs.py:abandon
    - engine/storage/disk/blobs.py:adopt
    - engine/storage/disk/images.py:__init__
    - engine/storage/disk/images.py:abandon
    - engine/storage/disk/recovery.py:open_journal
    - engine/storage/disk/repair.py:repair_file
    - engine/storage/disk/spill.py:__init__
    - engine/storage/disk/spill.py:discard
    - engine/storage/disk/summaries.py:remove
    - manage/operations/jobs/running.py:delete_job
    - manage/restoring/mysql/staging.py:drop_staged
    - manage/restoring/postgres/databases.py:drop_staging
    - manage/undoing/mysql/journal.py:drop_staging
  They drop a role or slot that the agent has created for itself:
    - engine/engines/mysql/sql/schema.py:FIRST_STATEMENTS
    - engine/engines/postgres/slots/watch.py:release
    - engine/engines/postgres/sql/declared/databases.py:_create
  They delete objects of Kubernetes that the operator recreates:
    - operator/plan/access/custom_endpoints.py:custom_endpoint_steps
    - operator/plan/access/instance_endpoints.py:instance_endpoint_steps
    - operator/plan/access/proxy/steps.py:proxy_steps
    - operator/plan/adoption/ownership.py:ownership_steps
  They delete Borealis's own objects from an exported copy:
    - engine/engines/mysql/stock_conversion.py:convert
    - engine/engines/postgres/stock/catalogs.py:clean_shared_catalogs
  They only name a statement or a pin:
    - engine/engines/mysql/plugin/commands.py:name_command
    - engine/engines/mysql/sql/schema.py:MASTER_RIGHTS
    - operator/plan/snapshots/taking.py:_judge
    - operator/plan/snapshots/taking.py:judge_pin
