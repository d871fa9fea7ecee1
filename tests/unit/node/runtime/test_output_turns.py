"""Connections take turns: nobody more than once in a turn, and not too many in one."""

from __future__ import annotations

import heapq
from collections.abc import Callable

from coord.node.runtime.output.turns import MOST_A_TURN, TURN_S, Turns


class Clock:
    """Timers on a clock that a test moves."""

    def __init__(self) -> None:
        self.now = 100.0
        self._timers: list[tuple[float, int, Callable[[], object]]] = []

    def time(self) -> float:
        return self.now

    def call_soon(self, callback: Callable[[], object]) -> object:
        return self.call_at(self.now, callback)

    def call_at(self, when: float, callback: Callable[[], object]) -> Clock:
        heapq.heappush(self._timers, (max(when, self.now), len(self._timers), callback))
        return self

    def cancel(self) -> None:
        raise NotImplementedError

    def pass_time(self, seconds: float) -> None:
        until = self.now + seconds
        while self._timers and self._timers[0][0] <= until:
            self.now, _, callback = heapq.heappop(self._timers)
            callback()
        self.now = until


def test_the_first_turn_is_at_once_and_the_next_one_later() -> None:
    clock, served = Clock(), list[str]()
    turns: Turns[str] = Turns(clock, served.append)
    turns.add("a")
    turns.add("a")
    assert served == []
    clock.pass_time(0)
    assert served == ["a"]
    turns.add("a")
    turns.add("b")
    clock.pass_time(TURN_S / 2)
    assert served == ["a"]
    clock.pass_time(TURN_S)
    assert served == ["a", "a", "b"]


def test_thousands_are_served_in_turn_and_nobody_twice_before_all_others() -> None:
    clock, served = Clock(), list[int]()
    many = 10 * MOST_A_TURN

    def serve(number: int) -> None:
        served.append(number)
        turns.add(number)  # there is always more for everybody

    turns: Turns[int] = Turns(clock, serve)
    for number in range(many):
        turns.add(number)
    clock.pass_time(0)
    assert len(served) == MOST_A_TURN
    clock.pass_time(19.5 * TURN_S)
    assert served == [*range(many), *range(many)]


def test_who_has_gone_is_not_served() -> None:
    clock, served = Clock(), list[str]()
    turns: Turns[str] = Turns(clock, served.append)
    turns.add("a")
    turns.add("b")
    turns.remove("a")
    turns.remove("c")
    clock.pass_time(1)
    assert served == ["b"]
