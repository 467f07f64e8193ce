"""The proxy of a PostgreSQL cluster: its settings, its pods, and what the status says of it (decision 093)."""
