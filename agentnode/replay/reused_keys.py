"""Detects a key that one run passes to different calls, of which only the first takes effect."""

from __future__ import annotations

from agentnode.replay.calls import Call, unkeyed_identity
from agentnode.replay.history import History


class ReusedKeys:
    """The function and arguments with which each key got its outcome in this run."""

    def __init__(self, history: History) -> None:
        self._history = history
        self._identities: dict[tuple[str, str], str] = {}

    def check(self, call: Call) -> str:
        """Note the start of a call with a key, and return a warning about it, or ""."""
        if call.internal or not (identity := unkeyed_identity(call)):
            return ""
        key = call.kind, call.identity
        if key not in self._history.outcomes:  # a retry after a failure may use other arguments
            self._identities[key] = identity
        if self._identities.setdefault(key, identity) == identity:
            return ""
        return (
            f"{call} does not run, because a call with another function or other arguments has"
            " already used this key. It returns that call's outcome: give each call its own key"
        )
