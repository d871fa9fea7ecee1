"""The console format of the logs of nodes and workers."""

from __future__ import annotations

from typing import Final

import structlog

from coord.common.escapes import escape_line

_MARGIN: Final = "    | "


class ConsoleLines:
    """A structlog processor that renders an event as one line, with tracebacks below it.

    Errors and payloads may contain any text. So control characters are escaped, and each extra line
    has a margin that distinguishes it from an event. Tracebacks show no values of variables."""

    def __init__(self, *, colors: bool) -> None:
        self._line = structlog.dev.ConsoleRenderer(colors=colors)

    def __call__(self, logger: object, method: str, event: structlog.types.EventDict) -> str:
        event = structlog.processors.format_exc_info(logger, method, event)
        below = []
        if isinstance(error := event.get("error"), str):
            event["error"], *below = error.split("\n")
        for name in ("stack", "exception"):
            if text := event.pop(name, None):
                below += str(text).split("\n")
        fields = {escape_line(name): _shown(value) for name, value in event.items()}
        if "event" in fields:  # the renderer calls str() on it, and repr() on the other fields
            fields["event"] = escape_line(str(event["event"]))
        line = self._line(logger, method, fields)
        return "\n".join([line, *(_MARGIN + escape_line(one.expandtabs()) for one in below)])


def _shown(value: object) -> object:
    text = value if isinstance(value, str) else repr(value)
    escaped = escape_line(text)
    return value if escaped == text else escaped
