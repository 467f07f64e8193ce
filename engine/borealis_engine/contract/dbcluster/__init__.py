"""What the operator and the command share of a DBCluster: its status as a typed value, and its annotations."""
