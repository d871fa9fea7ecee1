"""The entry point of a handler process (see `agentnode.runners.process_pool`). It loads the
handlers, and runs the tasks that the worker sends.

    python -m agentnode.runners.process_main FD LEASE_FD MODULE[:NAME] LOG_FORMAT LOG_LEVEL

The context of the handler works as in a worker. For what needs the cluster, it asks the worker over
the socket FD. LEASE_FD is its `LeaseFeed`. Standard input brings the credentials of the worker. The
process ends when the worker ends.
"""

from __future__ import annotations

import asyncio
import contextlib
import functools
import json
import os
import socket
import sys
from collections.abc import Callable, Sequence
from dataclasses import asdict, dataclass
from typing import Any

from agentnode.base import identity, logs
from agentnode.base.held import CancelReason, HeldTask, Loss, SourceCheck
from agentnode.base.lending import Lender
from agentnode.base.outcome import Done, Failed, Outcome, describe, give_up_locks
from agentnode.base.ports import ClaimedTask, JournalEntry, JournalResult, JournalWrite, NewToken
from agentnode.base.process_groups import own_groups
from agentnode.base.task_warnings import TaskWarnings
from agentnode.base.tracing import continued, start_export
from agentnode.base.version import running_as
from agentnode.base.work.loops import tracking_work
from agentnode.errors import LoadError
from agentnode.handler.context import ContextServices
from agentnode.handler.registry import Registry
from agentnode.handler.workflow_input import Page
from agentnode.runners import process_protocol as wire
from agentnode.runners.forks import default_signals_in_forks
from agentnode.runners.in_process import RegistryRunner, in_task
from agentnode.runners.lease_feed import LeaseFeed
from agentnode.runners.loading import load_registry
from agentnode.runners.loop import guarded, new_loop
from agentnode.runners.process_client import MAX_LINE_BYTES, PULSE_S
from agentnode.runners.quarantine import is_suspect
from agentnode.runners.standard_logs import show_standard_logs
from coord.client import Client
from coord.client.tasks.emitting import Emitter
from coord.common.processes.file_limit import inherit_file_limit
from coord.common.tracing.export import flush
from coord.pb.output_pb2 import EmitItem
from coord.pb.task_pb2 import ItemResult

_EXIT_ORPHANED = 70
_FLUSH_S = 5.0
_SPANS_S = 0.5


@dataclass(frozen=True, slots=True)
class _KeyValue:
    value: bytes


