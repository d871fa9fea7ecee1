"""The part of a journal that a replay must follow, as records for the verifier.

The position of the last commitment is the *horizon*. Someone may have acted on every outcome up to
there.

A journal also keeps steps that the run did not build on, such as those of code that was rolled
back. *Path notes* take them off the run's path, and put them on it if that changes."""

from __future__ import annotations

import contextlib
import heapq
import json
import math
import re
from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from functools import cached_property
from typing import Any, Final

from agentnode.base.ports import ClaimedTask, Handover, JournalEntry, JournalState
from agentnode.replay.calls import Kind, is_decision
from agentnode.replay.changes.verifier import Record, Role
from agentnode.replay.hints import Hints
from agentnode.replay.history import PATH_KEY, Aside, History
from agentnode.replay.marks import (
    AFTER_SAVE,
    IN_LOOP,
    PAID,
    Marks,
    checkpoint_mark,
    hints_in,
    marks_in,
)
from agentnode.replay.slots import Address, Note, Slot, address_in, shortened
from coord.client.journal_types import PARKED_KEY, RESOLVED_KEY, split_key

CHILD: Final = "child "  # begins the name of the step that identifies a child
APPROVAL: Final = "approve "  # begins the name of a request for approval
UNNAMED_WAIT: Final = ""  # stands for a pending wait that neither the journal nor the claim names
_SUSPENDED: Final = "the handler has waited"  # the reason in a handover
_FORK_LABEL: Final = "forked_from"
_CLUSTER_SIGNALS: Final = ("$task:", "$workflow:", "$mailbox:", "$reply:", "$board:")
# The calls that follow up on a child, a request, an approval or a watch.
_FOLLOW_UP: Final = re.compile(r"wait (child \S+ \w+ \d+$|\$(reply|approval):|board\.watch )")
_NO_CALLS: Final = (JournalState.SIGNAL, JournalState.SIGNAL_TAKEN, JournalState.EFFECT_NOT_DONE)
EFFECTS: Final = (JournalState.EFFECT_BEGUN, JournalState.EFFECT_DONE)
WAITS: Final = (JournalState.WAITED, JournalState.TIMED_OUT)


def function_of(address: Address) -> str:
    """Return the function's name in the address of a step without a key."""
    return address.identity.rpartition(":")[0] or address.identity[:-12]


def role_of(kind: Kind, function: str, *, is_command: bool) -> Role:
    """Return the role of a call, unless it is a sleep or a step that reads its idempotency key."""
    if kind is not Kind.STEP:
        return Role.EFFECT if kind is Kind.EFFECT else Role.DECISION
    if function.startswith(CHILD):
        return Role.CHILD
    if not is_command:
        return Role.STEP
    if function.startswith(APPROVAL):
        return Role.DECISION
    # Applying an update twice would count twice, so it is no more repeatable than a message.
    is_write = function.startswith("board.") and not function.startswith("board.update")
    return Role.WRITE if is_write else Role.SEND


@dataclass(slots=True, eq=False, kw_only=True)
class Fact(Record):
    """A record, with what the matcher knows about its call. A call with a key has a `slot` of its
    own, whose address holds the hints from its entry."""

    slot: Slot
    entry: JournalEntry
    function: str
    marks: Marks
    source: str  # the mark of the file that recorded it; "" for release 0.3.0
    code: str  # likewise of the program; "" for release 0.4.0
    has_outcome: bool = True
    is_refusal: bool = False  # an approval that was rejected or has timed out

    @property
    def hints(self) -> Hints:
        return self.slot.address.hints

    def __str__(self) -> str:
        address, is_pending = self.slot.address, self.entry.number != self.position
        name = address.identity if self.has_key or address.kind is Kind.WAIT else self.function
        if address.kind is Kind.WAIT and (is_pending or not self.has_outcome):
            return f"the pending wait {name!r}"
        return f"{address.kind} {name!r} of entry {self.position}"


