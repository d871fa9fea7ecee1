"""The choice of the journal entry that belongs to a call.

Each call is counted within several groups, from those that share all its hints to those that share
only its identity. An entry stores these counts. The entry with equal hints and an equal count is
the call's own. Failing that, the wider groups are tried, in which order decides. An entry with the
same branch and bound object comes first among those, because it survives a change of the code."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Hashable, Iterator, Sequence
from functools import cached_property
from itertools import chain
from typing import Final, NamedTuple

from agentnode.base.ports import ClaimedTask, JournalState
from agentnode.errors import ReplayError
from agentnode.replay.default.hints import Code, differ_in_unchanged_code, stable_part
from agentnode.replay.journal.call import Call, Kind, legacy_identities
from agentnode.replay.journal.history import History
from agentnode.replay.journal.marks import Hints, marks_in
from agentnode.replay.journal.slots import Address, Slot, address_in, shortened

_ONCE: Final = (1, 1, 1, 1, 1, 1)


def groups_of(address: Address) -> tuple[Hashable, ...]:
    """Return the groups in which a call is counted, narrowest first."""
    who = address.kind, address.named, address.identity
    if address.named:
        return (who,)
    site, branch, function, state, _, _ = address.hints
    return (
        (who, site, branch, function, state),
        (who, branch, function, state),
        (who, site, stable_part(branch)),
        (who, "site", site),
        (who, "function", function),
        who,
    )


def _without_code(address: Address) -> tuple[Hashable, ...]:
    """Return wider groups that do not depend on bytecode, each with the count of the nearest stored
    group. The last one replaces the groups with a site after a change of Python."""
    who, hints, counts = address[:3], address.hints, address.counts
    return (
        (who, "branch", hints.branch, hints.state, counts[1]),
        (who, "object", stable_part(hints.branch), hints.state, counts[1]),
        (who, "order", stable_part(hints.branch), counts[2]),
    )


class Request(NamedTuple):
    """A call that has been counted. `callers` are the user's functions on the stack."""

    call: Call
    address: Address
    callers: Sequence[Code]


class Knowledge:
    """What change detection knows about recorded calls. This base class serves runs without it."""

    def may_answer(self, slot: Slot, own: Hints) -> bool:
        """Return whether a call with these hints may have what a slot has recorded."""
        return True

    def is_same_function(self, slot: Slot, own: Hints) -> bool:
        return slot.address.hints.function == own.function

    def is_per_round(self, identity: str, site: str) -> bool:
        """Return whether a call may only have an entry with its own checkpoint."""
        return False

    def is_recompiled(self, slot: Slot) -> bool:
        """Return whether another version of Python has recorded a call."""
        return False


