"""Which releases may have a process now."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from typing import Final, Generic, Protocol, TypeVar

MAX_PROCESSES: Final = 8
IDLE_S: Final = 10.0
_TURN_S: Final = 5.0
_DRAIN_S: Final = 30.0  # after that, a process that could not give way gets another turn
_PLACE_KEPT_S: Final = 15.0  # in the line, for a release whose tasks have gone back to their queue


class Stoppable(Protocol):
    @property
    def has_ended(self) -> bool: ...

    def stop(self) -> None: ...


_P = TypeVar("_P", bound=Stoppable)


@dataclass
class _Turn(Generic[_P]):
    process: _P
    ends_s: float
    drain_s: float = _DRAIN_S  # doubles, so that long attempts do end first eventually
    attempts: int = 0
    idle_timer: asyncio.TimerHandle | None = None


@dataclass
class _Place:
    asked_s: float = 0.0
    waiting: int = 0


class Turns(Generic[_P]):
    """At most `most` processes, by key. While other keys wait, a process whose turn has expired
    gets no more attempts, and the key that has waited longest replaces an idle one."""

    def __init__(self, most: int = MAX_PROCESSES) -> None:
        self._most = most
        self._turns: dict[str, _Turn[_P]] = {}
        self._line: dict[str, _Place] = {}
        self._changed = asyncio.Event()
        self._loop = asyncio.get_running_loop()

    async def enter(self, key: str, start: Callable[[], _P], wait_s: float) -> _P | None:
        """Return the process for one attempt, or None if the key's turn has not come in time."""
        with suppress(TimeoutError):
            async with asyncio.timeout(wait_s):
                while (turn := self._admit(key, start)) is None:
                    place = self._line.setdefault(key, _Place())
                    place.waiting += 1
                    try:
                        await self._changed.wait()
                    finally:
                        place.waiting, place.asked_s = place.waiting - 1, self._loop.time()
                turn.attempts += 1
                if turn.idle_timer is not None:
                    turn.idle_timer.cancel()
                return turn.process
        return None

    def leave(self, key: str, process: _P) -> None:
        """Note the end of an attempt that has entered."""
        turn = self._turns.get(key)
        if turn is not None and turn.process is process:
            turn.attempts -= 1
            if not turn.attempts:
                turn.idle_timer = self._loop.call_later(IDLE_S, self._stop, key)
        self._notify()

    def close(self) -> None:
        """Stop all processes."""
        for key in list(self._turns):
            self._stop(key)

    def _admit(self, key: str, start: Callable[[], _P]) -> _Turn[_P] | None:
        now_s = self._loop.time()
        for ended in [at for at, one in self._turns.items() if one.process.has_ended]:
            self._stop(ended)
        self._line = {
            at: one
            for at, one in self._line.items()
            if one.waiting or at == key or now_s < one.asked_s + _PLACE_KEPT_S
        }
        line = list(self._line)
        ahead = [
            at for at in (line[: line.index(key)] if key in line else line) if at not in self._turns
        ]
        if (turn := self._turns.get(key)) is not None:
            if not ahead:
                turn.ends_s = max(turn.ends_s, now_s)
            elif turn.attempts and now_s >= turn.ends_s + turn.drain_s:
                # Its attempts may be waiting for this one.
                turn.ends_s, turn.drain_s = now_s + _TURN_S, 2 * turn.drain_s
            if ahead and now_s >= turn.ends_s:
                return None
        else:
            idle = [at for at, one in self._turns.items() if not one.attempts]
            if len(idle) + self._most - len(self._turns) <= sum(
                self._line[at].waiting > 0 for at in ahead
            ):
                return None
            if len(self._turns) == self._most:
                self._stop(idle[0])
            turn = self._turns[key] = _Turn(start(), now_s + _TURN_S)
        if self._line.pop(key, None) is not None:
            self._notify()
        return turn

    def _stop(self, key: str) -> None:
        turn = self._turns.pop(key)
        if turn.idle_timer is not None:
            turn.idle_timer.cancel()
        turn.process.stop()
        self._notify()

    def _notify(self) -> None:
        changed, self._changed = self._changed, asyncio.Event()
        changed.set()