class _Worker:
    """The worker as the context of a handler needs it: its journal, its key-value store, its
    limits, its heartbeats and its way for output."""

    def __init__(self, writer: asyncio.StreamWriter, held: HeldTask) -> None:
        self.draining = False
        self._writer = writer
        self._task = held
        self._answers: dict[int, asyncio.Future[Any]] = {}
        self._last_number = 0
        self._held = {held.key}  # nothing once the attempt has ended
        self._spending = held.spending
        self._activity = held.activity.has_locks, False, ""  # as the worker knows it
        self._output = Emitter(lambda: self._held, self._send_output)
        self._output.leader(1)  # the worker takes output at any time

    async def get(self, key: str) -> _KeyValue | None:
        found = await self._ask("get", key)
        if found is None:
            return None
        return _KeyValue(wire.bytes_from_json(found) or b"")

    async def delete(self, key: str) -> None:
        await self._ask("delete", key)

    async def write(self, task: ClaimedTask, items: Sequence[JournalWrite]) -> list[JournalResult]:
        results = await self._ask("write", [wire.write_to_json(one) for one in items])
        return [wire.written_from_json(one) for one in results]

    async def read(
        self, task_id: str, *, fencing_token: int, after: int, limit: int, omit_outcomes: bool
    ) -> list[JournalEntry]:
        return wire.entries_from_json(await self._ask("read", after, limit, omit_outcomes))

    async def take(
        self,
        task: ClaimedTask,
        name: str,
        cost: int = 1,
        *,
        use: int,
        wait_ms: int,
        for_request: bool = False,
        itemized: bool = False,
        expected_cost: int = 0,
    ) -> bool:
        options = for_request, itemized, expected_cost
        return bool(await self._ask("take", name, cost, use, wait_ms, *options))

    async def give_back(
        self, task: ClaimedTask, name: str, *, use: int, succeeded: bool | None, charge: int | None
    ) -> None:
        await self._ask("give_back", name, use, succeeded, charge)

    async def suspend(
        self,
        task: ClaimedTask,
        key: str,
        signals: Sequence[str],
        *,
        wait_ms: int | None,
        keep_concurrency: bool,
        journal_length: int | None,
    ) -> JournalEntry | None:
        await self._output.flush(self._held, _FLUSH_S)
        request = key, list(signals), wait_ms, keep_concurrency, journal_length
        entry = await self._ask("suspend", *request)
        return wire.entry_from_json(entry)

    async def results(
        self, workflow_id: str, node: str, *, first: int, limit: int, task: ClaimedTask
    ) -> Page:
        return wire.results_from_json(await self._ask("results", workflow_id, node, first, limit))

    async def create_task_token(self, task: ClaimedTask, *, roles: Sequence[str]) -> NewToken:
        return NewToken(await self._ask("credential", list(roles)))

    def emit(self, task: ClaimedTask, chunk: Any, *, number: int = 0) -> None:
        self._output.emit((task.task_id, task.fencing_token), chunk, number)

    async def finish(self, held: HeldTask, outcome: Outcome) -> None:
        """Hand over the outcome. The worker hears nothing more of this attempt, even if the handler
        has left threads behind."""
        await self._output.flush(self._held, _FLUSH_S)
        self.say({"outcome": wire.outcome_to_json(outcome)})
        self._held.clear()
        await self._output.close()
        with contextlib.suppress(OSError):
            await self._writer.drain()

    async def _send_output(self, items: Sequence[EmitItem], _: int) -> list[ItemResult]:
        chunks = [chunk for item in items for chunk in item.chunks]
        await self._ask("emit", [(c.number, wire.bytes_to_json(c.data), c.format) for c in chunks])
        return [ItemResult() for _ in items]

    def reported(self, held: HeldTask) -> None:
        self._send_charges()
        activity = held.activity.has_locks, held.activity.is_stopping, held.activity.stop_error
        if activity != self._activity:
            self._activity = activity
            self.say({"activity": activity})
        report = held.pending()
        held.confirm(report)
        if report.checkpoint is not None or report.progress_permille is not None:
            checkpoint = wire.bytes_to_json(report.checkpoint)
            self.say({"report": [checkpoint, report.progress_permille]})

    async def confirm(self, held: HeldTask) -> bool:
        self.reported(held)
        return bool(await self._ask("confirm"))

    def receive(self, message: dict[str, Any]) -> None:
        """Handle a message from the worker."""
        held = self._task
        if "answer" in message:
            self.answered(message)
        elif "ends_at" in message:
            held.end_by(message["ends_at"], message["why"])
        elif "paused" in message:
            held.is_paused = message["paused"]
        elif "cancel" in message:
            held.cancel(CancelReason(message["cancel"]), message["detail"], Loss(message["loss"]))
        else:
            held.lease_start = message["lease_start"]
            self.draining = message["draining"]

    def answered(self, message: dict[str, Any]) -> None:
        waiting = self._answers.pop(message["answer"], None)
        if waiting is None or waiting.done():
            return
        if "error" in message:
            waiting.set_exception(wire.error_from_json(message["error"]))
        else:
            waiting.set_result(message["value"])

    def say(self, message: dict[str, Any]) -> None:
        self._send_charges()  # first, because the worker adds them to what follows
        self._send(message)

    def _send_charges(self) -> None:
        while self._spending.is_unreported:
            self._spending.reported = self._spending.version
            self._spending.acknowledge(own := self._spending.own())
            self._send({"charges": asdict(own)})

    def _send(self, message: dict[str, Any]) -> None:
        if self._held:
            message = {"token": self._task.claim.fencing_token, **message}
            self._writer.write(json.dumps(message).encode() + b"\n")

    async def _ask(self, *what: Any) -> Any:
        if not self._held:
            raise RuntimeError("the attempt has ended")
        self._last_number = number = self._last_number + 1
        answer = self._answers[number] = asyncio.get_running_loop().create_future()
        self.say({"ask": number, "what": what})
        return await answer


@functools.cache
def _client() -> Client:
    """Return the client behind `ctx.client`. It has the worker's endpoints and credentials, and
    lives as long as this process."""
    return Client()


_warnings = TaskWarnings()  # shared by the tasks of this process


