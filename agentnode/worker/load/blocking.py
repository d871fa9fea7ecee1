"""The warning about a step that blocks the event loop.

Timing each step would slow down all of them. Instead, the load monitor's thread samples the loop's
stack while the loop does not respond."""

from __future__ import annotations

import asyncio
import threading
import time
from typing import Final, NamedTuple

from agentnode.interpreter.debuggers import is_at_breakpoint
from agentnode.interpreter.threads import running_context, running_instance
from agentnode.replay.calls.coroutines import DurableCall
from agentnode.replay.execution.run import Run
from agentnode.replay.execution.scope import current_step
from agentnode.replay.journal.call import Call, Kind

_SAMPLE_S: Final = 0.05
# The monitor notices a block up to a probe and a sample late, so this catches one of a second.
_BLOCKED_S: Final = 0.6
_MIN_SAMPLES: Final = 4  # time alone would blame a step for a suspension of the whole process


class _Running(NamedTuple):
    call: Call
    run: Run


class BlockingDetector:
    """Finds the step that keeps a loop from responding. Create it on that loop."""

    def __init__(self) -> None:
        self._loop, self._thread = asyncio.get_running_loop(), threading.get_ident()

    def wait(self, answered: threading.Event) -> None:
        """Block until the loop has set the event, and warn about the steps that delay it."""
        suspect, since_s, samples = None, 0.0, 0
        while not answered.wait(_SAMPLE_S):
            found = None if is_at_breakpoint() else self._running()
            if found is None or found.call is not suspect:
                suspect, since_s, samples = found and found.call, time.monotonic(), 0
            elif (samples := samples + 1) >= _MIN_SAMPLES and (
                time.monotonic() - since_s >= _BLOCKED_S
            ):
                found.run.warn_once(
                    f"blocking {found.call.kind} {found.call.span_name}", _warning(found.call)
                )

    def _running(self) -> _Running | None:
        """Return the step or effect whose code is running on the loop."""
        if (durable := running_instance(self._thread, DurableCall._invoke)) is not None:
            return _Running(durable._call, durable._run)
        # A task that a step has started is not in that method, but has the step's context.
        context = running_context(self._thread, self._loop)
        scope = None if context is None else context.copy().run(current_step)
        if scope is None or not scope.running or not isinstance(scope.owner, Run):
            return None
        return _Running(scope.call, scope.owner)


def _warning(call: Call) -> str:
    form = "ctx.step(asyncio.to_thread, f, x)"
    if call.kind is Kind.EFFECT:
        form = "ctx.once(asyncio.to_thread, f, x, key=...)"
    return (
        f"{call.kind} {call.span_name!r} is blocking the event loop, which stalls everything else"
        f" on it. Run a blocking function f(x) in a thread with `await {form}`, or with `await"
        " asyncio.to_thread(f, x)` inside an async function"
    )
