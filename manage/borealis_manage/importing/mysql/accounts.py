"""Copies accounts and roles, with their passwords and all privileges that the master user can grant."""

import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import Final

from borealis_engine.contract.mysql_names import quote_name

from borealis_manage.importing.importer import name_some
from borealis_manage.importing.mysql.servers import ImportSession, StatementRefused, quote_text, unquote_name
from borealis_manage.importing.mysql.sql_text import NAME, QUOTED, STRING

ALL: Final = "ALL PRIVILEGES"
# Accounts of a server itself, of its packages, of its provider, or of Borealis; and the anonymous one
_RESERVED: Final = re.compile(r"((mysql|mariadb)\..*|debian-sys-maint|rds(admin|_.*|repladmin.*)|borealis_.*|PUBLIC|)")
_LOCAL_ROOTS: Final = frozenset(
    (user, host) for user in ("root", "mysql") for host in ("localhost", "127.0.0.1", "::1")
)
_GRANT: Final = re.compile(
    rf"GRANT ((?:{QUOTED}|[^`'\"])+?) ON ((?:FUNCTION |PROCEDURE )?)(\*|{NAME})\.(\*|{NAME}) TO (.*)", re.DOTALL
)
_METHOD: Final = rf"{NAME}(?: (?:AS|USING) (?:{STRING}|0x\w+))?"
_IDENTIFIED: Final = re.compile(rf" IDENTIFIED (?:BY PASSWORD ({STRING})|(?:WITH|VIA) {_METHOD}(?: OR {_METHOD})*)")
_DEFAULT_ROLES: Final = re.compile(rf" DEFAULT ROLE {NAME}@{NAME}(?:,{NAME}@{NAME})*")
_SYSTEM_DATABASES: Final = ("mysql", "sys", "performance_schema")


@dataclass(frozen=True, slots=True, kw_only=True)
class Grant:
    """A parsed line of SHOW GRANTS that grants privileges on objects."""

    privileges: list[str]  # each with its columns, if it has some
    kind: str  # "FUNCTION ", "PROCEDURE " or nothing
    database: str  # "*" for all; a pattern if `table` is "*"
    table: str  # quoted, or "*"
    grantable: bool

    def covers(self, database: str) -> bool:
        """Return whether this grant applies to `database` or to an object in it. Global grants do not count."""
        if self.table != "*" or self.database == database:
            return self.database == database
        parts = re.findall(r"\\.|.", self.database)
        return bool(re.fullmatch("".join({"%": ".*", "_": "."}.get(at) or re.escape(at[-1]) for at in parts), database))


def parse_grant(line: str) -> Grant | None:
    """Return the grant in a line; None if the line grants a role or a proxy, or revokes."""
    if not (found := _GRANT.match(line)):
        return None
    privileges = [each.strip() for each in re.findall(rf"(?:\((?:{QUOTED}|[^)])*\)|[^,])+", found[1])]
    grantable = "GRANT OPTION" in found[5]
    return Grant(
        privileges=privileges, kind=found[2], database=unquote_name(found[3]), table=found[4], grantable=grantable
    )


def read_privileges(session: ImportSession, database: str = "") -> set[str]:
    """Return the session's global privileges, plus its database-level privileges on `database`."""
    grants = filter(None, map(parse_grant, session.column("show grants")))
    whole = (each for each in grants if each.database == "*" or (database and each.covers(database)))
    return {privilege for each in whole if each.table == "*" for privilege in each.privileges}


def list_definers(target: ImportSession) -> set[tuple[str, str]]:
    """Return user and host of the accounts that the master user can name as definers."""
    return set(_list_accounts(target))


def _list_accounts(session: ImportSession) -> list[tuple[str, str]]:
    rows = session.ask("select user, host from mysql.user order by 1, 2")
    return [(user, host) for user, host in rows if not _RESERVED.fullmatch(user) and (user, host) not in _LOCAL_ROOTS]


