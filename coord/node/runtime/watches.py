"""Watches: calls that wait for an event in the state machine. They exist only in memory.

A call watches subjects. Applying an entry wakes exactly the calls that watch one of its events, and
these read the state again. A wake-up is a hint, never an answer. Many calls are woken in slices, so
that ten thousand calls that wait for the same event do not block the event loop.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from enum import Enum

from coord.core.base.names import Name
from coord.core.base.request import Event
from coord.node.runtime.parts import Leadership, Part
from coord.node.runtime.sliced_calls import SlicedCalls
from coord.replication.port import NotLeaderError

Subject = tuple[Enum, str | Name, int, str]
"""The kind and subject of an event, with session and holder if it concerns one contender of a
lock."""


def subject(kind: Enum, name: str | Name, session_id: int = 0, holder: str = "") -> Subject:
    """Return the subject to watch for events of this kind."""
    return (kind, name, session_id, holder)


class Watch:
    """The watch of one call. When `wait` returns, `names` holds the subjects of the events since
    the last time, and `everything` is true if the whole state may have changed."""

    __slots__ = (
        "_all_changed",
        "_happened",
        "_timed_out",
        "_waiting",
        "_watches",
        "error",
        "everything",
        "names",
    )

    def __init__(self, watches: Watches) -> None:
        self._watches = watches
        self._waiting: asyncio.Future[None] | None = None
        self._happened: dict[str | Name, None] = {}
        self._all_changed = self._timed_out = False
        self.names: tuple[str | Name, ...] = ()
        self.everything = False
        self.error: Exception | None = None

    def happened(self, name: str | Name) -> None:
        """Make the waiting call check this subject again."""
        self._happened[name] = None
        self._watches.wake(self)

    def all_changed(self) -> None:
        """Make the waiting call check everything that it waits for."""
        self._all_changed = True
        self._watches.wake(self)

    async def wait(self, timeout_s: float) -> bool:
        """Wait for an event, and return whether one happened within `timeout_s`. Raises the error
        that `Watches.end_waits` was called with."""
        if not self._has_news and timeout_s > 0:
            loop = asyncio.get_running_loop()
            self._waiting = loop.create_future()
            self._timed_out = False
            timer = loop.call_later(timeout_s, self._time_out)
            try:
                await self._waiting
            finally:
                timer.cancel()
                self._waiting = None
        if self.error is not None:
            raise self.error.with_traceback(None)
        happened = self._has_news
        self.names, self.everything = tuple(self._happened), self._all_changed
        self._happened.clear()
        self._all_changed = False
        return happened

    @property
    def _has_news(self) -> bool:
        return bool(self._happened) or self._all_changed or self.error is not None

    def _time_out(self) -> None:
        self._timed_out = True
        self._watches.wake(self)

    def wake(self) -> None:
        """Let the call continue. Only `Watches` calls this, in slices, so the call may already have
        seen the event and begun to wait again."""
        is_due = self._has_news or self._timed_out
        if is_due and self._waiting is not None and not self._waiting.done():
            self._waiting.set_result(None)


class Watches(Part):
    """All watches of this node."""

    def __init__(self) -> None:
        self._by_subject: dict[Subject, dict[Watch, None]] = {}
        self._waking: SlicedCalls[Watch] = SlicedCalls(
            asyncio.get_running_loop().call_soon, Watch.wake
        )

    def __len__(self) -> int:
        """Return the number of watched (call, subject) pairs."""
        return sum(len(watches) for watches in self._by_subject.values())

    @contextmanager
    def watch(self, subjects: Iterable[Subject]) -> Iterator[Watch]:
        """Watch these subjects until the block ends, in whatever way."""
        watch = Watch(self)
        watched = set(subjects)
        for one in watched:
            self._by_subject.setdefault(one, {})[watch] = None
        try:
            yield watch
        finally:
            for one in watched:
                watches = self._by_subject[one]
                watches.pop(watch, None)
                if not watches:
                    del self._by_subject[one]

    def on_applied(self, events: Iterable[Event]) -> None:
        """Wake every call that watches one of these events."""
        watches = self._by_subject
        if not watches:
            return
        for event in events:
            key = (event.kind, event.subject, event.session_id, event.holder)
            for watch in watches.get(key, ()):
                watch.happened(event.subject)

    def wake(self, watch: Watch) -> None:
        """Let this call continue when its turn comes."""
        self._waking.add(watch)

    def on_restored(self) -> None:
        """Make all calls check again, because the whole state may have changed."""
        for watch in self._everybody():
            watch.all_changed()

    def on_leader_change(self, leadership: Leadership) -> None:
        """End all waits if this node does not lead, because calls follow the leader."""
        if not leadership.is_leader:
            self.end_waits(NotLeaderError(leadership.leader_id))

    def end_waits(self, error: Exception) -> None:
        """End every wait with `error`."""
        for watch in self._everybody():
            watch.error = error
            self.wake(watch)

    def _everybody(self) -> dict[Watch, None]:
        return {watch: None for watches in self._by_subject.values() for watch in watches}
