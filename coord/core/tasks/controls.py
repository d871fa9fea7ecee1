"""The rows behind pauses and cleanups. Both *hold* a task: it is SUSPENDED instead of READY.

A pause holds a run and its descendants. A cleanup is a child that is held until its run has exited
and has no *active* descendant: one that is unfinished or stopping, or has an active one itself.

The methods here change only these tables, so they can be called in the middle of a transition.
`coord.core.children.controls` does what is `due`."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any, Final

from coord.common.records import NamedTuple
from coord.core.base.sorted_keys import SortedKeys
from coord.core.base.table import GivenRow, Row, Table
from coord.core.locks.blocks import BlockId

TURN_TIMER: Final = 344  # ident: serial of a run that keeps its turns
EXIT_TIMER: Final = 345  # ident: serial of a dead run with `clean_up_after_ms`

# The kinds of turns. They are stored.
TASK_KEY: Final = "task"
WORKFLOW_KEY: Final = "workflow"
SCHEDULE: Final = "schedule"


class Turn(NamedTuple):
    """A concurrency key or a schedule, whose runs start one after another."""

    kind: str
    namespace: str
    name: str  # of the queue, the workflow definition or the schedule
    key: str = ""


class KeptTurns(NamedTuple):
    """The turns that a run keeps after its end, for its cleanups."""

    until_ms: int
    turns: tuple[Turn, ...]


class Relation:
    """A table from serials to the serials of their owners, with an index by owner."""

    __slots__ = ("index", "rows")

    def __init__(self, name: str, place: int) -> None:
        self.rows: Table[int, int] = Table(name, _encode, _decode, place=place)
        self.index: SortedKeys[tuple[int, int]] = SortedKeys()

    def add(self, serial: int, owner: int) -> None:
        self.rows.insert(serial, owner)
        self.index.add((owner, serial))

    def discard(self, serial: int) -> None:
        if serial in self.rows:
            self.index.remove((self.rows.remove(serial), serial))

    def newest(self, owner: int) -> int:
        """Return the highest serial of an owner, or 0."""
        found = self.index.between((owner, 0), (owner + 1, 0), (True, False), True)
        return next(iter(found), (0, 0))[1]

    def oldest(self, owner: int) -> int:
        """Return the lowest serial of an owner, or 0."""
        return next(iter(self.index.between((owner, 0), (owner + 1, 0))), (0, 0))[1]

    def count(self, owner: int) -> int:
        return self.index.rank((owner + 1, 0)) - self.index.rank((owner, 0))


class Controls:
    """An exit, and the pause of a completed run, stay until the run's last child is purged."""

    __slots__ = (
        "active",
        "covered",
        "due",
        "exiting",
        "exits",
        "finishing",
        "held",
        "keepers",
        "kept",
        "orphans",
        "pauses",
        "pending",
    )

    def __init__(self) -> None:
        self.pauses: Table[int, bool] = Table("paused_runs", _encode, _decode, place=640)
        # By the paused run, or by the negated serial of the run that keeps their turn.
        self.held = Relation("held_tasks", 641)
        self.pending = Relation("pending_cleanups", 642)  # by their run
        self.active = Relation("active_descendants", 643)  # by their caller
        # The state in which a run has exited. It can no longer be retried.
        self.exits: Table[int, int] = Table("exited_runs", _encode, _decode, place=644)
        self.due: Table[int, bool] = Table("controls_due", _encode, _decode, place=645)
        # For these three, see `coord.core.tasks.covering`. `exiting` has the time of the exit.
        self.covered: Table[int, tuple[BlockId, ...]] = Table(
            "covered_work", _encode, _decode_covers, place=646
        )
        self.kept: Table[int, KeptTurns] = Table(
            "kept_turns", _encode_kept, _decode_kept, place=647
        )
        self.exiting: Table[int, int] = Table("exiting_runs", _encode, _decode, place=648)
        # For these two, see `coord.core.tasks.orphans`. The first is by the run that they wait for.
        self.orphans = Relation("orphans", 638)
        # The orphans in a workflow that are not at rest yet, by that workflow.
        self.finishing = Relation("finishing_orphans", 639)
        # ---- derived
        self.keepers: SortedKeys[tuple[Turn, int]] = SortedKeys()

    def tables(self) -> list[Table[Any, Any]]:
        relations = [one.rows for one in self.relations()]
        return [
            self.pauses,
            *relations,
            self.exits,
            self.due,
            self.covered,
            self.kept,
            self.exiting,
        ]

    def keepers_of(self, turn: Turn) -> Iterator[int]:
        """Yield the runs that keep a turn."""
        return (run for _, run in self.keepers.between((turn, 0), (turn, 1 << 64)))

    def awaits_turn(self, serial: int) -> bool:
        """Return whether a task is held for the cleanups of an earlier run."""
        return (self.held.rows.get(serial) or 0) < 0

    def relations(self) -> tuple[Relation, ...]:
        return self.held, self.pending, self.active, self.orphans, self.finishing

    def has_cleanups(self, serial: int) -> bool:
        """Return whether a run has a cleanup that has not started."""
        return self.pending.rows.size > 0 and self.pending.newest(serial) > 0

    def is_awaited(self, serial: int) -> bool:
        """Return whether the work below a task or workflow is tracked, for a cleanup's sake."""
        is_cleaning = serial in self.exits and serial in self.covered
        return is_cleaning or self.has_cleanups(serial) or serial in self.active.rows

    def exit(self, serial: int, state: int) -> None:
        """Let the cleanups of a run start once its work has stopped."""
        if self.has_cleanups(serial) and serial not in self.exits:
            self.exits.insert(serial, state)
        self.review(serial)

    def review(self, serial: int) -> None:
        """Make a task or workflow due, if any row depends on it."""
        matters = serial in self.exits or serial in self.active.rows or self.held.newest(serial)
        matters = matters or serial in self.covered or serial in self.kept or serial in self.exiting
        if matters or serial in self.pauses or self.has_orphans(serial):
            self.make_due(serial)

    def has_orphans(self, serial: int) -> bool:
        """Return whether an orphan waits for a task or workflow."""
        return self.orphans.rows.size > 0 and self.orphans.newest(serial) > 0

    def add_orphan(self, serial: int, run: int, *, workflow: int) -> None:
        """Make a task or workflow wait for a run. `workflow` is the one around it, or 0."""
        self.orphans.add(serial, run)
        if workflow:
            self.finishing.add(serial, workflow)
        self.make_due(serial)
        self.make_due(run)

    def note_rest(self, serial: int) -> None:
        """Record that an orphan no longer keeps its workflow from coming to rest."""
        if workflow := self.finishing.rows.get(serial):
            self.finishing.discard(serial)
            self.make_due(workflow)

    def drop_orphan(self, serial: int) -> None:
        """Remove the rows of a task or workflow that is no longer an orphan, if it has any."""
        self.note_rest(serial)
        self.orphans.discard(serial)

    def make_due(self, serial: int) -> None:
        if serial not in self.due:
            self.due.insert(serial, True)

    @property
    def in_use(self) -> bool:
        """False if the end of a task or workflow can change none of these rows."""
        cleanups = self.pending.rows.size or self.active.rows.size or self.exits.size
        waits = self.covered.size or self.kept.size or self.orphans.rows.size
        return bool(waits or cleanups or self.pauses.size or self.held.rows.size)


def _encode(serial: int, value: Any) -> Row:
    return (serial, value)


def _decode(row: GivenRow) -> tuple[int, Any]:
    return row[0], row[1]


def _decode_covers(row: GivenRow) -> tuple[int, tuple[BlockId, ...]]:
    return row[0], tuple([(owner, number) for owner, number in row[1]])


def _encode_kept(serial: int, kept: KeptTurns) -> Row:
    return (serial, kept.until_ms, tuple([tuple(one) for one in kept.turns]))


def _decode_kept(row: GivenRow) -> tuple[int, KeptTurns]:
    return row[0], KeptTurns(row[1], tuple([Turn(*one) for one in row[2]]))
