"""Searches the retained log for transactions that destroyed data, for any SQL engine (decision 153)."""
