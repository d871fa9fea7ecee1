"""The invariants of every simulated run, checked while it runs.

Elections: there is at most one leader in a term. A node votes once in a term, even across restarts.
The term and vote on disk never go back, and are never behind what has left the node. A leader has
every committed entry (leader completeness).

Logs: a node starts only from durable data. Logs that agree at one entry agree on all entries before
it (log matching). Every node has the same entry at the same index, with the same replies (committed
prefix, state machine safety). Digests at equal applied indexes are equal, and equal to that of a
state machine that just applied the log. An acknowledged entry is durable on a majority by then, and
is never lost.

State: the invariants of the core hold (`coord.core.invariants`), within a state and from one state
to a later one.

Scheduling: no more is in use than limits, workers and keys allow, and what counts as in use is what
running tasks have (`chaos.sim.admission`).

Locks of runs: see `chaos.sim.run_locks`.

Members and time: a committed membership differs from the one before by one member. Cluster time
never runs faster than the fastest clock, so no lease is shortened. No fencing token is given out
twice.

Rules: whoever is revoked gets nothing done (`chaos.sim.workloads.rules`).

`chaos.sim.promises` judges what clients saw. The end of the run checks that the cluster made
progress.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from itertools import pairwise
from typing import Any

from chaos.sim.admission import Admission
from chaos.sim.nodes.base import Entry, SimNode
from chaos.sim.nodes.hardened import HardenedNode
from chaos.sim.nodes.service import THE_PRODUCT, SimBuild
from chaos.sim.plan import MAX_RATE
from chaos.sim.run_locks import LockChecks
from chaos.sim.workloads.rules import Revocations
from coord.core.base.invariants import InvariantViolation
from coord.core.batch import Applied
from coord.core.invariants import Marks, check_delta, check_state, mark
from coord.core.locks.commands import LockReply
from coord.core.tasks.commands.claim import Claimed
from coord.core.tasks.commands.match import Matched, MatchTasks
from coord.node.codec.commands import decode
from coord.node.codec.envelope import Envelope, decode_envelope, to_batch
from coord.replication.engine.evicted import is_evicted
from coord.replication.port import Member

STAMP_SLACK_MS = 2.0
DIGEST_EVERY = 256  # entries
CHECK_EVERY = 16  # entries


class Violation(AssertionError):  # noqa: N818 - a finding, not a failure of the simulator
    """A broken promise. The text says which one and where."""


class Invariants:
    """The invariants of one run."""

    def __init__(self, build: SimBuild = THE_PRODUCT) -> None:
        self._build = build
        self.leaders: dict[int, str] = {}  # term -> node
        self.votes: dict[tuple[str, int], str] = {}  # (node, term) -> candidate
        # node -> latest (term, candidate) that it sent
        self.promised: dict[str, tuple[int, str]] = {}
        self.stored: dict[str, int] = {}  # node -> latest term seen on its disk
        self.applied: dict[int, tuple[int, bytes]] = {}  # index -> (term, command)
        # index -> term by which it was committed; both rise together
        self.committed_in: dict[int, int] = {}
        self.results: dict[int, Applied] = {}
        self.values: dict[bytes, bytes] = {}  # key -> stored form
        self.digests: dict[int, str] = {}
        self.acknowledged: dict[int, tuple[int, bytes]] = {}
        self.memberships: dict[int, tuple[int, tuple[Member, ...]]] = {}  # index -> term, members
        self.highest_applied = 0
        self.machine = build.machine()  # has applied the entries in `applied`
        self._admission = Admission()
        self._locks = LockChecks()
        self._revocations = Revocations()
        self._marks: Marks | None = None  # of the state when it was last checked
        self._stamped: dict[tuple[int, bytes], list[float]] = {}  # term, entry -> when proposed
        self._slowest = float("inf")  # minimum of (stamp - fastest clock) so far
        self._tokens: dict[int, tuple[Any, ...]] = {}

    # Elections

    def leader(self, node: SimNode) -> None:
        """Check that the node is the only leader in its term, and that its log is complete."""
        known = self.leaders.setdefault(node.term, node.node_id)
        if known != node.node_id:
            raise Violation(f"two leaders in term {node.term}: {known} and {node.node_id}")
        self._complete(node)

    def leases(self, leader: SimNode, nodes: Iterable[SimNode]) -> None:
        """Check that the leases of earlier leaders are over."""
        for node in nodes:
            if node.has_lease() and node.term < leader.term:
                raise Violation(f"{leader.node_id} leads while {node.node_id} has a leader lease")

    def _complete(self, node: SimNode) -> None:
        """Check that a leader has all entries that were committed in earlier terms.

        A node that was stalled may win an old term late, after later terms have committed more
        entries. That harms nobody.
        """
        log = node.log()
        first, last, term = log[0][1], log[-1][1], node.term
        for index, committed_in in self.committed_in.items():
            if committed_in >= term:
                break
            if index > last:
                raise Violation(
                    f"{node.node_id} leads term {term} with a log up to {last}, entry {index} "
                    f"was committed in term {committed_in} at the latest"
                )
            committed = self.applied[index][0]
            if index >= first and committed != log[index - first][2]:
                raise Violation(
                    f"{node.node_id} leads term {term} with an entry {index} of term "
                    f"{log[index - first][2]}, the one of term {committed} was committed"
                )

    def votes_for(self, node_id: str, term: int, candidate: str) -> None:
        """Check a vote that has left the node. The candidacy of a node counts as a vote for
        itself."""
        known = self.votes.setdefault((node_id, term), candidate)
        if known != candidate:
            raise Violation(f"{node_id} voted twice in term {term}: {known} and {candidate}")
        if term >= self.promised.get(node_id, (0, ""))[0]:
            self.promised[node_id] = (term, candidate)

    def disk_vote(self, node: SimNode) -> None:
        """Check the vote that the disk would hold if the power failed now."""
        term, voted_for = node.stored_vote()
        if term < self.stored.get(node.node_id, 0):
            known = self.stored[node.node_id]
            raise Violation(f"the term on the disk of {node.node_id} fell from {known} to {term}")
        self.stored[node.node_id] = term
        told = self.promised.get(node.node_id)
        if told is None:
            return
        if term < told[0] or (term == told[0] and voted_for != told[1]):
            raise Violation(
                f"{node.node_id} has told of its vote for {told[1]} in term {told[0]}, and its "
                f"disk says {voted_for} in term {term}"
            )

    def disk_lost(self, node_id: str) -> None:
        """Forget what was on a node's disk. Its votes for those who have won still hold.

        It may vote again in a term whose candidate has not won, because its admission ensures that
        this candidate never will. If it did, `leader` would report it.
        """
        self.stored.pop(node_id, None)
        self.promised.pop(node_id, None)
        for (voter, term), candidate in list(self.votes.items()):
            if voter == node_id and self.leaders.get(term) != candidate:
                del self.votes[voter, term]

    # Logs

    def recovered(self, node: SimNode, at_stake: list[str]) -> None:
        """Check that a node starts only from durable data, because it counts that data as
        durable."""
        if at_stake:
            raise Violation(f"{node.node_id} starts from what is not durable: {at_stake}")

    def logs(self, nodes: list[SimNode]) -> None:
        """Check that every log has no gap, and that two logs that agree at one entry agree on all
        entries before it."""
        held = [(node.node_id, node.log()) for node in nodes]
        for node_id, log in held:
            if log[-1][1] - log[0][1] + 1 != len(log):
                raise Violation(
                    f"the log of {node_id} has {len(log)} entries from {log[0][1]} to {log[-1][1]}"
                )
        for position, (one, ours) in enumerate(held):
            for other, theirs in held[position + 1 :]:
                where = _mismatch(ours, theirs)
                if where:
                    raise Violation(
                        f"the logs of {one} and {other} match behind {where}, not there"
                    )

    def continues_snapshot(self, node: SimNode) -> None:
        """Check that the log and the members of a node that has loaded a snapshot agree with what
        was committed up to there."""
        applied = node.applied_index
        for _, index, term in node.log():
            known = self.applied.get(index) or self.memberships.get(index)
            if index <= applied and known is not None and known[0] != term:
                raise Violation(
                    f"{node.node_id} keeps entry {index} of term {term}, which conflicts with its "
                    "snapshot"
                )
        changes = [index for index in self.memberships if index <= applied]
        if changes:
            agrees = set(node.membership_now.values()) == set(self.memberships[max(changes)][1])
        elif not self.memberships and node.takes_part():
            agrees = node.members == node.voters == node.plan.node_ids
        else:
            return  # a node with a new disk begins with the members of its configuration
        is_settled = applied == node.commit_index and not node.uncommitted_changes()
        if is_settled and not agrees:
            raise Violation(f"{node.node_id} has other members than its snapshot {applied}")

    # Entries

    def stamped(self, term: int, data: bytes, now_s: float) -> None:
        """Record the creation of an entry. The same bytes can recur, because a leader's clock
        continues from an earlier entry after a failover or a refused write."""
        self._stamped.setdefault((term, data), []).append(now_s)

    def apply(self, node: SimNode, index: int, term: int, data: bytes, applied: Applied) -> None:
        """Check an entry that a node has applied, and its result."""
        known = self.applied.get(index)
        if known is None:
            self._first(node, index, term, data)
        elif known[1] != data:
            raise Violation(f"{node.node_id} applied another entry {index} than was committed")
        elif known[0] != term:
            raise Violation(f"{node.node_id} applied entry {index} of term {term}, not {known[0]}")
        expected = self.results[index]
        if expected.replies != applied.replies or expected.events != applied.events:
            raise Violation(f"{node.node_id} answered entry {index} differently")
        if index % DIGEST_EVERY == 0:
            self.state(node, index)

    def _first(self, node: SimNode, index: int, term: int, data: bytes) -> None:
        if index < self.highest_applied:
            raise Violation(f"{node.node_id} applied entry {index}, which was passed over before")
        self.applied[index] = (term, data)
        self.highest_applied = index
        known = next(reversed(self.committed_in.values()), 0)
        self.committed_in[index] = max(known, node.term)
        batch = to_batch(data, decode_command=self._build.decode)
        self.results[index] = applied = self.machine.apply(batch)
        self.values.update((ref.key, stored) for ref, stored in applied.values)
        self._time(term, data)
        commands = [request.command for request in batch.requests]
        wrong = self._revocations.check(batch.requests, applied.replies)
        wrong = wrong or self._admission.check(self.machine.state, commands)
        if wrong := wrong or self._locks.check(self.machine, batch, applied):
            raise Violation(f"after entry {index}, {wrong}")
        if index % CHECK_EVERY == 0:
            self._check_core()
        for token, holder in _granted(decode_envelope(data), applied):
            if self._tokens.setdefault(token, holder) != holder:
                raise Violation(f"entry {index} gives out token {token} again, to {holder}")

    def _check_core(self) -> None:
        """Check the invariants of the state machine."""
        state, domains = self.machine.state, self._build.domains
        try:
            check_state(state, domains)
            if self._marks is not None:
                check_delta(self._marks, state, domains)
        except InvariantViolation as violation:
            raise Violation(f"after entry {self.highest_applied}, {violation}") from violation
        self._marks = mark(state, domains)

    def _time(self, term: int, data: bytes) -> None:
        """Check that no more cluster time passes between two entries than on the fastest clock."""
        proposed = self._stamped.get((term, data))
        if not proposed:
            raise Violation("an entry was applied that nobody proposed")
        made_s = proposed.pop(0)  # the entries of a term are applied in the order of their creation
        behind = self.machine.now_ms - made_s * 1000 * MAX_RATE
        if behind > self._slowest + STAMP_SLACK_MS:
            raise Violation(
                f"cluster time ran {behind - self._slowest:.1f} ms ahead of every clock: leases "
                "were shortened"
            )
        self._slowest = min(self._slowest, behind)

    def state(self, node: SimNode, index: int) -> None:
        """Check that all nodes have the same state after `index`."""
        if index not in self.digests and index == self.highest_applied:
            self.digests[index] = self.machine.digest()
        digest = node.digest()
        if self.digests.setdefault(index, digest) != digest:
            raise Violation(f"{node.node_id} has another state after entry {index}")

    def acknowledge(self, index: int, term: int, nodes: list[SimNode]) -> None:
        """Check that an entry is durable on a majority when a client learns that it is committed. A
        node that is down may have it."""
        lacking = [n.node_id for n in nodes if n.alive and not n.holds(index, term)]
        if len(lacking) > (len(nodes) - 1) // 2:
            raise Violation(f"entry {index} is acknowledged and not durable on {lacking}")
        self.acknowledged[index] = (term, self.applied[index][1])

    # Members

    def reconfigured(
        self, node: SimNode, index: int, term: int, members: tuple[Member, ...]
    ) -> None:
        """Check a membership change that a node has applied."""
        known = self.memberships.setdefault(index, (term, members))
        if known != (term, members):
            raise Violation(f"{node.node_id} has other members after entry {index}")
        places = sorted(self.memberships)
        place = places.index(index)
        for one, other in pairwise(places[max(0, place - 1) : place + 2]):
            before, after = self.memberships[one][1], self.memberships[other][1]
            if len(set(before) ^ set(after)) > (1 if len(before) != len(after) else 2):
                raise Violation(f"the members of entries {one} and {other} differ by more than one")

    def changes(self, node: SimNode) -> None:
        """Check that a leader does not begin a change while another is uncommitted."""
        if node.leads() and node.uncommitted_changes() > 1:
            raise Violation(f"{node.node_id} has overlapping changes of the members under way")

    def removed(self, node: SimNode, nodes: Iterable[SimNode]) -> bool:
        """Return whether a running node may take itself for removed: a committed list omits it, and
        is not older than the committed list by which the node counts."""
        since = 0
        if isinstance(node, HardenedNode) and node.replica is not None:
            own = node.membership.index
            term, _ = self.memberships.get(own, (-1, ()))
            since = own if node.replica.log.term_at(own) in (term, None) else 0  # None: compacted
        lists = {index: members for index, (_, members) in self.memberships.items()}
        for one in nodes:  # during a long replay, no node may have applied a committed list yet
            if not isinstance(one, HardenedNode) or one.replica is None:
                continue
            if 0 < one.membership.index <= one.commit_index:
                lists.setdefault(one.membership.index, one.membership.members)
        return any(
            index >= since and all(member.node_id != node.node_id for member in members)
            for index, members in lists.items()
        )

    # The end

    def finish(self, node: SimNode) -> None:
        """Check that a node that has caught up has every acknowledged entry, and the state of a
        state machine that applied the whole log."""
        for index, entry in self.acknowledged.items():
            if self.applied.get(index) != entry:
                raise Violation(f"the acknowledged entry {index} was lost")
        if node.applied_index < max(self.acknowledged, default=0):
            raise Violation(f"{node.node_id} stands at {node.applied_index}, acknowledged is more")
        applied = max((i for i in self.applied if i <= node.applied_index), default=0)
        self._check_core()
        if applied == self.highest_applied and node.digest() != self.machine.digest():
            raise Violation(f"{node.node_id} ends with another state than the log gives")


def _mismatch(ours: list[Entry], theirs: list[Entry]) -> int:
    """Return the last index at which the entries of both logs differ although later ones match, or
    0.

    The first entry of a log stands for a snapshot, so its command has no meaning.
    """
    start = max(ours[0][1], theirs[0][1])
    end = min(ours[-1][1], theirs[-1][1])
    if end < start:
        return 0
    a = ours[start - ours[0][1] : end + 1 - ours[0][1]]
    b = theirs[start - theirs[0][1] : end + 1 - theirs[0][1]]
    if a[1:] == b[1:]:
        return start if a[0][2] != b[0][2] and len(a) > 1 else 0
    matching = False
    for one, other in zip(reversed(a), reversed(b), strict=True):
        if one[2] == other[2]:
            matching = True
            if _differ(one[0], other[0]) and one[1] != start:
                return one[1]
        elif matching:
            return one[1]
    return 0


def _differ(one: bytes, other: bytes) -> bool:
    """Compare two commands. Of one that is only on disk, the length is known."""
    return len(one) != len(other) if is_evicted(one) or is_evicted(other) else one != other


def _matched(command: MatchTasks, matched: Matched) -> Iterator[tuple[int, tuple[Any, ...]]]:
    for claim, reply in zip(command.claims, matched.replies, strict=True):
        if isinstance(reply, Claimed):
            request_id = claim.request_id
            for task_id, token, _, _ in reply.tasks:
                yield token, ("task", task_id, request_id.session_id, request_id.sequence)


def _granted(envelope: Envelope, applied: Applied) -> Iterator[tuple[int, tuple[Any, ...]]]:
    """Yield the fencing tokens in the replies of an entry, each with its holder and its purpose."""
    for item, reply in zip(envelope.items, applied.replies, strict=True):
        match reply:
            case Claimed(tasks):
                for task_id, token, _, _ in tasks:
                    yield token, ("task", task_id, item.session_id, item.sequence)
            case Matched():
                yield from _matched(decode(item.kind, item.raw), reply)
            case LockReply(True, token):
                yield token, ("lock", item.session_id)
