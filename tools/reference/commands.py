"""Renders the `borealis` command and the programs of pods from their parsers, so the page says what `--help` says."""

import argparse
import inspect
from collections import Counter
from collections.abc import Iterator
from typing import Any, Final

from tools.markdown_blocks import join_paragraphs, quote_names, render_table
from tools.reference.programs import list_subcommands, list_subparsers, load_parsers

type Row = tuple[str, str, str]  # an argument or option, its default, and its meaning
_HEAD: Final = ("argument or option", "default", "meaning")
_SHARED: Final = 6  # an option that this many commands have is explained once


def render_commands() -> str:
    """Return the list of the commands, the options that they share, and a section for each command."""
    commands = dict(_list_commands("borealis", load_parsers()["borealis"]))
    rows = {words: _list_options(command) for words, command in commands.items()}
    counts = Counter(row for each in rows.values() for row in each if row[0].startswith("`-"))
    shared = [row for row, count in counts.items() if count >= _SHARED]
    index = (
        (f"[`{words}`](#{words.replace(' ', '-')})", _read_help(command).partition("\n\n")[0])
        for words, command in commands.items()
        if not hasattr(command, "commands")
    )
    paragraphs = [render_table(("command", "what it does"), index), "### Shared options", render_table(_HEAD, shared)]
    for words, command in commands.items():
        if hasattr(command, "commands") and not rows[words]:
            continue
        also = [row[0] for row in rows[words] if row in shared]
        paragraphs += [
            f"### {words}",
            _read_help(command),
            render_table(_HEAD, (row for row in rows[words] if row not in shared)),
            f"[Shared options](#shared-options): {'; '.join(also)}." if also else "",
            _render_block(command.epilog),
        ]
    return join_paragraphs(paragraphs)


def render_programs() -> str:
    """Return a section for each program of a pod, and for each of its subcommands."""
    parsers = {name: each for name, each in load_parsers().items() if isinstance(each, argparse.ArgumentParser)}
    paragraphs: list[str] = []
    for name, parser in parsers.items():
        for text in _render_parser(name, parser):
            if not (text.startswith("```") and text in paragraphs):  # the subcommands of a group share one epilog
                paragraphs.append(text)
    return join_paragraphs(paragraphs)


def _list_commands(words: str, command: Any) -> Iterator[tuple[str, Any]]:
    yield words, command
    for name, inner in list_subcommands(command).items():
        if not inner.hidden:
            yield from _list_commands(f"{words} {name}", inner)


def _read_help(command: Any) -> str:
    """Return the help of a command. A paragraph that click does not wrap, such as examples, becomes a text block."""
    paragraphs = inspect.cleandoc(command.help or "").partition("\f")[0].strip().split("\n\n")
    return join_paragraphs(_render_block(each) if "\b" in each else each for each in paragraphs)


def _list_options(command: Any) -> list[Row]:
    return [_describe_option(option) for option in command.params if not getattr(option, "hidden", False)]


def _describe_option(option: Any) -> Row:
    value = option.metavar or option.name.upper()
    if option.param_type_name == "argument":
        name = f"`{value}`"
    else:
        *others, last = sorted((*option.opts, *option.secondary_opts), key=lambda flag: flag.startswith("--"))
        name = quote_names([*others, last if option.is_flag else f"{last} {value}"])
    variable = f" Variable: `{option.envvar}`." if option.envvar else ""
    default = option.show_default if isinstance(option.show_default, str) else option.default
    return name, "required" if option.required else _describe_default(default), f"{option.help or ''}{variable}"


def _describe_default(default: object) -> str:
    if default is None or default is False or default in ("", [], ()):
        return ""
    return f"`{default:g}`" if isinstance(default, float) else f"`{getattr(default, 'value', default)}`"


def _render_block(text: str | None) -> str:
    lines = [line for line in (text or "").replace("\b\n", "").splitlines() if line.strip()]
    return "\n".join(["```text", *lines, "```"]) if lines else ""


def _render_parser(words: str, parser: argparse.ArgumentParser, *, summary: str = "") -> Iterator[str]:
    yield f"### {words}"
    yield " ".join((parser.description or summary).split())
    plain = (each for each in parser._actions if each.dest != "help" and not isinstance(each.choices, dict))
    yield render_table(_HEAD, (_describe_action(action) for action in plain if action.help != argparse.SUPPRESS))
    yield _render_block(parser.epilog)
    summaries = {each.dest: each.help for action in parser._actions for each in getattr(action, "_choices_actions", ())}
    for name, inner in list_subparsers(parser).items():
        yield from _render_parser(f"{words} {name}", inner, summary=summaries.get(name, ""))


def _describe_action(action: argparse.Action) -> Row:
    value = "" if action.nargs == 0 else str(action.metavar or action.dest.upper())
    name = f"{', '.join(action.option_strings)} {value}".strip()
    # A default that the help explains may come from the environment, on which the page must not depend
    default = None if action.default == argparse.SUPPRESS or "default" in (action.help or "") else action.default
    return f"`{name}`", "required" if action.required else _describe_default(default), action.help or ""
