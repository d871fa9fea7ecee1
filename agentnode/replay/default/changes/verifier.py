"""The four invariants of a replay. docs/reference/default-replay.md states them for users.

What the world has seen of a run stays true, and happens once. A *commitment* is a recorded call
that the world has seen: a *decision*, which the run has waited for, or an *action*.

1. No decision is skipped, and no action is replaced: `before_commitment`, `pass_over`.
2. A commitment keeps its basis: `ran`, `skipped`.
3. No call gets another call's outcome: `may_answer`.
4. Nothing is paid to find out: `before_step`, `verdict`.

This module is pure. It sees the journal's records and the facts that the matcher reports about a
call, and knows nothing of bytecode, call sites, branches or timers. A method that returns records
returns those that the call would violate, and the caller then parks the run."""

from __future__ import annotations

import math
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from enum import Enum, auto
from typing import Any, Generic, NamedTuple, TypeVar


class Role(Enum):
    """What a call means to the world. Every role but STEP is a commitment."""

    STEP = auto()
    DECISION = auto()  # a wait for a signal or message, or a request for approval
    EFFECT = auto()  # also a step that has read its idempotency key
    SEND = auto()  # also a reply, request, broadcast or publish, and an update of a board
    WRITE = auto()  # any other write to a board
    CHILD = auto()


@dataclass(slots=True, eq=False, kw_only=True)
class Record:
    """A call in the journal."""

    position: int
    role: Role
    has_key: bool = False
    is_paid: bool = False  # it has recorded a model call or a charge
    is_edited: bool = False  # other code has recorded it
    is_retried: bool = False  # its attempt has failed since
    is_optional: bool = False  # it followed a failure or a checkpoint, which a run may leave out
    is_reached: bool = False  # a call of this run has taken it
    is_excused: bool = False  # by a checkpoint, a fork, an operator, or an earlier verdict

    @property
    def is_open(self) -> bool:
        return not (self.is_reached or self.is_excused)

    @property
    def must_be_reached(self) -> bool:
        """True for a commitment that binds the run. Unchanged code may leave out messages, board
        writes and children, as in `if not built: await ctx.call(build)`."""
        if self.role is Role.STEP or self.is_optional:
            return False
        return self.is_edited or self.role in (Role.DECISION, Role.EFFECT)

    @property
    def is_basis(self) -> bool:
        """True if a later commitment may build on it, so that no new step may take its place.
        Unchanged code that varies the key of a free step wants a new outcome."""
        if self.role is not Role.STEP:
            return self.must_be_reached
        return self.is_edited or self.is_paid or not self.has_key


_R = TypeVar("_R", bound=Record)
_P = TypeVar("_P", bound="Proposal[Any]")


@dataclass(slots=True, eq=False, kw_only=True)
class Proposal(Generic[_R]):
    """A call that the run is about to make."""

    role: Role
    is_allowed: bool = False  # by an operator
    replaces: bool = False  # see `Verdict.REPLACE`
    skipped: list[_R] = field(default_factory=list)  # see `Verifier.ran`

    def has_skipped(self, before: float = math.inf) -> bool:
        """Return whether a record that it has skipped before a position is still unreached."""
        records = self.skipped
        while records and not records[-1].is_open:
            records.pop()
        return bool(records) and records[-1].position < before


class Match(NamedTuple):
    """What the matcher knows about an outcome that it wants to give to a call of the same name."""

    may_differ: bool  # the code was edited, or an earlier step now has another outcome
    has_same_values: bool  # it captures the same plain values, and has not swapped places
    has_same_body: bool
    is_only_edit: bool  # the recorded function is gone, and only this one can have replaced it


def may_answer(match: Match) -> bool:
    """Invariant 3. A call that may not have the outcome counts as a new call."""
    if match.may_differ and not match.has_same_values:
        return False
    return match.has_same_body or match.is_only_edit


class Likeness(NamedTuple):
    """How a new call resembles an unreached record of the same function."""

    is_same_place: bool
    is_same_target: bool  # it has the same destination or board key
    is_last_write: bool  # no later record has that target
    may_be_next_round: bool  # it is in a loop, and more than a time differs


class Verdict(Enum):
    """What happens to a call whose arguments differ from those of a record."""

    UNRELATED = auto()  # it is another call
    PARK = auto()  # the run parks before the call runs
    COMPARE = auto()  # it runs, and the run parks if the outcome differs
    REUSE = auto()  # it gets the recorded outcome
    REPLACE = auto()  # it runs, and takes the place of the record


