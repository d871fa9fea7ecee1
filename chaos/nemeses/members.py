"""The replacement of a member.

The member is removed from the cluster and stops itself. It gets an empty directory, is added as a
new member, copies everything as a learner, and is promoted.

Name this nemesis first if it runs together with others (`members+partition`), so that it ends last:
a node cannot join while a fault cuts off the nodes that it needs.
"""

from __future__ import annotations

import asyncio
import shutil
from collections.abc import Awaitable, Callable
from typing import ClassVar

from chaos.nemeses.base import Nemesis, names, pick
from chaos.testbed.cluster import ClusterError
from coord.client import Client, CoordError
from coord.localcluster.processes import ProcessState

CALL_MS = 3_000
REMOVED_WITHIN_S = 10.0
STOPS_WITHIN_S = 10.0
BACK_WITHIN_S = 60.0
PAUSE_S = 0.1


class Members(Nemesis):
    """Remove a member and add it again. leader, one: the member works until then. dead: it is
    killed first."""

    name: ClassVar[str] = "members"
    variants: ClassVar[tuple[str, ...]] = ("leader", "one", "dead")
    often: ClassVar[tuple[str, ...]] = variants
    hold_s: ClassVar[tuple[float, float]] = (1.0, 3.0)
    _victim = ""
    _last_error: CoordError | None = None

    async def begin(self) -> str:
        target = "leader" if self.variant == "leader" else "one"
        (self._victim,) = self.victims = await pick(self.cluster, target, self.rng)
        self.cluster.hardware.excused.add(self._victim)  # it has to end by itself
        if self.variant == "dead":
            await self.cluster.kill(self._victim)
        if await self._until(REMOVED_WITHIN_S, self._remove):
            return f"{names(self.victims)} was removed from the cluster"
        return f"{names(self.victims)} was not removed from the cluster: {self._last_error}"

    async def end(self) -> None:
        if not self._victim:
            return
        # the answer to the first removal may have been lost
        if not await self._until(BACK_WITHIN_S, self._remove):
            raise ClusterError(f"{self._victim} could not be removed: {self._last_error}")
        if not await self.cluster.until_down(self._victim, STOPS_WITHIN_S):
            await self.cluster.kill(self._victim)  # it was cut off and did not learn of its removal
        shutil.rmtree(self.cluster.data_directory(self._victim), ignore_errors=True)
        await self.cluster.sync_disk(self._victim)
        await self.cluster.start(self._victim)
        if not await self._until(BACK_WITHIN_S, self._add):
            raise ClusterError(f"{self._victim} did not become a member again: {self._last_error}")
        self.cluster.hardware.excused.discard(self._victim)

    async def _until(self, within_s: float, step: Callable[[Client], Awaitable[bool]]) -> bool:
        """Repeat a step until it succeeds. Return whether it did in time."""
        loop = asyncio.get_running_loop()
        until = loop.time() + within_s
        async with self.cluster.client("nemesis", use_session=False) as client:
            while loop.time() < until:
                try:
                    if await step(client):
                        return True
                except CoordError as error:  # no leader, or the change would put a majority at risk
                    self._last_error = error
                    await asyncio.sleep(PAUSE_S)
        return False

    async def _remove(self, client: Client) -> bool:
        members = await client.cluster.members(timeout_ms=CALL_MS)
        if any(member.id == self._victim for member in members):
            await client.cluster.remove_member(self._victim, timeout_ms=CALL_MS)
        return True

    async def _add(self, client: Client) -> bool:
        """Start the node and add it to the cluster. A node that is not a member yet keeps trying to
        join."""
        if self.cluster.state(self._victim) is ProcessState.DOWN:
            await self.cluster.start(self._victim)
        address, peer_address = self.cluster.member_addresses(self._victim)
        await client.cluster.add_member(self._victim, address, peer_address, timeout_ms=CALL_MS)
        members = await client.cluster.promote_member(self._victim, timeout_ms=CALL_MS)
        return any(one.id == self._victim and not one.learner for one in members)
