"""Reads stored data: default journals, including those of 0.3.0, which did not mark nested steps.

Which recorded outcomes a call should have taken, and which of them it corresponds to."""

from __future__ import annotations

import math
import threading
from collections import defaultdict
from collections.abc import Callable, Container, Iterator, Sequence
from dataclasses import dataclass, field, replace
from functools import cached_property

from agentnode.replay.default.branches import HintedBranches
from agentnode.replay.default.changes.facts import Fact, role_of
from agentnode.replay.default.changes.past import UNNAMED_WAIT, Past
from agentnode.replay.default.changes.verifier import Proposal, Role
from agentnode.replay.default.hints import differ_in_unchanged_code, outermost_code, stable_part
from agentnode.replay.execution.branches import THREAD, Origin
from agentnode.replay.journal.call import Call, Kind
from agentnode.replay.journal.history import History
from agentnode.replay.journal.marks import marks_in, scope_mark
from agentnode.replay.journal.slots import Slot, function_of


@dataclass(slots=True, eq=False, kw_only=True)
class Visit(Proposal[Fact]):
    """A call of this run, while it is compared with the past."""

    call: Call
    slot: Slot
    origin: Origin
    function: str  # the name under which it is compared, or "" if it is not
    commits: bool
    recorded_at: float  # infinite if the journal has no outcome for it
    is_new: bool  # it is not on the recorded path
    passed: float  # how far its branch had come when it began
    checkpoint: str  # the mark of the checkpoint at its start
    thread: int  # that makes the call
    rivals: list[Fact] = field(default_factory=list)  # its outcome must be that of one of these

    @property
    def scope(self) -> str:
        return scope_mark(self.origin.inside)

    @property
    def place(self) -> str:
        """Stands for the line that makes the call, and for its function."""
        return f"{self.origin.site} {self.function or self.call.identity}"

    def has_arguments_of(self, fact: Fact) -> bool:
        if fact.has_key or self.call.named:
            return False
        hashed = fact.slot.address.identity.removeprefix(fact.function)
        return self.slot.address.identity.removeprefix(self.function) == hashed

    def __str__(self) -> str:
        origin = self.origin
        number = f" (call {origin.order})" if origin.order > 1 and not self.commits else ""
        return f"{self.call}{number}" + (f" in {origin.callers[0].name}" if origin.callers else "")


