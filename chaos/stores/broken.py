"""Stores that each break one promise, to test that the checkers notice it. `chaos selftest` runs
them.

Real systems have made every one of these mistakes.
"""

from __future__ import annotations

import builtins
from collections import Counter
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field

from chaos.stores import shares, topics
from chaos.stores.flows import StoredFlow
from chaos.stores.memory import MemoryStore, Place, StoredSession, StoredTask
from chaos.stores.room import NO_NEEDS, StoredNeeds, Thing, total
from chaos.stores.schedules import RedeployFiresAgain
from coord.client import Compare, KeyValue, TaskState, WatchEvent

EVERY = 10  # one in this many calls goes wrong
SHORT_LEASE_MS = 10


@dataclass(slots=True)
class _Counting(MemoryStore):
    calls: int = 0

    def now_and_then(self) -> bool:
        self.calls += 1
        return self.calls % EVERY == 0


@dataclass(slots=True)
class StaleReads(_Counting):
    """A store where a deposed leader answers some reads from a state that is several writes old."""

    old: dict[bytes, KeyValue] = field(default_factory=dict)
    writes: int = 0

    def write(self, key: bytes, value: bytes) -> int:
        self.writes += 1
        if self.writes % 10 == 0:
            self.old = dict(self.pairs)
        return MemoryStore.write(self, key, value)

    def read(self, key: bytes) -> KeyValue | None:
        return (self.old if self.now_and_then() else self.pairs).get(key)

    def read_prefix(self, prefix: bytes) -> list[KeyValue]:
        pairs = self.old if self.now_and_then() else self.pairs
        return [pair for key, pair in sorted(pairs.items()) if key.startswith(prefix)]


@dataclass(slots=True)
class ForgetsWrites(_Counting):
    """A store that acknowledges a write before it keeps anything, and sometimes keeps nothing."""

    def write(self, key: bytes, value: bytes) -> int:
        if self.now_and_then():
            return self.next_revision()
        return MemoryStore.write(self, key, value)


@dataclass(slots=True)
class ComparesNothing(MemoryStore):
    """A store whose transactions write without checking their conditions, so that two of them
    overwrite each other's work."""

    def holds(self, compare: Compare) -> bool:
        return True


@dataclass(slots=True)
class HalfTransactions(_Counting):
    """A store that sometimes performs only one of a transaction's writes."""

    def write(self, key: bytes, value: bytes) -> int:
        if (b"bank" in key or b"append" in key) and self.now_and_then():
            return self.next_revision()
        return MemoryStore.write(self, key, value)


