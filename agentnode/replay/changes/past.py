"""The part of a journal that a replay must follow.

A *commitment* is a call through which the outside world has seen the run: a wait for a signal,
message or approval, an effect, a message, a board write or a child. The position of the last one is
the *horizon*. Someone may have acted on every outcome up to there.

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
from agentnode.replay.calls import Kind
from agentnode.replay.history import PATH_KEY, History
from agentnode.replay.marks import Marks, checkpoint_mark, marks_in
from agentnode.replay.slots import Address, Note, Slot, address_in, shortened
from coord.client.journal_types import PARKED_KEY, RESOLVED_KEY
from coord.common.records import dataclass

CHILD: Final = "child "  # begins the name of the step that identifies a child
APPROVAL: Final = "approve "  # begins the name of a request for approval
UNNAMED_WAIT: Final = ""  # stands for a pending wait that neither the journal nor the claim names
_SUSPENDED: Final = "the handler has waited"  # the reason in a handover
_FORK_LABEL: Final = "forked_from"
_CLUSTER_SIGNALS: Final = ("$task:", "$workflow:", "$mailbox:", "$reply:", "$board:")
EFFECTS: Final = (JournalState.EFFECT_BEGUN, JournalState.EFFECT_DONE)
WAITS: Final = (JournalState.WAITED, JournalState.TIMED_OUT)


def function_of(address: Address) -> str:
    """Return the function's name in the address of a step without a key."""
    return address.identity.rpartition(":")[0] or address.identity[:-12]


@dataclass(slots=True, eq=False)
class Fact:
    """The successful outcome of a step or command without a key."""

    slot: Slot
    entry: JournalEntry
    function: str
    marks: Marks
    source: str  # the mark of the code that recorded it; "" for release 0.3.0
    is_commitment: bool
    is_optional: bool  # it followed a failure, so unchanged code may take another path
    is_replaced: bool = False  # a changed call of this run has the same outcome
    is_off_path: bool = False
    is_skipped: bool = False  # it precedes a checkpoint that the handler has read

    @property
    def position(self) -> int:
        return self.entry.number

    @property
    def is_open(self) -> bool:
        """True while no call of this run has taken it, although one should."""
        return not (self.slot.taken or self.is_replaced or self.is_skipped)


class Past:
    """What earlier runs have committed to. Calls are named by their `Slot.scope`."""

    def __init__(
        self, entries: Sequence[JournalEntry], history: History, claim: ClaimedTask
    ) -> None:
        self.entries = entries
        self.calls = [(entry, *_call_of(entry, history)) for entry in entries]
        self._history = history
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
        self.last_wait = 0  # the position of the last wait that got a signal or is pending
        self._read_commitments()
        if claim.handover is not None:
            self._read_pending_waits(claim.handover)
        self.horizon = max(self.commitments.values(), default=0)
        in_order = (at for call, at in self.commitments.items() if call not in self.inserted)
        self.finish_line = max(in_order, default=0)

        self.source = ""
        self.checkpoint = checkpoint_mark(claim.checkpoint)
        self.facts = dict(self._read_facts())
        self._open: dict[str, list[Fact]] = defaultdict(list)  # by scope, newest first
        for call, fact in reversed(self.facts.items()):
            if call not in self.off_path:
                self._open[fact.marks.scope].append(fact)
        self.has_skipped = False
        self.skipped: list[Fact] = []  # oldest first

    def skip_to_checkpoint(self) -> None:
        """Stop expecting the calls that the handler may skip, now that it knows its checkpoint."""
        self.has_skipped = True
        kept = set(self.kept.values())
        paired = {pair["recorded"] for note in self.keeps for pair in note["pairs"]}
        for call, fact in self.facts.items():
            if fact.marks.checkpoint == self.checkpoint or call in self.off_path:
                continue
            if fact.is_open and call not in kept and fact.position not in paired:
                fact.is_skipped = True
                self.skipped.append(fact)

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
                    index[scope, fact.slot.address.hints.branch, function].append(fact)
        return index

    def take_off_path(self, calls: Sequence[str]) -> None:
        """Stop expecting these calls."""
        self.off_path.update(calls)
        for call in calls:
            self.facts[call].is_off_path = True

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
            if call in self.commitments or is_commitment(entry, address, note):
                self.commitments[call] = entry.number
            if entry.state is JournalState.WAITED:
                self.last_wait = entry.number
                if not history.is_abandoned(entry.number):
                    self.decisions[call] = entry.number

    def _read_pending_waits(self, left: Handover) -> None:
        if (found := address_in(left.wait_key)) is not None and _awaits_signal(found[0]):
            self.pending.add(self._history.slot(found[0]).scope)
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

    def _read_facts(self) -> Iterator[tuple[str, Fact]]:
        history = self._history
        sources = {
            entry.fencing_token: source
            for entry, _, address, _ in self.calls
            if address is not None and (source := marks_in(address.hints.marks).source)
        }
        for entry, call, address, note in self.calls:
            self.source = sources.get(entry.fencing_token, self.source)
            if address is None or note or address.kind is not Kind.STEP:
                continue
            slot, hints = history.slot(address), address.hints
            if slot.failure is None:
                followed_failure = bool(hints.cleanup) or history.is_abandoned(entry.number)
                fact = Fact(
                    slot,
                    entry,
                    function_of(address),
                    marks_in(hints.marks),
                    self.source,
                    is_commitment(entry, address, note),
                    (followed_failure or (slot.dropped and _was_cancelled(history, slot)))
                    and call not in self._on_path,
                )
                yield call, fact


def _is_decision(entry: JournalEntry, state: JournalState = JournalState.WAITED) -> bool:
    """Return whether an entry has a user's signal or approval. These are the only commitments that
    bind a fork, whose purpose is to try other code or input."""
    return entry.state is state and not entry.signal.startswith(_CLUSTER_SIGNALS)


def _still_open(facts: list[Fact], until: float) -> Iterator[Fact]:
    while facts and (facts[-1].is_off_path or not facts[-1].is_open):
        facts.pop()
    for fact in reversed(facts):
        if fact.position > until:
            return
        if fact.is_open and not fact.is_off_path:
            yield fact


def _was_cancelled(history: History, slot: Slot) -> bool:
    """Return whether a call was cancelled after its outcome was recorded."""
    found = history.outcome(slot)
    return found is not None and found.position != found.entry.number


def _call_of(entry: JournalEntry, history: History) -> tuple[str, Address | None, Note]:
    """Return the call that an entry is about, with its address unless the entry has a plain key."""
    key = entry.stored_key
    if found := history.addresses[key] if key in history.addresses else address_in(key):
        return found[0].scope, *found
    state = entry.state
    kind = Kind.STEP if state is JournalState.STEP else Kind.WAIT if state in WAITS else Kind.EFFECT
    return f"{kind} {shortened(key)}", None, Note.NONE


def is_commitment(entry: JournalEntry, address: Address | None, note: Note) -> bool:
    """Return whether an entry records a commitment. Only commands have a detail."""
    if entry.state in (JournalState.SIGNAL, JournalState.SIGNAL_TAKEN):
        return False
    if entry.detail or entry.state in (*EFFECTS, JournalState.WAITED) or note is Note.PENDING:
        return True
    if address is None or address.named:
        return False
    return _awaits_signal(address) or (not note and address.identity.startswith(CHILD))


def _awaits_signal(address: Address) -> bool:
    return address.kind is Kind.WAIT and address.identity != "sleep"
