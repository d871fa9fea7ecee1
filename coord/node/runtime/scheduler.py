"""The scheduler interface of the runtime: turns, timers and outcomes.

The event loop of asyncio already is a `Scheduler`, so this abstraction costs a node nothing. The
simulator has a scheduler on its own clock, which runs the same proposer, ticker, level keeper and
claim queue.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Protocol, TypeVar

T = TypeVar("T")


class Outcome(Protocol[T]):
    """The outcome of an operation, set once: a result, an error, or a cancellation by the waiting
    side. `asyncio.Future` is one. Callbacks run in a later turn."""

    def done(self) -> bool: ...
    def cancelled(self) -> bool: ...
    def result(self) -> T: ...
    def exception(self) -> BaseException | None: ...
    def set_result(self, result: T, /) -> None: ...
    def set_exception(self, exception: BaseException, /) -> None: ...
    def add_done_callback(self, callback: Callable[[Any], object], /) -> None: ...


OutcomeT = TypeVar("OutcomeT", bound=Outcome[Any])
OutcomeT_co = TypeVar("OutcomeT_co", bound=Outcome[Any], covariant=True)


class Timer(Protocol):
    """A scheduled callback."""

    def cancel(self) -> None: ...


class Timers(Protocol):
    """Turns and timers. Times are in seconds, on a clock that never goes back."""

    def time(self) -> float: ...
    def call_soon(self, callback: Callable[[], object], /) -> object:
        """Run the callback in the next turn, in the order of the calls."""
        ...

    def call_at(self, when: float, callback: Callable[[], object], /) -> Timer:
        """Run the callback at that time, or in the next turn if the time has passed."""
        ...


class Scheduler(Timers, Protocol[OutcomeT_co]):
    """Timers, and outcomes that callers can wait for."""

    def create_future(self) -> OutcomeT_co: ...
