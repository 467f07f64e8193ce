"""The console: a web front end on the operations of the command (decision 115)."""
