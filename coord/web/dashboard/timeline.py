"""Timelines of tasks and workflows, which separate waiting from running."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Final, NamedTuple

from coord.client import JournalEntry, JournalState, RunAttempt, WorkflowEvent, WorkflowNode
from coord.client.journal_types import PARKED_KEY, RESOLVED_KEY, discarded_as, is_discarded
from coord.web.dashboard import formats

_MIN_WIDTH: Final = 0.4  # percent, so that an instant is visible
_ARGUMENTS_HASH: Final = re.compile(r":[\w-]{8,}(?=(#\d+)?( \(\w+\))?$)")
# The entries with which the SDK tracks a child, apart from its start and the wait for it.
_BOOKKEEPING: Final = re.compile(
    r"\$(task|workflow):.*|child (t\d+|[0-9a-f]{24,}) (?!wait )[a-z]+ \d+"
)
_ATTEMPT_TONES: Final = {"failed": "bad", "lost": "bad", "cancelled": "idle"}
_ENTRIES: Final = {
    JournalState.STEP: ("step", "ok"),
    JournalState.EFFECT_BEGUN: ("effect, outcome unknown", "idle"),
    JournalState.EFFECT_DONE: ("effect", "ok"),
    JournalState.EFFECT_NOT_DONE: ("effect, not done", "idle"),
    JournalState.SIGNAL: ("signal, unread", "idle"),
    JournalState.SIGNAL_TAKEN: ("signal", "idle"),
    JournalState.WAITED: ("wait", "wait"),
    JournalState.TIMED_OUT: ("wait, timed out", "wait"),
}
_SIGNALS: Final = (JournalState.SIGNAL, JournalState.SIGNAL_TAKEN)
_NODE_ENDS: Final = {"done": "ok", "failed": "bad", "cancelled": "idle", "skipped": "idle"}


class Span(NamedTuple):
    """A period. Its tone is "wait" if nothing ran."""

    from_ms: int
    to_ms: int
    tone: str

    @property
    def length_ms(self) -> int:
        return max(0, self.to_ms - self.from_ms)


@dataclass(frozen=True, slots=True)
class Row:
    """A line of a timeline. `select` is the number of its journal entry, or its node's name."""

    label: str
    note: str
    spans: list[Span] = field(default_factory=list)
    select: int | str = ""

    @property
    def length_ms(self) -> int:
        return sum(span.length_ms for span in self.spans)


@dataclass(frozen=True, slots=True)
class Timeline:
    """Rows on a common time axis."""

    from_ms: int
    to_ms: int
    rows: Sequence[Row]

    @property
    def length_ms(self) -> int:
        return max(1, self.to_ms - self.from_ms)

    def place(self, span: Span) -> tuple[str, str]:
        """Return the position and the width of a span, as percentages."""
        width = min(100, max(_MIN_WIDTH, 100 * span.length_ms / self.length_ms))
        left = min(100 - width, max(0, 100 * (span.from_ms - self.from_ms) / self.length_ms))
        return f"{left:.2f}%", f"{width:.2f}%"


def attempt_spans(from_ms: int, to_ms: int, attempts: Iterable[RunAttempt]) -> list[Span]:
    """Divide a task's lifetime into the times with a worker and the waits between them."""
    spans, at_ms = [], from_ms
    for one in attempts:
        began_ms = max(at_ms, one.started_unix_ms)
        spans.append(Span(at_ms, began_ms, "wait"))
        at_ms = max(began_ms, one.ended_unix_ms or to_ms)
        spans.append(Span(began_ms, at_ms, _ATTEMPT_TONES.get(one.outcome, "run")))
    spans.append(Span(at_ms, to_ms, "wait"))
    return [span for span in spans if span.length_ms or span.tone != "wait"]


def step_rows(
    from_ms: int, entries: Iterable[JournalEntry], attempts: Iterable[RunAttempt]
) -> list[Row]:
    """Return a row for each journal entry. An entry records only its end, so its bar starts at the
    previous entry, or at the start of its attempt if that is later and it is not a wait."""
    began_ms = {one.fencing_token: one.started_unix_ms for one in attempts}
    rows, at_ms = [], from_ms
    for entry in entries:
        if entry.hint.startswith("output;"):  # the page shows it as the task's output
            continue
        if entry.hint.startswith(("path;", "pending;")):  # only a replay needs these
            continue
        note, tone = _ENTRIES.get(entry.state, ("unknown", "idle"))
        if entry.hint.startswith("failed;"):
            note, tone = "failed", "bad"
        elif is_discarded(entry):
            note, tone = f"{discarded_as(entry)[0]}, discarded", "idle"
        elif entry.stored_key.startswith(PARKED_KEY):
            note, tone = "replay differs", "bad"
        elif entry.stored_key.startswith(RESOLVED_KEY):
            note, tone = "by an operator", "wait"
        end_ms = entry.written_unix_ms
        if entry.state in _SIGNALS:
            span = Span(end_ms, end_ms, tone)
        else:
            start_ms = at_ms if tone == "wait" else max(at_ms, began_ms.get(entry.fencing_token, 0))
            span, at_ms = Span(min(start_ms, end_ms), end_ms, tone), max(at_ms, end_ms)
        if tone == "bad" or not _BOOKKEEPING.fullmatch(step_name(entry)):
            rows.append(Row(step_name(entry), note, [span], entry.number))
    return rows


def step_name(entry: JournalEntry) -> str:
    """Return the name of an entry, without the hash of a step's arguments."""
    if is_discarded(entry):
        kind, signal = discarded_as(entry)
        return signal if kind == "signal" else _ARGUMENTS_HASH.sub("", entry.key)
    if entry.state in _SIGNALS:
        return entry.signal
    is_hashed = entry.hint.split(";")[2:4] == ["step", "0"]
    return _ARGUMENTS_HASH.sub("", entry.key) if is_hashed else entry.key


def node_rows(
    to_ms: int, nodes: Mapping[str, WorkflowNode], events: Iterable[WorkflowEvent]
) -> list[Row]:
    """Return a row for each node that has started, in that order. A node waits while it needs a
    decision, a signal or a timer."""
    rows: dict[str, Row] = {}
    open_since: dict[str, tuple[int, str]] = {}

    def close(name: str, at_ms: int, tone: str = "") -> None:
        if name in open_since:
            since_ms, was = open_since.pop(name)
            rows[name].spans.append(Span(since_ms, at_ms, was if was == "wait" else tone or was))

    for event in events:
        if (node := nodes.get(event.node)) is None:
            continue
        if (kind := event.kind.lower()) in _NODE_ENDS:
            close(node.name, event.unix_ms, _NODE_ENDS[kind])
        elif kind in {"opened", "retried", "asks"}:
            close(node.name, event.unix_ms, "bad" if kind == "asks" else "")
            waits = kind == "asks" or node.kind in {"approve", "wait"}
            open_since[node.name] = (event.unix_ms, "wait" if waits else "run")
            note = formats.counted(node.total, "item") if node.total else node.kind
            rows.setdefault(node.name, Row(node.name, note, select=node.name))
    for name in [*open_since]:
        if nodes[name].state.may_run:  # otherwise its end is missing from the events
            close(name, to_ms)
    return [row for row in rows.values() if row.spans]
