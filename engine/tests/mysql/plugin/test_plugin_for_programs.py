"""What the plugin does so that ordinary programs run, in a database of release 0.4.0, which generates keys."""

import asyncio

import pymysql
import pytest
from borealis_engine.engines.mysql.plugin import gatekeeper
from borealis_engine.engines.mysql.sql.schema import MASTER_RIGHTS, TEMPLATE
from pymysql.constants import CLIENT, COMMAND

from .test_plugin_in_mysqld import refused

pytestmark = [pytest.mark.mysql, pytest.mark.asyncio(loop_scope="module")]
CREATED = {"sql_generate_invisible_primary_key": "ON", "show_gipk_in_create_table_and_information_schema": "OFF"}
WRITE_ACCOUNTS = "update mysql.user set Super_priv = 'Y' where user = 'nobody'"
DENIED = 1142


async def succeed(source, *statements, **login):
    """Run statements that must not fail, and return the rows of the last one."""
    done = await source.run(*statements, **{"database": "d", **login})
    assert [each for each in zip(statements, done, strict=True) if isinstance(each[1], Exception)] == []
    return done[-1]


def prepare(connection, statement):
    """Prepare a statement by the protocol, and return a function that executes it."""
    connection._execute_command(COMMAND.COM_STMT_PREPARE, statement)
    number = connection._read_packet().get_all_data()[1:5]

    def execute():
        connection._execute_command(COMMAND.COM_STMT_EXECUTE, number + b"\0\1\0\0\0")
        connection._read_packet()

    return execute


async def read_key(source, table):
    query = """
        select column_name from information_schema.statistics
        where table_schema = 'd' and table_name = %s and index_name = 'PRIMARY' order by seq_in_index
    """
    return [name for (name,) in await source.sessions.rows(query, (table,))]


def codes(outcomes):
    return [each.args[0] if isinstance(each, Exception) else 0 for each in outcomes]


# --- privileges -------------------------------------------------------------------------------------------------------


async def test_the_master_user_revokes_whatever_it_has_granted(source):
    await succeed(source, "create user u", "create table t (i int key)", "create procedure p() do 0")
    nothing = await succeed(source, "show grants for u")
    grants = [f"{each} on *.*" for each in (*MASTER_RIGHTS.split(", "), MASTER_RIGHTS)]
    grants += ["all on d.*", "all on d.t", "select (i) on d.t", "execute on procedure d.p", "select on mysql.*"]
    for grant in grants:
        for revoke in (f"revoke {grant} from u", "revoke all privileges, grant option from u"):
            assert await succeed(source, f"grant {grant} to u", revoke, "show grants for u") == nothing
    assert await succeed(source, "grant insert on *.* to u", "revoke all on *.* from u", "show grants for u") == nothing


async def test_the_master_user_sets_passwords(source):
    await succeed(
        source, "create user u", "set password for u = 'one'", "set password for u = 'two' retain current password"
    )
    for password in ("one", "two"):
        assert await source.run("select current_user()", user="u", password=password) == [[("u@%",)]]
    [(_, _, drawn, _)] = await succeed(source, "set password for u to random")
    assert await source.run(user="u", password=drawn) == []


async def test_that_holds_for_roles_procedures_and_prepared_statements_and_opens_no_table(source):
    await succeed(
        source, "create user u, v identified by 'pw'", "create role r", "grant r to v", "set default role r to v",
        f"grant {MASTER_RIGHTS} on *.* to r with grant option",
        f"create procedure p() begin revoke all, grant option from u; set password for u = 'x'; {WRITE_ACCOUNTS}; end",
        "create procedure q() begin declare continue handler for 1269, 3162, 1141 do 0; "
        f"revoke insert on *.* from nobody; {WRITE_ACCOUNTS}; end",
    )  # fmt: skip
    for user in ("app", "v"):
        done = await source.run(
            "grant insert on *.* to u", "revoke insert on *.* from u", WRITE_ACCOUNTS,
            "prepare s from 'revoke all, grant option from u'", "execute s", WRITE_ACCOUNTS,
            "set password for u = 'y'", WRITE_ACCOUNTS, "set password for nobody = 'y'", WRITE_ACCOUNTS,
            "call p()", "call q()", WRITE_ACCOUNTS, "grant update on mysql.* to u", user=user, database="d",
        )  # fmt: skip
        assert codes(done) == [0, 0, DENIED, 0, 0, DENIED, 0, DENIED, 1133, DENIED, DENIED, DENIED, DENIED, 1044]


async def test_a_password_is_set_by_a_prepared_statement_which_opens_no_table_meanwhile(source):
    def work():
        with source.connect() as connection:
            execute = prepare(connection, "set password for u = 'prepared'")
            with pytest.raises(pymysql.OperationalError, match="UPDATE command denied"):
                prepare(connection, WRITE_ACCOUNTS)
            execute()

    await succeed(source, "create user u")
    await asyncio.to_thread(work)
    assert await source.run(user="u", password="prepared") == []


