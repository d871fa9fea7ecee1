"""The journals of simulated tasks, and the world outside, where effects happen.

Simulated workers make steps and effects in tasks that they hold, and are lost at any point of it.
All draws come from a separate stream.

Checked: what was recorded once stays in the journal. A recorded step never runs again. An effect
happens once; whoever comes later learns its outcome, or that nobody knows it.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from random import Random
from typing import Any, Final

from chaos.sim.invariants import Violation
from chaos.sim.plan import SimPlan
from chaos.sim.workloads.sizes import Sizes
from coord.core.base.limits import LIMITS
from coord.core.base.refusal import Rejected
from coord.core.base.values import same_content
from coord.core.journal.commands import Written
from coord.core.journal.queries import journal_of, read_journal
from coord.core.journal.state import Entry, EntryState
from coord.core.state import State
from coord.core.tasks.records import serial_of
from coord.pb import journal_pb2 as pb

_TURNS: Final = 0.4  # share of the operations of a worker that has a task
_LOST: Final = 0.15  # share of these after which the worker forgets the task
_STEPS: Final = ("s1", "s2", "s3", "s4")
_HARMLESS: Final = "again"  # an effect that may happen twice
_EFFECTS: Final = ("e1", "e2", _HARMLESS)
_ENDS: Final = (EntryState.DONE, EntryState.DONE, EntryState.NOT_DONE, None)  # None: nobody says it
_STATES: Final[dict[EntryState, Any]] = {state: int(state) for state in EntryState}

Held = tuple[str, int]
"""A task and the fencing token of its holder."""
Place = tuple[str, str]
"""A task and the key of a step or an effect."""
Entries = Mapping[tuple[bool, str], Entry]
"""A journal, by whether an entry is a step, and its key."""


class Deeds:
    """What all workers have done, and what they were told of it."""

    def __init__(self) -> None:
        self.recorded: dict[Place, tuple[int, bytes]] = {}  # steps: token and outcome
        self.ended: dict[Place, bytes] = {}  # outcomes of effects
        self._happened: set[Place] = set()

    def run(self, place: Place, token: int) -> None:
        """Run the function of a step."""
        known = self.recorded.get(place)
        if known is not None and known[0] <= token:
            raise Violation(f"the step {place} runs again, although it was recorded")

    def happen(self, place: Place) -> None:
        """Let an effect happen."""
        if place in self._happened:
            raise Violation(f"the effect {place} happens twice")
        self._happened.add(place)

    def take_back(self, place: Place) -> None:
        """Note that an effect certainly did not happen."""
        self._happened.discard(place)

    def of(self, task_id: str) -> dict[tuple[bool, str], bytes]:
        """Return the outcomes that a task must have in its journal from now on."""
        steps = {
            (True, key): one[1] for (task, key), one in self.recorded.items() if task == task_id
        }
        ended = {(False, key): one for (task, key), one in self.ended.items() if task == task_id}
        return steps | ended

    def check_state(self, state: State) -> None:
        """Check that the final state has everything that was recorded."""
        for task_id in {task_id for task_id, _ in (*self.recorded, *self.ended)}:
            compare(task_id, self.of(task_id), entries_of(state, task_id))


def entries_of(state: State, task_id: str) -> dict[tuple[bool, str], Entry]:
    """Return the journal of a task."""
    serial, tables = serial_of(task_id), journal_of(state)
    journal = tables.journals.get(serial)
    numbers = range(1, 1 if journal is None else journal.last + 1)
    found = [tables.entries[serial, number] for number in numbers]
    return {
        (entry.state == EntryState.STEP, entry.key): entry
        for entry in found
        if entry.state <= EntryState.NOT_DONE  # no signals, and no waits
    }


def journal_for(task_id: str, token: int) -> Callable[[State], Entries | None]:
    """Return a read of a journal for the holder of its task. It gives None if somebody else has
    the task."""

    def look(state: State) -> Entries | None:
        refused = isinstance(read_journal(state, task_id, token), Rejected)
        return None if refused else entries_of(state, task_id)

    return look


def compare(task_id: str, outcomes: Mapping[tuple[bool, str], bytes], entries: Entries) -> None:
    """Check that a journal has these outcomes."""
    for place, outcome in outcomes.items():
        entry = entries.get(place)
        if entry is None or not same_content(entry.outcome, outcome):
            raise Violation(f"the recorded outcome of {place[1]} of {task_id} was lost")


@dataclass(slots=True)
class _Known:
    """What the holder of a task knows: the steps that are in the journal, or None if it has to read
    that first. `asked`: the effects that it has already wanted to make."""

    steps: set[str] | None = None
    asked: set[str] = field(default_factory=set)


class Journaling:
    """The draws of one client, and what it knows of the journals of its tasks."""

    def __init__(self, plan: SimPlan, number: int, deeds: Deeds) -> None:
        self._rng = Random(f"journal/{plan.seed}/{number}")
        self._sizes = Sizes(plan, number)
        self._deeds = deeds
        self._known: dict[Held, _Known] = {}
        self._untold: list[pb.JournalItem] = []  # how effects have ended

    def acts(self, tasks: list[Held]) -> bool:
        """Return whether the next operation of the client is about a journal."""
        return bool(tasks or self._untold) and self._rng.random() < _TURNS

    def is_lost(self) -> bool:
        """Return whether the worker forgets its task now, as if it were killed."""
        return self._rng.random() < _LOST

    def next_item(self, tasks: list[Held], value: int) -> pb.JournalItem | None:
        """Return the next entry to write. None: the journal of the first task has to be read."""
        if self._untold and (not tasks or self._rng.random() < 0.5):
            return self._rng.choice(self._untold)
        task_id, token = held = tasks[0]
        known = self._known.setdefault(held, _Known())
        if known.steps is None:
            return None
        left = [(True, key) for key in _STEPS if key not in known.steps]
        left += [(False, key) for key in _EFFECTS if key not in known.asked]
        if not left:
            return None
        is_step, key = self._rng.choice(left)
        item = pb.JournalItem(task_id=task_id, fencing_token=token, key=key)
        if is_step:
            self._deeds.run((task_id, key), token)
            item.state = pb.JOURNAL_STATE_STEP
            item.outcome = self._sizes.padded(value, LIMITS.max_payload_bytes)
        else:
            known.asked.add(key)
            item.state, item.repeatable = pb.JOURNAL_STATE_EFFECT_BEGUN, key == _HARMLESS
        return item

    def written(self, item: pb.JournalItem, reply: Written, value: int) -> None:
        """Go on after an entry was written, or was there already, or was refused."""
        place = item.task_id, item.key
        known = self._known[item.task_id, item.fencing_token]
        if item in self._untold:
            self._untold.remove(item)
            if item.state == pb.JOURNAL_STATE_EFFECT_DONE and reply.rejected is None:
                self._deeds.ended[place] = item.outcome
        elif reply.rejected is None and not reply.known:
            if item.state == pb.JOURNAL_STATE_STEP:
                self._deeds.recorded[place] = item.fencing_token, item.outcome
                if known.steps is not None:
                    known.steps.add(item.key)
            else:
                self._act(item, value)
        else:
            known.steps = None

    def _act(self, item: pb.JournalItem, value: int) -> None:
        """Let an effect happen, and draw how it ends."""
        end = self._rng.choice(_ENDS)
        if item.key != _HARMLESS:
            self._deeds.happen((item.task_id, item.key))
            if end is EntryState.NOT_DONE:
                self._deeds.take_back((item.task_id, item.key))
        if end is not None:
            told = pb.JournalItem(task_id=item.task_id, fencing_token=item.fencing_token)
            told.key, told.state = item.key, _STATES[end]
            if end is EntryState.DONE:
                told.outcome = self._sizes.padded(value, LIMITS.max_payload_bytes)
            self._untold.append(told)

    def expected(self, task_id: str) -> Mapping[tuple[bool, str], bytes]:
        """Return what the journal must have that is about to be read."""
        return self._deeds.of(task_id)

    def read(self, held: Held, expected: Mapping[tuple[bool, str], bytes], found: Entries) -> None:
        """Take the journal that was read."""
        compare(held[0], expected, found)
        self._known[held].steps = {key for is_step, key in found if is_step}
