"""Analogues of bugs that other Raft implementations have had, and a blind search for each.

    python -m tests.support.public_bugs [--minutes 10] [--first-seed N] [NAME ...]

This plants one bug at a time, and runs the plans of `chaos sim --search` until one fails. A failure
only counts if the same plan passes without the bug. Times are CPU time.
docs/internals/simulator.md links to the original reports.
"""

from __future__ import annotations

import argparse
import sys
import time
from collections.abc import Callable, Iterable, Sequence
from itertools import count
from typing import Any

import pytest

from chaos.sim.plan import SimPlan
from chaos.sim.runner import SeedReport, run_one
from chaos.sim.search import fresh_seeds, search_plan
from chaos.sim.workloads import watches
from coord.core.auth.state import auth_tables
from coord.core.kv.store import KvStore
from coord.core.state import State
from coord.node.runtime.key_watches.hub import Watcher, WatchHub, compact_revision
from coord.node.runtime.state_machine import ReplicatedStateMachine
from coord.replication.engine.log import EngineLog
from coord.replication.engine.pysyncobj import HardenedEngine
from coord.replication.entry_kinds import MEMBERS
from coord.replication.host import boot
from coord.replication.membership import Membership, changed, encode_members
from coord.replication.port import MembershipChange, OutcomeUnknownError, Remove, Role
from coord.replication.raft.leader_transfer import LeadershipTransfer
from coord.replication.raft.membership.reconfiguration import Reconfiguration
from coord.replication.raft.reads.read_index import ReadDone, ReadIndex
from coord.replication.raft.reads.rounds import Reading
from coord.replication.raft.snapshots.exchange import SnapshotExchange
from coord.replication.recovery import RecoveredLog, recover_log
from coord.replication.storage.writes import Entry

Plant = Callable[[pytest.MonkeyPatch], None]


def _replace_log_reset(
    patch: pytest.MonkeyPatch, reset: Callable[[EngineLog, int, Entry, Membership], None]
) -> None:
    """Replace what installing a snapshot does to the log. `reset` also gets the commit index."""
    install = SnapshotExchange._install

    def installing(self: SnapshotExchange, *arguments: Any) -> None:
        log, commit_index = self._log, self._engine.commit_index
        with patch.context() as during:
            during.setattr(log, "reset_to", lambda *given: reset(log, commit_index, *given))
            install(self, *arguments)

    patch.setattr(SnapshotExchange, "_install", installing)


def snapshot_keeps_conflicting_log(patch: pytest.MonkeyPatch) -> None:
    def reset(log: EngineLog, _: int, base: Entry, membership: Membership) -> None:
        if log.term_at(base[1]) is None:
            EngineLog.reset_to(log, base, membership)

    _replace_log_reset(patch, reset)


def snapshot_keeps_uncommitted_members(patch: pytest.MonkeyPatch) -> None:
    def reset(log: EngineLog, commit_index: int, base: Entry, membership: Membership) -> None:
        own = log.memberships.latest
        is_kept = own.index > commit_index and own.members != membership.members
        EngineLog.reset_to(log, base, Membership(base[1], own.members) if is_kept else membership)

    _replace_log_reset(patch, reset)


def crash_in_install_keeps_conflicting_log(patch: pytest.MonkeyPatch) -> None:
    def recover(path: str, log: Sequence[Entry], snapshot: tuple[int, int] | None) -> RecoveredLog:
        if snapshot is not None and log and log[0][1] <= snapshot[0] <= log[-1][1]:
            return RecoveredLog(list(log), False, snapshot[0])
        return recover_log(path, log, snapshot)

    patch.setattr(boot, "recover_log", recover)


def interrupted_transfer_never_ends(patch: pytest.MonkeyPatch) -> None:
    leader_is = LeadershipTransfer.leader_is
    stuck: set[LeadershipTransfer] = set()

    def deposed(self: LeadershipTransfer, leader_id: str | None) -> None:
        if self._pending and not self._pending.told and self._engine.role is not Role.LEADER:
            stuck.add(self)
        leader_is(self, leader_id)

    patch.setattr(LeadershipTransfer, "leader_is", deposed)
    under_way = property(lambda self: self._pending is not None or self in stuck)
    patch.setattr(LeadershipTransfer, "under_way", under_way)


def old_reply_confirms_read(patch: pytest.MonkeyPatch) -> None:
    confirm = ReadIndex.confirmed_by
    patch.setattr(ReadIndex, "confirmed_by", lambda self, peer, _: confirm(self, peer, self.number))


def leader_reads_without_quorum(patch: pytest.MonkeyPatch) -> None:
    ask = Reading.ask

    def locally(self: Reading, done: ReadDone) -> None:
        if self._engine.commit_index >= self._engine.own_term_index:
            done(self._engine.commit_index)
        else:
            ask(self, done)

    patch.setattr(Reading, "ask", locally)


