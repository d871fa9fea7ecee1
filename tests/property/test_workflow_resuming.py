"""The reference model and the simulator check resumes and forks, and catch planted bugs."""

from __future__ import annotations

from dataclasses import replace

import pytest
from hypothesis import HealthCheck, Phase, settings
from hypothesis import strategies as st
from hypothesis.stateful import rule, run_state_machine_as_test

from chaos.sim.plan import make_plan
from chaos.sim.runner import run_one
from coord.core.base.levels import HIGHEST_LEVEL
from coord.core.workflows.evaluation import rerun
from coord.core.workflows.operations import fork
from tests.property.test_workflow_model import PICK, Workflows

pytestmark = pytest.mark.slow


class Outages(Workflows):
    """Tasks fail more often, and an operator reacts."""

    @rule(pick=PICK, forks=st.booleans(), data=st.data())
    def outage(self, pick, forks, data):
        self.complete([pick], data)
        self.claim(1_000)
        self.fail(pick, retryable=False)
        for _ in range(2):  # the handlers
            self.complete([0], data)
        for at in range(len(self.model.flows)):
            self.fork(at, pick) if forks else self.redrive(at)


def run_model(examples):
    few = settings(
        max_examples=examples,
        stateful_step_count=30,
        deadline=None,
        derandomize=True,
        database=None,
        phases=[Phase.generate],
        report_multiple_bugs=False,
        suppress_health_check=list(HealthCheck),
    )
    run_state_machine_as_test(Outages, settings=few)


def failure_of(seed):
    return run_one(replace(make_plan(seed, profile="resume"), level=HIGHEST_LEVEL)).failure


@pytest.fixture
def resume_from_scratch(monkeypatch):
    """A resumed node gets a new task, without the journal of the old one."""
    begun = rerun.has_begun
    monkeypatch.setattr(rerun, "has_begun", lambda node: begun(node) and not is_single(node))


def is_single(node):
    return node.tasks is None and node.task > 0


@pytest.fixture
def fork_keeps_later_results(monkeypatch):
    """A fork runs only its node again, and inherits what was computed from the old result."""
    monkeypatch.setattr(fork, "downstream", lambda names, *graphs: set(names))


@pytest.mark.usefixtures("resume_from_scratch")
def test_the_model_catches_a_resume_from_scratch():
    with pytest.raises(AssertionError, match="a resume keeps task ids"):
        run_model(200)


@pytest.mark.usefixtures("fork_keeps_later_results")
def test_the_model_catches_a_fork_that_keeps_later_results():
    with pytest.raises(AssertionError, match=r"fork\d"):
        run_model(200)


@pytest.mark.usefixtures("resume_from_scratch")
def test_the_simulator_catches_a_resume_from_scratch():
    assert any("tasks for the same work" in (failure_of(seed) or "") for seed in range(8))


@pytest.mark.usefixtures("fork_keeps_later_results")
def test_the_simulator_catches_a_fork_that_keeps_later_results():
    assert any("after the fork point" in (failure_of(seed) or "") for seed in range(8))


@pytest.mark.long
def test_resumes_and_forks_do_what_the_model_does():
    run_model(1_000)


@pytest.mark.long
@pytest.mark.parametrize("seed", range(100))
def test_resumes_and_forks_hold_through_faults(seed):
    assert failure_of(seed) is None
