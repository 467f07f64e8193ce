"""Plan Snapshots: taking them, their schedule, and their place in the backup."""
