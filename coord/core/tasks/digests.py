"""What the commands about tasks and queues ask for, as a number."""

from __future__ import annotations

from collections.abc import Iterable
from struct import Struct
from typing import Final
from zlib import crc32

from coord.core.base.digests import Mix, digest_of, mix_bytes, mix_plain
from coord.core.base.request import labels_of
from coord.core.scheduling.legacy import needs_text
from coord.core.tasks.commands import (
    CancelTask,
    ChargeTask,
    ClaimTasks,
    CompleteTasks,
    DeleteQueue,
    FailTasks,
    HeartbeatTasks,
    MatchTasks,
    PauseQueue,
    RedriveQueue,
    ReleaseTasks,
    RetryTask,
    ReturnLimit,
    SetNamespaceQuota,
    SetQueue,
    SubmitTasks,
    TakeLimit,
)
from coord.core.tasks.commits import Commit, CommittedItem
from coord.core.tasks.spec import TaskSpec
from coord.core.workflows.definition_rows import node_row

_pack_numbers: Final = Struct("<x12q").pack
_pack_retries: Final = Struct("<x3q").pack
_SAME_ORDER: Final = (0, None, (), 0)
_SAME_PLACEMENT: Final = (0, None)


def spec_digest(spec: TaskSpec, legacy: bool = False) -> int:
    """Return the digest of one submitted task; with `legacy`, by the rule of the older levels."""
    return digest_of(spec, _spec if legacy else None)


def _held(crc: int, task_id: str, token: int) -> int:
    return crc32(f"{task_id} {token}".encode(), crc)


def _spec(crc: int, m: TaskSpec) -> int:
    queue, payload = m.queue.encode(), m.payload
    rest = _rest_of(m)
    crc = crc32(payload, crc32(queue, crc ^ len(queue)) ^ len(payload))
    return crc32(rest, crc) if rest else crc


def _rest_of(m: TaskSpec) -> bytes:
    """Return all but queue and payload; empty if nothing differs from the defaults.

    No text in it has a zero byte."""
    rest = b""
    if m.idempotency_key or m.type or m.labels:
        texts = [m.idempotency_key, m.type]
        for label in labels_of(m.labels):
            texts += label
        rest = "\0".join(texts).encode()
    if (
        m.priority
        or m.delay_ms
        or m.not_before_unix_ms
        or m.max_attempts
        or m.backoff_initial_ms
        or m.backoff_max_ms
        or m.backoff_multiplier_permille
        or m.attempt_timeout_ms
        or m.progress_timeout_ms
        or m.total_timeout_ms
        or m.retention_ms
        or m.max_lost_leases
    ):
        rest += _pack_numbers(
            m.priority,
            m.delay_ms,
            m.not_before_unix_ms,
            m.max_attempts,
            m.backoff_initial_ms,
            m.backoff_max_ms,
            m.backoff_multiplier_permille,
            m.attempt_timeout_ms,
            m.progress_timeout_ms,
            m.total_timeout_ms,
            m.retention_ms,
            m.max_lost_leases,
        )
    if m.schedule_to_start_timeout_ms or m.retry_jitter_permille or m.on_exhausted:
        rest += _pack_retries(
            m.schedule_to_start_timeout_ms, m.retry_jitter_permille, m.on_exhausted
        )
    if m.needs is not None:
        rest += b"\0" + needs_text(m.needs).encode()
    if m.deadline_ms or m.weight or m.size:
        rest += b"\0" + ascii((m.deadline_ms, m.weight, m.size)).encode()
    return rest


def _submit(crc: int, m: SubmitTasks) -> int:
    for spec in m.tasks:
        crc = _spec(crc, spec)
    if m.refuse_infeasible:
        crc = mix_plain(crc, ("refuse_infeasible",))
    if m.parent is not None:
        crc = mix_plain(crc, tuple(m.parent))
    if m.version:
        crc = mix_plain(crc, ("version", m.version))
    return mix_plain(crc, ("gang",)) if m.gang else crc


def claim_digest(crc: int, _: ClaimTasks) -> int:
    return crc


def _match(crc: int, _: MatchTasks) -> int:
    return crc  # it has no sequence, so nobody repeats it


def _heartbeat(crc: int, m: HeartbeatTasks) -> int:
    for item in m.items:
        crc = _held(crc, item.task_id, item.fencing_token)
        if item.checkpoint is not None:
            crc = mix_bytes(crc, item.checkpoint)
        crc = mix_plain(crc, (item.checkpoint is not None, item.progress_permille))
    return crc


