"""Retries a task, without using its attempts, while its model provider has an incident.

Unlike the requests in `agentnode.base.outage`, these may have been processed, and the handler may
have a fallback for their errors. So this applies only once such an error has ended the attempt."""

from __future__ import annotations

import json
from contextlib import suppress
from dataclasses import replace
from typing import Final

from agentnode.base.model_errors import is_incident
from agentnode.base.outage import outage_pause_ms
from agentnode.base.outcome import Failed
from agentnode.base.ports import JournalState, JournalWrite
from agentnode.handler.registry import Handler
from agentnode.replay.calls.tries import waits_out_outages
from agentnode.replay.execution.run import Run
from agentnode.replay.journal.history import aside_key
from coord.common.journal_keys import ASIDE_KEY

_SUBJECT: Final = "the model provider"


async def outlast_incident(
    handler: Handler, run: Run, error: BaseException, failed: Failed
) -> Failed:
    """Return the failure to report for an attempt that this error has ended."""
    is_counted = failed.retryable and not failed.overloaded and failed.retry_after_ms is None
    if not (is_counted and waits_out_outages(run, None)) or run.services.hold:
        return failed
    with suppress(Exception):  # the failure must still be reported
        if is_incident(error) and not _may_have_policy(handler, run):
            pause_ms = outage_pause_ms(await _elapsed_ms(run), 0)
            if pause_ms is not None:
                return replace(failed, retry_after_ms=round(pause_ms), fault=True, overloaded=True)
    return failed


def _may_have_policy(handler: Handler, run: Run) -> bool:
    """The declaration also covers stored tasks that do not record whether they have one."""
    if run.held.claim.has_retry_policy:
        return True
    return bool(handler.declaration and handler.declaration().type.options.max_attempts)


async def _elapsed_ms(run: Run) -> float:
    """Return how long the incident has lasted. A new one begins when the run gets to another
    call, and when its attempts count from 1 again, as after `coord task retry`."""
    claim, history, now_ms = run.held.claim, run.history, run.waits.now_ms()
    starts = [one for key, one in history.asides.items() if key.startswith(ASIDE_KEY + _SUBJECT)]
    new = (one.failure for one in history.failures.values() if one.failure and not one.dropped)
    if starts and starts[-1].number > max([history.last_success, *(one.position for one in new)]):
        start = json.loads(starts[-1].outcome)
        if start["attempt"] < claim.attempt:
            return now_ms - float(start["at_ms"])
    key = aside_key(_SUBJECT, "outage", claim.fencing_token)
    content = json.dumps({"attempt": claim.attempt, "at_ms": round(now_ms)}).encode()
    await run.journal.write_in_order(JournalWrite(JournalState.STEP, key, content))
    return 0
