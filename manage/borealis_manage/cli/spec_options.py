"""The options that set fields of a new cluster's spec. The API server checks their values, and fills in defaults."""

import json
from dataclasses import dataclass
from functools import reduce
from typing import Annotated, Any

import typer
from typer import Option

from borealis_manage.kube.client import Object
from borealis_manage.operations.creation import merge

DevOption = Annotated[
    bool, Option("--dev", help="For development: one storage pod with a single copy of the data, and no reader.")
]
TtlOption = Annotated[
    str | None, Option(metavar="SPAN", help="Delete the cluster this long after its creation, such as 12h or 3d.")
]


@dataclass(frozen=True, slots=True, kw_only=True)
class SpecOptions:
    """The options that set spec fields. An option that is None leaves its field unset."""

    readers: Annotated[int | None, Option(metavar="N", help="Number of readers, from 0 to 15. Default: 1.")] = None
    engine: Annotated[str | None, Option(metavar="NAME", help="postgresql or mysql. Default: postgresql.")] = None
    engine_version: Annotated[
        str | None, Option(metavar="MAJOR", help="Engine version, such as 17 or 8.4. Default: the chart's.")
    ] = None
    database: Annotated[str | None, Option(metavar="NAME", help="Name of a database to create. Default: none.")] = None
    username: Annotated[str | None, Option(metavar="NAME", help="The master user. Default: borealis.")] = None
    password_secret: Annotated[
        str | None,
        Option(metavar="SECRET", help="Secret with the master user's password. Default: a password is generated."),
    ] = None
    instance_class: Annotated[
        str | None, Option("--class", metavar="CLASS", help="Instance class, such as db.large.")
    ] = None
    cpu: Annotated[
        str | None, Option(metavar="AMOUNT", help="CPU of each instance, instead of --class, such as 2 or 500m.")
    ] = None
    memory: Annotated[
        str | None, Option(metavar="AMOUNT", help="Memory of each instance, instead of --class, such as 4Gi.")
    ] = None
    dev: DevOption = False
    ttl: TtlOption = None
    min_capacity: Annotated[
        float | None, Option(metavar="UNITS", help="Serverless, in units of 2 GiB; 0 lets it pause. Default: 0.")
    ] = None
    max_capacity: Annotated[
        float | None, Option(metavar="UNITS", help="Make it serverless, up to this capacity. Replaces --class.")
    ] = None
    storage: Annotated[str | None, Option(metavar="SIZE", help="Initial size of each disk. Default: 10Gi.")] = None
    storage_class: Annotated[str | None, Option(metavar="CLASS", help="StorageClass of the disks.")] = None
    backup_url: Annotated[str | None, Option(metavar="URL", help="URL for the backup, such as s3://bucket/folder.")] = (
        None
    )
    backup_secret: Annotated[
        str | None, Option(metavar="SECRET", help="Secret with the credentials of that object store.")
    ] = None
    kms_key_id: Annotated[
        str | None,
        Option(metavar="KEY", help="Encrypt with this key: secret://NAME, vault://MOUNT/KEY, or an AWS KMS key."),
    ] = None
    kms_secret: Annotated[
        str | None, Option(metavar="SECRET", help="Secret with the address and the credentials of that KMS.")
    ] = None
    backtrack_window: Annotated[int | None, Option(metavar="HOURS", help="How far back a backtrack can go.")] = None
    deletion_protection: Annotated[bool, Option("--deletion-protection", help="Refuse its deletion.")] = False
    parameter: Annotated[
        list[str] | None, Option(metavar="NAME=VALUE", help="A parameter of the database engine. Repeatable.")
    ] = None
    extension: Annotated[list[str] | None, Option(metavar="NAME", help="A PostgreSQL extension. Repeatable.")] = None
    image_variant: Annotated[
        str | None, Option(metavar="NAME", help="A variant of the engine image, such as postgis.")
    ] = None
    fields: Annotated[
        list[str] | None,
        Option("--set", metavar="FIELD=VALUE", help="Set any field of the spec, as JSON or text. Repeatable."),
    ] = None

    def to_spec(self) -> Object:
        """Return the fields of the spec that these options set."""
        named = {
            "readers": 0 if self.dev and self.readers is None else self.readers,
            "storage.profile": "development" if self.dev else None,
            "ttl": self.ttl,
            "serverless.minCapacity": self.min_capacity,
            "serverless.maxCapacity": self.max_capacity,
            "engine": self.engine,
            "engineVersion": self.engine_version,
            "databaseName": self.database,
            "masterUsername": self.username,
            "masterUserSecret.name": self.password_secret,
            "instance.dbInstanceClass": self.instance_class,
            "instance.resources.cpu": self.cpu,
            "instance.resources.memory": self.memory,
            "storage.size": self.storage,
            "storage.className": self.storage_class,
            "backup.url": self.backup_url,
            "backup.secret.name": self.backup_secret,
            "storageEncrypted": None if self.kms_key_id is None else True,
            "kmsKeyId": self.kms_key_id,
            "kmsSecret.name": self.kms_secret,
            "backtrackWindow": self.backtrack_window,
            "deletionProtection": self.deletion_protection or None,
            "parameters": dict(_split(self.parameter, "--parameter", "work_mem=32MB")) or None,
            "extensions": [{"name": name} for name in self.extension or ()] or None,
            "imageVariant": self.image_variant,
        }
        given = [(path, value) for path, value in named.items() if value is not None]
        given += [(path, _parse(text)) for path, text in _split(self.fields, "--set", "storage.pageCopies=6")]
        return reduce(merge, (_nest(path.removeprefix("spec."), value) for path, value in given), Object())


def _split(pairs: list[str] | None, option: str, example: str) -> list[tuple[str, str]]:
    parts = [pair.partition("=") for pair in pairs or ()]
    if not all(name and sign for name, sign, _ in parts):
        raise typer.BadParameter(f"write a name and a value, such as {example}", param_hint=option)
    return [(name, value) for name, _, value in parts]


def _parse(text: str) -> Any:
    try:
        return json.loads(text, parse_constant=str)
    except ValueError:
        return text


def _nest(path: str, value: Any) -> Object:
    first, _, rest = path.partition(".")
    return {first: _nest(rest, value) if rest else value}
