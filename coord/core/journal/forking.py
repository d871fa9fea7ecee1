"""Forks of tasks: a new task that starts with the first entries of another one's journal."""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import field, replace
from itertools import islice
from typing import Final

from coord.common.journal_keys import FORK_TOKEN, RESTART_KEY
from coord.common.records import dataclass
from coord.core.base.access import Access, Need, Span, Thing, Verb, only
from coord.core.base.bounds import MAX_TOKEN, check_bytes, check_range, validate_name
from coord.core.base.context import Caller, Context
from coord.core.base.journal_blocks import first_cleanup, first_open_block
from coord.core.base.levels import CONTROLS_LEVEL, FILES_LEVEL, FORK_POINT_LEVEL, RETRY_POLICY_LEVEL
from coord.core.base.limits import LIMITS
from coord.core.base.refusal import Reason, Rejected, refuse
from coord.core.base.sentences import Case, Sentence, Values
from coord.core.base.traces import merged_trace, only_baggage
from coord.core.base.values import Value
from coord.core.blobs.attaching import (
    OUTCOME,
    PAYLOAD,
    check_upload,
    pass_files_on,
    pass_on,
    take_upload,
)
from coord.core.blobs.store import FILE_US
from coord.core.domain import CommandSpec, always
from coord.core.journal.approvals import requests_of
from coord.core.journal.open_calls import OpenCalls, open_calls
from coord.core.journal.queries import journal_of
from coord.core.journal.state import ENTRY_US, Entry, EntryState, JournalTables, add_entry
from coord.core.state import State
from coord.core.tasks.attempts.leases import settle_task
from coord.core.tasks.cache.state import takes_turns
from coord.core.tasks.commands.shared import limits_of_task, span_of_task, task_id_in
from coord.core.tasks.declared.options import with_keys_of
from coord.core.tasks.errors import task_not_found
from coord.core.tasks.family import child_in_signal
from coord.core.tasks.lifecycle.admitting import Submitted, admit
from coord.core.tasks.lifecycle.inheriting import note_inherited
from coord.core.tasks.lifecycle.origins import Kind, Origin
from coord.core.tasks.pinning import set_pin
from coord.core.tasks.queries import spec_of
from coord.core.tasks.records import LastAttempt, Task, serial_of
from coord.core.tasks.retention import has_payload
from coord.core.tasks.retry_policy import POLICY_FIELDS, has_retry_policy
from coord.core.tasks.sparing import spare_like
from coord.core.tasks.spec import TaskSpec

_FORK: Final = "task_fork"
_REUSE: Final = "forked_approval"
_SOURCE_LABEL: Final = "forked_from"
_SIGNAL: Final = int(EntryState.SIGNAL)
_TAKEN: Final = int(EntryState.TAKEN)
_WAITED: Final = int(EntryState.WAITED)
_EFFECT_FILES_KEY: Final = "about effect files"  # begins the entry with the files of an effect
_CHILDREN_LOOKED_AT: Final = 10_000  # a journal cannot record more calls
_TEXTS: Final = {
    "after": "its journal has only {0} entries",
    "payload": "its payload was dropped when it completed; pass the payload again",
    "workflow": "it belongs to workflow {0!r}; use `coord workflow fork` or `coord workflow retry`",
    "child": "a child that it called is still running, and only the original would get the result;"
    " wait for the child or cancel it",
    "lock": "it was inside a ctx.lock block at that point, and the fork would continue without"
    " the lock; fork after entry {0} to take the lock again",
    "cleanup": "it had registered a cleanup by then, which releases what the fork would use; fork"
    " after entry {0} or earlier, before the resource was acquired",
    "request": "one of its requests has no reply yet, and only the original would get it; wait for"
    " the reply, or fork after entry {0} to send the request again",
}


@dataclass(slots=True)
class ForkTask:
    """Submit a copy of a task with the first `after` entries of its journal. `payload` None: that
    of the source."""

    task_id: str
    after: int
    payload: bytes | None = None
    idempotency_key: str = ""
    trace: str = field(default="", hash=False)


def _source(state: State, namespace: str, command: ForkTask) -> Iterable[Span]:
    return (span_of_task(state, namespace, command.task_id),)


