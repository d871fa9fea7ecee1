"""Handlers in separate processes: those of suspects, and those that ask for it.

A suspect is a task that may have crashed its earlier workers. It runs in the small pool of
`agentnode.runners.quarantine`, where a crash does not affect the worker. The task that crashes a
process alone fails, with an error that says how the process ended.

A handler that computes asks for a process (`@agent.task(process=True)`), so that it shares its
interpreter with nobody. Its process stays, and runs the next such task.

The worker keeps the leases in both cases.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import ExitStack
from typing import Any, Final, NamedTuple

from agentnode.base.held import HeldTask
from agentnode.base.outcome import Done, Failed, Outcome, Restarted, Stopped, Suspended, Unhandled
from agentnode.base.ports import Charges, CoordError, unconfined
from agentnode.base.tracing import claim_for_subprocess
from agentnode.handler.context import ContextServices
from agentnode.handler.registry import Registry
from agentnode.replay.execution.waits import Suspension, suspend
from agentnode.runners import process_protocol as wire
from agentnode.runners import sentinels
from agentnode.runners.in_process import RegistryRunner
from agentnode.runners.process_client import HandlerProcess
from agentnode.runners.quarantine import Quarantine, is_suspect
from coord.client.tasks.emitted import Encoded

_NEWS_PER_LEASE: Final = 10
_QUARANTINE_IDLE_S: Final = 30.0
_REGROUP_MS: Final = 100
_STOP_POLL_S: Final = 0.5


class Crash(NamedTuple):
    how: str
    group_size: int  # the number of attempts in the process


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
        self._quarantine = Quarantine(
            lambda: HandlerProcess(reference, folder, idle_s=_QUARANTINE_IDLE_S)
        )

    async def run(self, held: HeldTask, services: ContextServices) -> Outcome:
        handler = self.handler_of(held)
        if handler is not None and handler.process:
            return await self._run_in_own_process(held, services)
        if handler is not None and is_suspect(held.claim):
            return await self._run_suspect(held, services)
        return await super().run(held, services)

    async def _run_in_own_process(self, held: HeldTask, services: ContextServices) -> Outcome:
        self._idle = [one for one in self._idle if not one.has_ended]
        process = self._idle.pop() if self._idle else HandlerProcess(self._reference, self._folder)
        ending = await run_apart(held, services, process, self._kill_after_s)
        if isinstance(ending, Crash):
            return Failed(f"the handler's process {ending.how}")
        self._idle.append(process)
        return ending

    async def _run_suspect(self, held: HeldTask, services: ContextServices) -> Outcome:
        task_id, lost = held.claim.task_id, held.claim.lost_leases
        process = self._quarantine.place(task_id)
        if process is None:
            # Waiting here would occupy a slot, and count against the attempt's timeout.
            why = "it must run in isolation, and the worker's isolation processes are busy"
            return Unhandled(why, delay_ms=self._quarantine.retry_delay_ms())
        ending = await run_apart(held, services, process, self._kill_after_s)
        if not isinstance(ending, Crash):
            if isinstance(ending, Done | Restarted | Suspended):
                self._quarantine.survived(task_id)
            return ending
        self._quarantine.crashed(task_id, ending.group_size)
        if ending.group_size > 1:
            why = f"the process that it shared with other isolated tasks {ending.how}"
            return Unhandled(why, delay_ms=_REGROUP_MS)
        workers = "worker was" if lost == 1 else "workers were"
        return Failed(
            f"the handler's process {ending.how}; it ran in a separate process because {lost} "
            f"{workers} lost while running this task"
        )


async def run_apart(
    held: HeldTask, services: ContextServices, process: HandlerProcess, kill_after_s: float
) -> Outcome | Crash:
    """Run one attempt in another process, and return how it ended."""
    return await _Apart(held, services, process, kill_after_s).run()


class _Apart:
    """One attempt in another process."""

    def __init__(
        self,
        held: HeldTask,
        services: ContextServices,
        process: HandlerProcess,
        kill_after_s: float,
    ) -> None:
        self.held = held
        self.is_stuck = False
        self._services = services
        self._process = process
        self._kill_after_s = kill_after_s
        self._ending: asyncio.Future[Outcome | Crash] = asyncio.Future()
        self._asked: set[asyncio.Future[None]] = set()
        self._killing: asyncio.Task[None] | None = None
        self._lending = ExitStack()

    async def run(self) -> Outcome | Crash:
        """Return how the attempt ended."""
        self.held.unsignalled = sentinels.watch(apart=True)
        claim = wire.claim_to_json(claim_for_subprocess(self.held))
        news = asyncio.ensure_future(self._tell_news())
        self._process.add(self)
        try:
            self._say(
                {
                    "claim": claim,
                    "arrived_s": self.held.arrived_s,
                    "stop_limit_s": self.held.activity.limit_s,
                    "source_check": self.held.source_check,
                }
            )
            self.held.on_end_by(self._tell_end)
            self.held.on_pause = lambda: self._say({"paused": self.held.is_paused})
            if self.held.is_paused:
                self.held.on_pause()
            self.held.on_cancel(self._cancel)
            return await self._ending
        except asyncio.CancelledError:
            self._give_up()
            raise
        finally:
            news.cancel()
            self._lending.close()
            for asked in self._asked:
                asked.cancel()
            if self._killing is not None:
                self._killing.cancel()

    def crashed(self, how: str, group_size: int) -> None:
        """Handle the end of the process."""
        if not self._ending.done():
            is_cancelled = self.held.cancelled.is_set()
            self._ending.set_result(Stopped() if is_cancelled else Crash(how, group_size))

    def take(self, message: dict[str, Any]) -> None:
        """Handle a message from the process."""
        if self._ending.done():
            return
        if "outcome" in message:
            self._ending.set_result(wire.outcome_from_json(message["outcome"]))
            self._process.remove(self)
        elif "charges" in message:
            self.held.spending.adopt(Charges(**message["charges"]))
            self._services.leases.reported(self.held)
        elif message.get("lend"):
            is_alone = self._process.load == 1
            self._lending.enter_context(self._services.lend_slot(self.held, process=is_alone))
        elif "lend" in message:
            self._lending.close()
        elif "activity" in message:
            activity = self.held.activity
            activity.has_locks, activity.is_stopping, activity.stop_error = message["activity"]
        elif "report" in message:
            checkpoint, progress = message["report"]
            self.held.report(checkpoint=wire.bytes_from_json(checkpoint), progress=progress)
            self._services.leases.reported(self.held)
        else:
            asked = asyncio.ensure_future(self._answer(message["ask"], message["what"]))
            self._asked.add(asked)
            asked.add_done_callback(self._asked.discard)

    async def _answer(self, number: int, what: list[Any]) -> None:
        try:
            self._say({"answer": number, "value": await self._do(*what)})
        except CoordError as error:
            self._say({"answer": number, "error": wire.error_to_json(error)})

    def _do(self, what: str, *arguments: Any) -> Awaitable[Any]:
        acts: dict[str, Callable[..., Awaitable[Any]]] = {
            "confirm": lambda: self._services.leases.confirm(self.held),
            "get": self._get,
            "delete": self._delete,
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

    async def _get(self, key: str) -> str | None:
        with unconfined():
            found = await self._services.kv.get(key)
        return None if found is None else wire.bytes_to_json(found.value)

    async def _delete(self, key: str) -> object:
        with unconfined():
            return await self._services.kv.delete(key)

    async def _write(self, items: list[dict[str, Any]]) -> list[Any]:
        writes = [wire.write_from_json(one) for one in items]
        results = await self._services.journal.write(self.held.claim, writes)
        return [wire.written_to_json(one) for one in results]

    async def _read(self, after: int, limit: int, omit: bool) -> list[dict[str, Any] | None]:
        journal, claim = self._services.journal, self.held.claim
        page = await journal.read(
            claim.task_id,
            fencing_token=claim.fencing_token,
            after=after,
            limit=limit,
            omit_outcomes=omit,
        )
        return [wire.entry_to_json(entry) for entry in page]

    async def _take_limit(
        self,
        name: str,
        cost: int,
        use: int,
        wait_ms: int,
        for_request: bool,
        itemized: bool,
        expected_cost: int,
    ) -> bool:
        limits = self._services.limits
        return await limits.take(
            self.held.claim,
            name,
            cost,
            use=use,
            wait_ms=wait_ms,
            for_request=for_request,
            itemized=itemized,
            expected_cost=expected_cost,
        )

    async def _give_limit_back(
        self, name: str, use: int, succeeded: bool | None, charge: int | None
    ) -> None:
        limits = self._services.limits
        await limits.give_back(self.held.claim, name, use=use, succeeded=succeeded, charge=charge)

    async def _suspend(self, *request: Any) -> dict[str, Any] | None:
        entry = await suspend(self.held, self._services.waits, Suspension(*request))
        return wire.entry_to_json(entry)

    async def _results(self, workflow_id: str, node: str, first: int, limit: int) -> list[Any]:
        flows, claim = self._services.flows, self.held.claim
        return wire.results_to_json(
            await flows.results(workflow_id, node, first=first, limit=limit, task=claim)
        )

    async def _credential(self, roles: list[str]) -> str:
        return (await self._services.auth.create_task_token(self.held.claim, roles=roles)).text

    async def _emit(self, chunks: list[tuple[int, str, int]]) -> None:
        for number, data, form in chunks:
            chunk = Encoded(wire.bytes_from_json(data) or b"", form)
            self._services.output.emit(self.held.claim, chunk, number=number)

    async def _tell_news(self) -> None:
        """Tell the process what its context shows of the worker: the lease, and whether the worker
        drains."""
        period_s = self.held.claim.lease_ttl_ms / 1_000 / _NEWS_PER_LEASE
        told: dict[str, Any] = {}
        while True:
            news = {"lease_start": self.held.lease_start, "draining": self._services.draining()}
            if news != told:
                told = news
                self._say(news)
                self._process.renewed(self.held)
            await asyncio.sleep(period_s)

    def _tell_end(self) -> None:
        self._say({"ends_at": self.held.ends_at, "why": self.held.ends_why})

    def _cancel(self) -> None:
        if self._ending.done():
            return
        held = self.held
        self._say({"cancel": held.cancel_reason, "detail": held.cancel_detail, "loss": held.loss})
        self._killing = asyncio.create_task(self._kill_after_grace())

    async def _kill_after_grace(self) -> None:
        """Spare a handler that has ended and only waits for its work. Also wait for a command under
        a lock that the kill would leave behind. The worker abandons both at its stop timeout."""
        await asyncio.sleep(self._kill_after_s)
        activity, since_s = self.held.activity, self.held.arrived_s
        while not activity.is_abandoned and (  # noqa: ASYNC110 - none of these has an event
            activity.is_stopping
            or (activity.has_locks and await self._process.has_detached_child(since_s))
        ):
            await asyncio.sleep(_STOP_POLL_S)
        self._give_up()

    def _give_up(self) -> None:
        self.is_stuck = True
        self._process.kill_if_stuck()

    def _say(self, message: dict[str, Any]) -> None:
        self._process.say(self.held, message)
