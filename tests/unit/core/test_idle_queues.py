"""Which queues the cluster drops, and when. Every entry is also applied to a node that has just
restored a snapshot."""

import gc
from dataclasses import replace
from itertools import pairwise
from random import Random

import pytest

from coord.core.base.invariants import InvariantViolation
from coord.core.base.levels import IDLE_QUEUES_LEVEL
from coord.core.base.limits import LIMITS
from coord.core.base.refusal import Reason, Rejected
from coord.core.base.request import RequestId
from coord.core.batch import Batch, Request
from coord.core.cluster.commands import RaiseLevel
from coord.core.domains import state_size, validate
from coord.core.history.commands import SetQueueHistory
from coord.core.idle_queues.domain import SetIdleQueueRetention
from coord.core.invariants import check_state
from coord.core.scheduling.needs import Needs
from coord.core.sessions.commands import CloseSession, OpenSession
from coord.core.tasks.commands.claim import ClaimTasks
from coord.core.tasks.commands.queues import DeleteQueue, PauseQueue, SetQueue
from coord.core.tasks.commands.reports import CompleteItem, CompleteTasks
from coord.core.tasks.commands.submit import CancelTask, SubmitTasks
from coord.core.tasks.family import Parent
from coord.core.tasks.spec import TaskSpec
from tests.support.core_machine import new_machine
from tests.support.core_time import FOREVER_MS
from tests.support.request_mix.trial import restarted
from tests.support.type_catalogs import build

HOUR_MS, DAY_MS = 3_600_000, 86_400_000


class World:
    """A cluster that keeps so many idle queues, and whose sweep takes two steps in each entry."""

    def __init__(self, kept, level=IDLE_QUEUES_LEVEL, namespace=""):
        limits = replace(LIMITS, max_idle_queues=kept, max_expiries_per_batch=8)
        self.machine, self.namespace = new_machine(limits, level), namespace
        self.state = self.machine.state

    @property
    def names(self):
        return [name for _, name in self.state.queues]

    def apply(self, now_ms, requests):
        twin = restarted(self.machine)
        applied = self.machine.apply(Batch(now_ms, now_ms, requests))
        twin.apply(Batch(now_ms, now_ms, requests))
        assert twin.digest() == self.machine.digest()
        check_state(self.state)
        return applied.replies

    def do(self, command, session=0):
        request = Request(command, RequestId(session, 0, 0) if session else None)
        (reply,) = self.apply(self.state.now_ms, [replace(request, namespace=self.namespace)])
        assert not isinstance(reply, Rejected), reply
        return reply

    def wait(self, length_ms):
        end_ms = self.state.now_ms + length_ms
        while (due_ms := self.machine.next_deadline_ms(end_ms)) is not None and due_ms <= end_ms:
            self.apply(due_ms, [])
        self.apply(end_ms, [])

    def open(self, **fields):
        return self.do(OpenSession(DAY_MS, b"%d" % self.state.revision, **fields)).session_id

    def use(self, queue, **options):
        """Run one task, which is purged after a millisecond by default."""
        session = self.open()
        self.do(SubmitTasks([TaskSpec(queue, b"", **{"retention_ms": 1, **options})]))
        task_id, token, *_ = self.do(ClaimTasks((queue,), 1, 9_000), session).tasks[0]
        self.do(CompleteTasks([CompleteItem(task_id, token, b"")]))
        self.do(CloseSession(session))

    def touch(self, *queues):
        for queue in queues:
            self.do(SetQueue(queue))


def keeps_the_most_recently_used():
    world = World(kept=3)
    for queue in "ecafbd":
        world.use(queue)
    world.use("c")
    world.wait(DAY_MS - 1)
    assert world.names == [*"abcdef"]
    world.wait(100)
    assert world.names == [*"bcd"]


def test_each_queue_stays_for_a_day_after_its_own_last_use():
    world = World(kept=0)
    world.use("first")
    world.wait(5 * HOUR_MS)
    world.use("second")
    world.wait(DAY_MS - 1)
    assert world.names == ["second"]
    world.wait(100)
    assert world.names == []


def test_a_cluster_with_few_queues_keeps_them_and_stays_quiet():
    world = World(kept=3)
    world.touch(*"abc")
    assert world.machine.next_deadline_ms(FOREVER_MS) is None
    world.touch("d")
    world.wait(DAY_MS + 100)
    assert world.names == [*"bcd"]
    assert world.machine.next_deadline_ms(FOREVER_MS) is None


def test_queues_that_are_not_idle_do_not_count():
    world = World(kept=2)
    world.touch(*"abc")
    world.do(PauseQueue("d", True))
    world.wait(DAY_MS + 100)
    assert world.names == [*"bcd"]


