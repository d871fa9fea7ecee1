"""The atomic steps of one run, and the timeouts that could hide their commits from the handler.

A timeout around a `gather`, a task group or an enclosing step discards the outcomes inside it, so
the handler would conclude that they had no effect. Such a timeout fails the attempt instead, and
the retry replays the commit."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable, Mapping
from typing import Any

from agentnode.interpreter.timers import Timer, has_cancelled
from agentnode.replay.execution.branches import Branch
from agentnode.replay.execution.scope import Scope
from agentnode.replay.journal.call import Call


class Commits:
    """See `agentnode.handler.atomic`."""

    def __init__(self) -> None:
        self.enclosing: set[str] = set()  # the steps in which an atomic one has returned
        self.objects: dict[tuple[str, str], tuple[str, list[Any]]] = {}  # of the first calls
        self.stale: list[str] = []  # the keys of the cancellations that the retry must not replay
        # For each open step, a future that ends with it, and the timeouts of its ancestors.
        self.open: dict[asyncio.Future[None], Callable[[], Mapping[str, Timer]]] = {}
        self._watched: dict[Timer, tuple[Branch, Call]] = {}  # with the branch that has set it
        self._cancelled: dict[Timer, list[str]] = {}

    def returned(
        self, call: Call, scope: Scope | None, branch: Branch | None, timers: Mapping[str, Timer]
    ) -> None:
        """Note that an atomic step returns to a branch, whose ancestors have these timeouts."""
        while scope is not None:
            self.enclosing.add(scope.slot.scope)
            scope = scope.outer
        lineage = [] if branch is None else list(branch.lineage())
        for name, timer in timers.items():
            self._watched[timer] = lineage[int(name.partition(".")[0])], call

    def cancelled(self, key: str, timers: Iterable[Timer]) -> None:
        """Note that the entry `key` records a cancellation under these expired timeouts."""
        for timer in timers:
            self._cancelled.setdefault(timer, []).append(key)

    async def settled(self) -> None:
        """Wait for the atomic steps that a timeout has cancelled. A `gather` raises as soon as one
        of its branches has ended, while another may still be committing."""
        for ended, timers in list(self.open.items()):
            if any(map(has_cancelled, timers().values())):
                await asyncio.wait([ended])

    def hidden(self, caller: Branch | None) -> TimeoutError | None:
        """Return the error for a commit that a timeout has hidden, if there is one. A branch that
        makes a call has stopped waiting for its children, so their outcomes have reached it."""
        for timer, (owner, call) in list(self._watched.items()):
            if has_cancelled(timer):
                self.stale = self._cancelled.get(timer, [])
                return hidden_commit(f"{call}, whose transaction has committed")
            if owner is caller:
                del self._watched[timer]
        return None


def hidden_commit(what: str) -> TimeoutError:
    """Return the error that fails the attempt."""
    return TimeoutError(
        f"a timeout has expired around {what}, so the handler cannot treat it as not done. A retry"
        " does not write again. To handle the timeout, put it directly around each slow call"
    )
