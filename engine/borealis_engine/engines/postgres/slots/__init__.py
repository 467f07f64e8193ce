"""Replication slots: logical slots survive a failover, and the WAL that slots retain is limited.

Each module imports only those to its right:

watch > lasting > store | library > state_file

See docs/design/postgresql.md#replication-slots.
"""
