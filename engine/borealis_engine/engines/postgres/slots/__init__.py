"""Replication slots: logical slots survive a failover (decision 110), and the WAL that slots retain is limited.

Each module imports only those to its right:

watch > lasting > store | library > state_file
"""
