"""Whatever workers come, go, drain and change: claims get the tasks that a plain model gives them.

The model knows no classes and no memory: for every single task it looks at all workers and works
out which one it waits for. A twin that is restored from a snapshot now and then must answer like
the machine that never stopped."""

from __future__ import annotations

from dataclasses import dataclass
from fractions import Fraction
from random import Random
from typing import Any

import pytest

from coord.core.base.levels import HIGHEST_LEVEL
from coord.core.base.limits import Limits
from coord.core.base.request import RequestId
from coord.core.batch import Batch, Command, Request
from coord.core.cluster.commands import RaiseLevel
from coord.core.invariants import check_state
from coord.core.machine import Machine
from coord.core.scheduling.affinity import point_of
from coord.core.scheduling.commands import DrainWorker, SetWorker
from coord.core.scheduling.needs import Demands, Needs, Op, Term
from coord.core.scheduling.policies import OrderPolicy
from coord.core.sessions.commands import CloseSession, OpenSession
from coord.core.tasks.commands.claim import ClaimTasks
from coord.core.tasks.commands.queues import SetQueue
from coord.core.tasks.commands.reports import CompleteItem, CompleteTasks, FailItem, FailTasks
from coord.core.tasks.commands.submit import SubmitTasks
from coord.core.tasks.records import Task, serial_of
from coord.core.tasks.spec import TaskSpec
from coord.core.tasks.states import TaskState
from tests.support.core_rows import read_rows
from tests.support.effort import seeds

NAMES = ["a", "b", "c", "d", "d"]  # also two with one name
KEYS = ["", "", *[f"user-{number}" for number in range(8)]]
ZONES = ["", "eu", "us"]
TYPES = ["", "x"]


@dataclass(eq=False)
class ModelWorker:
    session_id: int
    name: str
    zone: str
    types: tuple[str, ...] = ()
    draining: bool = False
    has_keys: bool = True  # it says which queue it serves

    def suits(self, task: Task) -> bool:
        demands = None if task.needs is None else task.needs.demands
        zones = [term.values[0] for term in (demands or Demands()).terms]
        return (
            not self.draining
            and (not self.types or task.type in self.types)
            and all(self.zone == zone for zone in zones)
        )


class Model:
    """`waits_at`: the point at which a ready task waits, unless any worker may take it."""

    def __init__(self) -> None:
        self.workers: dict[int, ModelWorker] = {}
        self.waits_at: dict[int, int] = {}

    def point(self, worker: ModelWorker) -> int:
        of_name = [one for one in self.workers.values() if one.name == worker.name]
        newest = max(one.session_id for one in of_name if one.has_keys)
        alone = newest == worker.session_id
        return point_of(worker.name if alone else str(worker.session_id))

    def owner(self, task: Task, point: int) -> ModelWorker | None:
        """The worker that a point belongs to, for such a task."""

        def quotient(worker: ModelWorker) -> tuple[Fraction, int]:
            place = self.point(worker)
            distance = (place - point) % 2**32
            strength = 1 + ((place ^ point) * 0x9E3779B1 % 2**32) // 2**22
            return Fraction(distance * 2**60, strength**6) // 1, distance

        suited = [one for one in self.workers.values() if one.has_keys and one.suits(task)]
        return min(suited, key=quotient, default=None)

    def arrive(self, task: Task) -> None:
        self.waits_at.pop(task.serial, None)
        if task.needs is None or not task.needs.affinity_key or task.needs.affinity_over:
            return
        point = point_of(task.needs.affinity_key)
        owner = self.owner(task, point)
        place = point & 0xFC000000 | 1 if owner is None else self.point(owner)
        self.waits_at[task.serial] = place

    def may_take(self, worker: ModelWorker, task: Task) -> bool:
        if not worker.suits(task):
            return False
        place = self.waits_at.get(task.serial)
        return place is None or self.owner(task, place) in {None, worker}


