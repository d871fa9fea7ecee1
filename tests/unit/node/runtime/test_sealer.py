"""The pace of the leader's sealing."""

from __future__ import annotations

import asyncio
from types import SimpleNamespace

from coord.core.journal.queries import journal_of
from coord.core.journal.sealing import MAX_SEALED_ENTRIES, SealJournals
from coord.core.journal.state import Entry, add_entry
from coord.core.tasks.commands.submit import SubmitTasks
from coord.core.tasks.spec import TaskSpec
from coord.node.runtime.sealer import Sealer
from tests.support.virtual_time import on_virtual_time
from tests.unit.core.test_references import STEP, Node


@on_virtual_time
async def test_a_pass_does_not_wait_for_each_commit_and_bounds_those_in_flight() -> None:
    node, loop = Node(level=10), asyncio.get_running_loop()
    node.do(SubmitTasks([TaskSpec("q", b"")] * 40))  # four fill a command
    state, tables = node.machine.state, journal_of(node.machine.state)
    for task in state.tasks.values():
        for at in range(MAX_SEALED_ENTRIES):
            add_entry(state.ctx, tables, task, Entry(str(at), STEP, b"", 0, 0, "", 0))
    proposed: list[tuple[tuple[int, ...], asyncio.Future[None]]] = []

    def submit(kind: int, raw: bytes, command: SealJournals, cost_us: int) -> asyncio.Future[None]:
        proposed.append((command.serials, loop.create_future()))
        return proposed[-1][1]

    clock, proposer = SimpleNamespace(now_ms=lambda: 10_000), SimpleNamespace(submit=submit)
    sealer = Sealer(lambda: state, clock, proposer, loop, 1_000, lambda: True)
    sealer.on_leader_change(SimpleNamespace(is_leader=True))
    await asyncio.sleep(5)
    assert len(proposed) == 8
    for _, outcome in proposed[:7]:
        outcome.set_result(None)
    await asyncio.sleep(5)  # the next pass waits for the end of this one
    assert [serial for serials, _ in proposed for serial in serials] == list(state.tasks)

    for _, outcome in proposed[7:]:
        outcome.cancel()
    await asyncio.sleep(5)
    assert [serials for serials, _ in proposed[10:]] == [serials for serials, _ in proposed[:8]]
