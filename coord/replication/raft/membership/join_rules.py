"""The rules for joining a cluster, and for voting in it. Pure.

A node that lost its data directory has forgotten its votes and its acknowledgements. If it voted at
once, it could vote twice in a term, or help to elect a leader that lacks entries which the node had
acknowledged. If it only followed, it could confirm entries and reads to a leader whose successor it
had voted for. So a node with a new directory is silent at first and asks all other members what
they know. Each question carries a nonce of this run, so that no answer is older than the loss. The
members answer from durable facts.

Founding. No node has any data: all of them are new. Each node then chooses the founders, once and
durably: the members, with the incarnations that it saw. It may vote as soon as every other member
has chosen the same founders, or one member with the same founders already votes. A directory that
is lost later gets another incarnation, which is in no list of founders, and no node chooses a
second time. So a node that lost its directory cannot pass for a founder. Nodes that were
restored from the same backup found a cluster in the same way, and never rejoin one.

Rejoining. All other voters have answered, and a majority of the cluster still votes. The latest
membership that any of them named says who the voters are. For every leader that this node can have
voted for or acknowledged, one of the voters has stored the term. So all promises of this node are
of terms up to M, the highest term in the answers. The node raises its own term to M and follows.
What it acknowledges from now on, to leaders of term M or later, contradicts no earlier vote. It may
vote once its log durably holds everything up to the commit index of such a leader. The leader must
have sent that commit index after it answered, and the entry at that index must be of the leader's
own term. Then the log holds everything that was ever committed with the lost acknowledgements (Raft
section 5.4.3). In that leader's term, the node counts as having voted for the leader.

Joining. A node that was added as a learner takes the same path, but answers from a majority of the
voters are enough for it to follow. Its vote does not count while it is a learner. It may have been
promoted before, or have been a voter in an earlier life. Even then, any majority has a node that
knows of its promises: another voter that elected the leader in question, or a node that has the
membership change which removed this one.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from coord.common.records import dataclass
from coord.replication.membership import Membership, same_ids
from coord.replication.raft.plausibility import MAX_AHEAD
from coord.storage.wal import Founders, JoinState, Standing


@dataclass(frozen=True, slots=True)
class Facts:
    """The facts that a member reported about itself. They were durable when it reported them.

    `virgin`: the member has term 0, no vote and no log, or is restored and has taken no part
    yet."""

    incarnation: int
    virgin: bool
    votes: bool
    term: int
    founders: Founders
    membership: Membership


@dataclass(frozen=True, slots=True)
class Choose:
    """The decision to choose these founders."""

    founders: Founders


@dataclass(frozen=True, slots=True)
class Follow:
    """The decision to raise the term to at least `term`, and then to follow."""

    term: int


@dataclass(frozen=True, slots=True)
class BeginToVote:
    """The decision to vote from now on: this node is a founder and never lost anything."""


@dataclass(frozen=True, slots=True)
class Wait:
    """The decision to wait, as nothing can be done yet. `why` is meant for people."""

    why: str


Decision = Choose | Follow | BeginToVote | Wait


def decide(
    self_id: str, own: JoinState, virgin: bool, known: Membership, answers: Mapping[str, Facts]
) -> Decision:
    """Return what a node that does not vote yet does next.

    `answers` holds the answers to the questions of this run, by peer. `virgin` and `known` describe
    this node."""
    founders = own.founders
    if founders and any(facts.votes and facts.founders == founders for facts in answers.values()):
        return BeginToVote()
    if unlikely := _differ_beyond_reason(answers):
        return Wait(unlikely)
    latest = _latest(known, answers)
    peers = [peer for peer in latest.voters if peer != self_id]
    missing = [peer for peer in peers if peer not in answers]
    if founders and not missing and all(answers[p].founders == founders for p in peers):
        return BeginToVote()
    if own.origin and any(facts.votes for facts in answers.values()):
        return Wait(
            "the other members were restored without this node; to join them, start it with an "
            "empty data directory"
        )
    if own.standing is Standing.FOLLOWS:
        return Wait("copying the log; this node will vote once it has all committed entries")
    own_entry = latest.find(self_id)
    if own_entry is None:
        return Wait(
            f"this node is not a member (members: {', '.join(latest.ids)}): add it to the cluster "
            "first"
        )
    if own_entry.learner:
        return _join(peers, answers)
    if missing:
        return Wait(f"waiting for a response from {', '.join(missing)}: {_reason(virgin)}")
    voters = sum(answers[peer].votes for peer in peers)
    if voters == 0:
        return _found(self_id, own, virgin, known, answers)
    quorum = len(latest.voters) // 2 + 1
    if voters < quorum:
        return Wait(
            f"only {voters} other nodes are voting, and {quorum} are required: either the rest are "
            "also being admitted, or a majority of the nodes have lost their data; in that case, "
            "restore a data directory that was moved away, or see 'coord recover'"
        )
    return Follow(max(answers[peer].term for peer in peers))


def has_caught_up(told_commit: int, told_term: int | None, term: int, durable: int) -> bool:
    """Return whether the log holds everything that was committed.

    `told_commit` is the leader's commit index, `told_term` the term of that entry in this log, and
    `term` the leader's term. `durable` is the last index of this log that is on disk. If the entry
    is of the leader's own term, all entries before it match as well."""
    return told_term == term and durable >= told_commit


