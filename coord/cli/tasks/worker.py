"""`coord worker`: the workers of the cluster, and what they offer to tasks."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import asdict
from typing import Annotated, Any

import typer

from coord.cli.output import Column
from coord.cli.remote import Remote, group, remote
from coord.cli.staleness import AtMost, HoweverOld, age_json, show_age, staleness
from coord.cli.tasks.session import as_session_id
from coord.cli.tasks.views import blocker_json, blocker_lines
from coord.common.terminal.text import counted, duration
lazy from coord.client import Client, ResourceInfo, SessionInfo, Stale, WorkerInfo, WorkerLoad
lazy from coord.client.diagnosis.load import cpu_text

MAX_SHOWN = 5
OF_SESSION = ("locks_held", "ttl_ms", "remaining_ms", "opened_unix_ms")

app = group("worker", "Agents that claim tasks.")

Worker = Annotated[
    str, typer.Argument(metavar="WORKER", help="Worker id, as shown by 'coord worker list'.")
]
COLUMNS = (
    "worker",
    Column("name", wraps=True),
    "state",
    Column("queues", wraps=True),
    Column("types", rank=4, wraps=True),
    Column("labels", rank=3, wraps=True),
    Column("resources", rank=2, wraps=True),
    "slots",
    "busy",
    Column("stuck", wraps=True),
    Column("expires in", rank=1),
)


@remote(app, "list")
async def list_workers(
    cli: Remote,
    stale: HoweverOld = False,
    max_stale_ms: AtMost = None,
) -> None:
    """List the workers with their capacity and usage."""
    allowed = staleness(stale, max_stale_ms)
    async with cli.client() as client:
        offers = await _offers(client, allowed)
        sessions = await client.sessions.list(kind="worker", stale=allowed)
    known = {one.session_id: one for one in sessions}
    # Clients of another kind are workers too once they have declared an offer.
    found = {**{one.session_id: undeclared(one) for one in sessions}, **offers}
    workers = [(known.get(session_id), found[session_id]) for session_id in sorted(found)]
    show_age(allowed)
    if cli.out.is_json:
        cli.out.json({"workers": [worker_json(*one) for one in workers], **age_json(allowed)})
    else:
        cli.out.table(COLUMNS, [worker_row(*one) for one in workers], "no workers are connected")


async def _offers(client: Client, allowed: Stale | None) -> Mapping[int, WorkerInfo]:
    return {one.session_id: one for one in await client.workers.list(stale=allowed)}


def undeclared(session: SessionInfo) -> WorkerInfo:
    """Return the offer of a worker that has declared none."""
    return WorkerInfo(
        session.session_id,
        session.name,
        session.queues,
        labels=session.labels,
        slots=session.slots,
        busy=session.tasks_held,
        stuck=session.stuck,
    )


@remote(app, "drain")
async def drain(cli: Remote, worker: Worker) -> None:
    """Stop assigning tasks to a worker. It keeps its running tasks."""
    await _drain(cli, as_session_id(worker), draining=True)


@remote(app, "resume")
async def resume(cli: Remote, worker: Worker) -> None:
    """Resume assigning tasks to a drained worker."""
    await _drain(cli, as_session_id(worker), draining=False)


async def _drain(cli: Remote, session_id: int, *, draining: bool) -> None:
    async with cli.client() as client:
        change = client.workers.drain if draining else client.workers.resume
        await change(session_id)
    if cli.out.is_json:
        cli.out.json({"id": str(session_id), "draining": draining})
    else:
        cli.out.line(f"worker {session_id} {'is draining' if draining else 'accepts tasks again'}")


@remote(app, "explain")
async def explain(cli: Remote, worker: Worker) -> None:
    """Explain why a worker gets no tasks: what blocks the ready tasks in each of its queues."""
    session_id = as_session_id(worker)
    async with cli.client() as client:
        found = await client.workers.explain(session_id)
    if cli.out.is_json:
        queues = [
            {
                "queue": one.queue,
                "ready": one.ready,
                "takeable": one.takeable,
                "blocked_by": [blocker_json(blocker) for blocker in one.blocked_by],
            }
            for one in found.queues
        ]
        facts = {"id": str(session_id), "summary": found.summary, "queues": queues}
        cli.out.json(
            {**facts, "task_ids": list(found.task_ids), "load": found.load and asdict(found.load)}
        )
        return
    cli.out.line(found.summary)
    if found.load:
        cli.out.line(load_text(found.load))
    if found.task_ids:
        cli.out.line(f"It holds {', '.join(found.task_ids)}.")
    cli.out.table(
        ("queue", "ready", "takeable", Column("held by", wraps=True)),
        [
            (one.queue, one.ready, one.takeable, "; ".join(blocker_lines(one.blocked_by)))
            for one in found.queues
        ],
        "it serves no queues",
    )


def worker_json(session: SessionInfo | None, worker: WorkerInfo) -> dict[str, Any]:
    """Return every property of a worker under a stable key. What only its session tells is null if
    that is not known."""
    return {
        "id": str(worker.session_id),
        "session_id": worker.session_id,
        "name": worker.name,
        "queues": list(worker.queues),
        "types": list(worker.types),
        "labels": dict(worker.labels),
        "resources": {
            name: {"total": one.total, "used": one.used} for name, one in worker.resources.items()
        },
        "slots": worker.slots,
        "busy": worker.busy,
        "stuck": list(worker.stuck),
        "draining": worker.draining,
        "load": worker.load and asdict(worker.load),
        "tasks_held": worker.busy,
        **{name: getattr(session, name, None) for name in OF_SESSION},
    }


def worker_row(session: SessionInfo | None, worker: WorkerInfo) -> tuple[object, ...]:
    return (
        worker.session_id,
        worker.name,
        "draining" if worker.draining else "running",
        ",".join(worker.queues),
        ",".join(filter(None, worker.types)) or ("untyped" if worker.types else "all"),
        ",".join(f"{key}={value}" for key, value in sorted(worker.labels.items())),
        resources_text(worker.resources),
        worker.slots,
        worker.busy,
        stuck_slots(worker.stuck),
        "" if session is None else duration(session.remaining_ms),
    )


def load_text(load: WorkerLoad) -> str:
    """Return a worker's load as a sentence."""
    parts = [cpu_text(load)]
    if load.memory_capacity_bytes:
        parts.append(f"memory {load.memory_bytes >> 20} of {load.memory_capacity_bytes >> 20} MiB")
    parts.append(f"event-loop lag {load.loop_lag_ms} ms")
    if load.slots:
        parts.append(counted(load.slots, "automatic slot"))
    return f"Load: {', '.join(parts)}."


def resources_text(resources: Mapping[str, ResourceInfo]) -> str:
    """Return how much is used of each resource."""
    return ", ".join(f"{name} {one.used}/{one.total}" for name, one in sorted(resources.items()))


def stuck_slots(task_ids: Sequence[str]) -> str:
    """Return how many slots hang, and on which tasks."""
    if not task_ids:
        return ""
    shown = ",".join(task_ids[:MAX_SHOWN])
    return f"{len(task_ids)}: {shown}" + (",..." if len(task_ids) > MAX_SHOWN else "")
