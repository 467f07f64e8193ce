"""The pages that only show. Each is a blocking function of a `Visit`."""
