"""The C structures shared with the native library for fetching pages from storage nodes.

See docs/design/cache.md#native-fetches.
"""

import ctypes
from ctypes import POINTER, c_double, c_int, c_int32, c_int64, c_uint8, c_uint32, c_uint64, c_void_p
from typing import Final

PAGE_NODES: Final = 64  # storage nodes from which one instance reads natively
PAGE_WORDS: Final = 16  # that have one bit for each page of an extent
PAGE_SCAN: Final = 32  # a request that begins within so many pages after the last one continues a scan
PAGE_SECTION: Final = 128  # extents of a section
BLOB_NAME: Final = 64  # hexadecimal digits
BLOB_SLOTS: Final = 1 << 14  # of a storage node's table of blob sizes
# Why the library returns to Python: page_fetch.c and page_faults.c
PAGES_DONE: Final = 1
PAGES_OTHER: Final = 2  # it does not handle this request, or the instance's disk has failed it
PAGES_NO_WIRE: Final = 3  # the thread has no connection to the storage node
PAGES_REFUSED: Final = 4  # the storage node has refused the request, or has sent damaged pages
PAGES_CLOSED: Final = 5  # the connection is unusable
PAGES_SILENT: Final = 6  # likewise, because the storage node has not answered in time
PAGES_IDLE: Final = 7  # no request has arrived
PAGES_ENDED: Final = 8  # `faults_end` was called
PAGES_NO_SECTION: Final = 9  # the index lacks the section of the extent
PAGES_NO_SOURCE: Final = 10  # Python has to choose a storage node for a blob of the extent
LIMITS: Final = {name: value for name, value in dict(globals()).items() if name.startswith(("PAGE", "BLOB"))}


class RangeTerms(ctypes.Structure):
    """`range_terms`: the conditions under which the native library may answer page reads on a storage node."""

    __slots__ = ()
    _fields_ = (
        ("folder", c_void_p),  # of the blobs
        ("sizes", c_void_p),  # BLOB_SLOTS sizes, by the first digits of the blob's name. A file's name has its size
        ("until", c_double),  # by CLOCK_MONOTONIC
        ("generation", c_uint32),
        ("member", c_uint8 * 16),
    )


