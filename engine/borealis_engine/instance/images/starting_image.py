"""The two kinds of page image from which an instance starts.

The initial image (image 0) contains the beginning of the log. A later image contains no log.

Both kinds have a `name`, the digest of their blob or manifest. Replay needs the log from `log_start` on, and has made
the database consistent at `end`. `keys` are the data keys of the image's volume; an unencrypted image does not use
them.
"""

from borealis_engine.instance.images.piece_reader import Read
from borealis_engine.volume.client.images import Locate
from borealis_engine.volume.encryption.ring import KeyRing
from borealis_engine.volume.proto.image import Image
from borealis_engine.volume.proto.manifest import Manifest


class InitialImage:
    """A volume's initial page image (image 0): an archive of an empty database, with its log up to `end`."""

    def __init__(self, image: Image, keys: KeyRing | None = None) -> None:
        description = image.head.description
        self.image = image
        self.keys = keys
        self.encrypted = bool(description.key_id)
        self.name = image.digest
        self.system_identifier = description.system_identifier
        self.major = description.major
        self.engine = description.engine
        self.alignment = description.alignment
        self.log_start = description.log_start
        self.end = description.log_end
        self.redo = description.log_start


class LaterImage:
    """A page image other than the volume's initial one. The materializer or a point-in-time recovery has made it."""

    def __init__(
        self,
        name: str,
        manifest: Manifest,
        read: Read,
        *,
        lazily: bool = False,
        keys: KeyRing | None = None,
        locate: Locate | None = None,
    ) -> None:
        """Open the page image with this `name` and `manifest`.

        `read` fetches a byte range of a blob, and raises VolumeError if no storage node has it.

        If `lazily`, large files of tables are extracted without content, and their pages are fetched later.
        `locate` names the storage nodes from which the native library may fetch them.
        """
        point = manifest.point
        self.name = name
        self.manifest = manifest
        self.read = read
        self.lazily = lazily
        self.locate = locate
        self.keys = keys
        self.encrypted = manifest.encryption is not None
        self.system_identifier = point.system_identifier
        self.major = point.major
        self.engine = point.engine
        self.alignment = point.alignment
        self.log_start = point.log_start
        self.end = point.end
        self.redo = point.redo


type StartingImage = InitialImage | LaterImage
