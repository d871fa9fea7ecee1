"""Which stored copy of an application's source, or *release*, each run has last run with.

A worker that keeps releases names its own in the session label `RELEASE_LABEL`. A task gets the
release of the holder that records a call in its journal, or that creates it as a child. No request
can name it. A workflow passes on to its tasks the release that has started it, or else the one that
has completed its first node.

If a worker's own code cannot continue a run, it returns the task as STAYS_ON_RELEASE. The task is
then *behind*: such workers run it with the code of its release, until it next waits, restarts or is
retried. Its children are *bound* to that release: their arguments may mean something else to newer
code, which no replay can detect, so workers return them after every wait too. A restart or an
operator's decision ends that. Scheduling is not involved, and the cluster never reads the
source. Only a worker of 0.9.0 with `--keep-releases` follows these rules.
`coord.core.tasks.pinning` has those for workers that pin releases."""

from __future__ import annotations

from typing import Final

from coord.common.causes import ReturnCause
from coord.common.journal_keys import is_about_call, is_open_wait
from coord.common.records import NamedTuple
from coord.core.base import legacy_messages
from coord.core.base.levels import DEFAULT_PINS_LEVEL, RELEASES_LEVEL
from coord.core.base.names import Name, name_in_row, name_row
from coord.core.base.table import GivenRow, Row, Table
from coord.core.scheduling.default_pins import PINS_LABEL, RELEASE_LABEL
from coord.core.scheduling.state import SchedulingTables
from coord.core.tasks.causes import last_return_cause
from coord.core.tasks.records import ReleasePin, Task
from coord.core.tasks.states import COMPLETED

ANY_RELEASE: Final = "*"  # as the target of a pin: that of the next worker
PINNED: Final = ReleasePin()

_NAME_CHARS: Final = 16
_OF_RELEASES: Final = (ReturnCause.STAYS_ON_RELEASE, ReturnCause.RELEASE_UNUSABLE)
_RETIRED: Final = "an operator has retired it"


class Fallback(NamedTuple):
    """What a worker learns about the release of a task that it has claimed."""

    release: str
    is_behind: bool
    problem: str
    is_bound: bool


class Lineage(NamedTuple):
    """The release that a new task inherits. With the `session_id` of its parent's worker, that
    holds only for the types that this worker handles: others belong to another application. A
    pinned lineage lists those `types` itself, and has the `target` of an operator's move."""

    namespace: str
    release: str
    is_bound: bool
    session_id: int = 0
    types: tuple[str, ...] = ()
    target: str = ""


