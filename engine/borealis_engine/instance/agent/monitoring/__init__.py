"""What an instance reports: its counters and metrics, the database's statistics, and the performance history."""
