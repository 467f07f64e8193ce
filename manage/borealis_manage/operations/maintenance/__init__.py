"""Planned work on a DBCluster: the restarts that wait, and stop and start."""
