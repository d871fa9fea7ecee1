"""The choice of a run's replay rules. A run keeps the rules that it began with, whichever worker
continues it, so the handler's setting counts only while the journal has no call."""

from __future__ import annotations

from agentnode.base.held import HeldTask
from agentnode.base.ports import ClaimedTask
from agentnode.base.services import ContextServices
from agentnode.handler.registry import Handler
from agentnode.replay.default.run import DefaultRun
from agentnode.replay.execution.run import Run
from agentnode.replay.journal.store import Journal
from agentnode.replay.strict.records import uses_strict_rules
from agentnode.replay.strict.run import StrictRun


def shows_strict_rules(claim: ClaimedTask) -> bool | None:
    """Return whether the entries that came with a claim are a strict run's, or None if they do not
    show that."""
    left = claim.handover
    return None if left is None else uses_strict_rules(left.journal, left.wait_key)


async def new_run(handler: Handler, held: HeldTask, services: ContextServices) -> Run:
    """Return the run for a claim. Raises what `Journal.load` raises."""
    is_strict, left = shows_strict_rules(held.claim), held.claim.handover
    if is_strict is None and left is not None and left.journal_length > len(left.journal):
        is_strict = uses_strict_rules(await Journal(held, services.journal).load(), "")
    run: Run
    if handler.strict if is_strict is None else is_strict:
        run = StrictRun(held, services, str(handler.source), handler.function)
    else:
        run = DefaultRun(held, services, handler.source)
    run.permanent = handler.permanent
    return run
