"""Outside suites against the endpoints of local clusters: PostgreSQL's own, and those of MySQL's clients."""
