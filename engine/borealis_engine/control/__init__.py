"""The servers of a pod: for the operator, for kubelets and Prometheus, and for the libraries in its database server."""
