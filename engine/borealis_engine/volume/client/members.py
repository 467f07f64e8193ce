"""The client side of the log protocol: one persistent connection to every member of the volume, joining ones too.

It reconnects for as long as it runs, follows addresses as configurations change, and adopts a newer configuration
that a node sends with a refusal. Invariant: for each member the listener receives connected, then messages, then
disconnected, in this order, and never a message of an older connection after a newer one was reported.
"""

import asyncio
from collections.abc import AsyncGenerator, AsyncIterable, Callable, Mapping, Sequence
from typing import IO, Protocol

from borealis_engine.contract.volume import Epoch, Lsn, Member, MemberId, VolumeConfig
from borealis_engine.service.backoff import Backoff
from borealis_engine.volume.client import requests
from borealis_engine.volume.client.log.broadcast import Broadcast
from borealis_engine.volume.core import messages as m
from borealis_engine.volume.core.config_gossip import ConfigGossip, config_of, is_newer
from borealis_engine.volume.encryption.ring import KeyRing
from borealis_engine.volume.proto.manifest import Piece
from borealis_engine.volume.transport.channel import Channel, Endpoint
from borealis_engine.volume.transport.dial import dial
from borealis_engine.volume.transport.errors import Disconnected, NetError
from borealis_engine.volume.transport.tasks import start_task, stop_tasks
from borealis_engine.volume.transport.tls import Tls
from borealis_engine.volume.transport.wire_transport import WireTransport

RETRY_S = 0.1  # seconds until a lost connection is opened again, at first


class Listener(Protocol):
    """Receives the events of the persistent connections. `client.log.leadership.Leadership` is one."""

    def connected(self, member: MemberId) -> None:
        """Handle a new connection to `member`. Messages that were sent earlier may have been lost."""

    def disconnected(self, member: MemberId) -> None:
        """Handle the loss of the connection to `member`."""

    def received(self, member: MemberId, envelope: m.Envelope) -> None:
        """Handle a message from `member`."""

    def configured(self, config: VolumeConfig) -> None:
        """Handle a newer configuration, which a node reported and this process has adopted."""


class BlobStore(Protocol):
    """Reads the blobs that a restored volume has not yet copied from its backup.

    On failure, each method raises BlobUnavailable with a message that tells the user what to do.
    """

    async def has(self, blob: str) -> bool:
        """Return whether `blob` belongs to a page image that this volume has pinned in the backup.

        No other blob may be read.
        """

    async def read(self, piece: Piece) -> bytes:
        """Return the checksum-verified bytes of a piece."""

    async def download(self, blob: str, file: IO[bytes]) -> None:
        """Write a whole blob into a file, and check its digest."""

    async def renew(self) -> None:
        """Renew the pin that keeps the backup from expiring the blobs that the restored volume still reads."""

    async def release(self) -> None:
        """Remove the restored volume's pin from the backup, so that the blobs can expire normally."""


