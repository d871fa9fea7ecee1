"""The values that each kind of button depends on. Those that change with ordinary progress are left
out. Each `expected` must equal the fingerprint in `coord.core.preconditions`."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from coord.client import (
    Client,
    DeadLetter,
    LimitInfo,
    LimitKey,
    NodeState,
    NotFoundError,
    QueueInfo,
    Schedule,
    Task,
    TopicInfo,
    Workflow,
    WorkflowNode,
)
from coord.client.schedules.types import OVERLAPS
from coord.common.checksum import crc32
from coord.common.fingerprints import fingerprint
from coord.web.dashboard.guard import Subject
from coord.web.dashboard.reading import PAGE_ROWS, optional

QUEUE_SETTINGS: Final = (
    *("quota_tasks", "quota_bytes", "policy"),
    *("retries_per_minute", "order", "ageing_ms"),
)


def task(one: Task) -> Subject:
    """Return the failure of a task, or its wait. A parked task is tried by each new worker, so only
    its reason counts."""
    name = f"Task {one.task_id}"
    if one.parked and not one.finished:
        return Subject(name, details=(one.parked, one.release))
    return Subject(name, fingerprint(one.mod_revision))


def priority(one: Task) -> Subject:
    """Return the priority of a task."""
    return Subject(f"The priority of task {one.task_id}", fingerprint(one.priority))


def workflow(one: Workflow) -> Subject:
    """Return the failure of a workflow. Its ID can be reused."""
    return Subject(f"Workflow {one.workflow_id}", fingerprint(one.create_revision, one.resumes))


def node(of: Workflow, one: WorkflowNode) -> Subject:
    """Return the question or failure of a node, or the fact that it has none."""
    expected = fingerprint(of.create_revision, of.resumes, one.request_id, one.asks)
    return Subject(f"Node {one.name} of workflow {of.workflow_id}", expected, of.digest)


def wait(of: Workflow, one: WorkflowNode) -> Subject:
    """Return the wait of a node for a signal. The cluster checks `ended_nodes` instead."""
    return node(of, one)._replace(details=(one.state is NodeState.OPEN, one.iteration))


def ended_nodes(one: Workflow) -> Subject:
    """Return how far a workflow has got."""
    expected = fingerprint(one.create_revision, one.resumes, one.nodes_ended)
    return workflow(one)._replace(expected=expected)


def node_named(of: Workflow, name: str) -> WorkflowNode:
    """Return a node. Raises NotFoundError."""
    if found := [one for one in of.nodes if one.name == name]:
        return found[0]
    raise NotFoundError(f"workflow {of.workflow_id} has no node {name}", "NODE_NOT_FOUND")


def limit(info: LimitInfo) -> Subject:
    """Return the settings of a limit."""
    rate, budget, one = info.rate, info.budget, info.breaker
    zone = budget.timezone if budget and budget.per else None
    expected = fingerprint(
        info.by,
        info.slots,
        rate and (rate.count, rate.period_ms, rate.burst),
        budget and (budget.amount, budget.period_ms, zone, budget.hard),
        one and (one.failures_permille, one.min_calls, one.open_ms, one.window_ms),
    )
    return Subject(f"Limit {info.name}", expected)


def limit_part(info: LimitInfo, part: str) -> Subject:
    """Return the "slots", "budget" or "rate" of a limit."""
    settings = {"slots": info.slots, "budget": info.budget, "rate": info.rate}
    return Subject(f"Limit {info.name}", details=(info.by, repr(settings[part])))


def key_budget(info: LimitInfo, key: LimitKey) -> Subject:
    """Return the budget of one key of a limit, and the default that it can return to."""
    expected = fingerprint(info.by, key.budget if key.overridden else None)
    return Subject(f"The budget of key “{key.key}”", expected, info.budget and info.budget.amount)


def queue(info: QueueInfo) -> Subject:
    """Return the settings of a queue that its form has."""
    values = [int(getattr(info, name)) for name in QUEUE_SETTINGS]
    return Subject(f"Queue {info.queue}", fingerprint(*values))


def schedule(one: Schedule) -> Subject:
    """Return when a schedule is due, and what it starts."""
    starts = (one.task.queue, one.task.type) if one.task else one.definition
    payload = one.task.payload if one.task else one.input
    policy = OVERLAPS.index(one.overlap), one.catch_up_ms, one.jitter_ms
    expected = fingerprint(one.cron, one.tz, one.every_ms, *policy, starts, crc32(payload))
    return Subject(f"Schedule {one.name}", expected)


def topic(one: TopicInfo) -> Subject:
    """Return what would be deleted with a topic."""
    expected = fingerprint(one.topic_id, one.last_offset, one.subscription_count)
    details = [(each.name, each.dead_letters) for each in one.subscriptions]
    return Subject(f"Topic {one.name}", expected, details)


def dead_letter(one: DeadLetter) -> Subject:
    """Return one dead letter. A topic that is created again has the same offsets."""
    expected = fingerprint(one.attempts, one.error)
    return Subject(f"Dead letter {one.offset}", expected, one.published_unix_ms)


async def read_subscription(client: Client, of: TopicInfo, name: str) -> Subject:
    """Return the number of a subscription's dead letters, and the first of them."""
    first = await client.topics.dead_letters(of.name, name, limit=PAGE_ROWS, omit_values=True)
    count = sum(one.dead_letters for one in of.subscriptions if one.name == name)
    details = [(one.offset, one.attempts, one.error) for one in first]
    return Subject(f"Subscription {name}", fingerprint(of.topic_id, count), details)


async def read_board(client: Client, name: str) -> Subject:
    """Return the last write of a named board, if the caller may list it, and its first keys."""
    listed = await optional(client.boards.list(name, limit=1)) or []
    expected = 0
    if listed and (info := listed[0]).name == name:
        expected = fingerprint(info.keys, info.size, info.written_unix_ms)
    first = await client.boards.named(name).list(limit=PAGE_ROWS, omit_values=True)
    return Subject(f"Board {name}", expected, [one.version for one in first])


def lease(lease_id: int, keys: Sequence[bytes]) -> Subject:
    """Return the keys that end with a lease."""
    return Subject(f"Lease {lease_id:x}", details=sorted(keys))
