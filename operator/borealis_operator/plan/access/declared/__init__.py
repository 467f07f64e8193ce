"""Databases and DatabaseRoles: `assessment` evaluates each object, and `steps` acts on the result.

See docs/design/operator.md#declared-roles.
"""