def _differ_beyond_reason(answers: Mapping[str, Facts]) -> str:
    """Return what is wrong if one of the answers cannot be right, or "".

    A node without data would believe such an answer."""
    for what, numbers in (
        ("terms", {peer: facts.term for peer, facts in answers.items()}),
        ("memberships", {peer: facts.membership.index for peer, facts in answers.items()}),
    ):
        if numbers and max(numbers.values()) - min(numbers.values()) > MAX_AHEAD:
            listed = ", ".join(f"{peer} {number}" for peer, number in sorted(numbers.items()))
            return (
                f"the {what} reported by the other nodes are implausibly far apart, so one must "
                f"be wrong: {listed}"
            )
    return ""


def _reason(virgin: bool) -> str:
    if virgin:
        return (
            "a node without data can only join once it has reached all members (a new cluster "
            "needs all of its members to be up once)"
        )
    return "this node has not been admitted yet, which requires reaching all members"


def _latest(known: Membership, answers: Mapping[str, Facts]) -> Membership:
    """Return the latest membership. At the same index, prefer the one from a node that votes."""
    told = [(facts.membership.index, facts.votes, peer) for peer, facts in answers.items()]
    if not told:
        return known
    index, votes, peer = max(told)
    if (index, votes) > (known.index, False):
        return answers[peer].membership
    return known


def _join(peers: Sequence[str], answers: Mapping[str, Facts]) -> Decision:
    voting = [peer for peer in peers if peer in answers and answers[peer].votes]
    quorum = len(peers) // 2 + 1
    if len(voting) < quorum:
        missing = ", ".join(peer for peer in peers if peer not in voting)
        return Wait(f"waiting for responses from {quorum} voters; none yet from {missing}")
    return Follow(max(answers[peer].term for peer in peers if peer in answers))


def _found(
    self_id: str, own: JoinState, virgin: bool, known: Membership, answers: Mapping[str, Facts]
) -> Decision:
    """Decide while no node votes: either the cluster is being founded, or the nodes that voted have
    lost their data."""
    peers = [peer for peer in known.voters if peer != self_id]
    lists = [known, *(answers[peer].membership for peer in peers if peer in answers)]
    if not same_ids(lists):
        shown = sorted({", ".join(one.ids) for one in lists})
        return Wait(f"the nodes are configured with different members: {'; '.join(shown)}")
    strangers = [peer for peer in peers if not answers[peer].virgin]
    if strangers or not virgin:
        return Wait(
            f"no node is voting, but {', '.join(strangers or [self_id])} has data: restore the "
            "data directories that were moved away"
        )
    seen = tuple(sorted({self_id: own.incarnation, **_incarnations(peers, answers)}.items()))
    if not own.founders and all(answers[peer].founders in ((), seen) for peer in peers):
        return Choose(seen)
    if seen == own.founders:
        return Wait("waiting for the other members to agree on the founding members")
    return Wait(
        "a data directory was lost while the cluster was being bootstrapped; the cluster has no "
        "data yet, so stop all nodes, move all their data directories away, and restart them"
    )


def _incarnations(peers: Sequence[str], answers: Mapping[str, Facts]) -> dict[str, int]:
    return {peer: answers[peer].incarnation for peer in peers}