def _complete(crc: int, m: CompleteTasks) -> int:
    for item in m.items:
        result = item.result
        crc = crc32(f"{item.task_id} {item.fencing_token}".encode(), crc)
        crc = crc32(result, crc ^ len(result))
        if item.charges is not None:
            crc = _charges(crc, item.charges)
        if item.commit is not None:
            crc = _commit(crc, item.commit)
    return crc


def mix_items(crc: int, items: Iterable[CommittedItem]) -> int:
    """Mix the items for maps into a digest."""
    for payload, key, limits in items:
        crc = crc32(payload, crc ^ len(payload))
        if key or limits:
            crc = mix_plain(crc, (key, limits))
    return crc


def _commit(crc: int, m: Commit) -> int:
    crc = mix_items(crc, m.items)
    for name, value, signal_id in m.signals:
        crc = mix_bytes(mix_plain(crc, (name, signal_id)), value)
    children = tuple([node_row(node) for node in m.children])
    return mix_plain(crc, (m.facts, len(m.items), children, m.releases))


def _charges(crc: int, charges: dict[str, int]) -> int:
    return mix_plain(crc, tuple(sorted(charges.items())))


def _fail(crc: int, m: FailTasks) -> int:
    for item in m.items:
        crc = _held(crc, item.task_id, item.fencing_token)
        crc = mix_plain(crc, (item.error, item.retryable, item.retry_after_ms))
        if item.charges is not None:
            crc = _charges(crc, item.charges)
        if item.fault:
            crc = mix_plain(crc, ("fault",))
        if item.error_class:
            crc = mix_plain(crc, ("class", item.error_class))
    return crc


def _release(crc: int, m: ReleaseTasks) -> int:
    for item in m.items:
        crc = mix_plain(_held(crc, item.task_id, item.fencing_token), (item.delay_ms, item.reason))
        if item.rejected_by:
            crc = mix_plain(crc, (item.rejected_by,))
    return crc


def _take_limit(crc: int, m: TakeLimit) -> int:
    return mix_plain(_held(crc, m.task_id, m.fencing_token), (m.name, m.use, m.cost))


def _return_limit(crc: int, m: ReturnLimit) -> int:
    return mix_plain(_held(crc, m.task_id, m.fencing_token), (m.name, m.use, m.result, m.charge))


def _charge(crc: int, m: ChargeTask) -> int:
    return mix_plain(_held(crc, m.task_id, m.fencing_token), tuple(m.totals))


def _cancel(crc: int, m: CancelTask) -> int:
    return mix_plain(crc, (m.task_id, m.reason))


def _retry(crc: int, m: RetryTask) -> int:
    return mix_plain(crc, (m.task_id,))


def _redrive(crc: int, m: RedriveQueue) -> int:
    return mix_plain(crc, (m.queue, m.limit))


def _pause(crc: int, m: PauseQueue) -> int:
    return mix_plain(crc, (m.queue, m.paused))


def _set_queue(crc: int, m: SetQueue) -> int:
    crc = mix_plain(crc, (m.queue, m.quota_tasks, m.quota_bytes, m.policy))
    if m.retries_per_minute is not None:
        crc = mix_plain(crc, ("retries", m.retries_per_minute))
    if m.weights is not None:
        crc = _charges(crc, m.weights)
    order = (m.order, m.ageing_ms, m.speeds, m.fairness_charge)
    if order != _SAME_ORDER:
        crc = mix_plain(crc, order)
    placement = (m.placement, m.placement_seed)
    return crc if placement == _SAME_PLACEMENT else mix_plain(crc, placement)


def _delete_queue(crc: int, m: DeleteQueue) -> int:
    return mix_plain(crc, (m.queue, m.force, m.limit))


def _set_namespace_quota(crc: int, m: SetNamespaceQuota) -> int:
    return mix_plain(crc, (m.namespace, m.tasks, m.bytes))


DIGESTS: Final[dict[type, Mix]] = {
    SubmitTasks: _submit,
    ClaimTasks: claim_digest,
    MatchTasks: _match,
    HeartbeatTasks: _heartbeat,
    CompleteTasks: _complete,
    FailTasks: _fail,
    ReleaseTasks: _release,
    TakeLimit: _take_limit,
    ReturnLimit: _return_limit,
    ChargeTask: _charge,
    CancelTask: _cancel,
    RetryTask: _retry,
    RedriveQueue: _redrive,
    PauseQueue: _pause,
    SetNamespaceQuota: _set_namespace_quota,
    SetQueue: _set_queue,
    DeleteQueue: _delete_queue,
}
