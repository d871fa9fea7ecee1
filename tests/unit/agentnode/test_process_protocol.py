"""What a worker and the process of an isolated task tell each other."""

from __future__ import annotations

import json

import pytest

from agentnode.base.outcome import Done, Failed, Outcome, Stopped, Suspended, Unhandled
from agentnode.base.prerequisites import Prerequisites
from agentnode.runners.process_protocol import (
    claim_from_json,
    claim_to_json,
    outcome_from_json,
    outcome_to_json,
)
from coord.client import ClaimedTask, LimitBudget, Rate
from coord.client.journal_types import Handover, LostKeyHandover
from coord.pb.workflow_pb2 import Commit, WorkflowDefinition

_NEEDED = Prerequisites(
    (WorkflowDefinition(name="inner"), WorkflowDefinition(name="outer")),
    {"q/search": Rate(5, burst=2)},
    {"outer": LimitBudget(100, per="month", timezone="Asia/Tokyo", hard=True)},
)


@pytest.mark.parametrize(
    "outcome",
    [
        Done(b"1"),
        Done(b"\xff", Commit(signals=[{"name": "s"}]), _NEEDED),
        Failed("no", retryable=False, retry_after_ms=5, fault=True),
        Unhandled("no handler"),
        Suspended("a signal"),
        Stopped(),
    ],
    ids=lambda outcome: type(outcome).__name__,
)
def test_an_outcome_arrives_as_it_was(outcome: Outcome) -> None:
    assert outcome_from_json(json.loads(json.dumps(outcome_to_json(outcome)))) == outcome


def test_a_lost_key_reaches_the_handler_process():
    left = LostKeyHandover.of(Handover("w", 1, "", 0, 0, (), ()), 7)._replace(attempt=2)
    claim = ClaimedTask("t1", "q", "type", b"", 9, 1, 1, 1_000, handover=left)
    sent = json.loads(json.dumps(claim_to_json(claim)))
    assert claim_from_json(sent).handover.key_lost_at == 7
