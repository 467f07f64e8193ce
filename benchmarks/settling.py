"""Brings a cluster of any engine into the state in which a measurement begins."""

import time
from typing import Any, Final

from benchmarks.cluster import MeasuredCluster
from benchmarks.processes import COMMAND_S
from benchmarks.usage import Meter

IDLE: Final = 0.1  # share of a processor that a materializer without work uses at most
IDLE_S: Final = 1.0
ASK_S: Final = 0.25  # each question for a status is a TLS handshake


def await_materializer(cluster: MeasuredCluster[Any]) -> None:
    """Wait until the materializer has replayed the log of this moment."""
    end = cluster.flushed()
    statuses = cluster.statuses()

    def has_replayed() -> bool:
        return any(each.replay_lsn >= end for each in statuses.materializers())

    cluster.until(has_replayed, "the materializer does not catch up", seconds=COMMAND_S, every=ASK_S)


def await_idle(cluster: MeasuredCluster[Any]) -> None:
    """Wait until the materializer has replayed the log of this moment, and then has had nothing to do for a while."""
    await_materializer(cluster)

    def is_idle() -> bool:
        pod, main = cluster.materializer()
        if not pod:
            return False
        meter = Meter({main: pod})
        time.sleep(IDLE_S)
        return meter.read()[pod] < IDLE * IDLE_S

    cluster.until(is_idle, "the materializer does not come to rest", seconds=COMMAND_S, every=ASK_S)


def await_image(cluster: MeasuredCluster[Any]) -> None:
    """Wait for the image that is made when the log rests, if the log since the last one is worth an image."""
    end = cluster.flushed() - cluster.engine.worthwhile_log
    statuses = cluster.statuses()

    def is_made() -> bool:
        return any(each.image_lsn >= end for each in statuses.materializers())

    cluster.until(is_made, "no image is made", seconds=COMMAND_S, every=ASK_S)
    await_idle(cluster)


def await_pages(cluster: MeasuredCluster[Any]) -> None:
    """Wait until the instances have all pages."""
    statuses = cluster.statuses()

    def are_here() -> bool:
        return not any(each.missing_pages for each in statuses.instances())

    cluster.until(are_here, "pages stay missing", seconds=COMMAND_S, every=ASK_S)


def have_readers(cluster: MeasuredCluster[Any], readers: int) -> None:
    """Have so many readers, and wait until the cluster is available with them."""
    cluster.patch({"readers": readers})
    cluster.until(lambda: cluster.healthy(readers) and cluster.settled(), f"there are not {readers} readers")
