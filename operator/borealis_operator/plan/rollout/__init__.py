"""Maintenance of the whole cluster: restarts of storage nodes, the engine image, and the list of pending changes.

`instances.rollout` plans the restarts of instances, because they affect the choice of a writer.
"""
