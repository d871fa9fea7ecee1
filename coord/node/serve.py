"""`coord serve`: one node in this process."""

from __future__ import annotations

import asyncio
import sys
from collections.abc import Callable
from contextlib import redirect_stderr

from coord.common.escapes import escape_text
from coord.common.processes.file_limit import allow_many_files
from coord.node.config import ServerConfig
from coord.node.node import CannotStartError, Hardware, Node
from coord.node.runtime.logs import nonblocking_stderr

EXIT_CANNOT_START = 1
_LAST_CALLS_S = 1.0
# The log's thread needs the GIL several times per commit, and gRPC's thread once per message. By
# default, a busy event loop makes them wait 5 ms each time.
_SWITCH_INTERVAL_S = 0.0005


def run(
    config: ServerConfig,
    machine: Hardware | None = None,
    loop_factory: Callable[[], asyncio.AbstractEventLoop] | None = None,
) -> int:
    """Serve until told to stop. Return the exit code: 0 stopped, 1 cannot start, 70 stopped
    itself."""
    allow_many_files()
    previous_interval_s = sys.getswitchinterval()
    sys.setswitchinterval(_SWITCH_INTERVAL_S)
    stderr = nonblocking_stderr()
    try:
        with (
            redirect_stderr(stderr),  # warnings and gRPC's tracebacks bypass the loggers
            asyncio.Runner(loop_factory=loop_factory or _loop_factory()) as runner,
        ):
            return runner.run(_run(config, machine))
    except CannotStartError as error:
        stderr.write(f"coord: node {config.node_id} cannot start: {escape_text(str(error))}\n")
        return EXIT_CANNOT_START
    finally:
        sys.setswitchinterval(previous_interval_s)


async def _run(config: ServerConfig, machine: Hardware | None) -> int:
    code = await Node(config, machine).run()
    await _let_calls_end()
    return code


async def _let_calls_end() -> None:
    """Wait a moment for the tasks of cancelled calls, which outlive the server. gRPC prints a
    traceback for each one that the end of the event loop cancels."""
    if others := asyncio.all_tasks() - {asyncio.current_task()}:
        await asyncio.wait(others, timeout=_LAST_CALLS_S)


def _loop_factory() -> type[asyncio.AbstractEventLoop] | None:
    try:
        import uvloop
    except ImportError:
        return None
    return uvloop.Loop
