"""Tasks that share concurrency keys, a named limit and the resources of workers.

Some clients submit tasks, and the others hold several of them at a time. They complete, fail or
forget them, and some leave with tasks in their hands. In the end, everything is worked off, with
tasks that need all that there is: something that was never given back would hold them for ever.
"""

from __future__ import annotations

import asyncio
import itertools
import json
import random
from collections.abc import Mapping
from functools import partial
from typing import Any, ClassVar

from chaos.histories.recorder import Process
from chaos.stores.ports import StoreClient
from chaos.workloads.base import Surroundings, Workload, WorkloadOptions
from coord.client import ClaimedTask, SubmittedTask, TaskState

SLOTS = 3
GPUS = 2
KEYS = {"one": 1, "two": 2}  # how many tasks of each key run at a time
SESSION_MS = 60_000
LEASE_MS = 1_500
WAIT_MS = 300
MAX_ATTEMPTS = 1_000
MOST_HELD = 4
UNFINISHED = (TaskState.SCHEDULED, TaskState.READY, TaskState.CLAIMED)
SET_WITHIN_S = 20.0
# Longer than any lease: a ready task that is not handed out by then never will be.
PATIENCE_S = 5.0
WORK_OFF_S = 90.0
LIST_LIMIT = 1_000_000
FATES = {"complete": 0.80, "fail": 0.08, "forget": 0.09, "leave": 0.03}


