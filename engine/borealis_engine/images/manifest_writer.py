"""Makes the manifests of successive images from the blobs that each one adds and removes."""

from collections.abc import Collection, Mapping

from borealis_engine.encryption.ring import KeyRing
from borealis_engine.images.blob_cipher import seal_manifest
from borealis_engine.images.spool import Spool
from borealis_engine.proto.manifest import NO_LOAN, BaseImage, ImagePoint, KeyName, Manifest, Piece, render_manifest


class ManifestWriter:
    """The blob names of the last image. One worker thread at a time uses it."""

    def __init__(self, base: BaseImage | None, spool: Spool, keys: KeyRing | None) -> None:
        """This reads nothing. With `keys` the manifests are sealed, and `base` must be encrypted."""
        self._spool = spool
        self._keys = keys
        self._sizes = dict(base.manifest.blobs) if base else {}
        self._loan = base.manifest.loan if base else NO_LOAN
        self._key_names = dict(base.manifest.encryption.keys) if base and base.manifest.encryption else {}

    def list_sizes(self) -> dict[str, int]:
        """Return the size of each blob that the last image's file tree uses."""
        return dict(self._sizes)

    def write(
        self,
        point: ImagePoint,
        tree: tuple[Piece, ...],
        *,
        added: Mapping[str, int],
        key: KeyName | None,
        removed: Collection[str],
        image_format: int,
    ) -> bytes:
        """Return the next manifest. `added` has the sizes of the new blobs, which are encrypted with `key`.

        A blob may be both added and removed. If this fails, the next call includes the changes of this one.
        """
        self._sizes |= added
        if key is not None:
            self._key_names |= dict.fromkeys(added, key)
        for blob in removed:
            self._sizes.pop(blob, None)
            self._key_names.pop(blob, None)
        loan = self._loan.within(self._sizes)
        manifest = Manifest(format=image_format, point=point, tree=tree, blobs=self._sizes, loan=loan)
        return render_manifest(manifest if self._keys is None else seal_manifest(manifest, self._key_names, self._keys))
