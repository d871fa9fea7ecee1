"""The replacement of every member by a node with a new name: `members:replace`.

One member, the absentee, is down while all the others are replaced. It returns with a log and a
configuration that name no other current member, and the cluster then needs its vote. After that it
loses its disk, is rebuilt with the same configuration, and is replaced too.

A cluster of one or two nodes cannot spare a voter, so there, no node is absent and no voter loses
its disk.
"""

from __future__ import annotations

import asyncio
import random
from collections.abc import Awaitable, Callable
from datetime import datetime
from functools import partial

from chaos.nemeses import member_changes as changes
from chaos.nemeses.base import names
from chaos.nemeses.member_changes import CALL_MS, PAUSE_S, Step
from chaos.testbed.cluster import ClusterUnderTest
from coord.client import Client

REPLACE = "replace"
STEP_WITHIN_S = 60.0
STOPS_WITHIN_S = 2.0
MAX_FAULT_DELAY_S = 0.03  # from the request for a change to the fault that disturbs it
LOG = "replace.log"
Fault = Callable[[], Awaitable[None]]


class _StuckError(Exception):
    """A step did not succeed in time."""


class Replacement:
    """One replacement of all members. It records its progress in `cluster.turnover`, and its steps
    in `LOG`."""

    def __init__(self, cluster: ClusterUnderTest, rng: random.Random) -> None:
        self._cluster, self._rng, self._turnover = cluster, rng, cluster.turnover

    async def run(self) -> None:
        old = list(self._cluster.node_ids)
        self._rng.shuffle(old)
        try:
            await self._until_all_vote()
            absentee = old.pop() if len(old) >= 3 else None
            if absentee:
                await self._kill(absentee)
            for node_id in old:
                await self._replace(node_id)
            if absentee:
                await self._require_vote_of(absentee)
                await self._replace_with_lost_disks(absentee)
            await self._until_all_vote()
        except _StuckError as error:
            self._turnover.complaint = str(error)
            self._log(str(error))

    # Phases

    async def _replace(self, old: str) -> None:
        """Replace a member, and kill a node during one of the three changes."""
        new = await self._start_new_node()
        disturbed = self._rng.choice(["add", "promote", "remove"])
        victim = self._rng.choice([None, None, old, new])  # None stands for the leader
        loses_disk = self._rng.random() < 0.5

        async def kill_during(change: str) -> Fault | None:
            if change != disturbed:
                return None
            return partial(self._restart, victim or await self._cluster.leader() or old)

        await self._add(new, await kill_during("add"))
        if loses_disk:
            await self._until_admitted(new)
            await self._lose_disk(new)
        # Or the leader might promote the node for what it had acknowledged on the lost disk.
        await self._until_admitted(new)
        await self._promote(new, await kill_during("promote"))
        await self._remove(old, await kill_during("remove"))

    async def _require_vote_of(self, absentee: str) -> None:
        """Bring the absentee back while so many others are down that every majority includes it."""
        cluster = self._cluster
        others = [one for one in cluster.node_ids if one != absentee]
        await self._until_voting(others)
        down = sorted(self._rng.sample(others, len(cluster.node_ids) - cluster.majority))
        await self._kill(*down)
        await self._start(absentee)
        await self._step(
            f"write with {absentee}, which missed the changes, and without {names(down)}",
            lambda client: client.kv.put("chaos-replace", b"x", timeout_ms=CALL_MS),
        )
        await self._start(*down)

    async def _replace_with_lost_disks(self, old: str) -> None:
        """Replace a member that loses its disk while its successor is added. Another voter loses
        its disk during the removal."""
        voter = self._rng.choice([one for one in self._cluster.node_ids if one != old])
        await self._until_all_vote()
        new = await self._start_new_node()
        await self._add(new, partial(self._lose_disk, old))
        await self._until_voting([old])
        await self._promote(new, None)
        await self._until_all_vote()
        await self._remove(old, partial(self._lose_disk, voter))

    # Changes of the members

    async def _start_new_node(self) -> str:
        new = self._cluster.add_node()
        await self._start(new)
        return new

    async def _add(self, new: str, fault: Fault | None) -> None:
        step = partial(changes.add, cluster=self._cluster, node_id=new)
        await self._step(f"add {new}", step, fault)

    async def _promote(self, new: str, fault: Fault | None) -> None:
        await self._step(f"promote {new}", partial(changes.promote, node_id=new), fault)

    async def _remove(self, old: str, fault: Fault | None) -> None:
        self._cluster.hardware.excused.add(old)  # it stops itself
        await self._step(f"remove {old}", partial(changes.remove, node_id=old), fault)
        await self._cluster.until_down(old, STOPS_WITHIN_S)  # unless it missed its removal
        await self._cluster.retire(old)

    async def _step(self, what: str, step: Step, fault: Fault | None = None) -> None:
        """Repeat a step until it succeeds, and inject the fault shortly after its first attempt
        has begun."""
        self._log(what)
        async with self._cluster.client("nemesis", use_session=False) as client:
            if fault is None:
                error = await changes.repeat(client, step, STEP_WITHIN_S)
            elif not (error := await changes.repeat(client, _reach_leader, STEP_WITHIN_S)):
                async with asyncio.TaskGroup() as group:
                    attempts = group.create_task(changes.repeat(client, step, STEP_WITHIN_S))
                    await asyncio.sleep(self._rng.uniform(0, MAX_FAULT_DELAY_S))
                    await fault()
                error = attempts.result()
        if error is not None:
            raise _StuckError(f"could not {what} within {STEP_WITHIN_S:.0f} s: {error}")

    # Faults

    async def _start(self, *node_ids: str) -> None:
        self._log(f"start {names(node_ids)}")
        for node_id in node_ids:
            await self._cluster.start(node_id)

    async def _kill(self, *node_ids: str) -> None:
        self._log(f"kill {names(node_ids)}")
        await self._cluster.kill(*node_ids)
        self._turnover.kills += len(node_ids)

    async def _restart(self, node_id: str) -> None:
        await self._kill(node_id)
        await self._start(node_id)

    async def _lose_disk(self, node_id: str) -> None:
        self._log(f"kill {node_id} and erase its disk")
        await self._cluster.erase(node_id)
        self._turnover.lost_disks += 1
        await self._start(node_id)

    # Waits

    async def _until_all_vote(self) -> None:
        await self._until_voting(self._cluster.node_ids)

    async def _until_voting(self, node_ids: list[str]) -> None:
        await self._until_roles(node_ids, {"leader", "follower", "candidate"}, "vote")

    async def _until_admitted(self, node_id: str) -> None:
        await self._until_roles([node_id], {"learner"}, "join as a learner")

    async def _until_roles(self, node_ids: list[str], wanted: set[str], what: str) -> None:
        """Wait until the nodes have one of the roles, and a term. An empty node has no term before
        it is admitted, and calls itself a follower while it starts."""
        now = asyncio.get_running_loop().time
        deadline = now() + STEP_WITHIN_S
        while True:
            roles = await self._cluster.roles()
            ready = {one for one, (role, term) in roles.items() if term and role in wanted}
            if not (missing := [one for one in node_ids if one not in ready]):
                return
            if now() >= deadline:
                raise _StuckError(f"{names(missing)} did not {what} within {STEP_WITHIN_S:.0f} s")
            await asyncio.sleep(PAUSE_S)

    def _log(self, line: str) -> None:
        with (self._cluster.directory / LOG).open("a", encoding="utf-8") as log:
            log.write(f"{datetime.now().astimezone().isoformat(' ', 'milliseconds')} {line}\n")


async def _reach_leader(client: Client) -> None:
    await client.cluster.members(timeout_ms=CALL_MS)
