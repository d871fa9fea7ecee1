"""Runs one case on a cluster in memory, and plays the people and the operator.

People answer every wait and approval. The operator deploys the new release, retries a dead run
after repairing the services, and rolls the deploy back if the run cannot continue."""

from __future__ import annotations

import asyncio
import contextlib
import json
from dataclasses import dataclass, field
from typing import Any

from agentnode import Agent
from coord.client import FailedPreconditionError
from coord.testing import LocalCluster
from tests.edit_search.oracle.ledger import Call, Execution, Ledger, Release
from tests.edit_search.oracle.world import Deployment, Service, World

MAILBOX = "outbox"
_IDLE_S = 900  # longer than any program sleeps, or a parked task takes to notice a rollback
_MAX_ROUNDS = 400
_MAX_RETRIES = 2


@dataclass(frozen=True)
class Case:
    """A *round* ends shortly after a handler has done something, or after a long silence.

    The new release is deployed in round `deploy_at`, or else when the run is first dead."""

    old: Release
    new: Release | None = None
    edit: str = "none"
    may_stop: bool = False  # whether the run may park, or end with a ReplayError
    services: dict[str, Service] = field(default_factory=dict)
    deploy_at: int | None = None
    kills: tuple[int, ...] = ()  # the rounds in which the worker is killed
    crash_permille: int = 0  # at each contact with the cluster
    seed: int = 0
    is_eager: bool = False  # people answer without waiting for the task to suspend
    approves: bool = True
    retries: bool = True  # whether the operator retries a dead run


