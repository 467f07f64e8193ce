"""Compares the blobs of a storage node with those that its images need.

All blobs are checked at startup and when the placement changes. Otherwise only the changed blobs are checked.
"""

import threading
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field

from borealis_engine.contract.volume import MemberId, VolumeConfig
from borealis_engine.storage.disk.blobs import Blobs
from borealis_engine.volume.core.placement import keeps


@dataclass(frozen=True, slots=True, kw_only=True)
class PageView:
    """A node's missing and surplus blobs at one moment, with the version of the configuration that assigns them."""

    version: tuple[int, int]
    # Of complete images, belong here and are absent; or manifests and shards that cannot be read
    missing: frozenset[str] = frozenset()
    # The same for unfinished images. Their uploaders have sent what they have, and the rest comes from other nodes.
    awaited: frozenset[str] = frozenset()
    leaving: frozenset[str] = frozenset()  # are here and belong on other nodes now
    unnamed: frozenset[str] = frozenset()  # are here, and no known image lists them
    borrowed: int = 0  # bytes of those that belong here, and are read from the origin instead
    loans_missing: tuple[str, ...] = ()  # lent images that are not known here to be complete
    nodes: tuple[MemberId, ...] = field(default=(), compare=False)  # of that configuration

    def holds_for(self, config: VolumeConfig) -> bool:
        """Return whether this list of missing and surplus blobs is still valid under the configuration `config`.

        It is valid unless a storage node has joined or left. Comparing only configuration generations would be too
        strict, because a change of the primary region also increments the generation, although it moves no blob.
        """
        return self.version[0] == config.generation or self.nodes == _list_nodes(config)


class BlobSurvey:
    """Tracks a node's missing, reassigned and unreferenced blobs. Any thread may call `look`."""

    def __init__(self, blobs: Blobs, member: MemberId, config: Callable[[], VolumeConfig]) -> None:
        self._blobs = blobs
        self._member = member
        self._config = config
        self._lock = threading.Lock()
        self._rules: object = None  # the parts of the configuration by which the blobs below were judged
        self._missing = set[str]()
        self._awaited = set[str]()
        self._leaving = set[str]()
        self._unnamed = set[str]()  # with the manifests
        self._borrowed: dict[str, int] = {}
        self._last: tuple[object, PageView] | None = None  # the state at the last call of `look`, and its result

    def look(self) -> PageView:
        """Return the node's missing and surplus blobs under the current configuration."""
        with self._lock:
            config = self._config()
            state = (self._blobs.changes, config)
            if self._last is None or self._last[0] != state:
                self._last = (state, self._make_view(config))
            return self._last[1]

    def _make_view(self, config: VolumeConfig) -> PageView:
        # First: the blobs of a manifest or a shard that arrives during the update may not be judged yet
        complete = {name for name, image in self._blobs.images.items() if image.complete}
        manifests = set(self._blobs.unreadable)
        shards = self._blobs.references.unread
        self._update(config)
        is_keeper = keeps_pages(self._member, config)
        # Any blob of an unread shard may be borrowed. The loan ends once all nodes report 0
        perhaps_borrowed = sum(use.size for use in shards.values()) if config.borrows else 0
        return PageView(
            version=config.version,
            nodes=_list_nodes(config),
            missing=frozenset(self._missing).union(shards, manifests if is_keeper else ()),
            awaited=frozenset(self._awaited),
            leaving=frozenset(self._leaving),
            unnamed=frozenset() if manifests or shards else frozenset(self._unnamed.difference(self._blobs.images)),
            borrowed=sum(self._borrowed.values()) + perhaps_borrowed,
            loans_missing=tuple(sorted(config.lent - complete)) if is_keeper else (),
        )

    def _update(self, config: VolumeConfig) -> None:
        references = self._blobs.references
        nodes = tuple((node.id, node.zone, node.weight, node.inherits) for node in config.page_keepers)
        rules = (nodes, config.page_copies, config.borrows, keeps_pages(self._member, config))
        is_current = rules == self._rules
        self._rules = None  # an error must not lose the changes
        self._judge(references.take_changed(), config)
        if not is_current:
            self._judge(self._blobs.names().union(references.list_named()), config)
        self._rules = rules

    def _judge(self, blobs: Iterable[str], config: VolumeConfig) -> None:
        references = self._blobs.references
        belongs = keeps(self._member, config)
        is_keeper = keeps_pages(self._member, config)
        for blob in blobs:
            for judged in (self._missing, self._awaited, self._leaving, self._unnamed):
                judged.discard(blob)
            self._borrowed.pop(blob, None)
            is_here = self._blobs.has(blob)
            if (reference := references.find(blob)) is None:
                if is_here and not references.is_shard(blob):
                    self._unnamed.add(blob)
            elif not is_keeper or is_here == belongs(blob):
                continue
            elif is_here:
                self._leaving.add(blob)
            elif config.borrows and reference.borrowed is not None:  # without an origin, it counts as any other blob
                self._borrowed[blob] = reference.borrowed
            elif reference.is_needed:
                self._missing.add(blob)
            else:
                self._awaited.add(blob)


def keeps_pages(member: MemberId, config: VolumeConfig) -> bool:
    """Return whether a node takes part in blob placement: it stores blobs, or is being drained of them.

    A member that is being replaced does neither. Its blobs stay where they are, because the replacement may be aborted.
    """
    return any(node.id == member for node in (*config.page_keepers, *config.page_nodes))


def _list_nodes(config: VolumeConfig) -> tuple[MemberId, ...]:
    return tuple(node.id for node in config.storage_nodes)
