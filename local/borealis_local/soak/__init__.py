"""`make soak`: a local cluster under load, whose processes are killed, frozen and cut off at random.

`faults` draws what happens from a seed, `injection` does it to processes and nodes, `load` writes meanwhile, and
`report` counts. What is written, and how a freshly attached reader is checked afterwards, is an engine's `workload`.
"""
