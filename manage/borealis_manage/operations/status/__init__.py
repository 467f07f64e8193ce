"""Gathers the data for `borealis status`. `observation` reads a cluster's objects, and `assembly` summarizes them."""
