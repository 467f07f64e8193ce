"""A cluster's part in a global database: its role, its gateway, and the rebuild of its volume."""
