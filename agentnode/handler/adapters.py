"""What the framework adapters need of a run beyond its context. This is not public API."""

from __future__ import annotations

import asyncio
import inspect
import json
import os
from collections.abc import Awaitable, Callable, Collection, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from itertools import islice
from typing import Any, NoReturn

from agentnode.base.masking import masked
from agentnode.base.ports import JournalState, JournalWrite
from agentnode.base.scripts import current_module as current_module  # noqa: PLC0414
from agentnode.base.services import Observation
from agentnode.base.work.activity import current_work
from agentnode.base.work.commands import Command
from agentnode.base.work.loops import tracked_call as tracked_call  # noqa: PLC0414
from agentnode.errors import PermanentError
from agentnode.handler.base_context import BaseContext
from agentnode.handler.nondeterminism.mutations import outer_changes
from agentnode.handler.nondeterminism.names import Function
from agentnode.handler.requests import record_model_call as record_model_call  # noqa: PLC0414
from agentnode.handler.workspaces import FileSnapshot, adopt_files
from agentnode.interpreter.references import held_elsewhere as held_elsewhere  # noqa: PLC0414
from agentnode.interpreter.source import definition_of
from agentnode.replay.calls.observed import EndCall as EndCall  # noqa: PLC0414
from agentnode.replay.calls.observed import begin_observed
from agentnode.replay.execution.scope import Scope
from agentnode.replay.execution.scope import current_step as current_step  # noqa: PLC0414
from agentnode.replay.journal.call import Kind
from agentnode.replay.journal.history import aside_key
from agentnode.replay.journal.inputs.capture import Describe as Describe  # noqa: PLC0414
from agentnode.replay.journal.inputs.capture import with_input as with_input  # noqa: PLC0414
from agentnode.replay.journal.lease_paths import moved as moved  # noqa: PLC0414
from agentnode.replay.journal.lease_paths import portable as portable  # noqa: PLC0414
from agentnode.replay.strict.application import is_library
from agentnode.replay.strict.data import Reader, UnusableError
from agentnode.replay.strict.dry_run import DryRun
from agentnode.replay.strict.nodes import CurrentNode
from agentnode.replay.strict.nodes import Node as Node  # noqa: PLC0414
from agentnode.replay.strict.rules.matching import StrictRules
from agentnode.replay.strict.shared_objects import SharedObjects
from agentnode.replay.strict.spellings import as_recorded
from agentnode.replay.strict.state_changes import Snapshot as Snapshot  # noqa: PLC0414
from agentnode.replay.strict.state_changes import parts_of
from agentnode.workspace.blocks import Opened as Opened  # noqa: PLC0414
from agentnode.workspace.blocks import blocks_around
from agentnode.workspace.files import Files
from coord.client import Client
from coord.common.journal_keys import ASIDE_KEY, RESOLVED_KEY


def recorded_steps(ctx: BaseContext) -> Iterator[tuple[str, bytes]]:
    """Yield the key and outcome of each successful step in journal order, without replaying it."""
    for (kind, key), found in ctx._run.history.outcomes.items():
        if kind is Kind.STEP:
            yield key, found.entry.outcome


def only_calls_model(ctx: BaseContext) -> None:
    """Declare that the running step is a model call, for which no step in a workspace must wait."""
    if ctx._run.files is not None:
        ctx._run.files.calls_model(lambda: True)


def labels_of(ctx: BaseContext) -> Mapping[str, str]:
    """Return the task's labels. Unlike `ctx.labels`, this leaves its result cacheable."""
    return ctx._held.claim.labels


def records_inputs(ctx: BaseContext) -> bool:
    """Return whether this run records inputs."""
    return ctx._run.journal.inputs.is_enabled


def observe(ctx: BaseContext, name: str, describe: Describe) -> EndCall | None:
    """See `begin_observed`. Only for a run that `records_inputs`."""
    return begin_observed(ctx._run, name, describe)


def warn_once(ctx: BaseContext, subject: str, text: str) -> None:
    """See `Run.warn_once`."""
    ctx._run.warn_once(subject, text)


def warn_of_state(ctx: BaseContext, tool: Any, *, home: str) -> None:
    """Warn if the source of a tool or a node shows state that belongs in `home`. This is no error,
    because the variable may be a cache."""
    if not inspect.isfunction(tool) or is_library(str(tool.__module__), ""):
        return
    if (definition := definition_of(tool)) is not None:
        for name, line in outer_changes(function := Function(definition, tool)):
            text = (
                f"{function.file}:{line}: {tool.__name__!r} changes the variable {name!r}, which is"
                f" not recorded, so a resumed run can lose the change. Keep that data in {home},"
                " unless it is only a cache or a statistic"
            )
            warn_once(ctx, f"variable {name}", text)


def doubt(ctx: BaseContext, subject: str, text: str) -> None:
    """See `Run.doubt`."""
    ctx._run.doubt(subject, text)


