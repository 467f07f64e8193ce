"""The upgrade of a MySQL database to a later release series.

See docs/design/upgrades.md#mysql-upgrades.
"""
