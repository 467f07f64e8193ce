"""Users' parameters on a real PostgreSQL: checked by its programs, reloaded or deferred, and harmless to its start."""

import asyncio
import shutil
import ssl
import struct
from collections.abc import Callable, Mapping
from contextlib import closing
from dataclasses import replace
from pathlib import Path

import psycopg
import pytest
from borealis_engine.contract.settings import OWN, SLOT_LIMIT, Settings
from borealis_engine.contract.volume import Generation, Lsn, Member, MemberId, VolumeConfig
from borealis_engine.engines.postgres.binaries import Binaries
from borealis_engine.engines.postgres.catalogue import UNFIT, Catalogue, explain_unknown
from borealis_engine.engines.postgres.formats.pgwire import SSL_REQUEST
from borealis_engine.engines.postgres.formats.wal import find_end
from borealis_engine.engines.postgres.log.checkpoints import (
    LEAST,
    choose_log_limit,
    is_other,
)
from borealis_engine.engines.postgres.settings import (
    BUFFERS,
    DEFAULTS,
    LIMITS,
    WAL_SIZE,
    PostgresConfiguration,
    render_configuration,
    render_settings,
)
from borealis_engine.engines.postgres.sql.session import session
from borealis_engine.engines.postgres.testing import MemoryVolume
from borealis_engine.instance.agent.replica import Replica
from borealis_engine.instance.agent.settings.tuning import LONGEST, Make, Tuning, parse_settings
from borealis_engine.instance.images.pace import READ_RATE, REST_S, TRICKLE, Rest, most_log
from borealis_engine.instance.sql_engine import server_certificate
from borealis_engine.instance.sql_engine.setup import MIB, LocalSettings, ServerConfiguration
from borealis_engine.service.host.errors import ServerDied, StartFailed
from borealis_engine.testing.authority import HOST, SERVER, make_certificates
from borealis_engine.testing.waiting import eventually
from borealis_engine.volume.transport.tasks import start_task, stop_tasks
from borealis_engine.volume.transport.tls_files import read_tls_files

type Attach = Callable[..., Replica]
SIX = tuple(Member(id=MemberId(f"m{n}"), name=f"n{n}", zone="abc"[n % 3], weight=10) for n in range(6))
CONFIG = VolumeConfig(cluster_uid="u", generation=Generation(1), revision=1, sealed=True, members=SIX)
PLACE = LocalSettings(name="i", addresses=("127.0.0.1",), port=5432, sockets="/s")


# --- without PostgreSQL ----------------------------------------------------------------------------------------------


def parse(text: str) -> dict[str, str]:
    """Parse configuration lines. Of equal names the last one counts, as in PostgreSQL."""
    return {name: value.strip("'") for name, _, value in (line.partition(" = ") for line in text.splitlines())}


def test_nothing_that_is_borealis_s_own_can_be_replaced() -> None:
    plain = parse(render_configuration(PostgresConfiguration(place=PLACE)))
    # The last two are users' settings that the agent bounds
    assert set(plain) <= {*OWN, *DEFAULTS, *LIMITS, BUFFERS, SLOT_LIMIT, WAL_SIZE}
    everything = {name: "spoilt" for name in plain if name not in {*DEFAULTS, *LIMITS}}
    spoilt = PostgresConfiguration(place=PLACE, parameters=everything)
    assert parse(render_configuration(spoilt)) == plain
    defaults = PostgresConfiguration(place=PLACE, parameters={"log_checkpoints": "on"})
    assert parse(render_configuration(defaults)) == {**plain, "log_checkpoints": "on"}


@pytest.mark.parametrize(
    ("given", "in_force"), [({}, "40MB"), ({WAL_SIZE: "1GB"}, "40MB"), ({WAL_SIZE: "24"}, "24MB")], ids=str
)
def test_checkpoints_are_as_close_as_images_need_them(given: dict[str, str], in_force: str) -> None:
    limit = choose_log_limit(CONFIG, 16.0 * MIB)
    configuration = PostgresConfiguration(place=PLACE, parameters=given, log_limit=limit)
    assert parse(render_configuration(configuration))[WAL_SIZE] == in_force
    assert choose_log_limit(CONFIG, 1.0) == LEAST
    assert [is_other(limit, in_force) for limit, in_force in [(50, 41), (50, 39), (39, 50)]] == [False, True, True]


