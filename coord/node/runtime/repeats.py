"""One waiting call for each request, in the leader's memory.

A client repeats a request under its session and sequence when its connection breaks. The node may
not have noticed the break: the connection is half-open. Its first call would then keep waiting, and
take the next task or message for a caller that cannot receive it. So a repeat ends that call."""

from __future__ import annotations

from collections.abc import Callable

from coord.core.base.request import RequestId
from coord.node.runtime import errors

End = Callable[[], object]


class Repeats:
    """The waiting calls that take something. They are kept by user too, so that a caller cannot end
    the call of another."""

    def __init__(self) -> None:
        self._calls: dict[tuple[str, int, int], End] = {}

    def enter(self, user: str, request_id: RequestId | None, end: End) -> bool:
        """Register a call, which `end` ends, and return whether it replaces another. That one may
        have been proposed, so the new call must go to the log for its reply before it waits.
        `leave` must follow."""
        if request_id is None or not request_id.sequence:
            return False
        key = user, request_id.session_id, request_id.sequence
        earlier, self._calls[key] = self._calls.get(key), end
        if earlier is not None:
            earlier()
        return earlier is not None

    def leave(self, user: str, request_id: RequestId | None, end: End) -> None:
        """Remove a call that has ended, unless a repeat has taken its place."""
        key = None if request_id is None else (user, request_id.session_id, request_id.sequence)
        if key is not None and self._calls.get(key) == end:
            del self._calls[key]


def replaced() -> errors.CallError:
    """The error of a call that its repeat has ended."""
    return errors.outcome_unknown(
        "the request was sent again, and the newer call receives its response; try again"
    )
