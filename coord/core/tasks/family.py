"""The links between tasks and the tasks or workflows that their handlers have submitted.

A parent can restart at any time and look for its children again. So a child is *kept*: its
retention does not purge it until the parent has completed, restarted or is purged.

The methods here change only these tables, so they can be called in the middle of a transition. What
follows from an end is stored as a job, which `coord.core.children` carries out."""

from __future__ import annotations

from collections.abc import Callable
from enum import IntEnum, unique
from typing import Final

from coord.common.records import NamedTuple, dataclass
from coord.core.base.context import Context
from coord.core.base.levels import PURGED_CHILDREN_LEVEL
from coord.core.base.refusal import Rejected
from coord.core.base.sharded import ShardedDict
from coord.core.base.sorted_keys import SortedKeys
from coord.core.base.table import GivenRow, Row, Table
from coord.core.locks.blocks import BlockId
from coord.core.tasks.controls import Controls
from coord.core.tasks.records import Task

TASK_SIGNAL: Final = "$task:"
WORKFLOW_SIGNAL: Final = "$workflow:"
"""Followed by the id of a child, these name the signal that tells the parent of its end."""


class Parent(NamedTuple):
    """The task whose holder submits children: see `Link`."""

    task_id: str
    fencing_token: int
    called: bool = False
    hedged: bool = False
    cleanup: bool = False
    awaited: bool = False
    lock_blocks: tuple[int, ...] = ()
    token_step: str = ""  # see `coord.core.children.tokens`

    @staticmethod
    def unhashed() -> tuple[str, ...]:
        """Return the fields that digests leave out, so that those of earlier logs stay valid."""
        return ("token_step",)


@dataclass(slots=True)
class Link:
    """The link of one child, which exists as long as the child does. Tasks and workflows draw their
    serials from the same revisions, so the serial of the child is its key."""

    parent: int
    is_workflow: bool
    called: bool  # the parent gets a signal whenever it ends, and it is cancelled with the parent
    hedged: bool  # it may be one of two copies, or descends from such a task
    kept: bool = True
    winner: int = 0  # this task or its other copy: see `coord.core.tasks.lifecycle.hedges`
    inherited: tuple[str, ...] = ()  # the labels that a task has from its parent
    observed: bool = False  # the parent has seen it fail
    cleanup: bool = False  # see `coord.core.tasks.controls`
    blocks: tuple[BlockId, ...] = ()  # see `coord.core.tasks.covering`
    awaited: bool = False  # it pauses while its parent is dead: see `coord.core.tasks.orphans`


@unique
class JobKind(IntEnum):
    """The numbers are stored."""

    SIGNAL = 1  # tell the parent that a child has ended
    CANCEL = 2  # cancel the called children
    PAUSE_AWAITED = 20  # make orphans of the awaited children of a dead task
    PAUSE_CALLED = 21  # of the called children of an orphan
    PAUSE_NODES = 22  # of the tasks and workflows in a workflow that is an orphan
    RELEASE = 3  # stop keeping the children
    AWAIT = 4  # make a first cleanup wait for the descendants that already exist
    ABANDON = 5  # trigger the cleanups of dead descendants
    SHARE_KEY = 6  # let ready descendants use the exclusive key that a retried task has taken


class FamilyJob(NamedTuple):
    """Work for one parent: to send it `signal`, or to visit its children with serials from `first`
    to `last`."""

    kind: int  # a `JobKind`
    parent: int
    signal: str = ""
    first: int = 0
    last: int = 0