def test_little_log_waits_for_an_image_where_claims_are_small_or_replay_is_slow() -> None:
    assert most_log(CONFIG, 10.0 * MIB) == 50 * MIB
    assert most_log(CONFIG, 1000.0 * MIB) == 5 * READ_RATE
    one_small = replace(CONFIG, members=(replace(SIX[0], weight=2), *SIX[1:]))
    assert most_log(one_small, 1000.0 * MIB) == 256 * MIB


def test_the_log_rests_while_hardly_any_comes() -> None:
    rest = Rest()
    end = 100 * MIB
    seen = [(0, 0), (REST_S - 1, 0), (REST_S, 0), (REST_S + 1, TRICKLE), (REST_S + 2, TRICKLE + 1), (2 * REST_S + 2, 0)]
    found = [rest.observe(1000.0 + at, Lsn(end + more)) for at, more in seen]
    assert found == [False, False, True, True, False, True]


@pytest.mark.parametrize("own", [{"read_only": True}, {"urgent": True}, {"tls": True}], ids=str)
def test_what_borealis_switches_wins_over_the_user(own: Mapping[str, bool]) -> None:
    switched = replace(PostgresConfiguration(place=PLACE), **own)
    changed = set(parse(render_configuration(switched)).items())
    changed -= set(parse(render_configuration(PostgresConfiguration(place=PLACE))).items())
    assert changed
    against = replace(switched, parameters={name: "spoilt" for name, _ in changed})
    assert changed <= set(parse(render_configuration(against)).items())


@pytest.mark.parametrize(
    ("value", "line"),
    [("a'b", "x = 'a''b'\n"), ("a\\b", "x = 'a\\\\b'\n"), ("a\nfsync = on", "x = 'a\\nfsync = on'\n")],
    ids=["quote", "backslash", "newline"],
)
def test_a_value_stays_one_value_on_one_line(value: str, line: str) -> None:
    assert render_settings({"x": value}) == line


def test_an_unknown_name_comes_with_a_likely_one_but_never_one_that_is_refused_too() -> None:
    assert explain_unknown("wrk_mem", {"work_mem", "fsync"}, 17).endswith("did you mean work_mem?")
    assert explain_unknown("fsynk", {"work_mem", "fsync"}, 17) == "PostgreSQL 17 has no such parameter"


@pytest.mark.parametrize(
    "text",
    ["", "[]", "null", "3", '{"parameters":[]}', '{"parameters":{"a":1}}', '{"read_only":"no"}', '{"digest":7}'],
)
def test_nonsense_is_no_settings(text: str) -> None:
    with pytest.raises(ValueError, match=r".+"):
        parse_settings(text)


@pytest.mark.parametrize(
    ("given", "limit"),
    [({}, 4 << 30), ({SLOT_LIMIT: "512"}, 512 << 20), ({SLOT_LIMIT: "2 GB"}, 2 << 30), ({SLOT_LIMIT: "-1"}, 4 << 30)],
    ids=str,
)
def test_slots_always_have_a_bound_that_never_holds_for_the_log_writers(given: dict[str, str], limit: int) -> None:
    configuration = PostgresConfiguration(place=PLACE, parameters=given)
    assert configuration.slot_limit == limit
    assert parse(render_configuration(configuration))[SLOT_LIMIT] == "-1"


def test_settings_come_back_as_they_went() -> None:
    settings = Settings(parameters={"work_mem": "8MB"}, read_only=True, digest="d")
    assert parse_settings(settings.to_json()) == settings


# --- with PostgreSQL -------------------------------------------------------------------------------------------------


