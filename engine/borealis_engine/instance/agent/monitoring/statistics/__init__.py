"""Database monitoring: server statistics, the warnings derived from them, and user-defined metrics."""
