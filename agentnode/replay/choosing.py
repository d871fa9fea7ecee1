"""The choice of a run's replay rules. A run keeps the format that it began with, so `reader/`
continues a journal of the former default rules."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import partial

from agentnode.base.held import HeldTask
from agentnode.base.ports import ClaimedTask, JournalEntry
from agentnode.base.services import ContextServices
from agentnode.replay.execution.rules import Rules
from agentnode.replay.execution.run import Run
from agentnode.replay.journal.store import Journal
from agentnode.replay.reader.past import has_plain_calls, predates_journals
from agentnode.replay.reader.rules import ReaderRules
from agentnode.replay.strict.records import uses_strict_rules
from agentnode.replay.strict.rules.matching import StrictRules


def shows_strict_rules(claim: ClaimedTask) -> bool | None:
    """Return whether the entries that came with a claim are a strict run's, or None if they do not
    show that."""
    left = claim.handover
    if left is None:
        return None
    if left.journal_length > len(left.journal):  # a strict journal may end with plain calls too
        return uses_strict_rules(left.journal, left.wait_key)
    return _is_strict(left.journal, left.wait_key)


async def follows_strict_rules(held: HeldTask, services: ContextServices) -> bool | None:
    """Return the same for the whole journal. Raises what `Journal.load` raises."""
    found, left = shows_strict_rules(held.claim), held.claim.handover
    if found is None and left is not None and left.journal_length > len(left.journal):
        found = _is_strict(await Journal(held, services.journal).load(), left.wait_key)
    return False if found is None and predates_journals(held.claim) else found


def _is_strict(entries: Sequence[JournalEntry], wait_key: str) -> bool | None:
    found = uses_strict_rules(entries, wait_key)
    return False if found is None and has_plain_calls(entries, wait_key) else found


def rule_set(
    source: str = "", handler: object = None, recorded: bool | None = None
) -> Callable[[Run], Rules]:
    """Return the function that gives a run its rules. `recorded` says whether the journal is
    strict."""
    rules = ReaderRules if recorded is False else StrictRules
    return partial(rules, source=source, handler=handler)
