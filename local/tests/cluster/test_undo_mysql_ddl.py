"""`borealis undo` of MySQL's DDL. The oracle is what SHOW CREATE and SELECT gave before the mistake."""

import os
import re
import signal
from contextlib import closing, contextmanager, suppress
from itertools import count

import pymysql
import pytest
from borealis_engine.contract.mysql_names import quote_name
from borealis_local.node.shim import descendants
from borealis_local.sessions import ask
from borealis_manage.importing.mysql.servers import MysqlServer
from borealis_manage.mysql_uri import parse_mysql_uri
from borealis_manage.undoing.mysql.definitions import complete_remainder
from borealis_manage.undoing.mysql.exemption import TriggerExemption
from borealis_manage.undoing.mysql.journal import UndoJournal

from tests import stock_mysql
from tests.command import borealis

from .shops import Shop, run, running
from .test_undo_rows import find_incident, refuse
from .upgrading import begin

__all__ = ["borealis"]
pytestmark = [pytest.mark.cluster, pytest.mark.long, pytest.mark.mysql]

OBJECTS = """
    select if(table_type = 'VIEW', 'view', 'table'), table_name, 1 from information_schema.tables
        where table_schema = database()
    union select routine_type, routine_name, 2 from information_schema.routines where routine_schema = database()
    union select 'trigger', trigger_name, 2 from information_schema.triggers where trigger_schema = database()
    union select 'event', event_name, 3 from information_schema.events where event_schema = database()"""
TRIGGERS = "select trigger_name, action_order from information_schema.triggers where trigger_schema = database()"
STORE = """
    create table customers (id int auto_increment primary key, name varchar(20) charset latin1, unique (name),
        mood enum('a', '😀') default '😀', check (name <> '')) comment 'it''s, (so)';
    create table orders (id int auto_increment primary key, customer int, total float, body text, fulltext (body),
        at timestamp(3) default now(3) on update now(3), twice int as (total * 2) stored,
        constraint buyer foreign key (customer) references customers (id) on delete cascade);
    create table log (day int, what varchar(9)) partition by range (day)
        (partition early values less than (10), partition late values less than maxvalue);
    insert into customers (name) values ('é'), ('b'), ('gone'); delete from customers where name = 'gone';
    insert into orders (customer, total, body) values (1, 1.2345678, 'one'), (2, 2, null);
    insert into log values (1, 'a'), (1, 'a'), (20, 'b');
    create trigger second before insert on orders for each row set new.total = new.total + 1;
    create trigger first before insert on orders for each row precedes second set new.total = new.total * 2;
    create trigger audit after update on orders for each row insert into log values (0, 'update');
    create function total() returns int reads sql data return (select sum(total) from orders);
    create procedure total() select 1;
    create view z_sums as select total() as n from customers; create view a_sums as select n from z_sums"""


@pytest.fixture(scope="module")
def cluster(mysql_binaries):
    with running({"engine": "mysql", "readers": 1}) as local:
        yield local


@pytest.fixture
def shop(cluster, borealis):
    return Shop(cluster, borealis)


def describe(shop, database, uri=""):
    """Return the definitions and rows of a database. The order of a table's indexes is left out."""
    found = {}
    with closing(stock_mysql.connect(uri or shop.uri(database))) as session:
        for kind, name, place in run(session, OBJECTS):
            text = run(session, f"show create {kind} {quote_name(name)}")[0][int(place)]
            lines = [each.rstrip(",;") for each in re.sub(r" CHARACTER SET \w+(?= COLLATE)", "", text).split("\n")]
            found[kind, name] = sorted(lines, key=lambda line: "" if line.startswith("  `") else line)
            if kind == "table":
                found["rows", name] = sorted(run(session, f"select * from {quote_name(name)}"), key=repr)
        return found | {"order": sorted(run(session, TRIGGERS))}


def commit_all(shop, database, *statements):
    """Run each statement by itself, and return the arguments that choose them all."""
    first, *others = (shop.commit(each, database) for each in statements)
    return [first, *(word for each in others for word in ("--include", each))]


def list_conflicts(result):
    objects = {each["name"].rpartition(".")[2]: each["conflict"] for each in result["objects"] if each["conflict"]}
    return objects | {
        each["name"].partition(".")[2]: each["conflicts"] for each in result["tables"] if each["conflicts"]
    }