def _limits(state: State, namespace: str, command: ForkTask) -> Iterable[Span]:
    return [only(name) for name in limits_of_task(state, namespace, command.task_id)]


_FORKS: Final = (
    Need(Verb.READ, Thing.QUEUE, _source),
    Need(Verb.SUBMIT, Thing.QUEUE, _source),
    Need(Verb.USE, Thing.LIMIT, _limits),
)


def _validate_fork(command: ForkTask, level: int) -> Rejected | None:
    return (
        validate_name("task_id", command.task_id)
        or check_range("after", command.after, 0, MAX_TOKEN)
        or check_bytes("payload", command.payload or b"", LIMITS.max_payload_bytes)
        or validate_name("idempotency_key", command.idempotency_key, empty_allowed=True)
    )


def _fork_cost(state: State, namespace: str, command: ForkTask) -> int:
    journal = journal_of(state).journals.get(serial_of(command.task_id))
    files = state.task_tables.blobs.files.get(serial_of(command.task_id), 0)
    return ENTRY_US * (2 + (0 if journal is None else journal.last)) + FILE_US * files


def _settle_source(ctx: Context, tables: JournalTables, command: ForkTask) -> None:
    """Bring up to date the task that is forked."""
    settle_task(ctx, tables.tasks, serial_of(command.task_id))


def check_fork(state: State, caller: Caller | None, source: Task, after: int) -> Rejected | None:
    """Return why a task cannot be forked after an entry with its own payload, or None if it can.
    Permissions on its queue and quotas are not checked."""
    tables, command = journal_of(state), ForkTask(source.task_id, after)
    _, refused = _fork_point(state.level, tables, source, tables.entries.of(source.serial), command)
    return refused or _check_approvals(caller, tables, source, after)


def _fork_point(
    level: int, tables: JournalTables, source: Task, entries: list[Entry], command: ForkTask
) -> tuple[OpenCalls | None, Rejected | None]:
    """Return the calls that are open at a fork point, and why no fork can start there."""
    after = command.after
    calls = open_calls(tables.tasks, source, entries, after) if level >= FORK_POINT_LEVEL else None
    return calls, (
        _check(tables, source, len(entries), command)
        or _check_locks(source, entries[:after])
        or _check_cleanups(level, source, entries[:after])
        or _check_calls(tables, source, after, calls)
    )


def fork_task(ctx: Context, tables: JournalTables, command: ForkTask) -> Rejected | Submitted:
    """Submit a fork. A refusal changes nothing."""
    source = tables.tasks.task_here(ctx, command.task_id)
    if source is None:
        return task_not_found(command.task_id)
    blobs, entries = tables.tasks.blobs, tables.entries.of(source.serial)
    calls, refused = _fork_point(ctx.level, tables, source, entries, command)
    refused = refused or check_upload(ctx, blobs, command.payload)
    refused = refused or _check_approvals(ctx.caller, tables, source, command.after)
    if refused is not None:
        return refused
    token, inherited = source.token, tables.tasks.family.inherited_by(source.serial)
    baggage = only_baggage(source.trace)
    origin = Origin(Kind.FORK, trace=merged_trace(ctx.level, command.trace, baggage))
    spec = _spec(ctx, source, command)
    if command.payload is not None:
        earlier = source.payload if has_payload(tables.tasks, source) else None
        spec = with_keys_of(tables.tasks, ctx.namespace, spec, earlier)
    submitted = admit(ctx, tables.tasks, [spec], origin)
    if isinstance(submitted, Rejected) or submitted.tasks[0][2]:
        return submitted
    fork = tables.tasks.tasks.edit(submitted.tasks[0][1])
    note_inherited(ctx, tables.tasks, fork.serial, inherited)
    spare_like(ctx, tables.tasks, fork.serial, source.serial)
    if command.payload is None:
        pass_on(blobs, source.serial, fork.serial, fork.payload, PAYLOAD)
    take_upload(ctx, blobs, command.payload, fork.serial, PAYLOAD)
    copied = list(_copied(entries, command.after, calls, ctx.level))
    if calls is not None:
        for number in calls.restarted:  # with another token, the call starts another child
            copied[number - 1].outcome = b'%b%d-%d"' % (FORK_TOKEN, fork.serial, number)
        if command.payload is not None and copied and copied[0].key == RESTART_KEY:
            copied[0].outcome = command.payload
        copied += calls.added
    _inherit(ctx, tables, source, fork, copied)
    has_calls = any(entry.attempt for entry in copied)  # signals alone belong to no dialect
    fork.dialect = source.dialect if has_calls else ""
    _inherit_release(ctx, tables, source, fork, has_calls, command.payload is None)
    if fork.journal_size:  # its first worker gets the journal like one that takes over a task
        fork.token = token
        fork.last_attempt = LastAttempt("", 0, ctx.wall_ms, f"forked from {command.task_id}")
    return submitted


