"""The errors of requests between regions. Their messages tell users which spec field to check, and the remedy.

VolumeError (client.errors)
└── LinkBroken         a request to another region's gateway failed
    ├── ImageWithdrawn     it no longer has the image that was being copied
    └── LogDropped         it no longer has the log that was asked for
"""

from borealis_engine.volume.client.errors import VolumeError


class LinkBroken(VolumeError):
    """A request to another region's gateway failed, or its stream was interrupted."""


class ImageWithdrawn(LinkBroken):
    """The other region no longer has the image that was being copied."""


class LogDropped(LinkBroken):
    """The other region no longer has the log that was asked for."""
