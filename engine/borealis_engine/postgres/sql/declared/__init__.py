"""Declared databases and roles in PostgreSQL (decision 109).

catalog > roles, databases > privileges > master
"""
