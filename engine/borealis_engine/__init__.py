"""The programs in a cluster's pods: storage nodes that keep the volume, and agents that run databases on it."""

import sys

if sys.version_info < (3, 11, 3):  # here, since every program of Borealis imports this package
    from borealis_engine.service.timeouts import replace_timeout

    replace_timeout()