@pytest.mark.postgres
@pytest.mark.parametrize(
    ("name", "value", "words"),
    [
        ("wrok_mem", "8MB", r"PostgreSQL \d+ has no such parameter; did you mean work_mem\?"),
        ("work_mem", "lots", 'invalid value for parameter "work_mem": "lots"'),
        ("work_mem", "1", "1 kB is outside the valid range"),
        ("log_statement", "some", r"invalid value.*Available values: none, ddl, mod, all"),
        ("timezone", "Nowhere", "Nowhere"),
        ("block_size", "16384", 'parameter "block_size" cannot be changed'),
        ("include", "/etc/passwd", "has no such parameter"),
        ("fsync", "off", "Borealis's own: durability"),
        ("post_auth_delay", "60", "delays every connection"),
        ("session_preload_libraries", "auto_explain,nix", "this engine image has no library nix"),
        ("Work_Mem", "8MB", "not a valid parameter name"),
        ("a.b.c", "1", "not a valid parameter name"),
        ("work_mem", "1\0", "zero byte"),
        ("my.text", "\ud800", "not valid UTF-8 text"),
        ("my.word", "\udc80", "not valid UTF-8 text"),
        ("dynamic_library_path", "/nowhere", "readers could not follow"),
        ("wal_level", "minimal", "replica and logical only"),
        ("max_slot_wal_keep_size", "-1", "must be a size above 0"),
        ("my.text", "x" * 200_000, "too long"),
    ],
    ids=lambda value: value[:20],
)
@pytest.mark.long
def test_what_is_wrong_is_refused_in_plain_words_and_the_rest_is_taken(
    attach: Attach, binaries: Binaries, name: str, value: str, words: str
) -> None:
    catalogue = Catalogue(binaries, attach(1).setup)
    good = {"maintenance_work_mem": "64MB", "my_app.tenant": "it's \\ fine", "search_path": '"$user", public'}
    vetted = catalogue.vet({**good, name: value})
    assert vetted.accepted == good
    assert list(vetted.refused) == [name]
    with pytest.raises(AssertionError, match=words):
        raise AssertionError(vetted.refused[name])


@pytest.mark.postgres
@pytest.mark.long
def test_every_parameter_of_our_own_and_every_unfit_one_is_refused(attach: Attach, binaries: Binaries) -> None:
    catalogue = Catalogue(binaries, attach(1).setup)
    vetted = catalogue.vet(dict.fromkeys([*OWN, *UNFIT], "1"))
    assert (vetted.accepted, set(vetted.refused)) == ({}, {*OWN, *UNFIT})


def maker(attach: Attach, server_tls: Path | None = None) -> Make:
    """Return a function that starts instance 1 with a configuration. After a failure it leaves nothing."""

    async def make(configuration: ServerConfiguration) -> Replica:
        replica = attach(1, configuration=configuration, server_tls=server_tls)
        try:
            await replica.start()
        except ServerDied:
            await replica.stop()
            raise
        return replica

    return make


async def begin(attach: Attach, wanted: Settings, server_tls: Path | None = None) -> tuple[Replica, Tuning]:
    """Start instance 1 with the wanted settings."""
    first = attach(1, server_tls=server_tls)
    tuning = Tuning(first.engine, first.setup, wanted)
    return await tuning.start(maker(attach, server_tls)), tuning


async def show(replica: Replica, name: str) -> str:
    """Return a parameter as a client sees it, in a session without settings of its own."""
    conninfo = psycopg.conninfo.make_conninfo(replica.server.sql_address.conninfo(), options="")
    async with await psycopg.AsyncConnection.connect(conninfo, autocommit=True) as connection:
        row = await (await connection.execute("select current_setting(%s)", (name,))).fetchone()
    assert row is not None
    return str(row[0])


@pytest.mark.postgres
@pytest.mark.long
async def test_a_change_is_reloaded_or_waits_for_the_restart_and_a_removal_likewise(attach: Attach) -> None:
    first = Settings(parameters={"work_mem": "5MB", "wrk_mem": "1", "datestyle": "x" * 1000}, digest="one")
    replica, tuning = await begin(attach, first)
    assert (await show(replica, "work_mem"), tuning.digest, tuning.pending) == ("5MB", "one", ())
    assert list(tuning.refused) == ["wrk_mem", "datestyle"]
    assert len(tuning.refused["datestyle"]) == LONGEST

    tuning.want(
        Settings(parameters={"work_mem": "6MB", "wal_buffers": "2MB", "my.app": "'"}, read_only=True, digest="two")
    )
    await tuning.apply(replica.server)
    assert (tuning.digest, tuning.pending, tuning.refused) == ("two", ("wal_buffers",), {})
    shown = [await show(replica, name) for name in ("work_mem", "my.app", "default_transaction_read_only")]
    assert shown == ["6MB", "'", "on"]
    async with session(replica.server.sql_address) as agent:
        row = await (await agent.execute("show default_transaction_read_only")).fetchone()
    assert row == ("off",)

    tuning.want(Settings(digest="three"))
    await tuning.apply(replica.server)
    assert (tuning.digest, tuning.pending, tuning.refused) == ("three", (), {})
    assert [await show(replica, name) for name in ("work_mem", "default_transaction_read_only")] == ["4MB", "off"]