def list_leftovers(shop):
    query = """
        select schema_name from information_schema.schemata where schema_name like 'borealis_restore%'
        union select trigger_name from information_schema.triggers where trigger_name like 'borealis%'
        union select table_name from information_schema.tables where table_name like 'borealis_restore%'"""
    return ask(shop.uri(), query)


def read_executed(shop):
    return ask(shop.uri(), "select @@gtid_executed")


def await_reader(shop, database):
    uri = f"{shop.local.uri(reader=True).rpartition('/')[0]}/{database}"
    [(executed,)] = read_executed(shop)
    assert ask(uri, f"select wait_for_executed_gtid_set('{executed}', 60)") == [(0,)]
    return uri


def await_line(command, text):
    said = []
    for line in command.stdout:
        if text in line:
            return
        said.append(line)
    pytest.fail("".join(said))


@contextmanager
def waiting_undo(shop, *words):
    """Start an undo, and yield its command once that waits for a lock."""
    with begin(shop.local, "undo", "shop", *words, "--yes") as command:
        try:
            await_line(command, "waiting for locks")
            yield command
        finally:
            command.kill()


def kill_undo(shop, command):
    [pod] = [name for name in shop.local.names("Pod") if "-undo-" in name]
    found = shop.local.client().request("POST", "/local/processes", {"namespace": "default", "name": pod})
    os.kill(descendants(found["processes"][0])[0], signal.SIGKILL)
    command.stdout.read()


class Interrupted(Exception):
    """The session has ended between two statements."""


def interrupt(shop, allowed, work, counted=r"(?i)\b(alter|update|create|drop|rename|delete) "):
    """Do the work of an undo in a session that ends after some counted statements. Return whether it was enough."""
    with MysqlServer(label="cluster", uri=parse_mysql_uri(shop.uri())).session() as session, suppress(Interrupted):
        assert session.column("select get_lock('borealis_undo', 60)") == ["1"]
        budget = iter(range(allowed))

        def run_some(statement, real=session.run):
            if re.search(counted, statement) and next(budget, -1) < 0:
                session.close()
                raise Interrupted
            return real(statement)

        session.run = run_some
        work(session)
        return True
    return False


def complete(session):
    complete_remainder(session, UndoJournal(session, (), print), print)


def complete_in_steps(shop, check):
    """Carry out the remainder of a killed undo, ending each attempt one statement later than the previous one."""
    for allowed in count():
        if interrupt(shop, allowed, complete):
            return
        check()


def test_a_cleaned_database_returns_with_all_its_objects(shop):
    database = shop.create_database(STORE)
    shop.execute(f"create user {database}; grant execute on function total to {database}", database)
    for number in range(170):
        parent = f"t{number - 1}" if number else "customers"
        key = f"foreign key (up) references {parent} (id)"
        shop.execute(
            f"create table t{number} (id int primary key, up int, {key}); insert into t{number} values (1, 1)", database
        )
    shop.execute("create event nightly on schedule every 1 day starts '2037-01-01' do call total()", database)
    shop.execute("create event never on schedule every 1 day starts '2037-01-01' disable do call total()", database)
    is_recorded = f"select 1 from mysql.borealis_events where db = '{database}'"
    shop.local.until(lambda: ask(shop.uri(), is_recorded), "the event is not recorded")
    before = describe(shop, database)
    grants = ask(shop.uri(), f"show grants for {database}")
    order = ("event", "FUNCTION", "PROCEDURE", "view", "table")
    drops = (
        f"drop {kind} {name}" for wanted in order for kind, name in sorted(before.keys() - {"order"}) if kind == wanted
    )
    shop.execute(f"set foreign_key_checks = 0; {'; '.join(drops)}", database)
    shop.execute("create table kept (id int primary key, n int); alter table kept drop n")
    incident = find_incident(shop, database)

    done = shop.undo(incident, "--yes", seconds=600)  # the default suits a few objects, and this has 183

    assert (done["outcome"], done["undoId"], len(done["objects"])) == ("Undone", None, 173 + 3 + 6 + 1)
    assert describe(shop, database) == before
    assert ask(shop.uri(), f"show grants for {database}") == grants
    assert list_leftovers(shop) == []
    on_reader = describe(shop, database, await_reader(shop, database))
    assert (
        on_reader | {("event", "nightly"): before["event", "nightly"]} | {("event", "never"): before["event", "never"]}
        == before
    )
    assert shop.undo(incident, "--yes")["outcome"] == "AlreadyUndone"


