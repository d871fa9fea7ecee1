"""The output of tasks at the leader: who gets what, and when it goes."""

from __future__ import annotations

import asyncio

import pytest

from coord.client.output_types import OutputChunk, OutputEnd, OutputEvent, OutputGap, OutputReset
from coord.client.types import TaskState
from coord.core.tasks.commands.submit import CancelTask, RetryTask
from coord.node.runtime.output.kept import KeptOutput
from coord.node.runtime.output.task_output import KEPT_S
from tests.support.loop_clock import LoopClock
from tests.support.output_world import Connection, OutputNode, chunks

COMPLETED = OutputEnd(TaskState.COMPLETED, "")


async def turns() -> None:
    """Let some turns pass."""
    for _ in range(3):
        await asyncio.sleep(0.021)


def short(events: list[OutputEvent]) -> list[object]:
    """Events without the tokens: numbers stand for chunks."""
    return [one.number if isinstance(one, OutputChunk) else one for one in events]


async def test_everybody_reads_from_where_he_says() -> None:
    node = OutputNode()
    task_id = node.submit()
    early = Connection(node)
    first = early.follow(task_id)
    _, token = key = node.claim()
    node.output.add(*key, chunks(1, 2, 3))
    await turns()
    late = Connection(node)
    all_, rest, none = (
        late.follow(task_id),
        late.follow(task_id, (token, 2)),
        late.follow(task_id, (token, 5)),
    )
    node.output.add(*key, chunks(4, 5))
    node.complete(key)
    await turns()
    early.read()
    late.read()
    assert short(first) == short(all_) == [1, 2, 3, 4, 5, COMPLETED]
    assert short(rest) == [3, 4, 5, COMPLETED]
    assert short(none) == [COMPLETED]
    assert node.output.readers == 0


async def test_another_attempt_begins_anew() -> None:
    node = OutputNode()
    task_id = node.submit()
    connection = Connection(node)
    events = connection.follow(task_id)
    dead = node.claim()
    node.output.add(*dead, chunks(1, 2))
    await turns()
    node.lose_leases()
    alive = node.claim()
    late = connection.follow(task_id)
    node.output.add(*alive, chunks(1))
    node.complete(alive)
    await turns()
    connection.read()
    assert short(events) == [1, 2, OutputReset(alive[1]), 1, COMPLETED]
    assert short(late) == [1, COMPLETED], "half an answer of a dead worker is for nobody new"


async def test_an_attempt_without_output_makes_that_of_the_one_before_void() -> None:
    node = OutputNode()
    task_id = node.submit()
    connection = Connection(node)
    events = connection.follow(task_id)
    node.output.add(*node.claim(), chunks(1, 2))
    await turns()
    node.lose_leases()
    silent = node.claim()
    node.complete(silent)
    await turns()
    connection.read()
    assert short(events) == [1, 2, OutputReset(silent[1]), COMPLETED]


async def test_a_retried_task_goes_on_with_its_next_attempt() -> None:
    node = OutputNode()
    task_id = node.submit()
    node.output.add(*node.claim(), chunks(1))
    node.apply(CancelTask(task_id, "why"))
    connection = Connection(node)
    ended = connection.follow(task_id)
    await turns()
    node.apply(RetryTask(task_id))
    going_on = connection.follow(task_id)
    key = node.claim()
    node.output.add(*key, chunks(1))
    node.complete(key)
    await turns()
    connection.read()
    assert short(ended) == [1, OutputEnd(TaskState.CANCELLED, "why")]
    assert short(going_on) == [1, COMPLETED]


async def test_a_slow_reader_gets_a_gap_and_holds_up_nobody() -> None:
    node = OutputNode(KeptOutput(max_task_bytes=10_000))
    task_id = node.submit()
    key = node.claim()
    quick, slow = Connection(node), Connection(node)
    all_, some = quick.follow(task_id), slow.follow(task_id)
    node.output.add(*key, chunks(1))
    await turns()
    slow.stuck = True
    for number in range(2, 102):
        node.output.add(*key, chunks(number, size=300))
        if number % 5 == 0:
            await turns()
    node.complete(key)
    await turns()
    quick.read()
    slow.read()
    assert short(all_) == [*range(1, 102), COMPLETED]
    assert short(some) == [1]
    slow.resume()
    await turns()
    slow.read()
    assert isinstance(some[1], OutputGap)
    assert some[1].missing is not None
    first = 2 + some[1].missing
    assert 50 < first < 101
    assert short(some) == [1, some[1], *range(first, 102), COMPLETED]


