"""Invariants that are checked in production too. A broken invariant means a bug or damaged memory.
The node then stops and reports what it saw; it does not continue with a state that cannot be
trusted."""

from __future__ import annotations


class InvariantViolation(Exception):  # noqa: N818 - the established word
    """An invariant is broken. This is fatal: the state cannot be trusted."""

    def __init__(self, what: str, values: object) -> None:
        super().__init__(f"invariant violated: {what}: {values!r}")
        self.what = what
        self.values = values


def invariant(condition: bool, what: str, values: object = None) -> None:
    """Raise InvariantViolation unless `condition` is true. `what` says what should have held."""
    if not condition:
        raise InvariantViolation(what, values)
