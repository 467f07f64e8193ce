"""Brings a cluster of any engine into the state in which a measurement begins."""

import time
from typing import Any, Final

from benchmarks.local_cluster import LocalCluster
from benchmarks.processes import COMMAND_S
from benchmarks.usage import beneath

IDLE: Final = 0.1  # share of a processor that a materializer without work uses at most
IDLE_S: Final = 1.0
ASK_S: Final = 0.25  # each question for a status is a TLS handshake


def await_idle(cluster: LocalCluster[Any], seconds: float = IDLE_S) -> None:
    """Wait until there is a materializer that has had nothing to do for so many seconds."""

    def idle() -> bool:
        pod, used = cluster.materializer()[0], processor_s(cluster)
        time.sleep(seconds)
        return bool(pod) and pod == cluster.materializer()[0] and processor_s(cluster) - used < IDLE * seconds

    cluster.until(idle, "the materializer does not come to rest", seconds=COMMAND_S)


def processor_s(cluster: LocalCluster[Any]) -> float:
    """Return the processor seconds that the present materializer has used, its server included; 0 if there is none."""
    pod, main = cluster.materializer()
    return sum(process.own_s + process.reaped_s for process in beneath([main])) if pod else 0.0


def await_image(cluster: LocalCluster[Any]) -> None:
    """Wait until an image has what was loaded."""
    end = cluster.flushed() - cluster.engine.worthwhile_log
    cluster.until(lambda: cluster.imaged() >= end, "no image is made", seconds=COMMAND_S, pause=ASK_S)
    await_idle(cluster)


def await_pages(cluster: LocalCluster[Any]) -> None:
    """Wait until the instances and the materializer, if there is one, have all pages."""
    statuses = cluster.statuses()
    cluster.until(
        lambda: not any(each.missing_pages for each in (*statuses.instances(), *statuses.materializers())),
        "pages stay missing",
        seconds=COMMAND_S,
        pause=ASK_S,
    )


def have_readers(cluster: LocalCluster[Any], readers: int) -> None:
    """Have so many readers, with all pages, and nothing else to do."""
    cluster.scale(readers)
    cluster.until(lambda: cluster.whole(readers), f"there are not {readers} readers")
    cluster.until(lambda: not cluster.missing_pages(), "the readers do not get all pages", pause=ASK_S)
    await_idle(cluster)


def request_reader(cluster: LocalCluster[Any]) -> str:
    """Ask a cluster without readers for one, and return its pod as soon as that exists."""
    writer = cluster.status()["writer"]
    cluster.scale(1)
    cluster.until(lambda: len(cluster.instances()) == 2, "there is no pod for the new reader")
    (pod,) = set(cluster.instances()) - {writer}
    return pod


def remove_reader(cluster: LocalCluster[Any]) -> None:
    """Have no reader, and wait until the last one is gone."""
    cluster.scale(0)
    cluster.until(lambda: len(cluster.instances()) == 1, "the reader is not deleted")  # it may never have been ready
    cluster.until(lambda: cluster.whole(0) and not cluster.has_ending_pods(), "the reader does not go")
