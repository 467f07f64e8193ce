"""Plan how a new DBCluster adopts an earlier one's volume, from the original PVCs or from restored copies of them."""
