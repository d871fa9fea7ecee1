"""Bugs in elections, commitment, acknowledgements, reads and membership."""

from __future__ import annotations

from typing import Final

from scripts.lib.mutate.mutant import Mutant, mutant

_COMMIT: Final = "tests/unit/replication/test_engine_commit.py"
_ELECTION: Final = "tests/unit/replication/test_engine_election.py"
_FULL_DISK: Final = "tests/unit/replication/test_engine_full_disk.py"
_JOINING: Final = "tests/unit/replication/test_engine_joining.py"
_APPEND: Final = "tests/unit/replication/test_filter_append.py"
_MEMBERSHIP: Final = "tests/unit/replication/test_engine_membership.py"
_STALENESS: Final = "tests/unit/replication/test_staleness.py"
_LEASE: Final = "tests/unit/replication/test_leader_lease.py"
_RESTART: Final = "tests/unit/replication/test_engine_restart.py"
_SAFETY: Final = "tests/unit/replication/test_safety_rules.py"
_SNAPSHOT_FAILS: Final = "tests/unit/replication/test_snapshot_failures.py"

MUTANTS: Final[tuple[Mutant, ...]] = (
    mutant(
        "acknowledged-before-synced",
        "coord/replication/raft/outbox.py",
        "if self._log.synced_sequence >= barrier:",
        "if True:",
        _ELECTION,
    ),
    mutant(
        "vote-sent-before-stored",
        "coord/replication/raft/outbox.py",
        "if self._log.vote_is_stored:",
        "if True:",
        _ELECTION,
    ),
    mutant(
        "leader-lease-without-room-for-drift",
        "coord/replication/raft/reads/leader_lease.py",
        "promise_s / MAX_DRIFT",
        "promise_s",
        _LEASE,
    ),
    mutant(
        "leader-lease-from-the-answer",
        "coord/replication/raft/reads/leader_lease.py",
        "self._round_at + promise_s",
        "self._clock() + promise_s",
        _LEASE,
    ),
    mutant(
        "leader-lease-from-a-late-answer",
        "coord/replication/raft/reads/leader_lease.py",
        "if number == self._round:",
        "if True:",
        _LEASE,
    ),
    mutant(
        "leader-lease-outlasts-a-transfer",
        "coord/replication/raft/leader_transfer.py",
        ".lease.give_up()",
        ".lease.holds()",
        _LEASE,
    ),
    mutant(
        "leader-lease-outlasts-a-pause",
        "coord/replication/raft/replica_context.py",
        "ports.real_now",
        "ports.now",
        _LEASE,
    ),
    mutant(
        "leader-lease-promise-not-kept",
        "coord/replication/election.py",
        " or now < self._promised_until",
        "",
        _LEASE,
    ),
    mutant(
        "leader-lease-promise-lost-at-a-start",
        "coord/replication/election.py",
        "now + times.promise_s",
        "now",
        _LEASE,
    ),
    mutant(
        "vote-not-persisted",
        "coord/replication/engine/log.py",
        "self._emit(StoreVote(term, votedForNodeId))",
        "self._emit(StoreVote(term, None))",
        _JOINING,
    ),
    mutant(
        "leader-counts-its-unsynced-copy",
        "coord/replication/engine/pysyncobj.py",
        "index = min(self.commit_index, self._log.synced_index)",
        "index = self.commit_index",
        _COMMIT,
    ),
    mutant(
        "earlier-entry-committed-with-an-unsynced-no-op",
        "coord/replication/engine/pysyncobj.py",
        "index >= self.own_term_index or not self._SyncObj__otherNodes",
        "True",
        "tests/scenario/test_raft_scenarios.py",
    ),
    mutant(
        "snapshot-discards-acknowledged-entries",
        "coord/replication/raft/snapshots/exchange.py",
        "if self._log.term_at(meta.index) != meta.term:",
        "if True:",
        _SAFETY,
    ),
    mutant(
        "follower-commits-what-it-did-not-verify",
        "coord/replication/raft/message_filter.py",
        '"commit_index": min(append.commit, verified)',
        '"commit_index": append.commit',
        _APPEND,
    ),
    mutant(
        "entries-appended-behind-a-conflict",
        "coord/replication/raft/message_filter.py",
        "if log.term_at(prev) != prev_term:",
        "if False:",
        _APPEND,
    ),
    mutant(
        "reply-of-an-old-term-counts",
        "coord/replication/raft/answers.py",
        ' or message["term"] != engine.term:',
        ":",
        _ELECTION,
    ),
    mutant(
        "leader-of-an-old-term-followed",
        "coord/replication/raft/following.py",
        'if message["term"] < term:',
        "if False:",
        _ELECTION,
    ),
    mutant(
        "shorter-log-of-a-candidate-wins-by-length",
        "coord/replication/election.py",
        "return candidate >= own",
        "return candidate[1] >= own[1]",
        _ELECTION,
    ),
    mutant(
        "read-at-an-index-of-an-old-term",
        "coord/replication/raft/reads/rounds.py",
        "if engine.commit_index < engine.own_term_index:",
        "if False:",
        _ELECTION,
    ),
    mutant(
        "read-without-a-majority",
        "coord/replication/raft/reads/read_index.py",
        "while self.rounds and self._is_majority(self.rounds[0].supporters):",
        "while self.rounds:",
        _ELECTION,
    ),
    mutant(
        "read-confirmed-by-an-earlier-append",
        "coord/replication/raft/reads/read_index.py",
        "if entry.number <= number:",
        "if entry.number <= number + 1:",
        _ELECTION,
    ),
    mutant(
        "stale-read-of-unbounded-age",
        "coord/replication/raft/reads/staleness.py",
        "> current.sent.get(peer_id, 0):",
        ">= current.sent.get(peer_id, 0):",
        _STALENESS,
    ),
    mutant(
        "learners-counted-for-a-majority",
        "coord/replication/membership.py",
        "for peer in self.voting_peers) >= self.quorum",
        "for peer in self.peers) >= self.quorum",
        _MEMBERSHIP,
    ),
    mutant(
        "two-changes-of-members-at-once",
        "coord/replication/raft/membership/reconfiguration.py",
        "if present.index > engine.commit_index:",
        "if False:",
        _MEMBERSHIP,
    ),
    mutant(
        "change-relies-on-a-node-that-has-stored-nothing",
        "coord/replication/raft/membership/reconfiguration.py",
        "and self._engine.match_index(peer_id) > 0",
        "and True",
        _MEMBERSHIP,
    ),
    mutant(
        "compaction-hides-the-end-of-joining",
        "coord/replication/raft/membership/join_protocol.py",
        "self._term_at(reached)",
        "log.term_at(reached)",
        "tests/scenario/test_member_changes.py",
    ),
    mutant(
        "uncommitted-change-is-reported-as-done",
        "coord/node/rpc/services/members.py",
        " and any(map(is_result, committed))",
        "",
        "tests/integration/test_member_answers.py",
    ),
    mutant(
        "silence-passes-for-joining",
        "coord/replication/raft/membership/reconfiguration.py",
        "lately and peer_id not in self._joining.joining_peers()",
        "lately",
        _MEMBERSHIP,
    ),
    mutant(
        "acknowledgement-of-a-lost-disk-counts",
        "coord/replication/raft/progress.py",
        "self._engine.forget_match(peer_id)",
        "pass",
        _JOINING,
    ),
    mutant(
        "rejoining-node-takes-the-lowest-term",
        "coord/replication/raft/membership/join_rules.py",
        "return Follow(max(admitted_in))",
        "return Follow(min(admitted_in))",
        "tests/unit/replication/test_join_rules.py",
    ),
    mutant(
        "guests-stay-under-a-leader",
        "coord/replication/raft/membership/known_peers.py",
        "if self.guests and (leader_id := self._leader_id()) is not None:",
        "if False:",
        "tests/unit/replication/test_guests.py",
    ),
    mutant(
        "half-of-the-states-are-a-majority",
        "coord/replication/raft/state_check.py",
        "if count * 2 > len(voters):",
        "if count * 2 >= len(voters):",
        "tests/unit/replication/test_state_check.py",
    ),
    mutant(
        "build-below-the-level-joins",
        "coord/replication/raft/levels.py",
        "return level < self.required",
        "return False",
        "tests/unit/replication/test_peer_levels.py",
    ),
    mutant(
        "unknown-outcome-told-as-definite",
        "coord/replication/host/callers.py",
        "future.set_exception(OutcomeUnknownError(why))",
        "future.set_exception(ReplicationError(why))",
        "tests/unit/replication/test_replicator_outcomes.py",
    ),
    mutant(
        "reply-of-another-entry-taken",
        "coord/replication/host/callers.py",
        "if proposed_term == term:",
        "if True:",
        "tests/unit/replication/test_replicator_outcomes.py",
    ),
    mutant(
        "vote-forgotten-at-the-start",
        "coord/replication/host/boot.py",
        "voted_for=vote.voted_for,",
        "voted_for=None,",
        _RESTART,
    ),
    mutant(
        "snapshot-without-the-members",
        "coord/replication/raft/snapshots/exchange.py",
        'return encode_members(membership.members) if membership.index else b""',
        'return b""',
        _RESTART,
    ),
    mutant(
        "members-of-a-snapshot-not-read",
        "coord/replication/recovery.py",
        "if snapshot is None or not snapshot.members:",
        "if True:",
        _RESTART,
    ),
    mutant(
        "members-lost-in-a-transfer",
        "coord/replication/raft/snapshots/transfer.py",
        'members=message["members"],',
        'members=b"",',
        _RESTART,
    ),
    mutant(
        "snapshot-that-fails-is-tried-at-every-tick",
        "coord/replication/raft/snapshots/exchange.py",
        "return not self._failures or now >= self._retry_at",
        "return True",
        _SNAPSHOT_FAILS,
    ),
    mutant(
        "broken-disk-taken-for-a-failed-snapshot",
        "coord/replication/raft/snapshots/transfer.py",
        "return isinstance(error, StorageError | OSError | FatalReplicaError)",
        "return isinstance(error, FatalReplicaError)",
        _SNAPSHOT_FAILS,
    ),
)
