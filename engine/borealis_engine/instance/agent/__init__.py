"""The agent, which runs a database instance of any SQL engine: it attaches, replays the log, and takes over as writer.

The modules at this level are an instance's life cycle. The agent runs either a reader or writer (`instance`, with its
`roles`) or a materializer (`imaging.materializer`), and `supervisor` restarts that code whenever it fails. At each
restart, `attachment` creates a new data directory and server (`replica`). Each package is one job within that cycle.
Engine-specific code is called through the interfaces in `sql_engine`.
"""
