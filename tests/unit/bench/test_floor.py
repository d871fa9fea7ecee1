"""The bare loop: what it answers, when, and how the ratio to it is taken and shown."""

from __future__ import annotations

import asyncio
import io
import json
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any, cast

import pytest
from rich.console import Console

from bench.drivers import make_driver
from bench.drivers.floor import Calls
from bench.errors import BenchError
from bench.floor.disk import Disk
from bench.floor.leader import Leader
from bench.floor.state import State
from bench.floor.wire import SUBMIT
from bench.harness.job import Job
from bench.report.figures import Figures
from bench.report.report import ALL, Report
from bench.report.results import Results, Sample
from bench.report.targets import FLOOR_CLAIMS, judge
from bench.scenarios import floor
from bench.systems.floor import FloorSystem
from coord.pb import task_pb2 as pb
from tests.support.waiting import eventually


def submitted(state: State, *payloads: bytes) -> None:
    state.submit(pb.SubmitRequest(tasks=[pb.TaskSpec(queue="q", payload=one) for one in payloads]))


def claimed(state: State, tasks: int) -> list[tuple[str, int, bytes]]:
    found = state.claim(pb.ClaimRequest(queues=["q"], max_tasks=tasks))
    return [(task.task_id, task.token or 0, task.payload) for task in found]


def complete(state: State, task_id: str, token: int) -> bool:
    item = pb.CompleteItem(task_id=task_id, fencing_token=token, result=b"done")
    [accepted] = state.complete(pb.CompleteRequest(items=[item]))
    return accepted


def test_each_task_is_claimed_once_and_completed_once_under_its_token() -> None:
    state = State()
    submitted(state, b"a", b"b", b"c")
    first, second = claimed(state, 2)
    [third] = claimed(state, 2)
    assert [payload for _, _, payload in (first, second, third)] == [b"a", b"b", b"c"]
    task_id, token, _ = first
    assert not complete(state, task_id, second[1])
    assert complete(state, task_id, token)
    assert not complete(state, task_id, token)


def test_a_task_that_nobody_has_claimed_cannot_be_completed() -> None:
    state = State()
    submitted(state, b"a")
    assert not complete(state, "1", 0)


class Held(Disk):
    """A disk whose syncs end when `sync` is called."""

    def __init__(self) -> None:
        self._pending: list[asyncio.Future[None]] = []

    def append(self, data: bytes) -> asyncio.Future[None]:
        self._pending.append(asyncio.get_running_loop().create_future())
        return self._pending[-1]

    def sync(self) -> None:
        self._pending.pop(0).set_result(None)


class Link:
    """The connection to a follower, on both sides: what is written, and what it will answer."""

    def __init__(self) -> None:
        self.written: list[bytes] = []
        self.answers = asyncio.StreamReader()

    def write(self, data: bytes) -> None:
        self.written.append(data)


async def turns() -> None:
    """Let everything run that can run now."""
    for _ in range(10):
        await asyncio.sleep(0)


@contextmanager
def leading(disk: Disk, links: Sequence[Link]) -> Iterator[Leader]:
    leader = Leader(disk, cast("Sequence[asyncio.StreamWriter]", links))
    tasks = [asyncio.ensure_future(leader.replicate())]
    tasks += [
        asyncio.ensure_future(leader.listen(node, link.answers))
        for node, link in enumerate(links, start=1)
    ]
    try:
        yield leader
    finally:
        for task in tasks:
            task.cancel()


@pytest.mark.parametrize("followers_first", [True, False])
async def test_a_request_is_answered_once_a_majority_has_synced_it(
    *, followers_first: bool
) -> None:
    disk, links = Held(), [Link(), Link()]
    with leading(disk, links) as leader:
        request = pb.SubmitRequest(tasks=[pb.TaskSpec(queue="q")]).SerializeToString()
        answer = leader.commit(SUBMIT, request)
        await turns()
        assert all(len(link.written) == 1 for link in links)
        steps = [lambda: links[0].answers.feed_data(b"\x01"), disk.sync]
        first, second = steps if followers_first else reversed(steps)
        first()
        await turns()
        assert not answer.done()
        second()
        await turns()
        assert pb.SubmitResponse.FromString(answer.result()).tasks[0].task_id == "1"


async def test_requests_that_come_during_a_sync_share_the_next_entry() -> None:
    disk, link = Held(), Link()
    with leading(disk, [link, Link()]) as leader:
        for _ in range(4):
            leader.commit(SUBMIT, b"")
            await turns()
        assert len(link.written) == 1
        disk.sync()
        await turns()
        assert len(link.written) == 2


