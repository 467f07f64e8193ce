"""Plan the adoption of a volume that an earlier DBCluster has left, on its own disks or on restored ones."""
