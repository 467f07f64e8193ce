"""The parts of a whole run. Each part creates what it needs, deletes it, and returns its figures as flat keys."""
