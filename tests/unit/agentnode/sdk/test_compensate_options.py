"""The options of a compensating task, as a workflow function gives them."""

from datetime import timedelta

import pytest

from agentnode import Agent
from coord.pb import task_spec_pb2


@pytest.mark.parametrize("choice", ["pause", "ask"])
def test_choices_and_durations_reach_the_definition(choice):
    agent = Agent()

    @agent.task()
    def book() -> int:
        return 1

    @agent.task()
    def cancel(booking: int) -> None:
        pass

    @agent.workflow()
    def trip():
        timeout = timedelta(seconds=2)
        return book.node().compensate(cancel, on_exhausted=choice, attempt_timeout_ms=timeout)

    (node,) = trip.definition.definition.nodes
    spec = node.compensate.task
    assert task_spec_pb2.OnExhausted.Name(spec.on_exhausted) == f"ON_EXHAUSTED_{choice.upper()}"
    assert spec.attempt_timeout_ms == 2_000
