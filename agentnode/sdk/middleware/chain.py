"""All middleware around one operation. It observes the outcome, and cannot replace it."""

from __future__ import annotations

import asyncio
import inspect
from collections.abc import Callable, Coroutine, Sequence
from dataclasses import replace
from itertools import count
from typing import Any, Final, TypeVar

from agentnode.base.logs import get_logger
from agentnode.base.outcome import describe, members_of
from agentnode.replay.calls.threads import OnLoop
from agentnode.replay.journal.call import name_of
from agentnode.sdk.middleware.layers import AsyncLayer, PlainLayer
from agentnode.sdk.middleware.operation import Middleware, Operation, WatchedOperation

Seen = dict[tuple[int, int], tuple[int, BaseException]]
"""When each middleware last saw each error of an attempt, by the identities of both."""

_MAX_CAUSES: Final = 8
_ticks: Final = count(1)
_T = TypeVar("_T")


class Interrupted(BaseException):
    """Raised at `yield` if the operation has neither succeeded nor failed."""


def blocking(work: Coroutine[Any, Any, _T]) -> _T:
    """Return the result of a coroutine that never waits for the event loop."""
    try:
        work.send(None)
    except StopIteration as end:
        result: _T = end.value
        return result
    raise AssertionError("the coroutine waits")


class Chain:
    """Call `exit` after `enter`, even if that has raised. Both are `blocking` for steps and
    effects, and in threads, which pass `on_loop`."""

    def __init__(
        self,
        middleware: Sequence[Middleware],
        operation: Operation,
        seen: Seen,
        on_loop: OnLoop | None = None,
        *,
        on_baggage: Callable[[], None] | None = None,
    ) -> None:
        self._on_baggage = on_baggage
        self._middleware, self._operation, self._on_loop = middleware, operation, on_loop
        self._seen, self._began = seen, next(_ticks)
        self._is_call = operation.kind in ("step", "effect")
        self._replays = False
        self._entered: list[tuple[Middleware, Operation, PlainLayer | AsyncLayer]] = []

    async def enter(self) -> None:
        """Run each middleware up to its `yield`."""
        for middleware in self._middleware:
            if self._on_baggage is None:
                operation = replace(self._operation)
            else:
                operation = WatchedOperation.copy_of(self._operation, self._on_baggage)
            generator: Any = middleware(operation)
            is_async = inspect.isasyncgen(generator)
            if is_async and self._is_call:
                continue  # awaiting would change the order in which concurrent calls replay
            layer = AsyncLayer(generator, self._on_loop) if is_async else PlainLayer(generator)
            if await layer.enter():
                self._entered.append((middleware, operation, layer))
            self._operation.baggage = object.__getattribute__(operation, "baggage")  # no use
        self._replays = self._is_call and self._operation.replay

    async def exit(self, error: BaseException | None) -> BaseException | None:
        """Run each middleware to its end, in reverse order. If the operation has succeeded, return
        the first exception of a middleware. All others are logged."""
        failure = cancellation = None
        while self._entered:
            middleware, operation, layer = self._entered.pop()
            if isinstance(error, Exception):
                is_new = self._is_new(middleware, error)
                operation.new_error = is_new and (error is failure or not self._replays)
                for one in error, *members_of(error):
                    self._seen[id(middleware), id(one)] = next(_ticks), one
            raised = await _exit(layer, error)
            if isinstance(raised, asyncio.CancelledError) and isinstance(layer, AsyncLayer):
                cancellation = raised
            elif raised is not None and error is None:
                error = failure = raised
            elif raised is not None:
                log_failure(operation, raised, middleware=name_of(middleware))
        if cancellation is not None:
            raise cancellation
        return failure

    def _is_new(self, middleware: Middleware, error: BaseException, depth: int = 0) -> bool:
        seen = self._seen.get((id(middleware), id(error)))
        if seen is not None and seen[0] > self._began:
            return False
        causes = error.exceptions if isinstance(error, BaseExceptionGroup) else [error.__cause__]
        return depth == _MAX_CAUSES or any(
            one is None or self._is_new(middleware, one, depth + 1) for one in causes
        )


async def _exit(
    layer: PlainLayer | AsyncLayer, error: BaseException | None
) -> BaseException | None:
    """Return the middleware's own exception, if it raises one. The attributes of `error` are
    restored, because the journal records them and error trackers add their own."""
    traceback, attributes = (None, {}) if error is None else (error.__traceback__, {**vars(error)})
    try:
        await layer.exit(error)
    except BaseException as raised:
        is_stop = isinstance(error, StopIteration | StopAsyncIteration)
        if is_stop and type(raised) is RuntimeError and raised.__cause__ is error:
            return None  # Python converts these when they leave a generator
        given = set() if error is None else set(map(id, members_of(error)))
        return None if given.issuperset(map(id, members_of(raised))) else raised
    finally:
        if error is not None:
            error.with_traceback(traceback)
            vars(error).clear()
            vars(error).update(attributes)
    return None


def log_failure(operation: Operation, error: BaseException, **fields: str) -> None:
    """Log an exception of a middleware that cannot change the operation's outcome."""
    get_logger("agentnode.task").error(
        "middleware failed",
        **fields,
        operation=f"{operation.kind} {operation.name}",
        task_id=operation.task_id,
        error=describe(error),
    )
