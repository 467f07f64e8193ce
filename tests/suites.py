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

# These take two seconds of CPU time or more. `make check` has about 150 for all its tests, and leaves them out.
SLOW = (
    "engine/tests/core/test_retention.py::test_a_floor_never_falls",
    "engine/tests/core/test_simulation.py",
    "engine/tests/images/test_capture.py",
    "engine/tests/images/test_missing_pages.py::test_random_operations",
    "engine/tests/main/test_backup_commands.py",
    "engine/tests/storage/test_node_lender.py",
    "engine/tests/storage/test_strangers.py",
    "engine/tests/store/test_commands.py",
    "engine/tests/store/test_inspection.py",
    "engine/tests/store/test_repair.py",
    "local/tests/cli/test_local_commands.py",
    "local/tests/cluster/test_bad_input_refused.py",
    "local/tests/conformance/test_conformance_clients.py",
    "local/tests/node/test_local_kubelet.py",
    "manage/tests/cli/test_kubectl_manners.py",
    "manage/tests/cli/test_lifecycle.py",
    "manage/tests/cli/test_which_cluster.py",
    "manage/tests/status/",
    "operator/tests/operator_suite/access/test_secrets.py",
    "operator/tests/operator_suite/api/test_bad_specs.py",
    "operator/tests/operator_suite/cluster/test_budgets.py",
    "operator/tests/operator_suite/cluster/test_final_backup.py",
    "operator/tests/operator_suite/cluster/test_pins.py",
    "operator/tests/operator_suite/cluster/test_releases.py",
    "operator/tests/operator_suite/cluster/test_stored_snapshots.py",
    "operator/tests/operator_suite/instances/test_materializer.py",
    "operator/tests/operator_suite/instances/test_rollout.py",
    "operator/tests/operator_suite/observe/test_damaged_objects.py",
    "operator/tests/operator_suite/pods/test_digest.py",
    "operator/tests/operator_suite/pods/test_storage_rollout.py",
    "operator/tests/operator_suite/reconcile/test_daemon.py",
    "operator/tests/operator_suite/reconcile/test_endurance.py",
    "operator/tests/operator_suite/storage/test_growth.py",
    "operator/tests/operator_suite/storage/test_growth_simulation.py",
    "operator/tests/operator_suite/storage/test_hosts.py",
    "operator/tests/operator_suite/storage/test_page_nodes.py",
    "operator/tests/operator_suite/storage/test_replacement.py",
    "operator/tests/operator_suite/storage/test_slow_members.py",
)
# Here every test that calls itself `slow` or `postgres` is long. So is each that boots a local cluster or mysqld.
LONG = (
    "engine/tests/agent/",
    "engine/tests/backup/",
    "engine/tests/client/log/test_leader_lender.py",
    "engine/tests/main/",
    "engine/tests/postgres/sql/test_database.py::test_every_name_that_the_schema_admits",
    "engine/tests/postgres/images/test_images.py",
    "engine/tests/postgres/images/test_imaging.py",
    "engine/tests/postgres/images/test_lazy_writer.py",
    "engine/tests/images/test_missing_pages.py",
    "engine/tests/postgres/images/test_small_disk.py",
    "engine/tests/postgres/test_trial.py",
    "engine/tests/preload/test_wrapped_calls.py",
    "engine/tests/storage/",
    "manage/tests/importing/",
    "local/tests/soak/",
    "operator/tests/",
)
# Except for these: six storage nodes, a failover of agents, and a cluster with a failover, a backtrack and a restore.
SHORT = (
    "engine/tests/agent/units/",
    "engine/tests/agent/test_agent_failover.py::test_creation_failover_under_load",
    "engine/tests/storage/test_volume.py",
    "local/tests/cluster/test_whole_cluster.py",
)
# Each of these shows what another test shows in every run, and repeats it in another place.
REPEATS = {
    "e2e/test_bad_input.py::test_conditions": (
        "local/tests/cluster/test_bad_input.py::test_an_image_that_cannot_be_pulled"
    ),
    "e2e/test_bad_input.py::test_instances_of_users": (
        "local/tests/cluster/test_bad_input.py::test_an_instance_of_an_unknown_class"
    ),
    "e2e/test_command.py::test_command": "e2e/test_docs.py::test_commands",
    "e2e/test_damage.py::test_directory_wiped": (
        "engine/tests/storage/test_member_replacement.py::test_a_member_whose_disk_was_wiped"
    ),
    "e2e/test_damage.py::test_flipped_bits": "engine/tests/storage/test_repair.py::test_the_scrub_finds_damage",
    "e2e/test_gray.py::test_full_disk": "engine/tests/storage/test_repair.py::test_members_that_are_full",
    "e2e/test_gray.py::test_slow_storage_node": "engine/tests/storage/test_slow_members.py::test_two_slow_members",
    "e2e/test_healing.py::test_claim_of_storage_node_deleted": "e2e/test_docs.py::test_commands",
    "e2e/test_healing.py::test_everything_stopped": (
        "local/tests/cluster/test_whole_cluster.py::test_everything_is_stopped"
    ),
    "e2e/test_healing.py::test_kubernetes_node_gone": (
        "operator/tests/operator_suite/storage/test_replacement.py::test_a_kubernetes_node_that_is_gone"
    ),
    "e2e/test_operations.py::test_upgrade": "e2e/test_upgrade.py::test_from_the_last_release",
    "e2e/test_parameters.py::test_by_reload": "local/tests/cluster/test_parameters.py::test_what_reloads",
    "e2e/test_parameters.py::test_by_restart": "local/tests/cluster/test_parameters.py::test_what_takes_a_restart",
    "e2e/test_parameters.py::test_misspelt": "local/tests/cluster/test_bad_input.py::test_a_misspelt_parameter",
    "e2e/test_scaling.py::test_by_load": "operator/tests/operator_suite/instances/test_autoscaling.py",
    "e2e/test_statements.py::test_volume_filled": (
        "engine/tests/agent/test_agent_space.py::test_a_statement_that_would_fill"
    ),
    "e2e/test_strangers.py::test_slow_handshakes": "engine/tests/storage/test_strangers.py::test_slow_handshakes",
    "e2e/test_thin_path.py::test_conformance": "local/tests/conformance/",
    "e2e/test_thin_path.py::test_scale": "e2e/test_scaling.py::test_order_of_scale_in",
    "e2e/test_thin_path.py::test_writer_process_killed": "e2e/test_thin_path.py::test_operator_killed_in_failover",
    "e2e/test_thin_path.py::test_zone_of_storage_lost": (
        "local/tests/cluster/test_whole_cluster.py::test_a_zone_loses_power"
    ),
    "e2e/test_time_travel.py::test_backtrack": (
        "local/tests/cluster/test_whole_cluster.py::test_a_backtrack_and_a_restore"
    ),
    "e2e/test_time_travel.py::test_clone_under_load": "engine/tests/agent/test_agent_restore.py::test_clones_serve",
    "e2e/test_tls.py::test_password_changes": "local/tests/cluster/test_parameters.py::test_a_changed_password",
    "engine/tests/agent/test_agent_final_backup.py::test_every_commit_arrives": (
        "e2e/test_backup.py::test_restore_from_nothing"
    ),
    "local/tests/cluster/test_snapshots.py::test_the_deleted_cluster_comes_back": (
        "e2e/test_backup.py::test_restore_from_nothing"
    ),
    "local/tests/cluster/test_storage_rollout.py": "e2e/test_placement.py::test_quota_and_taints",
    "manage/tests/cli/test_first_day.py::test_a_snapshot_is_restored": "e2e/test_docs.py::test_commands",
    "operator/tests/operator_suite/storage/test_growth_simulation.py::test_a_volume_grows_to_128": (
        "operator/tests/operator_suite/storage/test_growth_simulation.py::test_a_volume_outgrows_its_claims"
    ),
}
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
        config.hook.pytest_deselected(items=repeats)
        items[:] = [item for item in items if item not in repeats]
    for item in items:
        if _is_long(item.nodeid, {marker.name for marker in item.iter_markers()}):
            item.add_marker("long")
        if item.nodeid.startswith(SLOW):
            item.add_marker("slow")


def _is_repeat(item: pytest.Item) -> bool:
    on_mysql = item.nodeid.startswith("engine/tests/agent/") and item.get_closest_marker("mysql") is not None
    return item.nodeid.startswith(tuple(REPEATS)) or (on_mysql and not item.nodeid.startswith(ON_MYSQL))


def _is_long(test: str, markers: set[str]) -> bool:
    if test.startswith(SHORT):
        return False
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
