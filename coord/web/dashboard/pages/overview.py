"""The overview: the cluster's health, what needs a person, and the work over time."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator, Mapping, Sequence
from typing import Final, NamedTuple

from coord.client import ActivityPoint, ClusterStatus, MemberStatus, QueueInfo, WorkflowState
from coord.client.diagnosis.attention import count_attention
from coord.client.tasks.listing import summarize_queues
from coord.web.dashboard.charts import Series, chart, short
from coord.web.dashboard.reading import optional
from coord.web.dashboard.section import Section
from coord.web.dashboard.visit import Visit

section = Section()

_WINDOWS: Final = {"5m": 300_000, "15m": 900_000, "1h": 3_600_000}
_RECENT_MS: Final = 60_000
_SHOWN_QUEUES: Final = 5
_CERTIFICATE_WARNING_MS: Final = 14 * 86_400_000
_ALARMS: Final = {
    "DISK_FULL": "its disk is full. Free some space",
    "DISK_STALLED": "its disk does not respond. Check the disk",
    "DISK_FAILING": "it cannot write its run history. Check its disk and its log",
    "DISK_SLOW": "its disk is much slower than another node's. Check the disk",
    "CLIENT_PORT_UNREACHABLE": "most nodes cannot connect to its client port. Check the firewall",
    "CLOCK_WRONG": "its clock is over a minute from the majority's. Synchronize it with NTP",
    "SNAPSHOT_FAILED": "it cannot write a snapshot. Check its disk and its log",
    "LOG_TOO_LARGE": "its log keeps growing. Check why it writes no snapshot",
    "BACKUP_FAILED": "its last scheduled backup failed",
    "BACKUP_FORKED": "a copy of the cluster has written to its backup destination",
    "BACKUP_MOVED": "all nodes have moved. Unless this is a copy, run coord backup confirm-move",
    "BACKUP_UNENCRYPTED": "it lacks the key of the encrypted backups. Set its backup_key_file",
    "VALUES_MISSING": "it lacks stored values and is fetching them from other nodes",
    "VALUES_LOST": "no node has an intact copy of some values. Restore a backup",
}


class Alarm(NamedTuple):
    """A problem that needs an operator."""

    text: str
    tone: str = "bad"


class _Concern(NamedTuple):
    """A kind of work that waits for a person, and the page and query that list it."""

    label: str
    note: str
    page: str
    query: Mapping[str, str]
    tone: str = "bad"
    shows_zero: bool = True


class _Count(NamedTuple):
    label: str
    value: int
    note: str
    tone: str
    url: str


_CONCERNS: Final = {
    "pending_decisions": _Concern(
        "Pending decisions", "waiting for an answer", "approvals", {"show": "all"}, "wait"
    ),
    "parked_tasks": _Concern("Parked tasks", "waiting for a fix", "parked", {}),
    "dead_tasks": _Concern(
        "Dead tasks", "failed permanently", "runs", {"kind": "tasks", "state": "dead"}
    ),
    "failed_workflows": _Concern(
        "Failed workflows", "stopped by an error", "runs", {"kind": "workflows", "state": "failed"}
    ),
    "timed_out_workflows": _Concern(
        "Timed-out workflows",
        "stopped at the deadline",
        "runs",
        {"kind": "workflows", "state": str(WorkflowState.TIMED_OUT)},
        shows_zero=False,
    ),
    "held_mailboxes": _Concern(
        "Held mailboxes", "delivery has stopped", "mailboxes", {"show": "held"}
    ),
}


@section.page("overview", title="Overview", refresh_ms=3_000)
async def overview(visit: Visit) -> dict[str, object]:
    client = visit.client
    window = visit.text("window") if visit.text("window") in _WINDOWS else "5m"
    status = await optional(client.cluster.status())
    context: dict[str, object] = {
        "status": status,
        "alarms": [] if status is None else list(alarms(status, visit.now_ms)),
        "nodes": [] if status is None else [(one, _lag(status, one)) for one in status.members],
        "window": window,
        "window_ms": _WINDOWS[window],
        "windows": [(one, visit.url("overview", window=one), one == window) for one in _WINDOWS],
        "work": None,
        "attention": [],
        "activity": None,
    }
    if status is not None and not status.leader:  # the other reads would wait for one
        return context
    queues, points, found = await asyncio.gather(
        optional(summarize_queues(client)),
        optional(client.queues.activity(_WINDOWS[window])),
        optional(count_attention(client)),
    )
    counts = found or {}
    if queues is not None:
        context["work"] = _work(queues)
        counts["dead_tasks"] = sum(one.dead for one in queues)
    context["attention"] = _attention(visit, counts)
    if points:
        context["activity"] = _activity(points, _WINDOWS[window])
    return context


@section.action("cluster/transfer")
async def transfer(visit: Visit) -> str:
    done = await visit.client.cluster.transfer_leader(visit.required("node"))
    return f"Node {done.leader} is now the leader."


def alarms(status: ClusterStatus, now_ms: int) -> Iterator[Alarm]:
    """Yield what is wrong with a cluster."""
    if not status.leader:
        yield Alarm("The cluster has no leader. Work resumes when a majority of nodes elects one.")
    for node in status.members:
        yield from _node_alarms(node, now_ms)
    for one in status.usage:
        if one.alarm:
            yield Alarm(
                f"The {one.resource} quota is reached, so new work is rejected. {one.remedy}"
            )
    backup = status.backup
    if backup.error:
        yield Alarm(f"The last scheduled backup failed: {backup.error}")
    elif backup.last_unix_ms and 0 < 2 * backup.interval_ms < now_ms - backup.last_unix_ms:
        yield Alarm("The scheduled backup is overdue. Check the nodes' logs.", "wait")


def _node_alarms(node: MemberStatus, now_ms: int) -> Iterator[Alarm]:
    if not node.reachable:
        yield Alarm(f"Node {node.id} is unreachable at {node.address}. {node.note}", "wait")
    elif node.note:
        yield Alarm(f"Node {node.id}: {node.note}", "wait")
    for code in node.alarms:
        yield Alarm(f"Node {node.id} reports {code}: {_ALARMS.get(code, 'see its log')}.")
    expires_ms = node.certificate_expires_unix_ms
    if expires_ms and expires_ms - now_ms < _CERTIFICATE_WARNING_MS:
        when = "has expired" if expires_ms <= now_ms else "expires within two weeks"
        yield Alarm(f"The certificate of node {node.id} {when}. Renew it.", "wait")


def _lag(status: ClusterStatus, node: MemberStatus) -> int:
    return max(0, max(one.commit_index for one in status.members) - node.applied_index)


def _attention(visit: Visit, counts: Mapping[str, int]) -> list[_Count]:
    """Return the counts that the user may see, each with the page that lists what it counts."""
    return [
        _Count(one.label, counts[name], one.note, one.tone, visit.url(one.page, **one.query))
        for name, one in _CONCERNS.items()
        if name in counts and (counts[name] or one.shows_zero)
    ]


def _work(queues: Sequence[QueueInfo]) -> dict[str, object]:
    named = [one for one in queues if one.queue]
    busiest = sorted(named, key=lambda one: (-one.ready, -one.claimed, one.queue))
    return {
        "ready": sum(one.ready for one in queues),
        "running": sum(one.claimed for one in queues),
        "waiting": sum(one.scheduled + one.suspended for one in queues),
        "oldest_ms": max((one.oldest_ready_ms for one in queues), default=0),
        "busiest": busiest[:_SHOWN_QUEUES],
    }


def _activity(points: Sequence[ActivityPoint], window_ms: int) -> dict[str, object]:
    step_ms = points[0].length_ms
    step_s, recent = step_ms / 1_000, points[-max(1, _RECENT_MS // step_ms) :]
    throughput = [
        Series("Completed", "ok", [one.completed / step_s for one in points]),
        Series("Submitted", "idle", [one.submitted / step_s for one in points]),
        Series("Dead", "bad", [one.dead / step_s for one in points]),
    ]
    backlog = [
        Series("Ready", "wait", [one.ready for one in points]),
        Series("Running", "run", [one.running for one in points]),
    ]
    return {
        "per_second": short(sum(one.completed for one in recent) / len(recent) / step_s),
        "throughput": chart(throughput, step_ms, window_ms),
        "backlog": chart(backlog, step_ms, window_ms, whole=True),
    }