class Trial:
    def __init__(self, case: Case) -> None:
        self._case = case
        self._world = World(case.services)
        self.ledger: Ledger = self._world.ledger
        self.stops: list[str] = []  # why tasks were parked or rejected
        self._releases = [case.new, case.old] if case.new else []  # still to be deployed
        self._signalled: set[tuple[str, Call]] = set()
        self._rounds = self._kills = self._retries = 0
        self._root = ""
        self._ending: str | None = None

    async def run(self) -> str:
        """Return how the run has ended: "completed", "dead", "rejected", "parked" or "stuck"."""
        case = self._case
        async with LocalCluster(seed=case.seed, crash_permille=case.crash_permille) as cluster:
            await self.start(cluster)
            return await self.finish()

    async def start(self, cluster: LocalCluster) -> None:
        """Start a worker, and submit the run unless the cluster has it already."""
        self._cluster, self._tasks = cluster, cluster.client.tasks
        self._loop, self._activity = asyncio.get_running_loop(), asyncio.Event()
        self._deployments: list[Deployment] = []  # modules refer to them only weakly
        module = self._deploy(self._case.old)
        self._root = self._root or (await module.main.submit()).task_id

    async def play(self, rounds: int) -> str | None:
        """Continue up to a round, and return the run's ending if it has one."""
        while self._ending is None and self._rounds < rounds:
            self._ending = await self._round()
            self._rounds += 1
        return self._ending

    async def finish(self) -> str:
        ending = await self.play(_MAX_ROUNDS)
        await self._collect()
        return ending or "stuck"

    def hand_over(self) -> None:
        """Let the next worker continue even if the run was parked."""
        self._ending = None

    def __getstate__(self) -> dict[str, Any]:
        """Let another process continue the trial. For the worker, that is a crash."""
        local = ("_cluster", "_tasks", "_loop", "_activity", "_deployments", "_workers")
        state = {name: value for name, value in vars(self).items() if name not in local}
        return state | {"_kills": self._count_crashes() + 1}

    def _note(self, text: str) -> None:
        self.ledger.entries.append(f"-- {text}")

    def _notify(self) -> None:
        if not self._loop.is_closed():  # the thread of a crashed handler can outlive the trial
            self._loop.call_soon_threadsafe(self._activity.set)

    def _deploy(self, release: Release) -> Any:
        agent = Agent()
        deployment = Deployment(self._world, release, agent, self._count_crashes, self._notify)
        self._deployments.append(deployment)
        self._workers = self._cluster.work(agent, slots=8, lease_ttl_ms=5_000)
        return deployment.module

    def _count_crashes(self) -> int:
        return len(self._cluster.crashes) + self._kills

    def _kill(self) -> None:
        self._note("the worker is killed")
        self._kills += 1
        self._workers.kill()

    async def _deploy_next(self) -> None:
        await self._workers.stop()
        self._note("deploy" if len(self._releases) == 2 else "rollback")
        self._deploy(self._releases.pop(0))

    async def _round(self) -> str | None:
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(_IDLE_S):
                await self._activity.wait()
        is_idle = not self._activity.is_set()
        await self._cluster.advance(0.25)
        self._activity.clear()
        root, *_ = tasks = await self._all_tasks()
        if root.state.name == "COMPLETED":
            return "completed"
        if self._rounds in self._case.kills:
            self._kill()
        if self._rounds == self._case.deploy_at and len(self._releases) == 2:
            await self._deploy_next()
        if root.finished:
            return await self._retry(root)
        if await self._respond(tasks) or not is_idle:
            return None
        if not (reasons := [str(task.parked) for task in tasks if task.parked]):
            self._note(f"stuck: {(await self._tasks.explain(self._root)).summary}")
            return "stuck"
        self._stopped(f"parked: {reasons[0]}")
        if len(self._releases) != 1:
            return "parked"
        await self._deploy_next()
        return None

    def _stopped(self, reason: str) -> None:
        self._note(reason)
        self.stops.append(reason)

    async def _retry(self, root: Any) -> str | None:
        if _state(root) == "rejected":
            self._stopped(f"rejected: {root.last_error.splitlines()[0]}")
        if self._retries == _MAX_RETRIES or not self._case.retries:
            return _state(root)
        if len(self._releases) == 2 or (self._releases and self._case.may_stop):
            await self._deploy_next()
        self._note("the operator repairs the services, and retries")
        self._retries += 1
        self._world.is_repaired = True
        await self._tasks.retry(self._root)
        return None

    def _latest_executions(self) -> dict[str, Execution]:
        executions = self.ledger.of_type(Execution)
        return {one.scope.task: one for one in executions if one.scope.step is None}

    async def _all_tasks(self) -> list[Any]:
        return [await self._tasks.get(one) for one in self._latest_executions() or [self._root]]

    async def _respond(self, tasks: list[Any]) -> bool:
        """Give the tasks what they wait for, and return whether there was anything."""
        before, executions = len(self.ledger.entries), self._latest_executions()
        for task in tasks:
            is_waiting = task.state.name == "SUSPENDED" or self._case.is_eager
            if task.finished or not is_waiting or task.task_id not in executions:
                continue
            calls = executions[task.task_id].calls
            for call in calls:
                if call.method == "wait" and not call.name.startswith("never"):
                    await self._signal(task.task_id, call)
            if any(call.method == "approve" for call in calls):
                for request in await self._tasks.approvals():
                    if request.task_id == task.task_id:
                        await self._decide(request)
        return len(self.ledger.entries) > before

    async def _signal(self, task_id: str, call: Call) -> None:
        if (task_id, call) not in self._signalled:
            self._signalled.add((task_id, call))
            value = f"{call.name}#{len(self.ledger.entries)}"
            with contextlib.suppress(FailedPreconditionError):  # the task has just finished
                await self._tasks.signal(task_id, call.name, value)
                self._note(f"signal {value}")
                self.ledger.signals[Call("wait", call.name), repr(value)] += 1

    async def _decide(self, request: Any) -> None:
        approves = self._case.approves
        with contextlib.suppress(FailedPreconditionError):  # the request has just been withdrawn
            content = await self._tasks.approval_content(request)
            await self._tasks.decide(
                request.task_id, request.name, approve=approves, request_id=request.request_id
            )
            self._note(f"{request.name} is {'approved' if approves else 'rejected'}")
            self.ledger.received[Call("approve", request.name, repr(content))] += 1

    async def _collect(self) -> None:
        root, *_ = tasks = await self._all_tasks()
        self.ledger.states = {task.task_id: _state(task) for task in tasks}
        for task in tasks[1:]:
            if _state(task) == "rejected":
                self._stopped(f"child rejected: {task.last_error.splitlines()[0]}")
        if root.state.name == "COMPLETED":
            self.ledger.result = json.loads(root.result or "null")
        while message := await self._cluster.client.mailboxes.receive(MAILBOX, wait_ms=0):
            self.ledger.received[Call("send", MAILBOX, repr(message.json()))] += 1


def _state(task: Any) -> str:
    is_rejected = task.state.name == "DEAD" and "ReplayError" in task.last_error
    return "rejected" if is_rejected else task.state.name.lower()
