"""A time axis that shortens long waits. Next to a day of waiting, no step would be visible."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from coord.web.dashboard.timeline import Span, Timeline

_MIN_PAUSE_MS: Final = 10_000
_MAX_PAUSES: Final = 10
_PAUSES_TO_REST: Final = 0.3  # the ratio of their widths


class Axis:
    """A period in which `spans` happened. In its `pauses`, nothing ran for longer than all the work
    took."""

    def __init__(self, from_ms: int, to_ms: int, spans: Iterable[Span]) -> None:
        gaps, at_ms = [], from_ms
        work = sorted(one for one in spans if one.tone not in ("wait", "idle"))
        for span in [*work, Span(to_ms, to_ms, "")]:
            gaps.append(Span(at_ms, min(span.from_ms, to_ms), "wait"))
            at_ms = max(at_ms, span.to_ms)
        self.length_ms = max(1, to_ms - from_ms)
        busy_ms = self.length_ms - sum(gap.length_ms for gap in gaps)
        gaps = [gap for gap in gaps if gap.length_ms > max(_MIN_PAUSE_MS, busy_ms)]
        self.pauses = gaps if busy_ms and len(gaps) <= _MAX_PAUSES else []
        rest_ms = self.length_ms - sum(one.length_ms for one in self.pauses)
        self._pause_ms = min(
            [_PAUSES_TO_REST * rest_ms / max(1, len(gaps)), *(one.length_ms for one in gaps)]
        )
        self._line = Timeline(from_ms, self._shortened(to_ms))

    def place(self, span: Span) -> tuple[str, str]:
        """Return the position and the width of a span, as percentages."""
        from_ms, to_ms, tone = span
        return self._line.place(Span(self._shortened(from_ms), self._shortened(to_ms), tone))

    def _shortened(self, at_ms: int) -> int:
        saved_ms = 0.0
        for pause in self.pauses:
            passed = min(1, max(0, at_ms - pause.from_ms) / pause.length_ms)
            saved_ms += passed * (pause.length_ms - self._pause_ms)
        return at_ms - round(saved_ms)
