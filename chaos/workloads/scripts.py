"""Runs that execute shell scripts under `ctx.lock`, and are cancelled or time out meanwhile.

Interruptions and faults go into the scripts' ledger too, which shows what each of them has hit."""

from __future__ import annotations

import asyncio
import itertools
import json
import re
import shutil
import tempfile
from functools import partial
from pathlib import Path
from typing import Any, ClassVar

from chaos.checkers.scripts import PLANNED
from chaos.handlers.scripts import Order, note
from chaos.histories.history import EventType
from chaos.histories.recorder import Process
from chaos.testbed.agents import SCRIPT_LEASE_MS, SCRIPT_QUEUE
from chaos.workloads.agents import LIST_LIMIT, OPEN_STATES, AgentsWorkload
from chaos.workloads.base import Surroundings
from coord.client import Client, NotFoundError, Task

WAYS = ("exec", "exec-in-step", "thread", "asyncio", "plain")
CASES = [
    case
    for case in itertools.product(WAYS, (*PLANNED, ""))
    if case != ("plain", "step-timeout")  # a plain handler cannot abandon a step
]
RUNS_PER_LOCK = 2  # one is always waiting, and would start its script after an early release
ATTEMPT_TIMEOUT_MS = 2_000
WRITES = (SCRIPT_LEASE_MS + 3_000) // 100  # 100 ms apart, so that a script outlasts a lease
POLL_S = 0.2
SIGNALS = {"SIGKILL": "worker-kill", "SIGTERM": "drain", "SIGSTOP": "freeze"}


def read_ledger(directory: str | Path) -> list[dict[str, Any]]:
    lines = Path(directory, "ledger").read_text(encoding="utf-8").split("\n")
    return [json.loads(line) for line in lines[:-1]]


async def _open_tasks(client: Client) -> list[Task]:
    try:
        return await client.tasks.list(SCRIPT_QUEUE, OPEN_STATES, limit=LIST_LIMIT)
    except NotFoundError:  # no submit has made the queue
        return []


class ScriptsWorkload(AgentsWorkload):
    """The handlers are in `chaos.handlers.scripts`. `clients` is the number of locks."""

    name: ClassVar[str] = "scripts"
    checker: ClassVar[str] = "scripts"
    queue: ClassVar[str] = SCRIPT_QUEUE

    async def prepare(self, around: Surroundings) -> None:
        self._directory = tempfile.mkdtemp(prefix="chaos-scripts-")
        self._cases = itertools.cycle(self.rng.sample(CASES, len(CASES)))
        self._timed_out: set[str] = set()
        await asyncio.to_thread(Path(self._directory, "ledger").touch)
        around.recorder.fault_listeners.append(self._note_fault)

    async def run(self, around: Surroundings) -> None:
        process = self.process(around)
        async with around.connect(self.name) as client:
            assert isinstance(client, Client)
            list_open = partial(_open_tasks, client)
            while not around.stopping.is_set():
                tasks = await process.call("poll", None, None, list_open, shown=len, read_only=True)
                orders = [Order(*json.loads(task.idempotency_key)) for task in tasks or ()]
                for task, order in zip(tasks or (), orders, strict=True):
                    await self._interrupt(task, order, client, process)
                for lock in (f"script-{number}" for number in range(self.options.clients)):
                    if tasks is not None and sum(o.lock == lock for o in orders) < RUNS_PER_LOCK:
                        await self._start(lock, client, process)
                await around.rest(POLL_S)

    async def finish(self, around: Surroundings) -> None:
        await asyncio.to_thread(Path(self._directory, "finishing").touch)
        await super().finish(around)
        read = partial(asyncio.to_thread, read_ledger, self._directory)
        await self.process(around).call("look-outside", None, None, read, read_only=True)
        await asyncio.to_thread(shutil.rmtree, self._directory)

    async def _start(self, lock: str, client: Client, process: Process) -> None:
        order = Order(next(self._payloads), self._directory, lock, *next(self._cases), WRITES)
        await self._submit(
            json.dumps(order),
            client,
            process,
            type="plain" if order.way == "plain" else "coroutine",
            attempt_timeout_ms=ATTEMPT_TIMEOUT_MS if order.interruption == "attempt-timeout" else 0,
        )

    async def _interrupt(self, task: Task, order: Order, client: Client, process: Process) -> None:
        """Cancel the run if that is planned and its script has started, or note its timeout."""
        task_id, started = task.task_id, Path(self._directory, f"{task.task_id}.started")
        if order.interruption == "cancel" and await asyncio.to_thread(started.exists):
            cancel = partial(client.tasks.cancel, task_id)
            if await process.call("cancel", task_id, None, cancel, shown=bool):
                note(self._directory, "cancel", task_id)
        elif task.last_error.startswith("attempt timed out") and task_id not in self._timed_out:
            self._timed_out.add(task_id)
            note(self._directory, "attempt-timeout", task_id)

    def _note_fault(self, kind: EventType, name: str, description: Any) -> None:
        if kind == "ok":
            note(self._directory, "healed", "")
        elif kind == "invoke":
            for signal, victims in re.findall(r"(SIG\w+) to ([^;]*)", description):
                for worker in re.findall(r"agent-\d+", victims):
                    note(self._directory, SIGNALS[signal], worker)
            if {"kill:leader", "failover:leader"} & {*name.split("+")}:
                note(self._directory, "leader-kill", "")
