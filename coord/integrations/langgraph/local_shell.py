"""The commands of Deep Agents' `LocalShellBackend`, under the guard of `ctx.exec`.

The library has no hook for starting a process. So a copy of the function that does it gets other
globals, and still validates the arguments and formats the result itself. That is `_execute`, which
calls `Popen` and `_communicate`."""

from __future__ import annotations

import asyncio
import io
import math
import subprocess
import sys
from collections.abc import Callable
from concurrent.futures import Future
from functools import partial
from types import FunctionType, MethodType, SimpleNamespace
from typing import Any

from agentnode import AsyncTaskContext
from agentnode.handler.adapters import masked_output, start_command
from coord.common.advice import command_line
from coord.integrations.frameworks import FrameworkError


def check_guardable(backend: Any) -> None:
    """Raise FrameworkError for a local shell from before the library had `_execute`."""
    if _is_from(getattr(backend, "execute", None), "local_shell") and not hasattr(
        backend, "_execute"
    ):
        install = command_line("pip install", "deepagents>=0.7.61")
        raise FrameworkError(
            f"durable_backend cannot end the commands of this version of Deep Agents: {install}"
        )


def guarded(ctx: AsyncTaskContext, method: Any, cancelled: Future[None]) -> Any:
    """Return a replacement for `aexecute`, or the same method if the backend has its own way to
    execute. The command is killed once `cancelled` is done."""
    if not _is_from(method, "protocol", "local_shell"):
        return method
    backend = method.__self__
    own: Any = getattr(backend, "_execute", None)
    if not (_is_from(backend.execute, "local_shell") and _is_from(own, "local_shell")):
        return method
    run, names = partial(_run, ctx, cancelled), dict(own.__globals__)
    names["subprocess"] = module = SimpleNamespace(**vars(subprocess))
    module.Popen = lambda line, **options: SimpleNamespace(args=line, options=options, pid=None)
    names["_communicate"] = partial(_communicate, run, names.get("_CommandTimeout"))
    execute = FunctionType(own.__code__, names, None, own.__defaults__, own.__closure__)
    execute.__kwdefaults__ = own.__kwdefaults__
    return partial(asyncio.to_thread, execute, backend, timeout=None)


def _is_from(method: Any, *modules: str) -> bool:
    """Unlike `__module__`, the globals of a function are not copied by `functools.wraps`."""
    names = getattr(method, "__globals__", {}) if type(method) is MethodType else {}
    return names.get("__name__") in [f"deepagents.backends.{one}" for one in modules]


def _communicate(
    run: Callable[..., Any], timeout_error: Any, process: Any, timeout: float, *_: Any, **__: Any
) -> tuple[str, str]:
    try:
        done = run(process.args, timeout=timeout, **process.options)
    except subprocess.TimeoutExpired as late:
        raise timeout_error(process.args, timeout, output=late.output, stderr=late.stderr) from None
    process.returncode = done.returncode
    return done.stdout, done.stderr


def _run(ctx: AsyncTaskContext, cancelled: Future[None], line: str, **options: Any) -> Any:
    given = {"cwd": options["cwd"], "env": options["env"], "timeout_s": options["timeout"]}
    command = start_command(ctx, line, max_bytes=sys.maxsize, linger_s=math.inf, **given)
    cancelled.add_done_callback(lambda _: command.interrupt())
    command.wait()
    errors = "replace" if command.timed_out else options.get("errors")  # it may split a character
    encoding = io.text_encoding(options.get("encoding"))
    streams = (io.BytesIO(bytes(one)) for one in (command.stdout, command.stderr))
    texts = (io.TextIOWrapper(one, encoding, errors).read() for one in streams)
    stdout, stderr = (masked_output(ctx, one) for one in texts)
    if command.timed_out:
        raise subprocess.TimeoutExpired(line, options["timeout"], stdout, stderr)
    return subprocess.CompletedProcess(line, command.returncode, stdout, stderr)
