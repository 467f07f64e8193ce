# How each remedy is tested (docs/develop/tests.md#remedies-and-alerts). tests/test_repository_remedies.py compares this file with the runbooks and
# the source, and local/tests/cluster/test_runbooks.py runs the commands and requests.

# What a user can be told to do. Each action has one of:
#   test      a test that does it and sees its effect
#   outside   why it is no action on Borealis
#   untested  why no test does it
# A change of the `spec`, or another `request`, is also sent with a user's privileges, or with an `administrator`'s.
actions:
  cancel-statement:
    test: local/tests/cluster/test_sessions.py::test_a_cancelled_wait_for_a_row_keeps_both_sessions
  terminate-session:
    test: local/tests/cluster/test_sessions.py::test_a_pile_up_is_shown_as_a_tree_and_ends_with_its_root
  terminate-idle:
    test: local/tests/cluster/test_incidents.py::test_a_connection_leak
  use-huge-pages:
    test: operator/tests/operator_suite/pods/test_huge_pages.py::test_only_the_instances_are_replaced_and_get_whole_pages
  end-prepared:
    test: local/tests/cluster/test_sessions.py::test_the_prepared_transaction_of_another_user_is_named_and_ended
  end-prepared-by-sql:
    test: engine/tests/postgres/preload/test_prepared_transactions.py::test_only_a_dba_ends_the_prepared_transactions_of_others
  end-role-lock:
    test: engine/tests/postgres/sql/test_remedies.py::test_the_session_that_locks_the_master_user_is_terminated
  drop-slot:
    test: engine/tests/agent/postgres/test_agent_exhaustion.py::test_a_slot_that_holds_the_limit_back_is_inherited_and_can_be_dropped
  start-consumer:
    test: engine/tests/agent/postgres/test_agent_slots.py::test_a_slot_survives_a_kill_without_readers_and_a_failover_far_behind_its_consumer
  vacuum:
    test: local/tests/cluster/test_incidents.py::test_wraparound_behind_a_prepared_transaction
  limit-temp-files:
    test: local/tests/cluster/test_incidents.py::test_a_runaway_sort
  widen-column:
    test: local/tests/cluster/test_incidents.py::test_a_sequence_near_its_end
  raise-connection-limit:
    test: engine/tests/agent/test_agent_statistics.py::test_the_connection_limits_of_a_role_and_a_database_are_watched
  query-a-view:
    test: engine/tests/agent/test_agent_statistics.py::test_a_query_under_row_security_fails_and_a_view_of_the_owner_has_all_rows
  rename-database-back:
    test: engine/tests/agent/test_agent_declared.py::test_a_renamed_database_gets_no_twin
  rename-role-back:
    test: engine/tests/agent/test_agent_declared.py::test_a_renamed_role_gets_no_twin_and_a_dropped_one_is_recreated
  declare-new-name:
    test: engine/tests/postgres/sql/declared/test_renames.py::test_the_new_name_can_be_declared_and_the_old_one_used_again
  restore-declared:
    test: local/tests/cluster/test_undo.py::test_a_dropped_declared_database_is_reported_after_a_failover_until_it_is_restored
  grant-to-monitor:
    test: local/tests/cluster/test_incidents.py::test_a_metric_query_that_lacks_a_privilege
  reindex:
    test: engine/tests/postgres/sql/test_remedies.py::test_the_indexes_of_another_role_are_rebuilt
  refresh-collation:
    test: engine/tests/postgres/sql/test_collations.py::test_outdated_collations_are_reported_until_the_remedy_is_done
  open-database:
    test: engine/tests/postgres/sql/test_remedies.py::test_a_closed_database_is_opened
  clear-extension:
    test: engine/tests/postgres/sql/test_remedies.py::test_the_obstacles_of_an_extension_are_removed
  let-role-in:
    test: engine/tests/postgres/sql/test_remedies.py::test_a_mapped_role_is_let_in
  let-account-in:
    test: engine/tests/mysql/plugin/test_plugin_in_mysqld.py::test_each_barred_role_has_a_remedy_that_works
  let-role-inherit:
    test: engine/tests/postgres/sql/declared/test_owners.py::test_a_role_that_does_not_inherit_is_ready_only_with_the_privileges
  revoke-membership:
    test: engine/tests/postgres/sql/declared/test_owners.py::test_a_membership_that_a_user_has_granted_is_not_revoked_unasked
  create-by-sql:
    test: engine/tests/postgres/sql/test_remedies.py::test_the_indexes_of_another_role_are_rebuilt
  drop-table:
    test: engine/tests/agent/test_agent_full_volume.py::test_a_volume_that_one_table_has_filled_recovers_when_another_is_dropped
  add-key:
    test: engine/tests/agent/mysql/test_agent_mysql_administration.py::test_tables_without_a_key_are_named
  replace-generated-key:
    test: engine/tests/mysql/plugin/test_plugin_for_programs.py::test_within_a_batch_the_refusal_has_a_remedy_that_works
  grant-alter:
    test: engine/tests/mysql/plugin/test_plugin_as_stock.py::test_rows_that_cannot_be_reordered_are_not_numbered
  rewrite-statement:
    test: local/tests/cluster/test_runbooks.py::test_the_remedies_of_mysqls_refusals_work_for_an_application
  dump-and-load:
    test: local/tests/cluster/test_mysql_cluster.py::test_a_dump_of_mysqldump_loads_unchanged
  correct-spec:
    test: operator/tests/operator_suite/api/test_bad_specs.py::test_a_corrected_spec_holds_again
  revert-rollout:
    test: operator/tests/operator_suite/instances/test_rollout.py::test_taking_the_change_back_ends_the_rollout
  revert-deletion:
    test: operator/tests/operator_suite/retention/test_reverted_edits.py::test_an_edit_of_the_cluster
  set-parameter:
    test: local/tests/cluster/test_parameters.py::test_what_reloads_holds_everywhere_and_ends_no_session
    spec: {parameters: {work_mem: 1MB, max_connections: 600, max_slot_wal_keep_size: 8GB}}
  revert-parameter:
    test: local/tests/cluster/test_parameters.py::test_a_mistake_in_the_parameters_costs_no_slot_and_no_value
  add-reader:
    test: local/tests/cluster/test_mysql_cluster.py::test_the_writer_hands_over_to_a_new_reader
    spec: {readers: 2}
  set-class:
    test: operator/tests/operator_suite/instances/test_instances.py::test_a_changed_class_rolls_readers_first_one_at_a_time
    spec: {instance: {dbInstanceClass: db.large}}
  set-scratch:
    test: operator/tests/operator_suite/instances/test_rollout.py::test_a_change_of_the_scratch_volume_rolls_through_the_instances
    spec: {instance: {scratch: {size: 100Gi, className: encrypted}}}
  let-volume-grow:
    test: operator/tests/operator_suite/reconcile/test_remedies.py::test_a_higher_limit_lets_the_volume_grow
    spec: {storage: {maxSize: 100Gi, maxNodesPerZone: 3}}
  raise-spill-limit:
    test: operator/tests/operator_suite/storage/test_spill.py::test_the_limit_reaches_running_pods_and_outlasts_a_mistake
    spec: {storage: {spillLimit: 500Gi}}
  end-back-pressure:
    test: operator/tests/operator_suite/instances/test_back_pressure.py::test_the_condition_follows_the_writer_and_the_field_restarts_nothing
    spec: {storage: {backPressure: false}}
  move-backup:
    test: operator/tests/operator_suite/instances/test_backup.py::test_a_changed_backup_gets_another_pod
    spec: {backup: {url: "file:///backups/other"}}
  set-log-store:
    test: operator/tests/operator_suite/instances/test_log_export.py::test_the_audit_log_rolls_out_reports_and_survives_a_mistake
    spec: {logStore: {url: "file:///logs"}}
  set-variant:
    test: operator/tests/operator_suite/access/test_extensions.py::test_all_pods_that_run_postgresql_have_the_variant_and_an_unknown_one_names_the_others
    spec: {imageVariant: postgis}
  allow-plugin:
    test: engine/tests/postgres/sql/test_replication.py::test_a_slot_is_reported_exactly_if_its_plugin_is_no_longer_allowed
    spec: {extensions: [{name: wal2json}]}
  allow-lag:
    test: operator/tests/operator_suite/access/test_reader_lag.py::test_the_writer_stands_in_until_the_bound_is_taken_away
    spec: {maxReaderLag: 5m}
  correct-endpoint:
    test: operator/tests/operator_suite/reconcile/test_remedies.py::test_an_endpoint_serves_with_corrected_members
    spec: {customEndpoints: [{name: reports, staticMembers: [shop-instance-2]}]}
  correct-mapping:
    test: operator/tests/operator_suite/reconcile/test_remedies.py::test_a_mapping_works_once_it_is_corrected_and_has_its_secret
  use-proxy:
    test: operator/tests/operator_suite/proxy/test_proxy_objects.py::test_the_proxy_comes_and_goes_without_a_restart_or_a_trace
    spec: {proxy: {enabled: true}}
  set-threshold:
    test: local/tests/cluster/test_incidents.py::test_a_pile_up_behind_a_lock
    spec: {monitoring: {thresholds: {transactionDuration: 6h, tempFiles: 50Gi, transactionIdAge: 1500000000}}}
  copy-clone:
    test: e2e/test_time_travel.py::test_clone_under_load
  correct-master-secret:
    test: operator/tests/operator_suite/access/test_secrets.py::test_a_missing_secret_is_named_and_the_cluster_comes_up_when_it_is_there
    request: kubectl create secret generic own --from-literal password=another-password
  create-store-secret:
    test: operator/tests/operator_suite/instances/test_backup.py::test_a_missing_secret_is_named_and_stops_no_images
  correct-certificate:
    test: operator/tests/operator_suite/access/test_server_secret.py::test_it_is_shown_and_followed_and_the_last_good_one_stays
  delete-secret:
    test: operator/tests/operator_suite/access/test_certificates.py::test_deleted_secrets_come_back
    request: kubectl delete secret NAME-tls-storage
  restore-ca:
    test: operator/tests/operator_suite/observe/test_damaged_objects.py::test_a_lost_authority_is_told_with_what_follows_and_service_goes_on
  label-secret:
    test: operator/tests/operator_suite/reconcile/test_remedies.py::test_a_declaration_counts_as_failing_until_its_secret_has_the_label
    request: kubectl label secret SECRET example=true
  restore-configuration:
    test: operator/tests/operator_suite/reconcile/test_remedies.py::test_the_latest_configuration_is_restored
    request: kubectl annotate configmap NAME-volume example=true
  restore-key:
    test: engine/tests/agent/test_agent_keys.py::test_a_silent_kms_stops_nothing_and_a_retired_key_stops_all_until_it_is_back
  replace-token:
    test: engine/tests/encryption/test_kms_keys.py::test_a_token_that_will_expire_is_announced_until_it_is_replaced
  delete-pod:
    test: operator/tests/operator_suite/reconcile/test_remedies.py::test_pods_that_are_deleted_one_at_a_time_come_back
    request: kubectl delete pod POD
  delete-all-pods:
    test: tests/test_releases.py::test_one_restart_of_all_pods_upgrades_the_first_release
    request: kubectl delete pods --selector borealis.dev/cluster=NAME
  delete-claim:
    test: e2e/test_healing.py::test_claim_of_storage_node_deleted
    request: kubectl delete pvc POD
  restart-replacement:
    test: operator/tests/operator_suite/storage/test_replacement.py::test_a_new_one_that_loses_its_disk_makes_room_for_another
    request: kubectl delete pvc,pod POD
  expand-claim:
    test: operator/tests/operator_suite/storage/test_growth.py::test_a_claim_that_a_user_enlarges_has_the_others_follow_it
    request: >-
      kubectl patch pvc POD --type merge -p '{"spec": {"resources": {"requests": {"storage": "40Gi"}}}}'
  delete-budget:
    test: operator/tests/operator_suite/reconcile/test_remedies.py::test_the_budgets_return_when_the_users_own_is_deleted
    request: kubectl delete poddisruptionbudgets --all
  take-snapshot:
    test: local/tests/cluster/test_snapshots.py::test_a_snapshot_costs_its_pages_until_it_is_deleted
  delete-snapshot:
    test: operator/tests/operator_suite/cluster/test_snapshots.py::test_the_handler_serves_a_held_cluster_and_then_removes_it
    request: kubectl delete snapshot SNAPSHOT
  skip-final-backup:
    test: operator/tests/operator_suite/cluster/test_final_backup.py::test_a_person_can_give_the_last_commits_up
    request: kubectl annotate dbcluster NAME borealis.dev/skip-final-backup=true
  adopt-volume:
    test: operator/tests/operator_suite/reconcile/test_adoption.py::test_a_namesake_is_told_the_annotation
  switch-over:
    test: local/tests/cluster/test_whole_cluster.py::test_the_writer_hands_over
  cancel-switchover:
    test: manage/tests/cli/test_failover_command.py::test_a_request_names_the_present_epoch_and_can_be_changed_and_withdrawn
  apply-maintenance:
    test: operator/tests/operator_suite/maintenance/test_upgrade.py::test_unasked_only_the_materializer_restarts_and_a_request_is_for_once
  start:
    test: local/tests/tour/test_4_monitoring.py::test_stop_and_start_keep_the_load_history
  backtrack:
    test: local/tests/cluster/test_failing_promotions.py::test_reads_go_on_and_a_backtrack_brings_a_writer
  restore:
    test: local/tests/cluster/test_snapshots.py::test_the_deleted_cluster_comes_back_from_its_backup_and_from_a_snapshot
  clone:
    test: e2e/test_time_travel.py::test_clone_under_load
  recover:
    test: local/tests/cluster/test_stopped_replay.py::test_a_command_recovers_the_commits_of_a_writer_that_was_lost
  unblock-mysql-upgrade:
    test: local/tests/cluster/test_mysql_upgrade_refusals.py::test_each_blocker_is_named_with_its_remedy
  retry-upgrade:
    test: operator/tests/operator_suite/maintenance/test_major_upgrade.py::test_a_failed_upgrade_leaves_the_writer_and_waits_for_another_request
  verify-backup:
    test: engine/tests/main/test_backup_commands.py::test_backups_are_listed_and_verified
  verify-images:
    test: engine/tests/main/test_image_commands.py::test_people_list_compare_and_verify_images
  verify-disk:
    test: e2e/test_damage.py::test_flipped_bits
  inspect-disk:
    test: engine/tests/store/test_commands.py::test_inspect_tells_what_the_member_holds
  show-regions:
    test: manage/tests/cli/test_global.py::test_the_status_prefers_the_figures_of_the_gateway
  correct-peer:
    test: local/tests/cluster/test_regions.py::test_a_wrong_peer_gives_a_message_with_field_and_remedy
  add-region-again:
    test: manage/tests/cli/test_global.py::test_add_again_passes_on_a_new_certificate_and_password_but_changes_no_secret_of_the_user
  remove-region:
    test: manage/tests/cli/test_global.py::test_a_lost_region_is_forgotten_with_the_old_request_that_names_it
  fail-region-over:
    test: local/tests/cluster/test_regions.py::test_what_a_failover_loses_is_what_the_old_primarys_snapshot_has_more
  move-primary:
    test: operator/tests/operator_suite/regions/test_moving.py::test_the_steps_of_a_switchover_and_the_way_back
  cancel-region-switchover:
    test: manage/tests/cli/test_global.py::test_a_switchover_is_taken_back_until_it_is_granted
  set-max-rpo:
    test: local/tests/cluster/test_regions.py::test_readers_serve_while_the_link_is_cut_and_max_rpo_holds_commits
  remove-max-rpo:
    test: local/tests/cluster/test_regions.py::test_the_runbook_releases_held_commits_while_the_link_is_cut
  look:
    test: local/tests/cluster/test_runbooks.py::test_a_command_of_a_runbook_runs
  bring-nodes-back:
    test: local/tests/cluster/test_whole_cluster.py::test_a_zone_loses_power
  add-node:
    test: operator/tests/operator_suite/reconcile/test_remedies.py::test_a_new_kubernetes_node_takes_the_replacement
  label-node:
    test: operator/tests/operator_suite/cluster/test_encryption.py::test_labelled_nodes_count_as_encrypted_disks
    request: kubectl label node NODE borealis.dev/encrypted=true
    administrator: true
  change-image:
    test: operator/tests/operator_suite/maintenance/test_upgrade.py::test_it_stops_at_the_first_pod_that_fails_and_the_way_back_waits_for_no_window
  upgrade-chart:
    test: e2e/test_upgrade.py::test_from_the_last_release
  install-chart:
    test: e2e/test_thin_path.py::test_install
  delete-operator-pod:
    test: e2e/test_thin_path.py::test_operator_killed_in_failover
  list-classes:
    test: local/tests/cluster/test_runbooks.py::test_the_request_of_a_remedy_is_admitted
    request: kubectl get storageclass
    administrator: true
  read-issuer-keys:
    test: local/tests/cluster/test_runbooks.py::test_the_request_of_a_remedy_is_admitted
    request: kubectl get --raw /openid/v1/jwks
    administrator: true
  list-backtracks:
    test: local/tests/cluster/test_runbooks.py::test_the_request_of_a_remedy_is_admitted
    request: kubectl get backtracks -o wide
  repair-platform:
    outside: hardware, network, capacity, quotas and add-ons belong to the platform
  repair-service:
    outside: the object store, the KMS and the issuer of tokens are services of others
  change-application:
    outside: it changes the application or its workload
  ask-platform:
    outside: it reads from metrics-server
  find-operator:
    test: tests/test_repository_remedies.py::test_the_commands_that_look_for_the_operator_match_its_manifest
  delete-dead-node:
    test: operator/tests/operator_suite/reconcile/test_remedies.py::test_a_deletion_ends_once_the_dead_node_is_deleted
    request: kubectl delete node NODE
    administrator: true
  delete-backtrack:
    test: operator/tests/operator_suite/reconcile/test_remedies.py::test_a_backtrack_counts_as_failed_until_it_is_deleted_or_another_completes
  renew-old-pods-ca:
    test: operator/tests/operator_suite/reconcile/test_remedies.py::test_a_cluster_with_old_pods_gets_a_new_authority_with_new_secrets_and_pods
  set-names:
    test: local/tests/cluster/test_runbooks.py::test_the_remedies_of_mysqls_refusals_work_for_an_application
  prepare-import-source:
    test: manage/tests/importing/test_import_commands.py::test_the_owner_of_the_tables_imports_with_the_privileges_that_the_errors_name
  allow-temporary-tables:
    outside: it is a privilege on the source of an import
  rebuild-source-table:
    untested: MySQL 8.4 cannot create a column with the temporal types of 5.5

