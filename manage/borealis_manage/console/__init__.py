"""The web console, which calls the same operations as the `borealis` command.

See docs/design/tools.md#the-console.
"""
