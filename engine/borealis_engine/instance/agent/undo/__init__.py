"""The agent's part in undoing a mistake: `search` finds its transactions in the log, and `tracing` reads their rows."""
