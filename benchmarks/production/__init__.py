"""Production's setting on one machine: limited disks, bounded memory, slow flushes, and distance between zones."""
