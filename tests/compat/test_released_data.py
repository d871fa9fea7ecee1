"""This build opens the data directory and the backup of each release, and finishes their work.

`in_flight.py` recorded both. The node's calendar starts at the recording, so they do not age."""

from __future__ import annotations

import asyncio
import json
import shutil
import tarfile
import time
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from itertools import product
from pathlib import Path
from typing import Any, NamedTuple

import pytest

from agentnode.sdk.connections import provided
from coord.client import Client, PermissionDeniedError, TaskHandle, TaskState
from coord.core.base.levels import HIGHEST_LEVEL, LOWEST_LEVEL
from coord.core.invariants import check_state
from coord.core.journal.queries import journal_of
from coord.core.machine import Machine
from coord.core.state import State
from coord.core.tasks.records import serial_of
from coord.node.node import Hardware
from coord.node.recovery.backups import restore_file
from coord.node.recovery.recover import count_missing_values
from coord.node.recovery.seed import Target
from coord.node.recovery.stopped import open_stopped
from tests.compat import in_flight, log_tool, rollback
from tests.compat.in_flight import IN_A_BLOB, ON_DISK, serving, translate, until, working
from tests.support.old_build import LAST_RELEASE, OLD_COMMITS, RELEASES, ROOT
from tests.support.secure_nodes import CLUSTER
from tests.support.waiting import eventually

Facts = dict[str, Any]

RECORDED = ("0.3.0", "0.4.0", "0.5.0", "0.6.0", "0.7.0", "0.8.0", "0.9.0")
OLDEST_AND_NEWEST = [
    RECORDED[0],
    *(pytest.param(one, marks=pytest.mark.long) for one in RECORDED[1:-1]),
    RECORDED[-1],
]


def unpack(release: str, folder: Path, part: str = "") -> Facts:
    """Extract a recording. Return its facts, with the release's feature level."""
    with tarfile.open(in_flight.DATA / f"{release}{part and '-'}{part}.tar.xz") as archive:
        archive.extractall(folder, filter="data")
    in_flight.paid.clear()
    in_flight.outage.clear()
    facts = json.loads((folder / "facts.json").read_text())
    return facts | {"level": OLD_COMMITS[RELEASES[release]]}


@pytest.fixture
def facts(release: str, tmp_path: Path) -> Facts:
    return unpack(release, tmp_path)


def upgrades_from(first: str) -> pytest.MarkDecorator:
    """Run a test on the directory and on the backup of each release from `first` on, at the lowest
    level and at the highest. With the last release, also roll back to it.

    CI takes two cases each of the oldest and the last release, and rolls back with the work that
    the last one introduced. Of a release in between, it takes only the directory, with the work
    that was new in it."""
    releases = RECORDED[RECORDED.index(first) :]
    cases = [*product(releases, ("directory", "backup"), (False, True), [False])]
    cases.append((LAST_RELEASE, "directory", False, True))
    in_ci = {(one, "backup", True, False) for one in (RECORDED[0], LAST_RELEASE)}
    in_ci |= {(one, "directory", False, first == LAST_RELEASE) for one in (first, LAST_RELEASE)}
    return pytest.mark.parametrize(
        ("release", "source", "raise_level", "rolls_back"),
        [
            pytest.param(*one, marks=pytest.mark.slow if one in in_ci else pytest.mark.long)
            for one in cases
        ],
    )


class Clocks:
    def __init__(self, wall_ns: int) -> None:
        self._skipped_ns, offset_ns = 0, wall_ns - time.monotonic_ns()
        self.hardware = Hardware(monotonic_ns=self._now, wall_ns=lambda: self._now() + offset_ns)

    def _now(self) -> int:
        return time.monotonic_ns() + self._skipped_ns

    async def skip(self, client: Client, minutes: int) -> None:
        self._skipped_ns += minutes * 60 * 10**9
        await client.kv.put("filler", b"")  # only a log entry advances cluster time


class Upgraded(NamedTuple):
    client: Client  # an administrator's
    connect: Callable[[str], Client]
    state: State
    clocks: Clocks


