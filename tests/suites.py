"""A plugin of pytest: which tests each target of make runs, and where the time of a run went.

`make test` runs the tests without the marker `long`, and `make test-long` those with it. `make check` also leaves out
`slow`, `postgres` and `cluster`. A test has a marker if it says so itself, or if its id begins with an entry below.
The tests in REPEATS run only with DEPTH=full, and so do most tests of agents on MySQL: see ON_MYSQL.
"""

import os
from collections import Counter
from pathlib import PurePosixPath

import pytest

FULL = os.environ.get("DEPTH") == "full"  # a test that repeats itself with other seeds does so more often

# These are slow and long, and only compute: no server, no deadline. CI runs them on CPU time that others leave.
PATIENT = (
    "engine/tests/core/test_retention.py::test_a_floor_never_falls",
    "engine/tests/core/test_simulation.py",
    "engine/tests/store/test_inspection.py",
    "engine/tests/store/test_repair.py",
    "operator/tests/operator_suite/access/test_certificates.py",
    "operator/tests/operator_suite/access/test_secrets.py",
    "operator/tests/operator_suite/api/test_bad_specs.py",
    "operator/tests/operator_suite/cluster/test_backtracks.py",
    "operator/tests/operator_suite/cluster/test_budgets.py",
    "operator/tests/operator_suite/cluster/test_encryption.py",
    "operator/tests/operator_suite/cluster/test_final_backup.py",
    "operator/tests/operator_suite/cluster/test_pins.py",
    "operator/tests/operator_suite/cluster/test_releases.py",
    "operator/tests/operator_suite/cluster/test_stored_snapshots.py",
    "operator/tests/operator_suite/instances/test_materializer.py",
    "operator/tests/operator_suite/instances/test_rollout.py",
    "operator/tests/operator_suite/maintenance/test_stop.py",
    "operator/tests/operator_suite/maintenance/test_upgrade.py",
    "operator/tests/operator_suite/observe/test_damaged_objects.py",
    "operator/tests/operator_suite/pods/test_digest.py",
    "operator/tests/operator_suite/pods/test_storage_rollout.py",
    "operator/tests/operator_suite/reconcile/test_endurance.py",
    "operator/tests/operator_suite/reconcile/test_scenarios.py::test_a_crash_after_each",
    "operator/tests/operator_suite/storage/test_growth.py",
    "operator/tests/operator_suite/storage/test_growth_simulation.py",
    "operator/tests/operator_suite/storage/test_hosts.py",
    "operator/tests/operator_suite/storage/test_page_nodes.py",
    "operator/tests/operator_suite/storage/test_replacement.py",
    "operator/tests/operator_suite/storage/test_replacement_safety.py::test_a_crash_after_each",
    "operator/tests/operator_suite/storage/test_slow_members.py",
)
# These take two seconds or more, so `make check` leaves them out.
SLOW = (
    *PATIENT,
    "engine/tests/backup/test_log_copier.py",
    "engine/tests/client/log/test_long_records.py",
    "engine/tests/core/test_membership.py::test_what_is_pulled_from_several",
    "engine/tests/images/test_capture.py",
    "engine/tests/images/test_missing_pages.py::test_random_operations",
    "engine/tests/main/test_backup_commands.py",
    "engine/tests/main/test_materializer.py",
    "engine/tests/postgres/formats/test_wal_scan.py",
    "engine/tests/storage/test_node_lender.py",
    "engine/tests/storage/test_strangers.py",
    "engine/tests/store/test_commands.py",
    "engine/tests/store/test_direct.py",
    "engine/tests/store/test_journal.py::test_what_append_returned_for",
    "engine/tests/transport/test_renewal.py",
    "local/tests/cli/test_local_commands.py",
    "local/tests/cli/test_manifests.py",
    "local/tests/cli/test_state_directory.py",
    "local/tests/cluster/test_bad_input_refused.py",
    "local/tests/conformance/",
    "local/tests/node/test_local_kubelet.py",
    "local/tests/server/test_local_access.py",
    "manage/tests/cli/test_token.py",
    "manage/tests/cli/test_uri.py",
    "manage/tests/status/",
    "operator/tests/operator_suite/observe/test_links.py",
    "operator/tests/operator_suite/reconcile/test_daemon.py",
)
# Here every test that is `slow` or `postgres` is long. So is each that boots a local cluster or mysqld.
LONG = (
    *PATIENT,
    "engine/tests/agent/",
    "engine/tests/backup/",
    "engine/tests/client/log/test_leader_lender.py",
    "engine/tests/images/test_capture.py",
    "engine/tests/images/test_missing_pages.py",
    "engine/tests/main/",
    "engine/tests/postgres/images/test_images.py",
    "engine/tests/postgres/images/test_imaging.py",
    "engine/tests/postgres/images/test_lazy_writer.py",
    "engine/tests/postgres/images/test_small_disk.py",
    "engine/tests/postgres/sql/test_database.py",
    "engine/tests/postgres/test_trial.py",
    "engine/tests/postgres/test_tuning.py",
    "engine/tests/preload/test_wrapped_calls.py",
    "engine/tests/storage/",
    "local/tests/cli/test_local_commands.py",
    "local/tests/conformance/test_conformance_clients.py",
    "local/tests/node/test_local_kubelet.py",
    "local/tests/soak/",
    "manage/tests/cli/test_kubectl_manners.py",
    "manage/tests/cli/test_lifecycle.py",
    "manage/tests/cli/test_which_cluster.py",
    "manage/tests/importing/",
    "operator/tests/",
    "tests/test_repository_calls.py",
)
# Except for these on PostgreSQL: a failover of agents, and a cluster with failovers, a backtrack and a restore.
SHORT = (
    "engine/tests/agent/units/",
    "engine/tests/agent/test_agent_failover.py::test_creation_failover_under_load",
    "local/tests/cluster/test_whole_cluster.py::test_the_writers_postgres_is_killed",
    "local/tests/cluster/test_whole_cluster.py::test_the_writer_is_killed_while_the_operator",
    "local/tests/cluster/test_whole_cluster.py::test_a_backtrack_and_a_restore",
    "local/tests/cluster/test_whole_cluster.py::test_a_stop_ends_all_pods",
    "local/tests/cluster/test_whole_cluster.py::test_deletion_leaves_nothing",
)
# These files take minutes, and begin first: else one worker would run them at the end while the other one waits.
FIRST = ("tests/test_installation.py", "tests/test_releases.py")
# Each of these shows what another test shows in every run, and repeats it in another place.
REPEATS = {
    "e2e/test_bad_input.py::test_conditions": (
        "local/tests/cluster/test_bad_input.py::test_an_image_that_cannot_be_pulled"
    ),
    "e2e/test_bad_input.py::test_instances_of_users": (
        "local/tests/cluster/test_bad_input.py::test_an_instance_of_an_unknown_class"
    ),
    "e2e/test_command.py::test_command": "manage/tests/cli/test_first_day.py",
    "e2e/test_damage.py::test_directory_wiped": (
        "engine/tests/storage/test_member_replacement.py::test_a_member_whose_disk_was_wiped"
    ),
    "e2e/test_damage.py::test_flipped_bits": "engine/tests/storage/test_repair.py::test_the_scrub_finds_damage",
    "e2e/test_damage.py::test_zone_and_one_node_killed": (
        "local/tests/cluster/test_whole_cluster.py::test_a_zone_loses_power"
    ),
    "e2e/test_docs.py::test_commands": (
        "local/tests/cluster/test_docs.py::test_the_commands_of_a_page_work[docs/start/quickstart.md]"
    ),
    "e2e/test_drain.py::test_all_workers_drained": "e2e/test_unnoticed.py::test_drain",
    "e2e/test_gray.py::test_full_disk": "engine/tests/storage/test_repair.py::test_members_that_are_full",
    "e2e/test_gray.py::test_slow_storage_node": "engine/tests/storage/test_slow_members.py::test_two_slow_members",
    "e2e/test_healing.py::test_claim_of_storage_node_deleted": (
        "engine/tests/storage/test_member_replacement.py::test_a_member_whose_disk_was_wiped"
    ),
    "e2e/test_healing.py::test_everything_stopped": (
        "local/tests/cluster/test_whole_cluster.py::test_everything_is_stopped"
    ),
    "e2e/test_healing.py::test_kubernetes_node_gone": (
        "operator/tests/operator_suite/storage/test_replacement.py::test_a_kubernetes_node_that_is_gone"
    ),
    "e2e/test_operations.py::test_leader_and_writer_lost": "e2e/test_unnoticed.py::test_no_operator",
    "e2e/test_operations.py::test_uninstall": "e2e/test_unnoticed.py::test_no_operator",
    "e2e/test_operations.py::test_upgrade": "e2e/test_upgrade.py::test_from_the_last_release",
    "e2e/test_parameters.py::test_by_reload": "local/tests/cluster/test_parameters.py::test_what_reloads",
    "e2e/test_parameters.py::test_by_restart": "e2e/test_unnoticed.py::test_parameter",
    "e2e/test_parameters.py::test_misspelt": "local/tests/cluster/test_bad_input.py::test_a_misspelt_parameter",
    "e2e/test_placement.py::test_all_pods_changed": "e2e/test_upgrade.py::test_from_the_last_release",
    "e2e/test_regions.py::test_two_kubernetes_clusters": "e2e/test_regions.py::test_two_namespaces",
    "e2e/test_scaling.py::test_by_load": "operator/tests/operator_suite/instances/test_autoscaling.py",
    "e2e/test_statements.py::test_volume_filled": (
        "engine/tests/agent/test_agent_space.py::test_a_statement_that_would_fill"
    ),
    "e2e/test_strangers.py::test_slow_handshakes": "engine/tests/storage/test_strangers.py::test_slow_handshakes",
    "e2e/test_thin_path.py::test_conformance": "local/tests/conformance/",
    "e2e/test_thin_path.py::test_operator_killed_in_failover": "e2e/test_unnoticed.py::test_no_operator",
    "e2e/test_thin_path.py::test_scale": "manage/tests/cli/test_first_day.py::test_a_new_reader_answers",
    "e2e/test_thin_path.py::test_writer_node_frozen": (
        "engine/tests/agent/test_agent_failover.py::test_a_frozen_writer_cannot_commit"
    ),
    "e2e/test_thin_path.py::test_writer_process_killed": "e2e/test_unnoticed.py::test_no_operator",
    "e2e/test_thin_path.py::test_zone_of_storage_lost": (
        "local/tests/cluster/test_whole_cluster.py::test_a_zone_loses_power"
    ),
    "e2e/test_time_travel.py::test_backtrack": (
        "local/tests/cluster/test_whole_cluster.py::test_a_backtrack_and_a_restore"
    ),
    "e2e/test_time_travel.py::test_clone_under_load": "engine/tests/agent/test_agent_restore.py::test_clones_serve",
    "e2e/test_tls.py::test_password_changes": "local/tests/cluster/test_parameters.py::test_a_changed_password",
    "e2e/test_unnoticed.py::test_class": "e2e/test_unnoticed.py::test_parameter",
    "e2e/test_unnoticed.py::test_image": "e2e/test_upgrade.py::test_from_the_last_release",
    "e2e/test_unnoticed.py::test_no_api": "e2e/test_unnoticed.py::test_no_operator",
    "e2e/test_unnoticed.py::test_zone_cut_off": (
        "engine/tests/agent/test_agent_failover.py::test_a_frozen_writer_cannot_commit"
    ),
    "engine/tests/agent/test_agent_encrypted_copies.py::TestWithoutKey": "e2e/test_backup.py::test_plain_to_encrypted",
    "engine/tests/agent/test_agent_final_backup.py::test_every_commit_arrives": (
        "e2e/test_backup.py::test_restore_from_nothing"
    ),
    "engine/tests/agent/test_agent_images.py::test_a_failover_while_an_image_is_made": (
        "engine/tests/agent/test_agent_images.py::test_a_materializer_that_dies_or_freezes"
    ),
    "engine/tests/agent/test_agent_images.py::test_the_only_instance_comes_back": (
        "engine/tests/agent/test_agent_restore.py::test_a_transaction_with_many_subtransactions"
    ),
    "engine/tests/agent/test_agent_keys.py::test_a_silent_kms_stops_nothing": "e2e/test_backup.py::test_key_disabled",
    "engine/tests/agent/test_agent_odd_paths.py": "local/tests/cli/test_state_directory.py::test_an_odd_path_reaches",
    "engine/tests/agent/test_agent_restore.py::test_a_new_volume_begins_with": (
        "local/tests/cluster/test_whole_cluster.py::test_a_backtrack_and_a_restore"
    ),
    "engine/tests/agent/test_agent_serving.py::test_clients_verify_the_server": "e2e/test_tls.py::test_verify_full",
    "engine/tests/agent/test_agent_serving.py::test_parameters_hold_on_both": (
        "local/tests/cluster/test_parameters.py::test_what_reloads"
    ),
    "local/tests/cluster/test_copied_state.py": (
        "local/tests/cli/test_state_directory.py::test_a_copy_opens_beside_its_original"
    ),
    "local/tests/cluster/test_docs.py::test_the_commands_of_a_page_work[docs/guides/time-travel.md]": (
        "local/tests/cluster/test_whole_cluster.py::test_a_backtrack_and_a_restore"
    ),
    "local/tests/cluster/test_docs.py::test_the_commands_of_a_page_work[docs/start/connect.md]": (
        "manage/tests/cli/test_first_day.py::test_psql_gets_a_verified_connection"
    ),
    "local/tests/cluster/test_parameters.py::test_a_service_account_logs_in": (
        "e2e/test_logins.py::test_service_accounts"
    ),
    "local/tests/cluster/test_parameters.py::test_clients_of_the_proxy": "e2e/test_unnoticed.py::test_parameter",
    "local/tests/cluster/test_parameters.py::test_what_takes_a_restart": "e2e/test_unnoticed.py::test_parameter",
    "local/tests/cluster/test_snapshots.py::test_the_deleted_cluster_comes_back": (
        "e2e/test_backup.py::test_restore_from_nothing"
    ),
    "local/tests/cluster/test_storage_rollout.py": "e2e/test_upgrade.py::test_from_the_last_release",
    "operator/tests/operator_suite/storage/test_growth_simulation.py::test_a_volume_grows_to_128": (
        "operator/tests/operator_suite/storage/test_growth_simulation.py::test_a_volume_outgrows_its_claims"
    ),
}
# The first case of these tests runs each time. Their further cases reach the same end by another fault.
FIRST_CASE = (
    "engine/tests/agent/postgres/test_agent_given_up.py::test_a_leadership_outlives_a_wait",
    "engine/tests/agent/test_agent_failover.py::test_a_commit_that_no_longer_waits",
    "engine/tests/agent/test_agent_images.py::test_a_materializer_that_dies_or_freezes",
    "engine/tests/storage/test_slow_members.py::test_two_slow_members",
    "engine/tests/storage/test_unreadable_images.py::test_whatever_became_of_an_image",
)
# The tests of agents run on both engines. These do in every run; the others repeat them, the soak or PostgreSQL's run.
ON_MYSQL = (
    "engine/tests/agent/mysql/",
    "engine/tests/agent/test_agent_backtrack.py::test_every_time_keeps",
    "engine/tests/agent/test_agent_failover.py::test_a_commit_waits_for_the_volume",
    "engine/tests/agent/test_agent_failover.py::test_a_writer_that_runs_before_its_agent",
    "engine/tests/agent/test_agent_failover.py::test_creation_failover_under_load",
    "engine/tests/agent/test_agent_restore.py::test_a_time_after_which",
)
NAMED_FROM_S = 10  # the summary leaves out files that take less


