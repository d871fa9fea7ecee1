"""The points in steps, effects and requests, and the faults that each of them offers."""

from __future__ import annotations

import asyncio
import concurrent.futures
import inspect
import re
import threading
from collections.abc import Awaitable, Callable, Coroutine, Generator
from functools import partial
from types import FrameType
from typing import Any, Final, NamedTuple, TypeVar

from agentnode.base.services import ContextServices
from agentnode.replay.execution.scope import current_step
from agentnode.replay.journal.call import Call, name_of
from coord.client import Client, FailedPreconditionError
from coord.client.transport.retry import Deadline
from coord.common import clock
from coord.testing import lives
from coord.testing.exploring.faults import (
    CRASH,
    DELAY,
    DEPLOY,
    FAIL,
    FREEZE,
    LONG_DELAY,
    OUTAGE,
    PAST_TIMEOUT,
    REORDER,
    SLOW,
    Forms,
)
from coord.testing.exploring.places import Place, calling_place, defining_place, sleeping_place
from coord.testing.exploring.scheduling import current_place

_T = TypeVar("_T")

_IN_STEP: Final = CRASH + FREEZE + REORDER
_AROUND_STEP: Final = _IN_STEP + FAIL + SLOW
# The client sends these in batches, from tasks that have no frame of the user's.
_BATCHED: Final = ("Tasks.Submit", "Topics.Publish", "Topics.Acknowledge")
# The SDK's own requests, which `at_record` covers.
_INTERNAL: Final = ("Journal.Write", "Journal.Read", "Waits.Suspend")
_ANSWERS: Final = ("Signal", "Decide")  # in the names of requests that a run may be waiting for
_KEY: Final = re.compile(r"""'.*'|".*"|\bt\d+$""")
# The SDK's names for its entries, and what a report says instead.
_PLAIN_WORDS: Final = (
    (re.compile(r":[0-9a-f]{16}\b"), ""),
    (re.compile(r"the wait '\$approval:[^']*'"), "the wait for an approval"),
    (re.compile(r"the wait '\$lock:[^']*'"), "the wait for a lock"),
    (re.compile(r"the wait '(?:\$task:|child )(t\d+)[^']*'"), r"the wait for child \1"),
    (re.compile(r"the wait '\$[^']*'"), "a wait"),
    (re.compile("the waits$"), "that the task is suspended"),
    (re.compile("cluster recorded"), "cluster records"),
)


class Moment(NamedTuple):
    """What is happening at a point. `action` is the same in every run, so it has no keys or IDs.
    `text` continues a sentence such as "the worker crashes"."""

    action: str
    text: str
    forms: Forms
    place: Place | None = None


Reach = Callable[[Moment], Coroutine[Any, Any, None]]
"""Passes a point. It may take time, raise an injected error, or never return."""


class _Killed(BaseException):
    """Unwinds the thread of a crashed worker without running its `except Exception` blocks."""


def at_start() -> Moment:
    """Return the moment at which a worker has claimed a task."""
    return Moment("start", "before the handler starts", DELAY + REORDER)


def at_record(where: str) -> Moment:
    """Return the moment for one of the crash points of `coord.testing.crashes`."""
    forms = OUTAGE if where.startswith("before") else ()
    if "the outcome of step" not in where:  # a step has points of its own on either side
        forms += CRASH + DELAY + DEPLOY if forms else CRASH
    text = where
    for pattern, words in _PLAIN_WORDS:
        text = pattern.sub(words, text)
    return Moment(_KEY.sub("", where), text, forms, current_place())


async def exposed_handler(work: Coroutine[Any, Any, _T], reach: Reach) -> _T:
    """Await a handler, with a point after each of its sleeps that is not part of a step."""

    async def after_sleep(asleep: Place) -> None:
        if current_step() is None:
            await reach(Moment("after sleep", "after a sleep", _IN_STEP + SLOW, asleep))

    outcome: _T = await _Watched(work, after_sleep)
    return outcome