def test_rows_of_a_dropped_table_need_the_parents_that_they_had(shop):
    database = shop.create_database(STORE)
    shop.execute("insert into customers (id) values (7); insert into orders (customer) values (7), (1)", database)
    before = describe(shop, database)
    mistake = commit_all(shop, database, "delete from orders where id = 1", "drop table orders")
    shop.execute("delete from customers where id > 1; insert into customers (id) values (7)", database)
    shop.execute("create trigger audit after delete on log for each row set @a = 1", database)
    executed = read_executed(shop)

    plan = shop.undo(*mistake)

    assert list_conflicts(plan) == {"orders": {"orphaned": 2}, "audit": "another object has its name"}
    assert read_executed(shop) == executed
    shop.execute("drop trigger audit", database)
    assert list_conflicts(shop.undo(*mistake, "--yes", code=4)) == {"orders": {"orphaned": 2}}
    assert (list_leftovers(shop), ("table", "orders") in describe(shop, database)) == ([], False)
    [table] = shop.undo(*mistake, "--skip-conflicts", "--yes")["tables"]
    after = describe(shop, database)
    assert after["table", "orders"] == before["table", "orders"]
    assert after["rows", "orders"] == [row for row in before["rows", "orders"] if row[1] == "1"]
    assert [row[:2] for row in ask(shop.uri(), f"select id, customer from {table['sideTable']} order by 1")] == [
        (2, 2),
        (3, 7),
    ]


def test_a_dump_that_was_loaded_over_a_table_goes_unless_others_have_used_it(shop):
    database = shop.create_database(STORE)
    before = describe(shop, database)
    dump = (
        "set foreign_key_checks = 0; drop table if exists customers, absent",
        "create table customers (id int primary key, check (id > 0))",
        "insert into customers values (1), (9)",
        "drop view a_sums",
        "create view a_sums as select 1",
    )
    mistake = commit_all(shop, database, *dump)
    assert "another table or view has the name" in refuse(shop, mistake[0])
    later = shop.commit("insert into customers values (10)", database)
    assert "another transaction has written to it" in refuse(shop, *mistake)
    shop.execute("insert into orders (id, customer) values (5, 9)", database)
    assert "refers to rows that the old table" in refuse(shop, *mistake, "--include", later)
    shop.execute("delete from orders where id = 5; alter table orders auto_increment = 3", database)

    done = shop.undo(*mistake, "--include", later, "--yes")

    assert [each["action"] for each in done["objects"]] == ["drop", "recreate"] * 2
    [(executed,)] = read_executed(shop)
    assert "cannot itself be undone" in refuse(shop, re.sub(r":\d+-", ":", executed))
    assert describe(shop, database) == before
    assert list_leftovers(shop) == []


def test_a_trigger_and_partitions_return_in_their_places(shop):
    database = shop.create_database(STORE)
    before = describe(shop, database)
    drops = ("drop trigger first", "alter table log drop partition early", "drop procedure TOTAL", "drop view z_sums")
    mistake = commit_all(shop, database, *drops)
    shop.execute("insert into log values (2, 'new'); create procedure total() select 2", database)
    assert list_conflicts(shop.undo(*mistake, "--yes", code=4)) == {"total": "another object has its name"}
    assert "early" not in repr(describe(shop, database))
    shop.execute("drop procedure total", database)
    shop.undo(*mistake, "--yes")
    assert ask(shop.uri(database), "select count(*) from log partition (early)") == [(3,)]
    shop.execute("delete from log where what = 'new'", database)
    assert describe(shop, database) == before


def test_a_partition_returns_after_the_next_one_was_added(shop):
    database = shop.create_database("""
        create table t (day int) partition by range (day)
            (partition p1 values less than (10), partition p2 values less than (20));
        insert into t values (1), (11)""")
    mistake = shop.commit("alter table t drop partition p1", database)
    shop.execute(
        "alter table t add partition (partition p3 values less than (30)); insert into t values (21)", database
    )
    shop.undo(mistake, "--yes")
    assert [shop.read(f"t partition (p{number})", database) for number in (1, 2, 3)] == [[(1,)], [(11,)], [(21,)]]


