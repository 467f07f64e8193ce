"""Rolling restarts for a changed spec or a new engine image, and the report of those that wait or fail."""
