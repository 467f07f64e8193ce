"""Find Borealis's container in a pod by name, since an admission webhook may insert sidecars before it."""

from typing import Any

from borealis_operator.api.fields import Raw, section
from borealis_operator.api.names import GATEWAY, INSTANCE, MATERIALIZER, PROXY, STORAGE, UPGRADER


def own_container(pod: Raw) -> dict[str, Any]:
    """Return the container that is named after the pod's component; empty if there is none."""
    containers = {each.get("name"): each for each in section(pod, "spec").get("containers") or ()}
    components = (STORAGE, INSTANCE, MATERIALIZER, UPGRADER, GATEWAY, PROXY)  # sidecars may have the last two names
    return next((containers[name] for name in components if name in containers), {})


def read_variable(pod: Raw, name: str) -> str:
    """Return an environment variable of the pod's Borealis container; empty if it is not set."""
    variables = own_container(pod).get("env") or ()
    return next((str(each.get("value", "")) for each in variables if each["name"] == name), "")


def read_termination(pod: Raw) -> Raw:
    """Return how the pod's Borealis container last terminated; empty if it never has."""
    name = own_container(pod).get("name")
    for status in section(pod, "status").get("containerStatuses") or ():
        if status.get("name") == name:
            return section(status, "state", "terminated") or section(status, "lastState", "terminated")
    return {}
