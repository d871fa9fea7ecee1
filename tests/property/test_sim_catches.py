"""A simulator that finds nothing proves nothing: each of these breaks one promise of the product,
and the check that watches over it must say so."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from typing import Any

import pytest

from chaos.sim.nodes.hardened import HardenedNode
from chaos.sim.nodes.scheduler import SimOutcome
from chaos.sim.plan import make_plan
from chaos.sim.world import World
from coord.core import machine as core_machine
from coord.core.auth.state import AuthTables
from coord.core.base.context import Context
from coord.core.base.levels import HIGHEST_LEVEL, LOWEST_LEVEL
from coord.core.base.names import Name
from coord.core.batch import Applied, Batch
from coord.core.journal import commands as journal
from coord.core.journal.state import Entry, EntryState, JournalTables
from coord.core.locks import commands as locks
from coord.core.locks.state import LockTables
from coord.core.scheduling import admission
from coord.core.scheduling.limits import limits
from coord.core.scheduling.limits.limits import Limit
from coord.core.scheduling.state import SchedulingTables
from coord.core.tasks.commands import match as matching
from coord.core.waits import commands as waits
from coord.core.workflows.definitions.graph import NO_NODE
from coord.core.workflows.evaluation import activation, cleanup, engine, outcomes
from coord.core.workflows.evaluation import waits as workflow_waits
from coord.core.workflows.lifecycle import transitions
from coord.core.workflows.state.records import (
    GOES_ON,
    Job,
    JobKind,
    NodeState,
    Workflow,
    WorkflowState,
)
from coord.core.workflows.state.tables import FlowTables
from coord.node.codec.envelope import BatchCache
from coord.node.runtime.cluster_clock import ClusterClock
from coord.node.runtime.proposer import Proposer
from coord.node.runtime.repeats import Repeats
from coord.node.runtime.state_machine import ReplicatedStateMachine
from coord.node.runtime.ticker import Ticker
from coord.node.runtime.timekeeper import Timekeeper
from coord.replication.election import Election
from coord.replication.engine.log import EngineLog
from coord.replication.engine.pysyncobj import HardenedEngine
from coord.replication.membership import Electorate, Membership, MembershipHistory, changed
from coord.replication.port import Member, MembershipChange, MembershipRefusal, Promote
from coord.replication.raft import following
from coord.replication.raft.membership import reconfiguration
from coord.replication.raft.message_filter import Append, LogView, PeerFlow, Verdict
from coord.replication.raft.progress import LeaderAccount
from coord.replication.raft.reads import leader_lease
from coord.replication.raft.reads.staleness import StalenessBound, StalenessRounds
from coord.replication.storage.operations import LogWriter
from coord.replication.storage.writes import StoreVote
from coord.storage.wal import FileSystem, VoteFile, recovery
from coord.storage.wal.io import cut_file, open_file, sync_file
from coord.storage.wal.recovery import Recovered
from tests.support.sim import run_seed

Patch = Callable[[pytest.MonkeyPatch], None]


def _unfiltered(append: Append, log: LogView, commit_index: int) -> Verdict:
    """The append as the published engine would get it."""
    entries = [(c, append.prev_index + 1 + i, t) for i, (t, c) in enumerate(append.entries)]
    message = {
        "type": "append_entries",
        "term": append.term,
        "commit_index": append.commit,
        "entries": entries,
        "prevLogIdx": append.prev_index,
        "prevLogTerm": append.prev_term,
    }
    return Verdict(message, None)


def no_filter(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(following, "examine_append", _unfiltered)
    patch.setattr(PeerFlow, "judge", lambda self, number, answer, *rest: answer)


def acknowledge_before_sync(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(LogWriter, "sync", lambda self: None)


def leader_counts_unsynced(patch: pytest.MonkeyPatch) -> None:
    def apply(self: HardenedEngine) -> bool:
        return bool(super(HardenedEngine, self)._SyncObj__applyLogEntries())

    patch.setattr(HardenedEngine, "_SyncObj__applyLogEntries", apply)


def votes_not_persisted(patch: pytest.MonkeyPatch) -> None:
    store = VoteFile.store

    def forgetful(self: VoteFile, vote: Any) -> None:
        if vote.term == 0 or vote.voted_for is None:
            store(self, vote)

    patch.setattr(VoteFile, "store", forgetful)


def votes_ahead_not_persisted(patch: pytest.MonkeyPatch) -> None:
    """Told as stored while the disk is full, and only waiting."""

    def forgetful(self: LogWriter, queue: Any) -> int:
        return max((n for n, operation in queue if isinstance(operation, StoreVote)), default=0)

    patch.setattr(LogWriter, "store_vote_ahead", forgetful)


def votes_twice(patch: pytest.MonkeyPatch) -> None:
    """The engine believes that it has not voted yet."""
    receive = HardenedEngine.receive

    def forgetful(self: HardenedEngine, peer_id: str, message: dict[str, Any]) -> None:
        if message["type"] == "request_vote":
            self._SyncObj__votedForNodeId = None
        receive(self, peer_id, message)

    patch.setattr(HardenedEngine, "receive", forgetful)
    patch.setattr(EngineLog, "getVotedForNodeId", lambda self: None)


def clock_jumps(patch: pytest.MonkeyPatch) -> None:
    """A new leader's clock starts too late, as one taken from the wall might."""
    start = ClusterClock.start

    def hasty(self: ClusterClock) -> None:
        start(self)
        self._base_ms += 400

    patch.setattr(ClusterClock, "start", hasty)


