"""`coord queue`: queues, their quotas, pause and resume."""

from __future__ import annotations

from dataclasses import asdict
from enum import StrEnum
from typing import Annotated, Any

import typer

from coord.cli.amounts import amounts
from coord.cli.deletions import deleting
from coord.cli.exits import USAGE, CommandError
from coord.cli.output import Column, note
from coord.cli.remote import Remote, group, remote
from coord.cli.staleness import AtMost, HoweverOld, age_json, show_age, staleness
from coord.cli.tasks.queue_order import (
    Charge,
    Order,
    Placement,
    order_facts,
    order_json,
    order_settings,
)
from coord.cli.values import payload_argument
from coord.common.terminal.options import whole
from coord.common.terminal.text import counted, duration
lazy from coord.client import Client, QueueInfo, RetentionPolicy
lazy from coord.client.transport.errors import NotFoundError

app = group("queue", "Task queues.")

Queue = Annotated[str, typer.Argument(metavar="QUEUE")]


class Policy(StrEnum):
    """The retention policies, as they are written on the command line."""

    REFUSE = "refuse"
    DROP_RESULTS_OLDEST = "drop_results_oldest"


LARGEST_QUOTA = 1 << 53
MOST_RETRIES = 1_000_000
LARGEST_SEED = (1 << 32) - 1
POLICIES = {policy: RetentionPolicy[policy.name] for policy in Policy}
_DROP_REASONS = {
    "full": "the topic or the namespace's quota was full",
    "denied": "the user who set the topic lacks a permission; set it again as another user",
    "loop": "it was about the notifier of a notifier",
}

COLUMNS = (
    Column("queue", wraps=True),
    "state",
    "ready",
    Column("scheduled", rank=2),
    Column("suspended", rank=2),
    "claimed",
    Column("completed", rank=1),
    "dead",
    Column("lost leases", rank=4),
    Column("oldest ready", rank=3),
)
COUNTS = (
    "ready",
    "scheduled",
    "suspended",
    "claimed",
    "dead",
    "submitted_total",
    "completed_total",
    "dead_total",
    "cancelled_total",
    "lost_leases_total",
    "retried_total",
    "oldest_ready_ms",
    "kept",
    "size_bytes",
    "tombstones",
    "forgotten_early_total",
    "quota_tasks",
    "quota_bytes",
    "retries_per_minute",
    "cached_results",
    "cache_hits_total",
    "cache_misses_total",
    "evictable_tasks",
    "evictable_bytes",
    "events_dropped_total",
)


@remote(app, "list")
async def list_queues(
    cli: Remote,
    stale: HoweverOld = False,
    max_stale_ms: AtMost = None,
) -> None:
    """List the queues with their counters."""
    allowed = staleness(stale, max_stale_ms)
    async with cli.client() as client:
        queues = await client.queues.list(stale=allowed)
    show_age(allowed)
    if cli.out.is_json:
        cli.out.json({"queues": [queue_json(queue) for queue in queues], **age_json(allowed)})
        return
    cli.out.table(
        COLUMNS,
        [
            (
                q.queue,
                queue_state(q),
                q.ready,
                q.scheduled,
                q.suspended,
                q.claimed,
                q.completed_total,
                q.dead,
                q.lost_leases_total,
                duration(q.oldest_ready_ms) if q.ready else "",
            )
            for q in queues
        ],
        "no queues; a queue is created when its first task is submitted",
    )


@remote(app, "get")
async def get(
    cli: Remote, queue: Queue, stale: HoweverOld = False, max_stale_ms: AtMost = None
) -> None:
    """Show one queue: its tasks, its quotas, and whether it accepts new tasks."""
    allowed = staleness(stale, max_stale_ms)
    async with cli.client() as client:
        found = await client.queues.get(queue, stale=allowed)
    show_age(allowed)
    if cli.out.is_json:
        cli.out.json({**queue_json(found), **age_json(allowed)})
    else:
        cli.out.facts(queue_facts(found))


@remote(app, "stats")
async def stats(cli: Remote, queue: Queue) -> None:
    """Show whether a queue's workers are keeping up, and how many workers it could use."""
    async with cli.client() as client:
        found = await client.queues.stats(queue)
    if cli.out.is_json:
        cli.out.json(asdict(found))
        return
    cli.out.facts(
        {
            "queue": found.queue,
            "ready": found.ready,
            "running": found.running,
            "oldest ready": duration(found.backlog_age_ms) if found.ready else "",
            "started": f"{found.started} in {duration(found.window_ms)}",
            "median wait": duration(found.start_p50_ms) if found.started else "",
            "p99 wait": duration(found.start_p99_ms) if found.started else "",
            "workers": f"{found.workers} with {counted(found.slots, 'slot')}",
            "could use": f"{found.wanted_workers} with {counted(found.wanted_slots, 'slot')}",
        }
    )