class Comparison:
    """How far one run has followed the past."""

    def __init__(
        self, past: Past, history: History, branches: HintedBranches, behaviors: Container[str]
    ) -> None:
        self._past = past
        self._history = history
        self._branches = branches
        self._behaviors = behaviors  # see `Program.fixed`
        self._passed = branches.passed
        # The recorded branches that this run may not have started.
        self._absent = {address.hints.branch for address in history.slots}
        self._had_threads = THREAD in self._absent
        self._older_threads: set[threading.Thread] = set()  # than the root's last commitment
        self._has_advanced = False  # it has made a new call from the checkpoint that it resumed at
        self._furthest = 0.0
        self._has_caught_up = not past.horizon
        self._decisions = list(reversed(past.decisions.items()))
        self._reached: set[str] = set()  # waits
        self._outer_codes: dict[str, set[str]] = defaultdict(set)  # outside steps, by branch
        for address in history.slots:
            if address.kind is Kind.WAIT:
                self._note_outer_code(address.hints.branch, address.hints.site)

    def begin(
        self, call: Call, slot: Slot, origin: Origin, commits: bool, checkpoint: str
    ) -> Visit:
        """Note that a call has got its slot."""
        past, recorded = self._past, slot.failure or self._history.outcome(slot)
        if call.kind is Kind.WAIT:
            self._reached.add(slot.scope)
            if commits and recorded is None and past.pending and self._is_pending(slot):
                past.commitments[slot.scope] = past.horizon
        elif recorded is not None and origin.scope is None:
            self._note_outer_code(slot.address.hints.branch, slot.address.hints.site)
        is_known = recorded is not None or slot.dropped or slot.scope in past.commitments
        is_new = not is_known or slot.scope in past.off_path
        position = math.inf if recorded is None else recorded.position
        self._has_advanced |= is_new and checkpoint == past.checkpoint
        passed = self._progress(origin.branch)
        if origin.branch == THREAD and threading.current_thread() not in self._older_threads:
            passed = max(passed, self._passed.get("", 0))
        if call.named:
            function = "" if slot.hints is None else marks_in(slot.hints.marks).function
        else:
            function = "" if call.kind is Kind.WAIT else function_of(slot.address)
        return Visit(
            role=role_of(call.kind, function, is_command=commits),
            call=call,
            slot=slot,
            origin=origin,
            function=function,
            commits=commits or slot.scope in past.commitments,
            recorded_at=position,
            is_new=is_new,
            passed=passed,
            checkpoint=checkpoint,
            thread=threading.get_ident(),
        )

    def _is_pending(self, slot: Slot) -> bool:
        """Of several concurrent waits, the journal notes only one."""
        is_noted = not self._past.pending.isdisjoint((slot.scope, UNNAMED_WAIT))
        return is_noted or not self._branches.is_sequential

    def end(self, visit: Visit) -> None:
        """Note that the handler observes the end of a call."""
        past, call, branch = self._past, visit.slot.scope, visit.origin.branch
        position: float = past.commitments.get(call, 0)
        if past.finish_line < visit.recorded_at < math.inf:  # it may enclose the last commitment
            position = visit.recorded_at
        if not position or visit.is_new or call in past.inserted:
            return
        while self._decisions and self._decisions[-1][0] in self._reached:
            self._decisions.pop()
        if self._decisions and self._decisions[-1][1] < position:
            return  # the code has moved it ahead of a wait
        if self._had_threads and not branch:
            self._older_threads = set(threading.enumerate())
        self._passed[branch] = max(self._passed.get(branch, 0), position)
        self._furthest = max(self._furthest, position)
        self._progress(branch)

    def _progress(self, branch: str) -> float:
        """Return the position up to which a branch has left the past behind."""
        if not self._has_caught_up and self._branches.is_sequential and not self._had_threads:
            self._has_caught_up = 0 < self._furthest >= self._past.finish_line
            return math.inf if self._has_caught_up else 0
        return math.inf if self._has_caught_up else self._passed.get(branch, 0)

    def is_past_horizon_after(self, visits: Sequence[Visit]) -> bool:
        """Treat these calls as ended. Return whether the run has then reached its last commitment,
        and none of their branches has yet to take an outcome from before it."""
        for visit in visits:
            self.end(visit)
        ended = (replace(one, passed=self._progress(one.origin.branch)) for one in visits)
        is_behind = any(any(self.missed(one)) for one in ended)
        return self._furthest >= self._past.finish_line and not is_behind

    # ---- what is missing

    def missed(self, visit: Visit, until: float = math.inf, function: str = "") -> Iterator[Fact]:
        """Yield the outcomes up to the horizon that the branch of a call has yet to take."""
        past, branches = self._past, self._branches
        if visit.passed >= past.horizon:
            return
        self._absent = {one for one in self._absent if not branches.has_started(one)}
        related = self._absent.union(branches.lineage_of(visit.origin.branch))
        for fact in past.open_facts_of(visit.scope, related, function, min(until, past.horizon)):
            if self._is_expected(fact, visit):
                yield fact

    def rivals(self, visit: Visit, until: float, counts: Callable[[Fact], bool]) -> list[Fact]:
        """Return the missed outcomes of its function that `counterparts` has to choose from."""
        found = []
        missed = self.missed(visit, until, visit.function) if visit.function else ()
        for fact in filter(counts, missed):
            found.append(fact)
            is_root = not (visit.origin.branch or fact.hints.branch)
            if is_root and self._branches.is_sequential and not found[0].marks.order:
                break
        return found

    def before_checkpoint(self, visit: Visit, until: float) -> list[Fact]:
        """Return the outcomes from before the checkpoint that a new call may have replaced:
        those with its function or its arguments."""
        return [
            fact
            for fact in self._past.skipped
            if fact.position <= until
            and not (fact.is_reached or fact.is_optional or self.is_foreign(fact, visit))
            and fact.marks.scope == visit.scope
            and (fact.function == visit.function or visit.has_arguments_of(fact))
        ]

    def is_redeployed(self, fact: Fact, visit: Visit) -> bool:
        """Return whether the handler's code or a function that leads to the call was edited."""
        recorded, site = fact.hints.site, visit.origin.site
        if fact.is_edited or (fact.code and self._covers(visit)):
            return fact.is_edited
        is_edited = recorded != site and not differ_in_unchanged_code(recorded, site)
        return is_edited and bool(recorded) and self.is_own(fact, visit)

    def _covers(self, visit: Visit) -> bool:
        """Return whether `Program.mark` would show an edit of the functions that make a call."""
        return all(one.behavior in self._behaviors for one in visit.origin.callers)

    def _is_expected(self, fact: Fact, visit: Visit) -> bool:
        if fact.position <= visit.passed or self.is_foreign(fact, visit):
            return False
        branch = fact.hints.branch
        if fact.position <= self._passed.get(branch, 0) and not self.is_own(fact, visit):
            return False
        is_behind_root = branch == THREAD and fact.position <= self._passed.get("", 0)
        if is_behind_root and fact.function != visit.function:
            return False  # an older thread may lag behind, but its pool may also have new work
        if fact.is_optional and (self._past.ends_round(fact) or not self._binds_retry(fact, visit)):
            return False
        is_current = fact.marks.checkpoint == self._past.checkpoint
        may_end_round = self._past.has_skipped and is_current and not (fact.has_key and fact.code)
        if may_end_round and self._ends_earlier_round(fact, visit):
            return False
        return bool(fact.source) or not self._may_be_nested(fact, visit)

    def _binds_retry(self, fact: Fact, visit: Visit) -> bool:
        """Unchanged code may take another path after a failure. An edit must not change what was
        approved in the meantime, even if it is only that of a constant or a helper."""
        if self.is_edited(fact, visit) or (fact.is_edited and fact.role is Role.EFFECT):
            return True
        is_approved = fact.position <= self._past.last_wait and not fact.hints.cleanup
        return is_approved and fact.is_edited and fact.function == visit.function

    def _ends_earlier_round(self, fact: Fact, visit: Visit) -> bool:
        """A loop that resumes at its checkpoint skips the rest of the round that saved it."""
        if visit.checkpoint != self._past.checkpoint:
            return self._has_advanced or fact.position > self._past.last_wait
        site, sites = visit.origin.site, self._sites_before_checkpoint.get(visit.function, ())
        if fact.function != visit.function:
            return site in sites or (bool(sites) and fact.position > self._past.last_wait)
        return site in sites and differ_in_unchanged_code(fact.hints.site, site)

    @cached_property
    def _sites_before_checkpoint(self) -> dict[str, set[str]]:
        sites = defaultdict(set)
        for fact in self._past.facts.values():
            if fact.marks.checkpoint != self._past.checkpoint:
                sites[fact.function].add(fact.hints.site)
        return sites

    def is_foreign(self, fact: Fact, visit: Visit) -> bool:
        """Return whether an outcome belongs to another branch of this run."""
        return self._branches.is_unrelated(fact.hints.branch, visit.origin.branch)

    @staticmethod
    def is_own(fact: Fact, visit: Visit) -> bool:
        """Return whether a branch with the same function and plain arguments recorded it."""
        return stable_part(fact.hints.branch) == stable_part(visit.origin.branch)

    def is_edited(self, fact: Fact, visit: Visit) -> bool:
        """Return whether the function of the call's branch was edited since the outcome."""
        recorded, own = fact.hints.site, visit.origin.site
        differs = outermost_code(recorded) != outermost_code(own)
        differs = differs and self.is_redeployed(fact, visit)
        return differs and visit.origin.branch != THREAD and self.is_own(fact, visit)

    def is_same_code(self, fact: Fact, visit: Visit) -> bool:
        """Return whether the same line of the same program makes the call."""
        own = visit.slot.hints or visit.slot.address.hints
        is_same_line = not differ_in_unchanged_code(fact.hints.site, visit.origin.site)
        is_same_function = self._past.is_same_function(fact.slot, own)
        return is_same_line and is_same_function and not self.is_redeployed(fact, visit)

    def _may_be_nested(self, fact: Fact, visit: Visit) -> bool:
        """Release 0.3.0 did not mark the steps inside other steps, which a replay never takes."""
        hints, own = fact.hints, outermost_code(visit.origin.site)
        code = outermost_code(hints.site)
        if code == own:
            return False
        if outer := self._outer_codes.get(stable_part(hints.branch)):
            return code not in outer
        return visit.call.named or own in self._recorded_codes

    def _note_outer_code(self, branch: str, site: str) -> None:
        if site:
            self._outer_codes[stable_part(branch)].add(outermost_code(site))

    @cached_property
    def _recorded_codes(self) -> set[str]:
        return {outermost_code(one.hints.site) for one in self._past.facts.values() if one.function}

    # ---- what corresponds

    def counterparts(self, visit: Visit, facts: Sequence[Fact]) -> list[Fact]:
        """Return the outcomes that a changed call may have had, judging by the order of calls. That
        is one if the order is known, and none if the call had not finished."""
        own = [fact for fact in facts if self.is_own(fact, visit)] or list(facts)
        place = marks_in(visit.slot.address.hints.marks).place
        if place and own and own[0].marks.place[:1] not in ("", place[:1]):
            # A lambda was added or removed, so their order says nothing.
            bodies = {
                one.hints.function: one for one in self.missed(visit, function=visit.function)
            }
            if len(bodies) > 1:
                return list(bodies.values())
        branch = visit.origin.branch
        is_one_branch = len({fact.hints.branch for fact in own}) == 1
        if not is_one_branch or not self._branches.is_unique(branch):
            return own
        if own[0].marks.order:
            return [fact for fact in own if fact.marks.order == str(visit.origin.order)]
        return own[:1] if own[0].source or self._branches.is_sequential else own