# Every command of a runbook must succeed on a healthy cluster, unless it matches a regular expression here:
#   administrator  it needs an administrator of Kubernetes
#   error          it fails with these words, because that cluster lacks the object
#   action         it needs a fault, so the tests of these actions stand for it. None: the page only mentions it
commands:
  borealis-system|(get|describe) nodes?\b: {administrator: true}
  ^(ALTER TABLE|ANALYZE|CHECK TABLE|GRANT)$: {action: []}
  ^(REINDEX|GRANT OWNER TO current_user)$: {action: [reindex]}
  ^borealis sessions .* --cancel ID$: {action: [cancel-statement]}
  ^borealis sessions .* --terminate ID$: {action: [terminate-session]}
  --terminate all --user USER: {action: [terminate-idle]}
  --rollback-prepared GID$: {action: [end-prepared]}
  borealis_drop_replication_slot: {action: [drop-slot]}
  COLUMN (type )?bigint: {action: [widen-column]}
  grant select on TABLE to ROLE: {action: [grant-to-monitor]}
  -c VACUUM$: {action: [vacuum]}
  alter role USER set temp_file_limit: {action: [limit-temp-files]}
  ^borealis global add$: {action: [add-region-again]}
  ^borealis global remove NAME --region: {action: [remove-region]}
  ^borealis global status: {action: [show-regions]}
  ^borealis global switchover NAME --cancel: {action: [cancel-region-switchover]}
  maxRpo: {action: [remove-max-rpo]}
  ^borealis-storage backup verify: {action: [verify-backup]}
  exec POD .*borealis-storage verify: {action: [verify-disk]}
  ^kubectl delete pvc,pod POD$: {action: [restart-replacement]}
  ^kubectl.* (top|get apiservice)\b: {action: [ask-platform]}
  ^kubectl.* describe deployment: {action: [find-operator]}
  --previous: {error: previous terminated container}
  describe hpa: {error: '"shop-readers" not found'}
  logs NAME gateway: {error: gateway}

