"""Simulated storage nodes, instances, materializers and the operator, around the real core.

The core is `volume.core`: the log protocol's state machines, which are the same code as in production.
"""
