"""Copies tables or a database from a temporary clone into the running cluster. It runs as a job.

Invariants: it has only the master user's privileges, changes no existing row, and leaves no partially restored table.

See docs/design/undo.md#table-restores.
"""
