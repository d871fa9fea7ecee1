"""The interface between tasks and workflows: what a task commits, and the hooks that it calls.

`coord.core.workflows` evaluates graphs, and registers itself with the tables of tasks. A task knows
only its place in a workflow, and reports what happens to it."""

from __future__ import annotations

from collections.abc import Callable
from enum import IntEnum
from typing import Any, Final, Protocol

from coord.common.records import NamedTuple, dataclass
from coord.core.base.context import Context
from coord.core.base.refusal import Rejected
from coord.core.base.table import Row
from coord.core.base.values import Value
from coord.core.tasks.controls import Turn
from coord.core.tasks.records import Lease, Task
from coord.core.tasks.releases import Lineage
from coord.core.tasks.spec import TaskSpec

MAP_ITEM_US: Final = 2  # the cost of one item for a map


class CommittedItem(NamedTuple):
    """An item for a map: see coord.v1.MapItem. `limits` are sorted."""

    payload: Value
    fairness_key: str = ""
    limits: tuple[tuple[str, int], ...] = ()


class CommittedSignal(NamedTuple):
    """A signal to the workflow. One with a known `id` is a repeat."""

    name: str
    value: bytes
    id: str


class CommittedAck(NamedTuple):
    """A delivery to acknowledge: see coord.v1.CommittedAck."""

    topic: str
    subscription: str
    offset: int
    token: int


@dataclass(slots=True)
class Commit:
    """What the task of a workflow commits with its result: see coord.v1.Commit.

    `facts` are sorted by name, and the values are text, numbers and flags. `children` are nodes
    (`coord.core.workflows.definitions.model.Node`) that are added to the workflow. `releases`:
    locks that the worker holds, with their fencing tokens."""

    facts: tuple[tuple[str, str | int | float | bool], ...] = ()
    items: tuple[CommittedItem, ...] = ()
    children: tuple[Any, ...] = ()
    signals: tuple[CommittedSignal, ...] = ()
    releases: tuple[tuple[str, int], ...] = ()
    items_in_result: bool = False  # maps take the result; otherwise empty `items` mean none
    # ---- of any task
    messages: tuple[Any, ...] = ()  # `coord.core.topics.records.NewMessage`
    acks: tuple[CommittedAck, ...] = ()

    @property
    def has_mail(self) -> bool:
        """Whether it publishes or acknowledges anything."""
        return bool(self.messages or self.acks)

    @property
    def is_only_mail(self) -> bool:
        """Whether a task outside workflows may have it."""
        others = self.facts or self.items or self.children or self.signals or self.releases
        return self.has_mail and not others


CheckCommit = Callable[[Commit], Rejected | None]
"""A function that returns why a commit is refused, whatever task it belongs to."""

NodeRow = Callable[[Any], Row]
"""A function that returns the stored form of one of `Commit.children`, for legacy digests."""


class Halt(IntEnum):
    """What keeps the tasks of a workflow from being claimed."""

    NONE = 0
    PAUSED = 1
    STOPPED = 2  # for good


class TaskPlace(NamedTuple):
    """The place of a task in a workflow, as readers are told: see coord.v1.WorkflowPart. `first` is
    its first item, in a map."""

    workflow_id: str
    node: str
    first: int | None
    iteration: int
    compensates: bool
    is_handler: bool = False


class Flows(Protocol):
    """What workflows do for the domain of tasks. Nothing here changes tasks or queues, so all of it
    may be called in the middle of a transition."""

    halted: set[int]
    """The workflows whose ready tasks nobody gets. If it is empty, no task is halted."""

    def halt_of(self, task: Task) -> Halt:
        """Return what halts a task: its workflow, or one above it. Compensating tasks continue."""
        ...

    def forgotten(self, ctx: Context, task: Task) -> None:
        """Note that a task of a workflow is purged, possibly before that workflow."""
        ...

    def set_aside(self, task: Task) -> None:
        """A task waits again while some workflow is halted: if it is its own, have the task taken
        out of its queue."""
        ...

    def check_commit(self, ctx: Context, task: Task, commit: Commit) -> Rejected | None:
        """Return why nothing of a commit can be accepted, or None."""
        ...

    def commit(self, ctx: Context, task: Task, lease: Lease, commit: Commit | None) -> None:
        """Carry out a commit that was checked. The task ends right after that."""
        ...

    def ended(self, ctx: Context, task: Task) -> None:
        """A task has ended."""
        ...

    def check_retry(self, task: Task) -> Rejected | None:
        """Return why a dead or cancelled task cannot be put back, or None."""
        ...

    def retried(self, ctx: Context, task: Task) -> None:
        """A dead or cancelled task is about to be put back."""
        ...

    def attempt_failed(self, ctx: Context, task: Task) -> None:
        """An attempt has failed, and the task is about to return to its queue."""
        ...

    def place_of(self, task: Task) -> TaskPlace:
        """Return the place of a task, for readers."""
        ...

    def is_running(self, serial: int) -> bool:
        """Return whether the workflow with this serial has yet to end."""
        ...

    def turns_of(self, serial: int) -> list[Turn]:
        """Return the concurrency key and the schedule of a workflow, if it has them."""
        ...

    def spare_turns(self, serial: int) -> int:
        """Return how many runs the key of a workflow admits besides it and the older holders."""
        ...

    def outermost(self, task: Task) -> int:
        """Return the serial of the task's workflow, or of the outermost workflow around it."""
        ...

    def newest_tasks(self, serial: int, at_most: int) -> list[int]:
        """Return the serials of the newest tasks of a workflow and of the workflows in it."""
        ...

    def trace_of(self, task: Task) -> str:
        """Return the trace context of the task's workflow; "" if it has none."""
        ...

    def version_of(self, task: Task) -> str:
        """Return the version of the task's workflow; "" if it has none."""
        ...

    def lineage_of(self, task: Task) -> Lineage | None:
        """Return the release that the task's workflow passes on."""
        ...

    def first_tasks(self, task: Task) -> list[Task]:
        """Return the first few tasks of each workflow around a task."""
        ...

    def adopt_release(self, task: Task, lineage: Lineage | None) -> None:
        """Give the outermost workflow around a task a release, unless it has one."""
        ...

    def pin(self, task: Task, version: str) -> int:
        """Pin the workflows around a task unless they have a version. Return their number."""
        ...

    def unpin(self, task: Task, version: str, count: int) -> None:
        """Undo a `pin` that has returned `count`."""
        ...

    def with_declared(
        self, ctx: Context, task: Task, spec: TaskSpec, reads: bool
    ) -> TaskSpec | Rejected:
        """Return the `spec` of a task with its declared options: only the fixed ones, unless it
        `reads` its arguments."""
        ...

    def read_by_declaration(self, level: int, task: Task, spec: TaskSpec) -> list[Value]:
        """Return the values that `with_declared` looks inside."""
        ...

    def digest_of_input(self, ctx: Context, task: Task) -> bytes:
        """Return the digest of what a new task works on; b"" if it cannot use the result cache."""
        ...

    def may_have_used_board(self, task: Task) -> bool:
        """Return whether a task may have read or changed a board, which no digest covers."""
        ...

    def input_size(self, level: int, task: Task) -> int:
        """Return the bytes that a task is claimed with, in addition to its own payload."""
        ...