def has_legacy_journal(ctx: BaseContext) -> bool:
    """See `Rules.has_legacy_journal`."""
    return ctx._run.has_legacy_journal


def _rules_of(ctx: BaseContext) -> StrictRules:
    assert isinstance(ctx._run.rules, StrictRules)
    return ctx._run.rules


def data_digest(ctx: BaseContext, value: object, recorded: Collection[object] = ()) -> str:
    """Return a digest of what replay counts as the data of a value. If another version of
    Python has computed one of the `recorded` digests for that data, return that one."""
    application, values = _rules_of(ctx).application, {"value": value}
    try:
        data = Reader(application).read(values)
        if application.has_respelled and recorded:
            data = as_recorded(data, values, application, recorded.__contains__)
    except UnusableError as error:
        return str(error)
    return data.digest


def snapshot_of(ctx: BaseContext, value: object, tools: dict[str, object]) -> Snapshot:
    """Return a snapshot of the same data. For `tools`, see `SharedObjects`."""
    application = _rules_of(ctx).application
    shared = SharedObjects(application, tools, ctx._run.branches, parts_of)
    return Snapshot(value, shared, application, is_trusted=not is_from_file(ctx))


def asides_about(ctx: BaseContext, subject: str) -> list[Any]:
    """Return what earlier executions have passed to `write_aside`, oldest first."""
    asides, start = ctx._run.history.asides, f"{ASIDE_KEY}{subject}: "
    return [json.loads(one.outcome) for key, one in asides.items() if key.startswith(start)]


def write_aside(ctx: BaseContext, subject: str, content: object) -> asyncio.Future[bool]:
    """Append JSON that is not a call's outcome to the journal. A failed write ends the attempt."""
    run, succeeded = ctx._run, asyncio.Future[bool]()

    def written(result: object) -> None:
        succeeded.set_result(not isinstance(result, Exception))
        if isinstance(result, Exception):
            with suppress(Exception):
                run.break_with(result)

    key = aside_key(subject, f"entry {run.journal.writes}", run.held.claim.fencing_token)
    item = JournalWrite(JournalState.STEP, key, json.dumps(content).encode())
    run.journal.submit([item], written)
    return succeeded


async def settled(ctx: BaseContext) -> None:
    """Return when the handler has reacted to every call that has ended."""
    await ctx._run.journal.drained()
    await ctx._run.order.drained()


def own_client(ctx: BaseContext) -> Client:
    """Return the worker's client, for writes outside a step that the adapter does not repeat."""
    return ctx._services.client()


def is_recording(ctx: BaseContext) -> bool:
    """See `Run.is_recording`."""
    return ctx._run.is_recording


def note_framework(ctx: BaseContext, *packages: str) -> None:
    """Declare that these packages await events only from their own tasks. A run that they
    cannot continue then parks immediately, rather than after several replays have waited."""
    ctx._run.branches.frameworks.update(packages)


def should_end_for_pause(ctx: BaseContext, step: Scope | None) -> bool:
    """Return whether a step that a framework can continue in another step should end now. That is
    pointless inside an outer step, which must finish."""
    if step is None or not ctx._held.is_paused:
        return False
    return step.outer is None or not step.outer.running


def resume_by_node(ctx: BaseContext, current_node: CurrentNode) -> None:
    """Declare that the running step resumes at a framework's checkpoint. The run then identifies
    the calls inside it by their node. For a legacy journal, see `distinct_steps`."""
    _rules_of(ctx).unbind_step(current_node)


@contextmanager
def distinct_steps(ctx: BaseContext) -> Iterator[None]:
    """Warn about equal calls without a key in a block that resumes at a framework's checkpoint.
    Only a legacy journal cannot tell them apart: see `resume_by_node`."""
    slots = ctx._run.history.slots
    before = len(slots)
    yield
    if not ctx._run.has_legacy_journal:
        return
    for address in list(islice(reversed(slots), len(slots) - before)):
        if not address.named and address.counts[-1] > 1:
            ctx._run.warn_once(
                "round",
                f"the graph called {address.identity.partition(':')[0]!r} again with equal"
                " arguments. After a crash, a later call may get the outcome of an earlier one:"
                " give each call its own key",
            )


def start_command(ctx: BaseContext, command: str | Sequence[str], **options: Any) -> Command:
    """Start a shell line or a list of words under the guard of `ctx.exec`, without a step. As in
    the frameworks' own backends, a timeout kills it without a grace period."""
    words = ["/bin/sh", "-c", command] if isinstance(command, str) else command
    return Command(ctx._held, [*map(os.fsdecode, words)], grace_s=0, **options)


def masked_output(ctx: BaseContext, text: str) -> str:
    """Return the output of `start_command` as a model may see it. See `Run.is_spared`."""
    return text if ctx._run.is_spared else masked(text)


