"""Reads stored data: default journals, including those of 0.3.0, which lack concurrent waits.

The part of a journal that a replay must follow.

The position of the last commitment is the *horizon*. Someone may have acted on every outcome up to
there.

A journal also keeps steps that the run did not build on, such as those of code that was rolled
back. *Path notes* take them off the run's path, and put them on it if that changes."""

from __future__ import annotations

import heapq
import json
import math
from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from functools import cached_property
from typing import Any, Final

from agentnode.base.ports import ClaimedTask, Handover, JournalEntry, JournalState
from agentnode.replay.default.changes.deploys import Deploys
from agentnode.replay.default.changes.facts import (
    Fact,
    FactReader,
    awaits_signal,
    binds_fork,
    call_of,
    is_commitment,
)
from agentnode.replay.default.changes.verifier import Role
from agentnode.replay.default.hints import stable_part
from agentnode.replay.default.program import Program
from agentnode.replay.default.stamps import has_same_syntax
from agentnode.replay.journal import stored_reasons
from agentnode.replay.journal.call import Kind
from agentnode.replay.journal.history import PATH_KEY, Aside, History
from agentnode.replay.journal.marks import (
    AFTER_SAVE,
    IN_LOOP,
    LAMBDA_STAMP,
    Hints,
    checkpoint_mark,
    marks_in,
)
from agentnode.replay.journal.slots import Address, Note, Slot, address_in, shortened
from coord.common.journal_keys import PARKED_KEY, RESOLVED_KEY

UNNAMED_WAIT: Final = ""  # stands for a pending wait that neither the journal nor the claim names
_FORK_LABEL: Final = "forked_from"


