"""The programs in a cluster's pods: storage nodes that keep the volume, and agents that run databases on it."""
