"""Tests of gateways, and their doubles."""
