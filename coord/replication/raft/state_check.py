"""The comparison of the members' states: the members exchange digests at equal applied indexes.

Theory of operation. From time to time, the leader names the last index of its log (`check`).
Connections keep the order of messages, so no node has applied an entry behind that index when the
message arrives. Every node can therefore freeze its state exactly there. It digests the frozen
state in slices while it keeps running, and sends the result to all other members (`digest`). Each
member compares for itself. A member whose state differs from that of a majority stops itself:
nothing that it says can be relied on, and the majority goes on without it. If no digest has a
majority, no node can know which state is right. That is reported, and the comparisons go on.

The work is bounded. After a digest, a node waits REST times as long as the digest took before it
names the next index. So the larger the state, the rarer the check. One view is open at a time, and
a few digests are kept of each member. A node that is busy, away or behind skips a round. Digests of
different schemes (made by different versions of the program) are not compared. The clocks of other
nodes do not matter, and this module does no I/O.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Collection, Mapping
from enum import Enum

from coord.common.records import dataclass
from coord.replication.background import IDLE, UNHURRIED
from coord.replication.errors import DivergenceError
from coord.replication.membership import Electorate
from coord.replication.messages import Message
from coord.replication.port import DigestGivenUpError, DigestSource
from coord.replication.raft.outbox import Outbox

REST = 3  # times the duration of a digest, which takes at most a 25th of the node's time
KEEP = 4  # digests kept of each member: those of the highest indexes


class StateVerdict(Enum):
    """The result for one node of comparing the digests of one index."""

    OPEN = "open"  # no difference so far, but no majority yet
    AGREES = "agrees"
    DIVERGED = "diverged"  # a majority has another state
    SPLIT = "split"  # there are differences, and no majority so far


def judge(self_id: str, voters: Collection[str], digests: Mapping[str, str]) -> StateVerdict:
    """Compare this node's digest with the known digests of the voters for the same index."""
    own = digests.get(self_id)
    if own is None:
        return StateVerdict.OPEN
    majority = majority_digest(voters, digests)
    if majority is not None:
        return StateVerdict.AGREES if own == majority else StateVerdict.DIVERGED
    return StateVerdict.OPEN if set(digests.values()) == {own} else StateVerdict.SPLIT


def majority_digest(voters: Collection[str], digests: Mapping[str, str]) -> str | None:
    """Return the digest that more than half of the voters share, or None."""
    counted = Counter(digests[voter] for voter in voters if voter in digests)
    for found, count in counted.most_common(1):
        if count * 2 > len(voters):
            return found
    return None


@dataclass(frozen=True, slots=True)
class _Work:
    index: int
    source: DigestSource
    began_at: float


