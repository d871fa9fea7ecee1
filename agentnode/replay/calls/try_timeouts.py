"""The timeout of one try of a step: `ctx.retrying(..., timeout_ms=...)`.

It acts inside the step, so the journal sees an ordinary failure, and a replay needs no timer."""

from __future__ import annotations

import asyncio
import threading
from collections.abc import Callable
from concurrent.futures import Future
from contextvars import Context, copy_context
from typing import Any

from agentnode.base.work.activity import current_activity, current_work
from agentnode.base.work.commands import Command
from agentnode.base.work.threads import LimitedExecutor
from agentnode.replay.execution.branches import HANDLER_THREAD
from agentnode.replay.execution.run import Run
from agentnode.replay.execution.scope import Scope


class TryTimeout:
    """Create this inside the try. As a context manager, it limits the current asyncio task."""

    def __init__(self, run: Run, scope: Scope, timeout_ms: float) -> None:
        self._run, self._scope, self._timeout_ms = run, scope, timeout_ms
        self._work = current_work.get()

    def __enter__(self) -> None:
        task = asyncio.current_task()
        assert task is not None
        self._task, self._cancels = task, task.cancelling()
        # Not `asyncio.timeout`, which the step's inner calls would record as the handler's.
        self._timer = task.get_loop().call_later(self._timeout_ms / 1_000, self._cancel)

    def _cancel(self) -> None:
        if left_s := self._scope.time_out_if_due(self._timeout_ms):
            self._timer = self._task.get_loop().call_later(left_s, self._cancel)
        else:
            self._task.cancel()

    def __exit__(self, kind: object, *_: object) -> None:
        self._timer.cancel()
        is_only_cause = self._scope.timed_out_ms and self._task.uncancel() <= self._cancels
        if is_only_cause and kind in (asyncio.CancelledError, None):  # a result may be partial
            self._scope.check_timeout()

    def warn_of_plain_function(self) -> None:
        self._run.warn_once(
            "try timeout",
            f"timeout_ms cannot limit {self._scope.call}, because its function blocks the event"
            " loop: use ctx.step(asyncio.to_thread, function, ...)",
        )

    def call(self, function: Callable[[], Any], on_loop: Callable[[Any], Any]) -> Any:
        """Call a function in a new thread, which is left behind if it takes too long."""
        outcome: Future[Any] = Future()
        context = copy_context()
        context.run(current_activity.set, self._run.held.activity)

        def work() -> None:
            # Under this name, the handler's suspension does not wait for the thread.
            threading.current_thread().name = f"{HANDLER_THREAD}{self._run.held.claim.task_id}-try"
            try:
                outcome.set_result(context.run(function))
            except BaseException as error:  # an asyncio future would replace some of them
                outcome.set_exception(error)

        on_loop(self._supervise(work, context.copy()))
        self._scope.check_timeout()
        return outcome.result()

    async def _supervise(self, work: Callable[[], None], context: Context) -> None:
        thread = context.run(asyncio.get_running_loop().run_in_executor, LimitedExecutor(1), work)
        left_s = self._timeout_ms / 1_000
        while left_s:
            await asyncio.wait([thread], timeout=left_s)
            if thread.done():
                await thread
                return
            left_s = self._scope.time_out_if_due(self._timeout_ms)
        thread.cancel()
        assert self._work is not None
        commands = [one for one in [*self._work.jobs] if isinstance(one, Command)]
        for command in commands:
            command.interrupt()
        await asyncio.gather(*(one.finished() for one in commands), return_exceptions=True)

    async def wait_until_stopped(self) -> None:
        """In a lock or a workspace, wait for the threads and processes that the try has left."""
        files = self._run.files
        has_files = files is not None and files.has_directory
        await self._run.wait_for_work(
            lambda one: one is self._work and bool(has_files or one.locks)
        )
