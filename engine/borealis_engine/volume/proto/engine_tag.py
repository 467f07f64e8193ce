"""Encodes in stored objects which SQL engine and version wrote a page image or a backup.

Invariant: for PostgreSQL, a JSON object has exactly the fields that the first release wrote, because older pods reject
unknown fields. So it has no `engine` field, its `major` is a number, and some field names are specific to PostgreSQL.
For any other SQL engine, `engine` is marked as a required field (`contract.formats`), so a release that does not know
the field rejects the object.
"""

from collections.abc import Mapping
from typing import Any, Final, Protocol

from borealis_engine.contract.engines import ENGINES, POSTGRESQL
from borealis_engine.contract.formats import REQUIRED, parse_value, render_value

UNTAGGED: Final = POSTGRESQL.name  # the engine of an object that names none
KEYS: Final = {"alignment": "segment_size"}  # the stored key of each field that has another name in the code
_TAG: Final = "engine"


class Tagged(Protocol):
    """A page image or backup that records the SQL engine and major version that wrote it."""

    @property
    def engine(self) -> str:
        """The SQL engine that wrote the page image or backup, as in `spec.engine`."""

    @property
    def major(self) -> str:
        """The major version that can read the page image or backup, as in `spec.engineVersion`."""


def describe_engine(engine: str, major: str) -> str:
    """Return the display name of an SQL engine and its major version, such as `PostgreSQL 17`."""
    return f"{ENGINES[engine].title if engine in ENGINES else engine} {major}"


def explain_mismatch(image: Tagged, engine: str, major: str) -> str:
    """Return why the programs of this engine and version cannot open a volume's image, or "" if they can."""
    if (image.engine, image.major) == (engine, major):
        return ""
    here = major if image.engine == engine else describe_engine(engine, major)
    return f"the volume is of {describe_engine(image.engine, image.major)}, the programs here of {here}"


def render_stored(value: Any, keys: Mapping[str, str] = KEYS) -> dict[str, Any]:
    """Convert a dataclass to the JSON object in which it is stored, renaming its fields according to `keys`.

    For PostgreSQL, the `engine` field is omitted so that older releases can read the object. For any other SQL engine
    it is marked as required, so that they refuse the object.
    """
    raw = {keys.get(name, name): each for name, each in render_value(value).items()}
    if raw.get(_TAG) == UNTAGGED:
        del raw[_TAG]
        raw["major"] = int(raw["major"])
    elif _TAG in raw:
        raw[REQUIRED] = sorted({_TAG, *raw.get(REQUIRED, ())})
    return raw


def parse_stored[T](kind: type[T], raw: Mapping[str, Any], keys: Mapping[str, str] = KEYS) -> T:
    """Parse a stored JSON object, as written by `render_stored`, into the dataclass `kind`.

    `keys` maps field names to the JSON keys under which they are stored. Raise FormatTooNew for an unknown required
    field, and TypeError or ValueError if the object is malformed.
    """
    if not isinstance(raw, Mapping):
        raise TypeError(f"an object is expected, not {type(raw).__name__}")
    names = {key: name for name, key in keys.items()}
    values = {names.get(key, key): str(each) if key == "major" else each for key, each in raw.items()}
    if values.get(REQUIRED) == [_TAG]:
        del values[REQUIRED]
    return parse_value(kind, values)
