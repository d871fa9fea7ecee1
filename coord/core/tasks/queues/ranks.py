"""The ranks of ready tasks: see `coord.core.scheduling.policies`.

A rank is one integer; the smallest is next. From the highest bits down it holds what is compared
before fairness (the priority, unless the queue has ageing), the form of the order, the value that
the policy gives the task, and the serial.

It depends on nothing but the task and the order of its queue, and does not change as the task
waits. A queue that ranks for several speeds has a further view of its backlog for each of them, and
every ready task is in all views."""

from __future__ import annotations

from typing import Final

from coord.core.scheduling.backlog import Backlog
from coord.core.scheduling.lanes import MAJOR_SHIFT, Gate
from coord.core.scheduling.needs import Needs
from coord.core.scheduling.policies import (
    COST,
    DEADLINE,
    FIFO,
    PLAIN,
    Order,
    in_force,
    place_of_speed,
    speeds_of,
)
from coord.core.scheduling.workers import speed_of
from coord.core.tasks.queues.records import Queue
from coord.core.tasks.records import NO_HINTS, Task, rank_key
from coord.core.tasks.tables import TaskTables

_SERIAL_BITS: Final = 64
_VALUE_BITS: Final = 62
_FORM_SHIFT: Final = _SERIAL_BITS + _VALUE_BITS
_LARGEST: Final = (1 << _VALUE_BITS) - 1
_ZERO: Final = 1 << (_VALUE_BITS - 1)  # values may be below 0
_NO_DEADLINE: Final = 1 << (_VALUE_BITS - 2)


def rank_of(queue: Queue, task: Task) -> int:
    """The rank of a task in the first view of its queue."""
    if queue.plain:
        return rank_key(task.serial, task.priority)
    return ranks_of(queue, task)[0]


def ranks_of(queue: Queue, task: Task) -> list[int]:
    """The rank of a task in each view of its queue."""
    rest = queue.reorder
    return _ranks_under(queue.order_in_force if rest is None else rest.order_of(task.serial), task)


def _ranks_under(order: Order, task: Task) -> list[int]:
    """The ranks that an order in force gives a task, one for each of its speeds."""
    policy, ageing_ms, speeds = order
    if policy == FIFO and not ageing_ms:
        return [rank_key(task.serial, task.priority)]
    base = (policy << _FORM_SHIFT) + task.serial
    value = 0
    if ageing_ms:
        value = task.since_ms - task.priority * ageing_ms
    else:
        base -= task.priority << MAJOR_SHIFT
    if policy == COST:
        hints = task.hints or NO_HINTS
        weight, size = value + hints.weight, hints.size
        return [base + _shifted(weight * speed + size) for speed in speeds]
    if policy == DEADLINE:
        ends_at_ms = _deadline_ms(task)
        if ends_at_ms and ageing_ms:
            value = ends_at_ms - task.priority * ageing_ms
        else:
            value = ends_at_ms or _NO_DEADLINE + value
    return [base + _shifted(value)]


def _shifted(value: int) -> int:
    """Put what the policy sorts by in its place. What does not fit counts as the largest."""
    return min(max(value + _ZERO, 0), _LARGEST) << _SERIAL_BITS


def form_of(order: Order) -> int:
    """Return the form of an order. While a queue is reordered, tasks in a smaller form come
    first."""
    return order.policy if order != PLAIN else 0


def _deadline_ms(task: Task) -> int:
    """Return when a task should be done, in cluster time; 0 if it has no deadline."""
    ends_at_ms, hints = task.dies_at_ms, task.hints or NO_HINTS
    if not hints.deadline_ms:
        return ends_at_ms
    wanted_ms = task.submitted_ms + hints.deadline_ms
    return min(wanted_ms, ends_at_ms) if ends_at_ms else wanted_ms


def prepare(queue: Queue) -> None:
    """Give a queue the views that its order needs. Those that go are empty."""
    rest, order = queue.reorder, in_force(queue.order)
    queue.order_in_force = order
    count = len(speeds_of(order))
    if rest is not None:
        count = max(len(speeds_of(rest.before)), len(speeds_of(rest.after)))
    queue.plain = rest is None and order == PLAIN
    queue.ready.have_views(count - 1)


