"""The commands of Deep Agents' `LocalShellBackend`, under the guard of `ctx.exec`.

The library has no hook for starting a process. So a copy of its `execute` function gets another
`subprocess.run`, and still validates the arguments and formats the result itself."""

from __future__ import annotations

import asyncio
import io
import math
import subprocess
import sys
from concurrent.futures import Future
from functools import partial
from types import FunctionType, MethodType, SimpleNamespace
from typing import Any

from agentnode import AsyncTaskContext
from agentnode.handler.adapters import start_command


def guarded(ctx: AsyncTaskContext, method: Any, cancelled: Future[None]) -> Any:
    """Return a replacement for `aexecute`, or the same method if the backend has its own way to
    execute. The command is killed once `cancelled` is done."""
    if not (_is_from(method, "protocol") and _is_from(method.__self__.execute, "local_shell")):
        return method
    own = method.__self__.execute
    module = SimpleNamespace(**vars(subprocess) | {"run": partial(_run, ctx, cancelled)})
    names = own.__globals__ | {"subprocess": module}
    execute = FunctionType(own.__code__, names, None, own.__defaults__, own.__closure__)
    execute.__kwdefaults__ = own.__kwdefaults__
    return partial(asyncio.to_thread, execute, own.__self__)


def _is_from(method: Any, module: str) -> bool:
    """Unlike `__module__`, the globals of a function are not copied by `functools.wraps`."""
    names = getattr(method, "__globals__", {}) if type(method) is MethodType else {}
    return names.get("__name__") == f"deepagents.backends.{module}"


def _run(ctx: AsyncTaskContext, cancelled: Future[None], line: str, **options: Any) -> Any:
    given = {"cwd": options["cwd"], "env": options["env"], "timeout_s": options["timeout"]}
    command = start_command(ctx, line, max_bytes=sys.maxsize, linger_s=math.inf, **given)
    cancelled.add_done_callback(lambda _: command.interrupt())
    command.wait()
    if command.timed_out:
        raise subprocess.TimeoutExpired(line, options["timeout"])
    codec = io.text_encoding(options.get("encoding")), options.get("errors")
    streams = (io.BytesIO(bytes(one)) for one in (command.stdout, command.stderr))
    texts = (io.TextIOWrapper(one, *codec).read() for one in streams)
    return subprocess.CompletedProcess(line, command.returncode, *texts)
