"""What must hold of completed tasks that are kept, of what is left of them, and of the account of
bytes, which is counted anew here."""

from __future__ import annotations

from coord.core.base.invariants import invariant
from coord.core.base.names import DEFAULT_NAMESPACE, Name
from coord.core.state import State
from coord.core.tasks.kinds import RETENTION_TIMER
from coord.core.tasks.namespaces import taken_by
from coord.core.tasks.quota import kept_tasks
from coord.core.tasks.records import Queue, Retained
from coord.core.tasks.retention import is_compact, kept_ms, stone_ends_ms
from coord.core.tasks.sizes import task_size, tombstone_size


def check_retained(state: State, queue: Queue) -> None:
    """The lines of a queue hold exactly its compact tasks and its tombstones, in order."""
    rows = [serial for line in queue.retained.values() for serial in line.rows]
    stones = [serial for line in queue.retained.values() for serial in line.stones]
    compact = [s for s in queue.completed if is_compact(state.task_tables, state.tasks[s])]
    of_flows = {serial for serial in compact if state.tasks[serial].flow is not None}
    of_parents = {serial for serial in compact if state.tasks[serial].kept}
    in_lines = sorted(set(compact) - of_flows - of_parents)
    invariant(queue.kept_by_parents == len(of_parents), "tasks kept by parents", queue.name)
    invariant(sorted(rows) == in_lines, "lines hold the compact tasks", (queue.name, rows))
    invariant(queue.kept_by_flows == len(of_flows), "tasks kept by workflows", queue.name)
    own = [stone.serial for stone in state.tombstones.values() if stone.queue == queue.name]
    invariant(sorted(stones) == own, "lines hold the tombstones", (queue.name, stones))
    invariant(queue.stones == len(own), "count of tombstones", queue.name)
    for retention_ms, line in queue.retained.items():
        _check_line(state, queue, retention_ms, line)
    size = sum(state.tasks[serial].size for serial in rows)
    invariant(size == queue.completed_size, "bytes of completed tasks", (queue.name, size))


def _check_line(state: State, queue: Queue, retention_ms: int, line: Retained) -> None:
    where = (queue.name, retention_ms)
    tasks = [state.tasks[serial] for serial in line.rows]
    stones = [state.tombstones[serial] for serial in line.stones]
    same = all(task.options.retention_ms == retention_ms for task in tasks)
    same = same and all(stone.retention_ms == retention_ms for stone in stones)
    invariant(same, "line of one retention", where)
    ends = [task.mod_revision for task in tasks]
    invariant(ends == sorted(ends), "completed tasks are in order of their end", where)
    ends = [stone.ended_revision for stone in stones]
    invariant(ends == sorted(ends), "tombstones are in order of the end of their tasks", where)
    for stone in stones:
        known = queue.known_keys.get(stone.idempotency_key)
        invariant(known == stone.serial, "idempotency key names its tombstone", where)
        invariant(stone.serial not in state.tasks, "only the forgotten have tombstones", where)
    due = [task.since_ms + kept_ms(task) for task in tasks[:1]]
    due += [stone_ends_ms(stone) for stone in stones[:1]]
    armed = state.task_tables.retention_timers.deadline_of(RETENTION_TIMER, where)
    invariant(bool(due) and armed == min(due), "timer of a line", (where, armed))
    invariant(state.ctx.behind or min(due) > state.now_ms, "retention of a line is not over", where)


def check_account(state: State) -> None:
    """The account of bytes is what a recount gives."""
    sizes = dict.fromkeys(state.queues, 0)
    for task in state.tasks.values():
        size = task_size(task, compact=is_compact(state.task_tables, task))
        invariant(size == task.size, "bytes of a task", (task.serial, size, task.size))
        sizes[task.queue] += size
    for stone in state.tombstones.values():
        sizes[stone.queue] += tombstone_size(stone)
    for name, queue in state.queues.items():
        invariant(queue.size == sizes[name], "bytes of a queue", (name, sizes[name], queue.size))
    whole = sum(sizes.values())
    invariant(
        state.task_tables.tasks_size == whole,
        "bytes of all queues",
        (whole, state.task_tables.tasks_size),
    )
    _check_namespaces(state, sizes)


def _check_namespaces(state: State, sizes: dict[Name, int]) -> None:
    """What is counted for namespaces is what their queues have."""
    tables = state.task_tables
    found: dict[str, tuple[int, int]] = {}
    for name, size in sizes.items():
        tasks, before = found.get(name[0], (0, 0))
        found[name[0]] = (tasks + kept_tasks(state.queues[name]), before + size)
    for namespace, taken in found.items():
        counted = tuple(taken_by(tables, namespace))
        invariant(counted == taken, "use of a namespace", (namespace, counted, taken))
    others = found.keys() - {DEFAULT_NAMESPACE}
    invariant(others == tables.uses.keys(), "namespaces with queues", (others, tables.uses))
