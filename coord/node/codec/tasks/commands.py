"""Tasks and queues: requests to commands, replies to responses."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any, Final

from google.protobuf.message import DecodeError as ProtobufDecodeError
from google.protobuf.message import Message

from coord.core.attachments.queries import may_have_pointers
from coord.core.base.access import ANONYMOUS, Principal
from coord.core.base.levels import (
    CONTROLS_LEVEL,
    NAMESPACES_LEVEL,
    PLACEMENT_LEVEL,
    PRIORITY_LEVEL,
    QUOTAS_LEVEL,
)
from coord.core.base.limits import LIMITS
from coord.core.base.refusal import Rejected
from coord.core.base.request import Done, RequestId
from coord.core.base.values import Read
from coord.core.children.controls import PauseTask
from coord.core.domains import shown_metadata, text_of
from coord.core.scheduling.needs import Needs
from coord.core.scheduling.policies import MAX_SPEEDS
from coord.core.state import State
from coord.core.tasks.attempts.retrying import lost_leases_allowed
from coord.core.tasks.attempts.stopping import is_under_lock
from coord.core.tasks.cache.sharing import dependents
from coord.core.tasks.commands.claim import Claimed, ClaimTasks, HandedOut
from coord.core.tasks.commands.match import MatchTasks, WaitingClaim
from coord.core.tasks.commands.priority import SetTaskPriority
from coord.core.tasks.commands.queues import (
    DeleteQueue,
    PauseQueue,
    QueueDeleted,
    Redriven,
    RedriveQueue,
    SetNamespaceQuota,
    SetQueue,
)
from coord.core.tasks.commands.reports import (
    CompleteItem,
    CompleteTasks,
    FailItem,
    FailTasks,
    HeartbeatItem,
    HeartbeatTasks,
    ItemOutcomes,
    ReleaseItem,
    ReleaseTasks,
)
from coord.core.tasks.commands.submit import CancelTask, RetryTask, SubmitTasks, TaskChanged
from coord.core.tasks.flows import CommittedAck
from coord.core.tasks.holding import stopped_by
from coord.core.tasks.lifecycle.admitting import Submitted
from coord.core.tasks.lifecycle.hedges import is_hedged
from coord.core.tasks.mail import Restart
from coord.core.tasks.queries import namespace_use
from coord.core.tasks.records import Task, task_id_of
from coord.core.tasks.retry_policy import has_retry_policy
from coord.core.tasks.sparing import is_spared
from coord.core.workflows.queries.views import grace_of
from coord.core.workflows.state.records import FlowNode
from coord.node.codec.compressed import Compressible
from coord.node.codec.errors import DecodeError
from coord.node.codec.lookup import Lookup, ReplyBuilder, header_only
from coord.node.codec.principal import principal_in, principal_text
from coord.node.codec.row import MAX_PARTS, Counted, Kind, row_of
from coord.node.codec.tasks.journal_entries import MAX_HANDOVERS_BYTES, handover_message
from coord.node.codec.tasks.specs import parent_in, receipt_in, spec_in
from coord.node.codec.tasks.traces import show_trace, trace_in
from coord.node.codec.tasks.types import reading_in
from coord.node.codec.workflows.definitions import commit_in
from coord.node.codec.workflows.inputs import part_of
from coord.pb import cluster_pb2, common_pb2, task_pb2

_DELETED_AT_ONCE: Final = 500  # tasks of a queue: some 5 ms of work
_LAST_FORMAT_WITHOUT_SPARING: Final = 6  # the `journal_format` in the claims of 0.9.0


class TaskKind(Kind):
    """Commands about tasks and queues."""

    SUBMIT_TASKS = 10
    CLAIM_TASKS = 11
    HEARTBEAT_TASKS = 12
    COMPLETE_TASKS = 13
    FAIL_TASKS = 14
    RELEASE_TASKS = 15
    CANCEL_TASK = 16
    RETRY_TASK = 17
    REDRIVE_QUEUE = 18
    PAUSE_QUEUE = 19
    SET_QUEUE = 20
    DELETE_QUEUE = 21
    MATCH_TASKS = 23
    PAUSE_TASK = 24
    SET_TASK_PRIORITY = 89
    SET_NAMESPACE_QUOTA = 130


K = TaskKind


def _submit(m: task_pb2.SubmitRequest) -> SubmitTasks:
    specs, traces = [spec_in(task) for task in m.tasks], tuple(map(trace_in, m.traces))
    acks = tuple([CommittedAck(a.topic, a.subscription, a.offset, a.token) for a in m.acks])
    readings = tuple(map(reading_in, m.readings))
    return SubmitTasks(
        specs,
        m.refuse_infeasible,
        m.gang,
        parent_in(m),
        m.version,
        traces,
        acks,
        readings,
        receipt_in(m),
    )


def _claim(m: task_pb2.ClaimRequest) -> ClaimTasks:
    dialect = m.journal_dialect
    is_earlier = m.journal_format == _LAST_FORMAT_WITHOUT_SPARING and not dialect
    return ClaimTasks(tuple(m.queues), m.max_tasks, m.lease_ttl_ms, m.worker, dialect, is_earlier)


def _waiting_claim(m: task_pb2.WaitingClaim) -> WaitingClaim:
    request_id = RequestId(m.session_id, m.sequence, m.acked_below)
    try:
        command = _claim(task_pb2.ClaimRequest.FromString(m.request))
    except ProtobufDecodeError as error:
        raise DecodeError(f"not a valid ClaimRequest: {error}") from None
    return WaitingClaim(request_id, command, principal_in(m.principal or "anonymous"))


def _match(m: task_pb2.MatchRequest) -> MatchTasks:
    return MatchTasks(m.queue, tuple([_waiting_claim(one) for one in m.claims]))


def match_request(queue: str, claims: Iterable[tuple[RequestId, bytes, Principal]]) -> bytes:
    """The bytes of the request that matches a queue with these claims: each with its identity, its
    own request as it came, and the caller."""
    waiting = [
        task_pb2.WaitingClaim(
            session_id=one.session_id,
            sequence=one.sequence,
            acked_below=one.acked_below,
            request=request,
            principal="" if principal == ANONYMOUS else principal_text(principal),
        )
        for one, request, principal in claims
    ]
    return task_pb2.MatchRequest(queue=queue, claims=waiting).SerializeToString()


def _heartbeat_item(m: task_pb2.HeartbeatItem) -> HeartbeatItem:
    return HeartbeatItem(
        m.task_id,
        m.fencing_token,
        m.checkpoint if m.HasField("checkpoint") else None,
        m.progress_permille if m.HasField("progress_permille") else None,
        m.paused_ms,
        m.stop_error,
    )


def _heartbeat(m: task_pb2.HeartbeatRequest) -> HeartbeatTasks:
    return HeartbeatTasks([_heartbeat_item(item) for item in m.items])


def _complete(m: task_pb2.CompleteRequest) -> CompleteTasks:
    item_of = CompleteItem
    return CompleteTasks(
        [
            item_of(
                item.task_id,
                item.fencing_token,
                item.result,
                _charges_in(item),
                commit_in(item.commit) if item.HasField("commit") else None,
            )
            for item in m.items
        ]
    )


def _charges_in(m: task_pb2.CompleteItem | task_pb2.FailItem) -> dict[str, int] | None:
    charges = m.charges
    return dict(charges) if charges else None


def _fail_item(m: task_pb2.FailItem) -> FailItem:
    return FailItem(
        m.task_id,
        m.fencing_token,
        m.error,
        m.retryable,
        m.retry_after_ms if m.HasField("retry_after_ms") else None,
        _charges_in(m),
        m.fault,
        m.error_class,
    )


def _fail(m: task_pb2.FailRequest) -> FailTasks:
    return FailTasks([_fail_item(item) for item in m.items])


def _release(m: task_pb2.ReleaseRequest) -> ReleaseTasks:
    item_of = ReleaseItem
    return ReleaseTasks(
        [
            item_of(
                item.task_id,
                item.fencing_token,
                item.delay_ms,
                item.reason,
                item.rejected_by,
                _restart(item.restart) if item.HasField("restart") else None,
                item.cause,
            )
            for item in m.items
        ]
    )


def _restart(m: task_pb2.Restart) -> Restart:
    return Restart(m.state, m.form, tuple(sorted(m.labels.items())), m.fairness_key)


def _redrive(m: task_pb2.RedriveRequest) -> RedriveQueue:
    return RedriveQueue(m.queue, m.limit or LIMITS.max_list_items)


def _set_queue(m: task_pb2.SetQueueRequest) -> SetQueue:
    return SetQueue(
        m.queue,
        m.quota_tasks if m.HasField("quota_tasks") else None,
        m.quota_bytes if m.HasField("quota_bytes") else None,
        m.policy,
        dict(m.weights) or None,
        m.retries_per_minute if m.HasField("retries_per_minute") else None,
        m.order,
        m.ageing_ms if m.HasField("ageing_ms") else None,
        tuple(m.speeds),
        m.fairness_charge,
        m.placement,
        m.placement_seed if m.HasField("placement_seed") else None,
        m.events_topic if m.HasField("events_topic") else None,
        m.expected,
    )


def _delete_queue(m: task_pb2.DeleteQueueRequest) -> DeleteQueue:
    return DeleteQueue(m.queue, m.force, m.limit or _DELETED_AT_ONCE)


def _submitted(command: Any, reply: Submitted, lookup: Lookup) -> Message:
    message = task_pb2.SubmitResponse()
    add = message.tasks.add
    for task_id, revision, existed in reply.tasks:
        if existed:
            add(task_id=task_id, revision=revision, existed=True)
        else:
            add(task_id=task_id, revision=revision)
    return message


def _claimed(command: Any, reply: Claimed, lookup: Lookup) -> Message:
    response = ClaimResponse(lookup)
    for handed_out in reply.tasks:
        response.add(handed_out)
    return response.message


class ClaimResponse:
    """The response to a claim, which is made task by task."""

    __slots__ = ("_add", "_lookup", "_room", "message")

    def __init__(self, lookup: Lookup) -> None:
        self.message = task_pb2.ClaimResponse()
        self._add = self.message.tasks.add
        self._lookup = lookup
        self._room = MAX_HANDOVERS_BYTES

    def add(
        self, handed_out: HandedOut, task: Task | None = None, node: FlowNode | None = None
    ) -> int:
        """Add a task, unless it was lost meanwhile: a repeated claim is answered with the first
        reply. Return how much work that was beside the usual: see `part_of`. A preview passes
        the `task`, which need not be held."""
        task_id, token, attempt, lease_ttl_ms = handed_out
        lookup, work = self._lookup, 0
        task = lookup.claimed_task(task_id, token) if task is None else task
        if task is None:
            return 0
        claimed = self._add(
            task_id=task_id,
            queue=task.queue[1],
            type=task.type,
            payload=lookup.read(task.payload),
            fencing_token=token,
            attempt=attempt,
            max_attempts=lookup.attempts_allowed(task),
            lease_ttl_ms=lease_ttl_ms,
        )
        state = lookup.state
        claimed.feature_level = state.level
        claimed.cluster_time_ms, claimed.claimed_unix_ms = state.now_ms, state.wall_ms
        claimed.submitted_unix_ms = task.submitted_wall_ms
        show_trace(state, task, claimed)
        if task.cache_key or task.kept or task.flow:
            claimed.feeds_cache = bool(dependents(state.task_tables, task))
        if is_hedged(state.task_tables, task):
            claimed.hedged = True
        if is_under_lock(state.level, state.task_tables, task):
            claimed.under_lock = True
        if task.queue[0] in state.task_tables.scheduling.hard_budgets:
            claimed.has_hard_budgets = True
        claimed.has_retry_policy = has_retry_policy(task.options)
        if state.ctx.spared_through or state.task_tables.spared.size:
            claimed.is_spared = is_spared(state.ctx, state.task_tables, task.serial)
        if task.flow is not None:
            claimed.payload, work = part_of(lookup.state, task, claimed.workflow, lookup.read, node)
        if state.task_tables.blobs.owners and may_have_pointers(state, task):
            claimed.has_pointers = True
        if task.options.payload_form:
            claimed.payload_form = task.options.payload_form  # type: ignore[assignment]
        if _has_more(task):
            _show_more(task, claimed, lookup.read)
            _show_rare(state, task, claimed)
        last = task.last_attempt
        if last is not None:
            claimed.handover.CopyFrom(
                handover_message(lookup.state, task, last, self._room, lookup.read)
            )
            self._room -= claimed.handover.ByteSize()
            _show_if_unpinned(state, task, claimed)
        return work


def _show_if_unpinned(state: State, task: Task, claimed: task_pb2.ClaimedTask) -> None:
    if not task.release and state.task_tables.releases.is_left_unpinned(state.level, task):
        claimed.release_problem = "the run began unpinned"


def _show_rare(state: State, task: Task, claimed: task_pb2.ClaimedTask) -> None:
    if task.lost_leases:
        claimed.max_lost_leases = lost_leases_allowed(task)
    is_child = task.flow is not None or task.serial in state.task_tables.family.links
    if fallback := state.task_tables.releases.fallback(state.level, task, is_child=is_child):
        claimed.release, claimed.is_behind, claimed.release_problem, claimed.is_bound = fallback


def _has_more(task: Task) -> bool:
    """Few tasks use these fields, and every field that is set takes its time."""
    options = task.options
    return bool(
        task.priority
        or task.checkpoint
        or task.release
        or task.labels
        or task.lost_leases
        or task.needs
        or options.attempt_timeout_ms
        or options.progress_timeout_ms
    )


def _show_more(task: Task, claimed: task_pb2.ClaimedTask, read: Read) -> None:
    claimed.priority = task.priority
    claimed.checkpoint = read(task.checkpoint)
    claimed.lost_leases = task.lost_leases
    claimed.attempt_timeout_ms = task.options.attempt_timeout_ms
    claimed.progress_timeout_ms = task.options.progress_timeout_ms
    if task.labels:
        claimed.labels.update(dict(task.labels))
    if task.needs is not None and task.needs.demands is not None:
        claimed.resources.update(dict(task.needs.demands.resources))
        show_gang(task.serial, task.needs, claimed)


def show_gang(
    serial: int, needs: Needs | None, message: task_pb2.ClaimedTask | task_pb2.TaskInfo
) -> None:
    """Say which gang a task belongs to, if any."""
    demands = None if needs is None else needs.demands
    if demands is not None and demands.gang:
        gang = message.gang
        gang.task_id, gang.size = task_id_of(demands.gang), demands.gang_size
        gang.index = serial - demands.gang


def item_error(rejected: Rejected) -> common_pb2.ItemError:
    """A refusal as part of a response."""
    return common_pb2.ItemError(
        reason=rejected.reason.value,
        message=text_of(rejected),
        metadata=shown_metadata(rejected),
    )


def _outcomes(response: Any) -> ReplyBuilder:
    def build(command: Any, reply: ItemOutcomes, lookup: Lookup) -> Message:
        message = response()
        add = message.results.add
        for state, revision, rejected in reply.items:
            if rejected is None:
                add(state=state, revision=revision)
            else:
                add(state=state, revision=revision, error=item_error(rejected))
        answer: Message = message
        return answer

    return build


def _renewed(command: HeartbeatTasks, reply: ItemOutcomes, lookup: Lookup) -> Message:
    """Say of each lease that was renewed whether its task is paused or its workflow is stopping."""
    answer: Any = _renewals(command, reply, lookup)
    for item, result in zip(command.items, answer.results, strict=True):
        task = lookup.claimed_task(item.task_id, item.fencing_token)
        grace = None if task is None else grace_of(lookup.state, task)
        if grace is not None:
            result.grace_ms, result.ending_reason = grace
        if task is not None and stopped_by(lookup.state.task_tables, task.serial):
            result.paused = True
    message: Message = answer
    return message


_renewals: Final = _outcomes(task_pb2.HeartbeatResponse)


def _set_namespace_quota(m: cluster_pb2.SetNamespaceQuotaRequest) -> SetNamespaceQuota:
    return SetNamespaceQuota(m.namespace, m.limit_tasks, m.limit_bytes)


def _namespace_quota(command: SetNamespaceQuota, reply: Done, lookup: Lookup) -> Message:
    return namespace_quota_message(lookup.state, command.namespace)


def namespace_quota_message(state: State, namespace: str) -> cluster_pb2.NamespaceQuotaResponse:
    """Return what the tasks of a namespace take, and may take, as a message."""
    taken, (tasks, size) = namespace_use(state, namespace)
    return cluster_pb2.NamespaceQuotaResponse(
        tasks=taken.tasks, limit_tasks=tasks, bytes=taken.size, limit_bytes=size
    )


_TASKS: Final = (
    Counted("tasks", LIMITS.max_batch_items),
    Counted("traces", LIMITS.max_batch_items),
)
_QUEUES: Final = (Counted("queues", LIMITS.max_queues_per_call),)
_ITEMS: Final = (Counted("items", LIMITS.max_batch_items),)

ROWS: Final = (
    row_of(
        K.SUBMIT_TASKS,
        SubmitTasks,
        _submit,
        _submitted,
        counted=(*_TASKS, Counted("acks", LIMITS.max_batch_items)),
        compressible=Compressible("tasks", "payload"),
    ),
    row_of(K.CLAIM_TASKS, ClaimTasks, _claim, _claimed, counted=_QUEUES),
    # The leader answers the claims themselves.
    row_of(
        K.MATCH_TASKS,
        MatchTasks,
        _match,
        header_only(task_pb2.ClaimResponse),
        request=task_pb2.MatchRequest,
        level=PLACEMENT_LEVEL,
        counted=(Counted("claims", LIMITS.max_matched_claims),),
    ),
    row_of(
        K.HEARTBEAT_TASKS,
        HeartbeatTasks,
        _heartbeat,
        _renewed,
        counted=_ITEMS,
        compressible=Compressible("items", "checkpoint"),
    ),
    row_of(
        K.COMPLETE_TASKS,
        CompleteTasks,
        _complete,
        _outcomes(task_pb2.CompleteResponse),
        counted=_ITEMS,
        max_parts=LIMITS.max_map_items + MAX_PARTS,
        compressible=Compressible("items", "result"),
    ),
    row_of(K.FAIL_TASKS, FailTasks, _fail, _outcomes(task_pb2.FailResponse), counted=_ITEMS),
    row_of(
        K.RELEASE_TASKS, ReleaseTasks, _release, _outcomes(task_pb2.ReleaseResponse), counted=_ITEMS
    ),
    row_of(K.SET_TASK_PRIORITY, SetTaskPriority, reply=TaskChanged, level=PRIORITY_LEVEL),
    row_of(K.PAUSE_TASK, PauseTask, reply=TaskChanged, level=CONTROLS_LEVEL),
    row_of(K.CANCEL_TASK, CancelTask, reply=TaskChanged),
    row_of(K.RETRY_TASK, RetryTask, reply=TaskChanged),
    row_of(K.REDRIVE_QUEUE, RedriveQueue, _redrive, reply=Redriven),
    row_of(K.PAUSE_QUEUE, PauseQueue),
    row_of(
        K.SET_QUEUE,
        SetQueue,
        _set_queue,
        level=QUOTAS_LEVEL,
        counted=(Counted("speeds", MAX_SPEEDS),),
    ),
    row_of(
        K.SET_NAMESPACE_QUOTA,
        SetNamespaceQuota,
        _set_namespace_quota,
        _namespace_quota,
        level=NAMESPACES_LEVEL,
    ),
    row_of(K.DELETE_QUEUE, DeleteQueue, _delete_queue, reply=QueueDeleted, level=QUOTAS_LEVEL),
)
