"""Notifications to a holder that has lost its task: the task was cancelled, its lease expired, or
its time ran out. If the workflow of the task is cancelled, the holder is told so before that, and
how long it may go on.

Every node applies the same log, so each node can notify the workers that are connected to it,
whichever node leads. A node may lag behind the leader that handed out a task, so a claim that is
not applied here yet does not count as a loss.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Final, cast

from coord.common.causes import REPORTED
from coord.common.records import NamedTuple
from coord.core.base.names import DEFAULT_NAMESPACE
from coord.core.base.request import Event, EventKind
from coord.core.scheduling.state import SchedulingEvent
from coord.core.state import State
from coord.core.tasks.attempts.keeping_alive import must_suspend
from coord.core.tasks.causes import error_cause, error_text
from coord.core.tasks.holding import stopped_by
from coord.core.tasks.records import serial_of
from coord.core.workflows.queries.views import grace_of
from coord.core.workflows.state.records import WorkflowEvent

_NEWS: Final = frozenset(
    {EventKind.TASK_LEASE_LOST, EventKind.TASK_WOKEN, WorkflowEvent.TASK_ENDING}
)


class Lost(NamedTuple):
    """A task that is no longer held under this token. `state` is 0 if the task is no longer
    known."""

    task_id: str
    fencing_token: int
    state: int
    reason: str
    cause: str = ""


class Ending(NamedTuple):
    """A task that is held under this token for `grace_ms` more at most, because its workflow is
    being stopped."""

    task_id: str
    fencing_token: int
    grace_ms: int
    reason: str


class Pause(NamedTuple):
    """See coord.v1.LeasePause."""

    task_id: str
    fencing_token: int
    paused: bool


class Wakeup(NamedTuple):
    """See coord.v1.LeaseWakeup."""

    task_id: str
    fencing_token: int
    must_suspend: bool


Tell = Callable[[Lost | Ending | Pause | Wakeup], None]


class LeaseWatch:
    """The watched leases of this node. `state` returns the currently applied state."""

    def __init__(self, state: Callable[[], State]) -> None:
        self._state = state
        # By task: (fencing token, namespace, whom to tell). Anybody can name a lease, so a second
        # watch must not replace that of the holder. The value says whether it knows of a pause.
        self._watches: dict[str, dict[tuple[int, str, Tell], bool]] = {}

    def __len__(self) -> int:
        """Return the number of watched tasks."""
        return len(self._watches)

    def watch(
        self,
        task_id: str,
        fencing_token: int,
        tell: Tell,
        namespace: str = DEFAULT_NAMESPACE,
    ) -> None:
        """Call `tell` once when the task is lost, or now if it is lost already; and before that
        when it is about to be taken away."""
        self._watches.setdefault(task_id, {})[fencing_token, namespace, tell] = False
        self._look(task_id, fencing_token, namespace, tell)

    def unwatch(
        self,
        task_id: str,
        fencing_token: int,
        tell: Tell,
        namespace: str = DEFAULT_NAMESPACE,
    ) -> None:
        """Stop watching, because the holder has settled the task or has disconnected."""
        watches, key = self._watches.get(task_id), (fencing_token, namespace, tell)
        if watches is None or key not in watches:
            return
        del watches[key]
        if not watches:
            del self._watches[task_id]

    def dispatch(self, events: Iterable[Event]) -> None:
        """Check the watched tasks that these events concern."""
        if not self._watches:
            return
        is_pause_changed = False
        for event in events:
            is_pause_changed |= event.kind is EventKind.TASK_PAUSE_CHANGED
            if event.kind in _NEWS:
                self._look_at(cast(str, event.subject))
            elif event.kind is SchedulingEvent.WORKER_CHANGED:
                is_pause_changed |= self._is_drained(cast(str, event.subject))
        if is_pause_changed:
            self.look_everywhere()

    def look_everywhere(self) -> None:
        """Check all watched tasks, because the whole state may have changed."""
        for task_id in list(self._watches):
            self._look_at(task_id)

    def _is_drained(self, session_id: str) -> bool:
        tables = self._state().task_tables
        if not (tables.live_waits and session_id.isdecimal()):
            return False
        worker = tables.scheduling.workers.get(int(session_id))
        return worker is not None and worker.draining

    def _look_at(self, task_id: str) -> None:
        for token, namespace, tell in list(self._watches.get(task_id, ())):
            self._look(task_id, token, namespace, tell)

    def _look(self, task_id: str, token: int, namespace: str, tell: Tell) -> None:
        state = self._state()
        lost = what_became_of(state, task_id, token, namespace)
        if lost is not None:
            self.unwatch(task_id, token, tell, namespace)
            tell(lost)
        elif (ending := what_awaits(state, task_id, token)) is not None:
            tell(ending)
        watches, key = self._watches.get(task_id, {}), (token, namespace, tell)
        paused = token <= state.revision and stopped_by(state.task_tables, serial_of(task_id)) > 0
        if watches.get(key, paused) != paused:
            watches[key] = paused
            tell(Pause(task_id, token, paused))
        if lost is None and state.task_tables.live_waits:
            task = state.tasks.get(serial_of(task_id))
            if task and task.token == token and task.lease and (wait := task.lease.wait):
                tell(
                    Wakeup(task_id, token, must_suspend(state.task_tables, task, task.lease, wait))
                )


def what_awaits(state: State, task_id: str, fencing_token: int) -> Ending | None:
    """Return how long a task may go on that is held under this token, if its workflow is being
    stopped."""
    task = state.tasks.get(serial_of(task_id))
    if task is None or task.token != fencing_token:
        return None  # the claim is not applied here yet
    grace = grace_of(state, task)
    return None if grace is None else Ending(task_id, fencing_token, *grace)


def what_became_of(
    state: State, task_id: str, fencing_token: int, namespace: str = DEFAULT_NAMESPACE
) -> Lost | None:
    """Return how a task that was handed out under this token was lost. Return None while it is held
    under the token, or while the claim is not applied here yet."""
    serial = serial_of(task_id)
    task = state.tasks.get(serial)
    if task is None or task.queue[0] != namespace:
        if fencing_token > state.revision:
            return None
        return Lost(task_id, fencing_token, 0, "the task no longer exists")
    if task.token < fencing_token or (task.token == fencing_token and task.lease is not None):
        return None
    # A task that was suspended or returned may still have the error of an earlier attempt.
    is_earlier = not task.finished and task.last_attempt and task.last_attempt.returned is not None
    cause = REPORTED if is_earlier else error_cause(task)
    return Lost(task_id, fencing_token, int(task.state), error_text(task), cause)
