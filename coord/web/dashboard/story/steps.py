"""Turns journal entries into the steps that a handler's author would recognize."""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import Final

from coord.client import JournalEntry, JournalState, RunAttempt
from coord.client.files.commits import is_commit
from coord.client.history.costs import ModelCall
from coord.client.journal_types import discarded_as, is_aside, is_discarded
from coord.client.mailboxes.types import MAILBOX_SIGNAL, REPLY_SIGNAL
from coord.client.runs.entries import SHOWN_NOTES, adapter_call, is_internal, name_of, note_of
from coord.client.runs.locks import lock_entry
from coord.client.runs.restores import RESTORE_NAME, restore_ms
from coord.client.runs.tries import try_in
from coord.client.tasks.approvals import APPROVAL_SIGNAL
from coord.common.journal_keys import OBSERVED_FAILURE_HINT
from coord.web.dashboard.story.conversation import parsed
from coord.web.dashboard.timeline import Span

_TOOL: Final = re.compile(r"(?:.*\.call_)?tool:(.+)")
_GRAPH_TURN: Final = re.compile(r"langgraph/[0-9a-f]+/(\d{1,9})")
_CHILD_WAIT: Final = re.compile(r"child (t\d+(?:-[0-9a-f]{32})?) wait \d+")
_SLEEP: Final = re.compile(r"sleep(?::[0-9a-f]{16})?(#.*|)")  # a strict run adds a digest
_LOCK_REFUSED: Final = re.compile(r"lock (\d+) refused")
# By the first field of an entry's hint.
_NOTES: Final = {
    "failed": ("failed", "bad"),
    "cancelled": ("cancelled", "idle"),
    "parked": ("parked", "bad"),
    "resolved": ("by an operator", "wait"),
    "discarded": ("discarded", "idle"),
    "fetch": ("", "ok"),
    "observed": ("", "ok"),  # a model call inside a step
}
_STATES: Final = {
    JournalState.STEP: ("step", "", "ok"),
    JournalState.EFFECT_BEGUN: ("effect", "outcome unknown", "idle"),
    JournalState.EFFECT_DONE: ("effect", "", "ok"),
    JournalState.EFFECT_NOT_DONE: ("effect", "not done", "idle"),
    JournalState.SIGNAL: ("signal", "unread", "idle"),
    JournalState.SIGNAL_TAKEN: ("signal", "", "idle"),
    JournalState.WAITED: ("wait", "", "wait"),
    JournalState.TIMED_OUT: ("wait", "timed out", "wait"),
}


@dataclass(slots=True)
class Step:
    """A journal entry as it is shown. `kind` is step, model, tool, graph, effect, approval,
    lock, message, signal, wait or restore."""

    entry: JournalEntry
    name: str
    kind: str
    note: str
    span: Span
    is_internal: bool
    answer: int = 0  # the number of the entry with an approval's decision
    calls: Sequence[ModelCall] = ()
    has_changed_files: bool = False
    needs_approval: bool = False
    detail: str = ""  # the line of a command

    @property
    def mailbox(self) -> str:
        """The mailbox that this step has sent a request to, if the cluster has recorded that."""
        is_sent = self.entry.state is JournalState.STEP and '"request_id"' in self.entry.detail
        fields = parsed(self.entry.detail.encode()) if is_sent else None
        return str(fields.get("mailbox", "")) if isinstance(fields, dict) else ""

    @property
    def child_id(self) -> str:
        """The child that this step waited for, if any."""
        return found[1] if (found := _CHILD_WAIT.fullmatch(self.entry.key)) else ""


def steps_of(
    from_ms: int, entries: Sequence[JournalEntry], attempts: Iterable[RunAttempt]
) -> list[Step]:
    """Return a step for each entry. Unless its start was recorded, a step begins at the previous
    one, or at the start of its attempt if that is later and it is not a wait."""
    began_ms = {one.fencing_token: one.started_unix_ms for one in attempts}
    steps, at_ms = [_restore_of(entry) or _step_of(entry) for entry in entries], from_ms
    for step in steps:
        _, end_ms, tone = step.span
        is_timed = step.kind != "signal" and not is_commit(step.entry)
        if is_timed and note_of(step.entry) in SHOWN_NOTES:
            lease_ms = 0 if tone == "wait" else began_ms.get(step.entry.fencing_token, 0)
            recorded_ms = step.entry.duration_ms or restore_ms(step.entry)
            took_ms = recorded_ms or max(0, end_ms - max(at_ms, lease_ms))
            if end_ms - took_ms == at_ms - 1:  # a duration is rounded up, so they did not overlap
                took_ms = max(0, took_ms - 1)
            step.span = Span(end_ms - took_ms, end_ms, tone)
            at_ms = max(at_ms, end_ms)
    _join_approvals(steps)
    _join_locks(steps)
    failed = {(one.name, one.entry.fencing_token) for one in steps if one.note == "failed"}
    for step in steps:
        is_open = step.kind == "effect" and step.entry.state is JournalState.EFFECT_BEGUN
        if is_open and (step.name, step.entry.fencing_token) in failed:
            step.note = "failed, may have acted"
    return steps