class Stream:
    """Answers each message with its items in upper case."""

    def __init__(self) -> None:
        self.messages: list[bytes] = []

    async def write(self, message: bytes) -> None:
        self.messages.append(message)

    async def read(self) -> bytes:
        await asyncio.sleep(0)
        return self.messages[-1].upper()


async def test_calls_made_meanwhile_travel_together() -> None:
    stream = Stream()
    calls: Calls[str, str] = Calls(
        cast("Any", stream), lambda items: "".join(items).encode(), lambda answer: answer.decode()
    )
    first = asyncio.ensure_future(calls(["a"]))
    await turns()
    assert stream.messages == [b"a"]
    assert await first == ["A"]
    assert await asyncio.gather(calls(["b", "c"]), calls(["d"])) == [["B", "C"], ["D"]]
    assert stream.messages == [b"a", b"bcd"]


@pytest.fixture
def system(tmp_path: Path) -> Iterator[FloorSystem]:
    made = FloorSystem()
    try:
        made.start(tmp_path)
        yield made
    finally:
        made.stop()


def logs(folder: Path) -> list[bytes]:
    """What the nodes have written, without the room that they have reserved."""
    return [path.read_bytes().rstrip(b"\0") for path in folder.glob("*.journal")]


@pytest.mark.slow
async def test_all_nodes_write_the_same_log(system: FloorSystem, tmp_path: Path) -> None:
    job = Job("floor", "cycle", "some queue", system.connect(), batch=2)
    driver = make_driver(job.driver)
    await driver.open(job)
    try:
        cycle = driver.operation(job)
        assert await asyncio.gather(*(cycle(caller) for caller in range(8))) == [2] * 8
    finally:
        await driver.close()
    await eventually(lambda: len(set(logs(tmp_path))) == 1)
    written = logs(tmp_path)
    assert len(written) == 3
    assert written[0].count(b"some queue") > 16


@pytest.mark.slow
async def test_a_leader_that_is_gone_is_told(system: FloorSystem) -> None:
    job = Job("floor", "put", "some key", system.connect())
    driver = make_driver(job.driver)
    await driver.open(job)
    try:
        put = driver.operation(job)
        assert await put(0) == 1
        system.stop()
        with pytest.raises(BenchError, match="the leader is gone"):
            await put(0)
    finally:
        await driver.close()


def rounds(work: floor.Work, *ratios: float) -> list[Sample]:
    return [
        Sample("floor", work.label, "coord", number, {floor.RATIO: ratio, "per_second": 1.0})
        for number, ratio in enumerate(ratios, start=1)
    ]


def results_of(*samples: Sample) -> Results:
    return Results(["scripts/bench"], {"cores": 2}, samples=list(samples))


def test_the_ratio_is_the_median_of_the_rounds(tmp_path: Path) -> None:
    results = results_of(*rounds(floor.CYCLE, 0.5, 0.7, 0.6), *rounds(floor.COMMIT, 1.25))
    report = Report(json=tmp_path / "a.json", markdown=tmp_path / "a.md", plot=tmp_path / "a.svg")
    report.make(results, Console(file=io.StringIO(), width=150))
    assert json.loads((tmp_path / "a.json").read_text())["ratios"] == {
        "cycle_64": 0.6,
        "commit": 1.25,
    }
    page = (tmp_path / "a.md").read_text()
    assert f"| {floor.CYCLE.label} | coord | 0.60 | 0.50 - 0.70 |" in page


def verdicts(**ratios: float) -> dict[str, bool | None]:
    samples = [one for work in floor.WORKS for one in rounds(work, ratios[work.key])]
    found = judge(Figures(results_of(*samples), ALL), list(FLOOR_CLAIMS.values()))
    return {work.key: one.met for work, one in zip(floor.WORKS, found, strict=True)}


def test_the_ratios_are_held_against_their_targets() -> None:
    met: dict[str, Any] = {"cycle_64": 0.21, "batch_32": 0.16, "batch_100": 0.16, "commit": 2.3}
    assert verdicts(**met) == dict.fromkeys(met, True)
    missed = {"cycle_64": 0.2, "batch_32": 0.15, "batch_100": 0.15, "commit": 2.31}
    assert verdicts(**missed) == dict.fromkeys(met, False)
