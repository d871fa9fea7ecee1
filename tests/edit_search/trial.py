"""Runs one program on a cluster in memory, stops it, deploys another release, and continues.

The trial also plays the people: it decides approvals, and sends the signals and messages that a
suspended task waits for. If the run parks, it rolls the deploy back."""

from __future__ import annotations

import asyncio
import contextlib
from collections import Counter
from dataclasses import dataclass, field
from typing import Any

from coord.testing import LocalCluster
from tests.edit_search.ledger import Call, Ledger, without_serials
from tests.edit_search.programs import Program
from tests.edit_search.source import BACKOFF_S, load
from tests.edit_search.world import World

_IDLE_S = 3 * 3_600  # longer than any program sleeps, even after an edit
_MAX_ROUNDS = 200


@dataclass(frozen=True)
class Stop:
    """The `number`-th point of one kind: "crash", "suspend" or "fail". "never" has no points."""

    kind: str
    number: int = 0
    where: str = field(default="", compare=False)

    def __str__(self) -> str:
        return self.kind if self.kind == "never" else f"{self.kind}{self.number}"


NEVER = Stop("never")


class Trial:
    """`answer` is "approve" or "reject": what people say to every request for approval."""

    def __init__(self, program: Program, answer: str, stop: Stop = NEVER) -> None:
        self._program, self._answer, self._stop = program, answer, stop
        self._suspensions: list[str] = []
        self._sent: Counter[tuple[str, str, str]] = Counter()
        self.stops: list[Stop] = []  # all that the run has passed

    async def run(self, old: str, new: str = "", *, moves_clock: bool = False) -> Ledger:
        """Run the instrumented source `old` until the stop, and `new` after it."""
        number = {self._stop.kind: self._stop.number}
        async with LocalCluster(crash_at=number.get("crash")) as cluster:
            self._cluster, self._tasks = cluster, cluster.client.tasks
            self._world = World(cluster, number.get("fail"))
            ledger = self._world.ledger
            module = self._deploy(old)
            handler = getattr(module, self._program.handler)
            self._handle = await handler.submit(**self._program.arguments)
            if await self._continue() == "stopped":
                await self._replace(new, f"stop: {self._stop.kind} {self._stop.where}", moves_clock)
                if await self._continue() == "parked" and new != old:
                    ledger.was_parked = True
                    await self._replace(old, f"rollback, because: {ledger.result}")
                    await self._continue(ignore_parked=True)
            await self._collect_messages()
            points = {
                "crash": cluster.points,
                "suspend": self._suspensions,
                "fail": self._world.failure_points,
            }
        self.stops = [Stop(kind, *one) for kind in points for one in enumerate(points[kind])]
        return ledger

    def _deploy(self, text: str) -> Any:
        module = load(text, self._world)
        self._types = set(module.agent.registry.types)
        self._workers = self._cluster.work(module.agent, slots=8, lease_ttl_ms=BACKOFF_S * 1_000)
        return module

    async def _replace(self, text: str, why: str, moves_clock: bool = False) -> None:
        await self._workers.stop()
        self._world.record("note", why)
        await self._respond(await self._all_tasks())
        if moves_clock:
            self._world.record("note", "a day passes")
            await self._cluster.advance(days=1)
        self._world.release += 1
        self._deploy(text)

    async def _all_tasks(self) -> list[Any]:
        return [await self._tasks.get(one) for one in self._world.latest or [self._handle.task_id]]

    async def _continue(self, ignore_parked: bool = False) -> str:
        """Run until the stop or the end. A parked run takes a while to notice a rollback."""
        ledger, activity = self._world.ledger, self._world.activity
        for _ in range(_MAX_ROUNDS):
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(_IDLE_S):
                    await activity.wait()
            is_idle = not activity.is_set()
            await self._cluster.advance(0.2)
            activity.clear()
            root, *_ = tasks = await self._all_tasks()
            if root.state.name == "SUSPENDED" and not root.parked and not is_idle:
                self._suspensions.append(self._last_call())
            if self._world.release == 0 and self._has_reached_stop():
                return "stopped"
            parked = next((one.parked for one in tasks if one.parked), None)
            if root.state.name == "COMPLETED":
                ledger.ending, ledger.result = "completed", root.result.decode()
            elif root.finished:
                ledger.ending, ledger.result = "failed", _error_of(root)
            elif parked and (is_idle or not ignore_parked):
                ledger.ending, ledger.result = "parked", str(parked)
            elif await self._respond(tasks) or not is_idle:
                continue
            elif not ignore_parked and (orphan := await self._orphan()):
                ledger.ending, ledger.result = "parked", f"no handler has the name {orphan!r}"
            else:
                break
            return ledger.ending
        ledger.ending = "stuck"
        ledger.result = (await self._tasks.explain(self._handle.task_id)).summary
        return ledger.ending

    async def _orphan(self) -> str:
        """Return the type of an unfinished child whose task was renamed without an alias. Like a
        parked run, it waits for a worker with the earlier code."""
        tasks = await self._tasks.list("default")
        return next(
            (one.type for one in tasks if not (one.finished or one.type in self._types)), ""
        )

    def _has_reached_stop(self) -> bool:
        if self._stop.kind == "suspend":
            return len(self._suspensions) > self._stop.number
        return bool(self._cluster.crashes) or self._world.has_failed

    def _last_call(self) -> str:
        calls = self._open_calls(self._handle.task_id)
        return f"in {calls[-1].method}@{calls[-1].site}" if calls else "in a wait"

    def _latest_calls(self, task_id: str) -> list[Call]:
        execution = self._world.latest.get(task_id)
        calls = self._world.ledger.calls
        return [call for call in calls if execution and call.execution == execution.number]

    def _open_calls(self, task_id: str) -> list[Call]:
        return [call for call in self._latest_calls(task_id) if call.ended_at is None]

    async def _respond(self, tasks: list[Any]) -> bool:
        """Give the tasks what they wait for, and return whether there was anything."""
        before = len(self._world.ledger.events)
        for request in await self._tasks.approvals():
            await self._decide(request)
        for task in tasks:
            if task.state.name == "SUSPENDED" and not task.parked:
                for call in self._open_calls(task.task_id):
                    call.is_visible |= call.method in ("call", "wait", "receive")
                    if call.method in ("wait", "receive"):
                        await self._wake(call)
        return len(self._world.ledger.events) > before

    async def _decide(self, request: Any) -> None:
        for call in self._open_calls(request.task_id):
            call.is_visible |= (call.method, call.target) == ("approve", request.name)
        approves = self._answer == "approve"
        content = await self._tasks.approval_content(request)
        event = self._world.record(
            "approved" if approves else "rejected", request.name, str(content)
        )
        await self._tasks.decide(
            request.task_id,
            request.name,
            approve=approves,
            request_id=request.request_id,
            by="Ada",
            reason=f"#{event.serial}",
        )

    async def _wake(self, call: Call) -> None:
        """Send one signal or message for each call that the execution has made to wait for one."""
        name = call.task, call.method, call.target
        calls = self._latest_calls(call.task)
        if self._sent[name] < sum((one.task, one.method, one.target) == name for one in calls):
            self._sent[name] += 1
            self._world.record("signal", call.target)
            if call.method == "wait":
                await self._tasks.signal(call.task, call.target, self._program.signal)
            else:
                await self._cluster.client.mailboxes.send(call.target, self._program.signal)

    async def _collect_messages(self) -> None:
        client, calls = self._cluster.client, self._world.ledger.calls
        for mailbox in sorted({call.target for call in calls if call.method == "send"}):
            while message := await client.mailboxes.receive(mailbox, wait_ms=0):
                text = str(message.json())
                self._world.record("send", f"{mailbox} {without_serials(text)}")


def _error_of(task: Any) -> str:
    """Return the lines of a traceback that name exceptions."""
    lines = [line for line in task.last_error.splitlines() if "Error" in line]
    return " ".join(dict.fromkeys(line.strip() for line in lines)) or task.last_error
