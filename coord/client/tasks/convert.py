"""The conversion between task messages and what users see."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import asdict, fields
from operator import attrgetter
from typing import Any, Protocol, TypeVar

from google.protobuf.message import Message

from coord.client.durations import option_value
from coord.client.family_types import NO_RELATIVES, Child, Parent, Relatives
from coord.client.journal_types import Handover, JournalEntry, JournalState, LostKeyHandover
from coord.client.scheduling_types import Blocker
from coord.client.task_spec import TaskOptions, TaskSpec
from coord.client.tasks.needs import NEEDS, has_needs, needs_from, needs_message
from coord.client.transport.errors import CoordError, TaskFailedError, from_reason
from coord.client.types import EndingTask, Gang, ItemResult, LostTask, Task, TaskState
from coord.common.advice import cited
from coord.common.causes import REPORTED, Lead
from coord.common.journal_keys import split_key
from coord.common.released_messages import shown_reason
from coord.common.task_options.table import OPTIONS
from coord.pb import common_pb2, journal_pb2, scheduling_pb2, work_pb2
from coord.pb import task_pb2 as pb

ITEM_OVERHEAD_BYTES = 8
MAX_GROUP_ITEMS = 1_000
MAX_GROUP_BYTES = 4 * 1024 * 1024  # a node accepts twice that by default

Msg = TypeVar("Msg", bound=Message)

# The options of a task, grouped by the way they travel.
_OWN = [one for one in fields(TaskSpec) if one.name not in NEEDS]
_PLAIN = tuple(one.name for one in _OWN if one.name != "labels")
_MAX_GROUP_LABELS = 1_000  # see `max_batch_labels`
_TEXTS = frozenset(one.name for one in _OWN if one.type == "str")
_RARE = tuple(
    name for name in _PLAIN if name not in {"queue", "payload", "type", "idempotency_key"}
)
_ZERO_IS_SET = frozenset(one.name for one in OPTIONS if one.zero_is_set)
_plain_of = attrgetter(*_PLAIN)
_rare_of = attrgetter(*_RARE)
_DEFAULTS = _rare_of(TaskSpec(""))

# A look-up here takes a quarter of the time that the enumeration takes.
_STATES: dict[int, TaskState] = {int(state): state for state in TaskState}


class HasResults(Protocol):
    """A reply with one result per item."""

    @property
    def results(self) -> Iterable[pb.ItemResult]: ...


def groups(messages: Sequence[Msg]) -> Iterator[tuple[Sequence[Msg], int]]:
    """Cut the messages, in order, into groups that each fit in one request. With each group comes
    the number of bytes that it takes."""
    start, size = 0, 0
    for end, message in enumerate(messages):
        added = size_of(message)
        if end > start and (end - start == MAX_GROUP_ITEMS or size + added > MAX_GROUP_BYTES):
            yield messages[start:end], size
            start, size = end, 0
        size += added
    if start < len(messages):
        yield messages[start:] if start else messages, size


def submit_groups(specs: Sequence[pb.TaskSpec]) -> Iterator[tuple[Sequence[pb.TaskSpec], int]]:
    """The same for tasks to submit, of whose labels and keys a request holds a limited number."""
    start, total = 0, 0
    for end, spec in enumerate(specs):
        weight, needs = len(spec.labels) if spec.labels else 0, spec.needs
        weight += (spec.idempotency_key != "") + 2 * (needs.affinity_key != "")
        weight += 4 * (needs.concurrency_strategy != 0)
        if total + weight > _MAX_GROUP_LABELS:
            yield from groups(specs[start:end])
            start, total = end, 0
        total += weight
    yield from groups(specs[start:])


def size_of(message: Message) -> int:
    """Return the bytes that a message takes in a request."""
    return message.ByteSize() + ITEM_OVERHEAD_BYTES


def task_message(queue: str, payload: bytes, options: TaskOptions) -> pb.TaskSpec:
    """Return the message of a task with these options."""
    if options.keys() <= _TEXTS:  # a `TaskSpec` would take ten times as long as the message
        texts: Any = options
        return pb.TaskSpec(queue=queue, payload=payload, **texts)
    return spec_message(TaskSpec.of(queue, payload, options))


def spec_message(spec: TaskSpec) -> pb.TaskSpec:
    message = pb.TaskSpec(
        queue=spec.queue,
        payload=spec.payload,
        type=spec.type,
        idempotency_key=spec.idempotency_key,
    )
    # Most tasks leave the rest at the defaults, and every field that is passed on takes time.
    values = _rare_of(spec)
    if values != _DEFAULTS:
        for name, value in zip(_RARE, values, strict=True):
            if value:
                _set_option(message, name, value)
            elif value is not None and name in _ZERO_IS_SET:
                _set_option(message, name, 1)
    if spec.labels:
        message.labels.update(spec.labels)
    if has_needs(spec):
        message.needs.CopyFrom(needs_message(spec))
    return message


def _set_option(message: pb.TaskSpec, name: str, value: object) -> None:
    if not isinstance(value, int):
        value = option_value(name, value)
    try:
        setattr(message, name, value)
    except (TypeError, ValueError) as error:
        raise type(error)(f"{name} cannot be {value!r}") from None


def spec_from(message: pb.TaskSpec) -> TaskSpec:
    known = dict(zip(_PLAIN, _plain_of(message), strict=True))
    for name in _ZERO_IS_SET:
        known[name] = 0 if known[name] == 1 else known[name] or None
    needs = needs_from(message.needs) if message.HasField("needs") else {}
    return TaskSpec(**known, labels=dict(message.labels), **needs)


def task_from(info: pb.TaskInfo) -> Task:
    return Task(
        task_id=info.task_id,
        spec=spec_from(info.spec),
        state=TaskState(info.state),
        attempt=info.attempt,
        create_revision=info.create_revision,
        mod_revision=info.mod_revision,
        fencing_token=info.fencing_token,
        session_id=info.session_id,
        worker=info.worker,
        lease_remaining_ms=info.lease_remaining_ms,
        checkpoint=info.checkpoint,
        progress_permille=info.progress_permille,
        result=info.result,
        last_error=info.last_error,
        ready_in_ms=info.ready_in_ms,
        submitted_unix_ms=info.submitted_unix_ms,
        finished_unix_ms=info.finished_unix_ms,
        lost_leases=info.lost_leases,
        payload_dropped=info.payload_dropped,
        overloads=info.overloads,
        gang=gang_of(info),
        waits_for=tuple(info.waits_for),
        relatives=relatives_in(info),
        workflow_id=info.workflow.workflow_id,
        node=info.workflow.node,
        input=info.input,
        since_unix_ms=info.since_unix_ms,
        trace_id=info.trace_id,
        cached_from=info.cached_from,
        not_cached=info.not_cached,
        stop_error=info.stop_error,
        paused_by=info.paused_by,
        merged_into=info.merged_into,
        release=info.release,
        parked=info.parked,
        return_cause=info.return_cause,
        error_cause=info.error_cause or (info.last_error and REPORTED),
    )


def relatives_in(message: pb.TaskInfo | pb.ExplainTaskResponse) -> Relatives:
    if not message.HasField("relatives"):
        return NO_RELATIVES
    found = message.relatives
    children = [
        Child(one.id, one.is_workflow, one.state, one.finished, one.cleanup)
        for one in found.children
    ]
    return Relatives(found.parent_task_id, found.child_count, tuple(children))


def parent_message(parent: Parent | None) -> pb.Parent | None:
    return None if parent is None else pb.Parent(**asdict(parent))


def result_of(task: Task) -> bytes:
    """Return the result of a task that has ended. Raises TaskFailedError if it has none."""
    if task.state is TaskState.COMPLETED:
        return task.result
    why = f": {task.last_error}" if task.last_error else ""
    raise TaskFailedError(
        f"task {task.task_id} is {task.state.name.lower()}{why}",
        task_id=task.task_id,
        state=task.state.name,
        last_error=task.last_error,
    )


def with_parking(message: str, task: Task) -> str:
    """Put the obstacle and the remedy of a parked task before the message of a timeout."""
    remedy = f"{cited('coord task explain', task.task_id)} shows how to recover it"
    reason = shown_reason(task.parked, task.return_cause)
    obstacle = reason and f"task {task.task_id} is parked: {reason}. {remedy}; "
    return obstacle + message


def gang_of(task: pb.ClaimedTask | pb.TaskInfo) -> Gang | None:
    """Return the gang that a task belongs to, if any."""
    gang = task.gang
    return Gang(gang.task_id, gang.index, gang.size) if gang.size else None


def lost_task(message: work_pb2.LeaseLost) -> LostTask:
    cause = message.cause or (message.reason and REPORTED)
    return LostTask(
        message.task_id, message.fencing_token, TaskState(message.state), message.reason, cause
    )


def ending_task(message: work_pb2.LeaseEnding) -> EndingTask:
    return EndingTask(message.task_id, message.fencing_token, message.grace_ms, message.reason)


def blockers(found: Iterable[scheduling_pb2.Blocker]) -> tuple[Blocker, ...]:
    return tuple(
        Blocker(one.kind, one.name, one.since_ms, one.unblocks_when, one.reason) for one in found
    )


def lead_from(message: scheduling_pb2.Lead) -> Lead:
    return Lead(*[getattr(message, name) for name in Lead._fields])


def item_results(reply: HasResults) -> list[ItemResult]:
    return [_item_result(result) for result in reply.results]


def checked(result: ItemResult) -> ItemResult:
    """Return the result of a single item, or raise its error."""
    if result.error is not None:
        raise result.error
    return result


def item_error(given: common_pb2.ItemError) -> CoordError:
    """Return the error of one item of a batch."""
    return from_reason(given.reason, given.message, dict(given.metadata))


def journal_entry(entry: journal_pb2.JournalEntry) -> JournalEntry:
    key, hint = split_key(entry.key)
    return JournalEntry(
        entry.number,
        JournalState(entry.state),
        key,
        entry.outcome,
        entry.outcome_bytes,
        entry.fencing_token,
        entry.attempt,
        entry.worker,
        entry.written_unix_ms,
        entry.signal,
        hint,
        entry.detail,
        entry.input,
        entry.input_bytes,
        entry.duration_ms,
        entry.marks,
    )


def handover_from(message: journal_pb2.Handover) -> Handover:
    left = Handover(
        message.worker,
        message.attempt,
        message.reason,
        message.ended_unix_ms,
        message.journal_length,
        tuple(journal_entry(entry) for entry in message.journal),
        tuple(journal_entry(entry) for entry in message.open_effects),
        message.wait_key,
        message.wait_deadline_ms,
        tuple((one.block, one.fencing_token) for one in message.locks),
    )
    return LostKeyHandover.of(left, message.key_lost_at) if message.key_lost_at else left


def _item_result(result: pb.ItemResult) -> ItemResult:
    error = None
    if result.HasField("error"):
        error = item_error(result.error)
    number = result.state
    found = ItemResult(error, _STATES.get(number) or TaskState(number), result.revision)
    if result.HasField("grace_ms"):
        return found._replace(grace_ms=result.grace_ms, ending_reason=result.ending_reason)
    return found
