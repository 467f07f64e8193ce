"""Plan the proxy of a PostgreSQL cluster: its settings, its pods and its status.

See docs/design/postgresql.md#the-proxy.
"""
