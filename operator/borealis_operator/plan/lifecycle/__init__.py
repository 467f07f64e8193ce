"""Decide which operations run together, and protect the only copy of a commit (decision 101).

To add an operation, give it a name in `contract.operations`, a row and a column in `table`, and a function in
`requests` that also says what it removes. Its steps then ask the `Agenda`. Failover and repair never ask.
"""
