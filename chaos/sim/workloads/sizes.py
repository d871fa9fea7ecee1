"""The sizes of the requests of simulated clients.

Most requests are small. Some are as large as the limit allows, or larger by one; the cluster has to
refuse the latter without harm to anybody. All draws come from separate streams. A plan that is not
large draws nothing.
"""

from __future__ import annotations

from random import Random

from chaos.sim.plan import SimPlan
from coord.core.base.limits import LIMITS

MAX_REQUEST_BYTES = 3 * 1024 * 1024  # for one request; real nodes have such a bound too
BULK_KEYS = 2_000  # keys that clients write in bulk


class Sizes:
    """The draws of one client."""

    def __init__(self, plan: SimPlan, number: int) -> None:
        self._seed = plan.seed
        self._rng = Random(f"sizes/{plan.seed}/{number}")
        self.large = plan.large
        self._values = plan.values

    def padded(self, value: int, limit: int) -> bytes:
        """Return the number as text, padded with spaces.

        The same number always gives the same text, so that a client knows what it has written.
        """
        text = b"%d" % value
        if self._values and limit == LIMITS.max_payload_bytes:
            return text.ljust(LIMITS.min_referenced_bytes + value * 7919 % 500 - 50)
        if not self.large:
            return text
        rng = Random(f"padding/{self._seed}/{value}")
        return text.ljust(_drawn(rng, len(text), limit))

    def count(self, usual: int, limit: int) -> int:
        """Return the number of things in one request."""
        return _drawn(self._rng, usual, limit) if self.large else usual

    def behind(self) -> int:
        """Return the number of earlier replies that the client has not acknowledged."""
        return self._rng.choice((0, 0, 5, 50)) if self.large else 0

    def chance(self, share: float) -> bool:
        return self.large and self._rng.random() < share

    def chosen(self, among: int) -> int:
        """Return a number from 0 to `among` - 1."""
        return self._rng.randrange(among)


def _drawn(rng: Random, usual: int, limit: int) -> int:
    """Draw a size: the usual one, a random one with every order of magnitude equally likely, the
    limit, or one more than the limit."""
    where = rng.random()
    if where < 0.6:
        return usual
    if where < 0.96:
        return min(limit, usual + int((limit + 1) ** rng.random()))
    return limit if where < 0.985 else limit + 1
