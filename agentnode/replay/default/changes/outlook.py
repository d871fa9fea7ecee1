"""Whether the code can still reach a recorded call, judging by the names that lie ahead of it."""

from __future__ import annotations

from functools import cached_property
from types import FrameType

from agentnode.replay.default import flow
from agentnode.replay.default.branches import HintedBranches
from agentnode.replay.default.changes.comparison import Visit
from agentnode.replay.default.changes.facts import Fact
from agentnode.replay.default.changes.verifier import Role
from agentnode.replay.default.hints import takes_another_path
from agentnode.replay.default.program import Program, Reach
from agentnode.replay.execution.branches import THREAD
from agentnode.replay.journal.call import APPROVAL, Kind, step_word, wait_words
from agentnode.replay.journal.functions import inner_function
from agentnode.replay.journal.marks import UNNAMED
from coord.client.mailboxes.types import MAILBOX_SIGNAL


class Outlook:
    """The view from one new call. Use it in that call's own task, while the call is open."""

    def __init__(self, program: Program | None, branches: HintedBranches, visit: Visit) -> None:
        self._program, self._branches, self._visit = program, branches, visit

    @cached_property
    def is_in_loop(self) -> bool:
        return flow.is_in_loop(self._stack)

    @property
    def is_in_saving_loop(self) -> bool:
        return flow.is_in_saving_loop(self._program, self._stack)

    def is_gone(self, fact: Fact) -> bool:
        """Return whether the run has probably left a record behind for good."""
        visit, program, ahead = self._visit, self._program, self._ahead
        if fact.is_edited and visit.function == "<lambda>" and self.wraps(fact):
            return True
        if program is not None and ahead is not None and fact.hints.branch != THREAD:
            is_named = bool(fact.code) and UNNAMED not in fact.marks.flags
            names, labels = _words_of(fact)
            if (is_named or names & program.whole.names) and not names & ahead.names:
                return True
            if labels & program.whole.words and not labels & ahead.words:
                return True
        if ahead is not None and not self.is_in_loop:
            return False
        if fact.role is not Role.DECISION:
            return fact.is_edited and self.wraps(fact)
        if visit.role is Role.WRITE and not fact.is_edited:
            return False
        # Every name of a loop lies ahead, so a decision gets the benefit of the doubt.
        may_be_edited = fact.is_edited or (fact.has_key and not fact.code)
        if fact.is_granted is False or (may_be_edited and visit.commits and not fact.is_granted):
            return True
        is_bypassed = takes_another_path(fact.hints.site, visit.origin.site)
        return is_bypassed and (fact.is_edited or visit.commits)

    def wraps(self, fact: Fact) -> bool:
        """Return whether the new call's function calls that of a record, as a lambda around it."""
        code = getattr(inner_function(self._visit.call.function), "__code__", None)
        return code is not None and fact.function in code.co_names + code.co_freevars

    def has_key_ahead(self, fact: Fact) -> bool:
        """Return whether the code still spells out the key of a record."""
        return fact.has_key and self._ahead is not None and fact.slot.key in self._ahead.words

    @cached_property
    def _stack(self) -> list[FrameType]:
        return flow.stack_of(self._branches, self._visit.thread)

    @cached_property
    def _ahead(self) -> Reach | None:
        program = self._program
        return None if program is None else flow.ahead_of(program, self._branches, self._stack)


def _words_of(fact: Fact) -> tuple[set[str], set[str]]:
    """Return the identifiers, and the texts, of which the code needs one each to make a call."""
    address = fact.slot.address
    if address.kind is Kind.WAIT:
        signals = [fact.entry.signal] if address.named else address.identity.split("|")
        return {*wait_words(signals)}, {one.removeprefix(MAILBOX_SIGNAL) for one in signals if one}
    label = fact.function.removeprefix(APPROVAL)
    return {step_word(fact.function)}, set() if label == fact.function else {label}