async def test_the_accounts_of_borealis_and_the_limits_of_other_users_stay(source, mysql_binaries):
    for account in ("borealis_admin@localhost", TEMPLATE):
        done = await source.run(
            f"revoke all, grant option from {account}", f"revoke insert on *.* from {account}",
            f"set password for {account} = 'x'",
        )  # fmt: skip
        assert codes(done) == [1227] * 3
    await succeed(
        source, "create user u, v identified by 'pw'", "grant insert, update on *.* to u, v with grant option"
    )
    done = await source.run("set password for u = 'x'", "revoke insert on *.* from u", user="v")  # lacks CREATE USER
    assert codes(done) == [1044, 3879 if mysql_binaries.major == "8.4" else 0]  # 9.7 accepts equal partial revokes
    assert codes(await source.run("update mysql.db set db = db", user="v")) == [1142]


# --- engines and variables --------------------------------------------------------------------------------------------


async def test_innodb_takes_the_place_of_myisam_and_memory(source):
    warnings = await succeed(
        source, "create table searchindex (page int, title text, fulltext (title)) engine = MyISAM", "show warnings"
    )
    assert "Using storage engine InnoDB for table 'searchindex'" in [message for _, _, message in warnings]
    modes = await succeed(
        source, "set sql_mode = 'TRADITIONAL'", "set @before = @@sql_mode", "create table m (i int key) engine = heap",
        "alter table m engine = myisam", "create temporary table t (i int) engine = memory", "insert into t values (1)",
        "create function f() returns int deterministic begin "
        "create temporary table if not exists n (i int) engine = memory; return 1; end",
        "create table selected select f() memory from t",
        "select @@sql_mode = @before, @@sql_generate_invisible_primary_key",
    )  # fmt: skip
    assert modes == [(1, 1)]
    engines = "select distinct engine from information_schema.tables where table_schema = 'd'"
    assert await succeed(source, engines) == [("InnoDB",)]
    others = [f"create table o (i int not null) engine = {name}" for name in ("blackhole", "csv", "mrg_myisam")]
    done = await source.run("create table m (i int) engine = myisam", *others, database="d")
    assert codes(done) == [1050, 3161, 3161, 3161]


async def test_a_variable_may_be_set_to_the_value_in_force(source):
    await succeed(
        source, "SET binlog_format = ROW", "set session binlog_format='row';", "set @@SESSION.binlog_format := 'ROW'",
        "/* a tool */ /*!50108 SET @@binlog_format = \"ROW\"*/", "set local binlog_row_image = full -- all columns",
        "set sql_log_bin = 1", "set innodb_strict_mode = on",
    )  # fmt: skip
    others = [
        "set binlog_format = statement", "set global binlog_format = row", "set binlog_format = row, sql_log_bin = 0",
        "set binlog_format = row; do 1", "set sql_log_bin = 1 - 1", "set global innodb_strict_mode = 0",
    ]  # fmt: skip
    assert codes(await source.run(*others, client_flag=CLIENT.MULTI_STATEMENTS)) == [1227] * len(others)
    assert await succeed(source, "set @binlog_format = 'row'", "select @binlog_format") == [("row",)]


# --- generated keys ---------------------------------------------------------------------------------------------------


async def test_a_table_without_a_key_gets_one_and_its_upsert_is_replayed(source):
    rows = await succeed(
        source, "create table stock (sku int unique, n int)", "insert into stock values (1, 5)",
        "insert into stock values (1, -1), (1, 1), (1, -2) as new on duplicate key update n = stock.n + new.n",
        "create table copied select * from stock", "select * from copied",
    )  # fmt: skip
    assert (rows, await read_key(source, "stock"), await read_key(source, "copied")) == ([(1, 3)], *[["my_row_id"]] * 2)


async def test_the_logged_definition_has_all_options_and_quotes_all_names(source):
    settings = await succeed(
        source, "set sql_mode = 'ANSI,TRADITIONAL', sql_quote_show_create = 0", "set @before = @@sql_mode",
        'create table t ("1e1" varchar(20)) character set latin1', "insert into t values ('café noir')",
        "create table copied character set latin1 select * from t",
        "select @@sql_mode = @before, @@sql_quote_show_create",
    )  # fmt: skip
    assert (settings, await read_key(source, "t")) == ([(1, 0)], ["my_row_id"])


