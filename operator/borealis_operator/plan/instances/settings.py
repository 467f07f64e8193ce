"""Compute the desired server parameters of the instances, and report whether they are applied.

Parameters that Borealis reserves are never sent. Only the SQL engine can validate the others, so each instance reports
those that it rejects or that need a restart, and they appear in a condition.
"""

import hashlib
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from math import ceil
from typing import Final

from borealis_engine.contract.logins import LoginPolicy
from borealis_engine.contract.monitoring import Monitoring
from borealis_engine.contract.quantities import parse_bytes, parse_quantity
from borealis_engine.contract.settings import ClassSize, Settings
from borealis_engine.contract.status import Role
from borealis_engine.contract.versions import Level

from borealis_operator.api.extensions import Extensions
from borealis_operator.plan.actions import SetSettings
from borealis_operator.plan.compatibility import find_older
from borealis_operator.plan.conditions import Condition, condition
from borealis_operator.plan.facts import Facts, Pod
from borealis_operator.plan.instances.parameter_values import choose_values

APPLIED: Final = "ParametersApplied"
PLAIN: Final = Settings()


def render_settings(
    parameters: Mapping[str, str],
    *,
    read_only: bool,
    logins: LoginPolicy | None = None,
    insights: bool = True,
    public_statements: bool | None = None,
    size: ClassSize | None = None,
    extensions: Extensions | None = None,
    runs_jobs: bool = True,
    write_protected: bool = False,
    monitoring: Monitoring | None = None,
    fallbacks: Mapping[str, str] | None = None,
) -> Settings:
    """Return the desired settings of every instance, with a hash (`digest`) that identifies them.

    Each argument sets the `Settings` field of the same name. The hash is empty if all settings have their defaults.
    """
    passed = dict(sorted(parameters.items()))
    plain = Settings(parameters=passed, read_only=read_only, logins=logins, insights=insights, size=size)
    plain = replace(plain, monitoring=monitoring, write_protected=write_protected)
    plain = replace(plain, public_statements=public_statements)
    if extensions:
        plain = replace(plain, extensions=extensions, runs_jobs=runs_jobs)
    digest = "" if plain == PLAIN else hashlib.sha256(plain.to_json().encode()).hexdigest()[:32]
    return replace(plain, digest=digest, fallbacks=fallbacks or {})


def choose_size(facts: Facts) -> ClassSize | None:
    """Return the CPU count and memory from which the defaults of server parameters are derived.

    Return None if the instances have no memory limit, or if the volume was created by a release whose defaults did not
    depend on the instance size.
    """
    spec = facts.cluster.spec
    asked = facts.classes.get(spec.instance_class, spec.resources)
    if not asked.memory or facts.volume is None or not facts.volume.config.sized_defaults:
        return None
    return ClassSize(cpu=ceil(parse_quantity(asked.cpu or "1")), memory=parse_bytes(asked.memory))


def withhold_secrets(settings: Settings) -> Settings:
    """Return the settings without access keys and metric queries, for a pod's widely readable environment.

    If anything was removed, the settings' hash (`digest`) is replaced by the word "incomplete". That makes the operator
    send the full settings to the running pod.
    """
    if settings.monitoring and settings.monitoring.queries:  # they could exceed the size of a variable
        settings = replace(settings, monitoring=replace(settings.monitoring, queries=()), digest="incomplete")
    if settings.logins is None or not settings.logins.access_keys:
        return settings
    return replace(settings, logins=replace(settings.logins, access_keys={}), digest="incomplete")


def push_settings(facts: Facts, wanted: Settings) -> Iterator[SetSettings]:
    """Send the settings to every reachable instance that has different ones and whose release supports them."""
    late = tuple(p for p in list_reachable(facts) if not p.agent.outdated and not has_settings(p, wanted))
    if late:
        yield SetSettings(pods=late, settings=wanted)


def has_settings(pod: Pod, wanted: Settings) -> bool:
    """Return whether a reachable instance has applied `wanted`, apart from parameters that need a restart."""
    status = pod.instance_status
    return status is not None and status.settings == wanted.digest


def restart_names(facts: Facts, pod: Pod, wanted: Settings) -> tuple[str, ...]:
    """Return the parameters that need a restart of this instance; empty until it has received the current settings.

    A parameter that another instance has rejected is left out. That instance may have failed to start with the value,
    so restarting this instance for it would be pointless.
    """
    status = pod.instance_status
    if status is None or not has_settings(pod, wanted):
        return ()
    return tuple(sorted(set(status.pending_restart) - set(_refused(facts, wanted))))


