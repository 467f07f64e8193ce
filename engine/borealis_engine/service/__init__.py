"""Infrastructure for all long-running programs, including the operator: JSON logging and hardened listening ports.

The only other package of `borealis_engine` that this one imports is `contract`.
"""