class Past:
    """What earlier runs have committed to. Calls are named by their `Slot.scope`. `running` has
    the marks `source` and `code` of the present run."""

    def __init__(
        self,
        entries: Sequence[JournalEntry],
        history: History,
        claim: ClaimedTask,
        running: tuple[str, str] = ("", ""),
        program: Program | None = None,
    ) -> None:
        self.entries, self.code = entries, running[1]
        self.calls = [(entry, *call_of(entry, history)) for entry in entries]
        self._history = history
        # Tokens and IDs are revisions, so a lower token marks an entry that a fork has copied.
        serial = claim.task_id.removeprefix("t")
        self.first_token = int(serial) if serial.isdigit() else 0
        self.off_path: set[str] = set()
        self.inserted: set[str] = set()  # their positions do not show their places in the code
        self.kept: dict[str, str] = {}  # changed calls, and the calls whose outcomes they get
        self.on_path: set[str] = set()
        self.per_round: set[str] = set()  # see `Rounds`
        self.parked: JournalEntry | None = None  # the note that awaits an operator
        self.keeps: list[dict[str, Any]] = []  # the notes that an operator has answered with keep
        self._waited_at = 0  # the position of the unnamed wait
        self.unnoted_wait = 0  # the same, if only this claim shows it
        self._read_copied_signals(claim)
        self._read_notes()

        self.commitments: dict[str, int] = {}
        self.pending: set[str] = set()  # waits that have not ended
        self.decisions: dict[str, int] = {}  # waits that a signal has ended, oldest first
        self.key_reads: set[str] = set()  # steps that have read their idempotency key
        self.last_wait = 0  # the position of the last wait that got a signal or is pending
        self._read_commitments()
        if claim.handover is not None:
            self._read_pending_waits(claim.handover)
        self.horizon = max(self.commitments.values(), default=0)
        self.commitments_in_order = sorted(self.commitments.items(), key=lambda one: one[1])
        in_order = (at for call, at in self.commitments.items() if call not in self.inserted)
        self.finish_line = max(in_order, default=0)

        self.checkpoint = checkpoint_mark(claim.checkpoint)
        self.deploys = Deploys(running, program)
        reader = FactReader(self, history, claim, self.deploys)
        self.facts = reader.read()
        self.deployed = reader.deployed
        self._open: dict[str, list[Fact]] = defaultdict(list)  # by scope, newest first
        for fact in sorted(self.facts.values(), key=lambda one: -one.position):
            if fact.is_open and fact.slot.address.kind is not Kind.WAIT:
                self._open[fact.marks.scope].append(fact)
        self.has_skipped = False
        self.skipped: list[Fact] = []  # steps from before the checkpoint, oldest first
        self._rest_of_round: list[Fact] = []

    @cached_property
    def checkpoints(self) -> set[str]:
        """The marks of the checkpoints under which calls were recorded."""
        addresses = (address for _, _, address, _ in self.calls if address is not None)
        return {marks_in(one.hints.marks).checkpoint for one in addresses}

    def is_same_function(self, slot: Slot, own: Hints) -> bool:
        """Return whether a call with these hints has the function of a recorded one of its name."""
        recorded = slot.address.hints
        if not self.deploys.is_recompiled(slot.scope):
            return recorded.function == own.function
        old, new = marks_in(recorded.marks), marks_in(own.marks)
        if old.lambda_stamp:
            return has_same_syntax(old.lambda_stamp, new.lambda_stamp)
        if LAMBDA_STAMP not in new.flags:
            return True
        # Only their order pairs lambdas without stamps, so the run must be on the recorded path.
        found = slot.failure or self._history.outcome(slot)
        if self.deploys.is_edited(slot.scope) or (found and self._history.is_abandoned(found[0])):
            return False
        return _circumstances(recorded) == _circumstances(own)

    def answer_to(self, call: str) -> Fact | None:
        """Return an effect with which a failed attempt reacted to the last failure of a call."""
        entry, address = self._last_failures.get(call, (None, None))
        if entry is None or address is None:
            return None
        for fact in self._effects:
            is_later = entry.number < fact.position < self._history.last_failed_attempt
            if is_later and (fact.hints.cleanup or fact.hints.branch in ("", address.hints.branch)):
                return fact
        return None

    @cached_property
    def _last_failures(self) -> dict[str, tuple[JournalEntry, Address | None]]:
        return {call: (entry, at) for entry, call, at, note in self.calls if note is Note.FAILED}

    @cached_property
    def _effects(self) -> list[Fact]:
        return [fact for fact in self.facts.values() if fact.role is Role.EFFECT]

    def skip_to_checkpoint(self) -> None:
        """Stop expecting the calls that the handler may skip, now that it knows its checkpoint:
        those before it, and those that followed it in the round that saved it."""
        self.has_skipped = True
        kept = set(self.kept.values())
        paired = {pair["recorded"] for note in self.keeps for pair in note["pairs"]}
        for call, fact in self.facts.items():
            if not fact.is_open or call in kept or fact.position in paired:
                continue
            if fact.marks.checkpoint != self.checkpoint:
                fact.is_excused = True
                self.skipped += [] if fact.has_key or not fact.function else [fact]
            elif AFTER_SAVE in fact.marks.flags or not fact.code:
                if fact.role is Role.STEP or fact.is_optional:
                    continue
                if IN_LOOP in fact.marks.flags or not fact.code or fact.role is not Role.DECISION:
                    fact.is_optional = True
                    self._rest_of_round.append(fact)

    def repeat_round(self) -> None:
        """Expect the rest of a round again, because the handler has saved its checkpoint again."""
        while self._rest_of_round:
            self._rest_of_round.pop().is_optional = False

    def ends_round(self, fact: Fact) -> bool:
        """Return whether a resumed loop leaves out a commitment."""
        return self.has_skipped and fact.is_optional and IN_LOOP in fact.marks.flags

    def open_facts(self, scope: str, until: float = math.inf) -> Iterator[Fact]:
        """Yield the facts on the path that no call has taken, oldest first."""
        return _still_open(self._open.get(scope, []), until)

    def open_facts_of(
        self, scope: str, branches: Iterable[str], function: str, until: float
    ) -> Iterable[Fact]:
        """Do the same for some branches, and for one function unless that is ""."""
        lists = filter(None, (self._index.get((scope, one, function)) for one in branches))
        return heapq.merge(*[_still_open(one, until) for one in lists], key=lambda f: f.position)

    @cached_property
    def _index(self) -> dict[tuple[str, str, str], list[Fact]]:
        index = defaultdict(list)
        for scope, facts in self._open.items():
            for fact in facts:
                for function in {"", fact.function}:
                    index[scope, fact.hints.branch, function].append(fact)
        return index

    def take_off_path(self, calls: Sequence[str]) -> None:
        """Stop expecting these calls."""
        self.off_path.update(calls)
        for call in calls:
            self.facts[call].is_excused = True

    def _read_copied_signals(self, claim: ClaimedTask) -> None:
        """An unread signal that a fork has copied answered the steps before it in the source."""
        after = claim.labels.get(_FORK_LABEL, "").rpartition(":")[2]
        restart = self._history.restart
        if after.isdecimal() and (restart is None or restart.fencing_token < self.first_token):
            for entry in self.entries[: int(after)]:
                if binds_fork(entry, JournalState.SIGNAL):
                    self._waited_at = entry.number

    def _read_notes(self) -> None:
        for entry in self._history.notes:
            key = entry.stored_key
            if key.startswith(PATH_KEY):
                note = json.loads(entry.outcome)
                self.inserted.update(note.get("inserted", ()))
                self.off_path.update(note.get("inserted", ()), note.get("off", ()))
                self.off_path.difference_update(note.get("on", ()))
                if not self._history.is_abandoned(entry.number):
                    self.on_path.update(note.get("on", ()))
                self._waited_at = note.get("waited", self._waited_at)
                self.kept.update(note.get("kept", {}))
                self.per_round.update(note.get("per_round", ()))
            elif key.startswith(PARKED_KEY) and entry.fencing_token >= self.first_token:
                self.parked = entry
            elif key.startswith(RESOLVED_KEY) and self.parked is not None:
                note, self.parked = json.loads(self.parked.outcome), None
                if json.loads(entry.outcome) == "keep":
                    self.keeps.append(note)
                else:
                    self.keeps.clear()
                    self._waited_at = 0
                    numbers = set(note.get("passes", ()))  # a client knows only these
                    named = [call for one, call, *_ in self.calls if one.number in numbers]
                    self.off_path.update(note.get("passed", named))
                    self.inserted.update(note.get("passed", named))

    def _read_commitments(self) -> None:
        history = self._history
        failed = history.dropped_calls()
        for entry, call, address, note in self.calls:
            if entry.fencing_token < self.first_token and not binds_fork(entry):
                continue
            if note is Note.PENDING and entry.number > history.last_failed_attempt:
                self.pending.add(call)
            elif note is not Note.DEADLINE:
                self.pending.discard(call)
            if Aside.KEY_READ.describes(entry):
                self.key_reads.add(call)
                if call in failed:  # a fix may change it, as it may any step that has failed
                    continue
            if call in self.commitments or is_commitment(entry, address, note):
                self.commitments[call] = entry.number
            if entry.state is JournalState.WAITED:
                self.last_wait = entry.number
                if not history.is_abandoned(entry.number):
                    self.decisions[call] = entry.number

    def _read_pending_waits(self, left: Handover) -> None:
        if (found := address_in(left.wait_key)) is not None and awaits_signal(found[0]):
            self.pending.add(self._history.slot(found[0]).scope)
        elif left.wait_key and found is None and not left.wait_deadline_ms:  # a sleep has one
            self.pending.add(f"{Kind.WAIT} {shortened(left.wait_key)}")
        elif (
            stored_reasons.has_waited(left.reason)
            and not (left.wait_key or self.pending)
            and self._has_unnamed_wait()
        ):
            self._waited_at = self.unnoted_wait = left.journal_length
        self.commitments.update(dict.fromkeys(self.pending, left.journal_length))
        if self.pending:
            self.last_wait = left.journal_length
        elif self._waited_at > max(self.commitments.values(), default=0):
            self.pending.add(UNNAMED_WAIT)
            self.commitments[UNNAMED_WAIT] = self.last_wait = self._waited_at

    def _has_unnamed_wait(self) -> bool:
        """Return whether a suspended task may have waited for a signal after its last steps. The
        cluster drops the wait of a task that ends, and 0.3.0 did not note concurrent waits."""
        history, horizon = self._history, max(self.commitments.values(), default=0)
        later = (one for entry, _, one, _ in self.calls if entry.number > horizon)
        if not any(one is not None and one.kind is Kind.STEP for one in later):
            return False
        timers = (slot for slot in history.slots.values() if slot.deadline_ms is not None)
        is_sleeping = any(not (one.failure or history.outcome(one)) for one in timers)
        return not is_sleeping or any(history.signals.values())


def _circumstances(hints: Hints) -> tuple[object, ...]:
    """Return what the hints say about the call of a lambda without depending on bytecode."""
    marks = marks_in(hints.marks)
    round_ = marks.checkpoint, AFTER_SAVE in marks.flags
    return stable_part(hints.branch), hints.cleanup, marks.values, marks.place[:1], round_


def _still_open(facts: list[Fact], until: float) -> Iterator[Fact]:
    while facts and not facts[-1].is_open:
        facts.pop()
    for fact in reversed(facts):
        if fact.position > until:
            return
        if fact.is_open:
            yield fact
