"""The part of the volume's configuration that concerns a global database: the region's role, and a rebuild."""
