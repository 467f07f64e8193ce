"""Searches WAL for transactions that destroyed data. The entry point is `scan.WalScan`.

See docs/design/undo.md#log-search.
"""