def test_dropped_columns_return_to_the_rows_that_had_them(shop):
    database = shop.create_database("""
        create table owners (id int primary key); insert into owners values (1), (2), (3);
        create table t (code varchar(9) primary key, note varchar(9) default 'none' comment 'a, b', n int,
            owner int, size int not null, loud varchar(9) as (upper(note)),
            at timestamp(6) default now(6) on update now(6),
            key both_ (n, note), unique (size), check (size > 0), foreign key (owner) references owners (id));
        create table fired (n int); create trigger audit after update on t for each row insert into fired values (1);
        insert into t (code, note, n, owner, size) values
            ('a', 'é', 1, 1, 1), ('b', null, 2, 2, 2), ('c', 'c', 3, 1, 3), ('d', 'd', 4, 1, 4), ('e', 'e', 5, 3, 5)""")
    before = describe(shop, database)
    first = shop.commit("alter table t drop loud, drop note, drop foreign key t_ibfk_1, drop owner", database)
    shop.execute("update t set n = 10 where code = 'a'; update t set code = 'x' where code = 'c'", database)
    second = shop.commit("alter table t drop size", database)
    shop.execute("""
        delete from t where code = 'd'; insert into t (code, n) values ('d', 40); alter table t add extra int;
        update t set extra = 1 where code = 'x';
        delete from owners where id > 1; insert into owners values (3)""", database)  # fmt: skip
    kept = "select code, n, at, extra, (select count(*) from fired) from t order by 1"
    others = ask(shop.uri(database), kept)
    executed = read_executed(shop)

    conflicts = list_conflicts(shop.undo(first, "--include", second, "--yes", code=4))

    assert (conflicts.pop("t"), list(conflicts), read_executed(shop)) == ({"orphaned": 2}, ["size"], executed)
    [table] = shop.undo(first, "--include", second, "--skip-conflicts", "--yes")["tables"]
    assert ask(shop.uri(database), kept) == others
    assert ask(shop.uri(database), "select code, note, owner, size from t order by 1") == [
        ("a", "é", 1, 1),
        ("b", None, None, 2),
        ("d", "none", None, None),
        ("e", "e", None, 5),
        ("x", "c", 1, 3),
    ]
    assert ask(shop.uri(), f"select code, owner from {table['sideTable']} order by 1") == [("b", 2), ("e", 3)]
    assert describe(shop, database, await_reader(shop, database)) == describe(shop, database)
    shop.execute("delete from t where size is null; alter table t drop extra, modify size int not null", database)
    after = describe(shop, database)
    for each in (("table", "t"), ("trigger", "audit"), "order"):
        assert after[each] == before[each]
    assert list_leftovers(shop) == []


def test_columns_of_all_types_return_with_the_table_to_which_they_referred(shop):
    database = shop.create_database(stock_mysql.SHOP.replace("definer = root@localhost ", ""))
    shop.execute(f"""
        set @id = 1; {stock_mysql.FILL}
        create table tags (id int primary key); insert into tags values (1);
        alter table kinds add up int, add tag int, add token char(36) default (''),
            add foreign key (up) references kinds (id),
            add foreign key (tag) references tags (id);
        update kinds set up = 1, tag = 1, token = id""", database)  # fmt: skip
    shop.execute("create table twin (id int primary key) select id, document from kinds", database)
    assert "contain dates" in refuse(shop, shop.commit("alter table twin drop document", database))
    shop.execute("update keyless set document = null", database)
    shop.execute(
        "update kinds set document = null where id = 3; alter table kinds alter token set default (uuid())", database
    )
    before = describe(shop, database)
    exact = "select secret, single * 1e0, hex(japanese) from kinds order by id"
    values = ask(shop.uri(database), exact)
    columns = [name for name, *_ in ask(shop.uri(database), "show columns from kinds") if name != "id"]
    clauses = ["drop foreign key kinds_ibfk_1", "drop foreign key kinds_ibfk_2", "drop index functional_index"]
    clauses += [f"drop `{name}`" for name in columns]
    mistake = commit_all(shop, database, f"alter table kinds {', '.join(clauses)}", "drop table tags, keyless")
    assert shop.undo(*mistake, "--yes")["notes"] == []
    assert (describe(shop, database), ask(shop.uri(database), exact)) == (before, values)


