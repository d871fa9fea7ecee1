"""Reusable barriers."""

from __future__ import annotations

from coord.client.durations import Duration, to_ms
from coord.client.primitives.contenders import Wanted
from coord.client.primitives.grants import not_acquired
from coord.client.primitives.listing import Primitive
from coord.client.transport.errors import OutcomeUnknownError
from coord.common.records import dataclass


@dataclass(frozen=True, slots=True)
class BarrierPass:
    """One passage through a barrier. `generation` is the same for all parties of a round, and
    increases with each round. `index` is the order of arrival, from 0."""

    generation: int
    index: int
    fencing_token: int


class Barriers(Primitive):
    """Let a fixed number of parties wait for each other, in any number of rounds."""

    _kind = "barrier"

    async def wait(
        self,
        name: str,
        parties: int,
        *,
        wait_ms: Duration = 30_000,
        timeout_ms: Duration | None = None,
    ) -> BarrierPass:
        """Wait until `parties` callers are waiting, and continue together with them. Raises
        LockNotAcquiredError if they have not arrived within `wait_ms`.

        A party that times out, is cancelled or dies no longer counts. The others keep waiting for a
        replacement. Raises SessionExpiredError if the session ends during the wait.
        """
        wait_ms = to_ms(wait_ms)
        if wait_ms < 1:
            raise ValueError(f"wait_ms must be positive, not {wait_ms}")
        wanted = Wanted(self._kind, name, None, limit=parties)
        grant, reply = await self._grants.contend(wanted, wait_ms, timeout_ms)
        if grant is None:
            raise not_acquired(
                f"barrier {name!r} did not get its {parties} parties within {wait_ms} ms"
            )
        grant.lost.set()  # releases it in the background: it only served to notify this party
        if not reply.generation:
            raise OutcomeUnknownError(
                f"barrier {name!r} was passed, but its round is no longer known", "OUTCOME_UNKNOWN"
            )
        token = grant.fencing_token
        return BarrierPass(reply.generation, token - reply.generation, token)
