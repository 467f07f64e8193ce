"""Instances' spilled pages on a storage node: requests, leases, and eviction when space is short.

A lease here is the identifier under which a node retains the spilled blobs of one data directory.
"""