def with_worker(world):
    session = world.open(kind="worker", queues=("q",))
    return lambda: world.do(CloseSession(session))


def with_task(world):
    ((task_id, *_),) = world.do(SubmitTasks([TaskSpec("q", b"", retention_ms=1)])).tasks
    return lambda: world.do(CancelTask(task_id, ""))


def with_finished_task(world):
    world.use("q", retention_ms=60_000)
    return lambda: world.wait(60_000)


def with_idempotency_key(world):
    world.use("q", idempotency_key="k", retention_ms=0)
    world.do(SetIdleQueueRetention(700_000))  # which outlasts the task, but not its key
    world.wait(800_000)
    world.do(SetIdleQueueRetention(1_000))
    assert (world.state.tasks.size, world.state.tombstones.size) == (0, 1)
    return lambda: (world.do(SetIdleQueueRetention(HOUR_MS)), world.wait(HOUR_MS + 100))


def with_cached_result(world):
    world.use("q", cache_ms=60_000)
    return lambda: world.wait(60_000)


def with_declaration(world):
    session = world.open()
    world.do(build(1), session)
    world.do(CloseSession(session))


def with_kept_key(world):
    """A purged task keeps its concurrency key until its cleanup, in another queue, has ended."""
    session, needs = world.open(), Needs(concurrency_key="k", concurrency_limit=1)
    world.do(SubmitTasks([TaskSpec("q", b"", needs=needs, retention_ms=1)]))
    held = world.do(ClaimTasks(("q",), 1, 9_000), session).tasks[0][:2]
    cleanup = SubmitTasks([TaskSpec("other", b"")], parent=Parent(*held, cleanup=True))
    world.do(cleanup, session)
    world.do(CompleteTasks([CompleteItem(*held, b"")]))
    world.wait(10)
    assert (world.state.tasks.size, world.state.task_tables.family.controls.kept.size) == (1, 1)
    return lambda: (world.do(SetIdleQueueRetention(300_000)), world.wait(600_000))


def with_unfinished_deletion(world):
    world.do(SetQueue("q", weights={"a": 1, "b": 1, "c": 1}))
    assert world.do(DeleteQueue("q", False, 1)).remaining


def changed_by(command, undo):
    def change(world):
        world.do(command)
        return lambda: world.do(undo)

    return change


def setting(name, value, default):
    return changed_by(SetQueue("q", **{name: value}), SetQueue("q", **{name: default}))


DEPENDENTS = {
    "worker": with_worker,
    "task": with_task,
    "finished task": with_finished_task,
    "idempotency key": with_idempotency_key,
    "cached result": with_cached_result,
    "declaration": with_declaration,
    "kept concurrency key": with_kept_key,
    "unfinished deletion": with_unfinished_deletion,
    "pause": changed_by(PauseQueue("q", True), PauseQueue("q", False)),
    "history": changed_by(SetQueueHistory("q", False), SetQueueHistory("q", True)),
    "events_topic": setting("events_topic", "events", ""),
    "quota_tasks": setting("quota_tasks", 5, 0),
    "quota_bytes": setting("quota_bytes", 5, 0),
    "policy": setting("policy", 2, 1),
    "weights": setting("weights", {"a": 2}, {"a": 1}),
    "retries_per_minute": setting("retries_per_minute", 5, 0),
    "order": setting("order", 2, 1),
    "ageing_ms": setting("ageing_ms", 5, 0),
    "speeds": lambda world: world.do(SetQueue("q", speeds=(2,))) and None,
    "fairness_charge": setting("fairness_charge", 2, 1),
    "placement": setting("placement", 2, 1),
    "placement_seed": setting("placement_seed", 5, 0),
}


def test_every_setting_is_a_dependent():
    assert set(SetQueue.__dataclass_fields__) - set(DEPENDENTS) == {"queue", "expected"}


@pytest.mark.slow
@pytest.mark.parametrize("dependent", DEPENDENTS)
def test_a_queue_stays_while_something_depends_on_it(dependent):
    world = World(kept=0)
    world.do(SetIdleQueueRetention(1_000))
    world.touch("q")
    remove = DEPENDENTS[dependent](world)
    world.touch("control")
    world.wait(3_000)
    assert {"q", "control"} & set(world.names) == {"q"}
    if remove is not None:
        remove()
        world.wait(3_000)
        assert "q" not in world.names


def test_the_period_begins_when_the_last_worker_leaves():
    world = World(kept=0)
    world.touch("q")
    leave = with_worker(world)
    world.wait(DAY_MS - HOUR_MS)
    leave()
    world.wait(DAY_MS - 1)
    assert world.names == ["q"]
    world.wait(100)
    assert world.names == []


