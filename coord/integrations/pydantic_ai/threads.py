"""Makes locks and workspaces wait for plain `def` tools and for file operations.

Pydantic AI runs these in anyio's threads, which a worker does not see. Its public alternative, an
executor, would break the tools that use `anyio.from_thread`."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Any

from pydantic_ai import _utils

from agentnode.handler.adapters import tracked_call


def track_threads() -> None:
    """Wrap the function that starts those threads. Calls outside a task pass through."""
    vars(_utils)["run_sync"] = partial(_run_sync, vars(_utils)["run_sync"])


async def _run_sync(original: Any, function: Callable[..., Any], *args: Any, **options: Any) -> Any:
    with tracked_call(partial(function, *args)) as call:
        return await original(call, **options)
