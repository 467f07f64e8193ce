"""Manages clusters on any Kubernetes: operations that return values, and the `borealis` command over them."""
