"""The progress bar of a workflow."""

from __future__ import annotations

import asyncio
import sys
from collections.abc import AsyncGenerator, AsyncIterator
from contextlib import aclosing, asynccontextmanager, suppress

from coord.client import CoordError, NodeState, Workflow
from coord.common.terminal.progress import progress_bar

_UNFINISHED = (NodeState.BLOCKED, NodeState.OPEN)


@asynccontextmanager
async def progress_shown(text: str, changes: AsyncGenerator[Workflow]) -> AsyncIterator[None]:
    """Show the progress of a workflow while the block runs, if there is a text for it and
    standard error is a terminal."""
    if not text or not sys.stderr.isatty():
        yield
        return
    showing = asyncio.create_task(_show(text, changes))
    try:
        yield
    finally:
        showing.cancel()
        with suppress(asyncio.CancelledError, CoordError):  # whoever waits gets the error, too
            await showing


async def _show(text: str, changes: AsyncGenerator[Workflow]) -> None:
    with progress_bar(text, None) as show:
        async with aclosing(changes):
            async for workflow in changes:
                done, total = steps_of(workflow)
                show(done, f"{text}: {total - done} left", total)


def steps_of(workflow: Workflow) -> tuple[int, int]:
    """Return how many steps have ended, and how many there are as far as that is known. Each item
    of a map is one, and so is each other node."""
    done = total = 0
    for node in workflow.nodes:
        total += node.total or 1
        ended = node.done + node.failed + node.cancelled
        done += ended if node.total else node.state not in _UNFINISHED
    return done, total
