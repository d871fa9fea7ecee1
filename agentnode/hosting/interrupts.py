"""Ctrl-C under `Agent.run`, which asyncio alone would ignore while a handler blocks its loop."""

from __future__ import annotations

import asyncio
import signal
import threading
from collections.abc import Awaitable
from types import FrameType
from typing import TypeVar

from agentnode.base.held import CancelReason
from agentnode.handler.parenthood import held_by_handler
from agentnode.interpreter.stack import module_of

T = TypeVar("T")


async def interruptible(work: Awaitable[T], original: object) -> T:
    """Extend the SIGINT handler with which `asyncio.Runner` has replaced `original`. It installs
    none outside the main thread, or if the application has its own."""
    cancel_main = signal.getsignal(signal.SIGINT)
    if cancel_main is original or not callable(cancel_main) or not _is_main_thread():
        return await work

    def interrupt(number: int, frame: FrameType | None) -> None:
        try:
            cancel_main(number, frame)
        finally:
            held = held_by_handler()
            module = module_of(frame) if frame else ""
            if held is not None and not module.startswith(("agentnode.", "coord.", "asyncio.")):
                held.cancel(CancelReason.DRAIN)  # so that the attempt does not count
                raise asyncio.CancelledError

    signal.signal(signal.SIGINT, interrupt)
    try:
        return await work
    finally:
        if signal.getsignal(signal.SIGINT) is interrupt:
            signal.signal(signal.SIGINT, cancel_main)


def _is_main_thread() -> bool:
    return threading.current_thread() is threading.main_thread()