@pytest.mark.postgres
@pytest.mark.long
async def test_a_parameter_of_the_start_waits_also_when_it_is_taken_away(attach: Attach) -> None:
    replica, tuning = await begin(attach, Settings(parameters={"wal_buffers": "2MB"}, digest="one"))
    assert (await show(replica, "wal_buffers"), tuning.pending) == ("2MB", ())
    tuning.want(Settings(digest="two"))
    await tuning.apply(replica.server)
    assert tuning.pending == ("wal_buffers",)


@pytest.mark.postgres
@pytest.mark.long
async def test_a_change_for_a_postgresql_that_has_ended_waits_for_the_next_one(attach: Attach) -> None:
    replica, tuning = await begin(attach, Settings(digest="one"))
    await replica.server.stop()
    tuning.want(Settings(parameters={"work_mem": "6MB"}, digest="two"))
    with pytest.raises(ServerDied, match="has ended"):
        await tuning.apply(replica.server)
    assert tuning.digest == "one"


@pytest.mark.postgres
@pytest.mark.parametrize(
    ("name", "value", "words"),
    [
        ("session_preload_libraries", "/nowhere/nix", "could not access file"),
        ("session_preload_libraries", "$libdir/plugins/nix", "could not access file"),
        ("local_preload_libraries", "auto_explain", "could not access file"),  # it is not in the folder of plugins
    ],
)
@pytest.mark.long
async def test_libraries_that_no_session_can_load_are_taken_back(
    attach: Attach, name: str, value: str, words: str
) -> None:
    given = {"work_mem": "5MB", name: value}
    replica, tuning = await begin(attach, Settings(parameters=given, digest="one"))
    for digest in ("one", "two"):
        tuning.want(Settings(parameters=given, digest=digest))
        await tuning.apply(replica.server)
        assert (await show(replica, "work_mem"), await show(replica, name)) == ("5MB", "")
        assert (tuning.digest, list(tuning.refused), tuning.pending) == (digest, [name], ())
        assert words in tuning.refused[name]


@pytest.mark.postgres
@pytest.mark.parametrize(
    ("name", "good", "wrong"),
    [
        pytest.param("wal_level", "logical", "logicl", id="by Borealis"),
        pytest.param("work_mem", "5MB", "lots", id="by the programs"),
        pytest.param("shared_preload_libraries", "auto_explain", "/nowhere/nix", id="by a start"),
        pytest.param("session_preload_libraries", "auto_explain", "/nowhere/nix", id="by a session"),
    ],
)
@pytest.mark.long
async def test_a_refused_value_keeps_the_last_accepted_one_also_in_a_new_pod(
    attach: Attach, name: str, good: str, wrong: str
) -> None:
    edited = Settings(parameters={name: wrong, "my.app": "new"}, fallbacks={name: good, "my.old": "x"}, digest="two")

    async def check(replica: Replica, tuning: Tuning) -> None:
        assert good in (await show(replica, name)).split(",")
        assert (await show(replica, "my.app"), list(tuning.refused), tuning.pending) == ("new", [name], ())
        assert tuning.refused[name].endswith(f"(it remains {good})")
        await replica.stop()

    replica, tuning = await begin(attach, Settings(parameters={name: good}, digest="one"))
    tuning.want(edited)
    await tuning.apply(replica.server)
    await check(replica, tuning)
    (replica.setup.run / "settings.json").unlink()
    await check(*await begin(attach, edited))


