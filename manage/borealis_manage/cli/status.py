"""`borealis status`: one cluster at a glance, or a list of several, once or live."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from functools import partial
from typing import Annotated

import typer
from rich.text import Text

from borealis_manage.cli import live, output, status_view
from borealis_manage.cli.options import ClusterArgument, Format, OutputOption, Target, on_kubernetes
from borealis_manage.cli.status_view import Canvas
from borealis_manage.operations.status.assembly import read_overviews
from borealis_manage.operations.status.overview import Overview

Reader = Callable[[], Sequence[Overview]]


@dataclass(frozen=True, slots=True, kw_only=True)
class StatusDisplay:
    """The display options of `borealis status`."""

    named: bool
    everywhere: bool
    form: Format | None
    nothing: str  # the message to print if there is no cluster

    def render(self, overviews: Sequence[Overview]) -> Text:
        """Return the human-readable view: details for one cluster, or a list for several."""
        canvas = Canvas.of(output.out)
        if not overviews:
            return canvas.text(output.respell(self.nothing))
        if len(overviews) == 1 and not self.everywhere:
            return status_view.render(status_view.draw(overviews[0], canvas), canvas)
        return status_view.render(status_view.draw_list(overviews, canvas, namespaces=self.everywhere), canvas)

    def show(self, overviews: Sequence[Overview]) -> None:
        """Print the status of the clusters as text, JSON or YAML.

        JSON and YAML output is a single object if the user named a cluster, and otherwise a list under `items`.
        """
        if self.form:
            values = [each.to_object() for each in overviews]
            output.show(values[0] if self.named else {"items": values}, self.form)
        else:
            output.out.print(self.render(overviews))


@on_kubernetes
def status(
    target: Target,
    cluster: ClusterArgument = "",
    watch: Annotated[bool, typer.Option("--watch", "-w", help="Refresh the view until Ctrl-C.")] = False,
    everywhere: Annotated[
        bool, typer.Option("--all-namespaces", "-A", help="List the clusters in all namespaces.")
    ] = False,
    form: OutputOption = None,
) -> None:
    """Show the state of a cluster and its problems.

    The view shows the zones with their instances and storage nodes, the replica lag, the quorum, and the restorable
    period. If there are several clusters and no name is given, each is shown on one line. The exit status is 0
    regardless of their health.

    \b
    Examples:
      borealis status shop
      borealis status shop --watch
      borealis status shop -o json
      borealis status -A
    """
    if cluster and everywhere:
        raise typer.BadParameter("it lists all clusters, so leave the name out", param_hint="--all-namespaces")
    client = target.connect()
    read = partial(read_overviews, client, cluster, everywhere=everywhere)
    nothing = f"there is no DBCluster in {client.place}" if everywhere else client.locate("there is no DBCluster")
    nothing += "; `borealis create NAME` creates one"
    display = StatusDisplay(named=bool(cluster), everywhere=everywhere, form=form, nothing=nothing)
    if not watch:
        display.show(read())
    elif live.can_redraw() and not form:
        live.watch(read, display.render)
    else:
        _watch_plainly(read, display)


def _watch_plainly(read: Reader, display: StatusDisplay) -> None:
    """Watch without redrawing the screen: print the clusters' status whenever more than its timestamps has changed."""
    shown = None
    said = ""
    for overviews, problem in live.poll(read):
        if problem and problem != said:
            output.note(problem)
        said = problem
        timeless = [
            replace(each, time="", backtrack=each.backtrack and replace(each.backtrack, latest=""))
            for each in overviews
        ]
        if timeless != shown:
            if shown is not None and display.form is not Format.JSON:
                output.say("---" if display.form else "")
            display.show(overviews)
            shown = timeless
