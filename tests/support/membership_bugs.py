"""Bugs that coord once had in its own Raft rules, and a blind search for each.

    python -m tests.support.membership_bugs [--minutes 10] [--first-seed N] [NAME ...]

The search is that of `tests.support.public_bugs`. Each plant takes away a single rule, and only as
far as its bug needs, so that no easier symptom gives it away.
"""

from __future__ import annotations

import sys
from collections.abc import Mapping
from dataclasses import replace

import pytest

from coord.replication.engine.pysyncobj import HardenedEngine
from coord.replication.membership import Membership
from coord.replication.peers import handshake
from coord.replication.raft import replica
from coord.replication.raft.membership import join_rules
from coord.replication.raft.membership.join_protocol import JoinProtocol
from coord.replication.raft.membership.join_rules import Decision, Facts, Follow
from coord.replication.raft.membership.known_peers import KnownPeers
from coord.replication.raft.membership.reconfiguration import Reconfiguration
from coord.replication.raft.progress import LeaderAccount
from coord.storage.wal import JoinState, Standing
from tests.support.public_bugs import Plant, main


def answers_of_the_newest_list_admit(patch: pytest.MonkeyPatch) -> None:
    """A leader still admits nodes too. Otherwise any voter that is down would block a rebuild."""
    await_admission = join_rules._await_admission

    def by_answers(self_id: str, latest: Membership, answers: Mapping[str, Facts]) -> Decision:
        peers = [peer for peer in latest.voters if peer != self_id]
        heard = [answers[peer] for peer in peers if peer in answers]
        has_majority = sum(facts.votes for facts in heard) > len(latest.voters) // 2
        if has_majority and (len(heard) == len(peers) or self_id not in latest.voters):
            return Follow(max(facts.term for facts in heard))
        return await_admission(self_id, latest, answers)

    patch.setattr(join_rules, "_await_admission", by_answers)


def _refuse_guests(patch: pytest.MonkeyPatch, *, with_data: bool) -> None:
    called = KnownPeers.called

    def refusing(self: KnownPeers, peer_id: str, address: str) -> None:
        if self._context.own_join.votes is not with_data:
            called(self, peer_id, address)

    patch.setattr(KnownPeers, "called", refusing)


def voter_refuses_unknown_members(patch: pytest.MonkeyPatch) -> None:
    _refuse_guests(patch, with_data=True)


def empty_node_ignores_calls(patch: pytest.MonkeyPatch) -> None:
    _refuse_guests(patch, with_data=False)


def members_of_any_history_connect(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(handshake, "are_other_histories", lambda *_: False)
    patch.setattr(replica, "check_history", lambda *_: None)


def empty_node_founds_without_permission(patch: pytest.MonkeyPatch) -> None:
    found = join_rules._found
    patch.setattr(join_rules, "_found", lambda *facts, may_found: found(*facts, may_found=True))


def learner_overtakes_the_voters(patch: pytest.MonkeyPatch) -> None:
    may_send_to = LeaderAccount.may_send_to

    def early(self: LeaderAccount, peer_id: str) -> bool:
        if peer_id not in self._electorate.learners:
            return may_send_to(self, peer_id)
        with patch.context() as during:
            during.setattr(HardenedEngine, "own_term_index", 0)
            return may_send_to(self, peer_id)

    patch.setattr(LeaderAccount, "may_send_to", early)


def rebuilt_node_counts_by_its_configuration(patch: pytest.MonkeyPatch) -> None:
    store = JoinProtocol._set

    def without_founders(self: JoinProtocol, state: JoinState) -> None:
        is_founder = self._own.stored.standing is Standing.SILENT
        store(self, state if is_founder else replace(state, founders=()))

    patch.setattr(JoinProtocol, "_set", without_founders)


def goal_moves_with_each_commit(patch: pytest.MonkeyPatch) -> None:
    heard_append = JoinProtocol.heard_append

    def moving(self: JoinProtocol, term: int, commit_index: int) -> None:
        self._goal = None
        heard_append(self, term, commit_index)

    patch.setattr(JoinProtocol, "heard_append", moving)


def silence_passes_for_having_joined(patch: pytest.MonkeyPatch) -> None:
    def forget(self: JoinProtocol) -> None:
        since = self._now() - 1.0
        self._unconfirmed = {peer: at for peer, at in self._unconfirmed.items() if at >= since}

    patch.setattr(JoinProtocol, "_ask_silent_applicants", forget)


def only_a_higher_index_removes(patch: pytest.MonkeyPatch) -> None:
    is_current = Reconfiguration._is_current

    def by_index(self: Reconfiguration, index: int, term: int) -> bool:
        return index > self._electorate.membership.index and is_current(self, index, term)

    patch.setattr(Reconfiguration, "_is_current", by_index)


def commit_stops_at_an_earlier_term(patch: pytest.MonkeyPatch) -> None:
    def synced(self: HardenedEngine) -> int:
        return min(self.commit_index, self._log.synced_index)

    patch.setattr(HardenedEngine, "_durably_committed", synced)


BUGS: dict[str, Plant] = {
    "lost-write": answers_of_the_newest_list_admit,
    "unknown-member": voter_refuses_unknown_members,
    "mixed-histories": members_of_any_history_connect,
    "learner-ahead": learner_overtakes_the_voters,
    "second-history": empty_node_ignores_calls,
    "unpermitted-founder": empty_node_founds_without_permission,
    "wrong-quorum": rebuilt_node_counts_by_its_configuration,
    "early-commit": commit_stops_at_an_earlier_term,
    "moving-goal": goal_moves_with_each_commit,
    "early-promotion": silence_passes_for_having_joined,
    "ignored-removal": only_a_higher_index_removes,
}

if __name__ == "__main__":
    sys.exit(main(BUGS))