class World:
    """The machine, its twin and the model."""

    def __init__(self, seed: int, expiries: int) -> None:
        self.rng = Random(seed)
        self.limits = Limits(max_expiries_per_batch=expiries)
        self.machine = self.twin = Machine(limits=self.limits)
        self.twin = Machine(limits=self.limits)
        self.model = Model()
        self.now_ms = 0
        self.opened = 0
        self.seen: dict[int, int] = {}  # since when tasks are ready
        self.do(RaiseLevel(HIGHEST_LEVEL))

    @property
    def tasks(self) -> Any:
        return self.machine.state.tasks

    def apply(self, command: Command | None, session_id: int = 0) -> Any:
        identity = RequestId(session_id, 0, 0) if session_id else None
        batch = Batch(self.now_ms, 0, [Request(command, identity)] if command else [])
        applied = self.machine.apply(batch)
        assert self.twin.apply(batch) == applied
        check_state(self.machine.state)
        return applied.replies[0] if command else None

    def do(self, command: Command | None = None, session_id: int = 0) -> Any:
        """Apply a command and whatever is due, and tell the model what became ready."""
        reply = self.apply(command, session_id)
        self.follow()
        while self.machine.state.ctx.behind:
            self.apply(None)
            self.follow()
        return reply

    def follow(self) -> None:
        ready = {one.serial: one for one in self.tasks.values() if one.state is TaskState.READY}
        for serial, task in ready.items():
            if self.seen.get(serial) != task.mod_revision:
                self.model.arrive(task)
            elif task.needs is not None and task.needs.affinity_over:
                self.model.waits_at.pop(serial, None)
        self.seen = {serial: task.mod_revision for serial, task in ready.items()}

    # ---- steps

    def open(self) -> None:
        self.opened += 1
        name, zone = self.rng.choice(NAMES), self.rng.choice(ZONES)
        labels = {"zone": zone} if zone else {}
        has_keys = self.rng.random() < 0.8
        who = (b"%d" % self.opened, "worker" if has_keys else "client", name, labels)
        session_id = self.do(OpenSession(1_000_000, *who, queues=("q",))).session_id
        self.model.workers[session_id] = ModelWorker(session_id, name, zone, has_keys=has_keys)

    def worker(self) -> ModelWorker:
        return self.model.workers[self.rng.choice(sorted(self.model.workers))]

    def close(self) -> None:
        worker = self.worker()
        self.do(CloseSession(worker.session_id))
        del self.model.workers[worker.session_id]

    def drain(self) -> None:
        worker = self.worker()
        worker.draining = not worker.draining
        self.do(DrainWorker(worker.session_id, worker.draining))

    def change(self) -> None:
        worker = self.worker()
        worker.zone = self.rng.choice(ZONES)
        worker.types = self.rng.choice([(), (), ("x",), ("y",)])
        labels = {"zone": worker.zone} if worker.zone else {}
        self.do(SetWorker(worker.types, labels), worker.session_id)

    def spec(self) -> TaskSpec:
        rng, key = self.rng, self.rng.choice(KEYS)
        zone = rng.choice([*ZONES, "", ""])
        demands = Demands((Term("zone", Op.EQUAL, (zone,)),)) if zone else None
        wait_ms = rng.choice([50, 400, 5_000]) if key else 0
        needs = Needs(demands, affinity_key=key, affinity_wait_ms=wait_ms)
        later = rng.choice([0, 0, 0, 60])
        priority = rng.choice([0, 0, 1])
        kind = rng.choice(TYPES)
        wanted = needs if any(needs) else None
        return TaskSpec("q", b"", priority, type=kind, delay_ms=later, needs=wanted)

    def submit(self) -> None:
        self.do(SubmitTasks([self.spec() for _ in range(self.rng.randint(1, 4))]))

    def claim(self) -> None:
        worker, most = self.worker(), self.rng.choice([1, 2, 9])
        self.do()  # nothing becomes ready in the batch of the claim
        ready = [self.tasks[serial] for serial in self.seen]
        may = [task for task in ready if self.model.may_take(worker, task)]
        expected = sorted(may, key=lambda task: (-task.priority, task.serial))[:most]
        reply = self.do(ClaimTasks(("q",), most, 1_000_000), worker.session_id)
        assert [serial_of(one[0]) for one in reply.tasks] == [task.serial for task in expected]

    def end(self) -> None:
        held = [task for task in self.tasks.values() if task.lease is not None]
        if held:
            task = self.rng.choice(held)
            if self.rng.random() < 0.5:
                self.do(CompleteTasks([CompleteItem(task.task_id, task.token, b"")]))
            else:
                self.do(FailTasks([FailItem(task.task_id, task.token, "", True, 0)]))

    def wait(self) -> None:
        self.now_ms += self.rng.choice([1, 40, 60, 400])
        self.do()

    def order(self) -> None:
        """Tasks without hints have the same order by costs, in several views."""
        policy = self.rng.choice([OrderPolicy.FIFO, OrderPolicy.COST])
        self.do(SetQueue("q", order=int(policy), speeds=(1, 4)))

    def restart_twin(self) -> None:
        assert self.twin.digest() == self.machine.digest()
        self.twin = Machine.from_rows(read_rows(self.machine), self.limits)
        check_state(self.twin.state)


STEPS = {
    World.submit: 8,
    World.claim: 8,
    World.end: 4,
    World.wait: 3,
    World.open: 1,
    World.close: 1,
    World.drain: 1,
    World.change: 1,
    World.order: 1,
    World.restart_twin: 2,
}


def run(seed: int, expiries: int, count: int) -> None:
    world = World(seed, expiries)
    for _ in range(3):
        world.open()
    for _ in range(count):
        (step,) = world.rng.choices(list(STEPS), list(STEPS.values()))
        few = len(world.model.workers)
        if (step is World.close and few < 2) or (step is World.open and few > 5):
            continue
        step(world)
    assert world.twin.digest() == world.machine.digest()


@pytest.mark.slow
@pytest.mark.parametrize("expiries", [500, 2])
@pytest.mark.parametrize("seed", seeds(1, 1, 12))
def test_claims_are_those_of_the_model(seed: int, expiries: int) -> None:
    run(seed, expiries, 150)


@pytest.mark.long
@pytest.mark.timeout(900)
@pytest.mark.parametrize("expiries", [500, 2])
def test_for_long(expiries: int) -> None:
    for seed in range(100, 700):
        run(seed, expiries, 200)