class Past:
    """What earlier runs have committed to. Calls are named by their `Slot.scope`. `running` has
    the marks `source` and `code` of the present run."""

    def __init__(
        self,
        entries: Sequence[JournalEntry],
        history: History,
        claim: ClaimedTask,
        running: tuple[str, str] = ("", ""),
    ) -> None:
        self.entries = entries
        self.calls = [(entry, *_call_of(entry, history)) for entry in entries]
        self._history, self._claim, self._running = history, claim, running
        # Tokens and IDs are revisions, so a lower token marks an entry that a fork has copied.
        serial = claim.task_id.removeprefix("t")
        self._first_token = int(serial) if serial.isdigit() else 0
        self.off_path: set[str] = set()
        self.inserted: set[str] = set()  # their positions do not show their places in the code
        self.kept: dict[str, str] = {}  # changed calls, and the calls whose outcomes they get
        self._on_path: set[str] = set()
        self.parked: JournalEntry | None = None  # the note that awaits an operator
        self.keeps: list[dict[str, Any]] = []  # the notes that an operator has answered with keep
        self._waited_at = 0  # the position of the unnamed wait
        self.unnoted_wait = 0  # the same, if only this claim shows it
        self._read_copied_signals(claim)
        self._read_notes()

        self.commitments: dict[str, int] = {}
        self.pending: set[str] = set()  # waits that have not ended
        self.decisions: dict[str, int] = {}  # waits that a signal has ended, oldest first
        self._key_reads: set[str] = set()  # steps that have read their idempotency key
        self.last_wait = 0  # the position of the last wait that got a signal or is pending
        self._read_commitments()
        if claim.handover is not None:
            self._read_pending_waits(claim.handover)
        self.horizon = max(self.commitments.values(), default=0)
        self.commitments_in_order = sorted(self.commitments.items(), key=lambda one: one[1])
        in_order = (at for call, at in self.commitments.items() if call not in self.inserted)
        self.finish_line = max(in_order, default=0)

        self.deployed = "", ""  # the marks that the next step without any would inherit
        self._deploys: dict[str, tuple[str, str]] = {}  # of each call
        self.checkpoint = checkpoint_mark(claim.checkpoint)
        self.facts = self._read_facts()
        self._open: dict[str, list[Fact]] = defaultdict(list)  # by scope, newest first
        for fact in sorted(self.facts.values(), key=lambda one: -one.position):
            if fact.is_open and fact.slot.address.kind is not Kind.WAIT:
                self._open[fact.marks.scope].append(fact)
        self.has_skipped = False
        self.skipped: list[Fact] = []  # steps from before the checkpoint, oldest first
        self._rest_of_round: list[Fact] = []

    def is_edited(self, call: str) -> bool:
        """Return whether other code has recorded a call."""
        source, code = self._deploys.get(call, ("", ""))
        return code != self._running[1] if code else source not in ("", self._running[0])

    def is_marked(self, call: str) -> bool:
        """Return whether a call was recorded with the marks that came after release 0.4.0."""
        return bool(self._deploys.get(call, ("", ""))[1])

    @cached_property
    def checkpoints(self) -> set[str]:
        """The marks of the checkpoints under which calls were recorded."""
        addresses = (address for _, _, address, _ in self.calls if address is not None)
        return {marks_in(one.hints.marks).checkpoint for one in addresses}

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
        if after.isdecimal() and (restart is None or restart.fencing_token < self._first_token):
            for entry in self.entries[: int(after)]:
                if _is_decision(entry, JournalState.SIGNAL):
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
                    self._on_path.update(note.get("on", ()))
                self._waited_at = note.get("waited", self._waited_at)
                self.kept.update(note.get("kept", {}))
            elif key.startswith(PARKED_KEY) and entry.fencing_token >= self._first_token:
                self.parked = entry
            elif key.startswith(RESOLVED_KEY) and self.parked is not None:
                note, self.parked = json.loads(self.parked.outcome), None
                if json.loads(entry.outcome) == "keep":
                    self.keeps.append(note)
                else:
                    self.keeps.clear()
                    self._waited_at = 0
                    self.off_path.update(note.get("passed", ()))
                    self.inserted.update(note.get("passed", ()))

    def _read_commitments(self) -> None:
        history = self._history
        for entry, call, address, note in self.calls:
            if entry.fencing_token < self._first_token and not _is_decision(entry):
                continue
            if note is Note.PENDING and entry.number > history.last_failed_attempt:
                self.pending.add(call)
            elif note is not Note.DEADLINE:
                self.pending.discard(call)
            if Aside.KEY_READ.describes(entry):
                self._key_reads.add(call)
            if call in self.commitments or is_commitment(entry, address, note):
                self.commitments[call] = entry.number
            if entry.state is JournalState.WAITED:
                self.last_wait = entry.number
                if not history.is_abandoned(entry.number):
                    self.decisions[call] = entry.number

    def _read_pending_waits(self, left: Handover) -> None:
        if (found := address_in(left.wait_key)) is not None and _awaits_signal(found[0]):
            self.pending.add(self._history.slot(found[0]).scope)
        elif left.wait_key and found is None and not left.wait_deadline_ms:  # a sleep has one
            self.pending.add(f"{Kind.WAIT} {shortened(left.wait_key)}")
        elif (
            left.reason == _SUSPENDED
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

    def _read_facts(self) -> dict[str, Fact]:
        deploys = {
            entry.fencing_token: (marks.source, marks.code)
            for entry, _, address, _ in self.calls
            if address and not address.named and (marks := marks_in(address.hints.marks)).source
        }
        facts: dict[str, Fact] = {}
        for entry, call, address, note in self.calls:
            self.deployed = deploys.get(entry.fencing_token, self.deployed)
            self._deploys.setdefault(call, self.deployed)
            if note not in (Note.NONE, Note.PENDING):
                continue
            if (slot := self._slot_of(entry, call, address)) is not None:
                facts[call] = self._fact(call, slot, entry)
        left = self._claim.handover
        if left is not None and left.wait_key:  # the cluster keeps this wait outside the journal
            key, hint = split_key(left.wait_key)
            entry = JournalEntry(0, JournalState.TIMED_OUT, key, b"", 0, 0, 0, "", 0, hint=hint)
            call, address, _ = _call_of(entry, self._history)
            if call not in facts and (slot := self._slot_of(entry, call, address)) is not None:
                facts[call] = self._fact(call, slot, entry)
        return facts

    def _slot_of(self, entry: JournalEntry, call: str, address: Address | None) -> Slot | None:
        """Return the slot of an entry that a replay should reach, or else None."""
        history, kind = self._history, Kind(call.partition(" ")[0])
        if entry.state in _NO_CALLS or (address is None and entry.hint):
            return None
        if kind is Kind.WAIT and not self._is_decision(entry, call):
            return None
        if address is not None and not address.named:
            slot = history.slot(address)
            return slot if slot.failure is None or call in self._key_reads else None
        key, identity = (
            entry.stored_key if address is None else address.identity,
            call[len(kind) + 1 :],
        )
        slot = Slot(Address(kind, True, identity, (1,), Hints()), key)
        described = history.asides.get(Aside.CALL.key(slot))
        text = entry.marks or (described.outcome.decode() if described else "")
        hints = hints_in(text) if text or address is None else address.hints
        slot.address = slot.address._replace(hints=hints)
        # An entry without hints may belong to a finished step, inside which nothing is replayed.
        return slot if hints.marks or kind is Kind.WAIT else None

    def _is_decision(self, entry: JournalEntry, call: str) -> bool:
        """Return whether the entry of a wait shows a decision that the handler has waited for."""
        if call not in self.commitments or call in self._cancelled:
            return False
        signals = json.loads(entry.outcome) if entry.state is JournalState.STEP else [entry.signal]
        is_own = is_decision(signals) and not _FOLLOW_UP.match(call)
        return is_own and entry.stored_key not in self._history.returned

    @cached_property
    def _cancelled(self) -> set[str]:
        return {call for _, call, _, note in self.calls if note is Note.CANCELLED}

    @cached_property
    def _answers(self) -> dict[str, JournalEntry]:
        """The ends of the waits for approvals, by their signals."""
        return {one.key: one for one in self.entries if one.state in WAITS and not one.hint}

    def _fact(self, call: str, slot: Slot, entry: JournalEntry) -> Fact:
        history, address = self._history, slot.address
        marks = marks_in(address.hints.marks)
        if marks.source:
            self._deploys[call] = marks.source, marks.code
        if entry.marks and not address.named:
            ended = marks_in(hints_in(entry.marks).marks)
            marks = marks._replace(flags=marks.flags + ended.flags, arguments=ended.arguments)
        function = marks.function if address.named else function_of(address)
        function = "" if address.kind is Kind.WAIT else function
        role = role_of(address.kind, function, is_command=bool(entry.detail))
        role = Role.EFFECT if call in self._key_reads else role
        has_outcome = history.outcome(slot) is not None or entry.state is JournalState.EFFECT_DONE
        position = entry.number or self.commitments[call]
        is_retried = position < history.last_failed_attempt or (
            0 < entry.attempt < self._claim.attempt - self._claim.lost_leases and bool(entry.number)
        )
        answer = self._answers.get(entry.signal) if function.startswith(APPROVAL) else None
        is_copied = 0 < entry.fencing_token < self._first_token and role is not Role.STEP
        binds_fork = _is_decision(entry) or (answer is not None and _is_decision(answer))
        return Fact(
            position=position,
            role=role,
            has_key=address.named,
            is_paid=PAID in marks.flags,
            is_edited=self.is_edited(call),
            is_retried=is_retried,
            is_optional=self._follows_failure(call, slot, position, role, is_retried),
            is_excused=call in self.off_path or (is_copied and not binds_fork),
            slot=slot,
            entry=entry,
            function=function,
            marks=marks,
            source=self._deploys.get(call, ("", ""))[0],
            code=self._deploys.get(call, ("", ""))[1],
            has_outcome=has_outcome,
            is_refusal=answer is not None and not _is_granted(answer),
        )

    def _follows_failure(
        self, call: str, slot: Slot, at: int, role: Role, is_retried: bool
    ) -> bool:
        """Return whether a call is on the path that a failure led to, which a retry may avoid."""
        history, cleanup = self._history, bool(slot.address.hints.cleanup)
        if call in self._on_path:
            return False
        if role is Role.STEP and not slot.address.named:
            was_cancelled = slot.dropped and _was_cancelled(history, slot)
            return cleanup or history.is_abandoned(at) or was_cancelled
        return (cleanup and is_retried) or history.is_abandoned(at) or call in self._dropped

    @cached_property
    def _dropped(self) -> set[str]:
        """The calls without an outcome whose failure or cancellation has ended an attempt."""
        history = self._history
        found = (one for one in history.slots.values() if one.dropped and not history.outcome(one))
        return {one.scope for one in found}


def _is_granted(answer: JournalEntry) -> bool:
    with contextlib.suppress(ValueError, LookupError, TypeError):  # it has timed out
        return bool(json.loads(answer.outcome)["approved"])
    return False


def _is_decision(entry: JournalEntry, state: JournalState = JournalState.WAITED) -> bool:
    """Return whether an entry has a user's signal or approval. These are the only commitments that
    bind a fork, whose purpose is to try other code or input."""
    return entry.state is state and not entry.signal.startswith(_CLUSTER_SIGNALS)


def _still_open(facts: list[Fact], until: float) -> Iterator[Fact]:
    while facts and not facts[-1].is_open:
        facts.pop()
    for fact in reversed(facts):
        if fact.position > until:
            return
        if fact.is_open:
            yield fact


def _was_cancelled(history: History, slot: Slot) -> bool:
    """Return whether a call was cancelled after its outcome was recorded."""
    found = history.outcome(slot)
    return found is not None and found.position != found.entry.number


def _call_of(entry: JournalEntry, history: History) -> tuple[str, Address | None, Note]:
    """Return the call that an entry is about, with its address unless the entry has a plain key."""
    key = entry.stored_key
    if Aside.KEY_READ.describes(entry):
        key = entry.outcome.decode()
    if found := history.addresses[key] if key in history.addresses else address_in(key):
        return found[0].scope, *found
    state = entry.state
    kind = Kind.STEP if state is JournalState.STEP else Kind.WAIT if state in WAITS else Kind.EFFECT
    return f"{kind} {shortened(key)}", None, Note.NONE


def is_commitment(entry: JournalEntry, address: Address | None, note: Note) -> bool:
    """Return whether an entry records a commitment. Only commands have a detail."""
    if entry.state in (JournalState.SIGNAL, JournalState.SIGNAL_TAKEN):
        return False
    if Aside.KEY_READ.describes(entry):
        return True
    if entry.detail or entry.state in (*EFFECTS, JournalState.WAITED) or note is Note.PENDING:
        return True
    if address is None or address.named:
        return False
    return _awaits_signal(address) or (not note and address.identity.startswith(CHILD))


def _awaits_signal(address: Address) -> bool:
    return address.kind is Kind.WAIT and address.identity != "sleep"