# The actions of each item of a mitigation, by its first words. None: it explains, says to wait, or refers to another page.
# Alerts that share their runbook share their entry.
runbooks:
  BorealisAuthorityLost:
    Restore the Secret NAME-ca, or: [restore-ca]
  BorealisAutoscalingInactive:
    Condition AutoscalingActive contains the message: []
    Most often metrics-server is missing: [repair-platform]
    FailedGetPodsMetric means that no adapter: [repair-platform]
    ScalingDisabled means that the number: [add-reader]
  BorealisBacktrackFailed:
    Correct the cause and backtrack: [backtrack, restore]
    If the database is to: [delete-backtrack]
  BorealisBackupLate:
    The materializer pod writes the: [delete-pod]
    "BackupSecretMissing: create the Secret that": [create-store-secret]
    "BackupFailed: the message contains the": [repair-service]
    "BackupStalled: the initial backup has": []
    BackupLate, and the pod is not: []
    BackupLate, and the pod is running: [delete-pod]
  BorealisBackupUnverified:
    A failed verification is retried: []
    "VerificationOverdue: no verification has finished": []
    The verification was abandoned after: [change-application]
    The database is much larger: [set-scratch]
    An object is corrupt or: [repair-service, move-backup]
    "amcheck reports an index: run": [reindex]
    amcheck or MySQL's CHECK TABLE: [take-snapshot, restore]
  BorealisBudgetsMissing:
    "OtherBudget: delete the budget that": [delete-budget]
    "Forbidden: upgrade the chart": [upgrade-chart]
    "Creating: see BorealisPassesFail": []
  BorealisCacheTooSmall:
    Set or increase spec.instance.scratch.size, so: [set-scratch]
    On an emptyDir, the cache: [repair-platform, set-scratch]
    If a bulk load or: []
  BorealisCertificateExpires:
    The message names spec.tls.serverSecret Renew: [correct-certificate]
    RenewalOverdue, for a Secret that: [delete-secret]
    NotLoaded Read the logs of: [delete-pod]
    RestartNeeded Delete the listed pods: [delete-pod]
    A lost CA is replaced: [restore-ca, renew-old-pods-ca]
  BorealisCleanupBlocked:
    Terminate a session, which rolls: [terminate-session]
    Roll back a prepared transaction: [end-prepared]
    Start the consumer of a: [start-consumer, drop-slot]
    If long reports or dumps: [set-threshold]
  BorealisCollationsOutdated:
    Rebuild the indexes and refresh: [reindex, refresh-collation]
  BorealisCommitsSlow:
    Compare borealis_storage_sync_seconds across the six: []
    If all are slow, the: [repair-platform]
    If two are slow and: [bring-nodes-back]
    If none is slow, check: [repair-platform]
  BorealisConnectionsExhausted: &connections
    Terminate that user's sessions that: [terminate-idle]
    If the master user cannot: [switch-over]
    Then correct the application. A: [change-application, use-proxy, set-parameter]
    If the status names the: [raise-connection-limit]
    If page tables take much: [change-application, use-proxy, use-huge-pages]
  BorealisConnectionsNearLimit: *connections
  BorealisCopiesDiffer:
    Do not delete the writer's: []
    If the resynchronization cannot start: [dump-and-load]
    Afterwards, take a Snapshot. A: [take-snapshot]
    Look for the cause among: []
  BorealisCopiesIncomplete:
    "PagesMissing: bring back the storage": [bring-nodes-back]
    "ConfigurationUnknown: the ConfigMap NAME-volume is": [restore-configuration]
  BorealisCreationStuck:
    The first condition that is: [repair-platform, correct-master-secret]
  BorealisDamagedLog:
    The storage node repairs the: []
    If the alert recurs, the: [repair-platform]
  BorealisDeclarationFails:
    Correct the object or its: [label-secret, let-role-inherit, revoke-membership]
  BorealisDeclaredObjectVanished:
    To undo a rename, run: [rename-database-back, rename-role-back]
    To undo a drop, restore: [restore-declared]
    If the change was intended: [declare-new-name]
  BorealisDeletionScheduled:
    If the edit was a: [revert-deletion]
    See the notice period: []
  BorealisDeletionWaits:
    "SnapshotsExist: delete the Snapshots": [delete-snapshot]
    "ClonesExist: delete the clones, or": [copy-clone]
    "OnlyCopy: see BorealisReplayStopped": []
    "BackupIncomplete or ReplicationIncomplete: see BorealisBackupLate": [skip-final-backup]
  BorealisDisksUnencrypted:
    Set spec.instance.scratch to a StorageClass: [set-scratch]
    If the disks already encrypt: [label-node]
  BorealisEndpointUnavailable:
    Correct its staticMembers in spec.customEndpoints: [correct-endpoint, add-reader]
  BorealisExtensionsMissing:
    If the database is missing: [clear-extension]
    If the engine image lacks: [set-variant, apply-maintenance]
  BorealisFailoversOften:
    The metric borealis_instance_leaderships_ended_total records why: []
    "lease-lost: the agent was starved": [set-class, repair-platform]
    "server-died: the database server exited": [set-class, set-parameter]
    "damaged-page: a page on the": [repair-platform]
    "unacknowledged-commit: clients cancel commits that": []
  BorealisGlobalCommitsHeld:
    Commits resume as soon as: [remove-max-rpo]
  BorealisGlobalDisconnected:
    "NoGateway: find out why the": []
    "NoStorage: see conditions StorageSpace and": []
    "The address is unreachable: compare": [correct-peer, repair-platform]
    A certificate is rejected, or: [add-region-again]
    The primary region is lost: [fail-region-over]
    The secondary catches up when: []
  BorealisGlobalLag:
    After a burst of writes: []
    If borealis_global_received_bytes_total of the secondary: [repair-platform]
    If a gateway uses a: [repair-platform]
    If StorageHealthy or StorageSpace of: []
    spec.global.maxRpo limits the possible data: [set-max-rpo]
  BorealisGlobalPeerBehind:
    If the region is unreachable: []
    If the region could not: [look]
    If it is seeding, wait: []
    If it is outdated or: []
    If it is permanently lost: [remove-region]
  BorealisGlobalRebuildStuck:
    If clones still read the: [copy-clone]
    If Snapshots are being converted: [delete-snapshot]
    If pods do not start: []
  BorealisGlobalRequestWaits:
    If the target region is: [cancel-region-switchover]
    If only the spec of: [move-primary]
  BorealisHistoryListLong:
    Terminate the session. The alert: [terminate-session]
    Run long reports on a: [change-application, set-parameter]
  BorealisKeyCredentialsExpire:
    The token has a maximum: [replace-token]
    The token has a parent: [replace-token]
    The token may not renew: [repair-service]
    Running pods pick up the: []
  BorealisKeyUnavailable:
    KeyRefused Enable the key, restore: [restore-key]
    GracePeriod The same. The instances: [restore-key]
    KmsUnreachable Unseal Vault, restore the: [repair-service]
    RotationFails Allow the generation of: [repair-service]
    KeyRingLost The ConfigMap NAME-volume was: [bring-nodes-back]
    The cluster then recovers automatically: []
  BorealisLockTableNearlyFull:
    Terminate a session that leaks: [terminate-session]
    If the locks are needed: [set-parameter]
  BorealisLogHeld:
    "held by Snapshot ...: the": [restore, delete-snapshot]
    held by a storage node: [delete-claim]
    "an instance that attaches: find": []
  BorealisLoginsNotReady:
    "MappingInvalid or SecretUnusable: correct the": [correct-mapping]
    "KeysUnknown or CheckFailing: restore the": [repair-service, let-role-in, let-account-in]
    EarlierRelease, or Pending for long: [delete-pod]
  BorealisLogsNotExported:
    "NoStore: set spec.logStore or spec.backup": [set-log-store]
    "StoreFailed or RecordsDropped: correct the": [repair-service]
    "NotInForce: use the engine image": [change-image, apply-maintenance]
    "ExportPending: an instance is unreachable": []
  BorealisMajorUpgradeFailed:
    Remove the obstacles, and repeat: [retry-upgrade]
  BorealisMasterUserSecretUnfit:
    Create or correct the Secret: [correct-master-secret, open-database, end-role-lock]
  BorealisMemberLost:
    Usually no action is required: []
    cannot be replaced while fewer: [bring-nodes-back]
    no Kubernetes node of zone: [add-node]
    failed, with a full disk: [expand-claim]
    failed, with corruption that has: [bring-nodes-back]
    Kubernetes rejects the new claim: [repair-platform]
    To replace a storage node: [delete-claim]
  BorealisMemberSlow:
    The operator replaces a storage: []
    the other one of zone: [repair-platform]
    "more are slow: look at": [switch-over]
    no other Kubernetes node of: [add-node]
    it is replaced once all: [bring-nodes-back]
    cannot be replaced while fewer: [bring-nodes-back]
    If the replacement is slow: [repair-platform]
  BorealisMetricQueryFails:
    If a privilege is missing: [grant-to-monitor]
    If the table has row-level: [query-a-view]
    Otherwise correct the query, or: [correct-spec]
  BorealisNoImages:
    The materializer pod makes the: [delete-pod]
    "ImagesFail: the message contains the": []
    The pod is missing or: [repair-platform]
    The storage nodes have no: [let-volume-grow, expand-claim]
    Its disk is so small: [set-scratch]
    "Replay has stopped: see BorealisReplayStopped": []
    PostgreSQL is waiting for a: [terminate-session]
    The materializer runs but falls: [delete-pod]
    Fewer than four storage nodes: []
  BorealisNoOperator:
    If there are no pods: [install-chart]
    If the pods are Pending: [look]
    If the pods log cannot: [repair-platform]
    If one pod logs holds: [repair-platform]
  BorealisNoWriteQuorum:
    Bring storage nodes back with: [bring-nodes-back]
    Do not delete any claim: []
  BorealisNoWriter:
    Condition WriterAvailable says why there: []
    If storage nodes are missing: []
    If no operator is running: []
    If no instance is running: []
    If every instance reports writing: []
    If the reason is PromotionFails: []
    If an instance stays promoting: []
    Otherwise, delete the instance pods: [delete-pod]
    The message of reason PromotionFails: []
    If the error began with: [revert-parameter]
    If it began with a: [backtrack, restore]
    If it names a fault: [delete-pod]
  BorealisPagesUnavailable:
    If storage nodes are missing: [bring-nodes-back]
    If a restored cluster cannot: [repair-service]
  BorealisParametersRefused:
    Condition ParametersApplied lists each parameter: [revert-parameter, drop-slot]
  BorealisPassesCrash:
    The log entry contains the: [look, delete-operator-pod]
  BorealisPassesFail:
    The reason of condition Reconciled: []
    "ConfigInvalid: the message names the": [correct-spec]
    "NameTaken: an object that does": []
    "KubeError: the API server rejected": [repair-platform]
    "StateBroken: an object of the": []
  BorealisPassesLate:
    The operator logs why the: [delete-operator-pod]
  BorealisPodsIncompatible:
    "RestartNeeded: restart all pods at": [delete-all-pods]
    "OperatorOutdated: upgrade the chart to": [upgrade-chart]
  BorealisPodsNotRunning:
    Condition PodsRunning names the pod: []
    Unschedulable node capacity, zones and: [repair-platform]
    ClaimPending the StorageClass and quotas: [repair-platform]
    ImagePullFailed the registry and the: [repair-platform]
    CrashLooping the output of kubectl: [look]
  BorealisPrimaryKeyMissing:
    Add a primary key. If: [add-key, rewrite-statement]
  BorealisProxyUnavailable:
    "Creating: see BorealisPassesFail": []
    "NoPodReady: see BorealisPodsNotRunning. The operator": []
    "LoginFailed: the writer repairs the": [terminate-idle]
  BorealisReaderLag:
    Compare borealis_instance_receive_lsn, _replay_lsn and _durable_lsn: []
    If the WAL is received: [set-class, repair-platform]
    If the WAL is not: [delete-pod]
  BorealisReadersExcluded:
    Follow BorealisReaderLag. If applications tolerate: [allow-lag]
  BorealisReadersMissing:
    The conditions of the DBInstance: [repair-platform]
  BorealisReplacementStuck:
    If the new node cannot: [add-node]
    If it is catching-up and: []
    If it is current and: []
    If it is catching-up without: []
    If it has failed with: [expand-claim, delete-pod]
    To start over, delete the: [restart-replacement]
  BorealisReplayStopped:
    Do not delete the writer's: []
    If only one pod is: [delete-pod]
    If the resynchronization cannot start: [dump-and-load]
    If it has no space: [let-volume-grow, expand-claim]
    If it has stopped trying: [recover, backtrack]
  BorealisResizeFails:
    "NoRoom: free capacity on that": [repair-platform, switch-over]
    "ResizeRefused: raise the namespace's quota": [repair-platform]
  BorealisRolloutStuck:
    If a restarted pod does: [revert-rollout]
    If the message names another: []
  BorealisSequenceNearEnd:
    Change the column to bigint: [widen-column]
    On MySQL, drop the foreign: [widen-column]
    The alert ends with the: []
  BorealisSessionsBlocked:
    Terminate the session at the: [terminate-session]
    If its work must not: [cancel-statement, end-prepared, change-application]
  BorealisSlotAtRisk:
    "SlotNearLimit: start the consumer. To": [start-consumer, set-parameter, expand-claim, drop-slot]
    "SlotPluginMissing: list the slot's output": [allow-plugin]
    "SlotLost: drop the slot if": [drop-slot]
    See the limit of a: []
  BorealisSnapshotUnusable:
    If it waits for a: []
    "ObjectsMissing or NotRestored: restore the": [repair-service, delete-snapshot, take-snapshot]
  BorealisSpillLimit:
    Cancel a runaway statement with: [cancel-statement]
    On PostgreSQL, end old transactions: [terminate-session]
    If the storage nodes have: []
    If the work is legitimate: [raise-spill-limit, set-scratch]
    A restart frees all that: [switch-over, delete-pod]
  BorealisStatementsTimeOut:
    Tune the slow statements, or: [change-application, correct-spec]
  BorealisStopOrStartStuck:
    stopping Stopped has reason BackingUp: []
    stopping Stopped has reason EndingPods: [bring-nodes-back, delete-dead-node]
    pausing BackupReady is False The: []
    starting or resuming PodsRunning is: [repair-platform]
    starting UpgradeHealthy is False The: [change-image]
    starting StorageHealthy has reason NoWriteQuorum: []
  BorealisStopWaits:
    Let that operation finish, or: [start]
  BorealisStorageCannotGrow:
    "CannotGrow: raise spec.storage.maxSize if the": [let-volume-grow]
    "ExpansionFails: remove the cause that": [repair-platform]
  BorealisStorageFull: &storage-full
    Increase spec.storage.maxSize if the StorageClass: [let-volume-grow]
    If the database is read-only: [let-volume-grow, expand-claim, drop-table]
  BorealisStorageNearlyFull: *storage-full
  BorealisSwitchoverWaits:
    "NoSuccessor or CatchingUp: add a": [add-reader]
    To withdraw the request, also: [cancel-switchover]
  BorealisTaskFailed:
    The message of condition TasksRunning: []
    an SQL statement ... makes: [terminate-session, end-prepared]
    "writing is refused: this build": [change-image]
    "runs without libborealis... (reason LibrariesMissing)": [change-image]
    has suspended its optional tasks: [correct-spec]
    the making of images fails: []
    Any other task that makes: []
    has ended with indicates a: [delete-pod]
  BorealisTempFilesLarge:
    Cancel the statement, which deletes: [cancel-statement]
    Use --terminate for an idle: [terminate-session, limit-temp-files]
    If the statement is expected: [set-threshold]
  BorealisUpgradeStalled:
    Revert to the previous image: [change-image]
  BorealisVolumeAtRisk: &volume-at-risk
    Do not drain Kubernetes nodes: []
    If both storage nodes of: [bring-nodes-back]
    Otherwise, the remedy depends on: []
    "catching-up: wait while borealis_storage_flush_lsn advances": []
    "not-responding or missing: bring its": [bring-nodes-back]
    "failed or disk-lost: see BorealisMemberLost": []
    If the node does not: []
  BorealisVolumeDegraded: *volume-at-risk
  BorealisWraparoundImminent: &wraparound
    First remove what holds vacuum: [end-prepared]
    For a session or a: [vacuum]
    Autovacuum processes the shared catalogs: []
    If you have raised autovacuum_freeze_max_age: [set-threshold]
  BorealisWraparoundNear: *wraparound
  BorealisWritesThrottled:
    If the materializer's Kubernetes node: [delete-pod]
    To accept a larger volume: [end-back-pressure]
  BorealisZonesMissing:
    The zones of a volume: [repair-platform, clone]
    If Kubernetes has fewer zones: []