@remote(app, "set")
async def set_queue(
    cli: Remote,
    queue: Queue,
    quota_tasks: Annotated[
        int | None,
        whole(
            "--quota-tasks",
            high=LARGEST_QUOTA,
            help="Maximum number of tasks, including finished ones; 0 means unlimited.",
            show_default=False,
        ),
    ] = None,
    quota_bytes: Annotated[
        int | None,
        whole(
            "--quota-bytes",
            high=LARGEST_QUOTA,
            help="Maximum size of the tasks; 0 means unlimited.",
            show_default=False,
        ),
    ] = None,
    retention_policy: Annotated[
        Policy | None,
        typer.Option(
            help="What to do when a quota is reached: reject new tasks, or evict the oldest "
            "results."
        ),
    ] = None,
    retries_per_minute: Annotated[
        int | None,
        whole(
            "--retries-per-minute",
            high=MOST_RETRIES,
            help="Maximum retries per minute; further retries wait. 0 means unlimited.",
            show_default=False,
        ),
    ] = None,
    weight: Annotated[
        list[str] | None,
        typer.Option(
            "--weight",
            metavar="TENANT=N",
            help="Weight of a tenant, by fairness key; tenants without one have weight 1. "
            "Repeatable.",
        ),
    ] = None,
    order: Annotated[
        Order | None,
        typer.Option("--policy", help="Order of ready tasks that have equal priority."),
    ] = None,
    ageing: Annotated[
        str | None,
        typer.Option(
            metavar="DURATION",
            help="Raise a task's priority by one for each such period of waiting, such as 30s; 0 "
            "disables ageing.",
        ),
    ] = None,
    speed: Annotated[
        list[int] | None,
        typer.Option(
            "--speed",
            metavar="N",
            help="Worker speed for the cost policy. Repeatable, up to 8 times.",
        ),
    ] = None,
    charge: Annotated[
        Charge | None, typer.Option(help="What is shared fairly among tenants.")
    ] = None,
    placement: Annotated[
        Placement | None,
        typer.Option(help="How to choose among waiting workers for the next task."),
    ] = None,
    placement_seed: Annotated[
        int | None,
        whole(
            "--placement-seed",
            high=LARGEST_SEED,
            help="Seed for random placement; the same seed gives the same choices.",
            show_default=False,
        ),
    ] = None,
    events_topic: Annotated[
        str | None,
        typer.Option(
            metavar="TOPIC",
            help="Publish approvals, dead and parked runs and exhausted budgets to this topic; '' "
            "turns that off.",
        ),
    ] = None,
) -> None:
    """Configure a queue: quotas, retention, retry budget, order, fairness, placement and events.

    The queue is created if it does not exist."""
    settings = order_settings(order, ageing, speed, charge, placement, placement_seed)
    if events_topic is not None:
        settings["events_topic"] = events_topic
    given = (quota_tasks, quota_bytes, retention_policy, retries_per_minute, weight or None)
    if given == (None,) * len(given) and not settings:
        raise CommandError(
            "specify what to set: a quota, a policy, the retry budget or a weight", USAGE
        )
    weights = amounts(weight, "--weight") if weight else None
    policy = None if retention_policy is None else POLICIES[retention_policy]
    async with cli.client() as client:
        await client.queues.configure(
            queue,
            quota_tasks=quota_tasks,
            quota_bytes=quota_bytes,
            policy=policy,
            retries_per_minute=retries_per_minute,
            weights=weights,
            **settings,
        )
        found = await client.queues.get(queue)
    if cli.out.is_json:
        cli.out.json(queue_json(found))
    else:
        cli.out.facts(queue_facts(found))


@remote(app, "delete")
async def delete(
    cli: Remote,
    queue: Queue,
    force: Annotated[bool, typer.Option("--force", help="Cancel its unfinished tasks.")] = False,
) -> None:
    """Delete a queue with its results, dead tasks and idempotency keys.

    A queue with unfinished tasks is deleted only with --force, which cancels them."""
    async with cli.client() as client, deleting(cli, client) as deletion:
        client._core.on_deletion = deletion.applied_at
        deleted = await client.queues.delete(queue, force=force)
    line = f"{queue} deleted, with {deleted} {'task' if deleted == 1 else 'tasks'}"
    deletion.report(cli.out, line, queue=queue, deleted=deleted)


@remote(app, "pause")
async def pause(
    cli: Remote,
    queue: Queue,
    create: Annotated[
        bool, typer.Option("--create", help="Create the queue if it does not exist yet.")
    ] = False,
) -> None:
    """Pause a queue. It still accepts tasks, but assigns none to workers."""
    async with cli.client() as client:
        if not create:
            await must_exist(client, queue, "use --create to pause it before its first task")
        await client.queues.pause(queue)
    report(cli, queue, paused=True)


