"""Plan major version upgrades and their checks: the request, its progress, the upgrader, and the change of version."""