async def _attempt(held: HeldTask, worker: _Worker, registry: Registry | LoadError) -> Outcome:
    if isinstance(registry, LoadError):
        return Failed(f"the handler's process could not load it: {registry}")
    services = ContextServices(
        auth=worker,
        journal=worker,
        kv=worker,
        limits=worker,
        output=worker,
        waits=worker,
        leases=worker,
        flows=worker,
        loop=asyncio.get_running_loop(),
        draining=lambda: worker.draining,
        client=_client,
        warnings=_warnings,
        lend_slot=Lender(asyncio.get_running_loop(), lambda _, on: worker.say({"lend": on})).lent,
    )
    with running_as(registry.app_version):
        return await in_task(RegistryRunner(registry).run(held, services))


async def _run(held: HeldTask, worker: _Worker, registry: Registry | LoadError) -> None:
    """Run one attempt, from the claim to the outcome."""
    try:
        with continued(held):
            outcome = await _attempt(held, worker, registry)
    except Exception as error:
        outcome = Failed(f"the attempt could not be run: {describe(error)}")
    if held.span is not None:  # another suspect may crash the process at any time
        await asyncio.to_thread(flush, _SPANS_S if is_suspect(held.claim) else 0)
    await worker.finish(held, outcome)
    if isinstance(outcome, Done) and outcome.locks:  # the worker commits meanwhile
        loop = asyncio.get_running_loop()
        loop.call_later(held.claim.lease_ttl_ms / 1_000, give_up_locks, outcome.locks)


def _pulse(writer: asyncio.StreamWriter) -> None:
    writer.write(b"{}\n")
    asyncio.get_running_loop().call_later(PULSE_S, _pulse, writer)


async def serve(fd: int, lease_fd: int, registry: Registry | LoadError) -> None:
    """Run attempts until the worker is gone."""
    link = socket.socket(fileno=fd)
    link.set_inheritable(False)
    link.sendall(b"{}\n")  # the first pulse, before any handler can block the event loop
    reader, writer = await asyncio.open_connection(sock=link, limit=MAX_LINE_BYTES)
    leases = LeaseFeed(socket.socket(fileno=lease_fd))
    asyncio.get_running_loop().add_reader(leases.end, leases.drain)
    _pulse(writer)
    workers: dict[int, _Worker] = {}
    with guarded(), default_signals_in_forks(), tracking_work():
        async with asyncio.TaskGroup() as attempts:
            while message := await _next_message(reader):
                token = message["token"]
                if "claim" in message:
                    held = _held_task(message, leases)
                    workers[token] = _Worker(writer, held)
                    attempt = attempts.create_task(_run(held, workers[token], registry))
                    attempt.add_done_callback(functools.partial(workers.pop, token))
                elif token in workers:
                    workers[token].receive(message)
            os._exit(_EXIT_ORPHANED)  # no worker is left to commit what the handlers produce


async def _next_message(reader: asyncio.StreamReader) -> dict[str, Any] | None:
    try:
        return dict(json.loads(await reader.readline()))
    except OSError, ValueError:
        return None


def _held_task(message: dict[str, Any], leases: LeaseFeed) -> HeldTask:
    claim = wire.claim_from_json(message["claim"])
    held = HeldTask(claim, lease_start=asyncio.get_running_loop().time())
    held.arrived_s = message["arrived_s"]
    held.activity.limit_s = message["stop_limit_s"]
    if check := message.get("source_check"):
        held.source_check = SourceCheck(check)
    held.catch_up = leases.drain
    leases.update(held)
    return held


def main(load: Callable[[str], Registry] = load_registry) -> None:
    fd, lease_fd, reference, log_format, log_level = sys.argv[1:]
    logs.configure(log_format, log_level)
    os.set_inheritable(own_groups().fd, False)
    inherit_file_limit()
    identity.receive()  # before the handlers are loaded, which may make clients
    registry: Registry | LoadError
    try:
        registry = load(reference)
    except LoadError as error:
        registry = error
    else:
        show_standard_logs(registry)
    identity.release_keys()  # the application may have loaded them from an environment file
    start_export(quiet=True)  # the worker has reported any problem
    with asyncio.Runner(loop_factory=new_loop) as runner:
        runner.run(serve(int(fd), int(lease_fd), registry))


if __name__ == "__main__":
    main()