def verdict(record: Record, likeness: Likeness) -> Verdict:
    """Invariant 4, and the allowances for unchanged code, whose arguments may hold the time."""
    role = record.role
    if record.is_edited or record.is_paid or role is Role.DECISION:
        return Verdict.PARK
    if role is Role.EFFECT:  # invariant 1 judges a new key
        return Verdict.UNRELATED if record.has_key else Verdict.PARK
    if role is Role.CHILD and not record.is_retried:
        return Verdict.PARK
    if record.has_key or not (likeness.is_same_place and likeness.is_same_target):
        return Verdict.UNRELATED
    if role is Role.STEP:
        return Verdict.COMPARE
    if role is Role.WRITE:
        return Verdict.REPLACE if likeness.is_last_write else Verdict.REUSE
    if record.is_retried:
        return Verdict.REPLACE
    return Verdict.PARK if likeness.may_be_next_round else Verdict.REUSE


class Verifier(Generic[_R, _P]):
    """Follows one run. The records are those of the handler's own calls, outside any step."""

    def __init__(self, records: Iterable[_R]) -> None:
        self._records = sorted(records, key=lambda one: -one.position)
        self._unreached: list[_R] = []  # newest first
        self.added: list[_P] = []  # new steps that have skipped records
        self.refresh()

    def refresh(self) -> None:
        """Look at every record again, because some are no longer excused."""
        self._unreached = [one for one in self._records if one.must_be_reached]

    def unreached(self, before: float = math.inf) -> Iterator[_R]:
        """Yield the commitments that the run has yet to reach, oldest first."""
        records = self._unreached
        while records and not records[-1].is_open:
            records.pop()
        for record in records[::-1] if records and records[-1].position < before else ():
            if record.position >= before:
                return
            if record.is_open and record.must_be_reached:
                yield record

    # ---- invariant 1

    @staticmethod
    def before_commitment(
        call: Proposal[_R] | None, unreached: Sequence[_R], is_gone: Callable[[_R], bool]
    ) -> list[_R]:
        """Judge a new commitment, or the result if `call` is None. Unchanged code may add a message
        or a board write, and a child in a retry. Even these, and calls that an operator has
        allowed, never pass a decision that the code can no longer reach."""

        def is_usual(record: _R) -> bool:
            if call is None or record.is_edited:
                return False
            is_child = call.role is Role.CHILD and record.is_retried
            return is_child or call.role in (Role.SEND, Role.WRITE)

        if call is not None and call.replaces:
            return []
        return [
            record
            for record in unreached
            if not (is_usual(record) or (call is not None and call.is_allowed))
            or (record.role is Role.DECISION and is_gone(record))
        ]

    def pass_over(self, position: int, is_behind: Callable[[_R], bool]) -> None:
        """Excuse the actions before a commitment that the run has observed. Had a new step run in
        between, `skipped` would have parked the run."""
        for record in self.unreached(position):
            if record.role is not Role.DECISION and is_behind(record):
                record.is_excused = True

    # ---- invariant 2

    def ran(self, call: _P, missed: Iterable[_R]) -> None:
        """Note that a new step runs although these records, oldest first, are unreached."""
        call.skipped = [one for one in missed if one.is_basis][::-1]
        if call.skipped:
            self.added.append(call)

    def skipped(self, before: float, counts: Callable[[_P], bool]) -> list[_R]:
        """Judge a commitment at a position: new steps may have taken the place of these records.
        `counts` is false for a step whose branch may still reach them."""
        self.added = [one for one in self.added if one.has_skipped()]
        calls = [one for one in self.added if one.has_skipped(before) and counts(one)]
        found = {one for call in calls for one in call.skipped if one.position < before}
        return sorted((one for one in found if one.is_open), key=lambda one: one.position)

    # ---- invariant 4

    @staticmethod
    def before_step(unreached: Iterable[_R], is_gone: Callable[[_R], bool]) -> list[_R]:
        """Judge a new step. If the code can no longer reach a record, the run would park later, so
        it parks before the step costs or does anything."""
        return [
            record
            for record in unreached
            if (record.is_edited or record.is_paid or record.must_be_reached) and is_gone(record)
        ]
