"""Applies new volume configurations on a storage node. Each is synced to disk before it takes effect."""

import logging
import threading
from typing import Protocol

from borealis_engine.contract.volume import VolumeConfig
from borealis_engine.storage.disk.errors import Exhausted, StoreError
from borealis_engine.storage.disk.member import Store
from borealis_engine.storage.server.inputs import Inputs
from borealis_engine.volume.core.config_gossip import is_newer
from borealis_engine.volume.core.member.node import Node

log = logging.getLogger(__name__)


class ConfigHost(Inputs, Protocol):
    """The part of a storage node's I/O layer (`Shell`) that is used to store and apply a new volume configuration."""

    node: Node
    store: Store | None


class ConfigAdopter:
    """Persists and applies new volume configurations, one at a time, from any thread."""

    def __init__(self, host: ConfigHost) -> None:
        self._host = host
        self._lock = threading.Lock()  # taken before the shell's

    def adopt(self, config: VolumeConfig) -> VolumeConfig:
        """Adopt `config` if it is newer and can be made durable; return the current configuration."""
        with self._lock:
            host = self._host
            known = host.node.config
            if not is_newer(config, known):
                return known
            if host.store is not None:
                try:
                    host.store.remember_volume(config.to_json())
                except Exhausted as error:  # not adopted: the sender sends it again
                    log.warning("could not store the new volume configuration, keeping the previous one: %s", error)
                    return known
                except StoreError as error:
                    host.fail(error)
                    return known
            host.input(lambda now: host.node.configure(config))
            which = {"generation": config.generation, "revision": config.revision}
            log.info("applied a new volume configuration", extra=which)
            return host.node.config
