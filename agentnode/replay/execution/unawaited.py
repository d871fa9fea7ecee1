"""Durable calls that an async handler has made without awaiting them."""

from __future__ import annotations

import inspect
from collections.abc import Callable, Coroutine, Generator
from typing import Any, NoReturn

from agentnode.errors import PermanentError
from agentnode.replay.execution.scope import Scope
from agentnode.replay.journal.call import Call


class ThreadCalls(dict[Coroutine[Any, Any, Any], Scope | None]):
    """The calls that threads have made, each with its enclosing step. Threads only add to it.

    Agent frameworks run a plain `def` tool in a thread, where `ctx.once(...)` only returns a
    coroutine. The tool would report success without having acted."""

    def forgotten(self, inside: Call | None) -> PermanentError | None:
        """Return an error if a call inside this step or effect, which has ended, has not started.
        None stands for the whole handler."""
        error = None
        for call, scope in self.copy().items():
            if inspect.getcoroutinestate(call) != inspect.CORO_CREATED:
                del self[call]
            elif inside is None or (scope is not None and scope.call is inside):
                del self[call]
                call.close()  # or Python warns as well
                name = f"ctx.{getattr(call, '__name__', 'step').lstrip('_')}"
                error = PermanentError(
                    f"{name} was called in a thread and never awaited, so it did not run: declare"
                    f" the calling function with `async def`, and use `await {name}(...)`"
                )
        return error


class ApprovalCoroutine(Coroutine[Any, Any, Any], Generator[Any, Any, Any]):
    """The coroutine of `ctx.approve`. A native one is truthy, so a handler without `await` would
    continue as if it had been approved. This one calls `report` if it is discarded or used as a
    value."""

    def __init__(
        self, call: Coroutine[Any, Any, Any], report: Callable[[PermanentError], None]
    ) -> None:
        self._call, self._report = call, report

    def __await__(self) -> Generator[Any, Any, Any]:
        return self  # replay follows `cr_await`, which a native coroutine's iterator lacks

    def __getattr__(self, name: str) -> Any:
        if name.startswith("cr_") or name in ("__name__", "__qualname__"):
            return getattr(self._call, name)
        raise AttributeError(f"a coroutine has no attribute {name!r}: use `await ctx.approve`")

    def send(self, value: Any) -> Any:
        return self._call.send(value)

    def throw(self, *error: Any) -> Any:
        return self._call.throw(*error)

    def close(self) -> None:
        self._call.close()

    def __bool__(self) -> bool:
        if self._is_unstarted():
            self.refuse()
        return True

    def __format__(self, spec: str) -> str:
        if self._is_unstarted():
            self.refuse()
        return repr(self)

    def __del__(self) -> None:
        if self._is_unstarted():
            self._report(_not_approved())

    def refuse(self) -> NoReturn:
        """Fail, because the handler has mistaken this coroutine for the approved content."""
        self._report(_not_approved())
        raise _not_approved()

    def _is_unstarted(self) -> bool:
        return inspect.getcoroutinestate(self._call) == inspect.CORO_CREATED


def _not_approved() -> PermanentError:
    return PermanentError(
        "ctx.approve was never awaited, so nothing was approved: use `await ctx.approve`"
    )