@asynccontextmanager
async def upgraded(
    facts: Facts, folder: Path, source: str, raise_level: bool
) -> AsyncIterator[Upgraded]:
    """Run this build on the recording in `folder`. `source` is "directory" or "backup"."""
    clocks = Clocks(facts["wall_ns"])
    if source == "backup":
        (file,) = (folder / "backup").glob("*.backup")
        folder = folder / "restored"
        restore_file(file, None, Target(folder / "n1", CLUSTER, "n1", True))
    async with (
        serving(folder, clocks.hardware, seal_after_ms=200, snapshot_entries=100) as (
            nodes,
            connect,
        ),
        connect(facts["admin"]) as client,
    ):
        assert (await client.cluster.level()).level == LOWEST_LEVEL
        assert await client.cluster.resume() == (source == "backup")
        if raise_level:
            assert (await client.cluster.raise_level()).level == HIGHEST_LEVEL
        state = nodes.running[0].server.backend.state
        with provided(lambda: client):
            yield Upgraded(client, connect, state, clocks)
        check_state(state)


async def check_rollback(request: pytest.FixtureRequest, folder: Path) -> None:
    """Check that the last release reads the state and the history that this build has left."""
    old = request.getfixturevalue("old")
    copy = shutil.copytree(folder, folder / "rolled-back")
    # The checkout comes last on the path, so that it supplies only what the release lacks.
    script = (
        f"import sys; sys.path.append({str(ROOT)!r}); import {rollback.__name__} as r; r.main()"
    )
    printed, expected = await asyncio.gather(
        asyncio.to_thread(old.run, "-c", script, str(copy)), rollback.read_directory(folder)
    )
    assert len(expected) > 10
    assert json.loads(printed.splitlines()[-1]) == expected


@pytest.mark.slow
@pytest.mark.parametrize("release", RECORDED)
def test_the_snapshot_and_the_log_give_the_state_of_the_release(
    facts: Facts, tmp_path: Path
) -> None:
    with open_stopped(tmp_path / "n1") as node:
        assert node.machine.digest() == facts["digest"]
        assert count_missing_values(node) == 0
        check_state(node.machine.state)
    storage, machine = log_tool.open_data(str(tmp_path / "n1"), CLUSTER), Machine()
    try:
        assert storage.boot.snapshot is not None
        log_tool.results(machine, storage.boot.entries)
    finally:
        storage.close()
    assert machine.digest() == facts["digest"]


async def check_stored_data(client: Client, facts: Facts) -> None:
    assert await client.blobs.get("manual") == IN_A_BLOB.encode()
    assert await client.kv.compare_and_set("kept", facts["key_revision"], b"2")
    for name in ("ready", "completed", "cancelled"):
        assert (await client.tasks.submit(name, b"in", idempotency_key="k")).task_id == facts[name]
        assert (await client.tasks.get(facts[name])).state is TaskState[name.upper()]
    assert (await client.tasks.get(facts["completed"])).result == b"out"
    (again,) = await client.tasks.submit_many([translate.spec("abc")])
    assert (await client.tasks.get(again.task_id)).cached_from == facts["cached"]
    assert (await client.topics.publish("orders", 0, message_id="m0")).offset == 1


async def check_holders_continue(client: Client, facts: Facts) -> None:
    lock = await client.locks.get("report")
    assert lock is not None
    assert lock.fencing_token == facts["lock_token"]
    assert await client.semaphores.acquire("pool", 1) is None
    assert await client.leases.keep_alive(facts["lease"])
    assert await client.kv.get("leased") is not None
    await client.tasks.submit("limited", limits={"api": 1})
    assert not await client.tasks.claim(["limited"])
    await client.tasks.complete(TaskHandle(facts["claimed"], facts["task_token"]), b"out")
    assert await client.tasks.claim(["limited"])
    assert (await client.history.get(facts["completed"])).result == b"out"


async def check_holders_are_replaced(client: Client, facts: Facts) -> None:
    """A restore ends all sessions and leases."""
    lock = await client.locks.acquire("report")
    assert lock is not None
    assert lock.fencing_token > facts["lock_token"]
    assert await client.semaphores.acquire("pool", 1)
    assert await client.kv.get("leased") is None
    (task,) = await client.tasks.claim(["claimed"], wait_ms=60_000)
    await client.tasks.complete(task, b"out")


async def finish_plain_work(client: Client, facts: Facts) -> None:
    await client.tasks.retry(facts["cancelled"])
    for name in ("ready", "scheduled", "cancelled"):
        (task,) = await client.tasks.claim([name], wait_ms=60_000)
        assert (task.task_id, task.payload) == (facts[name], b"in")
        await client.tasks.complete(task, b"out")
    assert await client.topics.redrive("orders", "billing") == 1
    delivered: list[int] = []
    while len(delivered) < 3:
        (delivery,) = await client.topics.fetch("orders", "billing", wait_ms=60_000)
        await client.topics.ack(delivery)
        delivered.append(delivery.json())
    assert sorted(delivered) == [1, 2, 3]


