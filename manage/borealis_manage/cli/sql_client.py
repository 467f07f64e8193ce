"""The built-in client of `borealis sql`, used without psql or mysql, and for JSON or YAML output (`-o`)."""

import codecs
import sys
from collections.abc import Callable, Generator, Iterable, Iterator, Sequence
from contextlib import nullcontext, suppress
from pathlib import Path

from borealis_manage.cli import output
from borealis_manage.cli.options import Format
from borealis_manage.errors import CommandError
from borealis_manage.operations.access import Login
from borealis_manage.operations.sql.endpoints import open_session
from borealis_manage.operations.sql.session import Answer, SqlSession
from borealis_manage.operations.trust import Trust
from borealis_manage.programs import CLIENTS, ClientProgram

QUIT = ("\\q", "quit", "exit")  # in a script, the MySQL splitter normalizes all of these to the first


def run(login: Login, trust: Trust | None, commands: Sequence[str], script: Path | None, form: Format | None) -> None:
    """Run SQL with the built-in client: `commands` if given, or else the file `script`, or else standard input.

    If `form` selects JSON or YAML, print only the rows of the last query, as a list.
    """
    program = CLIENTS[login.engine.name]
    with (
        open_session(login, trust, output.note) as session,
        script.open("rb") if script else nullcontext(sys.stdin.buffer) as lines,
    ):
        if not commands and not script and not form and sys.stdin.isatty():
            _converse(session, login.database, program)
            return
        last = None
        for statement in commands or read_statements(lines, session.split):
            if statement == QUIT[0]:
                break
            for answer in session.run(_refuse_backslash(statement, program)):
                last = answer if answer.columns else last
                if not form:
                    _show(answer)
        if form:
            output.show(last.to_json() if last else [], form)


def read_statements(lines: Iterable[bytes], split: Callable[[str], tuple[list[str], str]]) -> Iterator[str]:
    """Yield the statements of an SQL script, decoded as UTF-8 regardless of the locale.

    Invalid bytes are passed on, for the server to reject.
    """
    pending = ""
    for number, line in enumerate(lines):
        if not number and line.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)):
            raise CommandError("the script is in UTF-16: save it as UTF-8")
        pending += line.decode("utf-8" if number else "utf-8-sig", errors="surrogateescape")
        if line.rstrip().endswith(b";"):  # not at each semicolon: a long INSERT would be scanned once for every row
            pending = yield from _split_all(pending, split)
    if pending := (yield from _split_all(pending, split)):
        yield pending


def _split_all(script: str, split: Callable[[str], tuple[list[str], str]]) -> Generator[str, None, str]:
    """Yield a script's complete SQL statements, and return the incomplete remainder.

    The script is split in steps, because running a statement such as SET sql_mode changes how later ones are parsed.
    """
    while True:
        statements, script = split(script)
        yield from statements
        if not statements or not script:
            return script


def _refuse_backslash(statement: str, program: ClientProgram) -> str:
    if statement.lstrip().startswith("\\"):
        raise CommandError(f"{statement.split(maxsplit=1)[0]} is a command of {program.name}: {program.remedy}")
    return statement


def _converse(session: SqlSession, database: str, program: ClientProgram) -> None:
    with suppress(ImportError):
        import readline  # noqa: F401 - its import gives `input` a history

    output.note(
        f"{program.name} is not installed, so this is the built-in client. End a statement with ; and leave with \\q"
    )
    pending = ""
    while True:
        try:
            line = input(f"{database}{'->' if pending else '=>'} ")
            if not pending and line.strip() in QUIT:
                return
            pending = _refuse_backslash(f"{pending}{line}\n", program)
            while pending:
                statements, pending = session.split(pending)
                if not statements:
                    break
                for statement in statements:
                    if statement == QUIT[0]:
                        return
                    for answer in session.run(statement):
                        _show(answer)
        except EOFError:
            return
        except KeyboardInterrupt:  # the session has cancelled the statement
            pending = ""
            output.note("")
        except CommandError as error:
            if not session.usable:
                raise
            pending = ""
            output.note(error)


def _show(answer: Answer) -> None:
    if answer.columns:
        output.show_columns(answer.columns, [[value or "" for value in row] for row in answer.rows], verbatim=True)
        output.say(f"({len(answer.rows)} row{'' if len(answer.rows) == 1 else 's'})")
    elif answer.tag:
        output.say(answer.tag)
