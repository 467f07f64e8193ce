"""Executes the effects of a state machine in the order in which they were emitted.

Executing an effect may emit new effects before the call returns: a higher durable LSN frees send capacity, which
triggers an append.
Invariant: new effects are carried out after all older ones, never between them. Otherwise a member would receive log
that lies behind a gap before the log that fills the gap, and would refuse it.
"""

from collections.abc import Callable


class Drain[E]:
    """Executes a state machine's requested actions (effects) in order, even if `run` is called reentrantly."""

    __slots__ = ("_at_work", "_carry_out", "_effects")

    def __init__(self, effects: Callable[[], list[E]], carry_out: Callable[[list[E]], None]) -> None:
        """Connect a state machine to the code that executes its requested actions (effects).

        `effects` returns the actions requested since its last call, and `carry_out` executes a list of them in order.
        """
        self._effects = effects
        self._carry_out = carry_out
        self._at_work = False

    def run(self) -> bool:
        """Execute all actions (effects) that the state machine has requested, in order.

        A reentrant call, made while an effect is being executed, returns False immediately. The outer call then
        executes the new effects.
        """
        if self._at_work:
            return False
        self._at_work = True
        try:
            while effects := self._effects():
                self._carry_out(effects)
        finally:
            self._at_work = False
        return True