def record_commands(key_of: Callable[[object], str | None]) -> None:
    """Make each `ctx.exec` directly in the running step an inner step, with a key for its data."""
    if (work := current_work.get()) is not None:
        work.command_key = key_of


def open_workspaces() -> list[Opened]:
    """Return the `ctx.workspace` blocks around the caller, innermost first."""
    return list(reversed(blocks_around.get()))


async def adopt(
    ctx: BaseContext, block: Opened, find: Callable[[], Awaitable[FileSnapshot | None]]
) -> str:
    """See `adopt_files`."""
    return await adopt_files(ctx._run, block, find)


def files_of(ctx: BaseContext) -> Files | None:
    """Return the files of a run that has opened a workspace on a worker."""
    return ctx._run.files if isinstance(ctx._run.files, Files) else None


def source_of(ctx: BaseContext) -> str:
    """Return a mark that changes with the handler's file and the agent's version."""
    return ctx._run.source


async def park(ctx: BaseContext, reason: str) -> NoReturn:
    """Park a run that the deployed code cannot continue, or fail it if it has no records."""
    await ctx._run.refuse(ctx._run.origin(), reason)


@contextmanager
def preconditions(ctx: BaseContext) -> Iterator[None]:
    """Let a PermanentError from this block end the task. A replay that fails before it has
    reached its records would otherwise park, as if its code had changed."""
    try:
        yield
    except PermanentError:
        if judge := (gate := _rules_of(ctx).gate).judge_of(""):
            for record in list(judge.unreached()):
                gate.read(judge, record)
        raise


def answer_for(ctx: BaseContext, is_own: Callable[[str], bool]) -> None:
    """Let the replay of a legacy journal leave out the recorded waits with these keys or signals,
    because the adapter holds each tool call to its decision itself."""
    ctx._run.rules.excuse_waits(is_own)


def ask_person(ctx: BaseContext, signal: str, outdated: Sequence[str] = ()) -> None:
    """Note that a person answers with this signal, so that waiting for it publishes an event. The
    cluster refuses the `outdated` signals during that wait."""
    ctx._run.waits.questions[signal] = outdated


def was_asked(ctx: BaseContext, signal: str) -> bool:
    """Return whether the handler has passed this signal to `ask_person`."""
    return signal in ctx._run.waits.questions


def is_first_question(ctx: BaseContext, name: str, question: str) -> bool:
    """Note that the signal `name` is offered for a question, and return whether it can mean no
    other. What a task has asked before a restart or a rewind is unknown."""
    run = ctx._run
    is_first = run.waits.first_questions.setdefault(name, question) == question
    decisions = [one for one in run.history.notes if one.stored_key.startswith(RESOLVED_KEY)]
    was_rewound = any(json.loads(one.outcome) == "rerun" for one in decisions)
    return is_first and run.history.restart is None and not was_rewound


def is_spared(ctx: BaseContext) -> bool:
    """See `Run.is_spared`."""
    return ctx._run.is_spared


def was_parked(ctx: BaseContext, reason: str) -> bool:
    """Return whether the run was last parked for this reason."""
    return ctx._run.rules.parking.was_parked(reason)


def is_kept(ctx: BaseContext, reason: str) -> bool:
    """Return whether an operator has answered this reason for parking with `--keep`."""
    return ctx._run.is_kept(reason)


def is_offline(ctx: BaseContext) -> bool:
    """Return whether this is an offline replay, which may not write to the cluster."""
    return isinstance(ctx._run, DryRun)


def may_park_later(ctx: BaseContext, why: Callable[[], str]) -> None:
    """Let an offline replay ask why a step that it does not run may call `park`, if one may."""
    if isinstance(ctx._run, DryRun) and ctx._run.rules.parking.has_records:
        ctx._run.doubts.append(why)


def is_from_file(ctx: BaseContext) -> bool:
    """Return whether the outcomes come from an exported file, which must not choose any code."""
    return isinstance(ctx._run, DryRun) and ctx._run.is_from_file


def note_read(ctx: BaseContext, key: str) -> None:
    """Note that the adapter reads a step from `recorded_steps`, and will not call it again."""
    if isinstance(ctx._run, DryRun):
        ctx._run.read_keys.add(key)
    _rules_of(ctx).read_directly(key)
    if (observe := ctx._run.services.observe) is not None:
        observe(Observation(f"{Kind.STEP} {key!r}", b"", "", cleanup=False, is_read=True))


def enclosing_steps() -> tuple[str, ...]:
    """Return the keys of the steps around the caller, innermost first, and "" for the handler."""
    keys, step = [], current_step()
    while step is not None:
        keys.append(step.slot.key)
        step = step.outer
    return (*keys, "")


def state_of(ctx: BaseContext) -> dict[str, Any]:
    """Return a place for an adapter's data that lives as long as this run of the handler."""
    state: dict[str, Any] = vars(ctx).setdefault("_adapter_state", {})
    return state
