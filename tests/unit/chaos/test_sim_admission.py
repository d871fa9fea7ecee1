"""The simulator's check of limits, offers and keys: what it must refuse and what it must not."""

from __future__ import annotations

import pytest

from chaos.sim.admission import Admission
from coord.core.base.levels import HIGHEST_LEVEL
from coord.core.base.request import RequestId
from coord.core.batch import Batch, Command, Request
from coord.core.cluster.commands import RaiseLevel
from coord.core.machine import Machine
from coord.core.scheduling.commands import DeleteLimit, SetLimit, SetWorker
from coord.core.scheduling.needs import Demands, Needs
from coord.core.sessions.commands import OpenSession
from coord.core.tasks.commands.claim import ClaimTasks
from coord.core.tasks.commands.submit import SubmitTasks
from coord.core.tasks.queues.reserving import Reservations
from coord.core.tasks.spec import TaskSpec

NEEDS = Needs(Demands(resources=(("gpu", 1),), limits=(("api", 1),)), "k", 3)
CLAIM = ClaimTasks(("q",), 1, 5_000)
SESSION = 1


class Run:
    """A machine whose entries are checked. Two of four tasks run, as many as are allowed."""

    def __init__(self) -> None:
        self.machine, self.admission = Machine(), Admission()
        assert self.apply(RaiseLevel(HIGHEST_LEVEL)) is None
        assert self.apply(OpenSession(60_000, b"n")) is None
        spec = TaskSpec("q", b"", needs=NEEDS)
        offer = SetWorker(resources={"gpu": 2})
        assert self.apply(offer, SetLimit("api", 2), SubmitTasks([spec] * 4), CLAIM, CLAIM) is None

    def apply(self, *commands: Command) -> str | None:
        with_session = (SetWorker, ClaimTasks)
        requests = [
            Request(one, RequestId(SESSION, 0, 0) if isinstance(one, with_session) else None)
            for one in commands
        ]
        self.machine.apply(Batch(1, 1, requests))
        return self.admission.check(self.machine.state, commands)

    @property
    def counted(self) -> dict[tuple[str, str], int]:
        counted: dict[tuple[str, str], int] = self.machine.state.parts["scheduling"].in_use
        return counted


@pytest.fixture
def run() -> Run:
    return Run()


def test_what_is_lowered_may_stay_in_use(run: Run) -> None:
    assert run.apply(SetLimit("api", 1), SetWorker()) is None
    assert run.apply(CLAIM) is None


def test_what_held_for_a_moment_within_an_entry(run: Run) -> None:
    wider = (SetLimit("api", 3), SetWorker(resources={"gpu": 3}), CLAIM)
    assert run.apply(*wider, SetLimit("api", 1), SetWorker(resources={"gpu": 1})) is None


def test_a_limit_that_is_exceeded(run: Run) -> None:
    run.apply(SetWorker(resources={"gpu": 4}))
    run.counted["", "api"] = 1
    said = run.apply(CLAIM)
    assert said is not None
    assert "3 of ('limit', ('', 'api')) are in use, 2 are allowed" in said


def test_a_key_of_a_limit_that_is_exceeded(run: Run) -> None:
    by_user = SetLimit("l", 1, by="user")
    spec = TaskSpec("r", b"", needs=Needs(Demands(limits=(("l", 1),))), labels={"user": "a"})
    claim = ClaimTasks(("r",), 1, 5_000)
    assert run.apply(by_user, SubmitTasks([spec] * 2)) is None
    assert run.apply(claim) is None
    tables = run.machine.state.parts["scheduling"]
    tables.keys[("", "l"), "user", "a"].gates[1].set_room(1)
    assert run.apply(claim) == (
        "2 of ('key of a limit', ('', 'l', 'user', 'a')) are in use, 1 are allowed"
    )


@pytest.mark.parametrize("is_broken", [False, True])
def test_a_task_that_takes_reserved_slots(
    run: Run, is_broken: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    specs = [TaskSpec("r", b"", needs=Needs(Demands(limits=(("l", n),)))) for n in (1, 2, 1)]
    claim = ClaimTasks(("r",), 1, 5_000)
    assert run.apply(SetLimit("l", 2), SubmitTasks(specs), claim) is None
    if is_broken:
        monkeypatch.setattr(Reservations, "against", lambda *_: None)
    assert ("has taken slots of l" in (run.apply(claim) or "")) == is_broken


def test_a_worker_that_has_too_much(run: Run) -> None:
    run.apply(DeleteLimit("api"))
    run.machine.state.parts["scheduling"].workers[SESSION].free["gpu"] = 1
    said = run.apply(CLAIM)
    assert said is not None
    assert "3 of ('resource', (1, 'gpu')) are in use, 2 are allowed" in said


def test_slots_that_nobody_has(run: Run) -> None:
    run.counted["", "api"] = 3
    said = run.apply()
    assert said is not None
    assert "limits count" in said


def test_resources_that_nobody_has(run: Run) -> None:
    run.machine.state.parts["scheduling"].workers[SESSION].free["gpu"] = -1
    assert run.apply() == "worker 1 counts 3 gpu taken, which tasks do not have"


def test_a_crowded_key(run: Run) -> None:
    run.apply(SetLimit("api", 4), SetWorker(resources={"gpu": 4}), CLAIM)
    queue = run.machine.state.queues["", "q"]
    queue.ready.ended("k")
    assert run.apply(CLAIM) == "4 tasks run with the key k"
