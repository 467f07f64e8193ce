"""A global database on one machine: two local states and the distance between them, for tests, demo and benchmark."""