class Family:
    """The links, and the jobs that are still to be done."""

    __slots__ = (
        "_tasks",
        "children",
        "controls",
        "jobs",
        "links",
        "purged",
        "record_token",
        "retries",
        "unlinked",
    )

    record_token: Callable[[Context, Parent, str], Rejected | None]  # set by `coord.core.children`

    def __init__(self, tasks: Table[int, Task]) -> None:
        self._tasks = tasks
        self.links: Table[int, Link] = Table("children", _encode_link, _decode_link, place=600)
        self.jobs: Table[int, FamilyJob] = Table(
            "children_jobs", _encode_job, _decode_job, place=610
        )
        # `Link.inherited` of the tasks that have no link: the nodes of workflows, and forks
        self.unlinked: Table[int, tuple[str, ...]] = Table(
            "inherited_labels", _encode_names, _decode_names, place=620
        )
        # The revision of a parent's last retry: see `coord.core.tasks.lifecycle.descendants`
        self.retries: Table[int, int] = Table(
            "retried_parents", _encode_revision, _decode_revision, place=630
        )
        # The latest revision at which a purged child ran, so that a reader of the parent's tree
        # knows whether it has missed one: see `coord.core.explain.tree`
        self.purged: Table[int, int] = Table(
            "purged_children", _encode_revision, _decode_revision, place=635
        )
        self.controls = Controls()
        # ---- derived
        self.children: ShardedDict[int, SortedKeys[int]] = ShardedDict()  # by parent

    def add(self, child: int, link: Link) -> None:
        """Link a new child to its parent."""
        self.links.insert(child, link)
        self.index(child, link)

    def index(self, child: int, link: Link) -> None:
        """List a child under its parent."""
        siblings = self.children.get(link.parent)
        if siblings is None:
            siblings = SortedKeys()
            self.children.put(link.parent, siblings)
        siblings.add(child)

    def is_cleanup(self, serial: int) -> bool:
        link = self.links.get(serial)
        return link is not None and link.cleanup

    def inherited_by(self, task: int) -> tuple[str, ...]:
        """Return the names of the labels that a task has inherited."""
        link = self.links.get(task)
        return (self.unlinked.get(task) or ()) if link is None else link.inherited

    def remove(self, ctx: Context, child: int, ran_at: int) -> None:
        """Remove the rows of a task or workflow that is purged, if it has any. `ran_at` is the
        task's last fencing token, or the revision at which the workflow ended."""
        if self.controls.in_use:
            self.controls.review(child)
        if self.purged.size and child in self.purged:
            ran_at = max(ran_at, self.purged.remove(child))
        if self.unlinked.size and child in self.unlinked:
            self.unlinked.remove(child)
        if self.retries.size and child in self.retries:
            self.retries.remove(child)
        if self.links.get(child) is None:
            return
        parent = self.links.remove(child).parent
        siblings = self.children[parent]
        siblings.remove(child)
        if not len(siblings):
            self.children.discard(parent)
            self.controls.review(parent)
        if ctx.level >= PURGED_CHILDREN_LEVEL and ran_at and parent in self._tasks:
            if parent in self.purged:
                self.purged.replace(parent, max(ran_at, self.purged[parent]))
            else:
                self.purged.insert(parent, ran_at)

    def child_ended(self, child: int, signal: str) -> None:
        """Have the parent of a task or workflow notified, if it has called it."""
        link = self.links.get(child)
        if link is not None and link.called and link.kept:
            self.push(FamilyJob(int(JobKind.SIGNAL), link.parent, signal))

    def visit_children(self, kind: JobKind, parent: int) -> None:
        """Add a job for the children that a task has now."""
        serials = self.children.get(parent)
        if serials is not None:
            self.push(FamilyJob(int(kind), parent, "", serials.first(), serials.last()))

    def push(self, job: FamilyJob) -> None:
        """Add a job after all others."""
        self.jobs.insert(next(self.jobs.keys_between(reverse=True), 0) + 1, job)


def child_in_signal(name: str) -> str:
    """Return the id of the child whose end a signal reports; "" for any other signal."""
    return name.partition(":")[2] if name.startswith((TASK_SIGNAL, WORKFLOW_SIGNAL)) else ""


def _encode_names(task: int, names: tuple[str, ...]) -> Row:
    return (task, names)


def _decode_names(row: GivenRow) -> tuple[int, tuple[str, ...]]:
    return row[0], tuple(row[1])


def _encode_link(child: int, link: Link) -> Row:
    row = (child, link.parent, link.is_workflow, link.called, link.hedged, link.kept)
    if link.blocks or link.awaited:
        rest = (link.winner, link.inherited, link.observed, link.cleanup, link.blocks)
        return (*row, *rest, True) if link.awaited else (*row, *rest)
    if link.cleanup:
        return (*row, link.winner, link.inherited, link.observed, True)
    if link.observed:
        return (*row, link.winner, link.inherited, True)
    if link.inherited:
        return (*row, link.winner, link.inherited)
    return (*row, link.winner) if link.winner else row


def _decode_link(row: GivenRow) -> tuple[int, Link]:
    link = Link(*row[1:7])
    link.inherited = tuple(row[7]) if len(row) > 7 else ()
    link.observed, link.cleanup = len(row) > 8 and row[8], len(row) > 9 and row[9]
    link.blocks = tuple([(owner, number) for owner, number in row[10]]) if row[10:] else ()
    link.awaited = len(row) > 11
    return row[0], link


def _encode_revision(parent: int, revision: int) -> Row:
    return (parent, revision)


def _decode_revision(row: GivenRow) -> tuple[int, int]:
    return row[0], row[1]


def _encode_job(number: int, job: FamilyJob) -> Row:
    return (number, *job)


def _decode_job(row: GivenRow) -> tuple[int, FamilyJob]:
    return row[0], FamilyJob(*row[1:])
