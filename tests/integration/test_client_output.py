"""The output of tasks through the client: `Work.emit` on one side, `Tasks.stream` on the other."""

from __future__ import annotations

import asyncio
import threading
from collections.abc import AsyncIterator

import pytest

from coord.client import (
    ClaimedTask,
    Client,
    ClientClosedError,
    CoordError,
    NotFoundError,
    OutputChunk,
    OutputEnd,
    OutputEvent,
    OutputGap,
    TaskState,
    UnavailableError,
    Work,
    sync,
)
from coord.common import clock
from tests.support.cut_link import link_to
from tests.support.ports import free_port
from tests.support.rpc import LocalNode, local_node
from tests.support.virtual_time import on_virtual_time
from tests.support.waiting import eventually

COMPLETED = OutputEnd(TaskState.COMPLETED, "")


@pytest.fixture
async def node() -> AsyncIterator[LocalNode]:
    async with local_node() as running:
        yield running


@pytest.fixture
async def client(node: LocalNode) -> AsyncIterator[Client]:
    async with Client(node.address) as opened:
        yield opened


@pytest.fixture
async def work(client: Client) -> AsyncIterator[Work]:
    async with client.tasks.work(["q"], slots=10) as taking:
        yield taking


async def begun(client: Client, work: Work) -> ClaimedTask:
    await client.tasks.submit("q")
    return await anext(work)


async def read(client: Client, task_id: str, into: list[OutputEvent], **options: object) -> None:
    async for event in client.tasks.stream(task_id, **options):  # type: ignore[arg-type]
        into.append(event)  # noqa: PERF401 - others look at it meanwhile


def values(events: list[OutputEvent]) -> list[object]:
    return [event.value if isinstance(event, OutputChunk) else event for event in events]


async def test_chunks_come_as_they_were_emitted(client: Client, work: Work) -> None:
    task = await begun(client, work)
    emitted = ["grüße", "", b"\xff\x00", {"a": [1, None]}, 7, ["x"], "\n"]
    events: list[OutputEvent] = []
    reading = asyncio.create_task(read(client, task.task_id, events))
    for number, chunk in enumerate(emitted, start=1):
        work.emit(task, chunk)
        await eventually(lambda n=number: len(events) == n)  # type: ignore[misc]
    await work.complete(task, b"done")
    await reading
    assert values(events) == [*emitted, COMPLETED]
    again: list[OutputEvent] = []
    await read(client, task.task_id, again)
    assert again == events
    chunk = events[3]
    assert isinstance(chunk, OutputChunk)
    for after in (chunk, (chunk.fencing_token, chunk.number)):
        rest: list[OutputEvent] = []
        await read(client, task.task_id, rest, after=after)
        assert rest == events[4:]


@pytest.mark.slow
@on_virtual_time
async def test_what_is_emitted_at_once_comes_before_the_end(client: Client, work: Work) -> None:
    """Also what a handler emits in its last moment, from many threads, of many tasks at a time."""
    tasks = [await begun(client, work) for _ in range(10)]
    logs: list[list[OutputEvent]] = [[] for _ in tasks]
    reading = [
        asyncio.create_task(read(client, task.task_id, log))
        for task, log in zip(tasks, logs, strict=True)
    ]

    def emit(task: ClaimedTask) -> None:
        for number in range(1_000):
            work.emit(task, number)

    threads = [threading.Thread(target=emit, args=(task,)) for task in tasks]
    for thread in threads:
        thread.start()
    for thread in threads:
        await asyncio.to_thread(thread.join)
    await asyncio.gather(*(work.complete(task) for task in tasks))
    await asyncio.gather(*reading)
    for log in logs:
        *events, end = log
        assert end == COMPLETED
        number = 0
        for event in events:
            if isinstance(event, OutputGap):
                assert event.missing
                number += event.missing
            else:
                assert isinstance(event, OutputChunk)
                number += 1
                assert (event.number, event.value) == (number, number - 1)
        assert number == 1_000, "the last chunk is there, or a gap in its place"


@pytest.mark.parametrize(
    ("chunk", "error"),
    [
        (float("nan"), ValueError),
        (object(), TypeError),
        ("\ud800", ValueError),
        ("x" * 65_537, ValueError),
        (b"x" * 65_537, ValueError),
    ],
)
async def test_a_chunk_that_cannot_travel_raises_at_once(
    client: Client, work: Work, chunk: object, error: type[Exception]
) -> None:
    task = await begun(client, work)
    with pytest.raises(error):
        work.emit(task, chunk)
    work.emit(task, "x" * 65_536)
    await work.complete(task)
    events: list[OutputEvent] = []
    await read(client, task.task_id, events)
    assert values(events) == ["x" * 65_536, COMPLETED]