def _restore_of(entry: JournalEntry) -> Step | None:
    span = Span(entry.written_unix_ms, entry.written_unix_ms, "ok")
    return Step(entry, RESTORE_NAME, "restore", "", span, False) if restore_ms(entry) else None


def _step_of(entry: JournalEntry) -> Step:
    kind, note, tone = _STATES.get(entry.state, ("step", "unknown", "idle"))
    note, tone = _NOTES.get(note_of(entry), (note, tone))
    name = name_of(entry)
    if is_discarded(entry):
        kind, signal = discarded_as(entry)
        name, note, tone = signal if kind == "signal" else name, "discarded", "idle"
    elif kind == "step" and entry.signal.startswith(APPROVAL_SIGNAL):
        kind, name = "approval", entry.signal.split(":", 2)[-1]
    elif kind == "wait" and (entry.signal or name).startswith(MAILBOX_SIGNAL):
        kind, name = "message", f"receive {(entry.signal or name).removeprefix(MAILBOX_SIGNAL)}"
    elif kind == "wait" and name.startswith(REPLY_SIGNAL):
        kind, name = "message", "receive a reply"
    elif kind == "wait" and (sleep := _SLEEP.fullmatch(name)):
        name, note = f"sleep{sleep[1]}", ""
    elif turn := _GRAPH_TURN.fullmatch(name):
        kind, name = "graph", f"graph turn {int(turn[1]) + 1}"
    elif is_commit(entry):
        name = "workspace files"
    elif tried := try_in(entry):
        name, note, tone = tried.step, f"try {tried.number} failed", "bad"
    elif note_of(entry) == "observed" and not is_aside(entry):
        kind, name = "model", name.partition("#")[0]
        if entry.hint == OBSERVED_FAILURE_HINT:
            note, tone = _NOTES["failed"]
    elif adapted := adapter_call(name):
        tool = _TOOL.fullmatch(adapted)
        kind, name = ("tool", tool[1]) if tool else (kind, adapted)
    span = Span(entry.written_unix_ms, entry.written_unix_ms, tone)
    return Step(entry, name, kind, note, span, is_internal(entry) and not try_in(entry))


def _join_approvals(steps: Iterable[Step]) -> None:
    """Make one step of a request, its decision and the wait between them."""
    requests: dict[str, Step] = {}
    for step in steps:
        entry = step.entry
        if step.kind == "approval":
            requests[entry.signal] = step
            step.span = Span(entry.written_unix_ms, entry.written_unix_ms, "wait")
        elif request := requests.get(entry.signal or step.name):
            if step.kind != "signal" and step.is_internal:
                continue
            step.is_internal = True
            if entry.state in (JournalState.SIGNAL, JournalState.WAITED):
                request.answer = entry.number
            if not request.note:
                request.span = request.span._replace(to_ms=entry.written_unix_ms)
                request.note = (
                    verdict_of(entry.detail.encode()) if step.kind == "signal" else step.note
                )


def _join_locks(steps: Iterable[Step]) -> None:
    """Make one step of a request for a lock and its wait, and show the release as another."""
    requests: dict[int, Step] = {}
    ends: dict[int, Step] = {}
    for step in steps:
        if lock := lock_entry(step.entry):
            if lock.name:
                requests[lock.block] = step
                step.kind, step.name = "lock", f"lock {lock.name}"
                if lock.state == "queued":
                    step.note, step.span = "waiting", step.span._replace(tone="wait")
            elif request := requests.get(lock.block):
                if request.note:
                    request.span = request.span._replace(to_ms=step.entry.written_unix_ms)
                    request.note = ""
                step.is_internal = lock.state != "ended"
                if lock.state == "ended":
                    step.kind, ends[lock.block] = "lock", step
        elif (refused := _LOCK_REFUSED.fullmatch(step.name)) and int(refused[1]) in requests:
            step.kind, step.name = "lock", requests[int(refused[1])].name
            ends.get(int(refused[1]), step).is_internal = True  # there was nothing to release
            step.is_internal = step.note != "failed"


def verdict_of(decision: bytes) -> str:
    """Return a stored decision in words: "approved by dana"."""
    if not isinstance(fields := parsed(decision), dict):
        return "decided"
    verdict = "approved" if fields.get("approved") else "rejected"
    return f"{verdict} by {fields['by']}" if fields.get("by") else verdict
