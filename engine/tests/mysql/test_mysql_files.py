"""Which of MySQL's files an image has, and which parameters are Borealis's own."""

import struct

import pytest
from borealis_engine.engines.mysql.catalogue import explain_own
from borealis_engine.engines.mysql.creation import (
    choose_creation_options,
    find_conflicts,
    read_creation_options,
    write_creation_options,
)
from borealis_engine.engines.mysql.image_files import FILES, INNODB_PAGE, find_evictable
from borealis_engine.engines.mysql.mysqld import hide_passwords
from borealis_engine.engines.mysql.settings import (
    KEPT_BINLOG,
    bound_log,
    choose_defaults,
    choose_log_files,
    choose_options,
)
from borealis_engine.instance.sql_engine.setup import LocalSettings, Purpose
from borealis_engine.service.host.errors import CommandFailed
from crc32c import crc32c


def test_an_image_has_the_databases_whatever_their_names_and_nothing_of_one_server():
    kept = {"ibdata1", "mysql.ibd", "undo_001", "undo_1_trunc.log", "#innodb_redo", "binlog", "relay", "server", "hot"}
    dropped = {"binlog.000001", "relay.index", "auto.cnf", "private_key.pem", "server.key", "#ib_16384_0.dblwr", "#tmp"}
    assert FILES.select("", kept | dropped) == kept
    assert FILES.select("binlog", {"binlog.ibd"}) == {"binlog.ibd"}
    assert FILES.select("#innodb_redo", {"#ib_redo7", "#ib_redo8_tmp"}) == {"#ib_redo7"}
    assert [FILES.table_of(path) for path in ("a/t.ibd", "a/t#p#p0.ibd", "mysql.ibd")] == ["a.t", "a.t", None]


def test_a_flipped_bit_in_a_page_is_found():
    page = bytearray(struct.pack(">II12xIH", 0, 3, 99, 17855).ljust(INNODB_PAGE - 4, b"r") + struct.pack(">I", 99))
    page[:4] = (crc32c(page[4:26]) ^ crc32c(page[38:-8])).to_bytes(4)
    half = bytes(INNODB_PAGE // 2)
    assert FILES.find_damaged("a/t.ibd", 5 * len(half), half + page + half) is None
    page[500] ^= 1
    assert FILES.find_damaged("a/t.ibd", 5 * len(half), half + page + half) == 3 * INNODB_PAGE


def test_a_large_buffer_pool_has_at_most_a_thousand_chunks():
    place = LocalSettings(name="i", addresses=(), port=3306, sockets="")
    chosen = (choose_options(place, Purpose.CLIENTS, {"innodb_buffer_pool_size": size}, {}) for size in ("1G", "384G"))
    assert [each["innodb_buffer_pool_chunk_size"] for each in chosen] == ["8M", "394M"]


def test_no_parameter_replaces_a_setting_of_a_server_with_clients():
    place = LocalSettings(name="i", addresses=("127.0.0.1",), port=3306, sockets="")
    fixed = choose_options(place, Purpose.CLIENTS, {}, {}).keys() - choose_defaults(place).keys()
    accepted = {name: "1G" for name in fixed if not explain_own(name)}
    assert list(accepted) == ["temptable_max_mmap"]  # 0.3.0 accepted it, so it is ignored instead of refused
    assert choose_options(place, Purpose.CLIENTS, accepted, {}) == choose_options(place, Purpose.CLIENTS, {}, {})


@pytest.mark.parametrize("name", ["skip_log_bin", "replicate_ignore_db", "plugin_load", "server_id_bits", "init_file"])
def test_other_ways_around_the_volume_are_refused(name):
    assert "Borealis's own" in explain_own(name)


def test_logs_leave_a_small_disk_to_the_pages():
    assert [bound_log(KEPT_BINLOG, mib << 20) >> 20 for mib in (512, 4096, 100000)] == [32, 256, 256]
    sizes = [list(choose_log_files(Purpose.CLIENTS, mib << 20).values()) for mib in (512, 100000)]
    assert sizes == [["8M", "8M"], ["64M", "16M"]]


def test_the_cache_keeps_what_the_agent_reads_of_the_binlog():
    def may_evict(path, offset, unread=(7, 5 << 20)):
        allowed = find_evictable(path, lambda: unread)
        return allowed is None or offset in allowed

    offsets = (0, (5 << 20) - 1, 5 << 20)
    assert [may_evict("binlog.000006", offset) for offset in offsets] == [False, True, True]
    assert [may_evict("binlog.000007", offset) for offset in offsets] == [False, True, False]
    assert [may_evict("binlog.000008", offset) for offset in offsets] == [False, False, False]
    assert [may_evict("binlog.000008", offset, None) for offset in offsets] == [False, True, True]
    assert [may_evict(path, 0) for path in ("", "relay.000001", "binlog/t.ibd")] == [False, True, True]


def test_the_log_shows_no_hash_of_a_password():
    assert "$A$" not in hide_passwords(
        "Query: 'CREATE USER 'a'@'%' IDENTIFIED WITH 'caching_sha2_password' AS '$A$005$x''"
    )


def test_a_database_keeps_the_options_of_its_creation_and_an_older_one_has_none(tmp_path):
    place = LocalSettings(name="a", addresses=(), port=1, sockets="")
    parameters = {"lower_case_table_names": "1", "innodb_ft_enable_stopword": "0", "max_connections": "99"}
    older = choose_options(place, Purpose.CLIENTS, parameters, read_creation_options(tmp_path))
    assert not {"sql_generate_invisible_primary_key", "lower_case_table_names"} & older.keys()
    assert set(find_conflicts(parameters | {"ngram_token_size": "2"}, {})) == parameters.keys() - {"max_connections"}
    write_creation_options(tmp_path, choose_creation_options(parameters))
    created = read_creation_options(tmp_path)
    assert find_conflicts(parameters | {"innodb_ft_enable_stopword": "off"}, created) == {}
    assert choose_options(place, Purpose.RECOVERY, {}, created).items() >= {
        ("lower_case_table_names", "1"), ("innodb_ft_enable_stopword", "OFF"),
        ("sql_generate_invisible_primary_key", "OFF"),
    }  # fmt: skip
    with pytest.raises(CommandFailed, match=r"spec\.parameters\.lower_case_table_names: it must be 0 or 1"):
        choose_creation_options({"lower_case_table_names": "2"})
