"""Waiting for a guard on an event loop."""

from __future__ import annotations

import asyncio

from coord.common.processes.guarded import Guarded


async def wait_for_pid(guarded: Guarded) -> int:
    """Return the command's process ID, or 0 if the guard has ended without starting it."""
    while guarded.read() and not guarded.pid:
        await _readable(guarded.fileno())
    return guarded.pid


async def wait_for_command(guarded: Guarded) -> int:
    """Return the command's exit status as soon as the command itself has exited."""
    while guarded.read() and guarded.returncode is None:
        await _readable(guarded.fileno())
    assert guarded.returncode is not None
    return guarded.returncode


async def wait_for_guard(guarded: Guarded) -> None:
    """Return when the guard has finished or died."""
    while guarded.read():
        await _readable(guarded.fileno())


async def _readable(fd: int) -> None:
    loop, readable = asyncio.get_running_loop(), asyncio.Event()
    loop.add_reader(fd, readable.set)
    try:
        await readable.wait()
    finally:
        loop.remove_reader(fd)
