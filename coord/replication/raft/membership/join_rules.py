"""The rules for joining a cluster, and for voting in it. Pure.

A node that lost its data directory has forgotten its votes and its acknowledgements. If it voted at
once, it could vote twice in a term, or help to elect a leader that lacks entries which the node had
acknowledged. If it only followed, it could confirm entries and reads to a leader whose successor it
had voted for. So a node with a new directory is silent at first and asks all other members what
they know. Each question carries a nonce of this run, so that no answer is older than the loss. The
members answer from durable facts.

Founding. No node has any data: all of them are new, and no other node calls this one as a member.
Each node then chooses the founders, once and durably: the members, with the incarnations that it
saw. It may vote as soon as every other member has chosen the same founders, or one member with the
same founders already votes. A directory that is lost later gets another incarnation, which is in no
list of founders, and no node chooses a second time. So a node that lost its directory cannot pass
for a founder. Nodes that were restored from the same backup found a cluster in the same way, and
never rejoin one.

Empty nodes cannot tell whether a cluster exists that does not reach them. So only a node with the
operator's permission, or a restored one, is the first to choose. Any other node chooses once a peer
has chosen the founders that it sees. Those include its own incarnation, so a permission that was
used before this directory existed does not count.

Admission. The leader appends an entry when the node asks, and admits the node once that entry is
committed, which happens without it. Every candidate that has one of the node's lost votes lacks
that entry, so it can no longer win a later term. The node adopts the leader's term and follows.
None of this depends on who the node believes the members to be. A new learner takes the same path.
An admitted node discards any founders that it chose. They are not those of the leader's cluster, or
it would already vote, and their agreement must not let it vote in this one.

Catching up. The node may vote once its log durably holds everything up to a commit index that a
leader sent after the admission, and a committed entry of that leader's own term. The log then holds
everything that was committed with the lost acknowledgements (Raft section 5.4.3), and the node
refuses every candidate of that term or an earlier one. It need not hold later commits.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence

from coord.common.records import dataclass
from coord.replication.membership import Membership, same_ids
from coord.replication.raft.plausibility import MAX_AHEAD
from coord.storage.wal import Founders, JoinState, Standing

_REMEDIES = (
    "If the cluster exists, list its members in `members` and check that they can be reached, or "
    "put this node's data directory back. To found a new cluster, stop one node, run `coord "
    "bootstrap` on its data directory and start it again, unless another member has that permission"
)


@dataclass(frozen=True, slots=True)
class Facts:
    """The facts that a member reported about itself. They were durable when it reported them.

    `virgin`: the member has term 0, no vote and no log, or is restored and has taken no part
    yet. `admits`: it leads, and admits this node."""

    incarnation: int
    virgin: bool
    votes: bool
    term: int
    founders: Founders
    membership: Membership
    admits: bool = False
    history_id: str = ""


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
    self_id: str,
    own: JoinState,
    virgin: bool,
    known: Membership,
    answers: Mapping[str, Facts],
    callers: Collection[str] = (),
    may_found: bool = False,
) -> Decision:
    """Return what a node that does not vote yet does next.

    `answers` holds the answers to the questions of this run, by peer. `virgin` and `known` describe
    this node. `callers` are the unknown nodes that have called it as a member. `may_found`: it has
    the permission to found a cluster."""
    founders = own.founders
    if founders and any(facts.votes and facts.founders == founders for facts in answers.values()):
        return BeginToVote()
    if unlikely := _differ_beyond_reason(answers):
        return Wait(unlikely)
    latest = _latest(known, answers)
    peers = [peer for peer in latest.voters if peer != self_id]
    if founders and all(p in answers and answers[p].founders == founders for p in peers):
        return BeginToVote()
    if own.origin and any(facts.votes for facts in answers.values()):
        return Wait(
            "the other members were restored without this node; to join them, start it with an "
            "empty data directory"
        )
    if own.standing is Standing.FOLLOWS:
        return Wait("copying the log; this node will vote once it has all committed entries")
    if admitted_in := [facts.term for facts in answers.values() if facts.admits]:
        return Follow(max(admitted_in))
    if latest.find(self_id) is None:
        return Wait(
            f"this node is not a member (members: {', '.join(latest.ids)}): add it to the cluster "
            "first"
        )
    if any(facts.votes for facts in answers.values()):
        return _await_admission(self_id, latest, answers)
    if callers:
        return Wait(
            f"an existing cluster counts this node as a member, so it will not start a new one. To "
            f"join it, list {', '.join(sorted(callers))} in `members`, and check that they can be "
            "reached. If that cluster is obsolete, stop its nodes and then restart this one"
        )
    return _found(self_id, own, virgin, known, answers, may_found=may_found or bool(own.origin))


def has_caught_up(goal: int, durable_term: int | None, term: int, durable: int) -> bool:
    """Return whether the log holds everything that was committed.

    `goal` is a commit index that the leader of `term` sent. `durable` is the last index of this log
    that is committed and on disk, and `durable_term` the term of that entry. If the entry is of the
    leader's own term, all entries before it match as well."""
    return durable_term == term and durable >= goal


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


