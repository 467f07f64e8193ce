"""Applies the Database and DatabaseRole resources to PostgreSQL (decision 121).

Each module imports only the modules to its right:

catalog > roles, grants, databases > owners > memberships, transfer, privileges > grantors > records > master
"""
