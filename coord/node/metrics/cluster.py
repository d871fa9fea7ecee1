"""The metrics of the replicated state as a whole.

Only the leader exports them, so a sum over all nodes counts everything once."""

from __future__ import annotations

from typing import Final

from coord.core.backups.state import backups_of
from coord.core.boards.state import board_store
from coord.core.explain.counts import object_counts
from coord.core.locks.state import BARRIER, GROUP, PLAIN
from coord.core.schedules.state import MISSED, SKIPPED, STARTED, schedule_tables
from coord.core.tasks.extensions import KEY_REASONS, REASONS
from coord.core.topics.state import topic_tables
from coord.core.workflows.state.tables import flow_tables
from coord.node.metrics.families import Counter, Family, Gauge, LabelValues, Node


def _backup_age_s(node: Node) -> float | None:
    created_ms = backups_of(node.state).created_unix_ms
    return max(0, node.backend.clock.wall_ms() - created_ms) / 1000 if created_ms else None


def _backup_interval_s(node: Node) -> float:
    of_peers_ms = max(node.peer_backup_intervals_ms.values(), default=0)
    return (node.backend.backups.interval_ms or of_peers_ms) / 1000


def _restorable_age_s(node: Node) -> dict[LabelValues, float]:
    activity, now_ms = node.backend.backups, node.backend.clock.wall_ms()
    moments = {"first": activity.restorable_from_ms, "last": activity.restorable_until_ms}
    return {(name,): max(0, now_ms - at) / 1000 for name, at in moments.items() if at}


def _schedule_outcomes(node: Node) -> dict[LabelValues, float]:
    totals = schedule_tables(node.state).totals
    return {(outcome,): totals.get(outcome) or 0 for outcome in (STARTED, SKIPPED, MISSED)}


def _evictions(node: Node) -> dict[LabelValues, float]:
    totals = node.state.task_tables.extensions.evictions
    return {(reason,): totals.get(reason) or 0 for reason in REASONS}


def _key_evictions(node: Node) -> dict[LabelValues, float]:
    extensions = node.state.task_tables.extensions
    return {(reason,): extensions.evicted_keys(reason) for reason in KEY_REASONS}


def _object_shares(node: Node) -> dict[LabelValues, float]:
    return {(one.kind,): one.objects / one.limit for one in object_counts(node.state)}


def _holders(node: Node) -> dict[LabelValues, float]:
    counts = dict(node.state.lock_tables.shares_by_kind)
    counts[PLAIN] += len(node.state.locks)
    return {(kind,): count for kind, count in counts.items() if kind != BARRIER}


def _waiters(node: Node) -> dict[LabelValues, float]:
    counts = node.state.lock_tables.waiters_by_kind
    return {(kind,): count for kind, count in counts.items() if kind != GROUP}


CLUSTER: Final[tuple[Family, ...]] = (
    Gauge("coord_revision", "The revision of the state.", lambda node: node.state.revision),
    Gauge(
        "coord_on_hold",
        "1 while a restored cluster waits for `coord cluster resume`.",
        lambda node: node.state.ctx.on_hold,
    ),
    Gauge(
        "coord_objects_used_ratio",
        "The number of objects of a kind, as a share of its limit. A limit for each owner, such as "
        "`keys_of_one_board`, appears once an owner has reached 80% of it.",
        _object_shares,
        ("kind",),
    ),
    Gauge("coord_sessions", "Open sessions.", lambda node: len(node.state.sessions)),
    Gauge("coord_queues", "Queues.", lambda node: len(node.state.queues)),
    Gauge(
        "coord_tasks",
        "Tasks, including finished ones that are retained.",
        lambda node: len(node.state.tasks),
    ),
    Gauge(
        "coord_workflows",
        "Workflows, including finished ones that are retained.",
        lambda node: len(flow_tables(node.state).by_name),
    ),
    Counter(
        "coord_failed_runs_evicted_total",
        "Dead tasks and failed workflows that were evicted within 14 days to admit new work.",
        _evictions,
        ("reason",),
    ),
    Counter(
        "coord_idempotency_keys_evicted_total",
        "Idempotency keys, workflow IDs and message IDs that were evicted after their guaranteed "
        "period to admit new work. A repeated request with one of them runs again.",
        _key_evictions,
        ("reason",),
    ),
    Gauge("coord_schedules", "Schedules.", lambda node: len(schedule_tables(node.state).schedules)),
    Gauge(
        "coord_schedules_paused",
        "Paused schedules.",
        lambda node: schedule_tables(node.state).paused,
    ),
    Gauge(
        "coord_schedules_blocked",
        "Schedules whose run is refused, for example by a quota or for lack of rights.",
        lambda node: schedule_tables(node.state).blocked,
    ),
    Counter(
        "coord_schedule_runs_total",
        "Runs of schedules that were started, skipped by the overlap policy, or missed.",
        _schedule_outcomes,
        ("outcome",),
    ),
    Gauge(
        "coord_topics",
        "Topics, including mailboxes.",
        lambda node: len(topic_tables(node.state).topics),
    ),
    Gauge(
        "coord_subscriptions",
        "Subscriptions of topics.",
        lambda node: len(topic_tables(node.state).subscriptions),
    ),
    Gauge("coord_keys", "Keys in the key-value store.", lambda node: len(node.state.kv)),
    Gauge("coord_key_leases", "Leases on keys.", lambda node: len(node.state.kv.leases)),
    Gauge(
        "coord_boards",
        "Boards that have keys, named or of workflows.",
        lambda node: len(board_store(node.state).boards),
    ),
    Gauge(
        "coord_board_keys",
        "Keys on all boards.",
        lambda node: len(board_store(node.state).entries),
    ),
    Gauge(
        "coord_board_bytes",
        "The size of all board entries, without values of more than 1 MiB.",
        lambda node: board_store(node.state).size,
    ),
    Gauge(
        "coord_board_watches",
        "Keys of boards that tasks are waiting for, counted once for each wait.",
        lambda node: len(board_store(node.state).watches),
    ),
    Gauge(
        "coord_locks_held",
        "Holders of locks and semaphores, leaders of elections, and members of groups.",
        _holders,
        ("kind",),
    ),
    Gauge(
        "coord_lock_waiters",
        "Callers that wait for a lock, for permits, in an election or at a barrier.",
        _waiters,
        ("kind",),
    ),
    Gauge(
        "coord_backup_age_seconds",
        "The age of the newest backup, scheduled or not. Absent before the first one.",
        _backup_age_s,
    ),
    Gauge(
        "coord_backup_interval_seconds",
        "The interval between scheduled backups, or 0 without a schedule. A leader without backup "
        "settings reports the longest interval of the other members.",
        _backup_interval_s,
    ),
    Gauge(
        "coord_backup_restorable_age_seconds",
        "The age of the `first` and the `last` moment of the latest period that continuous backup "
        "can restore. Absent if the leader knows of none.",
        _restorable_age_s,
        ("moment",),
    ),
    Gauge(
        "coord_token_expiry_timestamp_seconds",
        "When the next API token expires that was issued for a week or more, and whose user is "
        "enabled and has no later one. Absent if there is none.",
        lambda node: node.token_expiry.unix_s,
    ),
)
