"""What a node notes for the audit log, however much noise there is."""

from __future__ import annotations

import asyncio
from typing import Any

import pytest

from coord.core.auth.state import auth_tables
from coord.core.base.access import ANONYMOUS, USER, Principal
from coord.core.machine import Machine
from coord.node.rpc import audit
from coord.node.rpc.audit import MAX_NOTES, EdgeAudit
from coord.node.rpc.call import Call, CallContext, Caller
from coord.node.rpc.streams.answer_room import AnswerRoom
from coord.node.runtime import errors
from coord.pb import auth_pb2 as pb
from tests.support.waiting import eventually

WHY = errors.unauthenticated("no")


class Log:
    """Takes notes, except for the first `failures` times."""

    def __init__(self, failures: int = 0) -> None:
        self.failures = failures
        self.sent: list[pb.RecordAuditRequest] = []

    async def __call__(self, request: pb.RecordAuditRequest) -> bool:
        self.failures -= 1
        if self.failures >= 0:
            return False
        self.sent.append(request)
        return True

    @property
    def notes(self) -> list[tuple[str, str, int]]:
        return [(one.user, one.action, one.times) for sent in self.sent for one in sent.notes]


@pytest.fixture(autouse=True)
def _at_once(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(audit, "_PAUSE_S", 0.0)


def a_call(path: str, user: str = "") -> Call:
    loop = asyncio.get_running_loop()
    caller = Caller(Principal(USER, user) if user else ANONYMOUS, None, user)
    call = Call(b"", CallContext(loop, {}, 0, "x", caller), loop.time(), AnswerRoom())
    call.path = path
    return call


def edge(log: Any, *, guarded: bool = True) -> EdgeAudit:
    state = Machine().state
    auth_tables(state).guarded = guarded
    return EdgeAudit(log, lambda: state)


async def test_strangers_cannot_hide_a_user_behind_their_noise() -> None:
    log = Log()
    notes = edge(log)
    for number in range(1_000):
        notes.refused(a_call(f"/x/{number}"), WHY)
    notes.refused(a_call("/x/Secret", "eve"), WHY)
    await eventually(lambda: log.sent)
    assert log.notes[0] == ("eve", "x/Secret", 1)
    assert len(log.notes) <= MAX_NOTES
    assert sum(times for _, _, times in log.notes) == 1_001


async def test_notes_that_nobody_took_are_sent_again() -> None:
    log = Log(failures=3)
    notes = edge(log)
    for _ in range(5):
        notes.refused(a_call("/x/Y", "eve"), WHY)
    await eventually(lambda: log.sent)
    assert log.notes == [("eve", "x/Y", 5)]


async def test_nothing_is_noted_without_rules() -> None:
    log = Log()
    notes = edge(log, guarded=False)
    notes.refused(a_call("/x/Y"), WHY)
    assert notes._sending is None
