"""The two sides of the part `recovery`, and the events that are timed on both."""
