"""Hands a writer's clients over to its successor during a switchover.

See docs/design/commit-and-failover.md#client-handover.
"""
