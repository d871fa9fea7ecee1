"""Executes a program once, without the SDK, and feeds it a script of outcomes.

The functions of steps and effects run too, so whatever they do to the program's objects happens.
Only the services' answers come from the script."""

from __future__ import annotations

import asyncio
import contextlib
from collections import deque
from collections.abc import Callable, Sequence
from contextvars import ContextVar
from typing import Any, NamedTuple

from tests.edit_search.oracle.context import Blocking, Invoke, ProgramContext, resolve
from tests.edit_search.oracle.ledger import Call, Execution, Outcome
from tests.edit_search.oracle.library import is_plain, load

_LOOP_ITERATIONS = 20  # enough for an outcome to pass through all levels of branches
_answer: ContextVar[Outcome] = ContextVar("answer")


class Line(NamedTuple):
    """One line of a script. `is_answer` means that a service gave the outcome to a function."""

    call: Call
    outcome: Outcome
    is_answer: bool = False

    @property
    def is_cancellation(self) -> bool:
        return isinstance(self.outcome.error, asyncio.CancelledError)


class _NoOutcome(BaseException):
    """Stops plain code at a call that is not next in the script."""


class Reference(ProgramContext):
    """It is the `ctx`, the `world` and the `agent` of the program."""

    def __init__(self, script: Sequence[Line], patches: dict[str, bool]) -> None:
        super().__init__()
        self.delivered: list[Line] = []
        self.ending: Outcome | None = None  # None if the program is left waiting
        self._script, self._patches = deque(script), patches
        self._waiting: dict[Call, asyncio.Future[Line]] = {}
        self._timeouts: dict[Call, asyncio.Timeout] = {}
        self._is_plain = False

    async def run(self, execution: Execution) -> None:
        """Run the code that an execution ran, with its settings and arguments."""
        self._is_plain = is_plain(execution.release.source)
        module = load(execution.release, self, agent=self, Retry=lambda *_, **__: None)
        function = getattr(module, execution.function)
        others = asyncio.all_tasks()
        main = asyncio.create_task(self._main(function, execution.arguments))
        await _settle()
        while self._script and not main.done():
            self._deliver(self._script.popleft())
            await _settle()
        self.has_ended = True
        await _cancel(asyncio.all_tasks() - others)

    async def _main(self, function: Callable[..., Any], arguments: tuple[Any, ...]) -> None:
        try:
            ctx = Blocking(self) if self._is_plain else self
            ending = Outcome(await resolve(function(ctx, *arguments)))
        except Exception as error:
            ending = Outcome(error=error)
        except _NoOutcome:
            return
        if not self.has_ended:
            self.ending, self.has_ended = ending, True

    def _deliver(self, line: Line) -> None:
        if line.call in self._timeouts:
            with contextlib.suppress(RuntimeError):  # the program has left the block
                self._timeouts[line.call].reschedule(0)
        elif line.call in self._waiting:
            self._waiting.pop(line.call).set_result(line)

    async def _turn(self, call: Call) -> Line:
        """Wait for a call's line. A cancellation also takes effect when the script says so."""
        if self.has_ended:
            raise _NoOutcome if self._is_plain else asyncio.CancelledError
        if self._is_plain:
            if not self._script or self._script[0].call != call:
                self.has_ended = True
                raise _NoOutcome
            return self._script.popleft()
        turn = self._waiting[call] = asyncio.get_running_loop().create_future()
        try:
            line = await asyncio.shield(turn)
            if line.is_cancellation:  # but the program has not cancelled it
                await asyncio.get_running_loop().create_future()
        except asyncio.CancelledError:
            is_scripted = any(one.call == call and one.is_cancellation for one in self._script)
            while is_scripted and not (turn.done() or self.has_ended):
                with contextlib.suppress(asyncio.CancelledError):
                    await asyncio.shield(turn)
            raise
        return line

    # ---- ctx

    async def perform(self, call: Call, invoke: Invoke, function: Any) -> Any:
        if call.method == "patched":
            return self._patches.get(call.name)
        line = await self._turn(call)
        self.delivered.append(line)
        if not line.is_answer:
            return line.outcome.unwrap()
        _answer.set(line.outcome)
        return await resolve(function())

    def retrying(self, retry: object) -> Any:
        return contextlib.nullcontext()

    def timeout(self, name: str, seconds: float) -> asyncio.Timeout:
        timeout = self._timeouts[self.count("timeout", name)] = asyncio.timeout(None)
        return timeout

    def semaphore(self, permits: int) -> asyncio.Semaphore:
        return asyncio.Semaphore(permits)

    async def pause(self, name: str, seconds: float) -> None:
        await self._turn(self.count("pause", name))

    # ---- world and agent

    async def answer(self, *_: object, **__: object) -> Any:
        return _answer.get().unwrap()

    act = nest = answer

    def task(self) -> Callable[[Any], Any]:
        return lambda function: function


async def _settle() -> None:
    for _ in range(_LOOP_ITERATIONS):
        await asyncio.sleep(0)


async def _cancel(tasks: set[asyncio.Task[Any]]) -> None:
    for task in tasks:
        task.cancel()
    await asyncio.gather(*tasks, return_exceptions=True)
