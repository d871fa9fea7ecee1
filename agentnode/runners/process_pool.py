"""Handlers in processes of their own: those of suspects, and those that ask for it.

A suspect is a task whose worker was lost before. If its handler kills its process, no other task is
affected. The store hands out such a task like any other. Claiming it alone would not do: a worker
that is always busy never holds nothing, so the task would starve, or slots would stay idle. In its
own process the task fails alone, with an error that says how the process ended.

A handler that computes asks for a process (`@agent.task(process=True)`), so that it shares its
interpreter with nobody. Its process stays, and runs the next such task.

The worker keeps the leases in both cases.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import ExitStack
from typing import Any, Final

from agentnode.base.exit_status import how_it_ended
from agentnode.base.held import HeldTask
from agentnode.base.outcome import Failed, Outcome, Stopped
from agentnode.base.ports import Charges, CoordError
from agentnode.base.tracing import claim_for_subprocess
from agentnode.handler.context import ContextServices
from agentnode.handler.registry import Registry
from agentnode.replay.waits import Suspension, suspend
from agentnode.runners import process_protocol as wire
from agentnode.runners.in_process import RegistryRunner
from agentnode.runners.process_client import HandlerProcess
from coord.client.tasks.emitted import Encoded

_NEWS_PER_LEASE: Final = 10


class IsolatingRunner(RegistryRunner):
    """A runner that runs most handlers of a registry in this process. The others run in processes
    that load the registry again from `reference`, in the working directory `folder`.
    `kill_after_ms` is the time between a cancellation and SIGKILL."""

    def __init__(
        self, registry: Registry, reference: str, folder: str, *, kill_after_ms: int = 2_000
    ) -> None:
        super().__init__(registry)
        self._reference = reference
        self._folder = folder
        self._kill_after_s = kill_after_ms / 1_000
        self._idle: list[HandlerProcess] = []

    async def run(self, held: HeldTask, services: ContextServices) -> Outcome:
        handler, suspect = self.handler_of(held), held.claim.lost_leases > 0
        if handler is None or not (suspect or handler.process):
            return await super().run(held, services)
        process = None if suspect else self._idle_one()
        process = process or await HandlerProcess.start(self._reference, self._folder)
        try:
            return await _Apart(held, services, process, self._kill_after_s).run()
        finally:
            if suspect or process.busy:
                await process.end()
            else:
                self._idle.append(process)

    def _idle_one(self) -> HandlerProcess | None:
        """Return a process that waits for its next task. Nobody misses those that have ended."""
        while self._idle:
            process = self._idle.pop()
            if not process.has_ended:
                return process
            process.leases.end.close()
        return None


class _Apart:
    """One attempt in another process."""

    def __init__(
        self,
        held: HeldTask,
        services: ContextServices,
        process: HandlerProcess,
        kill_after_s: float,
    ) -> None:
        self._held = held
        self._services = services
        self._process = process
        self._kill_after_s = kill_after_s
        self._outcome: Outcome | None = None
        self._asked: set[asyncio.Future[None]] = set()
        self._killing: asyncio.TimerHandle | None = None
        self._lending = ExitStack()

    async def run(self) -> Outcome:
        """Return how the attempt ended. Without an outcome of its own, the process is gone then."""
        news = asyncio.ensure_future(self._tell_news())
        self._process.busy = True
        try:
            claim = wire.claim_to_json(claim_for_subprocess(self._held))
            self._process.say({"claim": claim, "arrived_s": self._held.arrived_s})
            self._held.on_end_by(self._tell_end)
            self._held.on_cancel(self._cancel)
            while self._outcome is None and (message := await self._process.hear()) is not None:
                self._take(message)
        finally:
            news.cancel()
            self._lending.close()
            for asked in self._asked:
                asked.cancel()
            if self._killing is not None:
                self._killing.cancel()
        if self._outcome is not None:
            self._process.busy = False
            return self._outcome
        code = await self._process.end()
        return Stopped() if self._held.cancelled.is_set() else Failed(self._how_it_died(code))

    def _how_it_died(self, code: int) -> str:
        how = f"the handler's process {how_it_ended(code)}"
        if code >= 0:
            how += " before the handler returned"
        lost = self._held.claim.lost_leases
        if not lost:
            return how
        workers = "worker was" if lost == 1 else "workers were"
        return (
            f"{how}; it ran in a separate process because {lost} {workers} lost while running "
            "this task"
        )

    def _take(self, message: dict[str, Any]) -> None:
        if "outcome" in message:
            self._outcome = wire.outcome_from_json(message["outcome"])
        elif "charges" in message:
            self._held.spending.adopt(Charges(**message["charges"]))
            self._services.leases.reported(self._held)
        elif message.get("lend"):
            self._lending.enter_context(self._services.lend_slot(self._held, process=True))
        elif "lend" in message:
            self._lending.close()
        elif "report" in message:
            checkpoint, progress = message["report"]
            self._held.report(checkpoint=wire.bytes_from_json(checkpoint), progress=progress)
            self._services.leases.reported(self._held)
        else:
            asked = asyncio.ensure_future(self._answer(message["ask"], message["what"]))
            self._asked.add(asked)
            asked.add_done_callback(self._asked.discard)

    async def _answer(self, number: int, what: list[Any]) -> None:
        try:
            self._process.say({"answer": number, "value": await self._do(*what)})
        except CoordError as error:
            self._process.say({"answer": number, "error": wire.error_to_json(error)})

    def _do(self, what: str, *arguments: Any) -> Awaitable[Any]:
        acts: dict[str, Callable[..., Awaitable[Any]]] = {
            "confirm": lambda: self._services.leases.confirm(self._held),
            "get": self._get,
            "compare_and_set": self._compare_and_set,
            "delete": self._services.kv.delete,
            "write": self._write,
            "read": self._read,
            "take": self._take_limit,
            "give_back": self._give_limit_back,
            "emit": self._emit,
            "suspend": self._suspend,
            "results": self._results,
            "credential": self._credential,
        }
        return acts[what](*arguments)

    async def _get(self, key: str) -> list[Any] | None:
        found = await self._services.kv.get(key)
        return None if found is None else [wire.bytes_to_json(found.value), found.mod_revision]

    async def _compare_and_set(self, key: str, expected: int, value: str) -> bool:
        data = wire.bytes_from_json(value) or b""
        return await self._services.kv.compare_and_set(key, expected, data)

    async def _write(self, items: list[dict[str, Any]]) -> list[Any]:
        writes = [wire.write_from_json(one) for one in items]
        results = await self._services.journal.write(self._held.claim, writes)
        return [wire.written_to_json(one) for one in results]

    async def _read(self, after: int, limit: int, omit: bool) -> list[dict[str, Any] | None]:
        journal, claim = self._services.journal, self._held.claim
        page = await journal.read(
            claim.task_id,
            fencing_token=claim.fencing_token,
            after=after,
            limit=limit,
            omit_outcomes=omit,
        )
        return [wire.entry_to_json(entry) for entry in page]

    async def _take_limit(self, name: str, cost: int, use: int, wait_ms: int) -> bool:
        limits = self._services.limits
        return await limits.take(self._held.claim, name, cost, use=use, wait_ms=wait_ms)

    async def _give_limit_back(
        self, name: str, use: int, succeeded: bool | None, charge: int | None
    ) -> None:
        limits = self._services.limits
        await limits.give_back(self._held.claim, name, use=use, succeeded=succeeded, charge=charge)

    async def _suspend(self, *request: Any) -> dict[str, Any] | None:
        entry = await suspend(self._held, self._services.waits, Suspension(*request))
        return wire.entry_to_json(entry)

    async def _results(self, workflow_id: str, node: str, first: int, limit: int) -> list[Any]:
        flows, claim = self._services.flows, self._held.claim
        return wire.results_to_json(
            await flows.results(workflow_id, node, first=first, limit=limit, task=claim)
        )

    async def _credential(self, roles: list[str]) -> str:
        return (await self._services.auth.create_task_token(self._held.claim, roles=roles)).text

    async def _emit(self, chunks: list[tuple[int, str, int]]) -> None:
        for number, data, form in chunks:
            chunk = Encoded(wire.bytes_from_json(data) or b"", form)
            self._services.output.emit(self._held.claim, chunk, number=number)

    async def _tell_news(self) -> None:
        """Tell the process what its context shows of the worker: the lease, and whether the worker
        drains."""
        period_s = self._held.claim.lease_ttl_ms / 1_000 / _NEWS_PER_LEASE
        told: dict[str, Any] = {}
        while True:
            news = {"lease_start": self._held.lease_start, "draining": self._services.draining()}
            if news != told:
                told = news
                self._process.say(news)
                self._process.leases.send(self._held)
            await asyncio.sleep(period_s)

    def _tell_end(self) -> None:
        if self._process.busy:
            self._process.say({"ends_at": self._held.ends_at, "why": self._held.ends_why})

    def _cancel(self) -> None:
        if not self._process.busy:
            return
        news = {"cancel": self._held.cancel_reason, "detail": self._held.cancel_detail}
        self._process.say(news)
        loop = asyncio.get_running_loop()
        self._killing = loop.call_later(self._kill_after_s, self._process.kill)