@pytest.mark.parametrize("command", [SetQueue("a"), SubmitTasks([TaskSpec("a", b"")])])
def test_a_queue_that_is_used_during_a_sweep_is_judged_again(command):
    world = World(kept=2)
    world.touch(*"abcd")
    world.wait(DAY_MS)
    assert world.state.parts["idle_queues"].recent.size == 2
    world.do(command)
    world.wait(100)
    assert world.names == [*"acd"]


def test_the_period_can_be_changed_in_both_directions():
    world = World(kept=0)
    world.touch("a")
    world.wait(HOUR_MS)
    world.do(SetIdleQueueRetention(1_000))
    world.wait(100)
    assert world.names == []
    world.touch("b")
    world.do(SetIdleQueueRetention(0))
    world.wait(DAY_MS - 1)
    assert world.names == ["b"]


@pytest.mark.parametrize("given", [1, 999, LIMITS.max_duration_ms + 1])
def test_a_period_out_of_range_is_refused(given):
    assert validate(SetIdleQueueRetention(given)).reason is Reason.INVALID_ARGUMENT


def test_queues_of_an_earlier_level_count_as_used_at_the_upgrade():
    world = World(kept=1, level=IDLE_QUEUES_LEVEL - 1)
    for queue in "abc":
        world.use(queue)
    world.wait(100 * DAY_MS)
    assert [len(world.state.queues.row(name)) for name in world.state.queues] == [8, 8, 8]
    world.do(RaiseLevel(IDLE_QUEUES_LEVEL))
    world.do(SetIdleQueueRetention(HOUR_MS))
    world.use("a")
    world.wait(HOUR_MS - 1)
    assert world.names == [*"abc"]
    world.wait(100)
    assert world.names == ["a"]


def test_a_dropped_queue_leaves_nothing_but_its_history_and_can_be_used_again():
    world = World(kept=0, namespace="team")
    for tenant in "abcdefg":  # more accounts than one step closes
        world.use("q", needs=Needs(fairness_key=tenant))
    world.do(SetQueue("q", weights=dict.fromkeys("hijklm", 1)))
    world.wait(DAY_MS + 100)
    used = {table.name for table in world.state.tables() if table.size}
    assert used == {"settings", "history_settings"}, "also no order to erase the history"
    assert (state_size(world.state), world.state.task_tables.uses) == (0, {})
    world.use("q")
    assert world.state.queues["team", "q"].completed_total == 1


@pytest.mark.slow
def test_a_dropped_queue_is_in_no_reference_cycle():
    """A node never frees the cycles of old objects."""
    world = World(kept=0)
    world.use("plain")
    world.use("fair", needs=Needs(fairness_key="a", affinity_key="b", affinity_wait_ms=1))
    world.use("keyed", needs=Needs(concurrency_key="a", concurrency_limit=1), priority=1)
    world.wait(DAY_MS - 1)
    gc.collect()
    gc.disable()
    try:
        for step in range(20):
            world.machine.apply(Batch(DAY_MS + step, 0, []))
        assert (world.names, gc.collect()) == ([], 0)
    finally:
        gc.enable()


def test_an_entry_drops_a_bounded_number_of_queues():
    machine = new_machine()
    machine.apply(Batch(0, 0, [Request(SetQueue(f"q{number}")) for number in range(1_500)]))
    sizes = [machine.state.queues.size]
    while (due_ms := machine.next_deadline_ms(FOREVER_MS)) is not None:
        machine.apply(Batch(due_ms, 0, []))
        sizes.append(machine.state.queues.size)
    assert max(before - after for before, after in pairwise(sizes)) <= 125
    assert {name for _, name in machine.state.queues} == {f"q{one}" for one in range(500, 1_500)}


@pytest.mark.slow
def test_no_queue_is_dropped_early_in_a_random_history():
    world, random, used = World(kept=3), Random(0), {}
    world.do(SetIdleQueueRetention(1_000))
    for _ in range(60):
        name = random.choice("abcdefghij")
        world.touch(name)
        used.pop(name, None)
        used[name] = world.state.now_ms
        world.wait(random.choice((0, 1, 1, 2, 300, 995)))
        young = {name for name, at_ms in used.items() if at_ms + 1_000 > world.state.now_ms}
        assert young | set(list(used)[-3:]) <= set(world.names)
    world.wait(3_000)
    assert world.names == sorted(list(used)[-3:])


def test_the_invariants_notice_a_forgotten_sweep():
    world = World(kept=0)
    world.touch("q")
    world.state.parts["idle_queues"].set_sweep(world.state.ctx, None)
    with pytest.raises(InvariantViolation, match="a sweep is planned"):
        check_state(world.state)