class LimitsWorkload(Workload):
    """A queue where one client in three submits tasks and the others work on them."""

    name: ClassVar[str] = "limits"
    checker: ClassVar[str] = "limits"

    def __init__(self, options: WorkloadOptions, seed: int) -> None:
        super().__init__(options, seed)
        self._queue = f"{options.prefix}limits"
        self._limit = f"{options.prefix}slots"
        self._numbers = itertools.count()

    async def prepare(self, around: Surroundings) -> None:
        """Set the limit."""
        process = self.process(around)
        deadline = asyncio.get_running_loop().time() + SET_WITHIN_S
        async with around.connect(f"{self.name}-set") as client:

            async def set_limit() -> bool:
                await client.limits.set(self._limit, slots=SLOTS)
                return True

            while not await process.call(
                "set-limit", self._limit, SLOTS, set_limit, shown=lambda _: SLOTS
            ):
                if asyncio.get_running_loop().time() > deadline:
                    return
                await around.rest(0.1)

    async def run_client(self, number: int, rng: random.Random, around: Surroundings) -> None:
        process = self.process(around)
        if number % 3:
            while not around.stopping.is_set():
                await self._work(number, rng, around, process)
            return
        async with around.connect(f"{self.name}-submit-{number}") as client:
            while not around.stopping.is_set():
                await self._submit(self._some_needs(rng), client, process)
                await around.rest(self.pause_s(rng))

    async def finish(self, around: Surroundings) -> None:
        """Work everything off, then look at what is in use."""
        process = self.process(around)
        async with around.connect(f"{self.name}-final", session_ttl_ms=SESSION_MS) as client:
            await self._begin_shift(client, process)
            for key, most in KEYS.items():
                for _ in range(most):
                    await self._submit({"key": key, "key_limit": most}, client, process)
            everything = {"limits": {self._limit: SLOTS}, "resources": {"gpu": GPUS}}
            await self._submit(everything, client, process)
            await self._work_off(client, process)
            await process.call("look", None, None, lambda: self._look(client), read_only=True)

    # Submitting

    def _some_needs(self, rng: random.Random) -> dict[str, Any]:
        needs: dict[str, Any] = {}
        if rng.random() < 0.5:
            key = rng.choice(list(KEYS))
            needs |= {"key": key, "key_limit": KEYS[key]}
        if rng.random() < 0.6:
            needs["limits"] = {self._limit: rng.choice([1, 1, 2])}
        if rng.random() < 0.5:
            needs["resources"] = {"gpu": rng.randint(1, GPUS)}
        return needs

    async def _submit(
        self, needs: Mapping[str, Any], client: StoreClient, process: Process
    ) -> None:
        # Whoever claims the task reads its needs from the payload.
        payload = json.dumps({"number": next(self._numbers), **needs}).encode()

        def shown(task: SubmittedTask) -> dict[str, Any]:
            return {"task": task.task_id, **needs}

        await process.call(
            "submit",
            None,
            dict(needs),
            lambda: client.tasks.submit(
                self._queue,
                payload,
                max_attempts=MAX_ATTEMPTS,
                backoff_initial_ms=50,
                backoff_max_ms=200,
                limits=needs.get("limits"),
                resources=needs.get("resources"),
                concurrency_key=needs.get("key", ""),
                concurrency_limit=needs.get("key_limit", 0),
            ),
            shown=shown,
        )

    # Working

    async def _work(
        self, number: int, rng: random.Random, around: Surroundings, process: Process
    ) -> None:
        """Work in one session, until the worker leaves."""
        async with around.connect(
            f"{self.name}-work-{number}",
            session_ttl_ms=SESSION_MS,
            end_session=rng.random() < 0.5,  # otherwise it looks like a worker that crashed
        ) as client:
            session_id = await self._begin_shift(client, process)
            held: list[ClaimedTask] = []
            fate = ""
            while session_id is not None and fate != "leave" and not around.stopping.is_set():
                if len(held) < MOST_HELD:
                    held += await self._claim(rng.randint(1, 2), client, process) or []
                if held and rng.random() < 0.7:
                    (fate,) = rng.choices(list(FATES), list(FATES.values()))
                    await self._end(fate, held.pop(rng.randrange(len(held))), client, process)
                await around.rest(self.pause_s(rng))
            if session_id is not None:
                await process.call("leave", None, {"session": session_id}, _nothing)

    async def _begin_shift(self, client: StoreClient, process: Process) -> int | None:
        """Open a session and declare the worker's resources. Return None if that failed."""
        opened = {"ttl_ms": SESSION_MS}
        session_id = await process.call(
            "open", None, opened, client.open_session, shown=lambda n: {**opened, "session": n}
        )
        offer = {"session": session_id, "resources": {"gpu": GPUS}}
        if session_id is not None:
            await process.call(
                "offer",
                None,
                offer,
                lambda: client.workers.offer(resources={"gpu": GPUS}),
                shown=lambda _: offer,
            )
        return session_id

    async def _claim(
        self, max_tasks: int, client: StoreClient, process: Process
    ) -> list[ClaimedTask] | None:
        """Claim some tasks. Return None if that failed."""
        return await process.call(
            "claim",
            None,
            {"ttl_ms": LEASE_MS},
            lambda: client.tasks.claim(
                [self._queue], max_tasks=max_tasks, lease_ttl_ms=LEASE_MS, wait_ms=WAIT_MS
            ),
            shown=lambda tasks: [_named(task) for task in tasks],
            allowance_s=WAIT_MS / 1_000,
        )

    async def _end(
        self, fate: str, task: ClaimedTask, client: StoreClient, process: Process
    ) -> None:
        """Complete or fail a task. Its lease may be over; a forgotten one ends by time."""
        named = {"task": task.task_id, "token": task.fencing_token}
        if fate == "complete":
            await process.call(
                "complete", None, named, lambda: client.tasks.complete(task), shown=lambda _: named
            )
        elif fate == "fail":
            await process.call(
                "fail",
                None,
                named,
                lambda: client.tasks.fail(task, "meant to fail"),
                shown=lambda _: named,
            )

    # The end

    async def _work_off(self, client: StoreClient, process: Process) -> None:
        """Complete tasks until all are done, or until ready ones were not handed out for a long
        time. Tasks whose workers were lost may come back late."""
        left = partial(self._unfinished, client)
        loop = asyncio.get_running_loop()
        last = loop.time()
        until = last + WORK_OFF_S
        while loop.time() < min(last + PATIENCE_S, until):
            tasks = await self._claim(MOST_HELD, client, process)
            for task in tasks or ():
                await self._end("complete", task, client, process)
            waiting = None
            if not tasks:
                waiting = await process.call("left", None, None, left, read_only=True)
            if waiting == {}:
                return
            if tasks is None or waiting is None or TaskState.SCHEDULED.name in waiting.values():
                last = loop.time()

    async def _unfinished(self, client: StoreClient) -> dict[str, str]:
        """Return the states of the tasks that are not done, by their ids."""
        found = await client.tasks.list(self._queue, UNFINISHED, limit=LIST_LIMIT)
        return {task.task_id: task.state.name for task in found}

    async def _look(self, client: StoreClient) -> dict[str, Any]:
        unfinished = await self._unfinished(client)
        limit = await client.limits.get(self._limit)
        workers = [one for one in await client.workers.list() if "gpu" in one.resources]
        return {
            "unfinished": unfinished,
            "limits": {self._limit: limit.in_use},
            "workers": {str(one.session_id): one.resources["gpu"].used for one in workers},
        }


async def _nothing() -> None:
    """Do nothing: the client only says that it leaves."""


def _named(task: ClaimedTask) -> dict[str, Any]:
    return {
        "task": task.task_id,
        "token": task.fencing_token,
        "session": task.session_id,
        **json.loads(task.payload),
    }
