"""Planned work on a whole cluster: restarts that wait, a new engine image that fails, and stop and start."""
