"""Undoes a command that fails or is interrupted while it acquires a task or detached locks.

Their sessions outlive the process, for an hour by default. The process cannot wait for the end of
an outage, so it tries for a few seconds, and then names the session that it had to leave open.
"""

from __future__ import annotations

import asyncio
import io
import signal
import sys
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager, contextmanager, redirect_stdout
from typing import Final

from coord.cli.output import duration, note
from coord.cli.remote import Remote
from coord.common.advice import cited
from coord.common.terminal.systems import is_posix
from coord.embedded.repository import current_worktree
lazy from coord.client.holdings.paths import worktree_label
lazy from coord.client.holdings.sessions import HoldingSessions
lazy from coord.client.holdings.undoing import UndoableSessions

_START_CHARS: Final = 1_024  # has the handle, and fits into one atomic write to a pipe


@asynccontextmanager
async def acquiring(cli: Remote) -> AsyncIterator[UndoableSessions]:
    """Yield the sessions in which to acquire. New ones stay open only if the block succeeds, so the
    block must also print the result."""
    labels = {"worktree": worktree_label(current_worktree())}
    with _cancelled_by_termination():
        async with cli.client() as client:
            sessions = UndoableSessions(HoldingSessions(client, labels, attached=False))
            try:
                yield sessions
                cli.out.flush()
            except BaseException:
                await _undo(sessions)
                raise


@contextmanager
def reporting(sessions: UndoableSessions) -> Iterator[None]:
    """Print what the block prints. If a reader such as `head -1` takes only the start of it, that
    reader has the result, so the sessions stay open."""
    if sys.stdout.isatty() or not sys.stdout.writable():
        yield
        return
    with redirect_stdout(io.StringIO()) as printed:
        yield
    text = printed.getvalue()
    sys.stdout.write(text[:_START_CHARS])
    sys.stdout.flush()
    try:
        sys.stdout.write(text[_START_CHARS:])
        sys.stdout.flush()
    except BrokenPipeError:
        sessions.created.clear()
        raise


async def _undo(sessions: UndoableSessions) -> None:
    try:
        await sessions.undo()
    finally:  # also after a second Ctrl-C
        for session in sessions.created.values():
            note(
                f"warning: {session.name!r} may still hold or wait for what this command requested,"
                f" for up to {duration(session.ttl_ms)}. When the cluster is available, run "
                + cited("coord session close", session.session_id)
            )


@contextmanager
def _cancelled_by_termination() -> Iterator[None]:
    """Make SIGTERM and SIGHUP cancel the block, as Ctrl-C does, and end the process after it."""
    loop, task = asyncio.get_running_loop(), asyncio.current_task()
    assert task is not None
    numbers = [signal.SIGTERM, signal.SIGHUP] if is_posix() else []
    numbers = [one for one in numbers if signal.getsignal(one) is signal.SIG_DFL]
    received: list[int] = []

    def cancel(number: int) -> None:
        received.append(number)
        task.cancel()

    for number in numbers:
        loop.add_signal_handler(number, cancel, number)
    try:
        yield
    finally:
        for number in numbers:
            loop.remove_signal_handler(number)
        if received:
            signal.raise_signal(received[0])