def parameters_condition(facts: Facts, wanted: Settings, *, waits: str) -> Condition:
    """Return the ParametersApplied condition. `waits` describes what a pending restart is waiting for."""
    asked = facts.cluster.spec.sorted_parameters
    if own := sorted(asked.reserved.items()):
        problems = "; ".join(f"spec.parameters.{name}: is reserved by Borealis: {why}; remove it" for name, why in own)
        return condition(APPLIED, False, "ParameterReserved", problems)
    held = "; ".join(f"spec.parameters.{name}: {why}" for name, why in choose_values(facts).held.items())
    if refused := _refused(facts, wanted):
        by_reason: dict[str, list[str]] = {}
        for name, why in sorted(refused.items()):
            by_reason.setdefault(why, []).append(f"spec.parameters.{name}")
        problems = "; ".join(f"{', '.join(names)}: {why}" for why, names in by_reason.items())
        message = f"{problems}; correct or remove it, the other parameters are in effect"
        return condition(APPLIED, False, "ParameterRefused", f"{message}; {held}" if held else message)
    if held:
        return condition(APPLIED, False, "ParameterHeld", held)
    if unfinished := _check_progress(facts, wanted, waits) or _check_releases(facts, wanted):
        return unfinished
    if asked.ignored:
        problems = "; ".join(f"spec.parameters.{name}: {why}" for name, why in sorted(asked.ignored.items()))
        return condition(
            APPLIED, False, "ParameterIgnored", f"{problems}; remove it, the other parameters are in effect"
        )
    count = len(facts.cluster.spec.parameters)
    return condition(APPLIED, True, "Applied", f"{count} parameters are in effect" if count else "none are set")


def render_accepted(facts: Facts, wanted: Settings) -> list[dict[str, str]] | None:
    """Return `status.acceptedParameters`. A new value is added once every reachable instance runs with it."""
    spec = facts.cluster.spec
    pods = list_reachable(facts)
    accepted = spec.accepted_parameters
    is_serving = any(pod.serves(Role.WRITER) or pod.serves(Role.READER) for pod in pods)
    if is_serving and all(has_settings(pod, wanted) for pod in pods):
        unproven = {*_refused(facts, wanted), *(name for pod in pods for name in restart_names(facts, pod, wanted))}
        proven = {name: value for name, value in wanted.parameters.items() if name not in unproven}
        earlier = {name: value for name, value in accepted.items() if name in unproven}
        accepted = {**proven, **earlier, **spec.sorted_parameters.switches}
    return [{"name": name, "value": value} for name, value in sorted(accepted.items())] or None


def _check_progress(facts: Facts, wanted: Settings, waits: str) -> Condition | None:
    """Return ParametersApplied=False while parameters are undelivered or need a restart; otherwise None.

    `waits` describes what a pending restart is waiting for.
    """
    pods = list_reachable(facts)
    pending = {pod.name: names for pod in pods if (names := restart_names(facts, pod, wanted))}
    if pending:
        all_names = ", ".join(sorted({name for some in pending.values() for name in some}))
        message = f"{all_names}: in effect once these instances are restarted, which is done one by one: "
        because = f"; {waits}" if waits else ""
        return condition(APPLIED, False, "RestartPending", message + ", ".join(sorted(pending)) + because)
    if late := [pod for pod in pods if not has_settings(pod, wanted)]:
        return condition(APPLIED, False, "Pending", "; ".join(_describe_late(pod) for pod in late))
    if held := _list_held(facts):
        message = f"{', '.join(held)}: readers restart with the lower value once there is a newer page image"
        return condition(APPLIED, False, "RestartPending", message)
    return None


def _check_releases(facts: Facts, wanted: Settings) -> Condition | None:
    """Return ParametersApplied=False if instances of an earlier release silently ignore some settings."""
    ignored = list[str]()
    if wanted.monitoring and wanted.monitoring.enabled:
        ignored.append("spec.monitoring")
    if wanted.insights and wanted.public_statements is False:
        ignored.append("spec.publicStatements")
    older = find_older(list_reachable(facts), Level.SAFEGUARDS)
    if not ignored or not older:
        return None
    problem = f"{', '.join(ignored)}: ignored by these instances of an earlier release: {', '.join(older)}"
    return condition(APPLIED, False, "EarlierRelease", f"{problem}; upgrade them: see docs/guides/upgrade.md")


def list_reachable(facts: Facts) -> Sequence[Pod]:
    """Return the instance pods that answer and are not being deleted, by name."""
    return sorted((p for p in facts.instance_pods if p.instance_status and not p.terminating), key=lambda p: p.name)


def _refused(facts: Facts, wanted: Settings) -> dict[str, str]:
    """Return the reason for each parameter that is rejected by any instance with the current settings."""
    statuses = [s for p in list_reachable(facts) if (s := p.instance_status) and s.settings == wanted.digest]
    return {name: why for s in reversed(statuses) for name, why in s.refused.items()}


def _list_held(facts: Facts) -> list[str]:
    """Return the parameters, such as `max_connections`, whose value on a reader is still higher than requested.

    A standby's value must not be lower than the writer's. The result is empty in a secondary region, whose readers
    permanently use the primary region's values.
    """
    statuses = () if facts.is_secondary else (pod.instance_status for pod in list_reachable(facts))
    return sorted({name for status in statuses if status for name in status.held_limits})


def _describe_late(pod: Pod) -> str:
    if pod.agent.outdated:
        remedy = "accepts parameters only after it is recreated with a newer image, by engine.images of the chart"
        return f"{pod.name} is of an older release, and {remedy}"
    return f"{pod.name} does not have them yet"
