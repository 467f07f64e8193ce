"""The gateway and the status of a region in a global database. `storage.regions` decides the region's role."""
