"""The choice of a run's replay rules. A run keeps the rules that it began with, whichever worker
continues it, so the handler's setting counts only while the journal has no call.

Only this module imports `default/`, so a process with only strict runs never loads it."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial

from agentnode.base.held import HeldTask
from agentnode.base.ports import ClaimedTask
from agentnode.base.services import ContextServices
from agentnode.replay.execution.dry_run import DryRun
from agentnode.replay.execution.rules import Rules
from agentnode.replay.execution.run import Run
from agentnode.replay.journal.store import Journal
from agentnode.replay.strict.dry_run import StrictDryRun
from agentnode.replay.strict.records import uses_strict_rules
from agentnode.replay.strict.rules.matching import StrictRules


def shows_strict_rules(claim: ClaimedTask) -> bool | None:
    """Return whether the entries that came with a claim are a strict run's, or None if they do not
    show that."""
    left = claim.handover
    return None if left is None else uses_strict_rules(left.journal, left.wait_key)


async def follows_strict_rules(held: HeldTask, services: ContextServices, setting: bool) -> bool:
    """Return which rules a claim has. Raises what `Journal.load` raises."""
    found, left = shows_strict_rules(held.claim), held.claim.handover
    if found is None and left is not None and left.journal_length > len(left.journal):
        found = uses_strict_rules(await Journal(held, services.journal).load(), "")
    return setting if found is None else found


def rule_set(strict: bool, source: str = "", handler: object = None) -> Callable[[Run], Rules]:
    """Return the function that gives a run its rules."""
    if strict:
        return partial(StrictRules, source=source, handler=handler)
    from agentnode.replay.default.rules import DefaultRules

    return partial(DefaultRules, source=source)


def dry_run_class(strict: bool) -> type[DryRun]:
    """Return the class of an offline replay."""
    if strict:
        return StrictDryRun
    from agentnode.replay.default.dry_run import DefaultDryRun

    return DefaultDryRun