def test_narrowed_columns_get_their_old_types_and_values(shop):
    database = shop.create_database("""
        create table t (code varchar(9) primary key, city varchar(20), price decimal(6, 2), body text, n int,
            unique (city));
        insert into t values ('é', 'Łódź', 1.25, '😀', 0), ('b', 'Paris', 2, 'b', 0), ('c', 'Nice', 3.5, null, 0)""")
    before = describe(shop, database)
    lax = "set sql_mode = ''; alter table t"
    changes = ("convert to character set latin1", "change price cost decimal(9, 0) first")
    mistake = commit_all(shop, database, *(f"{lax} {each}" for each in changes))
    shop.execute("update t set n = 1 where code <> 'é'; insert into t (code, cost) values ('d', 123456)", database)
    assert "later values that do not fit the old types of price" in refuse(shop, *mistake)
    shop.execute("update t set cost = 7 where code = 'd'", database)
    assert list_conflicts(shop.undo(*mistake, "--yes", code=4)) == {"t": {"changed": 1}}

    [table] = shop.undo(*mistake, "--skip-conflicts", "--yes")["tables"]

    assert describe(shop, database)["table", "t"] == before["table", "t"]
    assert ask(shop.uri(database), "select code, city, price + 0e0, body, n from t order by 1") == [
        ("b", "Paris", 2, "b", 1),
        ("c", "Nice", 4, None, 1),
        ("d", None, 7, None, None),
        ("é", "Łódź", 1.25, "😀", 0),
    ]
    assert ask(shop.uri(), f"select code, price + 0e0 from {table['sideTable']}") == [("c", 3.5)]


def test_what_has_lost_nothing_stays_and_what_cannot_be_matched_is_refused(shop):
    database = shop.create_database("""
        create table t (id int primary key, price decimal(6, 2), day date, a int); create table bare (a int, b int);
        create table p (id int primary key); create table fresh (id int primary key);
        create table c (id int primary key, a int,
            foreign key (id) references p (id) on update cascade on delete cascade);
        insert into t values (1, 1.5, '2020-01-01', 5); insert into bare values (1, 2);
        insert into p values (1), (2); insert into c values (1, 1), (2, 2)""")
    widening = shop.commit("alter table t modify id bigint, modify price decimal(9, 4), modify day datetime", database)
    before = describe(shop, database)
    again = commit_all(shop, database, "alter table t drop a", "alter table t add a text")
    done = shop.undo(widening, "--include", *again, "--yes")
    assert (done["notes"], describe(shop, database)) == (
        [f"DDL that has dropped no object or value is not undone: transaction {widening}"],
        before,
    )

    assert "no primary key" in refuse(shop, shop.commit("alter table bare drop b", database))
    assert "exchanged the rows" in refuse(shop, shop.commit("rename table t to old, fresh to t", database))
    mistake = shop.commit("alter table c drop a", database)
    shop.execute("delete from p where id = 1; update p set id = 1", database)
    assert "a cascade may since have changed keys" in refuse(shop, mistake)


def test_a_write_just_before_the_lock_is_seen_and_an_interrupted_rewrite_is_completed(shop):
    database = shop.create_database(STORE)
    before = describe(shop, database)
    mistake = commit_all(shop, database, "alter table orders drop body", "drop view a_sums")
    with closing(shop.connect(database)) as writer, closing(shop.connect(database)) as reader:
        run(reader, "begin; select * from customers")  # ALTER TABLE needs the parent, and LOCK TABLES does not
        run(writer, "begin; delete from orders where id = 1; insert into orders (id, customer) values (1, 1)")
        with waiting_undo(shop, *mistake) as command:
            run(writer, "commit")
            await_line(command, "altering")
            kill_undo(shop, command)

    def check():
        """A write is rejected, or else it fires its trigger."""
        with closing(shop.connect(database)) as session:
            try:
                run(session, "begin; update orders set total = 0")
            except pymysql.MySQLError as error:
                rejections.append(error.args[1])
            else:
                assert run(session, "select count(*) from log where what = 'update'") == [("2",)]
                assert run(session, "select body from orders")

    rejections = []
    complete_in_steps(shop, check)
    assert len(rejections) > 4
    assert all("run the same command again" in each for each in rejections)
    assert "an interrupted undo" in shop.undo(*mistake, "--yes")["notes"][0]
    after = describe(shop, database)
    assert after.pop(("rows", "orders"))[0][3] is None
    assert after == {key: value for key, value in before.items() if key != ("rows", "orders")}
    assert list_leftovers(shop) == []