def time_is_not_recorded(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(Timekeeper, "lead", lambda self: None)


def due_timers_wait_for_another_entry(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(Ticker, "lead", lambda self: None)


def in_flight_without_bound(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(LeaderAccount, "may_send_to", lambda self, peer_id: True)


def reads_without_barrier(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(HardenedNode, "barrier", lambda self, done: done(True))


def leases_ignore_drift(patch: pytest.MonkeyPatch) -> None:
    """As if the clocks of followers ran twice as fast as is allowed."""
    patch.setattr(leader_lease, "MAX_DRIFT", leader_lease.MAX_DRIFT / 2)


def promises_end_with_the_connection(patch: pytest.MonkeyPatch) -> None:
    lost_leader = Election.lost_leader

    def forgetful(self: Election, now: float) -> None:
        self._promised_until = 0.0
        lost_leader(self, now)

    patch.setattr(Election, "lost_leader", forgetful)


def no_deduplication(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(core_machine, "find_reply", lambda *_: None)
    patch.setattr(core_machine, "keep_reply", lambda *_: None)


def snapshot_loses_rows(patch: pytest.MonkeyPatch) -> None:
    load = ReplicatedStateMachine.load

    def lossy(self: ReplicatedStateMachine, *arguments: Any) -> Callable[[], None]:
        put_in_place = load(self, *arguments)

        def placed() -> None:
            put_in_place()
            self.machine.state.ctx.revision += 1

        return placed

    patch.setattr(ReplicatedStateMachine, "load", lossy)


def nodes_disagree(patch: pytest.MonkeyPatch) -> None:
    """Something other than the log gets into the state."""
    counted = Context.next_revision
    calls = [0]

    def counting(self: Context) -> int:
        calls[0] += 1
        if calls[0] % 97 == 0:
            counted(self)
        return counted(self)

    patch.setattr(Context, "next_revision", counting)


def lock_tokens_are_reused(patch: pytest.MonkeyPatch) -> None:
    grant = locks.grant

    def same(ctx: Context, tables: LockTables, to: Any) -> Any:
        lock = grant(ctx, tables, to)
        lock.token = 1
        return lock

    patch.setattr(locks, "grant", same)


def elections_end(patch: pytest.MonkeyPatch) -> None:
    """Nobody stands for a later term than the third."""
    start = HardenedEngine.start_election

    def tired(self: HardenedEngine) -> None:
        if self.term < 3:
            start(self)

    patch.setattr(HardenedEngine, "start_election", tired)


def overlapping_changes(patch: pytest.MonkeyPatch) -> None:
    """Members are changed while the change before is not committed."""
    refuse = reconfiguration.refuse

    def lenient(reason: MembershipRefusal, text: str) -> None:
        if reason is not MembershipRefusal.CHANGE_IN_PROGRESS:
            refuse(reason, text)

    patch.setattr(reconfiguration, "refuse", lenient)


def learners_are_counted(patch: pytest.MonkeyPatch) -> None:
    adopt = Electorate.adopt

    def generous(self: Electorate, new: Membership) -> None:
        adopt(self, new)
        self.voting_peers = self.peers

    patch.setattr(Electorate, "adopt", generous)


def members_of_a_cut_log_stay(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(MembershipHistory, "cut_from", lambda self, index: None)


def two_at_a_time(patch: pytest.MonkeyPatch) -> None:
    """A change takes a second member along."""

    def greedy(present: Membership, change: MembershipChange) -> tuple[Member, ...]:
        members = changed(present, change)
        if isinstance(change, Promote):
            return tuple(replace(member, learner=False) for member in members[1:])
        return members

    patch.setattr(reconfiguration, "changed", greedy)


def ages_unconfirmed(patch: pytest.MonkeyPatch) -> None:
    """A leader that asks nobody whether it still leads before it confirms marks of others."""
    begin = StalenessRounds.__init__
    patch.setattr(StalenessRounds, "__init__", lambda self, _: begin(self, lambda supporters: True))


def pauses_make_nothing_older(patch: pytest.MonkeyPatch) -> None:
    """An append that has just come in counts as just sent."""

    def confirmed(self: StalenessBound, mark: Any) -> None:
        if mark:
            self.covered(self.mark(), mark[2])

    patch.setattr(StalenessBound, "confirmed", confirmed)


def starts_only_sync(patch: pytest.MonkeyPatch) -> None:
    """The end of a WAL is not rewritten at a start: a failed sync may have left something
    that the system holds for clean."""

    def synced(fs: FileSystem, state: Recovered) -> None:
        for segment in state.segments[-2:]:
            file = open_file(fs, segment.path)
            try:
                for size in (segment.size + 1, segment.size):
                    cut_file(file, segment.path, size)
                sync_file(file, segment.path)
            finally:
                file.close()

    patch.setattr(recovery, "_finish", synced)


def replies_to_others(patch: pytest.MonkeyPatch) -> None:
    """Whoever shares an entry gets the reply to another one's request."""
    tell = Proposer._on_outcome

    def mixed_up(self: Proposer[Any], number: int, requests: Any, outcome: SimOutcome) -> None:
        if not outcome.cancelled() and outcome.exception() is None:
            applied = outcome.result()
            mixed = SimOutcome(lambda callback: None)
            mixed.set_result(Applied(applied.replies[::-1], applied.events, applied.revision))
            outcome = mixed
        tell(self, number, requests, outcome)

    patch.setattr(Proposer, "_on_outcome", mixed_up)


def own_batches_differ(patch: pytest.MonkeyPatch) -> None:
    """A leader applies what it has proposed from memory, in another order than the log has it."""
    put = BatchCache.put

    def reversing(self: BatchCache, data: bytes, batch: Batch) -> None:
        put(self, data, Batch(batch.now_ms, batch.wall_ms, batch.requests[::-1]))

    patch.setattr(BatchCache, "put", reversing)


def limits_leak(patch: pytest.MonkeyPatch) -> None:
    """Now and then, the slots of a task that has ended stay in use."""
    end_use = admission.end_use

    def forgetful(
        ctx: Context, tables: SchedulingTables, at: Name, key: Any, cost: int, *rest: Any
    ) -> None:
        end_use(ctx, tables, at, key, cost, *rest)
        if not ctx.revision % 5:
            admission.hold_use(tables, at, cost)

    patch.setattr(admission, "end_use", forgetful)


def limits_are_too_wide(patch: pytest.MonkeyPatch) -> None:
    """One more than the slots of a limit."""
    room = limits.room

    def generous(
        limit: Limit, at: limits.Moment, in_use: int, cost: int, *, together: bool = False
    ) -> int:
        return room(limit, at, in_use, cost, together=together) or int(limit.slots == in_use)

    patch.setattr(limits, "room", generous)


def effects_are_forgotten(patch: pytest.MonkeyPatch) -> None:
    """What a lost worker has begun counts as never begun."""
    patch.setattr(journal, "_may_begin_again", lambda entry, item: True)


def steps_are_not_kept(patch: pytest.MonkeyPatch) -> None:
    """Now and then, a step is acknowledged and not recorded."""
    add = journal.add_entry

    def forgetful(ctx: Any, tables: JournalTables, task: Any, entry: Entry) -> int:
        if entry.state == EntryState.STEP and task.mod_revision % 5 == 0:
            index = tables.journals.get(task.serial)
            return 1 if index is None else index.last + 1
        return add(ctx, tables, task, entry)

    patch.setattr(journal, "add_entry", forgetful)


def signals_are_taken_again(patch: pytest.MonkeyPatch) -> None:
    """A signal that has ended a wait stays for the next one."""

    def look(ctx: Any, tables: JournalTables, task: Any, number: int) -> Any:
        entry = tables.entries[task.serial, number]
        return entry.signal, entry.outcome

    patch.setattr(waits, "take_signal", look)


def revocations_are_forgotten(patch: pytest.MonkeyPatch) -> None:
    """What a caller may do stays as it was when the caller was first seen."""
    patch.setattr(AuthTables, "_forget_compiled", lambda self: None)


def waiting_claims_are_not_asked(patch: pytest.MonkeyPatch) -> None:
    """A claim that has waited gets tasks though its caller was revoked meanwhile."""
    check = matching._check_claim

    def trusting(ctx: Context, *rest: Any) -> Any:
        rules, ctx.rules = ctx.rules, None
        refused = check(ctx, *rest)
        ctx.rules = rules
        return refused

    patch.setattr(matching, "_check_claim", trusting)


def joins_fire_early(patch: pytest.MonkeyPatch) -> None:
    """A node opens as soon as one of its edges holds."""
    resolve = engine.resolve_edge

    def hasty(
        ctx: Context, tables: FlowTables, workflow: Workflow, place: int, *, held: bool, hurt: bool
    ) -> None:
        resolve(ctx, tables, workflow, place, held=held, hurt=hurt)
        if held:
            activation.open_node(ctx, tables, workflow, place)

    patch.setattr(engine, "resolve_edge", hasty)


def joins_never_fire(patch: pytest.MonkeyPatch) -> None:
    """The last edge of a join is counted, and nothing comes of it."""
    patch.setattr(activation, "open_node", lambda *_: None)


def failures_count_as_success(patch: pytest.MonkeyPatch) -> None:
    """What comes after a failed node opens."""
    holds = {**engine.HOLD, NodeState.FAILED: engine.HOLD[NodeState.DONE]}
    patch.setattr(engine, "HOLD", holds)


def nodes_are_done_twice(patch: pytest.MonkeyPatch) -> None:
    """A node that nothing comes after is done again, as if its result had been lost."""
    end_node = outcomes.end_node

    def again(
        ctx: Context, tables: FlowTables, workflow: Workflow, place: int, *how: Any, **by: Any
    ) -> None:
        end_node(ctx, tables, workflow, place, *how, **by)
        node, graph = tables.node_for_edit(workflow, place), tables.graph(workflow)
        is_last = not graph.successors[place] and graph.parents[place] == NO_NODE
        if workflow.state in GOES_ON and is_last and not node.before:
            node.state, node.before = NodeState.BLOCKED, node.task
            workflow.ended -= 1
            tables.jobs.append(Job(JobKind.OPEN, workflow.serial, place))

    patch.setattr(outcomes, "end_node", again)


def ends_do_not_wait(patch: pytest.MonkeyPatch) -> None:
    """A workflow that is being stopped ends at once, and its tasks go on."""

    def hasty(ctx: Context, tables: FlowTables, workflow: Workflow, _: Job) -> int:
        transitions.finish(ctx, tables, workflow, WorkflowState(workflow.goal))
        return 1

    patch.setitem(engine._JOBS, JobKind.STOP, hasty)


def signals_stay_in_the_mailbox(patch: pytest.MonkeyPatch) -> None:
    """What one node of a workflow has taken is there for the next one."""

    def look(ctx: Any, tables: FlowTables, serial: int, number: int) -> tuple[str, Any]:
        signal = tables.signals[serial, number]
        return signal.name, signal.value

    patch.setattr(workflow_waits, "_take", look)


def first_commits_are_undone_first(patch: pytest.MonkeyPatch) -> None:
    order_of_undo = cleanup.order_of_undo

    def forwards(tables: FlowTables, workflow: Workflow) -> list[tuple[int, int]]:
        if workflow.undo is None:
            workflow.undo = order_of_undo(tables, workflow)[::-1]
        return workflow.undo

    patch.setattr(cleanup, "order_of_undo", forwards)


def repeats_end_nothing(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(Repeats, "enter", lambda *_: False)


BROKEN: dict[str, tuple[Patch, str, str | None]] = {
    # name: what is broken, what the check says, under which faults
    "filter": (no_filter, "", "links"),
    "sync": (acknowledge_before_sync, "", "power"),
    "own copy": (leader_counts_unsynced, "durable on", "power"),
    "vote file": (votes_not_persisted, "has told of its vote", None),
    "votes ahead": (votes_ahead_not_persisted, "has told of its vote", "full-disks"),
    "second vote": (votes_twice, "vote", None),
    "leases": (clock_jumps, "leases were shortened", "kills"),
    "lost time": (time_is_not_recorded, "has not recorded the time", "quiet"),
    "late timers": (due_timers_wait_for_another_entry, "overdue", "quiet"),
    "reads": (reads_without_barrier, "not linearizable", "busy"),
    "drift": (leases_ignore_drift, "has a leader lease", "leader-lease"),
    "promises": (promises_end_with_the_connection, "has a leader lease", "leader-lease"),
    "deduplication": (no_deduplication, "", "kills"),
    "snapshots": (snapshot_loses_rows, "another state", "snapshots"),
    "determinism": (nodes_disagree, "", "links"),
    "tokens": (lock_tokens_are_reused, "token", "links"),
    "confirmed ages": (ages_unconfirmed, "ms old", "links"),
    "pauses": (pauses_make_nothing_older, "ms old", "links"),
    "progress": (elections_end, "acknowledged within", "kills"),
    "one change": (overlapping_changes, "changes of the members", "changes"),
    "one member": (two_at_a_time, "differ by more than one", "changes"),
    "learners": (learners_are_counted, "", "changes"),
    "memory": (in_flight_without_bound, "in flight to", "busy"),
    "undone changes": (members_of_a_cut_log_stay, "", "changes"),
    "failed syncs": (starts_only_sync, "not durable", "bad-starts"),
    "replies": (replies_to_others, "reply to another request", "busy"),
    "own batches": (own_batches_differ, "differently", "busy"),
    "slots": (limits_leak, "limits count", "busy"),
    "limits": (limits_are_too_wide, "are allowed", "busy"),
    "effects": (effects_are_forgotten, "happens twice", "busy"),
    "steps": (steps_are_not_kept, "was lost", "busy"),
    "signals": (signals_are_taken_again, "one wait each", "busy"),
    "revocations": (revocations_are_forgotten, "is revoked, and was answered", "busy"),
    "waiting claims": (waiting_claims_are_not_asked, "is revoked, and was answered", "busy"),
    "dead connections": (repeats_end_nothing, "on a dead connection", "half-open"),
    "early joins": (joins_fire_early, "a node opens when its join holds", "workflows"),
    "late joins": (joins_never_fire, "a node does not open late", "workflows"),
    "failures": (failures_count_as_success, "edges of a node", "workflows"),
    "nodes": (nodes_are_done_twice, "opens again", "workflows"),
    "ends": (ends_do_not_wait, "a workflow that has ended is live", "workflows"),
    "mailboxes": (signals_stay_in_the_mailbox, "has taken", "workflows"),
    "compensation": (first_commits_are_undone_first, "which has committed before", "workflows"),
}
# The search for each bug begins at the seed that showed it last. If a change of the product alters
# the histories, the search only takes longer. Then enter the seeds that `pytest -s` prints.
FIRST = {
    "filter": 3, "sync": 5, "own copy": 7, "second vote": 62, "late timers": 1, "drift": 5,
    "promises": 3, "deduplication": 88, "confirmed ages": 3, "one member": 3, "learners": 5,
    "memory": 2, "failed syncs": 46, "own batches": 3, "slots": 4, "limits": 3, "effects": 7,
    "signals": 4, "revocations": 6, "waiting claims": 12, "dead connections": 3, "early joins": 33,
    "failures": 25, "nodes": 2, "mailboxes": 2, "compensation": 119,
}  # fmt: skip
SEARCHED = 60

# These bugs of replication show under rare schedules only. Their seeds run at the lowest level,
# whose histories do not change with new rules.
RARE = {"reads": 29, "undone changes": 282, "one change": 32}

QUICK = {"vote file", "leases", "tokens", "ends"}  # the others are slow tests


@pytest.mark.slow
@pytest.mark.timeout(600)  # a search may take many seeds
@pytest.mark.parametrize(
    "name", [pytest.param(name, marks=() if name in QUICK else pytest.mark.slow) for name in BROKEN]
)
def test_a_broken_promise_is_found(name: str, monkeypatch: pytest.MonkeyPatch) -> None:
    breakage, words, profile = BROKEN[name]
    breakage(monkeypatch)
    first = (FIRST | RARE).get(name, 0)
    level = LOWEST_LEVEL if name in RARE else HIGHEST_LEVEL
    seen = set()
    for seed in range(first, first + SEARCHED):
        failure = run_seed(seed, profile=profile, level=level).failure
        if failure is not None and words in failure:
            print(f"{name} is found with seed {seed}")
            return
        seen.add(failure)
    pytest.fail(f"not found; instead: {seen}")


@pytest.mark.slow
def test_damage_that_is_not_noticed_is_found(monkeypatch: pytest.MonkeyPatch) -> None:
    """A node that starts over a damaged disk."""
    monkeypatch.setattr(HardenedNode, "rot", lambda self, where: True)
    failures = (run_seed(seed, profile="power").failure for seed in range(2, 2 + SEARCHED))
    assert any(failure and "over a damaged disk" in failure for failure in failures)


def test_an_error_in_a_node_ends_the_run(monkeypatch: pytest.MonkeyPatch) -> None:
    def broken(self: ReplicatedStateMachine, index: int, term: int, data: bytes) -> None:
        raise RuntimeError("a bug")

    monkeypatch.setattr(ReplicatedStateMachine, "apply", broken)
    result = World(make_plan(0)).run()
    assert result.failure is not None
    assert "a bug" in result.failure
