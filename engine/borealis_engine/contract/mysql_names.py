"""Identifiers of MySQL, quoted alike by the agent and by the import."""


def quote_name(*parts: str) -> str:
    """Return a name of one or more parts, such as a table in its database, for a statement without parameters."""
    return ".".join("`" + part.replace("`", "``") + "`" for part in parts)
