"""The replacement of a member.

The member is removed from the cluster and stops itself. It gets an empty directory, is added as a
new member, copies everything as a learner, and is promoted. For the variant `replace`, see
`chaos.nemeses.replacement`.

Name this nemesis first if it runs together with others (`members+partition`), so that it ends last:
a node cannot join while a fault cuts off the nodes that it needs.
"""

from __future__ import annotations

import asyncio
from typing import ClassVar

from chaos.nemeses import member_changes as changes
from chaos.nemeses.base import Nemesis, names, pick
from chaos.nemeses.replacement import REPLACE, Replacement
from chaos.testbed.cluster import ClusterError
from coord.client import Client, CoordError

REMOVED_WITHIN_S = 10.0
STOPS_WITHIN_S = 10.0
BACK_WITHIN_S = 60.0


class Members(Nemesis):
    """Remove a member and add it again. leader, one: the member works until then. dead: it is
    killed first. replace: every member is replaced by a node with a new name, and the fault lasts
    as long as that takes."""

    name: ClassVar[str] = "members"
    often: ClassVar[tuple[str, ...]] = ("leader", "one", "dead")
    variants: ClassVar[tuple[str, ...]] = (*often, REPLACE)
    hold_s: ClassVar[tuple[float, float]] = (1.0, 3.0)
    _victim = ""
    _replacing: asyncio.Task[None] | None = None

    async def begin(self) -> str:
        if self.variant == REPLACE:
            return self._begin_replacement()
        target = "leader" if self.variant == "leader" else "one"
        (self._victim,) = self.victims = await pick(self.cluster, target, self.rng)
        self.cluster.hardware.excused.add(self._victim)  # it has to end by itself
        if self.variant == "dead":
            await self.cluster.kill(self._victim)
        if error := await self._repeat(self._remove, REMOVED_WITHIN_S):
            return f"{names(self.victims)} was not removed from the cluster: {error}"
        return f"{names(self.victims)} was removed from the cluster"

    async def end(self) -> None:
        if self._replacing is not None:
            await self._replacing
        if not self._victim:
            return
        # the answer to the first removal may have been lost
        if error := await self._repeat(self._remove, BACK_WITHIN_S):
            raise ClusterError(f"{self._victim} could not be removed: {error}")
        # If it was cut off, it does not learn of its removal, and is killed.
        await self.cluster.until_down(self._victim, STOPS_WITHIN_S)
        await self.cluster.erase(self._victim)
        if error := await self._repeat(self._add, BACK_WITHIN_S):
            raise ClusterError(f"{self._victim} did not become a member again: {error}")
        self.cluster.hardware.excused.discard(self._victim)

    def _begin_replacement(self) -> str:
        if self.cluster.turnover.complaint:
            return "no replacement, because an earlier one has failed"
        self._replacing = asyncio.create_task(Replacement(self.cluster, self.rng).run())
        return f"replacement of {names(self.cluster.node_ids)}, with kills and lost disks"

    async def _repeat(self, step: changes.Step, within_s: float) -> CoordError | None:
        async with self.cluster.client("nemesis", use_session=False) as client:
            return await changes.repeat(client, step, within_s)

    async def _remove(self, client: Client) -> None:
        await changes.remove(client, self._victim)

    async def _add(self, client: Client) -> None:
        """Start the node and add it to the cluster. A node that is not a member yet keeps trying to
        join."""
        await self.cluster.start(self._victim)
        await changes.add(client, self.cluster, self._victim)
        await changes.promote(client, self._victim)
