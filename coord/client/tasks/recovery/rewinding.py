"""What a retry from a step discards, according to the journal alone.

The result is a note in the format of a parked run's, so `coord.client.tasks.resolving` previews and
applies it. This module reads the marks that `agentnode.replay.journal.marks` describes."""

from __future__ import annotations

import binascii
import hashlib
import zlib
from collections.abc import Sequence
from typing import Any, Final, NamedTuple

from coord.client.files.commits import commits_in, left_by_graph
from coord.client.journal_types import (
    LOCK_SIGNAL,
    JournalEntry,
    JournalState,
    is_aside,
    is_discarded,
)
from coord.client.tasks.approvals import APPROVAL_SIGNAL
from coord.common.journal_keys import (
    ASIDE_KEY,
    CHILD_FOLLOW_UP,
    RETRY_NOTE_KEY,
    CallHint,
    call_hint,
)

_WAITS: Final = (JournalState.WAITED, JournalState.TIMED_OUT)
_SIGNALS: Final = (JournalState.SIGNAL, JournalState.SIGNAL_TAKEN)
_KEY_READ: Final = ": key read 0"  # ends the aside of a step that has read its idempotency key
_DRAWS: Final = ("step ctx.uuid:", "step ctx.random:")
_SAME_CHARS: Final = 160  # workers shorten the names of calls that are much longer


class _Call(NamedTuple):
    """The call that an entry is about. `name` is its kind and its label."""

    entry: JournalEntry
    name: str
    note: str  # such as "failed"; "" for the outcome
    has_key: bool
    site: str
    branch: str
    is_concurrent: bool
    inside: str  # the digest of the enclosing step's name
    checkpoint: str
    captures: bool

    @property
    def short_name(self) -> str:
        return self.name[:_SAME_CHARS] if self.has_key and len(self.name) > 180 else self.name

    @property
    def is_decision(self) -> bool:
        """True for a part of an approval or a lock, or of a wait that is not for a message."""
        if self.entry.signal.startswith((APPROVAL_SIGNAL, LOCK_SIGNAL)):
            return True
        is_for_cluster = self.entry.signal.startswith("$") or self.entry.detail
        return self.name.startswith("wait ") and not is_for_cluster

    @property
    def is_action(self) -> bool:
        """True for an effect, a command such as a send, or the start of a child."""
        if self.note or self.is_decision or self.entry.state is JournalState.EFFECT_NOT_DONE:
            return False
        is_child = self.name.startswith("step child ") and not self.has_key
        return is_child or bool(self.entry.detail) or not self.name.startswith("step ")


def _call_of(entry: JournalEntry) -> _Call | None:
    """Return None for signals, bookkeeping, and the calls that follow up on a child or request."""
    is_follow_up = CHILD_FOLLOW_UP.match(entry.key) or entry.key.startswith("$reply:")
    if is_follow_up or entry.state in _SIGNALS or is_discarded(entry):
        return None
    hint = call_hint(entry.hint)
    if not entry.hint:
        is_step = entry.state is JournalState.STEP
        kind = "step" if is_step else "wait" if entry.state in _WAITS else "effect"
        hint = CallHint("", kind, has_key=True, marks=entry.marks.partition(".")[2])
    if hint is None:
        return None
    note, kind, has_key, site, branch, marks = hint
    order, inside, checkpoint, _, _, _, values = [*marks.split("."), *[""] * 7][:7]
    name = f"{kind} {entry.key.removesuffix(f' ({note})')}"
    return _Call(
        entry, name, note, has_key, site, branch, bool(order), inside, checkpoint, bool(values)
    )


def can_retry_from(entry: JournalEntry) -> bool:
    """Return whether an entry is the outcome or the failure of a step that can run again."""
    call = _call_of(entry)
    if call is None or not call.name.startswith("step ") or call.note not in {"", "failed"}:
        return False
    return not (call.is_action or call.is_decision)


def is_draw(entry: JournalEntry) -> bool:
    """Return whether an entry is the value of `ctx.uuid` or `ctx.random`."""
    call = _call_of(entry)
    return call is not None and call.name.startswith(_DRAWS)


def is_before_checkpoint(entry: JournalEntry, checkpoint: bytes) -> bool:
    """Return whether a handler that resumes from this checkpoint may skip a step."""
    call = _call_of(entry)
    return bool(checkpoint) and (call is None or call.checkpoint != f"{zlib.crc32(checkpoint):x}")


def splits_graph(discards: Sequence[JournalEntry], entries: Sequence[JournalEntry]) -> bool:
    """Return whether a finished turn of a LangGraph run, or a node's changes to files, are
    discarded without the run's beginning. The graph's own checkpoints would then be ahead."""
    with_files = {one.key for commit in left_by_graph(entries) for one in commit.members}
    for entry in discards:
        if entry.key.startswith("begin_graph:"):
            return False
        if entry.stored_key in with_files or (
            entry.key.startswith("langgraph/") and not entry.hint
        ):
            return True
    return False


