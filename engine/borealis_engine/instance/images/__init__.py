"""Chooses, reads and writes page images, and decides when the next one is due."""