async def test_a_program_that_reads_the_schema_finds_its_own_definition(source):
    await succeed(source, "create table tags (post int, tag int)", "alter table tags add n int first")
    columns = "select column_name from information_schema.columns where table_name = 'tags' order by ordinal_position"
    assert await succeed(source, columns) == [("n",), ("post",), ("tag",)]
    assert await succeed(source, "show keys in tags") == []
    assert "my_row_id" not in str(await succeed(source, "show create table tags"))
    shown = await succeed(source, "set show_gipk_in_create_table_and_information_schema = on", columns)
    assert (shown[0], await read_key(source, "tags")) == (("my_row_id",), ["my_row_id"])


async def test_a_table_is_partitioned_once_it_has_given_its_generated_key_up(source):
    partition = "alter table t partition by hash (a)"
    done = await source.run(
        "create table t (a int)", partition, "alter table t drop my_row_id", partition, database="d"
    )
    assert codes(done) == [0, 1235, 0, 0]
    assert "generated invisible primary key" in done[1].args[1]


async def test_every_form_of_create_table_passes_the_check(source):
    forms = (
        "like bare", "(like keyed)", "((select 1 a))", "(select 1 a) union (select 2)", "as values row (1, 2)",
        "with w as (select 1 a) table w", "(b int) ignore select * from keyed",
        "(`key` int, `primary` int, unique (`key`))",
    )  # fmt: skip
    await succeed(
        source, "create table keyed (a int)", "create table bare (a int)", "alter table bare drop my_row_id",
        "insert into keyed values (1)", "create table if not exists bare (a int)",
        *(f"create table if not exists d.t{number} {form}" for number, form in enumerate(forms)),
        "create procedure p() create table called (a int)", "call p()",
    )  # fmt: skip
    assert (await read_key(source, "bare"), await read_key(source, "called")) == ([], ["my_row_id"])


@pytest.mark.parametrize(
    ("change", "key", "rows"),
    [
        ("ADD CONSTRAINT `t_pk` PRIMARY KEY (`a`, `b`)", ["a", "b"], [(1, 7), (2, 5)]),
        ("MODIFY a int NOT NULL PRIMARY KEY", ["a"], [(1, 7), (2, 5)]),
        ("DROP PRIMARY KEY, ADD PRIMARY KEY (b)", ["b"], [(2, 5), (1, 7)]),
        ("ADD `id` bigint NOT NULL AUTO_INCREMENT PRIMARY KEY", ["id"], [(2, 5, 1), (1, 7, 2)]),
        ("ADD id int unsigned auto_increment first, ADD PRIMARY KEY (id)", ["id"], [(1, 2, 5), (2, 1, 7)]),
        ("DROP my_row_id, DROP PRIMARY KEY, ADD PRIMARY KEY (a)", ["a"], [(1, 7), (2, 5)]),
        ("DROP my_row_id", [], [(2, 5), (1, 7)]),
        ("ADD KEY (a), ADD c int", ["my_row_id"], [(2, 5, None), (1, 7, None)]),
    ],
)
async def test_a_migration_adds_its_own_key(source, change, key, rows):
    found = await succeed(
        source, "create table `é t` (a int not null, b int not null)", "insert into `é t` values (2, 5), (1, 7)",
        "begin", "insert into `é t` values (3, 3)", "rollback",  # the replica's counter is now lower
        f"/* é */ ALTER TABLE `d`.`é t`{change};", "select * from `é t`",
    )  # fmt: skip
    assert (found, await read_key(source, "é t")) == (rows, key)


async def test_a_key_is_added_in_steps_and_by_every_way_to_send_a_statement(source):
    def prepare_and_execute():
        with source.connect(database="d") as connection:
            prepare(connection, "alter table by_protocol add primary key (id)")()

    tables = ("dumped", "by_protocol", "prepared", "é")
    await succeed(
        source, *(f"create table {name} (id int not null)" for name in tables),
        "insert into dumped values (4)", "alter table dumped add primary key (id)",  # as phpMyAdmin writes it
        "alter table dumped modify id int not null auto_increment, auto_increment = 5",
        "alter table dumped modify id int not null", "alter table dumped drop primary key",  # as Django changes a key
        "alter table dumped add primary key (id)", "prepare s from 'alter table prepared add primary key (id)'",
        "execute s", "create temporary table t (id int)", "alter table t add primary key (id)",
    )  # fmt: skip
    await succeed(source, "alter table é add primary key (id)", charset="latin1")
    await asyncio.to_thread(prepare_and_execute)
    assert [await read_key(source, name) for name in tables] == [["id"]] * len(tables)


async def test_within_a_batch_the_refusal_has_a_remedy_that_works(source):
    def send(batch):
        with source.connect(database="d", client_flag=CLIENT.MULTI_STATEMENTS) as connection:
            connection.query(batch)
            while connection._result.has_next:
                connection.next_result()

    await succeed(source, "create table t (a int)", "create table last (a int)")
    with pytest.raises(pymysql.NotSupportedError, match="generated primary key") as caught:
        await asyncio.to_thread(send, "alter table t add primary key (a); do 1")
    clauses = caught.value.args[1].rpartition(": ")[2]
    await asyncio.to_thread(send, f"alter table t {clauses} add primary key (a); alter table last add primary key (a)")
    assert (await read_key(source, "t"), await read_key(source, "last")) == (["a"], ["a"])
    broken = (
        "alter table",
        "alter table d. key",
        "alter table t add key,, ",
        "alter table if key",
        "alter table t add (",
    )
    assert codes(await source.run(*broken, database="d")) == [1064] * len(broken)


