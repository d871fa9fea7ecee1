"""A workspace of Pydantic AI on the directory of `ctx.workspace`."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from functools import cache, partial, wraps
from pathlib import Path
from types import SimpleNamespace
from typing import Any, Final

from pydantic_ai import workspaces
from pydantic_ai.capabilities import AbstractCapability
from pydantic_ai.workspaces import (
    CommandResult,
    LocalWorkspaceBackend,
    ReadOnlyWorkspace,
    Workspace,
    WorkspaceRef,
)

from agentnode import PermanentError, current_context
from agentnode.handler.adapters import masked_output, moved, open_workspaces, start_command
from coord.integrations.frameworks import FrameworkError, requires

_PROVIDER: Final = "coord"


@cache
def _shell() -> Any:
    """Return the library's workspace package, whose private parts only commands need. Raises
    FrameworkError if they have changed."""
    with requires("pydantic-ai", {"pydantic-ai-slim": "2.85.0"}, "CoordWorkspace"):
        return workspaces


with suppress(FrameworkError):
    _shell()  # reads files, which an event loop should not do later


@dataclass(kw_only=True)
class CoordWorkspace(AbstractCapability[Any]):
    """Gives an agent the directory of the innermost `ctx.workspace` block around its run, as the
    `workspace` of its `RunContext`. Use it together with `CoordDurability`.

    Commands run on the worker, without isolation. They get `PATH`, `HOME`, the locale and `env`.
    With `read_only`, the agent can neither change files nor run commands.
    """

    env: Mapping[str, str] | None = field(default=None, repr=False)
    read_only: bool = False

    def __post_init__(self) -> None:
        if not self.read_only:
            _shell()

    def get_workspace(self, ctx: Any, *, ref: WorkspaceRef | None) -> Any:
        """Return the backend for a run. `ref` is that of its message history, if there is one."""
        if ref is not None and ref.provider != _PROVIDER:
            return None
        if not (blocks := open_workspaces()):
            raise PermanentError(
                "CoordWorkspace has no directory: run the agent in a task, inside"
                " `async with ctx.workspace():`"
            )
        for block in blocks:
            if ref is None or ref == _ref_of(block.name):
                backend = _Backend(block.root, block.name, self.env, ref)
                return ReadOnlyWorkspace(Workspace(backend)) if self.read_only else backend
        raise PermanentError(
            f"the agent's messages refer to {ref!r}, which is not open: open it"
            " with ctx.workspace, or pass workspace='new' to the run to use the open one"
        )


def _ref_of(name: str) -> WorkspaceRef:
    """A reference has the workspace's name, because its path can change."""
    return WorkspaceRef(provider=_PROVIDER, id=f"workspaces/{name}")


def _operation(method: Callable[..., Any]) -> Callable[..., Any]:
    """Return a method that also accepts the paths of earlier runs, which the model may repeat from
    their messages."""

    @wraps(method)
    async def call(self: _Backend, *args: Any, **options: Any) -> Any:
        self._attached = _ref_of(self._name)
        options = {name: self.current(one) for name, one in options.items()}
        return await method(self, *map(self.current, args), **options)

    return call


def _as_process(done: Any) -> Any:
    """Return a finished command in the form of an anyio process."""

    async def stream(output: Any) -> AsyncIterator[bytes]:
        yield bytes(output)

    pipes, code = {"stdout": stream(done.stdout), "stderr": stream(done.stderr)}, done.returncode
    return SimpleNamespace(returncode=code, wait=partial(asyncio.sleep, 0, code), **pipes)


class _Backend(LocalWorkspaceBackend):
    """The protocol requires that a backend without a `ref` gets it from its first operation."""

    def __init__(
        self,
        root: Path,
        name: str,
        env: Mapping[str, str] | None = None,
        ref: WorkspaceRef | None = None,
    ) -> None:
        super().__init__(root, env=env)
        self._roots = [root, *(one.root for one in open_workspaces())]
        self._name, self._attached = name, ref

    @property
    def ref(self) -> WorkspaceRef | None:
        return self._attached

    def current(self, value: Any) -> Any:
        """Return a path or a command with this execution's directory in it."""
        if isinstance(value, list | tuple):
            return [self.current(one) for one in value]
        return moved(value, self._roots) if isinstance(value, str) else value

    async def _run(self, command: Any, **options: Any) -> CommandResult:
        """Run a command under the guard of `ctx.exec`, with the library's checks and results."""
        if (ctx := current_context()) is None or ctx.is_cancelled:  # a tool may still clean up
            return await super()._run(command, **options)
        host = _shell()._host
        limits = {
            "fatal_bytes": host._MAX_CAPTURE_BYTES,
            "max_bytes": host._MAX_CAPTURE_BYTES + 1,  # so that the library sees the excess
            "linger_s": host._OUTPUT_DRAIN_GRACE,
        }
        _shell().protocol.validate_timeout(timeout_s := options["timeout"])
        host._check_command_form(command, shell=options["shell"])
        cwd, env = await self._start_dir(options["cwd"]), {**self._env, **(options["env"] or {})}
        try:
            done = start_command(ctx, command, cwd=cwd, env=env, timeout_s=timeout_s, **limits)
            await done.finished()
        except (FileNotFoundError, PermissionError) as error:
            if (result := await self._program_error_result(command, error)) is None:
                raise
            return result
        output = bytearray(), bytearray()
        code = await self._wait_and_collect_output(_as_process(done), *output, None)
        if done.timed_out:
            host._raise_command_timeout(
                timeout_s, *output, error=TimeoutError(), denial=None, child_denial=None
            )
        await self.working_dir()  # raises if the command has deleted it
        stdout, stderr = (masked_output(ctx, one.decode(errors="replace")) for one in output)
        return CommandResult(exit_code=code, stdout=stdout, stderr=stderr)

    working_dir = _operation(LocalWorkspaceBackend.working_dir)
    run = _operation(LocalWorkspaceBackend.run)
    read_bytes = _operation(LocalWorkspaceBackend.read_bytes)
    write_bytes = _operation(LocalWorkspaceBackend.write_bytes)
    stat = _operation(LocalWorkspaceBackend.stat)
    list_dir = _operation(LocalWorkspaceBackend.list_dir)
    make_dir = _operation(LocalWorkspaceBackend.make_dir)
    remove = _operation(LocalWorkspaceBackend.remove)
    move = _operation(LocalWorkspaceBackend.move)
    copy = _operation(LocalWorkspaceBackend.copy)
    exists = _operation(LocalWorkspaceBackend.exists)
    realpath = _operation(LocalWorkspaceBackend.realpath)