def test_an_interrupted_return_of_tables_is_completed_and_rows_return_once(shop):
    database = shop.create_database(STORE)
    before = describe(shop, database)
    mistake = commit_all(shop, database, "delete from log", "drop table orders", "create table orders (id int)")
    with closing(shop.connect(database)) as writer, closing(shop.connect(database)) as reader:
        run(writer, "begin; select * from customers for update")
        with waiting_undo(shop, *mistake) as command:
            kill_undo(shop, command)
        run(writer, "rollback")
        run(reader, "begin; select * from log")
        run(writer, "lock tables log read")
        with waiting_undo(shop, *mistake) as command:
            run(reader, "select * from orders")  # which keeps it from being dropped
            run(writer, "unlock tables")
            await_line(command, "moving the tables")
            kill_undo(shop, command)
    assert "had chosen other ones" in shop.run("undo", "shop", mistake[0], "--yes", code=1).stderr

    def check():
        """The old table is never seen without its rows and triggers."""
        now = describe(shop, database)
        assert now.get(("rows", "orders"), []) == [] or now == before

    complete_in_steps(shop, check)
    assert shop.undo(*mistake, "--yes")["outcome"] == "Undone"
    assert describe(shop, database) == before
    assert list_leftovers(shop) == []


def test_a_deleted_row_does_not_return_to_another_parent_with_the_same_key(shop):
    database = shop.create_database("""
        create table g (id int primary key);
        create table p (code varchar(9) primary key, g int, foreign key (g) references g (id) on delete cascade);
        create table c (id int primary key, p varchar(9), foreign key (p) references p (code));
        insert into g values (1); insert into p values ('a', null), ('b', 1), ('c', null), ('d', null);
        insert into c values (1, 'a'), (2, 'b'), (3, 'c'), (4, 'd')""")
    first = shop.commit("delete from c", database)
    shop.execute("""
        delete from p where code = 'a'; delete from g; insert into p values ('A', null), ('b', null), ('e', null);
        alter table p add extra int; insert into c values (5, 'e'); update p set extra = 1""", database)  # fmt: skip
    second = shop.commit("delete from c", database)
    with closing(shop.connect(database)) as writer:
        run(writer, "begin; delete from p where code = 'c'; insert into p (code) values ('c')")
        with waiting_undo(shop, first, "--include", second, "--skip-conflicts") as command:
            run(writer, "commit")
            assert "except for 3 conflicts" in command.stdout.read()
    assert shop.read("c", database) == [(4, "d"), (5, "e")]


AUDITED = """
    create table t (id int primary key, n int, word varchar(9)); create table fired (what varchar(9));
    insert into t values (1, 1, 'a'), (2, 2, 'b'), (3, 3, 'c');
    create trigger twice before insert on t for each row set new.n = new.n * 2;
    create trigger plus before insert on t for each row precedes twice set new.n = new.n + 1"""


def describe_rows(shop, database):
    return shop.read("t", database), shop.read("fired", database)


def read_triggers(shop, database):
    """Return all that MySQL stores about the triggers, except for their time of creation."""
    with closing(shop.connect(database)) as session:
        run(session, "set character_set_results = binary")
        return [
            (order, run(session, f"show create trigger {quote_name(name.decode())}")[0][:6])
            for name, order in sorted(run(session, TRIGGERS))
        ]


def test_rows_return_without_firing_triggers_which_stay_as_they_were(shop):
    database = shop.create_database(AUDITED)
    shop.execute(f"create user {database}; grant all on {database}.* to {database}")
    with closing(shop.connect(database)) as session:
        run(session, "set names latin1 collate latin1_german1_ci, sql_mode = 'ANSI,NO_BACKSLASH_ESCAPES'")
        head = f'create definer = {database} trigger "odd one" after update on t for each row'
        run(session, head.encode() + b""" l: begin insert into "fired" values ('\xe9' || '\\'); leave l; end l""")
        run(session, "set names utf8mb4, sql_mode = ''")
        run(session, "create trigger é after delete on t for each row insert into fired values ('😀') -- why")
        run(session, "create trigger kept before delete on fired for each row set @a = 1; do 0")
    before = describe_rows(shop, database), read_triggers(shop, database)
    mistake = shop.commit("delete from t where id < 3; update t set n = 0; insert into t values (4, 4, 'd')", database)
    damaged = describe_rows(shop, database)
    executed = read_executed(shop)
    assert "does not fire the triggers" in shop.undo(mistake)["notes"][0]
    assert read_executed(shop) == executed

    done = shop.undo(mistake, "--yes")

    assert (describe_rows(shop, database), read_triggers(shop, database)) == before
    assert list_leftovers(shop) == []
    assert ask(await_reader(shop, database), TRIGGERS) == ask(shop.uri(database), TRIGGERS)
    assert "drop trigger" not in shop.run("history", "shop", "-d", database, "-o", "json").stdout
    shop.undo(done["undoId"], "--yes")
    assert (describe_rows(shop, database), read_triggers(shop, database)) == (damaged, before[1])


