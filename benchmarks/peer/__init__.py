"""Borealis with two readers beside what users would install instead: a primary with two whole standbys."""