def exposed_call(call: Call, services: ContextServices, reach: Reach) -> Call:
    """Return a step or effect with points before and after its function, and after its sleeps."""
    function = call.function
    if call.internal or str(getattr(function, "__module__", "")).startswith("agentnode."):
        return call
    action, shown = f"{call.kind} {name_of(function)}", f"{call.kind} {call.span_name!r}"
    place = calling_place() or defining_place(function)
    # An atomic step never fails or times out once it has had its effect, even in an earlier run.
    around = _AROUND_STEP if call.perform is None else _IN_STEP
    before = Moment(f"before {action}", f"before {shown} runs", around + DEPLOY, place)
    ran = f"after {shown} has run, before its outcome is recorded"
    after = Moment(f"after {action}", ran, around, place)

    def after_sleep(asleep: Place) -> Coroutine[Any, Any, None]:
        return reach(Moment(f"in {action}", f"in the middle of {shown}", _IN_STEP + SLOW, asleep))

    async def on_loop() -> Any:
        await reach(before)
        value = asyncio.to_thread(call.invoke) if call.in_thread else call.invoke()
        if inspect.iscoroutine(value):
            value = await _Watched(value, after_sleep)
        elif inspect.isawaitable(value):
            value = await value
        await reach(after)
        return value

    def block_at(moment: Moment) -> None:
        try:
            asyncio.run_coroutine_threadsafe(reach(moment), services.loop).result()
        except concurrent.futures.CancelledError:
            raise _Killed from None

    def in_thread() -> Any:
        block_at(before)
        value = call.invoke()
        block_at(after)
        return value

    invoke = on_loop if threading.get_ident() == services.loop_thread else in_thread
    return call._replace(function=invoke, args=(), kwargs={}, in_thread=False, perform=None)


class _Watched:
    """Awaits a coroutine, with a point after each `asyncio.sleep`, which stands for a call to the
    outside. It has the attributes by which the SDK finds the timeouts in a chain of awaits."""

    def __init__(
        self, work: Coroutine[Any, Any, Any], after_sleep: Callable[[Place], Awaitable[None]]
    ) -> None:
        self.cr_await = work
        self._turns: Any = self._drive(work, after_sleep)
        self.send, self.throw = self._turns.send, self._turns.throw
        self.close = self._turns.close

    @property
    def cr_frame(self) -> FrameType | None:
        frame: FrameType | None = self._turns.gi_frame
        return frame

    @property
    def cr_running(self) -> bool:
        return bool(self._turns.gi_running)

    def __await__(self) -> Any:
        return self

    def __next__(self) -> Any:
        return self.send(None)

    @staticmethod
    def _drive(
        work: Coroutine[Any, Any, Any], after_sleep: Callable[[Place], Awaitable[None]]
    ) -> Generator[Any, Any, Any]:
        turn: Callable[[], Any] = partial(work.send, None)
        while True:
            try:
                waits_for = turn()
            except StopIteration as end:
                return end.value
            try:
                asleep = sleeping_place(work)
                yield waits_for
                if asleep is not None:
                    yield from after_sleep(asleep).__await__()
                turn = partial(work.send, None)
            except GeneratorExit:
                lives.abandon(work)
                raise
            except BaseException as error:
                turn = partial(work.throw, error)


def expose_requests(
    client: Client, reach: Reach, *, of_worker: bool, refusals: list[Exception] | None = None
) -> None:
    """Put points around the requests that the user's code makes through a client. `refusals` gets
    the errors of signals and decisions that were refused after a fault had delayed them."""
    caller = client._core.caller
    send = caller.call

    async def call(method: Any, request: Any, deadline: Deadline, **options: Any) -> Any:
        name = method.path.rpartition(".")[2].replace("/", ".")
        place = None if name in _INTERNAL else current_place()
        if place is None and name not in _BATCHED:
            return await send(method, request, deadline, **options)
        forms = OUTAGE + REORDER + (CRASH + FREEZE if of_worker else DEPLOY)
        if of_worker or not options.get("reads"):
            # The other calls of a batch have deadlines of their own, which must not expire.
            forms += DELAY if name in _BATCHED else DELAY + LONG_DELAY
        is_answer = not of_worker and any(one in name for one in _ANSWERS)
        forms += (PAST_TIMEOUT,) if is_answer else ()
        began_s = clock.now_s()
        await reach(Moment(f"before {name}", f"before the request {name}", forms, place))
        held_s = clock.now_s() - began_s
        deadline._at_s += held_s  # as if the call had been made only now
        try:
            reply = await send(method, request, deadline, **options)
        except FailedPreconditionError as error:
            if is_answer and held_s >= 1 and refusals is not None:
                refusals.append(error)
            raise
        if of_worker:
            await reach(Moment(f"after {name}", f"after the request {name}", _IN_STEP, place))
        return reply

    caller.call = call  # type: ignore[method-assign]
