"""Simulated clients: what they take for a sign of life."""

from __future__ import annotations

from dataclasses import replace
from itertools import pairwise
from typing import Any

import pytest

from chaos.sim.clock import SimClock
from chaos.sim.invariants import Violation
from chaos.sim.nodes.service import Done, Outcome
from chaos.sim.plan import make_plan
from chaos.sim.promises import Promises
from chaos.sim.workloads.clients import SESSION_MS, SimClient
from coord.core.base.refusal import Reason, Rejected
from coord.core.locks.commands import LockReply
from coord.core.sessions.commands import SessionOpened
from coord.core.tasks.commands.claim import Claimed


class Answers:
    """A port that answers what the client does next, at once."""

    def __init__(self) -> None:
        self.reply: Any = None

    def ask(self, node_id: str, action: Any, done: Done) -> None:
        done(Outcome("ok", self.reply))


def holding(answers: Answers, clock: SimClock, promises: Promises) -> SimClient:
    """A client that has been told that it holds a lock, at second 0."""
    client = SimClient(0, make_plan(0), clock, answers, promises)
    for reply, act in (
        (SessionOpened(7, SESSION_MS, 1), client._open_session),
        (LockReply(True, 5, False, 0, 5), client._acquire),
    ):
        answers.reply = reply
        act()
    return client


@pytest.mark.parametrize("renews", [True, False])
def test_an_empty_claim_is_not_logged_and_keeps_no_session_alive(renews: bool) -> None:
    answers, clock, promises = Answers(), SimClock(), Promises()
    client = holding(answers, clock, promises)
    (name,) = client._locks
    client.stopped = True
    clock.run_until(2.0)
    answers.reply = Claimed((("t1", 9, 1, 1_500),)) if renews else Claimed(())
    client._claim()
    clock.run_until(3.5)
    given = ("lock", name), 1, 10, clock.now, clock.now, SESSION_MS
    if renews:
        with pytest.raises(Violation, match="went to client 1"):
            promises.granted(*given)
    else:
        promises.granted(*given)


def test_a_client_keeps_trying_after_the_healing_until_a_write_is_acknowledged():
    """The check of progress would blame the cluster for a client's long pause."""
    plan = replace(make_plan(0), storm_s=5.0, think_s=0.25)
    answers, clock, promises = Answers(), SimClock(), Promises()
    answers.reply = Rejected(Reason.SESSION_NOT_FOUND, "")
    for number in range(100):
        SimClient(number, plan, clock, answers, promises)
    clock.run_until(9.0)
    for number in range(100):
        calls = [one for one in promises.events if one.process == number and one.type == "invoke"]
        times = [6.0, *(one.t / 1e9 for one in calls if one.t > 6e9), 9.0]
        assert max(later - earlier for earlier, later in pairwise(times)) < 0.26
