"""The account of who is revoked, which judges the entries of simulated clusters."""

from __future__ import annotations

import pytest

from chaos.sim.workloads.rules import Revocations
from coord.core.auth.tokens import CreateToken, RevokeToken, TokenCreated
from coord.core.auth.users import Bootstrap, PutUser
from coord.core.base.access import ANONYMOUS, INTERNAL, Principal
from coord.core.base.refusal import session_not_found, unauthenticated
from coord.core.base.request import Done, RequestId
from coord.core.batch import Command, Reply, Request
from coord.core.kv.writes import KvCompact
from coord.core.tasks.commands.claim import Claimed, ClaimTasks
from coord.core.tasks.commands.match import Matched, MatchTasks, WaitingClaim

ANN, TOKEN = Principal("user", "ann"), Principal("token", "k5")
DONE, PUT = Done(1), KvCompact(1)


@pytest.fixture
def account() -> Revocations:
    account = Revocations()
    made = TokenCreated("k5", 0, 5)
    steps: list[tuple[Command, Reply]] = [
        (Bootstrap(b""), DONE), (PutUser("ann"), DONE), (CreateToken(b"", "ann"), made)
    ]  # fmt: skip
    for command, reply in steps:
        assert account.check([Request(command, None, INTERNAL)], [reply]) is None
    return account


def judged(account: Revocations, principal: Principal, reply: Reply) -> str:
    return account.check([Request(PUT, None, principal)], [reply]) or ""


def test_nobody_is_judged_before_the_rules_hold() -> None:
    assert not judged(Revocations(), ANONYMOUS, DONE)


def test_who_is_known_is_answered(account: Revocations) -> None:
    for principal in (ANN, TOKEN, INTERNAL):
        assert not judged(account, principal, DONE)
        assert "is known, and was refused" in judged(account, principal, unauthenticated())


def test_a_disabled_user_takes_its_tokens_along(account: Revocations) -> None:
    account.check([Request(PutUser("ann", disabled=True), None, INTERNAL)], [DONE])
    for principal in (ANN, TOKEN, ANONYMOUS):
        assert not judged(account, principal, unauthenticated())
        assert "is revoked, and was answered" in judged(account, principal, DONE)


def test_a_revocation_counts_within_its_entry(account: Revocations) -> None:
    requests = [Request(PUT, None, TOKEN), Request(RevokeToken("k5"), None, ANN)]
    assert account.check([*requests, requests[0]], [DONE, DONE, unauthenticated()]) is None
    assert "is revoked" in judged(account, TOKEN, DONE)


def test_a_revoked_waiting_claim_learns_nothing_of_its_session(account: Revocations) -> None:
    account.check([Request(PutUser("ann", disabled=True), None, INTERNAL)], [DONE])
    claim = WaitingClaim(RequestId(4, 1, 0), ClaimTasks(("q",), 1, 1_000), ANN)
    match = [Request(MatchTasks("q", (claim,)), None, INTERNAL)]
    gone = session_not_found(4)
    assert "is revoked" in account.check(match, [Matched((gone,))])
    assert "is revoked" in account.check(match, [Matched((Claimed(()),))])
    assert "is revoked" in account.check([Request(PUT, None, ANN)], [gone])
