"""Report the restarts that wait, and upgrades that fail."""
