"""One attempt of a recorded run with local code, against services that discard what they get."""

from __future__ import annotations

import asyncio
import contextvars
import functools
from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import Any, Final

from agentnode.base.held import CancelReason, HeldTask, SourceCheck
from agentnode.base.outcome import Failed, Outcome, Stopped, Unhandled
from agentnode.base.ports import ClaimedTask, JournalEntry, JournalResult, JournalWrite
from agentnode.base.services import ContextServices
from agentnode.base.task_warnings import TaskWarnings
from agentnode.handler.nondeterminism.scan import findings_in
from agentnode.handler.registry import Handler
from agentnode.replay.choosing import rule_set, shows_strict_rules
from agentnode.replay.execution.escaping import Raised
from agentnode.replay.journal.call import Call
from agentnode.replay.journal.exceptions import chain_of
from agentnode.replay.journal.inputs.capture import input_of
from agentnode.replay.strict.dry_run import DryRun
from agentnode.runners.in_process import check_input, run_handler
from agentnode.sdk.local import local_services
from coord.client import Client, Credentials
from coord.client.runs.recordings import Recording, RecordingError
from coord.client.transport.errors import ClientClosedError
from coord.client.transport.read_only import on_refused_write
from coord.common import clock

_EVER_MS: Final = 366 * 86_400_000
_WRITES: Final = "the handler writes to the cluster outside a step, which a replay refuses"
_NO_BAGGAGE: Final = "(replayed without baggage, which readers and the run history do not get)"
_READS: Final = "the handler uses ctx.client outside a step, and a file has no cluster"


@dataclass(slots=True)
class Attempt:
    """How far an attempt got. It has no `outcome` if only its input was read. An `obstacle` says
    why it may have gone differently on a worker."""

    run: DryRun
    outcome: Outcome | None = None
    obstacle: str = ""


class _Journal:
    """The handover has every entry, and the notes of a replay are not kept."""

    async def write(self, task: ClaimedTask, items: Sequence[JournalWrite]) -> list[JournalResult]:
        return [JournalResult(None, None)] * len(items)

    async def read(self, task_id: str, **options: Any) -> list[JournalEntry]:
        return []


class _Raised(Raised):
    """Notes whether the handler has ended with a closed client's error, even a wrapped one."""

    is_of_closed_client = False

    def clear(self) -> None:
        if self.escaped is not None:
            chain = chain_of(self.escaped)
            self.is_of_closed_client = any(isinstance(one, ClientClosedError) for one in chain)
        super().clear()


class _NoWarnings(TaskWarnings):
    def warn(self, held: HeldTask, subject: str, text: str) -> None:
        """Leave warnings to the workers."""


@functools.cache
def _closed_client() -> Client:
    """Return a `ctx.client` that the handler can pass around, but that never connects."""
    client = Client("127.0.0.1:1", credentials=Credentials(""))
    client._core.closed = True
    return client


async def attempt(
    handler: Handler,
    recording: Recording,
    client: Client | None,
    *,
    previews: bool,
    timeout_s: float | None = None,
) -> Attempt:
    """Replay a run. See `DryRun` for `previews`. Raises RecordingError for a damaged journal."""
    held = HeldTask(recording.claim._replace(lease_ttl_ms=_EVER_MS), lease_start=clock.now_s())
    held.source_check = SourceCheck.MARKED_RUNS if previews else None
    services = local_services(asyncio.get_running_loop(), lambda: client or _closed_client())
    services = replace(services, journal=_Journal(), warnings=_NoWarnings())
    # The run's background work inherits this context, and tolerates that its writes are refused.
    context = contextvars.copy_context()
    context.run(on_refused_write.set, lambda: None)
    made = Attempt(context.run(_new_run, handler, held, services, recording, previews))
    made.run.raised = raised = _Raised(held, made.run.journal)
    if not previews and any(one.input for one in recording.journal):
        made.run.describe = functools.partial(_input_of, handler)
    task = asyncio.create_task(_run(handler, made, previews))
    try:
        await asyncio.wait({task}, timeout=timeout_s)
    finally:
        if not task.done():
            made.obstacle = f"the replay did not end within {timeout_s or 0:g} s"
            held.cancel(CancelReason.TIMEOUT)
            made.run.halt()
            task.cancel()
        held.drop_callbacks()
    if task.done():
        made.outcome = Stopped() if task.cancelled() else task.result()
    if client is None and isinstance(made.outcome, Failed) and raised.is_of_closed_client:
        made.obstacle = _READS
    if recording.lacks_baggage and handler.middleware:
        _blame_baggage(made)
    return made


def _new_run(
    handler: Handler,
    held: HeldTask,
    services: ContextServices,
    recording: Recording,
    previews: bool,
) -> DryRun:
    recorded = shows_strict_rules(recording.claim)
    rules = rule_set(handler.source, handler.function, recorded)
    return DryRun(held, services, rules, recording, previews)


def _blame_baggage(made: Attempt) -> None:
    """Middleware may insist on baggage. Steps should not depend on it, so parking still counts."""
    outcome = made.outcome
    if isinstance(outcome, Failed) and not (made.run.made or made.obstacle):
        error = outcome.error.partition("\n")[0]
        made.obstacle = f"the code raises {error} {_NO_BAGGAGE}"
    elif isinstance(outcome, Unhandled) and outcome.changed:
        made.outcome = Unhandled(f"{outcome.reason} {_NO_BAGGAGE}", cause=outcome.cause)


async def _run(handler: Handler, made: Attempt, previews: bool) -> Outcome | None:
    def refused() -> None:
        if run.is_recording:  # otherwise the handler is being unwound
            made.obstacle = _WRITES

    run, outcome = made.run, None
    on_refused_write.set(refused)
    try:
        await run.load(durable_output=handler.durable_output)
        # Without recorded calls, the handler may do all its work outside steps.
        is_new = previews and not run.has_records
        run.permanent = handler.permanent
        run.only_logs_attempt = findings_in(handler).only_logs_attempt
        outcome = await (check_input if is_new else run_handler)(handler, run)
    except Exception as error:  # those of the handler become outcomes
        run.damage = error
    if run.damage is not None:
        raise damaged(run.damage)
    return outcome


def _input_of(handler: Handler, call: Call) -> Any:
    try:
        return input_of(call, handler.record_inputs)
    except Exception:  # a worker would record no input either
        return None


def damaged(error: Exception) -> RecordingError:
    """Return the error for a journal that no worker can have written."""
    return RecordingError(f"its journal is damaged ({error!r:.200}). Export the run again")
