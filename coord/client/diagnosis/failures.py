"""The call that failed first in a run, and the action that recovers the run."""

from __future__ import annotations

import json
import re
from collections.abc import Sequence
from contextlib import suppress
from itertools import pairwise
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from coord.client.diagnosis import error_texts
from coord.client.diagnosis.calls import (
    children_acted_on,
    failed_call,
    failed_children,
    fatal_outcome,
)
from coord.client.diagnosis.runs import AnyRun, described, id_of, read_run, run_json
from coord.client.journal_types import JournalEntry, RunChange
from coord.client.mailboxes.types import MAILBOX_LABEL, MAILBOX_SIGNAL
from coord.client.runs.entries import call_name
from coord.client.runs.locks import is_in_ended_block
from coord.client.tasks.paid_steps import paid_notice
from coord.client.transport.errors import (
    CoordError,
    FailedPreconditionError,
    InvalidArgumentError,
    NotFoundError,
)
from coord.client.types import Task, TaskExplanation, TaskState
from coord.client.workflow_types import NodeState, Workflow, WorkflowState
from coord.common.advice import Option, command_line

if TYPE_CHECKING:
    from coord.client.client import Client

REFUSALS: Final = frozenset({"CLEANED_UP", "RETRY_REFUSED"})  # `explain` then rules out a retry
MAX_DEPTH: Final = 16
"""How many generations a diagnosis follows, both down and up."""

_MAX_CANDIDATES: Final = 4  # children of one run that are looked up
_MAX_ERROR_CHARS: Final = 400
_TASK_ID: Final = re.compile(r"t\d+")
_CALLED_WORKFLOW: Final = re.compile(r"(t\d+)-[0-9a-f]{32}")
_ENDS_IN_HINT: Final = re.compile(r"(.* exited with code \d+: )hint: ")  # as git's output does
_TOOL_ERROR: Final = re.compile(r"^(?:error|fatal): .*", re.MULTILINE)
_HANDLERS: Final = ("on_failure", "on_exit")


class Failure(NamedTuple):
    """`path` leads from a run to its descendant that failed first, and `top` is the outermost run
    that has failed with it. `call` is the step or effect that raised the error, if any. `outcome`
    is the recorded outcome that a plain retry would fail on again, and `rerun` previews the retry
    that discards it. Retrying the runs in `retried`, usually only one, recovers `top`. There are
    none if no retry can do that. `acted_on` are those whose parents have answered their
    failures with an action or decision. `locked_out` are the tasks that ended inside `ctx.lock`
    and whose lock has had another holder since, or whose `outcome` is from a block that they have
    left. `fix_commands` replace `commands` once a fix is deployed: they discard no successful
    outcome, and move a pinned run to the current release. The first of them moves the task
    `moved`, if that is set."""

    path: tuple[AnyRun, ...]
    top: AnyRun
    call: JournalEntry | None = None
    outcome: JournalEntry | None = None
    rerun: RunChange | None = None
    retried: tuple[AnyRun, ...] = ()
    acted_on: tuple[AnyRun, ...] = ()
    locked_out: tuple[Task, ...] = ()
    fix_commands: tuple[str, ...] = ()
    moved: Task | None = None
    paid: str = ""  # names the paid steps that `rerun` repeats

    @property
    def origin(self) -> AnyRun:
        """The run that failed first."""
        return self.path[-1]

    @property
    def is_final(self) -> bool:
        """True if the handler has answered the failure of `call`, so a plain retry replays it."""
        return self.outcome is not None and self.outcome is self.call

    @property
    def has_unknown_effect(self) -> bool:
        """True if the run has died because an effect that is not repeatable has no outcome."""
        return error_texts.exception_types(self.error) == ["UnfinishedSideEffectError"]

    @property
    def error(self) -> str:
        """The first line of its error."""
        origin = self.origin
        error = origin.last_error if isinstance(origin, Task) else origin.error
        return error.strip().partition("\n")[0][:_MAX_ERROR_CHARS]

    @property
    def place(self) -> str:
        """Where it failed: "in fetch (entry 3)". Empty if the journal does not say."""
        outcome = None if self.is_final else self.outcome
        places = [("in", self.call), ("after the recorded outcome of", outcome)]
        return ", ".join(
            f"{how} {call_name(one)} (entry {one.number})" for how, one in places if one
        )

    @property
    def summary(self) -> str:
        """The origin, the place and the error in one line."""
        what = f"{described(self.origin)} {self.place}".rstrip()
        error, origin = self.error, self.origin
        said = _TOOL_ERROR.findall(origin.last_error) if isinstance(origin, Task) else []
        if said and (command := _ENDS_IN_HINT.match(error)):
            error = command[1] + said[-1][:_MAX_ERROR_CHARS]
        return f"{what}: {error}" if error else what

    @property
    def warning(self) -> str:
        """Why a retry may be wrong, or ""."""
        if self.is_final:
            return (
                f"Task {id_of(self.origin)} has acted on this failure, for example with a refund."
                " A retry does not undo that, so check its journal first"
            )
        if not self.acted_on:
            return ""
        child = self.acted_on[0]
        return (
            f"Task {_parent_of(child)[1]} has acted on the failure of {id_of(child)}, for example"
            " with a refund or an approval. A retry does not undo that, so check its journal first"
        )

    @property
    def commands(self) -> list[str]:
        """The commands that recover `top`, in order."""
        return self._commands(latest=False)

    def _commands(self, *, latest: bool) -> list[str]:
        start = None if self.outcome is None else self.outcome.number  # then only one is retried
        return [
            _retry_command(one, ("--from", start), ("--latest", latest)) for one in self.retried
        ]

    @property
    def reruns(self) -> list[str]:
        """The commands for the tasks that `commands` will park, because they have lost a lock."""
        return [
            command_line("coord task resolve", one.task_id, ("--rerun", True))
            for one in self.locked_out
        ]

    def as_json(self) -> dict[str, Any]:
        """Return the failure as it is shown to programs."""
        fix = list(self.fix_commands)
        more = {
            "commands_once_parked": self.reruns,
            "commands_after_fix": [] if fix == self.commands else fix,
        }
        return {
            "path": [run_json(one) for one in self.path],
            "error": self.error,
            "failed_entry": self.call and self.call.number,
            "retry_from_entry": self.outcome and self.outcome.number,
            "commands": self.commands,
        } | {name: commands for name, commands in more.items() if commands}