def leader_reads_before_first_commit(patch: pytest.MonkeyPatch) -> None:
    begin = Reading.begin

    def early(self: Reading) -> None:
        engine, reads = self._engine, self._reads
        is_new = engine.role is Role.LEADER and engine.commit_index < engine.own_term_index
        if is_new and reads.waiting and not reads.rounds:
            reads.begin_round(engine.commit_index)
            reads.finish()
            engine.send_now()
        begin(self)

    patch.setattr(Reading, "begin", early)


def leader_removes_members_alone(patch: pytest.MonkeyPatch) -> None:
    change = Reconfiguration.change

    def unchecked(self: Reconfiguration, asked: MembershipChange) -> tuple[int, int]:
        if not isinstance(asked, Remove):
            return change(self, asked)
        members = changed(self._electorate.membership, asked)
        return self._engine.propose(encode_members(members), MEMBERS)

    patch.setattr(Reconfiguration, "change", unchecked)


def unknown_outcome_is_reported_as_failure(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(OutcomeUnknownError, "definite", True)


def leader_acknowledges_before_its_sync(patch: pytest.MonkeyPatch) -> None:
    apply = HardenedEngine._SyncObj__applyLogEntries

    def unsynced(self: HardenedEngine) -> bool:
        self._commit_floor = self.commit_index
        return apply(self)

    patch.setattr(HardenedEngine, "_SyncObj__applyLogEntries", unsynced)


def snapshot_disables_access_control(patch: pytest.MonkeyPatch) -> None:
    load = ReplicatedStateMachine.load

    def loading(self: ReplicatedStateMachine, *arguments: Any) -> Callable[[], None]:
        put_in_place = load(self, *arguments)

        def unguarded() -> None:
            put_in_place()
            auth_tables(self.state).guarded = False

        return unguarded

    patch.setattr(ReplicatedStateMachine, "load", loading)


def watch_skips_snapshot(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(WatchHub, "on_restored", lambda self, state: setattr(self, "_state", state))


def watch_rewinds_after_snapshot(patch: pytest.MonkeyPatch) -> None:
    def from_start(self: WatchHub, state: State) -> None:
        self._state = state
        self._all_fall_behind(0)

    patch.setattr(WatchHub, "on_restored", from_start)


def watch_misses_compacted_revision(patch: pytest.MonkeyPatch) -> None:
    def off_by_one(watcher: Watcher, store: KvStore) -> int:
        return 0 if watcher.next_revision == store.compacted else compact_revision(watcher, store)

    patch.setattr(watches, "compact_revision", off_by_one)


BUGS: dict[str, Plant] = {
    "etcd-741": leader_reads_without_quorum,
    "etcd-7260": snapshot_disables_access_control,
    "etcd-8411": watch_skips_snapshot,
    "etcd-14370": leader_acknowledges_before_its_sync,
    "etcd-15271": watch_rewinds_after_snapshot,
    "etcd-18089": watch_misses_compacted_revision,
    "etcd-20418": old_reply_confirms_read,
    "hashicorp-696": interrupted_transfer_never_ends,
    "hashicorp-697": snapshot_keeps_conflicting_log,
    "openraft-561": crash_in_install_keeps_conflicting_log,
    "openraft-1808": snapshot_keeps_uncommitted_members,
    "redisraft-17": leader_removes_members_alone,
    "redisraft-19": leader_reads_before_first_commit,
    "redisraft-23": unknown_outcome_is_reported_as_failure,
}


def run_with(plant: Plant, plan: SimPlan) -> SeedReport:
    """Run a plan with the bug planted."""
    with pytest.MonkeyPatch.context() as patch:
        plant(patch)
        return run_one(plan)


def search_for(name: str, plant: Plant, seeds: Iterable[int], minutes: float) -> bool:
    """Print the outcome of a search with the bug planted. Return whether it was found."""
    began = time.process_time()
    for number, seed in enumerate(seeds, 1):
        plan = search_plan(seed)
        failure = run_with(plant, plan).failure
        took_s = time.process_time() - began
        if took_s > minutes * 60:
            break
        if failure is None:
            continue
        if run_one(plan).failure is None:
            print(f"{name}: {took_s:.0f} s, {number} seeds; seed {seed}: {failure}", flush=True)
            return True
        print(f"also fails without a planted bug: {plan.replay()}", flush=True)
    print(f"{name}: not found in {minutes:g} minutes", flush=True)
    return False


def main(bugs: dict[str, Plant]) -> int:
    """Search for the bugs that the command line names."""
    parser = argparse.ArgumentParser(description="Plant known bugs, and search for each.")
    parser.add_argument("names", nargs="*", metavar="NAME", help=f"default: {', '.join(bugs)}")
    parser.add_argument("--minutes", type=float, default=10, help="CPU time for each bug")
    parser.add_argument("--first-seed", type=int, help="default: a random one for each bug")
    options = parser.parse_args()
    if unknown := set(options.names) - set(bugs):
        parser.error(f"unknown bug {min(unknown)!r}; choose from: {', '.join(bugs)}")
    first = options.first_seed
    found = [
        search_for(
            name, bugs[name], fresh_seeds() if first is None else count(first), options.minutes
        )
        for name in options.names or bugs
    ]
    return 0 if all(found) else 1


if __name__ == "__main__":
    sys.exit(main(BUGS))