def _inherit(
    ctx: Context, tables: JournalTables, source: Task, fork: Task, copied: list[Entry]
) -> None:
    """Give a fork its entries and their blobs. Which files they need is unknown, so it gets all."""
    blobs = tables.tasks.blobs
    for entry in copied:
        pass_on(blobs, source.serial, fork.serial, entry.outcome, OUTCOME)
        add_entry(ctx, tables, fork, entry)
    if copied:
        pass_files_on(blobs, source.serial, fork.serial)


def _check(tables: JournalTables, source: Task, length: int, command: ForkTask) -> Rejected | None:
    tasks = tables.tasks
    if source.flow is not None:
        return _refusal(source, "workflow", tasks.flows.place_of(source).workflow_id)
    if command.after > length:
        return _refusal(source, "after", str(length))
    if command.payload is None and not has_payload(tasks, source):
        return _refusal(source, "payload")
    return None


def _check_locks(source: Task, copied: list[Entry]) -> Rejected | None:
    request = first_open_block(copied)
    return _refusal(source, "lock", str(request - 1)) if request else None


def _check_cleanups(level: int, source: Task, copied: list[Entry]) -> Rejected | None:
    registration = first_cleanup(copied) if level >= CONTROLS_LEVEL else 0
    return _refusal(source, "cleanup", str(registration - 1)) if registration else None


def _check_calls(
    tables: JournalTables, source: Task, after: int, calls: OpenCalls | None
) -> Rejected | None:
    """Refuse a fork that would wait for an answer that goes only to its source."""
    if calls is not None and calls.unanswered:
        return _refusal(source, "request", str(calls.unanswered - 1))
    tasks = tables.tasks
    children = tasks.family.children.get(source.serial) if after else None
    # A child workflow has no task ID, so all of them count as 0.
    shared = None if calls is None else {serial_of(one) for one in calls.children}
    for serial in islice(children or (), _CHILDREN_LOOKED_AT):
        link = tasks.family.links[serial]
        runs = (
            tasks.flows.is_running(serial) if link.is_workflow else not tasks.tasks[serial].finished
        )
        is_shared = shared is None or (0 if link.is_workflow else serial) in shared
        if link.called and runs and is_shared:
            return _refusal(source, "child")
    return None


def _check_approvals(
    caller: Caller | None, tables: JournalTables, source: Task, after: int
) -> Rejected | None:
    """A fork acts again on each approval that it inherits, so the caller needs their roles."""
    if caller is None:
        return None
    for request in requests_of(tables, source.serial):
        terms, decision = request.terms, request.decision
        is_inherited = decision is not None and decision.approved and decision.number <= after
        if is_inherited and terms.roles and not terms.admit(caller, source.queue[0]):
            return refuse(
                Reason.PERMISSION_DENIED,
                ("after", str(request.number - 1)),
                ("name", request.name),
                ("of", _REUSE),
                ("roles", " or ".join(terms.roles)),
                ("user", caller.user),
            )
    return None


def _inherit_release(
    ctx: Context,
    tables: JournalTables,
    source: Task,
    fork: Task,
    has_calls: bool,
    same_payload: bool,
) -> None:
    if source.pin is not None:
        stays = has_calls or (same_payload and source.serial in tables.tasks.family.links)
        release, pin = (source.release, source.pin) if stays else ("", None)
        set_pin(ctx, tables.tasks, fork, release, pin)
    elif same_payload and (has_calls or source.is_bound):
        tables.tasks.releases.assign(fork, source.release, is_bound=source.is_bound)
    else:
        tables.tasks.releases.assign(fork, "")


