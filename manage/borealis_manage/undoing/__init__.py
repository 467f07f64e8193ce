"""The job of `borealis undo`, which reverts what chosen transactions have changed or dropped.

See docs/design/undo.md#row-undo.
"""