class StateCheck:
    """The role of one node in the comparison. It raises DivergenceError when this node has to stop.

    `problem` describes a difference that is not this node's fault; it is empty if there is none. If
    `interval_s` is 0, states are never compared. `checked_index` is the last index at which a
    majority, including this node, was seen to have the same state."""

    def __init__(
        self,
        electorate: Electorate,
        interval_s: float,
        begin: Callable[[], DigestSource],
        outbox: Outbox,
        now: Callable[[], float],
    ) -> None:
        self._electorate = electorate
        self._self_id = electorate.self_id
        self._interval_s = interval_s
        self._begin_digest = begin
        self._outbox = outbox
        self._now = now
        self._due_at = now() + interval_s
        self._target: int | None = None  # freeze the state when exactly this index is applied
        self._work: _Work | None = None
        self._known: dict[str, dict[int, tuple[str, str]]] = {}  # member: index: scheme, digest
        self._split: tuple[int, float] | None = None  # index, and when the split was noticed
        self.rest = IDLE  # rest after a slice, as a multiple of its duration
        self.checked_index = 0
        self.problem = ""
        self.handlers: dict[str, Callable[[str, Message], None]] = {"digest": self._on_digest}

    # Start of a comparison

    def tick(self, applied_index: int, leads_up_to: int | None) -> None:
        """Start a comparison if one is due, and report old splits. `leads_up_to` is the end of the
        log if this node leads."""
        now = self._now()
        if leads_up_to is not None and now >= self._due_at and self._wanted(leads_up_to):
            self._due_at = now + self._interval_s
            self._target = leads_up_to
            for peer_id in self._electorate.peers:
                self._outbox.transmit(peer_id, self._outbox.make("check", index=leads_up_to))
        if self._target is not None and applied_index >= self._target:
            self._freeze()
        self._report_split(now)

    def named(self, index: int, applied_index: int) -> None:
        """Note that the leader wants to compare the states after `index`."""
        if self._work is None and index >= applied_index:
            self._target = index
            if index == applied_index:
                self._freeze()

    def before_apply(self, index: int) -> None:
        """Freeze the state if the entry at `index` is the first one behind the target."""
        if self._target is not None and index > self._target:
            self._freeze()

    def state_replaced(self, index: int) -> None:
        """Note that the state was replaced by the one after `index`."""
        if self._target is not None and index > self._target:
            self._target = None

    def _wanted(self, index: int) -> bool:
        """Return whether a comparison can find anything new. It cannot if all members are known to
        agree at this index."""
        if not self._interval_s or not self._electorate.peers or self._work is not None:
            return False
        digests = self._digests(index)
        return len(digests) <= len(self._electorate.peers) or len(set(digests.values())) > 1

    # Making the digest

    def step(self) -> bool:
        """Do a slice of a digest. Return True if there is more to do at once."""
        work = self._work
        if work is None:
            return False
        try:
            digest = work.source.next_slice()
        except DigestGivenUpError:  # too much changed meanwhile: the next one is made faster
            self._end(work, UNHURRIED)
            self._due_at = max(self._due_at, self._now() + self._interval_s)
            return False
        if digest is None:
            return True
        self._end(work, IDLE)
        now = self._now()
        rest_s = max(self._interval_s, REST * (now - work.began_at))
        self._due_at = max(self._due_at, now + rest_s)
        self._tell(work.index, work.source.scheme, digest)
        return False

    def _end(self, work: _Work, rest: float) -> None:
        self._work = None
        self.rest = rest
        work.source.close()

    def _freeze(self) -> None:
        index, self._target = self._target, None
        if index is not None and self._work is None:
            self._work = _Work(index, self._begin_digest(), self._now())

    def _tell(self, index: int, scheme: str, digest: str) -> None:
        self._note(self._self_id, index, scheme, digest)
        fields = {"index": index, "scheme": scheme, "digest": digest}
        for peer_id in self._electorate.peers:
            self._outbox.transmit(peer_id, self._outbox.make("digest", **fields))
        self._compare(index)

    # Comparison

    def _on_digest(self, peer_id: str, message: Message) -> None:
        self._note(peer_id, message["index"], message["scheme"], message["digest"])
        self._compare(message["index"])

    def _note(self, member: str, index: int, scheme: str, digest: str) -> None:
        known = self._known.setdefault(member, {})
        known[index] = (scheme, digest)
        if len(known) > KEEP:
            del known[min(known)]

    def _digests(self, index: int) -> dict[str, str]:
        """Return the digests for this index that are comparable with this node's, by member."""
        own = self._known.get(self._self_id, {}).get(index)
        found = {member: known[index] for member, known in self._known.items() if index in known}
        return {m: digest for m, (scheme, digest) in found.items() if own and scheme == own[0]}

    def _compare(self, index: int) -> None:
        digests = self._digests(index)
        voters = self._electorate.membership.voters
        match judge(self._self_id, voters, digests):
            case StateVerdict.AGREES:
                self._agreed(index, digests)
            case StateVerdict.DIVERGED:
                raise DivergenceError(_diverged(self._self_id, index, digests, len(voters)))
            case StateVerdict.SPLIT if self._split is None:
                self._split = (index, self._now())
            case _:
                return

    def _agreed(self, index: int, digests: Mapping[str, str]) -> None:
        own = digests[self._self_id]
        others = sorted(member for member, digest in digests.items() if digest != own)
        self.checked_index = max(self.checked_index, index)
        self._split = None
        self.problem = ""
        if others:
            self.problem = (
                f"the state of {', '.join(others)} after entry {index} differs from the majority, "
                "which includes this node; a diverged node stops itself"
            )

    def _report_split(self, now: float) -> None:
        """Report a split, after the missing digests had time to arrive."""
        if self._split is None or now - self._split[1] < self._interval_s:
            return
        index, self._split = self._split[0], None
        digests = self._digests(index)
        if judge(self._self_id, self._electorate.membership.voters, digests) is StateVerdict.SPLIT:
            self.problem = (
                f"the states after entry {index} differ and no majority agrees, so the correct one "
                f"is unknown: {_listed(digests)}. Start the missing members, then compare again "
                "with `coord digest`"
            )


def _diverged(self_id: str, index: int, digests: Mapping[str, str], voters: int) -> str:
    others = {member: digest for member, digest in digests.items() if member != self_id}
    return (
        f"the state of this node after entry {index} differs from the majority of the {voters} "
        f"voting members. Digest here: {digests[self_id]}; elsewhere: {_listed(others)}. This "
        "node's data cannot be trusted, so it is stopping. Move its data directory away and keep "
        "it for analysis, then start the node with an empty one: it rejoins automatically"
    )


def _listed(digests: Mapping[str, str]) -> str:
    return ", ".join(f"{member} {digest}" for member, digest in sorted(digests.items()))
