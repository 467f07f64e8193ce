"""The soak of overlapping operations: what it asks for, what must hold, and its cycles."""