class Matcher:
    """Assigns slots to the calls of one run. `is_of_another_branch` is `Branches.is_another`.
    `may_start_branches` returns whether a recorded branch that is missing may still appear."""

    def __init__(
        self,
        history: History,
        claim: ClaimedTask,
        is_of_another_branch: Callable[[Hints, str, bool], bool],
        knowledge: Knowledge,
        may_start_branches: Callable[[], bool],
    ) -> None:
        self._may_start_branches = may_start_branches
        self._knowledge = knowledge
        self._history = history
        self._claim = claim
        self._is_of_another_branch = is_of_another_branch
        self._counts: dict[Hashable, int] = defaultdict(int)
        self._firsts: dict[Hashable, Address] = {}
        self._legacy_counts: dict[str, int] = defaultdict(int)
        self._index: dict[tuple[Hashable, int], list[Slot]] = {}
        self._left: dict[Hashable, int] = defaultdict(
            int
        )  # slots that no call has taken, by identity
        self._highest: dict[Hashable, int] = defaultdict(int)  # count, by identity
        self._lowest: dict[Hashable, int] = defaultdict(int)  # count that may still be owed
        if claim.handover is not None and (found := address_in(claim.handover.wait_key)):
            history.slot(found[0])
        self._recorded: list[Slot] = []  # those without a key
        for slot in _current_slots(history):
            address = slot.address
            self._recorded += () if address.named else (slot,)
            groups = groups_of(address)
            for at in zip(groups, address.counts, strict=True):
                self._index.setdefault(at, []).append(slot)
            self._left[groups[-1]] += 1
            self._highest[groups[-1]] = max(self._highest[groups[-1]], address.counts[-1])

    def count(self, call: Call, hints: Hints, callers: Sequence[Code]) -> Slot | Request:
        """Count a call that starts, and return its slot. If order has to decide, return a request
        for `choose` instead. That gives concurrent calls time to take their own entries first."""
        who, counts = (call.kind, call.named, shortened(call.identity)), self._counts
        if who not in counts and who not in self._left:
            # Most identities occur once, so their groups are counted only when they recur.
            counts[who] = 1
            first = self._firsts[who] = Address(*who, _ONCE[: 1 if call.named else None], hints)
            return self._open(call, self._history.slot(first))
        if (earlier := self._firsts.pop(who, None)) is not None:
            for group in groups_of(earlier)[:-1]:
                counts[group] += 1
        groups = groups_of(Address(*who, (), hints))
        if self._knowledge.is_per_round(who[2], hints.site):
            self._skip_other_rounds(groups, marks_in(hints.marks).checkpoint)
        address = Address(*who, tuple([counts[group] + 1 for group in groups]), hints)
        found, values = self._index.get((groups[0], address.counts[0]), ()), _values(hints)
        for slot in sorted(found, key=lambda one: _values(one.address.hints) != values):
            if not (slot.taken or call.named or self._may_answer(slot, hints)):
                continue
            if not slot.taken:
                for group, count in zip(groups, slot.address.counts, strict=True):
                    counts[group] = max(counts[group], count)
                return self._take(call, slot)
            if self._must_be_replayed(slot):
                raise ReplayError(
                    f"the recorded outcome of {call} went to another call with the same name and "
                    "arguments, because the calls ran in a different order than before. Give each "
                    "a key="
                )
        for group in groups:
            counts[group] += 1
        request = Request(call, address, callers)
        return request if self._left[groups[-1]] and not call.named else self._new(request)

    def _may_answer(self, slot: Slot, own: Hints) -> bool:
        if self._knowledge.is_per_round(slot.address.identity, own.site):
            recorded = slot.address.hints
            if marks_in(recorded.marks).checkpoint != marks_in(own.marks).checkpoint:
                return False
        return self._knowledge.may_answer(slot, own)

    def _skip_other_rounds(self, groups: Sequence[Hashable], checkpoint: str) -> None:
        """Count the equal calls of the rounds that a resumed loop has skipped."""
        counts, line = self._counts, groups[2]
        while found := self._index.get((line, counts[line] + 1)):
            if any(marks_in(one.address.hints.marks).checkpoint == checkpoint for one in found):
                return
            for group, count in zip(groups, found[0].address.counts, strict=True):
                counts[group] = max(counts[group], count)

    def choose(self, request: Request) -> Slot:
        """Return the slot that the order of the calls selects, or a new one."""
        call, address, _ = request
        branch, conflict = address.hints.branch, False
        for slot in self._candidates(address):
            is_recompiled = self._knowledge.is_recompiled(slot)
            if self._is_of_another_branch(slot.address.hints, branch, is_recompiled):
                continue
            if differ_in_unchanged_code(slot.address.hints.site, address.hints.site):
                conflict = conflict or self._must_be_replayed(slot)
            elif self._may_be_own(slot, request) and self._may_answer(slot, address.hints):
                may_be_late = is_recompiled and not self._may_start_branches()
                return self._adopt(self._earliest(slot, request) if may_be_late else slot, request)
        if conflict and not self._knowledge.is_per_round(address.identity, address.hints.site):
            raise ReplayError(
                f"{call} was recorded at another line of the same code, so the handler took a "
                "different path than before. Read the time, random numbers and external data in "
                "steps, or give the call a key="
            )
        return self._new(request)

    def _earliest(self, slot: Slot, request: Request) -> Slot:
        """Return a slot, or an earlier equal one whose branch this run has not started. Python 3.11
        recorded the calls inside `asyncio.wait_for` under such a branch."""
        chosen, own = slot.address, request.address.hints
        who = chosen[:3]
        while self._lowest[who] < chosen.counts[-1] and not any(
            not one.taken and self._must_be_replayed(one)
            for one in self._index.get((who, self._lowest[who]), ())
        ):
            self._lowest[who] += 1
        for count in range(self._lowest[who], chosen.counts[-1]):
            for one in self._index.get((who, count), ()):
                hints = one.address.hints
                if (
                    not one.taken
                    and hints.branch != chosen.hints.branch
                    and hints.state == chosen.hints.state
                    and self._knowledge.is_recompiled(one)
                    and not self._is_of_another_branch(hints, own.branch, True)
                    and self._must_be_replayed(one)
                    and self._may_be_own(one, request)
                    and self._may_answer(one, own)
                ):
                    return one
        return slot

    def _candidates(self, address: Address) -> Iterator[Slot]:
        """Yield the slots that no call has taken and order may select, the likeliest first."""
        counted = zip(groups_of(address), address.counts, strict=True)
        usual = [self._index.get(at, ()) for at in counted]
        alike = (
            slot
            for at in _without_code(address)
            for slot in self._index_without_code.get(at, ())
            if not (
                slot.taken or differ_in_unchanged_code(slot.address.hints.site, address.hints.site)
            )
        )
        return (slot for slot in chain(*usual[:2], alike, *usual[2:]) if not slot.taken)

    @cached_property
    def _index_without_code(self) -> dict[Hashable, list[Slot]]:
        index = defaultdict(list)
        for slot in sorted(self._recorded, key=lambda one: one.address.counts[-1]):
            address, is_recompiled = slot.address, self._knowledge.is_recompiled(slot)
            # Order suffices outside branches. A lambda without a place could pass for any other.
            is_known = marks_in(address.hints.marks).place or "<lambda>" not in address.identity
            if is_recompiled or (address.hints.branch and is_known):
                for at in _without_code(address)[: None if is_recompiled else -1]:
                    index[at].append(slot)
        return index

    def _may_be_own(self, slot: Slot, request: Request) -> bool:
        recorded, own = slot.address.hints, request.address.hints
        if recorded.function != own.function and any(
            recorded.function in code.inner_functions for code in request.callers
        ):
            return False  # it belongs to a lambda that still exists next to this one
        if recorded.site == own.site or self._must_be_replayed(slot):
            return True
        # Order says nothing about what a failed attempt did on its way out.
        if request.call.kind is Kind.WAIT:
            found = self._history.outcome(slot)
            if found is None and not slot.dropped:
                return True  # it is still pending
            if found is None or found.entry.state is JournalState.TIMED_OUT:
                return False  # its deadline may be that of another wait
        is_same = (recorded.branch, recorded.state) == (own.branch, own.state)
        is_same = is_same and self._knowledge.is_same_function(slot, own)
        return is_same or not self._observed_at(slot)

    def _observed_at(self, slot: Slot) -> int:
        found = slot.failure or self._history.outcome(slot)
        return 0 if found is None else found.position

    def _must_be_replayed(self, slot: Slot) -> bool:
        found = slot.failure or self._history.outcome(slot)
        if found is None or self._history.is_abandoned(found.position):
            return False
        # A retry need not pass through the exception handlers of the attempt that failed.
        return not slot.address.hints.cleanup or found.entry.attempt == self._claim.attempt

    def _new(self, request: Request) -> Slot:
        call, address, _ = request
        who, count = groups_of(address)[-1], address.counts[-1]
        if (who, count) in self._index:  # the count names the scope of nested calls
            count = max(self._highest[who], self._counts[who]) + 1
            self._counts[who] = count
            address = address._replace(counts=(*address.counts[:-1], count))
        return self._open(call, self._history.slot(address))

    def _adopt(self, slot: Slot, request: Request) -> Slot:
        """Take a slot that order has selected. If its failure was dropped, the call takes over only
        its count, which names the scope of nested calls, and is recorded under its own hints."""
        call, address, _ = request
        is_same = slot.address.hints[:-1] == address.hints[:-1]
        if not slot.dropped or self._observed_at(slot) or is_same:
            return self._take(call, slot)
        slot.taken = True
        counts = (*address.counts[:-1], slot.address.counts[-1])
        return self._take(call, self._history.slot(address._replace(counts=counts)))

    def _take(self, call: Call, slot: Slot) -> Slot:
        self._left[groups_of(slot.address)[-1]] -= 1
        return self._open(call, slot)

    def _open(self, call: Call, slot: Slot) -> Slot:
        """Find the key of the outcome, which has no hints if it is named or was recorded so."""
        slot.taken = True
        left = self._claim.handover
        if call.named:
            slot.key = call.identity
        elif call.kind is Kind.WAIT:
            plain = _plain_key(call.identity, slot.address.counts[-1])
            in_use = (Kind.WAIT, plain) in self._history.outcomes or (
                left and left.wait_key == plain
            )
            if in_use and self._history.outcome(slot) is None:
                slot.key = plain
        elif self._history.has_plain_steps and slot.failure is None:
            self._find_legacy_step(call, slot)
        if call.kind is Kind.WAIT and left is not None and left.wait_key == slot.key:
            slot.deadline_ms = left.wait_deadline_ms or slot.deadline_ms
        return slot

    def _find_legacy_step(self, call: Call, slot: Slot) -> None:
        for identity in legacy_identities(call):
            self._legacy_counts[identity] += 1
            key = _plain_key(identity, self._legacy_counts[identity])
            if (Kind.STEP, key) in self._history.outcomes and self._history.outcome(slot) is None:
                slot.key = key


def _values(hints: Hints) -> str:
    return marks_in(hints.marks).values


def _current_slots(history: History) -> Iterator[Slot]:
    """Yield the slots, except empty ones whose count another call has adopted since."""
    latest = {(one[:3], one.counts[-1]): slot for one, slot in history.slots.items()}
    for address, slot in history.slots.items():
        is_empty = slot.dropped and slot.failure is None and history.outcome(slot) is None
        if not is_empty or latest[address[:3], address.counts[-1]] is slot:
            yield slot


def _plain_key(identity: str, count: int) -> str:
    return identity if count == 1 else f"{identity}#{count}"