class BlobSource(ctypes.Structure):
    """`blob_source`: tells the C library from which storage node, and with which key, to read one blob.

    Python may update the structure while the library's fetch threads read it.
    """

    __slots__ = ()
    _fields_ = (
        ("until", c_double),  # by CLOCK_MONOTONIC; afterwards Python has to choose the node again
        ("node", c_uint32),  # index into `PageWorker.wires`
        ("generation", c_uint32),
        ("sender", c_uint8 * 16),
        ("recipient", c_uint8 * 16),
        ("name", c_uint8 * BLOB_NAME),
        ("digest", c_uint8 * (BLOB_NAME // 2)),  # the name as records have it
        ("key", c_uint8 * 32),
        ("encrypted", c_uint8),
        ("next", c_void_p),  # only for the library: the chain in its hash table
    )


class PageSection(ctypes.Structure):
    """`page_section`: tells the C library where the pages of a 1 GiB range of a database file are stored.

    `records` has one entry for each 8 MiB extent of that range, with the blob ranges that hold the extent's pages.
    """

    __slots__ = ()
    _fields_ = (
        ("inode", c_uint64),
        ("number", c_uint64),
        ("file_pages", c_uint64),  # in the image
        ("file", c_void_p),  # its absolute path
        ("path", c_void_p),  # its path in the image, to which encrypted chunks are bound
        ("records", c_void_p),  # `proto.tree_nodes.join_items` of them
        ("size", c_uint64),  # of those
        ("withheld", c_uint8 * PAGE_SECTION),  # for each extent, whether its requests are left to Python
    )


class PageWant(ctypes.Structure):
    """`page_want`: a request to fetch some pages, given as a bit mask, of one 8 MiB extent of a database file."""

    __slots__ = ()
    _fields_ = (
        ("inode", c_uint64),
        ("number", c_uint64),
        ("pages", c_uint64 * PAGE_WORDS),
        ("exactly", c_uint64),  # the other pages of their chunks are not stored
        ("extent", c_void_p),  # only for the library
    )


class PageAsker(ctypes.Structure):
    """`page_asker`: the connection on which one database server process requests pages that are not on local disk."""

    __slots__ = ()
    _fields_ = (
        ("inode", c_uint64),  # a request for this file that begins in [scan_from, scan_to) continues a scan
        ("scan_from", c_uint64),
        ("scan_to", c_uint64),
        ("fd", c_int32),
        ("code", c_int32),  # out: why the library has returned it
    )


class PageTerms(ctypes.Structure):
    """`page_terms`: the state shared by all threads that fetch pages for one data directory."""

    __slots__ = ()
    _fields_ = (
        ("map", c_void_p),  # preload/missing_map.h, and two functions of preload/resident_pages.c
        ("fill", c_void_p),
        ("unclaimed", c_void_p),
        ("index", c_void_p),  # of `index_new`
        ("evicts", c_void_p),  # that word of the map
        ("credit", c_int64),  # pages that may be stored before Python checks the disk space again
        ("stores_one_in", c_uint64),  # of the requests that could bypass the disk: cache.fetching.page_admission
        ("answered", c_uint64),  # out: requests
    )


class PageWorker(ctypes.Structure):
    """`page_worker`: the state of one thread that fetches pages, including its connections to storage nodes.

    When the C library returns to Python, the structure also identifies the blob, node and request that it last handled.
    """

    __slots__ = ()
    _fields_ = (
        ("wires", c_void_p * PAGE_NODES),
        ("scratch", c_void_p),  # of `pages_scratch_new`
        ("source", c_void_p),  # out: the `BlobSource` that was asked last,
        ("node", c_uint64),  # out: and its node at that time
        ("unread", c_uint64),  # out: a bit for each node whose connection is unusable, since an answer is due on it
        ("asker", c_void_p),  # the `PageAsker` whose request is not answered yet, or NULL
    )


STRUCTURES: Final[dict[str, type[ctypes.Structure]]] = {
    "range_terms": RangeTerms,
    "blob_source": BlobSource,
    "page_section": PageSection,
    "page_want": PageWant,
    "page_asker": PageAsker,
    "page_terms": PageTerms,
    "page_worker": PageWorker,
}
SIGNATURES: Final = {
    "ranges_serve": (c_int, c_void_p, POINTER(RangeTerms)),
    "pages_scratch_new": (c_void_p, c_double),
    "pages_scratch_free": (None, c_void_p),
    "pages_fetch": (c_int, POINTER(PageTerms), POINTER(PageWorker), POINTER(PageWant), c_int),
    "pages_prefetch": (c_int, POINTER(PageTerms), POINTER(PageWorker), POINTER(PageWant), c_int, c_int),
    "index_new": (c_void_p, c_uint64, c_uint64),
    "index_free": (None, c_void_p),
    "index_add_source": (None, c_void_p, POINTER(BlobSource)),
    "index_add_section": (None, c_void_p, POINTER(PageSection)),
    "index_check": (c_int, c_void_p, c_uint64, c_uint64),
    "index_lend": (None, c_void_p, c_uint64, c_uint64),
    "index_take_back": (c_int, c_void_p, c_uint64, c_uint64, c_int),
    "index_drop_file": (None, c_void_p, c_uint64, c_uint64),
    "index_drop_all": (None, c_void_p),
    "index_await_dropped": (c_int, c_void_p, c_int),
    "faults_new": (c_void_p, POINTER(PageTerms)),
    "faults_free": (None, c_void_p),
    "faults_listen": (c_int, c_void_p, POINTER(PageAsker)),
    "faults_serve": (c_int, c_void_p, POINTER(PageWorker), c_int),
    "faults_end": (None, c_void_p),
}
