"""Instances: the DBInstances, their pods and parameters, their rolling restarts, and the choice of a writer.

`assess_instances` evaluates them once per pass. `steps`, `conditions` and `events` read its result.
"""
