# What each metric shows in a healthy cluster. A test fails if this lacks a metric, or has one that does not exist.
borealis_global_at_stake_seconds: about 1 on a secondary; grows while the primary is unreachable
borealis_global_lag_bytes: what the primary writes in a fraction of a second
borealis_global_lag_seconds: below 1
borealis_global_peer_connected: '1'
borealis_global_peer_lag_bytes: what the primary writes in a second at most
borealis_global_peer_lag_seconds: below 1
borealis_global_primary: 1 in exactly one region
borealis_global_rebuilds: constant
borealis_global_received_bytes_total: on a secondary, rises with the primary's writes
borealis_global_sent_bytes_total: rises slowly, and on the primary with its writes
borealis_global_state: '`primary` in one region, else `following`'
borealis_global_term: the same in all regions
borealis_instance_attached_lsn: constant; higher after each new start
borealis_instance_attachments_total: constant
borealis_instance_cache_hit_ratio: above 0.9, except for minutes after a start
borealis_instance_cache_misses_total: constant if the database fits on the disk
borealis_instance_cache_reads_total: rises with the reads that the server's buffers do not satisfy
borealis_instance_cache_size_bytes: above the size of the frequently read pages. On an emptyDir it changes with what other pods use
borealis_instance_cache_used_bytes: up to `cache_size_bytes`; a full cache is normal
borealis_instance_cache_wait_seconds_total: constant, except during bulk loads that exceed the disk
borealis_instance_commit_seconds: 'a few milliseconds: the disks'' sync and the network'
borealis_instance_commits_held: '0'
borealis_instance_commits_waiting: no more than clients that write
borealis_instance_compared_timestamp_seconds: with MySQL, not older than `borealis_compare_seconds` and the time of a comparison; absent before the first
borealis_instance_connections: '`idle_in_transaction` short-lived'
borealis_instance_connections_dropped_total: constant; see [unauthenticated connections](../design/security.md#unauthenticated-connections)
borealis_instance_buffer_hits_total: rises with reads
borealis_instance_buffer_misses_total: a small share of the hits
borealis_instance_collection_seconds_total: rises by milliseconds a second, apart from your own queries
borealis_instance_connection_limit: well above the sum of `borealis_instance_connections`
borealis_instance_database_size_bytes: follows the data
borealis_instance_deadlocks_total: constant
borealis_instance_history_list_length: below 100,000
borealis_instance_lock_waits: near 0
borealis_instance_lock_table_used_ratio: near 0
borealis_instance_statements_timed_out_total: nearly constant
borealis_instance_longest_lock_wait_seconds: below 1
borealis_instance_multixact_age: below `autovacuum_multixact_freeze_max_age`, which defaults to 400 million
borealis_instance_oldest_transaction_seconds: seconds, or as long as a report or a dump takes
borealis_instance_prepared_transactions: near 0
borealis_instance_query_succeeded: '1'
borealis_instance_rows_deleted_total: follows the applications
borealis_instance_rows_inserted_total: follows the applications
borealis_instance_rows_read_total: follows the applications
borealis_instance_rows_updated_total: follows the applications
borealis_instance_sequence_used_ratio: below 0.5
borealis_instance_temp_bytes_total: rises with large sorts and joins
borealis_instance_temp_files_total: rises with large sorts and joins
borealis_instance_temp_used_bytes: a small share of the instance's disk
borealis_instance_transaction_id_age: below `autovacuum_freeze_max_age`, which defaults to 200 million
borealis_instance_transactions_committed_total: follows the applications
borealis_instance_transactions_rolled_back_total: a small share of the commits
borealis_instance_vacuum_holder_age: no more than the transactions of some minutes
borealis_instance_differing_tables: '0'
borealis_instance_damaged_pages_total: '0'
borealis_instance_durable_lsn: rises with writes
borealis_instance_epoch: the same on all
borealis_instance_failed_evictions_total: 'constant; rising: the disk of the instance is overloaded'
borealis_instance_evicted_pages_total: 'constant, or rises slowly; fast: the disk is much smaller than what is read'
borealis_instance_image_bytes_total: follows the changes, not the size of the database
borealis_instance_image_differences_total: '0: a difference is a bug. Such an image is not published, and the next one has all pages'
borealis_instance_image_lsn: rises with `durable_lsn`
borealis_instance_image_paused_seconds_total: below 1 for each image
borealis_instance_image_publish_seconds_total: a few for each image
borealis_instance_images_compared_total: one each ten minutes at most
borealis_instance_images_failed_total: constant
borealis_instance_images_total: one for every 5 to 30 s of replay, or for each `replayTarget`
borealis_instance_lag_seconds: below 0.1
borealis_instance_leaderships_ended_total: constant
borealis_instance_load: mostly below the instance's CPUs; see [load](../guides/load.md)
borealis_instance_load_by_database: follows the applications
borealis_instance_load_by_statement: follows the applications
borealis_instance_load_by_user: follows the applications
borealis_instance_load_by_wait: little of it waits for locks
borealis_instance_log_bytes_total: rises with writes
borealis_instance_logins_refused_total: constant; see [refusals](../guides/identity.md#refusals)
borealis_instance_member_behind_bytes: near 0, also under load; absent while the member joins
borealis_instance_member_unanswered_seconds: below 0.1; a member that is slow for long is about to fail. `member` is the place in the configuration, `0` to `5`
borealis_instance_missing_pages: falls to 0 within minutes of a start, except where the disk is smaller than the database
borealis_instance_pending_restart: 0, but while a change is rolled out
borealis_instance_promotions_total: constant
borealis_instance_ready: '1'
borealis_instance_receive_lsn: near `durable_lsn`
borealis_instance_refused_parameters: '0'
borealis_instance_reigns_ended_total: constant
borealis_instance_replay_lsn: near `receive_lsn`
borealis_instance_replay_stopped: '0'
borealis_instance_role: one `writer`, one `materializer` at most, else `reader`
borealis_instance_slot_lag_bytes: near 0 while the consumer runs
borealis_instance_slot_limit_bytes: three quarters of the space that the log could take, or `max_slot_wal_keep_size` if that is less
borealis_instance_slot_retained_bytes: far below `slot_limit_bytes`
borealis_instance_slots_lost: '0'
borealis_instance_throttled_seconds_total: grows only during bulk loads
borealis_instance_write_limit_bytes_per_second: absent
borealis_instance_spill_limit_bytes: far above `spilled_bytes`
borealis_instance_spill_refused: '0'
borealis_instance_spilled_bytes: 0 if the database fits on the disk; otherwise it rises with writes and falls again
borealis_instance_spilled_pages_total: constant if the database fits on the disk
borealis_instance_tokens_accepted_total: rises with IAM logins
borealis_instance_tls: '1'
borealis_operator_actions_total: rises when something changes, is constant otherwise
borealis_operator_cluster_backup_lag_seconds: below 10; absent without a backup, and before the first
borealis_operator_cluster_work_advancing: 1, or absent without long work
borealis_operator_cluster_work_progress_ratio: rises to 1 in each step
borealis_operator_cluster_work_remaining_seconds: falls in each step
borealis_operator_cluster_work_elapsed_seconds: rises until the work ends
borealis_operator_cluster_blobs_missing: 0, except for minutes after a loss or a new storage node
borealis_operator_cluster_cache_hit_ratio: above 0.9
borealis_operator_cluster_cache_size_bytes: above the size of the frequently read pages
borealis_operator_cluster_cache_wait_ratio: 0, except during bulk loads that exceed the disk
borealis_operator_cluster_certificate_expiry_timestamp_seconds: 45 to 90 days ahead, with the default lifetime
borealis_operator_cluster_condition: 1, except for `SnapshotsExist`, `ClonesExist`, `BackupIncomplete`, `ReplicationIncomplete` and `StorageReplacement`, and for `CopiesEqual` before the first comparison
borealis_operator_cluster_epoch: rises by failovers only
borealis_operator_cluster_failover_seconds: below 15; absent before the first
borealis_operator_cluster_failovers_total: constant
borealis_operator_cluster_global_lag_seconds: below 1, and refreshed once a minute; absent without another region
borealis_operator_cluster_global_secondary: constant between switchovers; absent without `spec.global`
borealis_operator_cluster_image_timestamp_seconds: moves while much is written; absent before the first image
borealis_operator_cluster_last_pass_timestamp_seconds: less than a minute ago
borealis_operator_cluster_log_kept_bytes: below 1 GiB, or what Snapshots hold
borealis_operator_cluster_pages_bytes: about the size of the databases
borealis_operator_cluster_phase: '`available`; the others are `creating`, `failing-over`, `backtracking`, `inaccessible-encryption-credentials-recoverable`, `stopping`, `stopped`, `starting` and `deleting`'
borealis_operator_cluster_reader_lag_seconds: below 0.1; absent without readers
borealis_operator_cluster_readers_ready: as many as wanted
borealis_operator_cluster_readers_wanted: '`spec.readers`, and the DBInstances of users'
borealis_operator_cluster_declarations_failing: '0'
borealis_operator_cluster_backtracks_failed: "0"
borealis_operator_cluster_snapshots_unusable: 0, except while a Snapshot is taken
borealis_operator_cluster_spilled_bytes: 0 if the database fits on the disks of the instances
borealis_operator_cluster_storage_claimed_bytes: rises in steps as the volume grows
borealis_operator_cluster_storage_members: 6, or 1 in a development cluster
borealis_operator_cluster_storage_members_current: 6, or 1 in a development cluster
borealis_operator_cluster_storage_nodes: 6, or more where claims cannot grow
borealis_operator_cluster_storage_replacements_total: constant
borealis_operator_cluster_storage_replacing: 0, except for minutes after a loss
borealis_operator_cluster_storage_used_ratio: below 0.85; read-only from 0.95
borealis_operator_disbelieved_total: 'constant, except for a moment when addresses are used again. `certificate`: of another role or cluster; `identity`: of another pod or member than was asked'
borealis_operator_leader: 1 in sum over the replicas
borealis_operator_pass_seconds: below 0.5
borealis_operator_passes_total: '`failed` seldom, `crashed` never; `conflict` means that another client wrote first, and the pass is repeated at once'
borealis_proxy_busy_connections: below the size of the pools
borealis_proxy_clients: as your applications open them
borealis_proxy_epoch: that of the writer
borealis_proxy_idle_connections: falls ten minutes after the load
borealis_proxy_paused_seconds_total: rises with each change of the writer
borealis_proxy_waiting_clients: 0, except while the writer changes
borealis_storage_connections_dropped_total: constant; see [unauthenticated connections](../design/security.md#unauthenticated-connections)
borealis_storage_corrupt_reads_total: '0'
borealis_storage_damaged_files: '0'
borealis_storage_durable_lsn: the same on all, except for the last moment
borealis_storage_epoch: the same on all
borealis_storage_fetched_page_bytes_total: constant, with the same exceptions
borealis_storage_flush_lsn: near `durable_lsn`
borealis_storage_free_bytes: falls as `used_bytes` rises, and rises when a claim grows
borealis_storage_images: 1 to 3, one for each Snapshot, clone and backtrack, and some 60 for a backtrack window
borealis_storage_in_service: '1'
borealis_storage_log_bytes_total: rises alike on all six
borealis_storage_page_bytes: about twice the database, on each zone's nodes together
borealis_storage_pages_leaving: 0, except while nodes are added or emptied
borealis_storage_pages_missing: 0, except after an outage of the node, and while nodes are added or replaced
borealis_storage_promised_epoch: that of the epoch
borealis_storage_pulled_bytes_total: constant
borealis_storage_refused_total: constant, except for `lease` and `epoch` in an election
borealis_storage_repaired_total: constant
borealis_storage_spill_dropped_bytes_total: constant. `expired` grows after an instance was killed, and `spare` or `revoked` if the claims cannot grow
borealis_storage_spilled_bytes: 0 while the changes of each instance fit on its disk
borealis_storage_scrub_progress_ratio: rises during a scrub, and is 1 between two scrubs
borealis_storage_scrub_timestamp_seconds: not older than a week
borealis_storage_scrubbed_bytes_total: rises during a scrub
borealis_storage_stalled_seconds: below 1 an hour; more means too few CPUs
borealis_storage_state: '`current`'
borealis_storage_sync_seconds: below 0.01; 0.001 on NVMe with power-loss protection
borealis_storage_used_bytes: rises with the databases, and between two images with writes