class Members:
    """Persistent connections to all members of the volume, from `start` until `aclose`."""

    def __init__(
        self,
        *,
        tls: Tls,
        identity: str,
        config: VolumeConfig,
        listener: Listener | None = None,
        guests: Mapping[str, Tls] | None = None,
        backup: BlobStore | None = None,
        keys: KeyRing | None = None,
    ) -> None:
        """Prepare the connections to the storage nodes in `config`. `start` opens them.

        For a clone, `guests` has the TLS credentials for its source volumes, by cluster UID. For a restored cluster,
        `backup` reads the blobs that have not been copied from the backup yet.
        """
        self.keys = keys  # None if the volume is not encrypted; it has the data keys of the origins too
        self.on_configured: Callable[[VolumeConfig], None] = lambda _: None  # called with each newer configuration
        self._config = config
        self._backup = backup
        self._listener = listener
        self._credentials = (tls, *(guests or {}).values())
        self._endpoint = Endpoint(tls=tls, identity=identity, generation=lambda: self._config.generation)
        self._gossip = ConfigGossip()
        self._lines: dict[MemberId, _MemberConnection] = {}
        self._broadcast: Broadcast | None = None
        self._origins: list[Members] = []  # a volume loses origins, and never gets new ones
        for origin in reversed(config.origins):
            if guests and (guest := guests.get(origin.config.cluster_uid)):
                theirs = keys if origin.config.encrypted else None  # with keys, a plain image would be refused
                nearer = Members(tls=guest, identity=identity, config=origin.config, backup=backup, keys=theirs)
                nearer._origins, self._origins = self._origins, [nearer, *self._origins]

    @property
    def origins(self) -> Sequence[Members]:
        """Return the volumes that this one was cloned from and may still read blobs from, its direct source first."""
        return self._origins

    @property
    def backup(self) -> BlobStore | None:
        """Return the backup from which blobs that were not copied after a restore are read, or None."""
        return self._backup if any(each.config.origin_backup for each in (self, *self._origins)) else None

    @property
    def config(self) -> VolumeConfig:
        """Return the volume's current configuration."""
        return self._config

    @property
    def certificates(self) -> tuple[str, ...]:
        """Return the digests of the TLS certificates in use, including those for a clone's source volumes."""
        return tuple(tls.digest for tls in self._credentials)

    @property
    def connected(self) -> frozenset[MemberId]:
        """Return the members to which a connection is open."""
        return frozenset(id for id, line in self._lines.items() if line.channel is not None)

    def start(self) -> None:
        """Begin to connect; needs a running loop and a listener."""
        if (wire := self._endpoint.tls.wire) is not None:
            self._broadcast = Broadcast(wire.library, self._endpoint.identity)
        self._match_config()

    def configure(self, config: VolumeConfig) -> VolumeConfig:
        """Adopt `config` if it is newer, and return the current configuration."""
        if is_newer(config, self._config):
            self._config = config
            self.on_configured(config)
            self._follow_origins()
            if self._lines:
                self._match_config()
        return self._config

    def _follow_origins(self) -> None:
        """Update the source volumes' addresses from the configuration, and drop those that it no longer lists."""
        named = {origin.config.cluster_uid: origin.config for origin in self._config.origins}
        kept = self._origins = [each for each in self._origins if each.config.cluster_uid in named]
        for index, each in enumerate(kept):
            each.configure(named[each.config.cluster_uid])
            each._origins = kept[index + 1 :]

    def send(self, member: MemberId, message: m.Message) -> bool:
        """Queue a message for `member`. Return False, and send nothing, if it is not connected."""
        line = self._lines.get(member)
        if line is None or line.channel is None:
            return False
        line.channel.send(message)
        return True

    def send_appends(self, appends: Sequence[tuple[MemberId, m.Append]]) -> None:
        """Send the same log to several members. The appends may differ only in their connection and message numbers."""
        able = list[tuple[Channel, m.Append]]()
        transports = list[WireTransport]()
        for member, append in appends:
            line = self._lines.get(member)
            if line is not None and line.channel is not None:
                able.append((line.channel, append))
                if isinstance(transport := line.channel.transport, WireTransport):
                    transports.append(transport)
        if self._broadcast is None or len(transports) != len(able):
            for channel, append in able:
                channel.send(append)
        elif transports:
            self._broadcast.send(transports, [append for _, append in able], self._config)
            for channel, _ in able:
                channel.check_backlog()

    @property
    def broadcast(self) -> Broadcast | None:
        """Return the sender of one append to many members, or None without the native library."""
        return self._broadcast

    def transport(self, member: MemberId) -> asyncio.Transport | None:
        """Return the transport of the connection to `member`, or None if it is not connected."""
        line = self._lines.get(member)
        return line.channel.transport if line is not None and line.channel is not None else None

    def disconnect(self, member: MemberId, reason: str) -> None:
        """Close the connection to `member`. It is reopened automatically."""
        line = self._lines.get(member)
        if line is not None and line.channel is not None:
            line.channel.close(reason)

    async def aclose(self) -> None:
        """Drop all connections."""
        lines = list(self._lines.values())
        self._lines = {}
        for line in lines:
            await line.aclose()

    def member(self, id: MemberId) -> Member:
        """Return the member with this ID. Raise Disconnected if it is not in the configuration."""
        for member in self._config.everyone:
            if member.id == id:
                return member
        raise Disconnected(f"member {id} is not in generation {self._config.generation}")

    def read_log(self, id: MemberId, *, start: Lsn, upto: Lsn, epoch: Epoch) -> AsyncGenerator[m.LogData]:
        """Yield a member's log [start, upto). Wrap in `contextlib.aclosing` if the iteration may end early."""
        return requests.read_log(self._endpoint, self.member(id), start=start, upto=upto, epoch=epoch)

    async def read_log_bytes(self, id: MemberId, *, start: Lsn, upto: Lsn, epoch: Epoch) -> bytes:
        """Return a member's log [start, upto), or less if the member holds less."""
        return await requests.read_log_bytes(self._endpoint, self.member(id), start=start, upto=upto, epoch=epoch)

    def subscribe(
        self,
        id: MemberId,
        *,
        start: Lsn,
        batched: bool = False,
        paced: bool = False,
        on_open: requests.OnOpen | None = None,
    ) -> AsyncGenerator[m.Feed]:
        """Stream a member's log from `start` up to the durable LSN as it advances. Wrap in `contextlib.aclosing`.

        With `batched`, log arrives ten times a second instead of after each commit, and with `paced` thirty times.
        `on_open` is called with the connection once it is open.
        """
        return requests.subscribe(
            self._endpoint, self.member(id), start=start, batched=batched, paced=paced, on_open=on_open
        )

    def get_image(self, id: MemberId, image: str) -> AsyncGenerator[m.ImageData]:
        """Yield the initial page image from a member in pieces, and verify its digest."""
        return requests.get_image(self._endpoint, self.member(id), image)

    async def put_image(self, id: MemberId, *, image: str, size: int, pieces: AsyncIterable[bytes]) -> None:
        """Upload the initial page image to a member, and wait until it is durable."""
        await requests.put_image(self._endpoint, self.member(id), image=image, size=size, pieces=pieces)

    def _match_config(self) -> None:
        """Close the connections to members that have left or moved, and connect to new members."""
        wanted = {member.id: member for member in self._config.everyone}
        for id, line in list(self._lines.items()):
            if wanted.get(id) is None or wanted[id].address != line.member.address:
                self._lines.pop(id).end()
        for id, member in wanted.items():
            if id not in self._lines:
                self._lines[id] = _MemberConnection(self, member)

    def learn_config(self, envelope: m.Envelope) -> None:
        """Adopt the volume configuration that a node sent with its refusal of a request, if it is newer and valid."""
        message = envelope.message
        if not isinstance(message, m.Refused):
            return
        offered = config_of(message)
        if offered is not None and self._gossip.accepts(offered, self._config, envelope.sender):
            self.configure(offered)
            if self._listener is not None:
                self._listener.configured(self._config)

    @property
    def endpoint(self) -> Endpoint:
        """Return this process's TLS credentials and identity, for requests that open their own connections."""
        return self._endpoint

    @property
    def listener(self) -> Listener | None:
        """Return the listener that is notified of connections and messages."""
        return self._listener