def has_failed(run: AnyRun) -> bool:
    """Return whether a run has ended without success, or waits for a decision about a dead task."""
    if isinstance(run, Task):
        return run.state in (TaskState.DEAD, TaskState.CANCELLED)
    if run.finished:
        return run.state is not WorkflowState.COMPLETED
    return any(node.asks for node in run.nodes)


async def diagnose_failure(client: Client, run: AnyRun) -> Failure:
    """Follow a run that `has_failed` to its first failure. This skips the runs that the caller may
    not read, and makes a bounded number of requests."""
    path, children = [run], await _failed_children(client, run)
    while (child := next(filter(has_failed, children), None)) and len(path) < MAX_DEPTH:
        path.append(child)
        children = await _failed_children(client, child)
    callers = await _failed_callers(client, run)
    failure = Failure(tuple(path), (run, *callers)[-1])
    upward = [*reversed(path), *callers]
    acted_on = await _acted_on(client, upward)
    retried = await _runs_to_retry(client, upward, acted_on)
    explained = await _explanations(client, upward) if retried else []
    if any(task in retried and REFUSALS & {*why.reasons} for task, why in explained):
        retried, explained = [], []
    locked_out = tuple(task for task, why in explained if "LOCK_TAKEN" in why.reasons)
    failure = failure._replace(retried=tuple(retried), acted_on=acted_on, locked_out=locked_out)
    origin = failure.origin
    if isinstance(origin, Task) and origin.state is TaskState.DEAD and not children:
        with suppress(NotFoundError):  # it was retried or purged meanwhile
            failure = await _with_calls(client, failure, origin)
    is_pinned = any(why.lead.remedy == "RETRY_LATEST" for _, why in explained)
    fix = [_latest_command(one, upward) if is_pinned else _retry_command(one) for one in retried]
    if failure.is_final:
        fix, retried = failure._commands(latest=is_pinned), list(failure.retried)
    moved = _moved_with(retried[0], upward) if is_pinned and retried else None
    return failure._replace(fix_commands=tuple(fix), moved=moved)


