"""Checks pinned runs with their release's own code, which needs another process
(`agentnode.offline.release_main`)."""

from __future__ import annotations

import asyncio
import os
import signal
import sys
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path
from subprocess import PIPE
from typing import Final

from pydantic import BaseModel

from agentnode.base import identity
from agentnode.base.exit_status import how_it_ended
from agentnode.offline.keeping import Plan
from agentnode.offline.preview import Verdict
from agentnode.releases.archive import UnusableError
from agentnode.releases.process import START_TIMEOUT_S
from agentnode.releases.unpacking import ERROR
from agentnode.runners.process_client import MAX_LINE_BYTES
from agentnode.workspace.disk import temporary_directory

REQUEST: Final = "check.json"
FINISHED: Final = b"\n"  # follows the last finding
_COMMAND: Final = (sys.executable, "-P", "-m", "agentnode.offline.release_main")


class Request(BaseModel):
    endpoints: list[str]
    release: str
    task_ids: set[str]
    queues: Sequence[str]
    timeout_s: float
    keep: bool


class Finding(BaseModel):
    """The result for one run. See `Report` for the last three fields."""

    task_id: str
    verdict: Verdict
    cause: str
    is_dead: bool
    plan: Plan | None
    excluded: str


async def check_in_release(
    unpack: Callable[[Path], None], request: Request, on_finding: Callable[[Finding], None]
) -> None:
    """Report each run that still exists. Raises UnusableError if the release cannot be imported, or
    its process fails."""
    directory = temporary_directory()
    try:
        with ThreadPoolExecutor(1) as pool:  # it ends before the folder is removed
            await asyncio.wrap_future(pool.submit(unpack, directory.path))
        (directory.path / REQUEST).write_text(request.model_dump_json(), "utf-8")
        await _run(directory.path, START_TIMEOUT_S + request.timeout_s, on_finding)
    finally:
        directory.remove(now=True)


async def _run(folder: Path, max_silence_s: float, on_finding: Callable[[Finding], None]) -> None:
    process = await asyncio.create_subprocess_exec(
        *_COMMAND, folder, start_new_session=True, stdin=PIPE, stdout=PIPE, limit=MAX_LINE_BYTES
    )
    assert process.stdout is not None
    try:
        identity.hand_over(process)
        async with asyncio.timeout(max_silence_s) as timeout:
            while (line := await process.stdout.readline()) != FINISHED:
                if not line.endswith(b"\n"):
                    with suppress(OSError):
                        raise UnusableError((folder / ERROR).read_text("utf-8"))
                    raise UnusableError(f"its process {how_it_ended(await process.wait())}")
                on_finding(Finding.model_validate_json(line))
                timeout.reschedule(asyncio.get_running_loop().time() + max_silence_s)
    except TimeoutError:
        raise UnusableError(f"its process was silent for {max_silence_s:.0f} s") from None
    finally:
        with suppress(ProcessLookupError, PermissionError):
            os.killpg(process.pid, signal.SIGKILL)  # with whatever the application has started
        await process.wait()
