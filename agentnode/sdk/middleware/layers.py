"""One middleware's generator around one operation.

Its code runs outside the handler: it has no task context, and its asyncio tasks and submits are not
the handler's. So nothing that it does can reach the journal."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, Coroutine, Generator, Iterator
from contextlib import ExitStack, contextmanager, suppress
from contextvars import Context, ContextVar, copy_context
from typing import Any, Final

from agentnode.handler.current import current_handler
from agentnode.handler.parenthood import current_parent
from agentnode.replay.calls.threads import OnLoop
from agentnode.replay.execution.branches import current_branches

Variables = dict[ContextVar[Any], Any]

_OUTSIDE: Final[Variables] = {current_handler: None, current_parent: None, current_branches: None}
_CLEANUP_S: Final = 5.0  # how long cleanup may continue after a cancellation
_SECOND_YIELD: Final = "yielded twice, but middleware cannot repeat an operation: use retry="


@contextmanager
def bound(variables: Variables) -> Iterator[None]:
    """Set context variables for the duration of a block."""
    tokens = [variable.set(value) for variable, value in variables.items()]
    try:
        yield
    finally:
        with suppress(ValueError):  # an abandoned coroutine is closed in another context
            for token in tokens:
                token.var.reset(token)


def set_since(before: Context) -> Variables:
    """Return the context variables that have changed since `before` was copied."""
    now = copy_context().items()
    return {one: value for one, value in now if one not in before or before[one] is not value}


class PlainLayer:
    """A generator, which runs in the operation's thread and context. The methods never wait."""

    def __init__(self, generator: Generator[None]) -> None:
        self._generator = generator

    async def enter(self) -> bool:
        """Run the code before `yield`. Return False if the middleware skips the operation."""
        with bound(_OUTSIDE):
            return next(self._generator, self) is not self

    async def exit(self, error: BaseException | None) -> None:
        """Run the code after `yield`, which raises `error` if there is one."""
        generator = self._generator
        with bound(_OUTSIDE):
            try:
                next(generator) if error is None else generator.throw(error)
            except BaseException as raised:
                # `bound` would fail on an error that is a frozen dataclass.
                if raised is error or isinstance(raised, StopIteration):
                    return
                raise
            generator.close()
            raise RuntimeError(f"the middleware {_SECOND_YIELD}")


class AsyncLayer:
    """An async generator. It has its own asyncio task, so that it can serve a handler in a thread,
    and so that cancelling the handler does not interrupt its cleanup. The context variables that it
    sets are copied to the operation."""

    def __init__(self, generator: AsyncGenerator[None], on_loop: OnLoop | None) -> None:
        self._generator, self._on_loop = generator, on_loop
        self._copied = ExitStack()
        self._error: BaseException | None = None
        self._ended = asyncio.Event()

    async def enter(self) -> bool:
        """See `PlainLayer.enter`."""
        variables = await self._call(self._start())
        self._copied.enter_context(bound(variables or {}))
        return variables is not None

    async def exit(self, error: BaseException | None) -> None:
        """See `PlainLayer.exit`."""
        self._copied.close()
        self._error = error
        await self._call(self._finish())

    async def _call(self, work: Coroutine[Any, Any, Any]) -> Any:
        return await work if self._on_loop is None else self._on_loop(work)

    async def _start(self) -> Variables | None:
        entered: asyncio.Future[Any] = asyncio.get_running_loop().create_future()
        with bound(_OUTSIDE):
            self._task = asyncio.create_task(self._run(entered))
        try:
            await asyncio.wait([entered, self._task], return_when=asyncio.FIRST_COMPLETED)
        except asyncio.CancelledError as cancellation:
            self._error = cancellation
            self._task.cancel()
            with suppress(Exception):
                await self._finish()
            raise
        if entered.done():
            return dict(entered.result())
        await self._finish()
        return None

    async def _finish(self) -> None:
        self._ended.set()
        try:
            await asyncio.wait([self._task])
        except asyncio.CancelledError:
            try:
                await asyncio.wait([self._task], timeout=_CLEANUP_S)
            finally:
                self._task.cancel()
            raise
        if (raised := self._task.result()) is not None:
            raise raised

    async def _run(self, entered: asyncio.Future[Variables]) -> BaseException | None:
        generator, before = self._generator, copy_context()
        try:
            await anext(generator)
            entered.set_result(set_since(before))
            try:
                await self._ended.wait()
                error = self._error
            except asyncio.CancelledError as cancellation:
                error = cancellation
            await (anext(generator) if error is None else generator.athrow(error))
            await generator.aclose()
        except StopAsyncIteration:
            return None
        except BaseException as raised:
            return raised
        return RuntimeError(f"the middleware {_SECOND_YIELD}")
