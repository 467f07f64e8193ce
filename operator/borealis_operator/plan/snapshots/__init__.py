"""Plan Snapshots: taking them, their schedule, and their place in the backup.

A Snapshot's place in the backup is its hold, which keeps its page image and log in the object store from expiring.
"""
