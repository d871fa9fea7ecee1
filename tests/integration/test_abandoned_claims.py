"""A claim that raised or was cancelled leaves no task leased and nothing in the client.

The leases here last an hour, so a task that is ready again was released by the client. An expired
lease would also count against the task's `max_lost_leases`."""

from __future__ import annotations

import asyncio
import contextlib
import gc
import itertools
from collections.abc import AsyncIterator, Awaitable, Callable
from typing import Any

import pytest

from coord.client import Client, CoordError, TaskSpec, TaskState
from coord.client.session import WINDOW
from coord.client.tasks.claims import ClaimLine
from coord.client.tasks.methods import CLAIM, RELEASE
from coord.client.transport.channel import Connection
from coord.client.transport.errors import from_reason
from tests.support.rpc import local_node
from tests.support.virtual_time import MemoryPort, on_virtual_time

pytestmark = [on_virtual_time, pytest.mark.slow]

HOUR_MS = 3_600_000
OUTAGE_S = 8
ERRORS = ["UNREACHABLE", "SHUTTING_DOWN", "NOT_LEADER", "BUSY", "OUTCOME_UNKNOWN", "INTERNAL"]


class Scene:
    """A client whose connection can fail, and an observer whose connection does not."""

    def __init__(self, port: MemoryPort, client: Client, observer: Client) -> None:
        self.port, self.client, self.observer = port, client, observer
        self.outage = ""  # the reason with which the client's calls fail
        self._trigger: tuple[str, str, bool] | None = None

    def fail_from(self, path: str, reason: str, *, applied: bool) -> None:
        """Begin an outage at the next call of a method, before or after the store applies it."""
        self._trigger = (path, reason, applied)

    async def call(self, path: str, send: Callable[[], Awaitable[Any]]) -> Any:
        if self._trigger is not None and self._trigger[0] == path:
            (_, reason, applied), self._trigger = self._trigger, None
            try:
                if applied:
                    await send()
            finally:
                self.outage = reason
        if self.outage:
            raise from_reason(self.outage, "injected")
        return await send()

    async def recover(self) -> None:
        await asyncio.sleep(OUTAGE_S)
        self.outage = ""
        self.port.open()
        await asyncio.sleep(5)

    async def submit(self) -> str:
        return (await self.observer.tasks.submit("q")).task_id

    async def claim(self, wait_ms: int = 0) -> Any:
        return await self.client.tasks.claim(["q"], lease_ttl_ms=HOUR_MS, wait_ms=wait_ms)

    async def assert_untouched(self, task_id: str) -> None:
        task = await self.observer.tasks.get(task_id)
        assert (task.state, task.attempt, task.lost_leases) == (TaskState.READY, 0, 0)
        assert not self.client._core.keeper.current._held, "a sequence was never settled"


@pytest.fixture
async def scene(virtual_time: None, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Scene]:
    async with local_node() as node:
        port = MemoryPort(node.server.handlers)
        port.open()
        async with (
            Client(port.address, timeout_ms=1_000, session_ttl_ms=600_000) as client,
            Client(node.address) as observer,
        ):
            scene, call = Scene(port, client, observer), Connection.call

            async def faulty(self: Connection, method: Any, *args: Any) -> Any:
                if self._access is not client._discovery.access:
                    return await call(self, method, *args)
                return await scene.call(method.path, lambda: call(self, method, *args))

            monkeypatch.setattr(Connection, "call", faulty)
            session_id = await client.open_session()
            yield scene
            assert client.session_id == session_id


async def cancel(call: asyncio.Future[Any]) -> None:
    call.cancel()
    await asyncio.wait({call})


@pytest.mark.parametrize("wait_ms", [0, 500])
@pytest.mark.parametrize("applied", [False, True])
@pytest.mark.parametrize("reason", ERRORS)
async def test_a_failed_claim_leaves_its_task_ready(
    scene: Scene, reason: str, applied: bool, wait_ms: int
) -> None:
    task_id = await scene.submit()
    scene.fail_from(CLAIM.path, reason, applied=applied)
    with pytest.raises(CoordError):
        await scene.claim(wait_ms)
    await scene.recover()
    await scene.assert_untouched(task_id)


@pytest.mark.parametrize("wait_ms", [0, 500])
@pytest.mark.parametrize("outage", ["", "UNREACHABLE"])
async def test_a_claim_cancelled_at_any_await_leaves_its_task_ready(
    scene: Scene, outage: str, wait_ms: int
) -> None:
    task_id = await scene.submit()
    for turns in itertools.count():
        claiming = asyncio.ensure_future(scene.claim(wait_ms))
        for _ in range(turns):
            await asyncio.sleep(0)
        if claiming.done():
            break
        scene.outage = outage
        await cancel(claiming)
        await scene.recover()
        await scene.assert_untouched(task_id)
        assert turns < 200
    assert [task.task_id for task in claiming.result()] == [task_id]


async def test_the_cleanup_of_a_failed_claim_spares_later_claims(scene: Scene) -> None:
    first, second = await scene.submit(), await scene.submit()
    scene.fail_from(CLAIM.path, "OUTCOME_UNKNOWN", applied=True)
    with pytest.raises(CoordError):
        await scene.claim()
    scene.outage = ""
    (held,) = await scene.claim()
    await scene.recover()
    await scene.assert_untouched(second if held.task_id == first else first)
    await scene.client.tasks.complete(held)


