"""Decide which operations run together, and protect the only copy of a commit (decision 101).

To add an operation, give it a name in `contract.operations`, a row and a column in `table`, and a function in
`requests`. Its steps then ask `Agenda.find_wait`. Failover and repair are not operations, and never ask.
"""