def test_a_trigger_that_cannot_be_created_again_is_not_dropped(shop):
    database = shop.create_database(AUDITED)
    shop.execute("create trigger broken after insert on t for each row set @a = new.word", database)
    shop.execute("alter table t drop word", database)
    before = read_triggers(shop, database)
    mistake = shop.commit("delete from t", database)
    assert "broken cannot be created again" in refuse(shop, mistake)
    shop.execute(f"alter database {database} collate utf8mb4_bin")
    assert "has had another collation" in refuse(shop, mistake)
    assert (read_triggers(shop, database), shop.read("t", database), list_leftovers(shop)) == (before, [], [])


def test_no_write_passes_without_its_triggers_wherever_an_undo_is_killed(shop):
    database = shop.create_database(AUDITED)
    before = read_triggers(shop, database)
    outcomes = []

    def check():
        """A write is rejected, or else it fires both triggers in their order. The lock of the undos is no way in."""
        with closing(shop.connect(database)) as session:
            assert run(session, "select get_lock('borealis_undo', 60)") == [("1",)]
            try:
                run(session, "begin; insert into t values (9, 1, '')")
            except pymysql.MySQLError as error:
                outcomes.append(error.args[1])
            else:
                outcomes.append(run(session, "select n from t where id = 9")[0][0])

    def exempt_and_restore(session):
        journal = UndoJournal(session, (), print)
        exemption = TriggerExemption(session, journal, print)
        with exemption.restoring():
            exemption.exempt({(database, "t"): exemption.list_firing((database, "t"), ["INSERT"])})

    for allowed in count():
        has_ended = interrupt(
            shop, allowed, exempt_and_restore, rf"(?i)trigger `{database}`|(into|from) \w+\.remainder"
        )
        check()
        assert interrupt(shop, 1000, complete)
        assert (read_triggers(shop, database), list_leftovers(shop)) == (before, [])
        if has_ended:
            break
    assert {each for each in outcomes if "run the same command again" not in each} == {"4"}
    assert len(outcomes) > 20


def test_triggers_fire_for_others_during_an_undo_and_return_after_a_kill(shop):
    database = shop.create_database(f"{AUDITED}; create table u like t; insert into u select * from t")
    shop.execute("create trigger other before insert on u for each row set new.n = 0", database)
    before = describe(shop, database)
    mistake = commit_all(shop, database, "delete from t", "delete from u", "drop table fired")
    with closing(shop.connect(database)) as reader:
        run(reader, "begin; select * from u")  # which keeps its trigger from being replaced
        with waiting_undo(shop, *mistake) as command:
            assert "borealis undo" in repr(read_triggers(shop, database))
            shop.execute("insert into t values (8, 1, '')", database)
            kill_undo(shop, command)
    shop.execute("insert into t values (9, 2, '')", database)
    assert shop.read("t", database) == [(8, 4, ""), (9, 6, "")]
    shop.undo(*mistake, "--yes")
    shop.execute("delete from t where id > 7", database)
    assert (describe(shop, database), list_leftovers(shop)) == (before, [])


def test_no_row_comes_to_refer_to_a_loaded_table_that_is_about_to_be_dropped(shop):
    database = shop.create_database(STORE)
    before = describe(shop, database)
    dump = ("set foreign_key_checks = 0; drop table customers", "create table customers (id int primary key)")
    mistake = commit_all(shop, database, "delete from log", *dump, "insert into customers values (9)")
    with closing(shop.connect(database)) as writer, closing(shop.connect(database)) as reader:
        run(writer, "lock tables log read")
        with waiting_undo(shop, *mistake) as command:
            run(reader, "begin; select * from customers")  # which keeps it from being dropped
            run(writer, "unlock tables")
            await_line(command, "moving the tables")
            for write in ("insert into customers values (10)", "insert into orders (customer) values (9)"):
                with pytest.raises(pymysql.MySQLError, match="borealis undo is changing this table"):
                    run(writer, write)
            run(reader, "rollback")
            assert "Undid" in command.stdout.read()
    assert (describe(shop, database), list_leftovers(shop)) == (before, [])


KEYED = """
    create table p (id int primary key); insert into p values (1), (2);
    create table c (id int primary key, p int, up int, code varchar(9), unique short (code(3)),
        key both_ (code, id desc),
        constraint positive check (id > 0), foreign key (p) references p (id) on delete cascade,
        constraint boss foreign key (up) references c (id));
    insert into c values (1, 1, null, 'a'), (2, 2, 1, 'b')"""