async def finish_handlers(client: Client, facts: Facts) -> None:
    await client.tasks.signal(facts["order"], "late", 2)
    await client.tasks.retry(facts["dead"])
    await client.boards.named("shared").set("new", "fresh")
    await client.workflows.redrive("failed")
    parts = [ON_DISK, "fresh"]
    order = [len(IN_A_BLOB + "refused"), "charge", 1, 2]
    for name, result in {"order": order, "dead": ON_DISK, "nap": "awake", "parent": parts}.items():
        (task,) = await client.tasks.wait([facts[name]], timeout_ms=60_000)
        assert json.loads(task.result or "null") == result, task.last_error
    for name in ("running", "paused"):
        ended = await client.workflows.wait(name, wait_ms=60_000)
        assert json.loads(ended.result) == ["title", *parts]
    assert (await client.workflows.wait("failed", wait_ms=60_000)).result == b'"nested"'
    assert (await client.mailboxes.request("cart/ann", "jam")).json() == ["tea", "jam"]
    assert (await client.mailboxes.request("cart/bob", "jam")).json() == ["tea", "milk", "jam"]


@upgrades_from(RECORDED[0])
async def test_the_work_of_the_release_finishes(
    request: pytest.FixtureRequest,
    tmp_path: Path,
    release: str,
    source: str,
    raise_level: bool,
    rolls_back: bool,
) -> None:
    facts = unpack(release, tmp_path)
    async with upgraded(facts, tmp_path, source, raise_level) as (client, connect, state, clocks):
        await check_stored_data(client, facts)
        check = check_holders_are_replaced if source == "backup" else check_holders_continue
        await check(client, facts)
        async with connect(facts["ann"]) as ann:
            await ann.tasks.submit("anns")
            with pytest.raises(PermissionDeniedError):
                await ann.tasks.claim(["anns"])
        await client.auth.put_user("eve", ["admin"])  # the starter of a workflow cannot approve it
        await client.workflows.resume("paused")
        async with connect((await client.auth.create_token("eve")).text) as eve:
            for name in ("running", "paused"):
                await eve.workflows.decide(name, "editor", approve=True)
        await clocks.skip(client, 2)
        await finish_plain_work(client, facts)
        sealed = journal_of(state).storage.sealed
        idle = {serial_of(facts[name]) for name in ("order", "dead", "parent")}
        await eventually(lambda: idle <= set(sealed))
        async with working(client):
            await finish_handlers(client, facts)
        assert in_flight.paid == []
    if rolls_back:
        await check_rollback(request, tmp_path)


@pytest.mark.slow
@pytest.mark.parametrize("release", OLDEST_AND_NEWEST)
async def test_a_workflow_forks_at_a_node_that_wrote_to_its_board(
    facts: Facts, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    """Release 0.3.0 did not keep the history from which the write can be undone."""
    async with upgraded(facts, tmp_path, "directory", raise_level=True) as (client, *_):
        await client.workflows.fork("running", "plan", new_id="fork")
        title = await client.boards.of_workflow("fork").get("title")
    has_warned = "may hold later writes" in caplog.text
    assert (title, has_warned) == (("title", True) if facts["level"] == 8 else (None, False))


@pytest.mark.slow
@pytest.mark.parametrize("release", OLDEST_AND_NEWEST)
async def test_schedules_and_retention_continue(facts: Facts, tmp_path: Path) -> None:
    clocks = Clocks(facts["wall_ns"] + 3_600 * 10**9)

    async def has_fired() -> bool:
        return (await client.schedules.get("hourly")).started > 0

    async with (
        serving(tmp_path, clocks.hardware) as (_, connect),
        connect(facts["admin"]) as client,
    ):
        await until(has_fired)
        await clocks.skip(client, 61)
        assert (await client.tasks.get(facts["dead"])).state is TaskState.DEAD


@pytest.mark.slow
@pytest.mark.parametrize("release", ["0.3.0"])
async def test_the_time_without_records_of_costs_is_a_gap(facts: Facts, tmp_path: Path) -> None:
    async with upgraded(facts, tmp_path, "directory", raise_level=False) as (client, *_):
        assert [gap.reason for gap in (await client.history.cost()).gaps] == ["upgrade"]