def add(queue: Queue, task: Task, gates: tuple[Gate, ...]) -> None:
    """Add a task that has become ready. `gates`: as `coord.core.tasks.attempts.reservations` gives
    them."""
    ranks = ranks_of(queue, task)
    queue.ready_uneven += ranks[0] != task.serial
    queue.ready.add(task.type, task.needs, ranks[0], gates)
    for view, rank in zip(queue.ready.views, ranks[1:], strict=False):
        view.add(task.type, task.needs, rank, gates)


def take(queue: Queue, task: Task, gates: tuple[Gate, ...]) -> int:
    """Remove a task that is claimed, and return what its tenant is charged for now."""
    ranks = ranks_of(queue, task)
    queue.ready_uneven -= ranks[0] != task.serial
    charged = queue.ready.take(task.type, task.needs, ranks[0], gates)
    _remove_from_views(queue, task, ranks, gates)
    return charged


def remove(queue: Queue, task: Task, gates: tuple[Gate, ...]) -> None:
    """Remove a task that is not ready any more."""
    ranks = ranks_of(queue, task)
    queue.ready_uneven -= ranks[0] != task.serial
    queue.ready.remove(task.type, task.needs, ranks[0], gates)
    _remove_from_views(queue, task, ranks, gates)


def _remove_from_views(queue: Queue, task: Task, ranks: list[int], gates: tuple[Gate, ...]) -> None:
    for view, rank in zip(queue.ready.views, ranks[1:], strict=False):
        view.remove(task.type, task.needs, rank, gates)


def rekey(queue: Queue, task: Task, before: tuple[Gate, ...], after: tuple[Gate, ...]) -> None:
    """Have a ready task wait at other gates."""
    views = (queue.ready, *queue.ready.views)
    for view, rank in zip(views, ranks_of(queue, task), strict=False):
        view.rekey(task.type, task.needs, rank, before, after)


def change_needs(queue: Queue, task: Task, needs: Needs | None, gates: tuple[Gate, ...]) -> None:
    """Change the needs of a ready task, except its limits. The task is added before it is removed,
    so that its tenant keeps its account."""
    ranks, views = ranks_of(queue, task), (queue.ready, *queue.ready.views)
    for view, rank in zip(views, ranks, strict=False):
        view.add(task.type, needs, rank, gates)
        view.remove(task.type, task.needs, rank, gates)
    task.needs = needs


def move(queue: Queue, task: Task, before: Order, after: Order, gates: tuple[Gate, ...]) -> None:
    """Give a ready task its ranks under a new order."""
    _rerank(queue, task, _ranks_under(before, task), _ranks_under(after, task), gates)


def change_priority(queue: Queue, task: Task, priority: int, gates: tuple[Gate, ...]) -> None:
    """Change the priority of a ready task."""
    old = ranks_of(queue, task)
    task.priority = priority
    _rerank(queue, task, old, ranks_of(queue, task), gates)


def _rerank(
    queue: Queue, task: Task, old: list[int], new: list[int], gates: tuple[Gate, ...]
) -> None:
    """The task is added before it is removed, so that its tenant keeps its account."""
    queue.ready_uneven += (new[0] != task.serial) - (old[0] != task.serial)
    views = (queue.ready, *queue.ready.views)
    for at, rank in enumerate(new):
        if at >= len(old) or old[at] != rank:
            views[at].add(task.type, task.needs, rank, gates)
    for at, rank in enumerate(old):
        if at >= len(new) or new[at] != rank:
            views[at].remove(task.type, task.needs, rank, gates)


def view_for(tables: TaskTables, queue: Queue, session_id: int) -> Backlog:
    """Return the ready tasks in the order for a worker's speed. While the queue is reordered, only
    the first view has all of them."""
    ready = queue.ready
    if not ready.views or queue.reorder is not None:
        return ready
    labels = tables.sessions.sessions[session_id].labels
    speed = speed_of(tables.scheduling.workers.get(session_id), labels)
    place = place_of_speed(speeds_of(queue.order), speed)
    return ready.views[place - 1] if place else ready


def is_in_views(queue: Queue, task: Task, gates: tuple[Gate, ...]) -> bool:
    """Return whether a ready task is in the backlog under the right ranks."""
    views = (queue.ready, *queue.ready.views)
    ranks = ranks_of(queue, task)
    return all(
        (task.type, task.needs, rank, gates) in view
        for view, rank in zip(views, ranks, strict=False)
    )