def _latest(known: Membership, answers: Mapping[str, Facts]) -> Membership:
    """Return the latest membership. At the same index, prefer the one from a node that votes."""
    told = [(facts.membership.index, facts.votes, peer) for peer, facts in answers.items()]
    if not told:
        return known
    index, votes, peer = max(told)
    if (index, votes) > (known.index, False):
        return answers[peer].membership
    return known


def _await_admission(self_id: str, latest: Membership, answers: Mapping[str, Facts]) -> Wait:
    """Explain why no leader has admitted this node yet."""
    peers = [peer for peer in latest.voters if peer != self_id]
    missing = ", ".join(peer for peer in peers if peer not in answers)
    voting = [peer for peer in peers if peer in answers and answers[peer].votes]
    quorum = len(latest.voters) // 2 + 1
    if len(voting) < quorum and missing:
        return Wait(
            f"waiting for a response from {missing}: a node without data can only join while "
            f"{quorum} other nodes are voting"
        )
    if len(voting) < quorum:
        return Wait(
            f"only {len(voting)} other nodes are voting, and {quorum} are required: either the "
            "rest are also being admitted, or a majority of the nodes have lost their data; in "
            "that case, restore a data directory that was moved away, or see 'coord recover'"
        )
    return Wait("waiting to be admitted, which needs a leader that can commit a write")


def _found(
    self_id: str,
    own: JoinState,
    virgin: bool,
    known: Membership,
    answers: Mapping[str, Facts],
    *,
    may_found: bool,
) -> Decision:
    """Decide while no node votes: either the cluster is being founded, or the nodes that voted have
    lost their data."""
    peers = [peer for peer in known.voters if peer != self_id]
    lists = [known, *(answers[peer].membership for peer in peers if peer in answers)]
    if not same_ids(lists):
        shown = sorted({", ".join(one.ids) for one in lists})
        return Wait(f"the nodes are configured with different members: {'; '.join(shown)}")
    is_permitted = may_found or own.founders or any(one.founders for one in answers.values())
    if missing := [peer for peer in peers if peer not in answers]:
        why = (
            f"waiting for a response from {', '.join(missing)}: a node without data joins a "
            "running cluster, and a new cluster needs all of its members to be up once"
        )
        return Wait(why if is_permitted else f"{why}. {_REMEDIES}")
    strangers = [peer for peer in peers if not answers[peer].virgin]
    if strangers or not virgin:
        return Wait(
            f"no node is voting, but {', '.join(strangers or [self_id])} has data: restore the "
            "data directories that were moved away"
        )
    seen = tuple(sorted({self_id: own.incarnation, **_incarnations(peers, answers)}.items()))
    if not own.founders and all(answers[peer].founders in ((), seen) for peer in peers):
        if may_found or any(answers[peer].founders for peer in peers):
            return Choose(seen)
        return Wait(f"this node has no data, and no permission to found a cluster. {_REMEDIES}")
    if seen == own.founders:
        return Wait("waiting for the other members to agree on the founding members")
    return Wait(
        "the data directory of a founding member is missing; put it back if you have it. Otherwise "
        "stop all nodes, move all their data directories away, run `coord bootstrap` for one of "
        "them and restart them, which starts an empty cluster"
    )


def _incarnations(peers: Sequence[str], answers: Mapping[str, Facts]) -> dict[str, int]:
    return {peer: answers[peer].incarnation for peer in peers}
