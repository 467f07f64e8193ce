"""Plan the stop and the deletion of a cluster: which pods remain in each step, the final backup, and the status."""
