"""Applies the operator's settings to an instance: parameters, the login policy, the key and the native libraries."""