async def failed_receiver(client: Client, run: AnyRun) -> Task | None:
    """Return the mailbox agent whose failure has ended a task's request. It may have been retried
    since. A cancelled one is left out, because its successor may have replied."""
    named = error_texts.failed_receiver(run.last_error) if isinstance(run, Task) else ""
    if not named:
        return None
    with suppress(InvalidArgumentError):
        agent = await read_run(client, "task", named)
        if isinstance(agent, Task) and agent.state is not TaskState.CANCELLED:
            return agent if MAILBOX_LABEL in agent.labels else None
    return None


async def dead_offsets(client: Client, agent: Task) -> list[int] | None:
    """Return the messages of an agent's instance that are dead letters now, or None if unknown."""
    mailbox = agent.labels[MAILBOX_LABEL]
    with suppress(CoordError, ValueError, LookupError, TypeError):
        taken = [
            json.loads(one.detail)["offset"]
            for one in await _journal(client, agent)
            if one.detail and one.signal == MAILBOX_SIGNAL + mailbox
        ]
        if taken:
            after, count = min(taken) - 1, max(taken) - min(taken) + 1
            letters = await client.mailboxes.dead_letters(mailbox, after_offset=after, limit=count)
            return sorted({one.offset for one in letters}.intersection(taken))
    return None


async def failed_parent_notice(client: Client, task_id: str) -> str:
    """Return what a person must know after retrying a task whose parent has failed, or ""."""
    try:
        task = await read_run(client, "task", task_id)
        if task is None or _parent_of(task)[0] != "task" or not _parent_of(task)[1]:
            return ""
        parent = await read_run(client, *_parent_of(task))
        if parent is None or not has_failed(parent):
            return ""
        upward = [task, parent, *await _failed_callers(client, parent)]
        acted_on = await _acted_on(client, upward)
        retried = [one for one in await _runs_to_retry(client, upward, acted_on) if one is not task]
    except CoordError:  # the retry itself has succeeded
        return ""
    failure = Failure((task,), upward[-1], retried=tuple(retried), acted_on=acted_on)
    commands = ", and then ".join(f"`{one}`" for one in failure.commands)
    obstacle = "A retry cannot continue it" if acted_on else "Its workflow cannot be resumed"
    remedy = f"To continue it, run {commands}" if commands else obstacle
    sentences = [f"Parent task {id_of(parent)} stays {parent.state}", remedy, failure.warning]
    return " ".join(f"{one}." for one in sentences if one)


async def _failed_children(client: Client, run: AnyRun) -> list[AnyRun]:
    """Return the children whose failures have ended a run, the earliest first. They may have been
    retried since."""
    if isinstance(run, Workflow):
        errors = [one.error for one in run.nodes if one.state is NodeState.FAILED]
        if not run.finished:
            errors = [one.reason for one in (await client.workflows.explain(id_of(run))).nodes]
        elif run.state is not WorkflowState.FAILED:
            return []
        return await _own(client, run, error_texts.failed_runs("\n".join([run.error, *errors])))
    if run.state is not TaskState.DEAD or not run.relatives.child_count:
        return []
    if named := await _own(client, run, error_texts.failed_runs(run.last_error)):
        return named
    ids = failed_children(await _journal(client, run))  # the handler has raised another error
    kinds = ["task" if _TASK_ID.fullmatch(one) else "workflow" for one in ids]
    return await _own(client, run, [*zip(kinds, ids, strict=True)])


async def _own(client: Client, parent: AnyRun, named: Sequence[tuple[str, str]]) -> list[AnyRun]:
    """Return the named runs that are children of `parent`. An error can quote any ID."""
    found = []
    for kind, run_id in [*dict.fromkeys(named)][:_MAX_CANDIDATES]:
        with suppress(InvalidArgumentError):
            child = await read_run(client, kind, run_id)
            if child is not None and _parent_of(child)[1] == id_of(parent):
                found.append(child)
    return sorted(found, key=_ended_ms)


def _ended_ms(run: AnyRun) -> int:
    return run.finished_unix_ms if isinstance(run, Task) else run.ended_unix_ms


def _parent_of(run: AnyRun) -> tuple[str, str]:
    """Return the kind and the ID of a run's parent. The ID is empty if it has none."""
    if isinstance(run, Task):
        if run.workflow_id:
            return "workflow", "" if run.node in _HANDLERS else run.workflow_id
        return "task", run.relatives.parent_task_id
    if run.parent_id:
        return "workflow", run.parent_id
    return "task", called[1] if (called := _CALLED_WORKFLOW.fullmatch(run.workflow_id)) else ""


