"""Searches the binlog for transactions that destroyed data. The entry point is `scan.BinlogScan`.

See docs/design/undo.md#log-search.
"""