async def test_output_that_does_not_fit_in_one_message_comes_in_several() -> None:
    node = OutputNode()
    ids = [node.submit() for _ in range(5)]
    keys = [node.claim() for _ in ids]
    connection = Connection(node)
    connection.most_bytes = 500
    logs = [connection.follow(task_id) for task_id in ids]
    for key in keys:
        node.output.add(*key, chunks(*range(1, 11), size=100))
        node.complete(key)
    for _ in range(40):
        await turns()
        connection.read()
        if not node.output.readers:
            break
    assert [short(log) for log in logs] == 5 * [[*range(1, 11), COMPLETED]]


async def test_output_goes_a_while_after_the_end_of_its_task() -> None:
    clock = LoopClock()
    node = OutputNode()
    task_id = node.submit()
    key = node.claim()
    node.output.add(*key, chunks(1, 2))
    node.complete(key)
    clock.advance(KEPT_S - 5)
    await turns()
    connection = Connection(node)
    in_time = connection.follow(task_id)
    await turns()
    clock.advance(5)
    node.now_ms += 60_000
    await turns()
    assert (len(node.output.kept), node.output.kept.used) == (0, 0)
    too_late = connection.follow(task_id)
    await turns()
    connection.read()
    assert short(in_time) == [1, 2, COMPLETED]
    assert short(too_late) == [OutputGap(None), COMPLETED]


async def test_after_a_failover_the_leader_says_what_it_cannot_know() -> None:
    node = OutputNode()
    ids = [node.submit() for _ in range(3)]
    unknown, told = node.claim(), node.claim()
    node.fail_over()
    begun_here = node.claim()
    node.output.add(*told, [])  # its worker says that there has been no output
    connection = Connection(node)
    logs = [connection.follow(task_id) for task_id in ids]
    for key in (unknown, told, begun_here):
        node.complete(key)
    await turns()
    connection.read()
    assert [short(log) for log in logs] == [
        [OutputGap(None), COMPLETED],
        [COMPLETED],
        [COMPLETED],
    ]


async def test_readers_of_a_task_that_waits_hear_that_its_output_is_lost() -> None:
    """They would wait for its question for ever, and the task for their answer."""
    node = OutputNode()
    ids = [node.submit() for _ in range(3)]
    before, meanwhile = node.claim(), node.claim()
    node.suspend(before)
    node.fail_over()
    silent = node.claim()
    connection = Connection(node)
    logs = [connection.follow(task_id) for task_id in ids]
    await turns()
    node.suspend(meanwhile)
    node.suspend(silent)
    await turns()
    connection.read()
    assert logs[1] == [OutputGap(None)]
    node.output.on_restored()  # which lets all readers look again
    await turns()
    connection.read()
    assert logs == [[OutputGap(None)], [OutputGap(None)], []]


async def test_a_task_that_was_never_begun_has_had_no_output() -> None:
    node = OutputNode()
    task_id = node.submit()
    node.apply(CancelTask(task_id, ""))
    node.fail_over()
    connection = Connection(node)
    events = connection.follow(task_id)
    await turns()
    connection.read()
    assert short(events) == [OutputEnd(TaskState.CANCELLED, "")]


@pytest.mark.slow
async def test_thousands_of_readers_of_one_task_all_get_it() -> None:
    node = OutputNode()
    task_id = node.submit()
    key = node.claim()
    connections = [Connection(node) for _ in range(1_000)]
    logs = [one.follow(task_id) for one in connections for _ in range(3)]
    node.output.add(*key, chunks(1, 2, 3))
    node.complete(key)
    loop = asyncio.get_running_loop()
    deadline = loop.time() + 30
    while node.output.readers:
        assert loop.time() < deadline
        await asyncio.sleep(0.01)
    for one in connections:
        one.read()
    assert {str(short(log)) for log in logs} == {str([1, 2, 3, COMPLETED])}
