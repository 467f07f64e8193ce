"""Searches the retained log for transactions that destroyed data, for any SQL engine.

See docs/design/undo.md#log-search.
"""
