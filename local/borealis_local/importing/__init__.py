"""The import of a database from another PostgreSQL (docs/import.md). It knows two servers, and no Kubernetes.

`steps` has the order of the work. PostgreSQL moves all data itself, by a subscription or by pg_dump.
"""
