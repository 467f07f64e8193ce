"""Finds the remedies that runbooks and messages give. `catalogue.yaml` says how each one is tested.

See docs/develop/tests.md#remedies-and-alerts.
"""

from pathlib import Path
from typing import Any

from tests.repository import load_yaml


def read_catalogue() -> dict[str, Any]:
    """Return the content of `catalogue.yaml`."""
    return load_yaml(Path(__file__).with_name("catalogue.yaml").read_text())[0]
