"""A global database: its regions join, hand the writer over, take it, and leave. Each step may be repeated."""
