"""Plan the volume's six storage nodes, their PVCs, and the volume configuration that lists them.

`assess_storage` evaluates them once per pass. The modules `steps`, `conditions` and `events` read its result.
"""
