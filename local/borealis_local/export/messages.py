"""Rewords the errors of a restore for an export, which has options in place of fields, and neither pod nor volume."""

import re
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from typing import Final

from borealis_manage.errors import CommandError
from borealis_manage.phrases import Phrase, list_parts

WORDING: Final[Mapping[str, str]] = {
    r" sets spec\.source\.time, and ": " selects the point, and ",
    r"name a time in spec\.source": "wait, check the backup for lost objects, or name an earlier time with --to",
    r"look at spec\.source\.backup": "check the name and --url",
    r"spec\.source\.(time|lsn)( or spec\.source\.(time|lsn))?": "--to",
    r"spec\.(source\.)?backup\.url": "--url",
    r"the Secret of (spec\.(source\.)?backup|--url)\.secret": "the environment variables or the store's Secret",
    r": see the log of its pod": "",
    r"the volume has removed (WAL|transaction log) that this instance needs": "the log cannot be read",
}


@contextmanager
def rewording() -> Iterator[None]:
    """Reword each CommandError of the block."""
    try:
        yield
    except CommandError as error:
        error.problem = _reword(error.problem)
        error.remedy = error.remedy and _reword(error.remedy)
        raise


def _reword(phrase: Phrase) -> Phrase:
    return tuple(_reword_text(part) if isinstance(part, str) else part for part in list_parts(phrase))


def _reword_text(text: str) -> str:
    for pattern, replacement in WORDING.items():
        text = re.sub(pattern, replacement, text)
    return text
