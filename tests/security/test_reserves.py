"""A user who fills a shared table cannot keep other users from adding to it."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from typing import Any

import pytest

from coord.core import reserves
from coord.core.auth.records import Binding
from coord.core.auth.tokens import CreateToken
from coord.core.auth.users import Bootstrap, PutUser
from coord.core.base.access import INTERNAL, Principal
from coord.core.base.limits import LIMITS
from coord.core.base.refusal import Reason, Rejected
from coord.core.base.request import RequestId
from coord.core.batch import Batch, Request
from coord.core.cluster.commands import RaiseLevel
from coord.core.invariants import check_state
from coord.core.kv.lease_commands import GrantLease, RevokeLease
from coord.core.kv.transactions import KvTxn
from coord.core.kv.writes import KvPut
from coord.core.locks.commands import AcquireLock, JoinLock
from coord.core.machine import Machine
from coord.core.mailboxes.receiving import OpenMailbox
from coord.core.mailboxes.sending import SendMessage
from coord.core.mailboxes.settings import SetAgent
from coord.core.schedules.commands import PutSchedule
from coord.core.schedules.records import Timing
from coord.core.scheduling.commands import SetLimit
from coord.core.scheduling.versions import AppVersion
from coord.core.sessions.commands import OpenSession
from coord.core.tasks.commands.claim import ClaimTasks
from coord.core.tasks.commands.reports import CompleteItem, CompleteTasks
from coord.core.tasks.commands.submit import SubmitTasks
from coord.core.tasks.declared.commands import DeclareTaskTypes
from coord.core.tasks.declared.records import TaskType
from coord.core.tasks.spec import TaskSpec
from coord.core.workflows.operations.start import StartWorkflow
from tests.support.core_identity import hash_of
from tests.support.core_machine import new_machine
from tests.support.core_workflows import WORKFLOWS

TASK = TaskSpec("q", b"", type="t")
HOURLY = Timing(every_ms=3_600_000)
LARGE = TaskSpec("q", b"x" * 65_000)


def define(name: str) -> Any:
    return WORKFLOWS["define"]({"name": name, "nodes": "a"})


def declare(name: str) -> DeclareTaskTypes:
    return DeclareTaskTypes(name, "", "f", (TaskType("t", options=TaskSpec("", b"")),))


def pin(name: str) -> SubmitTasks:
    return SubmitTasks([TASK], version=name)


# For each pool: smaller limits, and the command that adds a record with a given name.
CASES: dict[str, tuple[dict[str, int], Callable[[str], Any]]] = {
    "agents": ({}, lambda name: SetAgent(name, TASK)),
    "catalogs": ({"max_declarations": 50}, declare),
    "catalog_bytes": ({"max_declared_bytes": 300_000}, declare),
    "definitions": ({"max_definitions": 50}, define),
    "keys": ({"max_keys": 50}, lambda name: KvPut(name.encode(), b"")),
    "leases": ({"max_leases": 50}, lambda name: GrantLease(60)),
    "limits": ({"max_limits": 50}, lambda name: SetLimit(name, slots=1)),
    "lock_shares": (
        {"max_locks": 50},
        lambda name: JoinLock("semaphore", name, holder="h", limit=2, ttl_ms=0, wait_ms=0),
    ),
    "lock_waiters": ({"max_waiters": 50}, lambda name: AcquireLock("held", name, 0, 9_000)),
    "locks": ({"max_locks": 50}, lambda name: AcquireLock(name, "h", 0, 0)),
    "namespace_versions": ({}, pin),
    "queues": ({"max_queues": 50}, lambda name: SubmitTasks([TaskSpec(name, b"")])),
    "schedules": ({"max_schedules": 50}, lambda name: PutSchedule(name, HOURLY, TASK)),
    "subscriptions": ({"max_subscriptions": 50}, OpenMailbox),
    "tasks": ({"max_tasks": 50}, lambda name: SubmitTasks([TaskSpec(name, b"")])),
    "tokens": ({"max_tokens": 50}, lambda name: CreateToken(hash_of(name))),
    "topics": ({"max_topics": 50}, OpenMailbox),
    "versions": ({}, pin),
    "workflows": ({"max_workflows": 50}, lambda name: StartWorkflow(name, "flow", b"")),
}


class World:
    """A state machine with the operators Ann and Bob."""

    def __init__(self, level: int = 9, **limits: int) -> None:
        self.machine = new_machine(replace(LIMITS, **limits), level)
        self.machine.apply(Batch(1, 1, [Request(Bootstrap(hash_of("x")), principal=INTERNAL)]))
        for name in ("ann", "bob"):
            self.do("admin", PutUser(name, (Binding("operator", "*"),)))

    def do(self, who: str, command: Any, namespace: str = "") -> Any:
        request = Request(command, principal=Principal("user", who), namespace=namespace)
        if isinstance(command, AcquireLock | JoinLock | DeclareTaskTypes | ClaimTasks):
            opened = self.do(who, OpenSession(60_000, b"%d" % self.machine.revision))
            request = Request(
                command, RequestId(opened.session_id, 0, 0), principal=request.principal
            )
        return self.machine.apply(Batch(1, 1, [request])).replies[0]

    def flood(self, who: str, pool: str) -> int:
        """Add records until one is refused, and return their number."""
        for count in range(3_000):
            name = f"{who}{self.machine.revision}"
            reply = self.do(who, CASES[pool][1](name), name if pool == "versions" else "")
            if isinstance(reply, Rejected):
                assert reply.reason is Reason.LIMIT_EXCEEDED, reply
                return count
        raise AssertionError("the pool has no bound")

    def restart(self) -> None:
        check_state(self.machine.state)
        view, rows = self.machine.freeze(), []
        while (some := view.next_rows(1_000)) is not None:
            rows += some
        self.machine = Machine.from_rows(rows, self.machine.state.limits)


def test_every_pool_has_a_case() -> None:
    assert reserves.pools_of(LIMITS).keys() == {*CASES, "declared_bytes"}


@pytest.mark.parametrize(
    "pool", [pytest.param(one, marks=[pytest.mark.slow] * (not CASES[one][0])) for one in CASES]
)
def test_a_full_pool_admits_another_user(pool: str) -> None:
    world = World(**CASES[pool][0])
    world.do("bob", define("flow"))
    world.do("bob", AcquireLock("held", "first", 0, 0))
    taken, bound = world.flood("bob", pool), reserves.pools_of(world.machine.state.limits)[pool]
    if not bound.in_bytes:
        assert bound.bound - 2 * bound.has_shares <= taken < bound.bound * 1.1
    world.restart()
    assert world.flood("bob", pool) == 0
    assert world.flood("ann", pool) > 0


@pytest.mark.slow
def test_versions_keep_declarations_after_another_user_has_filled_their_space() -> None:
    world = World()
    for at in range(1_100):
        world.do("bob", PutSchedule(f"s{at}", HOURLY, LARGE, version=AppVersion(f"v{at % 2}")))
    kept = world.machine.state.task_tables.scheduling.versions.declarations.rows
    before = len(kept)
    world.do("ann", PutSchedule("ann", HOURLY, LARGE, version=AppVersion("ann")))
    assert len(kept) == before + 1 < 1_100


def test_a_share_is_reusable_and_cannot_be_taken_over() -> None:
    world = World(max_leases=50)
    world.flood("bob", "leases")
    for _ in range(20):
        world.do("ann", RevokeLease(world.do("ann", GrantLease(60)).lease_id))
        assert world.flood("bob", "leases") == 0
    world.machine.apply(Batch(99_000, 99_000, []))
    assert not len(world.machine.state.parts["reserves"])


def test_a_transaction_can_use_the_reserve() -> None:
    world = World(max_keys=50)
    world.flood("bob", "keys")
    put = KvTxn([], [KvPut(b"new", b"")], [])
    assert [isinstance(world.do(who, put), Rejected) for who in ("bob", "ann")] == [True, False]


def test_a_task_stays_charged_until_its_tombstone_expires() -> None:
    world = World(max_tasks=50)
    assert not world.machine.state.tasks.observers
    world.flood("bob", "tasks")
    world.do("ann", SubmitTasks([TaskSpec("q", b"", idempotency_key="k")]))
    world.do("ann", ClaimTasks(("q",), 1, 9_000, "w"))
    *_, task = world.machine.state.tasks.values()
    world.do("ann", CompleteTasks([CompleteItem(task.task_id, task.token, b"")]))
    for minutes, tombstones in ((11, 1), (61, 0)):
        world.restart()
        world.machine.apply(Batch(minutes * 60_000, 1, []))
        assert len(world.machine.state.tombstones) == tombstones
        assert world.flood("ann", "tasks") == 1 - tombstones


def test_level_8_has_no_reserve() -> None:
    world = World(8, max_leases=50)
    assert (world.flood("bob", "leases"), world.flood("ann", "leases")) == (50, 0)


@pytest.mark.parametrize(("level", "started"), [(8, 1), (9, 0)])
def test_a_restarted_node_blocks_only_agents_with_an_author(level: int, started: int) -> None:
    world = World(level)
    world.do("ann", SetAgent("desk", TASK))
    world.do("admin", RaiseLevel(9))
    world.do("admin", PutUser("ann", ()))
    world.do("bob", SendMessage("desk", "", "", b"hello"))
    world.restart()
    world.machine.apply(Batch(99_000, 99_000, []))  # a timer, before any request
    assert (world.machine.state.level, len(world.machine.state.tasks)) == (9, started)
