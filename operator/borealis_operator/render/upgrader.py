"""Render the upgrader pod, which changes the major version of a volume. The pod holds no durable data."""

from typing import Final

from borealis_engine.contract import names
from borealis_engine.contract.engines import MYSQL, POSTGRESQL
from borealis_engine.contract.upgrade import UpgraderTask
from borealis_engine.contract.volume import VolumeConfig

from borealis_operator.api.cluster import Cluster
from borealis_operator.api.fields import Object
from borealis_operator.api.names import UPGRADER
from borealis_operator.api.pods.pod_request import PodRequest
from borealis_operator.render.placement import PodPosition
from borealis_operator.render.pods import assemble_pod, let_read, render_database_container, render_image

OLD: Final = "old-programs"  # a volume, and the init container that fills it
OLD_PATH: Final = "/var/lib/borealis-old"
# PostgreSQL finds its libraries and shared files by their place relative to its programs, so the paths are kept
_COPY_POSTGRESQL: Final = f"""
rm -rf {OLD_PATH}/*
cp -R --parents "$PG_BIN" "`$PG_BIN/pg_config --pkglibdir`" "`$PG_BIN/pg_config --sharedir`" {OLD_PATH}
ln -s "{OLD_PATH}$PG_BIN" {OLD_PATH}/programs
"""
# images/gather-mysql fills both folders. The second has the system libraries that the base image lacks
_COPY_MYSQL: Final = f"""
rm -rf {OLD_PATH}/*
cp -R /opt/mysql /usr/local/lib {OLD_PATH}
"""
COPY_SCRIPTS: Final = {POSTGRESQL: _COPY_POSTGRESQL, MYSQL: _COPY_MYSQL}
OLD_VARIABLES: Final = {  # by which the upgrader finds the copies
    POSTGRESQL: {names.ENV_OLD_PG_BIN: f"{OLD_PATH}/programs"},
    MYSQL: {
        names.ENV_OLD_MYSQL_BIN: f"{OLD_PATH}/mysql/bin:{OLD_PATH}/mysql/sbin",
        "LD_LIBRARY_PATH": f"/usr/local/lib:{OLD_PATH}/lib",
    },
}


def render_task(task: UpgraderTask) -> str:
    """Serialize an upgrader's task as JSON for an environment variable.

    `$` is escaped, because the kubelet would otherwise expand `$(NAME)` inside the value of a server parameter.
    """
    return task.to_json().replace("$", "\\u0024")


def render_upgrader_pod(
    cluster: Cluster,
    name: str,
    config: VolumeConfig,
    task: UpgraderTask,
    *,
    old_image: str,
    request: PodRequest,
    position: PodPosition,
) -> Object:
    """Return the upgrader pod, which changes the volume's major version.

    `cluster` has the target version and its container image. An upgrade gets the old binaries from `old_image`.
    `request` has the pod's resources and scheduling constraints, and `position` its zone.
    """
    container, volumes = render_database_container(
        cluster, UPGRADER, "borealis-upgrader", config, position.zone, request.scratch
    )
    container["env"].append({"name": names.ENV_UPGRADER_TASK, "value": render_task(task)})
    pod = assemble_pod(cluster, name, container, volumes, request, position)
    let_read(pod, config)
    if task.source and old_image != cluster.spec.image:
        mount = {"name": OLD, "mountPath": OLD_PATH}
        engine = cluster.spec.engine
        command = ["sh", "-ec", COPY_SCRIPTS[engine]]
        container["env"] += [{"name": key, "value": value} for key, value in OLD_VARIABLES[engine].items()]
        container["volumeMounts"].append({**mount, "readOnly": True})
        pod["spec"]["volumes"].append({"name": OLD, "emptyDir": {}})
        copying = {"name": OLD, **render_image(old_image), "command": command, "volumeMounts": [mount]}
        pod["spec"]["initContainers"] = [copying | {key: container[key] for key in ("resources", "securityContext")}]
    return pod
