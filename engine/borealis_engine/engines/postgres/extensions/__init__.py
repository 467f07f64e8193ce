"""The extensions of an engine image: what each one needs, and how the agent creates it.

    creation > planted | parameters > descriptions

In this diagram, a module may import only those in layers to its right. The files NAME.borealis.toml in this folder
describe the extensions in Borealis's own engine images.

See docs/design/postgresql.md#extensions.
"""