async def test_an_unanswered_claim_does_not_hold_up_other_calls(scene: Scene) -> None:
    scene.outage = "UNREACHABLE"
    with pytest.raises(CoordError):
        await scene.claim()
    session = scene.client._core.keeper.current
    for _ in range(2 * WINDOW):
        ticket = session.try_begin()
        assert ticket is not None
        ticket.settle()


async def test_claims_that_fail_through_a_long_outage_do_not_pile_up(scene: Scene) -> None:
    scene.outage = "INTERNAL"
    counts = []
    for _ in range(2):
        for _ in range(300):
            with pytest.raises(CoordError):
                await scene.claim()
        counts.append(len(asyncio.all_tasks()))
    assert counts[1] <= counts[0] + 5


@pytest.mark.parametrize("applied", [False, True])
@pytest.mark.parametrize("reason", ERRORS)
async def test_a_failed_release_is_repeated(scene: Scene, reason: str, applied: bool) -> None:
    task_id = await scene.submit()
    (task,) = await scene.claim()
    scene.fail_from(RELEASE.path, reason, applied=applied)
    with pytest.raises(CoordError):
        await scene.client.tasks.release(task)
    await scene.recover()
    await scene.assert_untouched(task_id)


async def test_a_cancelled_release_is_repeated(scene: Scene) -> None:
    task_id = await scene.submit()
    (task,) = await scene.claim()
    scene.outage = "UNREACHABLE"
    with pytest.raises(TimeoutError):
        await asyncio.wait_for(scene.client.tasks.release(task), 0.1)
    await scene.recover()
    await scene.assert_untouched(task_id)


@pytest.mark.parametrize("back_after_s", [0.1 * n for n in range(1, 9)])
async def test_a_caller_may_retry_its_release(scene: Scene, back_after_s: float) -> None:
    task_id = await scene.submit()
    (task,) = await scene.claim()
    scene.outage = "UNREACHABLE"
    with pytest.raises(CoordError):
        await scene.client.tasks.release(task)
    asyncio.get_running_loop().call_later(back_after_s, setattr, scene, "outage", "")
    outcome = await scene.client.tasks.release(task, timeout_ms=5_000)
    assert outcome.state is TaskState.READY
    await scene.recover()
    await scene.assert_untouched(task_id)


async def test_a_late_release_spares_a_newer_lease_on_the_task(scene: Scene) -> None:
    await scene.submit()
    (task,) = await scene.claim()
    scene.fail_from(RELEASE.path, "OUTCOME_UNKNOWN", applied=True)
    with pytest.raises(CoordError):
        await scene.client.tasks.release(task)
    scene.outage = ""
    (again,) = await scene.claim()
    await scene.recover()
    await scene.client.tasks.complete(again)


@pytest.mark.parametrize("verb", ["complete", "fail"])
async def test_a_task_whose_outcome_was_refused_stays_with_its_caller_until_the_lease_expires(
    scene: Scene, verb: str
) -> None:
    task_id = await scene.submit()
    (task,) = await scene.client.tasks.claim(["q"], lease_ttl_ms=60_000)
    scene.outage = "UNREACHABLE"
    with pytest.raises(CoordError):
        await getattr(scene.client.tasks, verb)(task, b"" if verb == "complete" else "why")
    await scene.recover()
    assert (await scene.observer.tasks.get(task_id)).state is TaskState.CLAIMED
    for _ in range(7):
        await scene.client.kv.put("the session", "is in use")
        await asyncio.sleep(10)
    task = await scene.observer.tasks.get(task_id)
    assert (task.state, task.lost_leases) == (TaskState.READY, 1)


@pytest.mark.parametrize("cancelled", [False, True])
@pytest.mark.parametrize("delivered", [False, True])
async def test_a_work_stream_left_in_an_outage_leaves_its_tasks_ready(
    scene: Scene, delivered: bool, cancelled: bool
) -> None:
    leave = asyncio.Event()

    async def work() -> None:
        async with scene.client.tasks.work(["q"], slots=3, lease_ttl_ms=HOUR_MS):
            await leave.wait()

    working = asyncio.ensure_future(work())
    await asyncio.sleep(1)
    if not delivered:
        for channel in scene.port._channels:
            channel.lose_replies(1)
    tasks = await scene.observer.tasks.submit_many([TaskSpec("q")] * 2)
    await asyncio.sleep(0.1)
    for task in tasks:
        assert (await scene.observer.tasks.get(task.task_id)).state is TaskState.CLAIMED
    scene.outage = "UNREACHABLE"
    await scene.port.close()
    leave.set()
    if cancelled:
        await asyncio.sleep(0.5)
        working.cancel()
    await asyncio.wait({working})
    await scene.recover()
    for task in tasks:
        await scene.assert_untouched(task.task_id)


@pytest.mark.parametrize("outage", ["", "UNREACHABLE"])
async def test_the_client_keeps_nothing_for_the_terms_of_past_claims(
    scene: Scene, outage: str
) -> None:
    scene.outage = outage
    claim = scene.client.tasks.claim
    for number in range(5):
        with contextlib.suppress(TimeoutError):
            await asyncio.wait_for(claim(["q"], wait_ms=2_000, worker=f"w{number}"), 0.01)
        with pytest.raises(ValueError, match="timeout_ms"):
            await claim([f"q{number}"], timeout_ms=0)
    await scene.recover()
    gc.collect()
    caller = scene.client._core.caller
    assert not [one for one in gc.get_objects() if type(one) is ClaimLine and one._caller is caller]
