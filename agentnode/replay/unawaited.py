"""Steps and effects of an async handler that one of its threads has called without awaiting them.

Agent frameworks run a plain `def` tool in a thread, where `ctx.once(...)` only returns a coroutine.
The tool would report success without having acted."""

from __future__ import annotations

import inspect
from collections.abc import Coroutine
from typing import Any

from agentnode.errors import PermanentError
from agentnode.replay.calls import Call
from agentnode.replay.scope import Scope


class ThreadCalls(dict[Coroutine[Any, Any, Any], Scope | None]):
    """The calls that threads have made, each with its enclosing step. Threads only add to it."""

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
