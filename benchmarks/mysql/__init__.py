"""MySQL's parts of the benchmarks. All their keys begin with `mysql.`, and `plan` runs them."""