async def test_output_of_a_task_that_is_not_held_any_more_goes_nowhere(
    client: Client, work: Work
) -> None:
    task = await begun(client, work)
    work.emit(task, "a")
    await client.tasks.cancel(task.task_id, "enough")
    for _ in range(50):
        work.emit(task, "b")
        await asyncio.sleep(0.001)
    events: list[OutputEvent] = []
    await read(client, task.task_id, events)
    assert events[-1] == OutputEnd(TaskState.CANCELLED, "enough")
    # The worker keeps nothing of it either.
    other = await begun(client, work)
    work.emit(other, "c")
    await work.complete(other)
    assert work._emitter._outputs == {}


async def test_reading_a_task_that_is_not_there_raises(client: Client) -> None:
    with pytest.raises(NotFoundError):
        await read(client, "t999999", [])


async def test_readers_go_on_after_the_connection_broke(node: LocalNode, work: Work) -> None:
    async with link_to(node.address) as link, Client(link.address) as client:
        task = await begun(client, work)
        events: list[OutputEvent] = []
        reading = asyncio.create_task(read(client, task.task_id, events))
        for number in range(40):
            work.emit(task, number)
            if number % 10 == 5:
                await eventually(lambda n=number: len(events) >= n)  # type: ignore[misc]
                await link.reset()
        await work.complete(task)
        await reading
    assert values(events) == [*range(40), COMPLETED]


async def test_a_silent_reader_notices_a_mute_node(
    node: LocalNode, client: Client, work: Work, monkeypatch: pytest.MonkeyPatch
) -> None:
    """It would not go on until the connection is mended."""
    task = await begun(client, work)
    async with link_to(node.address) as link, Client(link.address, use_session=False) as far:
        monkeypatch.setattr(clock, "POLL_MS", 200)
        events: list[OutputEvent] = []
        reading = asyncio.create_task(read(far, task.task_id, events, timeout_ms=1_000))
        work.emit(task, "first")
        await eventually(lambda: len(events) == 1)
        link.cut()
        with pytest.raises(CoordError, match="within 1000 ms"):
            await asyncio.wait_for(reading, 20)
        link.mend()


@pytest.mark.slow
async def test_a_slow_reader_gets_a_gap_and_others_get_everything(
    client: Client, work: Work
) -> None:
    task = await begun(client, work)
    slow, quick = client.tasks.stream(task.task_id), list[OutputEvent]()
    reading = asyncio.create_task(read(client, task.task_id, quick))
    work.emit(task, "first")
    assert isinstance(await anext(slow), OutputChunk)
    for number in range(2, 102):
        work.emit(task, bytes(50_000))
        await eventually(lambda n=number: len(quick) == n)  # type: ignore[misc]
    await work.complete(task)
    await reading
    rest = [event async for event in slow]
    gap = rest[0]
    assert isinstance(gap, OutputGap)
    assert gap.missing is not None
    assert [one.number for one in rest[1:-1] if isinstance(one, OutputChunk)] == [
        *range(2 + gap.missing, 102)
    ]
    assert (len(quick), rest[-1]) == (102, COMPLETED)


@on_virtual_time
async def test_a_silent_task_is_no_lost_contact(client: Client, work: Work) -> None:
    """The time limit is for nodes that do not answer. A task may be silent for any time."""
    task = await begun(client, work)
    events: list[OutputEvent] = []
    reading = asyncio.create_task(read(client, task.task_id, events, timeout_ms=1_000))
    ended, _ = await asyncio.wait([reading], timeout=1.2)
    assert not ended
    await work.complete(task)
    await reading
    assert events == [COMPLETED]


async def test_without_a_node_the_reader_gives_up_in_time() -> None:
    async with Client(f"127.0.0.1:{free_port()}") as client:
        with pytest.raises(UnavailableError):
            await read(client, "t1", [], timeout_ms=300)


async def test_a_reader_that_leaves_is_forgotten(
    node: LocalNode, client: Client, work: Work
) -> None:
    task = await begun(client, work)
    stream = client.tasks.stream(task.task_id)
    work.emit(task, 1)
    await anext(stream)
    assert node.server.output.readers == 1
    await stream.aclose()
    await eventually(lambda: node.server.output.readers == 0)


async def test_closing_the_client_ends_its_readers(node: LocalNode, work: Work) -> None:
    client = Client(node.address)
    task = await begun(client, work)
    reading = asyncio.create_task(read(client, task.task_id, []))
    await eventually(lambda: node.server.output.readers == 1)
    await client.close()
    with pytest.raises(ClientClosedError):
        await reading
    with pytest.raises(CoordError):
        await read(client, task.task_id, [])


async def test_the_blocking_client_reads_too(node: LocalNode, client: Client, work: Work) -> None:
    task = await begun(client, work)
    work.emit(task, "a")
    work.emit(task, "b")

    def follow() -> list[OutputEvent]:
        with sync.Client(node.address) as blocking:
            return list(blocking.tasks.stream(task.task_id))

    reading = asyncio.create_task(asyncio.to_thread(follow))
    await eventually(lambda: node.server.output.readers == 1)
    await work.complete(task)
    assert values(await reading) == ["a", "b", COMPLETED]
