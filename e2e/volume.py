"""The volume's images as storage nodes report them in their metrics."""

import re
from typing import Final

from e2e.database import Database
from e2e.process import wait_until
from e2e.workload import ClientPod

IMAGE_S = 180
SOON: Final = {"storage": {"replayTarget": "1s"}}  # 100 MB of log make an image due at most
LARGE = "create table large as select i, repeat(md5(i::text), 25) as s from generate_series(1, 130000) i"


def fetch_metrics(database: Database, pod: str) -> str:
    """Return the metrics of a pod as text, or the API server's error if the pod does not answer."""
    return str(database.api.get(namespace=database.namespace, url=f"pods/{pod}:7402/proxy/metrics").text)


def read_metrics(database: Database, pod: str) -> dict[str, float]:
    """Return the metrics of a storage pod that have no labels, without their prefix; none if it does not answer."""
    found = re.findall(r"^borealis_storage_(\w+) ([0-9.e+]+)$", fetch_metrics(database, pod), re.MULTILINE)
    return {name: float(value) for name, value in found}


def has_whole_pages(database: Database) -> bool:
    """Return whether every storage node knows an image and has all pages that belong on it."""
    found = [read_metrics(database, pod["metadata"]["name"]) for pod in database.pods(component="storage")]
    return len(found) >= 6 and all(each and each["images"] > 0 and each["pages_missing"] == 0 for each in found)


def ensure_image(client: ClientPod, database: Database) -> None:
    """Make the table `large`, and wait for an image after it whose pages are on their places."""
    database.patch_spec(SOON)
    if client.ask(database.url(), "select to_regclass('large') is null") == "True":
        before = database.status()["volume"].get("imageTime")
        client.ask(database.url(), LARGE, "select 1")
        wait_until("a new image", lambda: database.status()["volume"].get("imageTime") != before, timeout=IMAGE_S)
    wait_until("the image has all its pages", lambda: has_whole_pages(database), timeout=IMAGE_S, every=1)
