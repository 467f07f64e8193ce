"""Maintains an instance's disk: repairs its pages, re-bases it, and protects it while it is the only usable copy."""
