"""Parse `spec.iam`: the mappings from identities to database roles, and the identity providers.

This module checks only the syntax. `plan.instances.logins` decides whether a mapping is usable, so that an unusable
mapping does not disable the others.
"""

import re
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass, replace
from typing import Any, Final

from borealis_engine.contract.logins import (
    AWS_REGION,
    ENABLE_FIELD,
    ISSUER_FIELD,
    MAPPINGS_FIELD,
    ROLE_NAME,
    STS_FIELD,
    IdentityKind,
    OidcIssuer,
    RoleMapping,
    default_sts_url,
    is_protected_url,
)

from borealis_operator.api.errors import ConfigInvalid
from borealis_operator.api.fields import OBJECT_NAME, Raw, flag, section, subsection, text

MOST_MAPPINGS: Final = 100
MOST_HOSTNAMES: Final = 10
_FORMS: Final = {  # for each kind of identity: the pattern of its name, and an example
    IdentityKind.SERVICE_ACCOUNT: (rf"({OBJECT_NAME}/)?{OBJECT_NAME}", "web, or NAMESPACE/web"),
    IdentityKind.OIDC_USER: (r"(?s).{1,255}", "the value of the claim that spec.iam.oidc.usernameClaim names"),
    IdentityKind.OIDC_GROUP: (r"(?s).{1,255}", "a value of the claim that spec.iam.oidc.groupsClaim names"),
    IdentityKind.AWS: (r"arn:[-a-z]+:iam::[0-9]{12}:(role|user)/[!-~]+", "arn:aws:iam::123456789012:role/etl"),
    IdentityKind.ACCESS_KEY: (OBJECT_NAME, "the name of a Secret in the namespace of the DBCluster"),
}


@dataclass(frozen=True, slots=True, kw_only=True)
class IamSpec:
    """The IAM authentication settings of a cluster."""

    mappings: tuple[RoleMapping, ...] = ()  # names as in the spec, so an access key is named by its Secret
    audience: str = ""  # empty: the default one
    hostnames: tuple[str, ...] = ()  # in addition to the names of the cluster's Services
    oidc: OidcIssuer | None = None
    sts_url: str = ""
    unmapped_roles: tuple[str, ...] = ()  # roles of invalid entries; password login stays disabled for them

    def list_names(self, *kinds: IdentityKind) -> tuple[str, ...]:
        """Return the distinct names of the external identities of these `kinds` that are mapped to database roles."""
        return tuple(dict.fromkeys(each.name for each in self.mappings if each.kind in kinds))


def parse_iam(spec: Raw) -> IamSpec | None:
    """Parse `spec.iam`; None if IAM authentication is disabled. Invalid fields raise ConfigInvalid even then."""
    given = subsection(spec, "iam")
    enabled = flag(spec, "enableIAMDatabaseAuthentication", ENABLE_FIELD)
    entries = _list(given, "roleMappings", MOST_MAPPINGS, "write each as - {role: app, serviceAccount: web}")
    parsed = IamSpec(
        mappings=tuple(_mapping(entry, f"entry {number}") for number, entry in enumerate(entries, 1)),
        audience=text(given, "audience", "spec.iam.audience", pattern=r"[!-~]+", remedy="use ASCII without spaces"),
        hostnames=_hostnames(given),
        oidc=_oidc(subsection(spec, "iam", "oidc")),
        sts_url=_sts_url(subsection(spec, "iam", "sts")),
    )
    return parsed if enabled else None


def salvage_mappings(spec: Raw, iam: IamSpec) -> IamSpec:
    """Return `iam` with the valid entries of a partly invalid `roleMappings` list.

    Ignoring the whole list would lock out all identities, and would enable password login for their roles.
    """
    given = section(spec, "iam").get("roleMappings")
    mappings = list[RoleMapping]()
    entries = [entry for entry in given if isinstance(entry, Mapping)] if isinstance(given, list) else []
    for entry in entries[:MOST_MAPPINGS]:
        with suppress(ConfigInvalid):  # `parse_iam` has reported the first one
            mappings.append(_mapping(entry, "an entry"))
    roles = {role for entry in entries if isinstance(role := entry.get("role"), str) and re.fullmatch(ROLE_NAME, role)}
    unmapped = roles - {each.role for each in mappings}
    return replace(iam, mappings=tuple(mappings), unmapped_roles=tuple(sorted(unmapped)))


def _list(given: Raw, key: str, most: int, remedy: str) -> list[Any]:
    found = given.get(key)
    if found is not None and (not isinstance(found, list) or len(found) > most):
        raise ConfigInvalid(f"spec.iam.{key}", f"is not a list of {most} entries at most", remedy)
    return found or []


def _mapping(entry: Any, where: str) -> RoleMapping:
    kinds = [kind for kind in IdentityKind if isinstance(entry, Mapping) and kind in entry]
    if len(kinds) != 1:
        raise ConfigInvalid(
            MAPPINGS_FIELD, f"{where} must have exactly one identity", f"give one of {', '.join(IdentityKind)}"
        )
    role = entry.get("role")
    name = entry[kinds[0]]
    pattern, example = _FORMS[kinds[0]]
    if not isinstance(role, str) or not re.fullmatch(ROLE_NAME, role):
        remedy = "use letters, digits and _ - . @, 63 at most, starting with a letter or _"
        raise ConfigInvalid(MAPPINGS_FIELD, f"{where}: {role!r} is not a valid role name", remedy)
    if not isinstance(name, str) or not re.fullmatch(pattern, name):
        raise ConfigInvalid(
            MAPPINGS_FIELD, f"{where}: {name!r} is not a valid {kinds[0]}", f"use a form such as {example}"
        )
    return RoleMapping(role=role, kind=kinds[0], name=name)


def _hostnames(given: Raw) -> tuple[str, ...]:
    remedy = "list names in lower case and without a port, such as db.example.com"
    names = _list(given, "hostnames", MOST_HOSTNAMES, remedy)
    if wrong := [name for name in names if not isinstance(name, str) or not re.fullmatch(OBJECT_NAME, name)]:
        raise ConfigInvalid("spec.iam.hostnames", f"{wrong[0]!r} is not a valid host name", remedy)
    return tuple(names)


def _oidc(given: Raw) -> OidcIssuer | None:
    def read(key: str, default: str = "") -> str:
        return text(given, key, f"spec.iam.oidc.{key}") or default

    issuer = OidcIssuer(
        url=_url(given, "issuerURL", ISSUER_FIELD, "https://login.example.com/realms/staff"),
        audience=read("audience"),
        username_claim=read("usernameClaim", "sub"),
        groups_claim=read("groupsClaim", "groups"),
        authority=read("certificateAuthority"),
    )
    return issuer if issuer.url else None


def _sts_url(given: Raw) -> str:
    region = text(given, "region", "spec.iam.sts.region", pattern=r"[-a-z0-9]+", remedy="use a name such as eu-west-1")
    default = default_sts_url(region or AWS_REGION)
    return _url(given, "endpoint", STS_FIELD, default) or default


def _url(given: Raw, key: str, field: str, example: str) -> str:
    remedy = f"use HTTPS and no query, as in {example}"
    url = text(given, key, field, pattern=r"[^\s?#]+", remedy=remedy)
    if url and not is_protected_url(url):
        raise ConfigInvalid(field, "is not a secure URL", remedy)
    return url
