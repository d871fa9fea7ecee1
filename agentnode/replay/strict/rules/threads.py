"""The part of a strict run that rejects what the threads of a plain handler could not replay."""

from __future__ import annotations

import threading
from typing import Final, NoReturn

from agentnode.interpreter.patches import watch_timeouts
from agentnode.interpreter.threads import held_locks
from agentnode.replay.execution.run import Run
from agentnode.replay.execution.scope import current_step
from agentnode.replay.strict.application import Application, is_library
from agentnode.replay.strict.rules.checks import RUN_AGAIN, StrictChecks
from agentnode.replay.strict.rules.parking import StrictParking

_TIMEOUT: Final = (
    "the handler stopped waiting for its other threads after a timeout, and they make durable"
    " calls. That timeout is not recorded, so a replay could get their outcomes instead. Set the"
    " timeout inside the step, or declare the handler with `async def` and use asyncio.timeout"
)
_LOCK: Final = (
    "several threads make durable calls while they hold {name!r}. The order in which they get it is"
    " not recorded, so a replay could deadlock. Take it inside the step's function, or limit"
    " concurrency with the size of the pool"
)


class ThreadChecks:
    def __init__(
        self, run: Run, application: Application, parking: StrictParking, checks: StrictChecks
    ) -> None:
        self._run, self._application = run, application
        self._parking, self._checks = parking, checks
        self.has_ended = False  # the thread may now belong to another run, and this one be freed
        self._timed_out_at = ""  # the site of a wait that has expired
        self._holders: dict[object, int] = {}  # the first thread that made a call under each lock

    def watch(self) -> None:
        watch_timeouts(self._on_timeout)

    def _on_timeout(self, module: str, site: str) -> None:
        if self.has_ended or not self._run.is_recording:
            return
        if current_step() is not None or not self._is_own(module):
            return
        self._timed_out_at = site
        if self._run.branches.has_other_threads:
            self._stop_after_timeout()

    def _stop_after_timeout(self) -> NoReturn:
        with self._run.lock:
            judge = self._parking.gate.judge_of("")
            if judge is not None and (record := judge.next or judge.awaited()) is not None:
                self._parking.stalls(record)  # this replay is slower than the run was
                raise self._run.suspension()
        self._checks.reject(_TIMEOUT + RUN_AGAIN, self._timed_out_at)

    def check_call(self, site: str) -> None:
        """Check a call outside any step, once other threads make calls too."""
        if not self._run.is_recording:
            return
        if self._timed_out_at:
            self._stop_after_timeout()
        thread = threading.get_ident()
        for name, lock in held_locks(self._is_own):
            if self._holders.setdefault(lock, thread) != thread:
                self._checks.reject(_LOCK.format(name=name) + RUN_AGAIN, site)

    def _is_own(self, module: str) -> bool:
        return not is_library(module, self._application.package)