@remote(app, "resume")
async def resume(cli: Remote, queue: Queue) -> None:
    """Resume a paused queue."""
    async with cli.client() as client:
        await must_exist(client, queue, "run 'coord queue list' to see the queues")
        await client.queues.resume(queue)
    report(cli, queue, paused=False)


@remote(app, "clear-cache")
async def clear_cache(
    cli: Remote,
    queue: Queue,
    task_type: Annotated[
        str | None,
        typer.Option("--type", metavar="TYPE", help="Only this task type.", show_default="all"),
    ] = None,
    payload: Annotated[
        str | None,
        typer.Option(
            metavar="TEXT|@FILE|-",
            help="Only the result for this payload; - reads standard input.",
            show_default="all",
        ),
    ] = None,
) -> None:
    """Remove cached results, so that the next equal tasks run again."""
    if payload is not None and task_type is None:
        raise CommandError("--payload requires --type; use --type '' for untyped tasks", USAGE)
    content = None if payload is None else payload_argument(payload)
    async with cli.client() as client, deleting(cli, client) as deletion:
        removed = await client.queues.clear_cache(queue, type=task_type, payload=content)
    if cli.out.is_json:
        cli.out.json({"queue": queue, "removed": removed, "revision": deletion.revision})
    else:
        cli.out.line(f"removed {counted(removed, 'cached result')} from queue {queue}")
        if removed:
            deletion.show(cli.out)
        elif payload is not None:
            note(
                "the payload must match byte for byte: a Python task's is compact JSON, such as"
                " '\"text\"' with its quotes; `coord task get` shows it"
            )


async def must_exist(client: Client, queue: str, advice: str) -> None:
    """Refuse a name that is no queue, because it is usually a slip."""
    try:
        await client.queues.get(queue)
    except NotFoundError:
        raise CommandError(f"queue {queue!r} not found; {advice} (QUEUE_NOT_FOUND)") from None


def report(cli: Remote, queue: str, *, paused: bool) -> None:
    if cli.out.is_json:
        cli.out.json({"queue": queue, "paused": paused})
    else:
        cli.out.line(f"{queue} {'paused' if paused else 'resumed'}")


def queue_json(queue: QueueInfo) -> dict[str, Any]:
    counts = {name: getattr(queue, name) for name in COUNTS}
    return {
        "queue": queue.queue,
        "paused": queue.paused,
        "paused_by_task_id": queue.paused_by_task_id,
        **counts,
        "retention_policy": policy_name(queue.policy),
        "full_by": queue.full_by,
        "deleting": queue.deleting,
        "blocked": queue.blocked,
        "events_topic": queue.events_topic,
        "events_drop_reason": queue.events_drop_reason,
        **order_json(queue),
    }


def queue_state(queue: QueueInfo) -> str:
    """Return the first thing that hinders the queue."""
    if queue.deleting:
        return "deleting"
    if queue.full_by:
        return f"full ({queue.full_by})"
    if queue.paused_by_task_id:
        return f"paused ({queue.paused_by_task_id} ran out of attempts)"
    return "paused" if queue.paused else "running"


def queue_facts(queue: QueueInfo) -> dict[str, object]:
    """Return the properties of a queue for people."""
    return {
        "queue": queue.queue,
        "state": queue_state(queue),
        "ready": queue.ready,
        "blocked": queue.blocked or "",
        "scheduled": queue.scheduled,
        "suspended": queue.suspended or "",
        "claimed": queue.claimed,
        "dead": queue.dead,
        "oldest ready": duration(queue.oldest_ready_ms) if queue.ready else "",
        "kept": f"{queue.kept} tasks, {queue.size_bytes} bytes",
        "task quota": queue.quota_tasks or "none",
        "byte quota": queue.quota_bytes or "none",
        "retention policy": policy_name(queue.policy),
        "retries per minute": queue.retries_per_minute or "unlimited",
        "evicted early": queue.forgotten_early_total,
        "tombstones": queue.tombstones,
        "submitted": queue.submitted_total,
        "completed": queue.completed_total,
        "ended dead": queue.dead_total,
        "cancelled": queue.cancelled_total,
        "lost leases": queue.lost_leases_total,
        "retried": queue.retried_total,
        "cache": _cache_text(queue),
        "events topic": queue.events_topic,
        "events dropped": _drops_text(queue),
        **order_facts(queue),
    }


def _cache_text(queue: QueueInfo) -> str:
    hits, misses = queue.cache_hits_total, queue.cache_misses_total
    results = counted(queue.cached_results, "result")
    return f"{results}; hits: {hits}, misses: {misses}" if hits or misses else ""


def _drops_text(queue: QueueInfo) -> str:
    count, reason = queue.events_dropped_total, queue.events_drop_reason
    return f"{count}; the last one because {_DROP_REASONS.get(reason, reason)}" if count else ""


def policy_name(policy: RetentionPolicy) -> str:
    """Return a policy as in every input and output: refuse, drop_results_oldest."""
    return policy.name.lower()
