"""Restores PostgreSQL tables and databases. Definitions are copied with pg_dump, and rows with COPY."""
