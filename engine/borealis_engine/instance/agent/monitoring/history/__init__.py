"""The performance history: an instance samples its load and metrics, stores them on the volume, and serves them."""