# The same for the SQL and the commands of other programs in conditions and errors. None: the text is no remedy.
messages:
  crds:
    CREATE DATABASE: [create-by-sql]
    CREATE ROLE: [create-by-sql]
  operator/api/source.py:
    borealis-storage backup ls shows: [verify-backup]
  operator/observe/cluster.py:
    "kubectl annotate dbcluster {} -n {} {}": [adopt-volume]
  operator/plan/access/declared/assessment.py:
    "kubectl label secret {} {}=true": [label-secret]
  operator/plan/cluster/removal.py:
    "kubectl -n {} describe pod {}": [look]
    "kubectl -n {} describe pvc {}": [look]
    "kubectl delete node {}": [delete-dead-node]
  operator/plan/compatibility.py:
    "kubectl delete pods --namespace {} --selector {}={}": [delete-all-pods]
  operator/plan/instances/autoscaling.py:
    kubectl top pods: [ask-platform]
  operator/plan/instances/dangers.py:
    VACUUM: [vacuum]
    borealis_drop_replication_slot: [drop-slot]
  operator/plan/instances/report.py:
    ALTER TABLE: [add-key]
  operator/plan/instances/parameter_values.py:
    borealis_drop_replication_slot: [drop-slot]
  operator/plan/instances/slots.py:
    borealis_drop_replication_slot: [drop-slot]
  operator/plan/lifecycle/deletion.py:
    "kubectl -n {} annotate dbcluster {} {}=true": [skip-final-backup]
    "kubectl -n {} delete snapshot {}": [delete-snapshot]
  operator/plan/rollout/engine_image.py:
    helm rollback: [change-image]
  operator/plan/running.py:
    "kubectl -n {} describe pod {}": [look]
    "kubectl -n {} describe pvc {}": [look]
    "kubectl -n {} logs {} --previous": [look]
    kubectl get storageclass: [list-classes]
  operator/plan/storage/configuration.py:
    borealis-storage inspect shows it: [inspect-disk]
  operator/plan/storage/disks.py:
    "kubectl describe pvc {}": [look]
  engine/offsite/backup/store/choice.py:
    borealis-storage backup ls shows what is there: [verify-backup]
  engine/instance/images/blob_cipher.py:
    borealis-storage image verify: [verify-images]
  engine/instance/logins/checker.py:
    kubectl get --raw /openid/v1/jwks: [read-issuer-keys]
  engine/main/backup_commands.py:
    "borealis-storage backup ls s3://backups/production": [verify-backup]
    "borealis-storage backup verify s3://backups/production shop": [verify-backup]
  engine/main/image_commands.py:
    borealis-storage image diff 3f2a9c01 77b0e4d2: [verify-images]
    borealis-storage image ls: [verify-images]
    borealis-storage image show 3f2a9c01: [verify-images]
    borealis-storage image verify: [verify-images]
    kubectl exec quickstart-storage-0 -- ...: [verify-images]
    kubectl exec quickstart-storage-0 -- borealis-storage image ls: [verify-images]
  engine/main/inspection.py:
    "borealis-storage inspect --json /mnt/copy | jq -r .flush": [inspect-disk]
    borealis-storage inspect /var/lib/borealis: [inspect-disk]
    "borealis-storage verify /mnt/copy && echo whole": [verify-disk]
    borealis-storage verify /var/lib/borealis: [verify-disk]
  engine/engines/mysql/formats/row_events.py:
    XA COMMIT: []
    XA PREPARE: []
  engine/engines/mysql/log/applier.py:
    XA: []
  engine/engines/mysql/plugin/vetting.py:
    SET NAMES: [set-names]
  engine/engines/mysql/plugin/keys.py:
    ALTER TABLE: [replace-generated-key]
  engine/engines/mysql/plugin/logged_text.py:
    CREATE TABLE: [rewrite-statement]
    SET: []
    SET NAMES: [set-names]
  engine/engines/mysql/plugin/refusals.py:
    ALTER COLUMN: [rewrite-statement]
    ALTER TABLE: [rewrite-statement]
    CREATE TABLE: [rewrite-statement]
    SET DEFAULT: [rewrite-statement]
  engine/engines/mysql/plugin/row_order.py:
    ALTER: [grant-alter]
  engine/engines/mysql/sql/aurora.py:
    SET: []
  manage/undoing/mysql/table_lines.py:
    SET: []
  engine/engines/mysql/upgrade/survey.py:
    ALTER USER: [unblock-mysql-upgrade]
    XA COMMIT: [unblock-mysql-upgrade]
    XA ROLLBACK: [unblock-mysql-upgrade]
  engine/engines/postgres/extensions/creation.py:
    ALTER DATABASE: [clear-extension]
  engine/engines/postgres/sql/collations.py:
    ALTER COLLATION: [refresh-collation]
    ALTER DATABASE: [refresh-collation]
    REINDEX: [reindex]
    REINDEX DATABASE: [reindex]
  engine/engines/postgres/sql/database.py:
    ALTER DATABASE: [open-database]
    COMMIT: [end-role-lock]
    GRANT CONNECT: [open-database]
    ROLLBACK: [end-role-lock]
    ROLLBACK PREPARED: [end-prepared-by-sql]
    pg_terminate_backend: [end-role-lock]
  engine/engines/postgres/sql/declared/grants.py:
    REVOKE: [revoke-membership]
  engine/engines/postgres/sql/declared/identities.py:
    ALTER DATABASE: [rename-database-back]
    ALTER ROLE: [rename-role-back]
  engine/engines/postgres/sql/declared/memberships.py:
    ALTER ROLE: [let-role-inherit]
  engine/engines/postgres/statistics/culprits.py:
    VACUUM: [vacuum]
  engine/engines/postgres/upgrade/survey.py:
    COMMIT PREPARED: [end-prepared-by-sql]
    ROLLBACK PREPARED: [end-prepared-by-sql]
  manage/cli/options.py:
    "kubectl get {} {}": []
  manage/cli/output.py:
    kubectl borealis: []
  manage/importing/mysql/accounts.py:
    CREATE: []
    CREATE ROLE: []
    SET DEFAULT: []
  manage/importing/mysql/binlog.py:
    XA START: []
  manage/importing/mysql/dump_end.py:
    SET: []
  manage/importing/mysql/job.py:
    CALL: [terminate-session]
  manage/importing/mysql/replay.py:
    XA: []
  manage/importing/mysql/steps.py:
    CREATE TEMPORARY: [allow-temporary-tables]
  manage/importing/mysql/storage.py:
    SET: []
  manage/importing/mysql/values.py:
    ALTER TABLE: [rebuild-source-table]
  manage/importing/postgres/archive.py:
    SET SESSION: []
  manage/importing/postgres/catalog.py:
    ALTER DEFAULT: []
    GRANT: []
    GRANT OPTION: []
    REVOKE: []
  manage/importing/postgres/subscription.py:
    CREATE: [prepare-import-source]
  manage/kube/client.py:
    helm install borealis helm/borealis: [install-chart]
  manage/operations/backtracks.py:
    kubectl get backtracks -o wide: [list-backtracks]
  manage/operations/creation.py:
    kubectl edit: [correct-spec]
  manage/operations/declarations.py:
    "kubectl edit {} {}": [correct-spec]
  manage/operations/scaling.py:
    kubectl edit: [correct-spec]
  manage/operations/waiting.py:
    "kubectl get pods -A -l app.kubernetes.io/part-of=borealis": [find-operator]
  manage/restoring/mysql/copies.py:
    SET: []
  manage/undoing/mysql/reading.py:
    XA: []
