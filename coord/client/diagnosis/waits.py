"""The descendant that holds up an unfinished run until an operator acts or a budget refills."""

from __future__ import annotations

import heapq
from contextlib import suppress
from itertools import count
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from coord.client.diagnosis.runs import AnyRun, described, id_of, read_run, run_json
from coord.client.mailboxes.types import MAILBOX_LABEL
from coord.client.transport.errors import NotFoundError
from coord.client.types import Task, TaskExplanation, TaskState
from coord.client.workflow_types import NodeState

if TYPE_CHECKING:
    from coord.client.client import Client

MAX_EXAMINED: Final = 24
"""How many descendants one search looks up."""

_TASKS_OF_A_NODE: Final = 4
# A task that waits for a budget is ready, so those are examined first.
_RANKS: Final = {"ready": 0, "suspended": 1, "running": 1, "paused": 1, "claimed": 2}


class HeldUp(NamedTuple):
    """`path` leads from a run to the task that waits, and `why` explains that task."""

    path: tuple[AnyRun, ...]
    why: TaskExplanation

    @property
    def summary(self) -> str:
        """The task, what it waits for, and what ends the wait, in one line."""
        task = described(self.path[-1])
        then = "continues" if self.why.state is TaskState.CLAIMED else "starts"
        for one in self.why.blocked_by:
            if one.kind == "budget":
                return (
                    f"{task} is waiting for the budget of limit {one.name}, and {then} when"
                    f" {one.unblocks_when}"
                )
        return f"{task}: {self.why.summary.partition(': ')[2].removesuffix('.')}"

    def as_json(self) -> dict[str, Any]:
        """Return the wait as it is shown to programs."""
        path = [run_json(one) for one in self.path]
        return {"path": path, "reasons": list(self.why.reasons), "summary": self.summary}


class _Candidate(NamedTuple):
    rank: int
    order: tuple[int, int]  # the deepest first, so that a wide tree does not use up the search
    kind: str
    run_id: str
    path: tuple[AnyRun, ...]


async def find_held_descendant(client: Client, run: AnyRun) -> HeldUp | None:
    """Return a descendant that waits for a budget, is paused or is parked, if one is found. A
    mailbox agent that owes a reply counts as a child. An agent or a pinned task also counts if no
    worker can run it."""
    candidates: list[_Candidate] = []
    numbers = count()

    async def add(path: tuple[AnyRun, ...]) -> None:
        agents = await _asked_agents(client, path)
        for kind, run_id, state in [*_open_children(path[-1]), *agents]:
            order = -len(path), next(numbers)
            heapq.heappush(candidates, _Candidate(_RANKS.get(state, 3), order, kind, run_id, path))

    await add((run,))
    for _ in range(MAX_EXAMINED):
        if not candidates:
            break
        *_, kind, run_id, above = heapq.heappop(candidates)
        if (child := await read_run(client, kind, run_id)) is None or child.finished:
            continue
        if isinstance(child, Task) and child.state is TaskState.CLAIMED:
            with suppress(NotFoundError):
                why = await client.tasks.explain(run_id)
                if any(one.kind in ("budget", "pause") for one in why.blocked_by):
                    return HeldUp((*above, child), why)
        if isinstance(child, Task) and (
            child.state is TaskState.READY or _has_own_pause(child, above)
        ):
            with suppress(NotFoundError):
                why = await client.tasks.explain(run_id)
                is_blocked = any(one.kind in ("budget", "pause") for one in why.blocked_by)
                if "PINNED" in why.reasons or MAILBOX_LABEL in child.labels:
                    is_blocked |= any(one.kind == "placement" for one in why.blocked_by)
                if child.parked or child.paused_by or is_blocked:
                    return HeldUp((*above, child), why)
        else:
            await add((*above, child))
    return None


def _has_own_pause(task: Task, above: tuple[AnyRun, ...]) -> bool:
    """An agent keeps the pause of an earlier instance, which is not among its callers."""
    inherited = [one.paused_by for one in above if isinstance(one, Task)]
    return bool(task.paused_by) and task.paused_by not in inherited


async def _asked_agents(client: Client, path: tuple[AnyRun, ...]) -> list[tuple[str, str, str]]:
    """Return the agents that owe the last run a reply, in the form of `_open_children`."""
    run, seen = path[-1], {id_of(one) for one in path}
    if isinstance(run, Task) and any(name.startswith("$reply:") for name in run.waits_for):
        with suppress(NotFoundError):
            blockers = (await client.tasks.explain(run.task_id)).blocked_by
            ids = [one.name for one in blockers if one.kind == "agent"]
            return [("task", one, "running") for one in ids if one not in seen]
    return []


def _open_children(run: AnyRun) -> list[tuple[str, str, str]]:
    """Return the kind, the ID and the state of some unfinished children that a run may wait for."""
    if isinstance(run, Task):
        awaits = any(name.startswith(("$task:", "$workflow:")) for name in run.waits_for)
        children = run.relatives.children if awaits or run.state is TaskState.CLAIMED else ()
        return [
            ("workflow" if one.is_workflow else "task", one.id, one.state)
            for one in children
            if not one.finished
        ]
    nodes = [one for one in (*run.nodes, *run.handlers) if one.state is NodeState.OPEN]
    found = [("workflow", one.workflow_id, "running") for one in nodes if one.workflow_id]
    tasks = [one for node in nodes for one in reversed(node.task_ids[-_TASKS_OF_A_NODE:])]
    return found + [("task", one, "running") for one in tasks]
