"""The side of `borealis undo` that reads the log and runs a private server."""