UNKEYING = "alter table c drop foreign key c_ibfk_1"


@pytest.mark.parametrize(
    "statements",
    [
        (UNKEYING, "drop table p"),
        (UNKEYING, "drop index p on c", "drop table c"),
        (UNKEYING, "alter table c drop p"),
        (UNKEYING, "delete from p", "alter table c drop foreign key boss, drop key boss, drop check positive"),
        (
            "drop index short on c",
            "update c set code = 'x'",
            "create index brief on c (code)",
            "drop index brief on c",
        ),
        (UNKEYING, "alter table c drop p", "insert into c (id) values (3)", "alter table c drop code", "drop table c"),
    ],
    ids=["parent", "child", "column", "rows", "unique", "column and table"],
)
def test_dropped_keys_return_with_the_rest_of_a_migration(shop, statements):
    database = shop.create_database(KEYED)
    before = describe(shop, database)
    done = shop.undo(*commit_all(shop, database, *statements), "--yes")
    assert (describe(shop, database), list_leftovers(shop)) == (before, [])
    assert describe(shop, database, await_reader(shop, database)) == before
    assert not any("stay" in each for each in done["notes"])


def test_dropped_keys_that_no_longer_fit_are_conflicts(shop):
    database = shop.create_database(KEYED)
    before = describe(shop, database)
    drops = (
        f"{UNKEYING}, drop key short, add extra int",
        "alter table c drop foreign key boss",
        "drop index both_ on c",
    )
    mistake = commit_all(shop, database, *drops)
    shop.execute("insert into c (id, p, code) values (3, 7, 'a'); create index both_ on c (id, p)", database)
    swap = shop.commit("alter table c rename column up to extra, rename column extra to up", database)
    executed = read_executed(shop)

    stopped = shop.undo(*mistake, "--yes", code=4)

    assert list_conflicts(stopped) == {
        "c_ibfk_1": "the rows violate it",
        "short": "the rows violate it",
        "both_": "another object has its name",
        "boss": f"transaction {swap} has since changed {database}.c",
    }
    assert (read_executed(shop), "other changes" in stopped["notes"][0]) == (executed, True)
    shop.execute("delete from c where id = 3; drop index both_ on c", database)
    shop.undo(*mistake, "--skip-conflicts", "--yes")
    shop.execute("alter table c drop up; alter table c rename column extra to up", database)
    assert describe(shop, database)["table", "c"] == [
        each for each in before["table", "c"] if "FOREIGN KEY (`up`)" not in each
    ]


@pytest.mark.parametrize("loss", ["drop table c", "alter table c drop p"])
def test_what_returns_under_a_dropped_key_needs_the_parent_that_it_had(shop, loss):
    database = shop.create_database(KEYED)
    mistake = commit_all(shop, database, UNKEYING, loss)
    shop.execute("delete from p where id = 2; insert into p values (2)", database)
    assert list_conflicts(shop.undo(*mistake)) == {"c": {"orphaned": 1}}


def test_a_dropped_key_does_not_return_over_a_row_that_commits_during_the_undo(shop):
    database = shop.create_database(KEYED)
    mistake = shop.commit(UNKEYING, database)
    with closing(shop.connect(database)) as writer:
        run(writer, "begin; insert into c (id, p) values (3, 7)")
        with waiting_undo(shop, mistake) as command:
            run(writer, "commit")
            assert "the rows violate it" in command.stdout.read()
    assert "c_ibfk_1" not in repr(describe(shop, database))


def test_a_table_that_was_written_between_its_lost_column_and_its_drop_is_refused(shop):
    database = shop.create_database(KEYED)
    first = shop.commit("alter table c drop code", database)
    shop.execute("insert into c (id) values (3)", database)
    assert "before it lost a column" in refuse(shop, first, "--include", shop.commit("drop table c", database))


def test_a_migration_that_restates_the_key_and_changes_a_time_into_a_timestamp_is_undone(shop):
    database = shop.create_database("""
        create table t (id int primary key, a int, at datetime(3));
        insert into t values (1, 1, '2020-01-01 10:00:00.4')""")
    before = describe(shop, database)
    changes = ("drop a", "change id id int not null", "modify at timestamp null")
    done = shop.undo(*commit_all(shop, database, *(f"alter table t {each}" for each in changes)), "--yes")
    assert describe(shop, database) == before
    assert done["notes"][-1].endswith("converted to datetime(3) in the time zone UTC")
