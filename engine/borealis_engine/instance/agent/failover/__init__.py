"""Replaces a lost writer: detects the loss, elects and promotes a reader, and records what happened."""
