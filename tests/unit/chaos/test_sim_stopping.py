"""The check of stopping attempts counts a refused report only if the attempt's worker sent it."""

from __future__ import annotations

import pytest

from chaos.sim.run_locks import LockChecks
from coord.core.auth.records import Binding
from coord.core.auth.users import Bootstrap, PutUser
from coord.core.base.access import INTERNAL, Principal
from coord.core.batch import Batch
from coord.core.sessions.commands import OpenSession
from coord.core.tasks.attempts import stopping
from tests.unit.core.test_stopping import LEASE_MS, World, cancel

ANN, BOB = Principal("user", "ann"), Principal("user", "bob")


class CheckedWorld(World):
    """A cancelled attempt of Ann that holds a lock. `wrong` has the complaints of the checks."""

    def __init__(self):
        self.checks, self.wrong = LockChecks(), []
        super().__init__()
        self.caller = INTERNAL
        self.do(Bootstrap(b"s" * 32))
        for user in ANN, BOB:
            self.do(PutUser(user.name, (Binding("admin", "*"),)))
        self.caller = ANN
        self.first = self.do(OpenSession(60_000, b"ann")).session_id
        self.attempt = self.start("a")
        cancel(self, self.attempt)

    def apply(self, requests):
        batch, (machine,) = Batch(self.now_ms, self.now_ms, requests), self.machines
        applied = machine.apply(batch)
        self.wrong += filter(None, [self.checks.check(machine, batch, applied)])
        return applied.replies


def test_reports_of_another_user_neither_end_nor_prolong_the_attempt() -> None:
    world = CheckedWorld()
    world.caller = BOB
    world.wait(LEASE_MS - 1)
    world.confirm(world.attempt)
    world.renew(world.attempt)
    assert world.holder()
    world.wait(1)
    assert (world.holder(), world.wrong) == ("", [])


def test_a_lock_that_passes_on_another_users_release_is_caught(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    world = CheckedWorld()
    monkeypatch.setattr(stopping, "may_report", lambda *_: True)
    world.caller = BOB
    world.confirm(world.attempt)
    assert "may still be working" in world.wrong[0]


def test_an_ignored_release_of_the_worker_is_caught(monkeypatch: pytest.MonkeyPatch) -> None:
    world = CheckedWorld()
    monkeypatch.setattr(stopping, "may_report", lambda *_: False)
    world.confirm(world.attempt)
    assert "still awaited" in world.wrong[0]
