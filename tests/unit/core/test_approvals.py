"""Approvals of tasks across an upgrade."""

from __future__ import annotations

from coord.core.batch import Batch, Request
from coord.core.journal.approvals import requests_of
from coord.core.journal.calls import JournalCall
from coord.core.journal.queries import journal_of
from coord.core.waits.approvals import RequestApproval
from tests.support.core_scenario import CoreScenario


def test_a_signal_from_before_the_upgrade_is_not_a_decision() -> None:
    scenario, sent = CoreScenario(), [f"$approval:{number}:pay" for number in range(10, 15)]
    for line in "raise level=8", "open a now=0", "submit queue=q", "claim a queue=q":
        scenario.run(line)
    for name in sent:
        assert scenario.run(f"signal task=t2 name={name}")[-1].startswith("ok")
    scenario.run("signal task=t2 name=other id=$approval:15:pay")
    scenario.run("raise level=9")
    state = scenario.machine.state
    assert state.revision == 9

    command = RequestApproval("pay", b"1", "", (), 0, JournalCall("t2", 3, "ask"))
    scenario.machine.apply(Batch(0, 0, [Request(command)]))
    (request,) = requests_of(journal_of(state), 2)
    assert (request.request_id, request.decision) == (16, None)
