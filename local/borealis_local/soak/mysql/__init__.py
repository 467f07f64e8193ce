"""The write workloads and consistency checks of a soak test on MySQL."""