def _spec(ctx: Context, source: Task, command: ForkTask) -> TaskSpec:
    """Return the source's options, without its delay, cache, gang and pinned worker."""
    spec, needs = spec_of(source), source.needs
    if ctx.level >= RETRY_POLICY_LEVEL and not has_retry_policy(source.options):
        for name in POLICY_FIELDS:
            setattr(spec, name, 0)
    if needs is not None and takes_turns(source):
        needs = needs._replace(concurrency_key="", concurrency_limit=0)
    if needs is not None:
        demands = needs.demands and needs.demands._replace(
            gang=0, gang_size=0, pin=0, rejections=None
        )
        needs = needs._replace(
            demands=demands if any(demands or ()) else None,
            affinity_over=False,
            waits_turn=False,
            line_owner=0,
            hold_limit=0,
        )
    labels = dict(spec.labels)
    has_room = ctx.level >= FORK_POINT_LEVEL or len(labels) < ctx.limits.max_labels
    if has_room or _SOURCE_LABEL in labels:
        labels[_SOURCE_LABEL] = f"{command.task_id}:{command.after}"
    return replace(
        spec,
        payload=source.payload if command.payload is None else command.payload,
        idempotency_key=command.idempotency_key,
        labels=labels,
        needs=needs if any(needs or ()) else None,
        cache_ms=0,
        delay_ms=0,
        not_before_unix_ms=0,
        retention_ms=source.options.retention_ms,
    )


def _copied(
    entries: list[Entry], after: int, calls: OpenCalls | None, level: int
) -> Iterator[Entry]:
    """Yield the journal of a fork. A signal whose wait is not copied is unread again. Signals that
    answer a child call or request are copied from the whole journal, because a call that began
    before the fork point would otherwise wait forever. So are the files of effects, which are
    recorded after the effect's own entry. `calls` is None below FORK_POINT_LEVEL."""
    waits: dict[str, deque[tuple[int, Value]]] = {}
    for number, entry in enumerate(entries, 1):
        if entry.state == _WAITED:
            waits.setdefault(entry.signal, deque()).append((number, entry.outcome))
    for number, entry in enumerate(entries, 1):
        name = entry.signal if entry.state in {_SIGNAL, _TAKEN} else ""
        copy = replace(entry)
        if entry.state == _TAKEN and waits.get(name):
            taken_at, outcome = waits[name].popleft()
            if taken_at > after:
                copy.state, copy.outcome = _SIGNAL, outcome
        is_reply = calls is not None and name in calls.replies
        has_files = level >= FILES_LEVEL and entry.key.startswith(_EFFECT_FILES_KEY)
        if number <= after or is_reply or (after and (has_files or child_in_signal(name))):
            yield copy


def _refusal(source: Task, why: str, detail: str = "") -> Rejected:
    field = why if why in {"after", "payload"} else "task_id"
    return refuse(
        Reason.INVALID_ARGUMENT,
        ("detail", detail),
        ("field", field),
        ("of", _FORK),
        ("task_id", source.task_id),
        ("why", why),
    )


def _refusal_text(values: Values) -> str:
    """Return why a task cannot be forked."""
    why = _TEXTS[values["why"]].format(values["detail"])
    return f"task {values['task_id']} cannot be forked: {why}"


def _reuse_text(values: Values) -> str:
    return (
        f"user {values['user']!r} may not reuse approval {values['name']!r} in a fork, because it"
        f" requires the role {values['roles']}: fork after entry {values['after']} to ask again"
    )


SENTENCES: Final[Mapping[Case, Sentence]] = {
    (Reason.INVALID_ARGUMENT, _FORK): _refusal_text,
    (Reason.PERMISSION_DENIED, _REUSE): _reuse_text,
}

FORK: Final = CommandSpec(
    ForkTask,
    fork_task,
    access=Access("coord.v1.Journal/Fork", _FORKS, task_id_in),
    validate=_validate_fork,
    settle=_settle_source,
    cost=_fork_cost,
    grows=always,
)
