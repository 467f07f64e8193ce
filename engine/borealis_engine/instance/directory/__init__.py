"""A server's data directory: it is laid out from a page image, and its changes are captured as the next one."""