class _MemberConnection:
    """The persistent connection to one member at one address."""

    def __init__(self, members: Members, member: Member) -> None:
        self.member = member
        self.channel: Channel | None = None
        self._members = members
        self._ended = False
        self._gone = asyncio.Event()
        self._task = start_task(self._run(), f"the connection to {member.name}")

    def opened(self, channel: Channel, role: str) -> None:
        """Report the member as connected, unless `end` was called while the handshake was in progress."""
        if self._ended:
            channel.close("the configuration changed")
            return
        self.channel = channel
        if self._members.listener is not None:
            self._members.listener.connected(self.member.id)

    def received(self, channel: Channel, envelope: m.Envelope) -> None:
        """Adopt any newer configuration in the message, and pass the message to the listener."""
        if channel is not self.channel:
            return
        if isinstance(envelope.message, m.Refused):
            self._members.learn_config(envelope)
        if self._members.listener is not None and not self._ended:
            self._members.listener.received(self.member.id, envelope)

    def closed(self, channel: Channel, reason: str) -> None:
        """Report the member as disconnected and connect again."""
        if channel is not self.channel:
            return
        self.channel = None
        self._gone.set()
        if self._members.listener is not None:
            self._members.listener.disconnected(self.member.id)

    def end(self) -> None:
        """Close the connection permanently, and tell the listener that the member is disconnected."""
        self._ended = True
        self._task.cancel()
        if self.channel is not None:
            channel = self.channel
            channel.close("the configuration changed")
            self.closed(channel, "the configuration changed")

    async def aclose(self) -> None:
        """Close the connection permanently, and wait for its reconnect task to finish."""
        self.end()
        await stop_tasks(self._task)

    async def _run(self) -> None:
        backoff = Backoff(RETRY_S, factor=2)
        while True:
            try:
                self._gone.clear()
                await dial(self._members.endpoint, self, self.member)
                await self._gone.wait()
            except NetError:
                pass  # the listener's status shows that the member is missing; the next attempt follows
            await backoff.wait()
