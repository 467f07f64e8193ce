"""Parse `spec.parameters` and classify them: server parameters, reserved ones, and those specific to RDS or Aurora."""

import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Final

from borealis_engine.contract.engines import MYSQL, POSTGRESQL, EngineProfile
from borealis_engine.contract.settings import list_spellings

from borealis_operator.api.errors import ConfigInvalid
from borealis_operator.api.fields import Raw, subsection

PARAMETER_NAME: Final = r"[a-z_][a-z0-9_]{0,62}([.][a-z_][a-z0-9_]{0,62})?"
PARAMETER_REMEDY: Final = "write it in lower case, with digits, underscores and at most one dot, such as work_mem"
REQUIRES_TLS: Final = {POSTGRESQL: "rds.force_ssl", MYSQL: "require_secure_transport"}  # mean `spec.tls.required`
LOGICAL: Final = "rds.logical_replication"
ACCEPTED: Final = "acceptedParameters"  # a field of the status
_OF_AMAZON: Final = re.compile(r"rds\.|aurora|apg_")


@dataclass(frozen=True, slots=True, kw_only=True)
class SortedParameters:
    """`spec.parameters`, grouped into those passed to the server, reserved, ignored, or applied by the operator.

    A parameter is in no group if it only repeats a value that is already in effect.
    """

    passed: Mapping[str, str] = field(default_factory=dict)  # passed to the instances
    # The reason for each parameter that Borealis sets to a different value
    reserved: Mapping[str, str] = field(default_factory=dict)
    ignored: Mapping[str, str] = field(default_factory=dict)  # the reason for each ignored parameter
    switch_names: tuple[str, ...] = ()  # the parameters that the operator itself applies
    switches: Mapping[str, str] = field(default_factory=dict)  # their values in effect


def parse_parameters(spec: Raw) -> Mapping[str, str]:
    """Return the parameters as strings. ConfigInvalid names a parameter with an invalid name or value."""
    given = subsection(spec, "parameters")
    for name, value in given.items():
        if isinstance(value, bool) or not isinstance(value, str | int):
            raise ConfigInvalid(f"spec.parameters.{name}", f"{value!r} is not a string", "put it in quotes")
        if not re.fullmatch(PARAMETER_NAME, name):
            raise ConfigInvalid(f"spec.parameters.{name}", "is not a valid parameter name", PARAMETER_REMEDY)
    return {name: str(value) for name, value in given.items()}


def read_accepted(status: Raw) -> Mapping[str, str]:
    """Return `status.acceptedParameters`: the parameter values that the database servers last accepted."""
    return {str(each["name"]): str(each["value"]) for each in status.get(ACCEPTED) or ()}


def requires_tls(engine: EngineProfile, parameters: Mapping[str, str], accepted: Mapping[str, str]) -> bool:
    """Return whether `rds.force_ssl` or `require_secure_transport` requires clients to use TLS.

    If the parameter's value is malformed, its last valid value, from `accepted`, applies.
    """
    return _read_switch(_choose_switch(REQUIRES_TLS[engine], parameters, accepted)) is True


def sort_parameters(
    engine: EngineProfile,
    parameters: Mapping[str, str],
    *,
    tls_required: bool,
    accepted: Mapping[str, str] | None = None,
) -> SortedParameters:
    """Group `spec.parameters` into those passed to the server, reserved by Borealis, and ignored.

    `tls_required` is whether clients must use TLS. `accepted` is `status.acceptedParameters`, whose values stay in
    effect if the Boolean parameter for TLS or logical replication is malformed.
    """
    passed = dict[str, str]()
    reserved = dict[str, str]()
    ignored = dict[str, str]()
    chosen = {name: _choose_switch(name, parameters, accepted or {}) for name in (REQUIRES_TLS[engine], LOGICAL)}
    wal_level = parameters.get("wal_level", "logical" if _read_switch(chosen[LOGICAL]) else "")
    switches = {REQUIRES_TLS[engine]: (tls_required, "spec.tls.required")}
    if engine is POSTGRESQL:
        switches[LOGICAL] = wal_level.lower() == "logical", "spec.parameters.wal_level"
        passed |= {"wal_level": wal_level} if wal_level else {}
    for name, value in parameters.items():
        if name in switches:
            if (asked := _read_switch(value)) is None:
                ignored[name] = "it must be 1 or 0" + (chosen[name] and f", and remains {chosen[name]}")
            elif asked is not switches[name][0]:
                ignored[name] = f"{switches[name][1]} takes precedence"
        elif _OF_AMAZON.match(name):
            ignored[name] = "it exists only in RDS or Aurora"
        elif name not in engine.own_parameters:
            passed[name] = value
        elif name not in engine.fixed_parameters or value not in list_spellings(engine.fixed_parameters[name]):
            reserved[name] = engine.own_parameters[name]
    return SortedParameters(
        passed=dict(sorted(passed.items())),
        reserved=reserved,
        ignored=ignored,
        switch_names=tuple(switches),
        switches={name: chosen[name] for name in switches if chosen[name]},
    )


def _choose_switch(name: str, parameters: Mapping[str, str], accepted: Mapping[str, str]) -> str:
    """Return the value of the Boolean parameter `name`, or an empty string if it is not set.

    If the value is malformed, return the last valid one from `accepted` instead, or an empty string if there is none.
    """
    if name not in parameters:
        return ""
    return accepted.get(name, "") if _read_switch(parameters[name]) is None else parameters[name]


def _read_switch(value: str) -> bool | None:
    if value.lower() in list_spellings("on"):
        return True
    if value.lower() in list_spellings("off"):
        return False
    return None
