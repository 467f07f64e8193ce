"""The methods by which a storage node's state machine is told the results of page image and log transfers."""

from collections.abc import Callable

from borealis_engine.contract.volume import Lsn
from borealis_engine.volume.core import effects as fx
from borealis_engine.volume.core.member.catchup import CatchUp
from borealis_engine.volume.core.member.serving import Serving
from borealis_engine.volume.core.member.trimming import Trimming


class Transfers:
    """Receives the results of one node's log and page image transfers."""

    def __init__(
        self,
        *,
        images: dict[str, fx.ImageExtent],
        catch_up: CatchUp,
        serving: Serving,
        trimming: Trimming,
        in_service: Callable[[Callable[[], None]], None],
    ) -> None:
        """Connect the components of a node that need the results of log and page image transfers.

        `in_service` runs the function that is passed to it, unless the node is out of service.
        """
        self._images = images
        self._catch_up = catch_up
        self._serving = serving
        self._in_service = in_service
        self._trimming = trimming

    def pulled(self, token: int, lsn: Lsn, data: bytes, now: float) -> None:
        """Accept log that was fetched from a peer or from the initial page image. It must arrive in LSN order.

        `token` identifies the fetch request, and `lsn` is the position at which `data` begins.
        """
        self._in_service(lambda: self._catch_up.pulled(token, lsn, data, now))

    def pull_failed(self, token: int, now: float) -> None:
        """Record that fetching log from another node was refused or interrupted. The fetch is retried automatically.

        `token` identifies the fetch request.
        """
        self._catch_up.pull_failed(token, now)

    def image_arrived(self, image: str, extent: fx.ImageExtent, now: float) -> None:
        """Record that an initial page image, fetched by this node or uploaded to it, is durable on its disk.

        `extent` is the LSN range of the log that is embedded in the image.
        """
        self._images[image] = extent
        self._serving.image_arrived(image)
        self._in_service(lambda: self._catch_up.image_known(now))

    def image_lost(self, image: str) -> None:
        """Record that this node's copy of an initial page image is damaged. It is not served until it is replaced."""
        self._images.pop(image, None)

    def image_failed(self, image: str, now: float) -> None:
        """Record that fetching the initial page image from another node failed. The fetch is retried automatically."""
        self._catch_up.image_failed(now)

    def image_complete(self, log_start: Lsn, now: float) -> None:
        """Record that a complete page image is durable here, and needs only the log from `log_start` on.

        Call it at the start, and again when a newer image is complete.
        """
        self._in_service(lambda: self._trimming.image_complete(log_start))
