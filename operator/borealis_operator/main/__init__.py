"""The command `borealis-operator`: options, logs, the Lease, probes and metrics."""

from borealis_engine.service.startup import program_imports

from borealis_operator.main.libraries import without_synchronous_clients


def main() -> None:
    """Import the operator, and run it."""
    with program_imports(), without_synchronous_clients():
        from borealis_operator.main import command
    command.main()