async def _failed_callers(client: Client, run: AnyRun) -> list[AnyRun]:
    """Return the ancestors of a run that have failed because of a child, the nearest first."""
    found: list[AnyRun] = []
    while len(found) < MAX_DEPTH and (named := _parent_of(run))[1]:
        parent = await read_run(client, *named)
        if parent is None or not has_failed(parent) or not await _failed_children(client, parent):
            break
        found.append(run := parent)
    return found


async def _journal(client: Client, task: Task) -> list[JournalEntry]:
    try:
        return await client.journal.read(task.task_id, omit_outcomes=True)
    except CoordError as error:
        if error.retryable:
            raise
        return []  # it was just purged


async def _with_calls(client: Client, failure: Failure, task: Task) -> Failure:
    entries = await _journal(client, task)
    failure = failure._replace(call=await failed_call(client, task, entries))
    outcome = failure.call
    if failure.has_unknown_effect or error_texts.failed_receiver(task.last_error):
        return failure  # no outcome of this task is at fault
    if not error_texts.is_final_failure(task.last_error, task.task_id):
        outcome = await fatal_outcome(client, task, entries, failure.call)
    if outcome is not None and len(failure.retried) == 1:
        with suppress(FailedPreconditionError, InvalidArgumentError):  # it cannot be discarded
            rerun = await client.tasks.preview_retry(task.task_id, outcome.number)
            paid = await paid_notice(client, rerun)
            if is_in_ended_block(outcome, entries):
                failure = failure._replace(locked_out=(task,))
            return failure._replace(outcome=outcome, rerun=rerun, retried=(task,), paid=paid)
    return failure


async def _acted_on(client: Client, upward: Sequence[AnyRun]) -> tuple[AnyRun, ...]:
    found = []
    for child, parent in pairwise(upward):
        if isinstance(parent, Task):
            with suppress(NotFoundError):  # it was purged meanwhile
                ids = await children_acted_on(client, parent, await _journal(client, parent))
                found += [child] if id_of(child) in ids or _has_final_failure(child, parent) else []
    return tuple(found)


def _has_final_failure(child: AnyRun, parent: AnyRun) -> bool:
    if not isinstance(parent, Task):
        return False
    is_named = id_of(child) in error_texts.final_children(parent.last_error)
    return is_named or error_texts.is_final_failure(parent.last_error, parent.task_id)


async def _explanations(
    client: Client, runs: Sequence[AnyRun]
) -> list[tuple[Task, TaskExplanation]]:
    found = []
    for run in runs:
        if isinstance(run, Task):
            with suppress(NotFoundError):  # it was purged meanwhile
                found.append((run, await client.tasks.explain(run.task_id)))
    return found


async def _runs_to_retry(
    client: Client, upward: Sequence[AnyRun], acted_on: Sequence[AnyRun]
) -> list[AnyRun]:
    """Return which of a failed run and its ancestors must be retried, the innermost first."""
    top = upward[-1]
    if is_node(top):  # its workflow has continued without it
        return []
    if any(_has_final_failure(*pair) for pair in pairwise(upward)):
        return []  # that parent would replay its child's failure
    if isinstance(top, Workflow) and top.finished:
        why = await client.workflows.explain(top.workflow_id)
        if why.lead.remedy != "REDRIVE":
            return []
    below = [one for one in upward[:-1] if not is_node(one)]
    # A retry reaches failed children, but does not undo a decision about a child.
    return [*[one for one in below if str(one.state) == "cancelled" or one in acted_on], top]


def is_node(run: AnyRun) -> bool:
    """Return whether a run is a task that only its workflow can retry."""
    return isinstance(run, Task) and bool(run.workflow_id) and run.node not in _HANDLERS


def _retry_command(run: AnyRun, *options: Option) -> str:
    if isinstance(run, Task):
        return command_line("coord task retry", run.task_id, *options)
    return command_line("coord workflow redrive", run.workflow_id)


def _moved_with(run: AnyRun, upward: Sequence[AnyRun]) -> Task | None:
    """A workflow moves with the task of its failed node."""
    tasks = [one for one in upward[: upward.index(run) + 1] if isinstance(one, Task)]
    return tasks[-1] if tasks else None


def _latest_command(run: AnyRun, upward: Sequence[AnyRun]) -> str:
    task = _moved_with(run, upward)
    return _retry_command(task, ("--latest", True)) if task else _retry_command(run)
