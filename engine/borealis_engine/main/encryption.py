"""Finds the KMS key of an encrypted volume, and lets an instance pod's program run only while the key is usable."""

from collections.abc import Callable
from functools import partial

from borealis_engine.contract import names
from borealis_engine.contract.volume import VolumeConfig
from borealis_engine.instance.agent.settings.key_keeper import KeyedRole, KeyKeeper
from borealis_engine.instance.agent.travel.first_image import find_inherited_ring
from borealis_engine.instance.agent.travel.origin import OpenOrigin
from borealis_engine.instance.sql_engine.log_sink import LogSink
from borealis_engine.main.environment import Environment
from borealis_engine.volume.client.members import Members
from borealis_engine.volume.kms.key import KmsKey
from borealis_engine.volume.kms.wrapping import open_kms_key


def read_kms_key(environment: Environment, volume: VolumeConfig) -> KmsKey | None:
    """Return the KMS key of a volume; None if it is not encrypted. Raise ConfigInvalid for a malformed variable."""
    if not volume.encrypted:
        return None
    key = open_kms_key(volume.kms_key_id, environment.optional_folder(names.ENV_KMS_SECRET_DIR))
    key.check_s = environment.seconds(names.ENV_KMS_CHECK_SECONDS, key.check_s)
    key.grace_s = environment.seconds(names.ENV_KMS_GRACE_SECONDS, key.grace_s)
    return key


def require_key(
    role: KeyedRole,
    key: KmsKey | None,
    members: Members,
    on_change: Callable[[], None],
    open_origin: OpenOrigin | None = None,
    logs: LogSink | None = None,
) -> KeyedRole:
    """Wrap the program's main object, `role`, so that it runs only while the volume's KMS key is usable.

    Return `role` unchanged if the volume is not encrypted.
    """
    if key is None:
        return role
    source = partial(find_inherited_ring, open_origin, members)
    return KeyKeeper(role, key, members, source=source, on_change=on_change, logs=logs)
