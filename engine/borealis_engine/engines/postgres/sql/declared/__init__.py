"""Applies the Database and DatabaseRole resources to PostgreSQL.

Each module imports only the modules to its right:

catalog > roles, grants, databases > owners > memberships, transfer, privileges > grantors > records > master

See docs/design/operator.md#declared-roles.
"""
