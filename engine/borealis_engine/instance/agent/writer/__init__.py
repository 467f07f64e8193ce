"""The background tasks of a writer: its limits on writing, and the roles and databases that the operator specifies."""
