"""An agent that pays refunds, in a process that can be killed at any line.

Refunds stand in a file, the book of the bank, which knows nothing of the cluster."""

from __future__ import annotations

import asyncio
import os
import signal
import sys
import threading
from types import FrameType
from typing import Any

import agentnode
from agentnode import Registry, TaskContext, UnfinishedSideEffectError
from agentnode.config import WorkerConfig
from agentnode.runners.in_process import RegistryRunner
from agentnode.worker.worker import Worker
from coord.client import Client

QUEUE = "refunds"
LEASE_MS = 3_600_000
_PACKAGE = os.path.dirname(agentnode.__file__)
WATCHED = {__file__} | {
    os.path.join(_PACKAGE, f"{name}.py") for name in ("calls", "context", "effects", "journal")
}


class Lines:
    """Counts the lines that run in the tool, and in the modules that make steps and effects, from
    the call of the handler on. At number `last`, it kills the process."""

    def __init__(self, last: int) -> None:
        self.last = last
        self.count = 0
        self._begun = False

    def watch(self) -> None:
        threading.settrace(self._enter)
        sys.settrace(self._enter)

    def _enter(self, frame: FrameType, event: str, argument: Any) -> Any:
        self._begun = self._begun or frame.f_code.co_name == "refund"
        return self._line if self._begun and frame.f_code.co_filename in WATCHED else None

    def _line(self, frame: FrameType, event: str, argument: Any) -> Any:
        if event == "line":
            self.count += 1
            if self.count == self.last:
                os.kill(os.getpid(), signal.SIGKILL)
        return self._line


def look_up(order: str) -> int:
    return len(order)


class Bank:
    def __init__(self, book: str) -> None:
        self._book = book

    def pay_back(self, order: str, amount: int) -> str:
        file = os.open(self._book, os.O_WRONLY | os.O_APPEND)
        os.write(file, f"{order}\n".encode())
        os.close(file)
        return f"paid {amount}"


def serve(address: str, book: str, lines: Any, tasks: int) -> None:
    """Do so many tasks, unless the process is killed before. `lines`: the line that it does not
    survive; 0: count the lines and put their number there; -1: do neither, which is faster."""
    counted, bank, registry = Lines(lines.value), Bank(book), Registry()
    left = iter(range(tasks - 1, -1, -1))

    async def work() -> None:
        async with Client(address, session_ttl_ms=LEASE_MS) as client:
            config = WorkerConfig((QUEUE,), lease_ttl_ms=LEASE_MS)
            worker, loop = (
                Worker(client, RegistryRunner(registry), config),
                asyncio.get_running_loop(),
            )

            @registry.task()
            def refund(order: str, ctx: TaskContext) -> str:
                amount = ctx.step(look_up, order)
                try:
                    return ctx.once(bank.pay_back, order, amount, key=order)
                except UnfinishedSideEffectError:
                    return "ask the bank"
                finally:
                    if not next(left):
                        loop.call_soon_threadsafe(worker.stop)

            await worker.run()

    if lines.value >= 0:
        counted.watch()
    asyncio.run(work())
    lines.value = counted.count