def note_for(start: JournalEntry, entries: Sequence[JournalEntry]) -> dict[str, Any]:
    """Return the note for a retry from a step. Later steps and decisions are dropped, and so are
    the steps inside it. Actions are passed, which includes a step that has read its idempotency
    key. So are random values, because they may be the keys of such actions."""
    reason = f"retry from entry {start.number} ({start.key})"
    return {"reason": reason, "pairs": [], "later": [], **note_from(start.number, entries)}


def note_from(start: int, entries: Sequence[JournalEntry]) -> dict[str, Any]:
    """Return what such a note discards and passes, from the entry with this number on. That need
    not be a step's."""
    calls = [call for call in map(_call_of, entries) if call is not None]
    first = next(
        (one for one in calls if one.entry.number == start and can_retry_from(one.entry)), None
    )
    later = [call for call in calls if call.entry.number >= start]
    keyed = {
        one.key.removeprefix(ASIDE_KEY).removesuffix(_KEY_READ)[:_SAME_CHARS]
        for one in entries
        if is_aside(one) and one.key.endswith(_KEY_READ)
    }
    own, passed = "" if first is None else first.name, {}
    repeated = set() if first is None else {first.short_name}
    kept = set() if first is None else _siblings(first, later[1:], calls)

    def is_passed(call: _Call) -> bool:
        is_final = call.name[:_SAME_CHARS] in keyed or call.name.startswith(_DRAWS)
        return call.name != own and (call.is_action or (is_final and not call.note))

    for call in filter(is_passed, _left_by_retries(calls, entries)):
        passed[call.short_name] = call.entry.number
    for call in [*(_inside(first, calls) if first else ()), *later]:
        if call.name == own or call.name in kept:
            continue
        if is_passed(call):
            passed[call.short_name] = call.entry.number
        elif call.is_decision or call.name.startswith("step "):
            repeated.add(call.short_name)
    repeated -= passed.keys()
    repeated |= _with_shared_files(repeated, calls, entries) - passed.keys()
    drop = [
        call.entry
        for call in calls
        if call.short_name in repeated or (call.note == "cancelled" and call.entry.number >= start)
    ]
    unread = [e for e in entries if e.state is JournalState.SIGNAL and e.number > start]
    return {
        "drop": [one.number for one in drop],
        "signals": sorted({one.signal for one in unread if not one.signal.startswith("$")}),
        "passes": sorted(passed.values()),
    }


def _with_shared_files(
    repeated: set[str], calls: Sequence[_Call], entries: Sequence[JournalEntry]
) -> set[str]:
    """Return the steps whose changes to a workspace were recorded together with those of a repeated
    step. They can only be taken back together."""
    steps = {one.entry.stored_key: one.short_name for one in calls if can_retry_from(one.entry)}
    found = set[str]()
    for commit in commits_in(entries):
        names = {steps[one.key] for one in commit.members if one.key in steps}
        found |= set() if names.isdisjoint(repeated) else names
    return found


def _left_by_retries(calls: Sequence[_Call], entries: Sequence[JournalEntry]) -> list[_Call]:
    """Return the calls that earlier retries from a step have left. A step that ran again has a
    higher number than they do, although the handler may make them after it."""
    end = max(
        (one.number for one in entries if one.stored_key.startswith(RETRY_NOTE_KEY)), default=0
    )
    start = min((one.number for one in entries if is_discarded(one)), default=end)
    return [call for call in calls if start < call.entry.number < end]


def _inside(outer: _Call, calls: Sequence[_Call]) -> list[_Call]:
    """Return the calls that a step has made before it ended, at any depth."""
    marks, found = {_mark(outer.name)}, []
    for call in reversed(calls):
        if call.entry.number < outer.entry.number and call.inside in marks:
            marks.add(_mark(call.name))
            found.append(call)
    return found


def _mark(name: str) -> str:
    digest = hashlib.blake2b(name.encode("utf-8", "replace"), digest_size=12).digest()
    return binascii.b2a_base64(digest)[:6].decode()


def _siblings(first: _Call, later: Sequence[_Call], calls: Sequence[_Call]) -> set[str]:
    """Return the later steps that belong to the same fan-out as a step, and so do not depend on it.

    Only a step that its arguments identify is kept. If it does use the discarded outcome, it then
    gets other arguments, and runs as a new call."""
    starts: dict[str, str] = {}  # the site at which each branch began
    for call in calls:
        starts.setdefault(call.branch, call.site)
    found = set[str]()
    for call in later if first.is_concurrent else ():
        if first.branch:
            is_sibling = call.branch not in {"", first.branch}
            is_sibling &= starts[call.branch] == starts[first.branch]
        else:  # the steps were gathered directly
            is_sibling = not call.branch and call.site == first.site
        if not (is_sibling or call.branch or call.inside):
            break
        is_identified = not (call.has_key or call.captures or "#" in call.name)
        if is_sibling and call.is_concurrent and is_identified and not call.is_action:
            found.add(call.name)
    return found
