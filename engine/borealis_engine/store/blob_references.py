"""Which page images refer to which blobs. Pure.

Successive images share nearly all blobs. So each name is kept once, with one bit for each image, and the memory follows
the number of blobs however many images there are.
"""

from collections.abc import Iterable, Mapping, Set
from dataclasses import dataclass, field

from borealis_engine.proto.manifest import Manifest


@dataclass(frozen=True, slots=True)
class BlobReferences:
    """The references at one moment. Threads may share the value."""

    _bits: Mapping[str, int] = field(default_factory=dict)  # of each image
    _listed: Mapping[str, int] = field(default_factory=dict)  # by blob: the images that list it; never none
    _loans: Mapping[str, int] = field(default_factory=dict)  # by blob: those of them that borrow it
    borrowed: Mapping[str, int] = field(default_factory=dict)  # the size of each blob that any image borrows

    @property
    def named(self) -> Set[str]:
        """Return the blobs that any image lists."""
        return self._listed.keys()

    def is_listed(self, blob: str, image: str) -> bool:
        """Return whether an image lists a blob."""
        return bool(self._listed.get(blob, 0) & self._bits.get(image, 0))

    def find_listed(self, images: Iterable[str]) -> set[str]:
        """Return the blobs that any of these images lists."""
        return self._select(self._listed, images)

    def find_borrowed(self, image: str) -> set[str]:
        """Return the blobs that an image borrows from the volume's origin."""
        return self._select(self._loans, [image])

    def with_image(self, image: str, manifest: Manifest) -> "BlobReferences":
        """Return the references with those of a further image."""
        used = sum(self._bits.values())
        bit = self._bits.get(image) or ~used & (used + 1)  # the lowest free one
        return BlobReferences(
            {**self._bits, image: bit},
            _set_bit(self._listed, manifest.blobs, bit),
            _set_bit(self._loans, manifest.loan.blobs, bit),
            {**self.borrowed, **{blob: manifest.blobs[blob] for blob in manifest.loan.blobs}},
        )

    def without_image(self, image: str) -> "BlobReferences":
        """Return the references of all other images."""
        bit = self._bits.get(image, 0)
        loans = _clear_bit(self._loans, bit)
        return BlobReferences(
            _clear_bit(self._bits, bit),
            _clear_bit(self._listed, bit),
            loans,
            {blob: self.borrowed[blob] for blob in loans},
        )

    def _select(self, blobs: Mapping[str, int], images: Iterable[str]) -> set[str]:
        wanted = sum({self._bits.get(image, 0) for image in images})
        return {blob for blob, bits in blobs.items() if bits & wanted}


def _set_bit(before: Mapping[str, int], names: Iterable[str], bit: int) -> dict[str, int]:
    after = dict(before)
    for name in names:
        after[name] = after.get(name, 0) | bit
    return after


def _clear_bit(before: Mapping[str, int], bit: int) -> dict[str, int]:
    return {name: bits & ~bit for name, bits in before.items() if bits != bit}
