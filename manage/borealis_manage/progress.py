"""How an operation reports progress: it calls a function of its caller, and never prints."""

from collections.abc import Callable

from borealis_manage.phrases import Phrase

# Receives one line that says what the operation waits for. Each line replaces the one before, and may repeat it.
# An exception from the function ends the wait, so a caller can cancel with it.
Progress = Callable[[Phrase], None]