@dataclass(slots=True)
class ShortLeases(MemoryStore):
    """A store that measures the leases of locks with a clock that runs twice as fast as it
    should."""

    def acquire(self, name: str, ttl_ms: int, session_id: int) -> int:
        return MemoryStore.acquire(self, name, ttl_ms // 2, session_id)


@dataclass(slots=True)
class ForgetsSessions(_Counting):
    """A store that sometimes ends a session as soon as its client is silent, like a newly elected
    leader that knows of no renewals."""

    def leave(self, session: StoredSession, *, ended: bool) -> None:
        MemoryStore.leave(self, session, ended=ended or self.calls % 3 == 0)
        self.calls += 1


@dataclass(slots=True)
class LocksWithoutFencing(MemoryStore):
    """A store whose locks work, but whose tokens start again at intervals, as after a restart."""

    tokens: int = 0

    def new_token(self) -> int:
        self.tokens = self.tokens % 7 + 1
        return self.tokens


@dataclass(slots=True)
class CommitsTwice(MemoryStore):
    """A store that accepts results under any token, current or not. Its leases are short, so that
    old tokens occur."""

    def claim(
        self, max_tasks: int, lease_ttl_ms: int, session_id: int = 0
    ) -> builtins.list[StoredTask]:
        return MemoryStore.claim(self, max_tasks, SHORT_LEASE_MS, session_id)

    def complete(self, task_id: str, token: int, result: bytes) -> None:
        task = self.tasks[task_id]
        task.state, task.result = TaskState.COMPLETED, result


@dataclass(slots=True)
class TearsValues(_Counting):
    """A store that sometimes keeps only the first half of a payload."""

    def submit(self, payload: bytes, needs: StoredNeeds = NO_NEEDS) -> tuple[StoredTask, bool]:
        task, existed = MemoryStore.submit(self, payload, needs)
        if self.now_and_then():
            task.payload = payload[: len(payload) // 2]
        return task, existed


@dataclass(slots=True)
class ForgetsTasks(_Counting):
    """A store that sometimes loses an acknowledged task."""

    def submit(self, payload: bytes, needs: StoredNeeds = NO_NEEDS) -> tuple[StoredTask, bool]:
        task, existed = MemoryStore.submit(self, payload, needs)
        if self.now_and_then():
            del self.tasks[task.task_id]
        return task, existed


@dataclass(slots=True)
class HandsOutCommitted(_Counting):
    """A store that sometimes hands out a committed task again."""

    def claimable(self, task: StoredTask) -> bool:
        return task.state is TaskState.READY or (
            task.state is TaskState.COMPLETED and self.now_and_then()
        )


@dataclass(slots=True)
class NoIdempotency(MemoryStore):
    """A store that creates a new task for every submission, even for a repeated one."""

    def submit(self, payload: bytes, needs: StoredNeeds = NO_NEEDS) -> tuple[StoredTask, bool]:
        task = StoredTask(f"t{self.next_revision()}", payload, needs=needs)
        self.tasks[task.task_id] = task
        return task, False


@dataclass(slots=True)
class OneTokenForAll(MemoryStore):
    """A store that hands out every task with the same token, so that no token is ever stale."""

    def claim(
        self, max_tasks: int, lease_ttl_ms: int, session_id: int = 0
    ) -> builtins.list[StoredTask]:
        found = MemoryStore.claim(self, max_tasks, lease_ttl_ms, session_id)
        for task in found:
            task.token = 1
        return found


@dataclass(slots=True)
class LeaksSlots(MemoryStore):
    """A store that does not give back what a task has of limits, keys and workers if its lease ends
    by time, as when only the path of an orderly end does so."""

    leaked: builtins.list[tuple[StoredNeeds, int]] = field(default_factory=list)

    def lose(self, task: StoredTask) -> None:
        self.leaked.append((task.needs, task.session_id))
        MemoryStore.lose(self, task)

    def in_use(self) -> Counter[Thing]:
        return MemoryStore.in_use(self) + total(self.leaked)


@dataclass(slots=True)
class GrantsTooMuch(_Counting):
    """A store that sometimes hands out a task although there is no room for it, as when two claims
    look at the room before either of them takes it."""

    def has_room(self, task: StoredTask, session_id: int, in_use: Mapping[Thing, int]) -> bool:
        return MemoryStore.has_room(self, task, session_id, in_use) or self.now_and_then()


@dataclass(slots=True)
class ForgetsEffects(MemoryStore):
    """A store that lets every holder of a task begin its effects, whatever has happened."""

    def begin(self, place: Place, token: int) -> bool:
        MemoryStore.begin(self, place, token)
        return True


@dataclass(slots=True)
class ForgetsSteps(MemoryStore):
    """A store that acknowledges steps and records none."""

    def record(self, place: Place, token: int, outcome: str) -> str:
        return outcome


@dataclass(slots=True)
class ReleasesLocksEarly(MemoryStore):
    """A store in which the locks of a run end when it asks for an approval."""

    def decision(self, task_id: str, name: str) -> bool | None:
        self.run_locks = {lock: one for lock, one in self.run_locks.items() if one != task_id}
        return MemoryStore.decision(self, task_id, name)


@dataclass(slots=True)
class OpensEarly(MemoryStore):
    """A store that opens a node as soon as one of its edges holds, whatever its join says."""

    def may_open(self, flow: StoredFlow, node: str) -> bool:
        return flow.join_holds(node, join=1)


@dataclass(slots=True)
class OpensNoJoins(MemoryStore):
    """A store that misses when the last edge of a join holds."""

    def may_open(self, flow: StoredFlow, node: str) -> bool:
        return len(flow.nodes[node].after) < 2 and MemoryStore.may_open(self, flow, node)


@dataclass(slots=True)
class EndsTwice(_Counting):
    """A store that sometimes counts the end of a node twice, as when a result is repeated."""

    def end_node(self, flow: StoredFlow, node: str, how: str) -> None:
        MemoryStore.end_node(self, flow, node, how)
        if self.now_and_then():
            flow.note(how, node)


@dataclass(slots=True)
class GoesOnAfterFailures(MemoryStore):
    """A store that opens what comes after a failed node."""

    def start_flow(self, flow: StoredFlow) -> bool:
        flow.hold = {**flow.hold, "FAILED": (0, 1, 2)}
        return MemoryStore.start_flow(self, flow)


@dataclass(slots=True)
class KeepsSignals(MemoryStore):
    """A store that leaves a signal in the mailbox when a node takes it."""

    def take_signal(self, flow: StoredFlow) -> bool:
        flow.taken += [*flow.signals.values()][:1]
        return bool(flow.signals)


@dataclass(slots=True)
class LeavesNodesOpen(MemoryStore):
    """A store that ends workflows, and not what is under way in them."""

    def to_cancel(self, flow: StoredFlow) -> builtins.list[str]:
        return []


@dataclass(slots=True)
class UndoesForwards(MemoryStore):
    """A store that undoes first what was done first."""

    def order_of_undo(self, flow: StoredFlow) -> builtins.list[str]:
        return flow.to_undo()


@dataclass(slots=True)
class ForgetsWorkflows(_Counting):
    """A store that sometimes loses an acknowledged workflow."""

    def start_flow(self, flow: StoredFlow) -> bool:
        return not self.now_and_then() and MemoryStore.start_flow(self, flow)


@dataclass(slots=True)
class SkipsEvents(_Counting):
    """A store whose watches sometimes resume one revision too late."""

    def changes_from(self, prefix: bytes, revision: int) -> list[WatchEvent]:
        found = MemoryStore.changes_from(self, prefix, revision)
        return found[1:] if len(found) > 1 and self.now_and_then() else found


@dataclass(slots=True)
class RepeatsEvents(_Counting):
    """A store whose watches sometimes resume one revision too early."""

    def changes_from(self, prefix: bytes, revision: int) -> list[WatchEvent]:
        return MemoryStore.changes_from(self, prefix, revision - self.now_and_then())


@dataclass(slots=True)
class ForgetsRenewals(MemoryStore):
    """A store that confirms the renewal of a lease on keys without extending it."""

    def lease_end(self, ttl_ms: int, *, renewal: bool) -> float:
        return MemoryStore.lease_end(self, 0 if renewal else ttl_ms, renewal=renewal)


@dataclass(slots=True)
class KeepsLeasedKeys(MemoryStore):
    """A store that ends leases, and not their keys."""

    def expire_leases(self) -> None:
        self.leased.clear()
        MemoryStore.expire_leases(self)


BROKEN: Mapping[str, tuple[Callable[[], MemoryStore], tuple[str, ...]]] = {
    "stale reads": (StaleReads, ("register", "cas-register", "set", "append")),
    "forgets acknowledged writes": (ForgetsWrites, ("register", "set", "bank", "append")),
    "compares nothing": (ComparesNothing, ("cas-register", "bank", "append")),
    "half transactions": (HalfTransactions, ("bank", "append")),
    "leases too short": (ShortLeases, ("leases",)),
    "ends sessions early": (ForgetsSessions, ("leases",)),
    "skips events": (SkipsEvents, ("watches",)),
    "repeats events": (RepeatsEvents, ("watches",)),
    "forgets renewals": (ForgetsRenewals, ("key-leases",)),
    "keeps leased keys": (KeepsLeasedKeys, ("key-leases",)),
    "stores messages twice": (lambda: MemoryStore(topic=topics.ForgetsIds()), ("topics",)),
    "forgets acknowledgements": (lambda: MemoryStore(topic=topics.ForgetsAcks()), ("topics",)),
    "locks without fencing": (LocksWithoutFencing, ("locks",)),
    "one permit too many": (
        lambda: MemoryStore(shares=shares.OnePermitTooMany()),
        ("semaphores", "elections"),
    ),
    "leaks permits": (lambda: MemoryStore(shares=shares.LeakedPermits()), ("semaphores",)),
    "ignores fences": (lambda: MemoryStore(shares=shares.NoFences()), ("elections",)),
    "reports an old leader": (lambda: MemoryStore(shares=shares.CachedLeader()), ("elections",)),
    "fires twice": (lambda: MemoryStore(schedules=RedeployFiresAgain()), ("schedules",)),
    "commits twice": (CommitsTwice, ("tasks", "agents")),
    "forgets acknowledged tasks": (ForgetsTasks, ("tasks", "agents")),
    "tears values": (TearsValues, ("tasks",)),
    "hands out committed tasks": (HandsOutCommitted, ("tasks",)),
    "no idempotency": (NoIdempotency, ("tasks",)),
    "one token for all": (OneTokenForAll, ("tasks",)),
    "leaks slots": (LeaksSlots, ("limits",)),
    "grants too much": (GrantsTooMuch, ("limits",)),
    "forgets effects": (ForgetsEffects, ("journal",)),
    "forgets steps": (ForgetsSteps, ("journal",)),
    "releases locks early": (ReleasesLocksEarly, ("transfers",)),
    "opens joins early": (OpensEarly, ("workflows",)),
    "opens no joins": (OpensNoJoins, ("workflows",)),
    "ends nodes twice": (EndsTwice, ("workflows",)),
    "goes on after failures": (GoesOnAfterFailures, ("workflows",)),
    "keeps signals": (KeepsSignals, ("workflows",)),
    "leaves nodes open": (LeavesNodesOpen, ("workflows",)),
    "undoes forwards": (UndoesForwards, ("workflows",)),
    "forgets workflows": (ForgetsWorkflows, ("workflows",)),
}
