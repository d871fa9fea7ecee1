"""Reads stored data: which entry of a default journal belongs to a call, back to release 0.1.0.

Calls of one identity get their entries in order, and a branch gets its own back if it can. If the
function is bound to data, as a closure or an object's method is, the entry must also show that
data. The judge then verifies the choice, because it requires every entry in its recorded place."""

from __future__ import annotations

from collections import Counter, defaultdict, deque
from collections.abc import Callable, Collection, Container, Hashable, Iterable

from agentnode.replay.journal.call import Call, Kind, legacy_identities
from agentnode.replay.journal.history import History
from agentnode.replay.journal.marks import Hints
from agentnode.replay.journal.slots import Address, Slot, shortened
from agentnode.replay.reader.hints import stable_part


class Slots:
    """Counts the calls of one run. `recorded` has the slots of the journal, each with the address
    of a call that may take it. `started` has the hints of the run's branches."""

    def __init__(
        self,
        history: History,
        recorded: Iterable[tuple[Address, Slot]],
        wait_key: str,
        started: Container[str],
    ) -> None:
        self._history, self._wait_key, self._started = history, wait_key, started
        self._counts: Counter[Hashable] = Counter()
        self._used: dict[Hashable, set[int]] = defaultdict(set)
        self._states: dict[Hashable, set[str]] = defaultdict(set)
        self._recorded: dict[Hashable, deque[Slot]] = defaultdict(deque)
        for address, slot in sorted(recorded, key=lambda one: one[0].counts[-1]):
            kind, _, identity, counts, hints = address
            self._used[who := (kind, identity)].add(counts[-1])
            self._states[who].add(hints.state)
            for group in _groups(hints):
                self._recorded[who, group].append(slot)

    def states_of(self, call: Call) -> Collection[str]:
        """Return the hints `state` of the recorded calls with this identity."""
        return self._states.get((call.kind, shortened(call.identity)), ())

    def of_named(self, call: Call) -> Slot:
        """Return the slot of a call with a key."""
        self._counts[who := (call.kind, True, shortened(call.identity))] += 1
        slot = self._history.slot(Address(*who, (self._counts[who],), Hints()))
        slot.key, slot.taken = call.identity, True
        return slot

    def of_unnamed(self, call: Call, hints: Hints, fits: Callable[[Hints], bool]) -> Slot:
        """Return the slot of any other call. `fits` says whether recorded hints show its data."""
        who, groups = (call.kind, shortened(call.identity)), _groups(hints)
        self._counts.update((who, group) for group in groups)
        for group in groups:
            found = self._recorded.get((who, group), deque())
            while found and found[0].taken:
                found.popleft()
            for slot in found:
                recorded = slot.address.hints
                if not (slot.taken or self._is_of_another_branch(recorded, hints)) and fits(
                    recorded
                ):
                    return self._take(call, slot)
        used, count = self._used[who], self._counts[who, ()]
        used.add(count := max(used) + 1 if count in used else count)
        # The default rules count a call in six groups, of which the last has all equal calls.
        own, in_branch = self._counts[who, groups[0]], self._counts[who, groups[3]]
        counts = own, own, in_branch, count, count, count
        return self._take(
            call, self._history.slot(Address(call.kind, False, who[1], counts, hints))
        )

    def _is_of_another_branch(self, recorded: Hints, own: Hints) -> bool:
        """The objects of a branch may have changed since, so its plain arguments count too."""
        if recorded.branch == own.branch:
            return False
        stable = stable_part(recorded.branch)
        return (recorded.branch if stable == stable_part(own.branch) else stable) in self._started

    def _take(self, call: Call, slot: Slot) -> Slot:
        """Up to 0.2.0, the key of an outcome was its identity with a count, and had no hints."""
        slot.taken, history = True, self._history
        if call.kind is Kind.WAIT:
            plain = _plain_key(call.identity, slot.address.counts[-1])
            is_used = (Kind.WAIT, plain) in history.outcomes or plain == self._wait_key
            if is_used and history.outcome(slot) is None:
                slot.key = plain
        elif history.has_plain_steps and slot.failure is None:
            for identity in legacy_identities(call):
                self._counts[identity] += 1
                plain = _plain_key(identity, self._counts[identity])
                if (Kind.STEP, plain) in history.outcomes and history.outcome(slot) is None:
                    slot.key = plain
        return slot


def _groups(hints: Hints) -> tuple[Hashable, ...]:
    """Return the groups in which a call looks for its entry, narrowest first."""
    branch, stable, state = hints.branch, stable_part(hints.branch), hints.state
    return (
        ("branch", branch, state),
        ("stable", stable, state),
        ("branch", branch),
        ("stable", stable),
        ("state", state),
        (),
    )


def _plain_key(identity: str, count: int) -> str:
    return identity if count == 1 else f"{identity}#{count}"
