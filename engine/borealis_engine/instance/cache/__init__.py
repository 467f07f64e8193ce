"""An instance's disk as a cache: it evicts pages, spills changed ones, and moves on to newer page images."""
