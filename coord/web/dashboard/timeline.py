"""Timelines of tasks and workflows, which separate waiting from running."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Final, NamedTuple

from coord.client import RunAttempt, WorkflowEvent, WorkflowNode
from coord.web.dashboard import formats

_MIN_WIDTH: Final = 0.4  # percent, so that an instant is visible
_ATTEMPT_TONES: Final = {"failed": "bad", "lost": "bad", "cancelled": "idle"}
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
    """A line of a timeline. `select` is its node's name."""

    label: str
    note: str
    spans: list[Span] = field(default_factory=list)
    select: str = ""

    @property
    def length_ms(self) -> int:
        return sum(span.length_ms for span in self.spans)


@dataclass(frozen=True, slots=True)
class Timeline:
    """Rows on a common time axis."""

    from_ms: int
    to_ms: int
    rows: Sequence[Row] = ()

    @property
    def length_ms(self) -> int:
        return max(1, self.to_ms - self.from_ms)

    def place(self, span: Span) -> tuple[str, str]:
        """Return the position and the width of a span, as percentages."""
        start, end = (
            min(100, max(0, 100 * (ms - self.from_ms) / self.length_ms)) for ms in span[:2]
        )
        width = max(_MIN_WIDTH, end - start)
        left = min(100 - width, start)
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