class AccountCopy:
    """Copies MySQL accounts and their privileges from the source server to the target.

    This takes two steps. Accounts are created before the schema, because views and routines name them as definers.
    Privileges are granted afterwards, because the objects that they refer to must exist.
    """

    def __init__(self, source: ImportSession, target: ImportSession, databases: Sequence[str]) -> None:
        self._source = source
        self._target = target
        self._databases = databases
        self._accounts = dict[tuple[str, str], str]()  # each with its clause DEFAULT ROLE, if it has one

    def create(self) -> Iterator[str]:
        """Create the source's accounts that are missing on the target, and yield warnings for the user."""
        try:
            found = _list_accounts(self._source)
        except StatementRefused:
            yield "WARNING: no account is imported, because the user in --from lacks SELECT on mysql.*"
            return
        master = self._target.column("select current_user()")[0].rpartition("@")[0]
        for user, host in found:
            if user == master:  # an account with another host could shadow the master user at login
                yield f"not imported: account {user}@{host}, which has the name of the master user"
            else:
                yield from self._create(user, host)
        if local := [f"{user}@{host}" for user, host in self._accounts if host in ("localhost", "127.0.0.1", "::1")]:
            yield f"WARNING: no client of a cluster has the host of {name_some(local)}: see RENAME USER"

    def _create(self, user: str, host: str) -> Iterator[str]:
        if self._source.is_mariadb and not host:
            statement = f"CREATE ROLE {quote_name(user)}"
        else:
            (statement,) = self._source.column(f"show create user {_quote_account(user, host)}")
        roles = _DEFAULT_ROLES.search(statement)
        statement = re.sub("^CREATE (USER|ROLE)", r"\g<0> IF NOT EXISTS", _DEFAULT_ROLES.sub("", statement))
        native = " IDENTIFIED WITH mysql_native_password AS "
        statement = _IDENTIFIED.sub(lambda found: native + found[1] if found[1] else found[0], statement)
        if reason := self._target.attempt(statement):
            if self._target.attempt(_IDENTIFIED.sub(" IDENTIFIED BY RANDOM PASSWORD", statement)):
                yield f"not imported: account {user}@{host} ({reason})"
                return
            yield f"WARNING: {user}@{host} needs a new password, by ALTER USER ({reason})"
        elif not re.search(r" (AS|USING) |^CREATE ROLE|ACCOUNT LOCK", statement):
            yield f"WARNING: {user}@{host} has no password"
        self._accounts[user, host] = roles[0] if roles else ""

    def grant(self) -> Iterator[str]:
        """Grant the global privileges and those on the imported databases, and yield warnings. Safe to repeat."""
        for (user, host), roles in self._accounts.items():
            account = _quote_account(user, host)
            lost = [privilege for line in self._read_grants(account) for privilege in self._grant(account, line)]
            if roles and self._target.attempt(f"alter user {account}{roles}"):
                lost.append(roles.strip())
            if lost:
                yield f"not granted to {user}@{host}: {'; '.join(lost)}"

    def _read_grants(self, account: str) -> list[str]:
        lines = self._source.column(f"show grants for {account}")
        if not self._source.is_mariadb or "@" in account:
            return lines
        own = f" TO {quote_name(unquote_name(account))}"  # MariaDB adds the grants of the roles that a role has
        return [line for line in lines if own in line]

    def _grant(self, account: str, line: str) -> Iterator[str]:
        """Apply one line of SHOW GRANTS to the target, and yield the privileges that could not be granted."""
        if (grant := parse_grant(line)) is None:
            if self._target.attempt(re.sub(r"^(SET DEFAULT ROLE .*) FOR ", r"\1 TO ", line)):
                yield line.removeprefix("GRANT ").rpartition(" TO ")[0] or line
            return
        # Clusters enable partial_revokes, under which a database name in a grant is not a pattern
        known = (*self._databases, *_SYSTEM_DATABASES)
        for database in ["*"] if grant.database == "*" else [quote_name(name) for name in known if grant.covers(name)]:
            place = f"{grant.kind}{database}.{grant.table}"
            privileges = grant.privileges
            rest = f"on {place} to {account}{' with grant option' if grant.grantable else ''}"
            if not self._target.attempt(f"grant {', '.join(privileges)} {rest}"):
                continue
            if privileges == [ALL] and database == "*":
                privileges = sorted(read_privileges(self._target))
                yield "those of ALL PRIVILEGES on *.* that the master user lacks, such as SUPER, FILE and RELOAD"
            if refused := [privilege for privilege in privileges if self._target.attempt(f"grant {privilege} {rest}")]:
                yield f"{', '.join(refused)} on {place}"


def _quote_account(user: str, host: str) -> str:
    return f"{quote_text(user)}@{quote_text(host)}" if host else quote_text(user)
