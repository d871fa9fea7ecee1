"""The requests that share a stream, by number. They are not written yet, or wait for their answers.

A request that was not written when the stream ended, or when its time was over, was certainly never
sent. The outcome of any other one is unknown.
"""

from __future__ import annotations

import asyncio
from typing import Any, Generic, TypeVar

from coord.client.transport.alarm import Deadlines
from coord.client.transport.errors import CoordError, DeadlineError, UnavailableError, from_status

Request = TypeVar("Request")
Result = TypeVar("Result")


class Pending(Generic[Request, Result]):
    """The requests of one stream. `queue` holds those not written yet, in order; the writer takes
    them out."""

    def __init__(self) -> None:
        self.queue: dict[int, Request] = {}
        self._answers: dict[int, asyncio.Future[Result]] = {}
        self._deadlines: Deadlines[int] = Deadlines(self._time_is_over)
        self._is_connected = False

    def __len__(self) -> int:
        """Return the number of requests without an answer."""
        return len(self._answers)

    def add(self, number: int, request: Request) -> None:
        """Add a request that is to be written. `wait` must follow, and then `drop`."""
        self._answers[number] = asyncio.get_running_loop().create_future()
        self.queue[number] = request

    async def wait(self, number: int, timeout_s: float) -> Result:
        """Wait for the result, and return it. Raises CoordError."""
        self._deadlines.add(number, timeout_s)
        try:
            return await self._answers[number]
        finally:
            self._deadlines.discard(number)

    def drop(self, number: int) -> bool:
        """Drop a request for which nobody waits any more. Return whether it was written and not
        answered."""
        unanswered = self._answers.pop(number, None) is not None
        unwritten = self.queue.pop(number, None) is not None
        return unanswered and not unwritten

    def answer(self, number: int, answer: Any, result: Result) -> None:
        """Settle a request with the answer that has come: with its `failure`, if it has one, or
        else with the result."""
        self._is_connected = True
        waiting = self._answers.pop(number, None)
        if waiting is None or waiting.done():
            return
        if answer.HasField("failure"):
            failure = answer.failure
            waiting.set_exception(from_status(failure.code, failure.message, failure.details))
        else:
            waiting.set_result(result)

    def end(self, sent: CoordError, unsent: CoordError | None = None) -> None:
        """End all requests, because the stream has ended. One error is for those that were written,
        one for the others."""
        unsent = unsent or never_sent()
        for number, waiting in self._answers.items():
            if not waiting.done():
                waiting.set_exception((unsent if number in self.queue else sent).copy())
        self._answers.clear()
        self._deadlines.clear()
        self.queue.clear()

    def _time_is_over(self, number: int) -> None:
        waiting = self._answers.get(number)
        if waiting is None or waiting.done():
            return
        if number not in self.queue:
            message = "timed out waiting for a response"
            waiting.set_exception(DeadlineError(message, "DEADLINE_EXCEEDED", retryable=True))
            return
        self.drop(number)  # now, because the writer may run before the caller does
        if self._is_connected:
            message = "timed out behind earlier requests, before it was sent"
            waiting.set_exception(UnavailableError(message, "DEADLINE", retryable=True))
        else:
            waiting.set_exception(never_sent())


def never_sent() -> CoordError:
    return UnavailableError("could not connect", "UNREACHABLE", retryable=True)