@pytest.mark.parametrize(
    ("setting", "definition"),
    [
        ("do 0", "(a int) partition by hash (a)"),
        ("do 0", "(a int auto_increment, key (a))"),
        ("do 0", "(my_row_id int)"),
        ("do 0", "(a int not null unique)"),
        ("do 0", "(a int not null, b char(2) not null, constraint c unique key k (`a`, b desc))"),
        ("do 0", "(f float default 1234567)"),
        ("do 0", "(e enum('😀', '😁'))"),
        ("do 0", "(e set(0xF09F9880) default 0xF09F9880)"),
        ("set names latin1", "(e enum('é') default 'é')"),
        ("set sql_mode = 'NO_BACKSLASH_ESCAPES'", r"(s varchar(9) default 'a\b')"),
        ("set sql_mode = 'NO_BACKSLASH_ESCAPES'", "(s varchar(9) default 'a\nb')"),
    ],
)
async def test_a_table_that_cannot_take_a_generated_key_is_created_without(source, setting, definition):
    await succeed(source, setting, f"create table t {definition}", "create table plain (a int)")
    assert (await read_key(source, "t"), await read_key(source, "plain")) == ([], ["my_row_id"])


# --- statements that mysqld writes anew, and stopwords ----------------------------------------------------------------


async def test_what_the_binlog_would_garble_is_refused(source):
    await succeed(source, "create table moods (id int key, mood enum('😀', '😁'), é int)")
    causes = {
        "create table kept like stage": "SHOW CREATE TABLE",
        "create table kept (like `d`.`stage`)": "SHOW CREATE TABLE",
        "create table kept as select * from moods": "emoji",
        "create table kept select m.Mood from d.moods m": "emoji",
        "create table kept table moods": "emoji",
        "create table kept (e enum('😀', '😁')) select 1 i": "emoji",
        "set innodb_ft_enable_stopword = off": "stopwords",
        "set @a = 1, @@session.innodb_ft_user_stopword_table = 'd/words'": "stopwords",
    }
    done = await source.run("create temporary table stage (s char(9)) charset latin1", *causes, database="d")
    assert [each for each in zip(causes, done[1:], strict=True) if not refused(each[1], causes[each[0]])] == []
    [in_latin1] = await source.run("create table kept select é from moods", database="d", charset="latin1")
    assert refused(in_latin1, "character set latin1")


@pytest.mark.parametrize(
    ("column", "setting", "cause"),
    [
        ("varbinary(9) default 0x5C", "sql_mode = 'NO_BACKSLASH_ESCAPES'", "a backslash"),
        ("binary(3) default 'a'", "sql_mode = 'NO_BACKSLASH_ESCAPES'", "a backslash"),
        ("varbinary(9) default 'é'", "names latin1", "not ASCII"),
    ],
)
async def test_a_binary_default_that_the_binlog_would_garble_is_refused(source, column, setting, cause):
    await succeed(source, f"create table t (i int key, b {column})")
    done = await source.run(f"set {setting}", "create table kept select * from t", database="d")
    assert refused(done[1], cause)


async def test_the_refusals_can_be_turned_off(source, monkeypatch):
    monkeypatch.setattr(gatekeeper, "REFUSING", False)
    await succeed(
        source, "set innodb_ft_enable_stopword = off", "create temporary table stage (i int key)",
        "create table kept like stage", "create table plain (a int)",
    )  # fmt: skip
    assert await read_key(source, "plain") == ["my_row_id"]


async def test_their_harmless_relatives_run(source):
    await succeed(
        source, "create table moods (id int key, mood enum('😀', '😁'), s char(9) default '😀')",
        "create table liked like moods", "insert into liked select * from moods",
        "create table counted select id, s, count(*) n from moods where s <> '😁' group by id",
        "create temporary table a select * from moods", "create temporary table b like a",
        "create table é (é char(3) default 'é表' comment 'é')",
        "set innodb_ft_enable_stopword = on, innodb_ft_user_stopword_table = null",
        "set innodb_ft_enable_stopword = default, @innodb_ft_enable_stopword = 0",
    )  # fmt: skip
    await succeed(source, "create table searched select id from moods where s = 'é'", charset="latin1")
    assert codes(await source.run("create table t like missing", database="d")) == [1146]
    assert await read_key(source, "é") == ["my_row_id"]
