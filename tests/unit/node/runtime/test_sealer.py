"""The pace of the leader's sealing."""

from __future__ import annotations

import asyncio
from types import SimpleNamespace

from coord.core.base.levels import LOWEST_LEVEL
from coord.core.journal.queries import journal_of
from coord.core.journal.sealing import MAX_SEALED_ENTRIES, SealJournals
from coord.core.journal.state import Entry, add_entry
from coord.core.tasks.commands.submit import SubmitTasks
from coord.core.tasks.spec import TaskSpec
from coord.node.runtime.sealer import Sealer
from tests.support.virtual_time import on_virtual_time
from tests.unit.core.test_references import STEP, Node


def start_sealer(tasks, entries, after_ms, commits=False):
    """Return a state with idle journals, and the list of the commands that get proposed."""
    node, loop = Node(level=LOWEST_LEVEL), asyncio.get_running_loop()
    node.do(SubmitTasks([TaskSpec("q", b"")] * tasks))
    state, tables = node.machine.state, journal_of(node.machine.state)
    for task in state.tasks.values():
        for at in range(entries):
            add_entry(state.ctx, tables, task, Entry(str(at), STEP, b"", 0, 0, "", 0))
    proposed: list[tuple[tuple[int, ...], asyncio.Future[None]]] = []

    def submit(kind: int, raw: bytes, command: SealJournals, cost_us: int) -> asyncio.Future[None]:
        proposed.append((command.serials, outcome := loop.create_future()))
        if commits:
            outcome.set_result(None)
        return outcome

    clock, proposer = SimpleNamespace(now_ms=lambda: 100_000), SimpleNamespace(submit=submit)
    sealer = Sealer(lambda: state, clock, proposer, loop, after_ms, lambda: True)
    sealer.on_leader_change(SimpleNamespace(is_leader=True))
    return state, proposed


@on_virtual_time
async def test_a_pass_is_spread_over_half_of_the_delay():
    _, proposed = start_sealer(1_000, 10, after_ms=8_000, commits=True)
    await asyncio.sleep(2)
    per_second = []
    for _ in range(5):
        await asyncio.sleep(1)
        per_second.append(sum(len(serials) for serials, _ in proposed))
        proposed.clear()
    assert sum(per_second) == 1_000
    assert max(per_second) < 300


@on_virtual_time
async def test_a_pass_does_not_wait_for_each_commit_and_bounds_those_in_flight() -> None:
    state, proposed = start_sealer(40, MAX_SEALED_ENTRIES, after_ms=1_000)  # four fill a command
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
