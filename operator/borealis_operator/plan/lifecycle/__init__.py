"""Decide which operations, such as a stop or an upgrade, may run together without losing commits.

To add an operation, name it in `contract.operations`, and add a row and a column to the conflict table in `table`. Then
add a function to `requests` that detects it and declares which pods or disks it removes. If that function needs a
higher package, keep it there, and call it in `assessment.plan_agenda`. The operation's steps ask the `Agenda` whether
they may run. Failover and repair never ask, and are never blocked.

See docs/design/operator.md#concurrent-operations.
"""
