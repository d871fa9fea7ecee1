"""Deep Agents' file and shell operations as steps. This imports nothing from that package."""

from __future__ import annotations

import asyncio
import copy
import typing
from collections.abc import Callable
from concurrent.futures import Future
from functools import cache
from typing import Any, Final, TypeVar

from pydantic import ConfigDict, TypeAdapter

from agentnode.handler.adapters import moved, open_workspaces
from coord.integrations.agent_steps import async_context
from coord.integrations.langgraph.local_shell import check_guardable, guarded
from coord.integrations.langgraph.nodes import key_in_node

_Backend = TypeVar("_Backend")

_OPERATIONS: Final = (
    *("ls", "read", "grep", "glob", "download_files"),
    *("write", "edit", "delete", "upload_files", "execute"),
)
_BYTES: Final = ConfigDict(ser_json_bytes="base64", val_json_bytes="base64")


def durable_backend(backend: _Backend) -> _Backend:
    """Return a copy of a Deep Agents backend whose file operations and commands are steps.

    Use it for a backend on the root of `ctx.workspace`, in a graph that `run_graph` runs. The files
    then match the graph's checkpoint after any crash. Outside a task, the copy works as usual.
    """
    if isinstance(backend, type) or not hasattr(backend, "adownload_files"):
        raise TypeError(
            "durable_backend takes a backend of Deep Agents, such as"
            f" FilesystemBackend(root_dir=root), not {backend!r:.80}"
        )
    if hasattr(backend, "routes"):
        raise TypeError(
            "a CompositeBackend may have routes that are not on the workspace: apply"
            " durable_backend to each of its backends that is"
        )
    check_guardable(backend)
    durable = copy.copy(backend)  # Deep Agents chooses tools and permission checks by the class
    kind: type = type(backend)
    for name in _OPERATIONS:
        method = getattr(backend, f"a{name}", None)
        if method is not None and not isinstance(method, _Operation):
            setattr(durable, f"a{name}", _Operation(name, method, _results_of(kind, name)))
    return durable


class _Operation:
    """An async method of a backend. It also keeps the backend, which may hold a random ID, out of
    the data that identifies a step."""

    def __init__(self, name: str, method: Callable[..., Any], results: Any) -> None:
        self._name, self._method, self._results = name, method, results

    async def __call__(self, *args: Any, **options: Any) -> Any:
        if (ctx := async_context("durable_backend")) is None:
            return await self._method(*args, **options)
        if self._name == "execute" and args and (blocks := open_workspaces()):
            # The model may repeat a path from an output that an earlier worker has checkpointed.
            args = moved(args[0], [one.root for one in blocks]), *args[1:]

        async def step(*args: Any, **options: Any) -> Any:
            return await self._perform(args, options)

        step.__name__ = step.__qualname__ = self._name
        key = key_in_node(ctx, self._name, [args, sorted(options.items())])
        return self._results.validate_python(await ctx.step(step, *args, key=key, **options))[0]

    async def _perform(self, args: Any, options: Any) -> Any:
        ctx, cancelled = async_context("durable_backend"), Future[None]()
        assert ctx is not None
        method = guarded(ctx, self._method, cancelled) if self._name == "execute" else self._method
        running = asyncio.ensure_future(method(*args, **options))
        try:
            await asyncio.wait({running})
        except asyncio.CancelledError:  # its thread would still be using the files after the step
            cancelled.set_result(None)
            await asyncio.gather(running, return_exceptions=True)
            raise
        if method is not self._method:
            ctx.check_cancelled()  # the library returns any exception as the command's output
        return self._results.dump_python((running.result(),), mode="json", warnings=False)


@cache
def _results_of(backend: Any, name: str) -> Any:
    """Return the adapter for an operation's result, in a tuple so that it accepts `_BYTES`."""
    protocol = next(one for one in reversed(backend.__mro__) if f"a{name}" in vars(one))
    result = typing.get_type_hints(getattr(protocol, f"a{name}"))["return"]
    return TypeAdapter(tuple[result], config=_BYTES)  # type: ignore[valid-type]
