"""The root command group: accepts kubectl's flags in any position, prints errors, and loads subcommands lazily."""

from collections.abc import Mapping
from dataclasses import dataclass
from importlib import import_module
from typing import Any, ClassVar, Final

import typer
from typer.core import TyperGroup

from borealis_manage.cli import output

SHARED_FLAGS: Final = ("--namespace", "--context", "--kubeconfig", "--state", "--output", "-n", "-o")
SYNONYMS: Final = {"ls": "list", "list": "ls"}  # a group that has one of them accepts the other


@dataclass(frozen=True, slots=True)
class LateCommand:
    """A command or group that is imported only when it is invoked, which keeps startup fast."""

    place: str  # `module:name` of a function, or of a Typer with a group
    summary: str = ""  # shown in the list of commands; if empty, the command is loaded to get its short help

    def load(self, name: str) -> Any:
        """Import the command, and return the command object that Typer runs."""
        module, _, attribute = self.place.partition(":")
        found = getattr(import_module(module), attribute)
        if isinstance(found, typer.Typer):
            return typer.main.get_group(found)
        single = typer.Typer(rich_markup_mode=None, add_completion=False)
        single.command(name, short_help=self.summary or None)(found)
        return typer.main.get_command(single)


class RootCommand(TyperGroup):
    """The root command group. Context and command arguments are typed `Any`, because Typer's classes are private."""

    late: ClassVar[Mapping[str, LateCommand]] = {}

    def __init__(self, **settings: Any) -> None:
        """Register all command names, so that Typer lists and suggests them. Each maps to None until it is loaded."""
        settings["commands"] = dict.fromkeys(self.late)
        super().__init__(**settings)

    def get_command(self, ctx: Any, cmd_name: str) -> Any:
        """Load a command, and adapt its help to the invoked program name. Return None for an unknown command."""
        if cmd_name not in self.late:
            return None
        self.commands[cmd_name] = command = self.commands[cmd_name] or self.late[cmd_name].load(cmd_name)
        _respell_help(command)
        return command

    def format_commands(self, ctx: Any, formatter: Any) -> None:
        """Write the list of commands for `--help`. A command is imported only if it has no registered summary."""
        rows = [
            (name, each.summary or self.get_command(ctx, name).get_short_help_str(formatter.width))
            for name, each in self.late.items()
        ]
        with formatter.section("Commands"):
            formatter.write_dl(rows)

    def parse_args(self, ctx: Any, args: list[str]) -> list[str]:
        """Move kubectl's flags behind the name of the command, which then parses them."""
        command: Any = self
        names = list[str]()
        flags = list[str]()
        rest = list(args)
        while rest and isinstance(command, TyperGroup):
            if rest[0] in SHARED_FLAGS:
                flags = flags + rest[:2]
                rest = rest[2:]
            elif rest[0].partition("=")[0] in SHARED_FLAGS or rest[0][:2] in SHARED_FLAGS:
                flags.append(rest.pop(0))
            elif rest[0] not in command.commands and SYNONYMS.get(rest[0]) in command.commands:
                rest[0] = SYNONYMS[rest[0]]
            elif command := command.get_command(ctx, rest[0]):
                names.append(rest.pop(0))
        # If no command accepts the flags, drop them, so that Typer shows the help or reports the unknown command
        complete = names and (not isinstance(command, TyperGroup) or command.invoke_without_command)
        return super().parse_args(ctx, [*names, *flags, *rest] if complete else [*names, *rest])

    def invoke(self, ctx: Any) -> Any:
        """Run the command. A CommandError becomes a line on stderr and exit status 1."""
        with output.errors_to_stderr():
            return super().invoke(ctx)


def _respell_help(command: Any) -> None:
    command.help, command.epilog = (text and output.respell(text) for text in (command.help, command.epilog))
    for inner in getattr(command, "commands", {}).values():
        _respell_help(inner)