@pytest.mark.postgres
@pytest.mark.long
@pytest.mark.parametrize(("fallbacks", "work_mem"), [({"wal_level": "logical", "work_mem": "5MB"}, "5MB"), ({}, "4MB")])
async def test_a_start_that_fails_for_no_known_parameter_keeps_the_wal_level(
    attach: Attach, fallbacks: dict[str, str], work_mem: str
) -> None:
    async def make(configuration: ServerConfiguration) -> Replica:
        if configuration.parameters.get("work_mem") == "6MB":
            raise StartFailed("no trial shows this", "")
        return await maker(attach)(configuration)

    first = attach(1)
    wanted = Settings(parameters={"wal_level": "logical", "work_mem": "6MB"}, fallbacks=fallbacks)
    tuning = Tuning(first.engine, first.setup, wanted)
    replica = await tuning.start(make)
    assert (await show(replica, "wal_level"), await show(replica, "work_mem")) == ("logical", work_mem)
    assert list(tuning.refused) == ["work_mem"]


@pytest.mark.postgres
@pytest.mark.long
async def test_no_parameter_keeps_the_agent_from_its_work_nor_outlives_a_candidacy(
    attach: Attach, volume: MemoryVolume
) -> None:
    hostile = {
        "statement_timeout": "1",
        "lock_timeout": "1",
        "idle_session_timeout": "1",
        "idle_in_transaction_session_timeout": "1",
        "default_transaction_isolation": "serializable",
        "exit_on_error": "on",
        "client_encoding": "sql_ascii",
        "datestyle": "German",
        "search_path": "public",
        "max_standby_streaming_delay": "7s",
    }
    replica, _ = await begin(attach, Settings(parameters=hostile, digest="one"))
    async with session(replica.server.sql_address) as agent:
        await agent.execute("select pg_sleep(0.05)")
        assert await (await agent.execute("show search_path")).fetchone() == ("pg_catalog",)
        found = find_end(volume.start, bytes(volume.log), replica.image.alignment)
        assert found
        await replica.server.promotion.replay_to(Lsn(found.end))
        query = "show max_standby_streaming_delay"
        assert await (await agent.execute(query)).fetchone() == ("0",)
        await replica.server.promotion.stay_replica()
        assert await (await agent.execute(query)).fetchone() == ("7s",)


@pytest.fixture
def bare(attach: Attach, folder: Path) -> Replica:
    """Return an instance whose certificate folder is empty."""
    empty = folder / "empty"
    empty.mkdir()
    return attach(2, server_tls=empty)


@pytest.mark.postgres
@pytest.mark.long
async def test_a_missing_or_broken_certificate_means_no_tls_and_no_failure(bare: Replica) -> None:
    assert bare.setup.server_tls is not None
    (bare.setup.server_tls / "tls.crt").write_text("nonsense")
    (bare.setup.server_tls / "tls.key").write_text("nonsense")
    await bare.start(lambda line: None)
    assert not bare.server.tls
    assert await show(bare, "ssl") == "off"
    assert not (bare.data / "server.key").exists()


@pytest.mark.postgres
@pytest.mark.long
async def test_a_renewed_certificate_is_shown_to_new_clients_and_a_broken_one_to_none(
    bare: Replica, folder: Path, caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:

    async def verify(secret: Path) -> None:
        reader, writer = await asyncio.open_connection(bare.setup.place.addresses[0], 5432)
        with closing(writer):
            writer.write(struct.pack("!II", 8, SSL_REQUEST))
            assert await reader.read(1) == b"S"
            context = ssl.create_default_context(cafile=secret / "ca.crt")
            await writer.start_tls(context, server_hostname=HOST)

    monkeypatch.setattr(server_certificate, "LOOK_S", 0.01)
    await bare.start(lambda line: None)
    feedback, following = bare.server.background_tasks(None)
    feedback.close()
    task = start_task(following, "following")
    async with session(bare.server.sql_address) as standing:
        for name in ("first", "renewed"):
            secret = make_certificates(folder / name, cluster_uid=name)[SERVER]
            shutil.copytree(secret, bare.setup.server_tls, dirs_exist_ok=True)
            await eventually(lambda secret=secret: bare.server.certificate == read_tls_files(secret).digest, seconds=20)
            await verify(secret)
        shutil.copy(folder / "first" / SERVER / "tls.crt", bare.setup.server_tls)
        await eventually(lambda: "clients get the earlier certificate" in caplog.text, seconds=20)
        await bare.server.configure(bare.server.configuration)
        await verify(secret)
        assert bare.server.certificate == read_tls_files(secret).digest
        await standing.execute("select")
    await stop_tasks(task)