class Releases:
    """The retired releases, those of workflows, and how many runs may still need each."""

    __slots__ = ("_live", "_live_version", "_scheduling", "needed", "retired", "workflows")

    def __init__(self, scheduling: SchedulingTables) -> None:
        self._scheduling = scheduling
        # The revision of each retirement. `coord.core.deployments` lists both tables.
        self.retired: Table[Name, int] = Table("retired_releases", _encode, _decode, place=715)
        # By the serials of outermost workflows that may still create tasks.
        self.workflows: Table[int, Lineage] = Table(
            "workflow_releases", _encode_workflow, _decode_workflow, place=716
        )
        # ---- derived
        self.needed: dict[str, dict[str, int]] = {}  # by namespace and release; never 0
        self._live: dict[Name, int] = {}
        self._live_version = -1

    def count(self, task: Task, change: int) -> None:
        """Count a task for its release. Only a completed task can never run again."""
        if task.release and task.state is not COMPLETED:
            pin = task.pin or PINNED
            self._add(task.queue[0], (task.release, pin.target, pin.former), change)

    def count_workflow(self, lineage: Lineage, change: int) -> None:
        """Count a workflow for its release."""
        self._add(lineage.namespace, (lineage.release, lineage.target), change)

    def _add(self, namespace: str, releases: tuple[str, ...], runs: int) -> None:
        counts = self.needed.setdefault(namespace, {})
        for release in filter(is_release, dict.fromkeys(releases)):
            counts[release] = counts.get(release, 0) + runs
            if not counts[release]:
                del counts[release]
        if not counts:
            del self.needed[namespace]

    def adopt_workflow(self, serial: int, lineage: Lineage | None) -> None:
        """Give an outermost workflow a release, unless it has one."""
        if lineage is not None and serial not in self.workflows:
            self.workflows.insert(serial, lineage._replace(session_id=0))
            self.count_workflow(lineage, 1)

    def drop_workflow(self, serial: int) -> None:
        """Note that a workflow no longer needs its release."""
        if serial in self.workflows:
            self.count_workflow(self.workflows.remove(serial), -1)

    def lineage(self, level: int, task: Task) -> Lineage | None:
        """Return what the holder of a task passes on to the runs that it creates."""
        release = self.running(level, task)
        if not release or task.lease is None:
            return None
        if pin := self.held_pin(task):
            types = self.types_of(task.lease.session_id) or (task.type,)
            return Lineage(task.queue[0], release, False, types=types, target=pin.target)
        # During a rolling deploy, a worker of the earlier release itself may be the holder.
        is_bound = release == task.release and (task.is_behind or task.is_bound)
        return Lineage(task.queue[0], release, is_bound, task.lease.session_id)

    def assign(
        self, task: Task, release: str, *, is_bound: bool = False, pin: ReleasePin | None = None
    ) -> None:
        """Change the release of a task, which comes from `edit`."""
        self.count(task, -1)
        task.release, task.is_behind, task.is_bound, task.pin = release, is_bound, is_bound, pin
        self.count(task, 1)

    def of_session(self, session_id: int, label: str = RELEASE_LABEL) -> str:
        """Return the release of a worker, or "" if it keeps none or, with PINS_LABEL, pins none."""
        for name, value in self._scheduling.sessions.sessions[session_id].labels:
            if name == label and is_release(value):
                return value
        return ""

    def types_of(self, session_id: int) -> tuple[str, ...]:
        """Return the task types that a worker names."""
        worker = self._scheduling.workers.get(session_id)
        return tuple(filter(None, worker.types)) if worker else ()

    def worker_of(self, namespace: str, release: str) -> int:
        """Return the newest connected worker whose own code is this release, or 0."""
        sessions, workers = self._scheduling.sessions, self._scheduling.workers
        if self._live_version != sessions.workers_version:
            self._live_version = sessions.workers_version
            self._live = {
                (sessions.sessions[one].namespace, own): one
                for one in sorted(workers)
                if workers[one].types and (own := self.of_session(one))
            }
        return self._live.get((namespace, release), 0)

    def held_pin(self, task: Task) -> ReleasePin | None:
        """Return the pin of a task if its holder is a worker that pins releases."""
        is_held = task.pin and task.lease and self.of_session(task.lease.session_id, PINS_LABEL)
        return task.pin if is_held else None

    def is_left_unpinned(self, level: int, task: Task) -> bool:
        """Return whether a worker that pins releases holds a task that began unpinned."""
        if task.pin is not None or task.lease is None or level < DEFAULT_PINS_LEVEL:
            return False
        return bool(self.of_session(task.lease.session_id, PINS_LABEL))

    def running(self, level: int, task: Task) -> str:
        """Return the release with which a task's holder runs it."""
        if task.lease is None or level < RELEASES_LEVEL:
            return ""
        own = self.of_session(task.lease.session_id)
        if own and task.pin is None and self.is_left_unpinned(level, task):
            return ""
        return task.release if own and (task.is_behind or self.held_pin(task)) else own

    def note_progress(self, level: int, task: Task) -> None:
        """Give a task the release with which its holder has just advanced it."""
        release = self.running(level, task)
        if release != task.release:
            self.assign(task, release)
        elif task.pin and (task.pin.former or task.pin.is_new):
            self.assign(task, release, pin=ReleasePin(task.pin.target))

    def note_entry(self, level: int, task: Task, key: str, marks: str) -> None:
        """Do the same if the holder's new journal entry records a call. A replay that does not fit
        also writes entries, but only about itself."""
        if task.pin and (task.pin.former or task.pin.is_new):
            is_news = not is_open_wait(key)
        else:
            is_news = self.running(level, task) != task.release
        if is_news and (marks or is_about_call(key)):
            self.note_progress(level, task)

    def fallback(self, level: int, task: Task, *, is_child: bool = False) -> Fallback | None:
        """Return the earlier release with which the holder of a task can run it, if any."""
        if not task.release or task.lease is None or level < RELEASES_LEVEL:
            return None
        namespace, own = task.queue[0], self.of_session(task.lease.session_id)
        problem = _RETIRED if (namespace, task.release) in self.retired else ""
        if pin := self.held_pin(task):
            may_return = bool(pin.former) and (namespace, pin.former) not in self.retired
            if own != task.release:
                return Fallback(task.release, True, problem, not may_return)
            return Fallback(pin.former, False, "", False) if may_return else None
        if own in ("", task.release):
            return None
        is_bound = task.is_bound
        if is_child and not (is_bound or problem):
            # Releases have no order. If two overlap, the holder's may be the older one.
            # A node may be created long after its release has gone, so its workflow's age counts.
            created = task.serial if task.flow is None else task.flow.workflow
            is_known = task.flow is None or created in self.workflows
            has_overlapped = is_known and task.lease.session_id < created and not task.journal_size
            is_bound = has_overlapped or self.worker_of(namespace, task.release) > 0
        is_unusable = last_return_cause(task) == ReturnCause.RELEASE_UNUSABLE
        if is_unusable and task.last_attempt and not (problem or task.is_behind):
            problem = legacy_messages.release_problem(task.last_attempt.returned or "")
        return Fallback(task.release, task.is_behind, problem, is_bound)

    def note_return(self, level: int, task: Task, cause: str) -> bool:
        """Follow the cause with which a holder returns a task. Return whether the task stays with
        its release or leaves it, which says nothing about the workers that have rejected it."""
        if self.fallback(level, task) is None:
            return False
        if pin := self.held_pin(task):
            if pin.former and cause in _OF_RELEASES:
                self.assign(task, pin.former, pin=pin._replace(former="", refused=task.release))
            return False
        was_behind = task.is_behind
        if cause in _OF_RELEASES:
            task.is_behind = cause == ReturnCause.STAYS_ON_RELEASE
        return was_behind or task.is_behind


def is_release(name: str) -> bool:
    """Return whether a text has the form of a release's name."""
    return len(name) == _NAME_CHARS and not name.strip("0123456789abcdef")


def _encode(name: Name, revision: int) -> Row:
    return (name_row(name), revision)


def _encode_workflow(serial: int, lineage: Lineage) -> Row:
    return (serial, *(lineage if lineage.types else lineage[:3]))


def _decode_workflow(row: GivenRow) -> tuple[int, Lineage]:
    lineage = Lineage(*row[1:])
    return row[0], lineage._replace(types=tuple(lineage.types))


def _decode(row: GivenRow) -> tuple[Name, int]:
    return name_in_row(row[0]), row[1]
