"""Calls that a framework makes inside one step, such as the model calls of a graph.

They get journal entries so that people can read them. A replay ignores these entries, and they do
not count toward the limits of a journal."""

from __future__ import annotations

import contextlib
from collections.abc import Callable
from functools import partial
from typing import Final

import pydantic_core

from agentnode.base.ports import JournalState, JournalWrite
from agentnode.replay.execution.run import Run
from agentnode.replay.journal.inputs.capture import Describe
from agentnode.replay.journal.inputs.plain import plain_copy
from agentnode.replay.journal.inputs.recorder import Captured
from coord.common.journal_keys import HINT_MARK, OBSERVED_FAILURE_HINT, OBSERVED_HINT

_MAX_CALLS: Final = 5_000  # in one journal
_MAX_BYTES: Final = 16 << 20  # of their outcomes
_MAX_OUTCOME_BYTES: Final = 512 << 10
_MAX_ERROR_CHARS: Final = 2_000

EndCall = Callable[[Describe | BaseException], None]


def begin_observed(run: Run, name: str, describe: Describe) -> EndCall | None:
    """Capture the input of a call, and return the function that records it with its outcome or
    error, or None if it is not recorded. Both work in any thread, and never fail."""
    captured = run.journal.inputs.capture_described(name, describe)
    if captured is None:
        return None

    def end(outcome: Describe | BaseException) -> None:
        if isinstance(outcome, BaseException):
            hint, data = OBSERVED_FAILURE_HINT, _encoded(partial(_failure, outcome))
        else:
            hint, data = OBSERVED_HINT, _encoded(outcome)
        with contextlib.suppress(RuntimeError):  # the worker has ended
            run.services.loop.call_soon_threadsafe(_write, run, name, hint, captured, data)

    return end


def _failure(error: BaseException) -> dict[str, str]:
    return {"error": f"{type(error).__name__}: {error}"[:_MAX_ERROR_CHARS]}


def _encoded(outcome: Describe) -> bytes:
    try:
        data = pydantic_core.to_json(plain_copy(outcome()))
        if len(data) <= _MAX_OUTCOME_BYTES:
            return data
        problem = "too large"
    except Exception as error:
        problem = f"recording raised {type(error).__name__}"
    return pydantic_core.to_json({"error": f"the outcome was not recorded ({problem})"})


def _write(run: Run, name: str, hint: str, captured: Captured, outcome: bytes) -> None:
    sizes = run.history.observed_sizes
    if len(sizes) >= _MAX_CALLS or sum(sizes) >= _MAX_BYTES:
        run.warn_once(
            "observed",
            f"further {name} calls are not recorded, because a journal keeps at most"
            f" {_MAX_CALLS:,} of them or {_MAX_BYTES >> 20} MiB: split the work into several tasks",
        )
    elif run.is_recording:
        sizes.append(len(outcome))
        key = f"{name}#{len(sizes)}@{run.held.claim.fencing_token:012x}{HINT_MARK}{hint}"
        item = run.journal.inputs.attach(JournalWrite(JournalState.STEP, key, outcome), captured)
        run.journal.submit([item], lambda _: None)
