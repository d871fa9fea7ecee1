"""Stand-ins for the outside world, which steps may change because they are no data of a run."""

from collections import Counter

from agentnode import current_context, service


@service
class Ledger[T](list[T]):
    """What steps have done, in order."""


@service
class Tally[T](Counter[T]):
    """How often steps have done each thing."""


def fail_until(attempt: int) -> int:
    """A step that fails in every attempt before this one, and then returns the attempt."""
    if (current := current_context().attempt) < attempt:
        raise RuntimeError(f"failure {current}")
    return current