@pytest.hookimpl(tryfirst=True)  # before -m selects
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    if not FULL:
        repeats = [item for item in items if _is_repeat(item)]
        for test in FIRST_CASE:
            repeats += [item for item in items if item.nodeid.startswith(test) and not _is_repeat(item)][1:]
        config.hook.pytest_deselected(items=repeats)
        items[:] = [item for item in items if item not in repeats]
    items.sort(key=lambda item: not item.nodeid.startswith(FIRST))
    for item in items:
        if item.nodeid.startswith(PATIENT):
            item.add_marker("patient")
        if item.nodeid.startswith(SLOW):
            item.add_marker("slow")
        if _is_long(item.nodeid, {marker.name for marker in item.iter_markers()}):
            item.add_marker("long")


def _is_repeat(item: pytest.Item) -> bool:
    on_mysql = item.nodeid.startswith("engine/tests/agent/") and item.get_closest_marker("mysql") is not None
    return item.nodeid.startswith(tuple(REPEATS)) or (on_mysql and not item.nodeid.startswith(ON_MYSQL))


def _is_long(test: str, markers: set[str]) -> bool:
    if test.startswith(SHORT):
        return "mysql" in markers
    return not markers.isdisjoint({"cluster", "mysql"}) or (
        test.startswith(LONG) and not markers.isdisjoint({"slow", "postgres"})
    )


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--folder-times", action="store_true", help="print the seconds of each folder and its slow files")


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter, config: pytest.Config) -> None:
    if not config.getoption("folder_times"):
        return
    files: Counter[PurePosixPath] = Counter()
    for reports in terminalreporter.stats.values():
        for report in reports:
            if isinstance(report, pytest.TestReport):
                files[PurePosixPath(report.nodeid.partition("::")[0])] += report.duration
    folders: Counter[PurePosixPath] = Counter()
    for file, seconds in files.items():
        folders[file.parent] += seconds
    terminalreporter.section("seconds of each folder, summed over all workers")
    for folder, seconds in folders.most_common():
        terminalreporter.line(f"{seconds:6.0f}  {folder}")
        for file, part in files.most_common():
            if file.parent == folder and part >= NAMED_FROM_S:
                terminalreporter.line(f"{part:14.0f}  {file.name}")
