"""The verdict of the demo, computed from the cluster's own records."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import asdict, dataclass
from typing import Any, Protocol


class TaskRecord(Protocol):
    @property
    def task_id(self) -> str: ...
    @property
    def state(self) -> Any: ...
    @property
    def attempt(self) -> int: ...
    @property
    def lost_leases(self) -> int: ...


class QueueRecord(Protocol):
    @property
    def submitted_total(self) -> int: ...
    @property
    def completed_total(self) -> int: ...


@dataclass(frozen=True, slots=True)
class Verdict:
    """The verdict. `holds` is true only if every promise was kept; `broken` names the others."""

    tasks_expected: int
    tasks_committed: int
    duplicates_committed: int
    attempts_rerun: int
    attempts_failed: int
    failover_ms: int | None
    killed_node: str
    new_leader: str
    killed_agent: str
    report: str
    report_matches: bool
    digests_equal: bool
    duration_ms: int
    broken: tuple[str, ...]

    @property
    def holds(self) -> bool:
        return not self.broken

    def as_json(self) -> dict[str, Any]:
        return {"holds": self.holds, **asdict(self)}


@dataclass(frozen=True, slots=True)
class Counts:
    """The numbers of tasks, from the records of the store."""

    committed: int
    duplicates: int
    rerun: int  # attempts that ended with their worker
    failed: int  # attempts whose handlers failed, though a later one succeeded
    broken: tuple[str, ...]


def count_tasks(
    expected: int, tasks: Sequence[TaskRecord], queues: Iterable[QueueRecord]
) -> Counts:
    """Compare the records of single tasks with the counters that the queues keep independently.

    The counters never forget a commit. If a task was committed twice, there are more commits than
    completed tasks. If a task was submitted twice, there are more tasks than expected."""
    queues = list(queues)
    submitted = sum(queue.submitted_total for queue in queues)
    commits = sum(queue.completed_total for queue in queues)
    completed = {task.task_id for task in tasks if task.state.name == "COMPLETED"}
    broken = []
    if submitted != expected:
        broken.append(f"expected {expected} submitted tasks, but the queues count {submitted}")
    if len(tasks) != expected:
        broken.append(f"{expected} tasks were submitted, but the store has {len(tasks)}")
    if len(completed) != expected:
        broken.append(f"{expected - len(completed)} tasks were not committed")
    if commits != len(completed):
        broken.append(f"{commits} commits were counted for {len(completed)} completed tasks")
    return Counts(
        committed=len(completed),
        duplicates=max(0, commits - len(completed)),
        rerun=sum(task.lost_leases for task in tasks),
        failed=sum(max(0, task.attempt - 1 - task.lost_leases) for task in tasks),
        broken=tuple(broken),
    )


def compare_digests(digests: Mapping[str, tuple[int, str]], nodes: Sequence[str]) -> list[str]:
    """Return what is wrong with these pairs of applied index and digest. Return nothing when all
    nodes have answered and agree at one index."""
    silent = [node for node in nodes if node not in digests]
    if silent:
        return [f"no digest from {', '.join(silent)}"]
    if len(set(digests.values())) > 1:
        found = ", ".join(f"{node} {d[:8]} at {i}" for node, (i, d) in sorted(digests.items()))
        return [f"the nodes differ: {found}"]
    return []
