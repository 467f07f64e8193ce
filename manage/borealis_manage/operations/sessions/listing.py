"""Reads the sessions of a cluster from its instances."""

import threading
from concurrent.futures import Future, wait
from typing import Final

from borealis_engine.contract.dbcluster.phases import Phase
from borealis_engine.contract.dbcluster.status import read_status

from borealis_manage.errors import CommandError, RequestFailed, Unavailable
from borealis_manage.kube.client import ApiClient, Object
from borealis_manage.operations import access, clusters
from borealis_manage.operations.sessions.instances import choose_instances, open_control
from borealis_manage.operations.sessions.values import ClientSession, ClusterSessions, PreparedTransaction
from borealis_manage.phrases import render_phrase, see

TIMEOUT_S: Final = 4.0  # for all instances but the first, so that a dead reader does not delay the writer's sessions
type InstanceSessions = tuple[list[ClientSession], list[PreparedTransaction]]


def read_sessions(client: ApiClient, name: str, instance: str = "") -> ClusterSessions:
    """Read the sessions of all instances of a DBCluster, or of those whose name or role is `instance`.

    A paused cluster has no sessions, and is not resumed. Raise RequestFailed if the master Secret is not readable.
    If no instance answers, the error reports the cluster's phase, or else the first instance's error.
    """
    cluster = clusters.select_cluster(client, client.namespace, name)
    clusters.require_running(cluster)
    access.read_master(client, cluster)
    name = cluster["metadata"]["name"]
    if read_status(cluster).phase in (Phase.PAUSING, Phase.PAUSED):
        return ClusterSessions(cluster=name)
    roles = choose_instances(client, cluster, instance)
    answers = {each: _begin_reading(client, cluster, each, role) for each, role in roles.items()}
    wait(answers.values(), TIMEOUT_S)
    found = list[InstanceSessions]()
    errors = dict[str, CommandError]()
    for each, answer in answers.items():
        try:
            found.append(answer.result(timeout=0 if found else None))
        except TimeoutError:
            errors[each] = Unavailable(f"it has not answered within {TIMEOUT_S:g} s")
        except RequestFailed:
            raise
        except CommandError as error:
            errors[each] = error
    if not found and (phase := clusters.phase_of(cluster)) != Phase.AVAILABLE:
        unanswered = Unavailable(f"{name} is {phase}, and {next(iter(errors))} does not answer", remedy=see("status"))
        raise unanswered.add_detail(next(iter(errors.values())).problem)
    if not found:
        raise next(iter(errors.values()))
    return ClusterSessions(
        cluster=name,
        sessions=[each for sessions, _ in found for each in sessions],
        prepared=[each for _, prepared in found for each in prepared],
        unreachable={each: render_phrase(error.problem, str) for each, error in errors.items()},
    )


def _begin_reading(client: ApiClient, cluster: Object, instance: str, role: str) -> Future[InstanceSessions]:
    """Start reading an instance's sessions in the background, and return a Future for the result.

    A daemon thread is used, because a ThreadPoolExecutor's thread would delay the command's exit if the instance hangs.
    """
    answer = Future[InstanceSessions]()

    def read() -> None:
        try:
            answer.set_result(_read_instance(client, cluster, instance, role))
        except Exception as error:  # noqa: BLE001 - `result` raises it
            answer.set_exception(error)

    threading.Thread(target=read, daemon=True).start()
    return answer


def _read_instance(client: ApiClient, cluster: Object, instance: str, role: str) -> InstanceSessions:
    """Return an instance's sessions, and its prepared transactions if it is the writer.

    Internal sessions are omitted unless they are blocked, or are blocking another session.
    """
    with open_control(client, cluster, instance) as control:
        sessions = control.list_sessions()
        prepared = control.list_prepared() if role == "writer" else []
    blocking = {number for each in sessions for number in each.blocked_by}
    return [each for each in sessions if not each.is_internal or each.blockers or each.id in blocking], prepared
