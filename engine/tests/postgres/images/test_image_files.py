"""PostgreSQL's rules for the files of an image."""

from pathlib import Path

import pytest
from borealis_engine.engines.postgres.image_files import FILES
from borealis_engine.instance.directory.file_listing import find_files
from borealis_engine.service.host.errors import CaptureFailed


def test_the_image_has_what_a_standby_needs_and_nothing_of_one_instance(tmp_path: Path) -> None:
    wanted = {
        "PG_VERSION", "global/pg_control", "global/pg_filenode.map", "pg_xact/0000", "pg_twophase/0000", "base/5/9",
        "base/5/9_fsm", "base/5/9_vm", "base/5/9.1", "base/5/8_init", "base/5/7", "base/5/PG_VERSION",
    }  # fmt: skip
    others = {
        "postgresql.conf", "postgresql.auto.conf", "pg_hba.conf", "pg_ident.conf", "postgresql.conf.partial",
        "server.crt", "server.key", "standby.signal", "postmaster.pid", "postmaster.opts", "backup_label.old",
        "pg_wal/000000010000000000000001", "pg_wal/archive_status/x", "pg_replslot/volume/state", "pg_stat/pgstat.stat",
        "pg_subtrans/0000", "pg_notify/0000", "global/pg_internal.init", "base/5/t3_16384", "base/5/t3_16384_fsm",
        "base/5/8", "base/5/8.1", "base/5/8_vm", "base/pgsql_tmp/pgsql_tmp5.0", "no_base_backup/PG_17/refused",
    }  # fmt: skip
    data = tmp_path
    for path in wanted | others:
        (data / path).parent.mkdir(parents=True, exist_ok=True)
        (data / path).touch()
    (data / "pg_tblspc").mkdir()
    (data / "pg_tblspc/1").symlink_to((data / "no_base_backup").resolve())
    found = find_files(data, FILES)
    assert found.files.keys() == wanted
    assert found.directories == {
        "base", "base/5", "global", "pg_notify", "pg_replslot", "pg_stat", "pg_subtrans", "pg_tblspc", "pg_twophase",
        "pg_wal", "pg_xact",
    }  # fmt: skip
    (data / "pg_tblspc/2").symlink_to("/elsewhere")
    with pytest.raises(CaptureFailed, match="pg_tblspc/2"):
        find_files(data, FILES)


@pytest.mark.parametrize(
    ("path", "relation"),
    [
        ("base/5/16384.12", "base/5/16384"),
        ("base/5/16384_vm.1", "base/5/16384"),
        ("global/1262_fsm", "global/1262"),
        ("pg_tblspc/16400/PG_15_202209061/5/16401_init", "pg_tblspc/16400/PG_15_202209061/5/16401"),
        ("pg_xact/0000", None),
        ("base/5/PG_VERSION", None),
    ],
)
def test_all_files_of_a_relation_are_one(path: str, relation: str | None) -> None:
    assert FILES.table_of(path) == relation


def test_only_the_relations_of_one_database_may_lack_pages() -> None:
    lazy = {"base/5/9", "base/5/9.1", "base/5/9_fsm", "base/5/9_vm.2"}
    others = {"base/5/9_init", "base/5/pg_filenode.map", "global/1262", "global/pg_control", "pg_xact/0000"}
    assert set(filter(FILES.may_lack_pages, lazy | others)) == lazy
