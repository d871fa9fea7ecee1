"""The invariants of users, tokens and the audit log find what does not fit together."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace

import pytest

from coord.core.auth.records import Binding
from coord.core.auth.state import (
    LEASE_TIMER,
    REVOCATION_TIMER,
    TOKEN_TIMER,
    AuthTables,
    auth_tables,
)
from coord.core.auth.tokens import CreateToken, RevokeCertificate
from coord.core.auth.users import Bootstrap, PutRole, PutUser
from coord.core.base.access import INTERNAL, Principal
from coord.core.base.invariants import InvariantViolation
from coord.core.base.levels import HIGHEST_LEVEL
from coord.core.base.request import RequestId
from coord.core.batch import Batch, Request
from coord.core.cluster.commands import RaiseLevel
from coord.core.invariants import check_state
from coord.core.machine import Machine
from coord.core.sessions.commands import OpenSession
from coord.core.state import State
from coord.core.tasks.commands.claim import ClaimTasks
from coord.core.tasks.commands.submit import SubmitTasks
from coord.core.tasks.spec import TaskSpec
from tests.support.core_identity import hash_of

ANN = Principal("user", "ann")


def sound_machine() -> Machine:
    """k5 expires, k9 ends with the lease of t7, a certificate is revoked."""
    machine = Machine()
    bindings = (Binding("worker", ""), Binding("submitter", ""))
    requests = [
        Request(RaiseLevel(HIGHEST_LEVEL), None, INTERNAL),
        Request(Bootstrap(hash_of("root")), None, INTERNAL),  # the user, k2, the rules
        Request(PutUser("ann", bindings), None, INTERNAL),
        Request(CreateToken(hash_of("a"), "ann", ttl_ms=9_000), None, ANN),
        Request(OpenSession(60_000, b"n"), None, ANN),
        Request(SubmitTasks([TaskSpec("q", b"")]), None, ANN),
        Request(ClaimTasks(("q",), 1, 1_000), RequestId(6, 1, 0), ANN),
        Request(CreateToken(hash_of("t"), task_id="t7", fencing_token=8), None, ANN),
        Request(RevokeCertificate("ab"), None, INTERNAL),
        Request(PutRole("own", ()), None, INTERNAL),
    ]
    machine.apply(Batch(10, 1_000_000, requests))
    check_state(machine.state)
    assert list(auth_tables(machine.state).tokens) == [2, 5, 9]
    return machine


def change_record(tables: AuthTables) -> None:
    tables.audit.replace(2, replace(tables.audit[2], subject="eve"))


def cut_out_record(tables: AuthTables) -> None:
    tables.audit.remove(2)
    tables.size = _counted_anew(tables).size


def _counted_anew(tables: AuthTables) -> AuthTables:
    fresh = AuthTables(tables.settings, tables.tasks, tables.kv)
    for name in ("users", "roles", "tokens", "revocations", "isolated", "audit"):
        setattr(fresh, name, getattr(tables, name))
    fresh.rebuild()
    return fresh


def disable_everybody(tables: AuthTables) -> None:
    tables.users["admin"].disabled = True


DAMAGE: dict[str, Callable[[State, AuthTables], object]] = {
    "guarded is what the rows say": lambda s, t: setattr(t, "guarded", False),
    "size is what the rows say": lambda s, t: setattr(t, "size", 1),
    "tokens_by_hash is what": lambda s, t: t.tokens_by_hash.clear(),
    "tokens_by_user is what": lambda s, t: t.tokens_by_user["ann"].clear(),
    "lasting_tokens is what": lambda s, t: t.lasting_tokens.clear(),
    "users_by_role is what": lambda s, t: t.users_by_role.clear(),
    "admins is what": lambda s, t: t.admins.add("ann"),
    "refusals is what": lambda s, t: t.refusals.append((9, 9)),
    "timer of a token": lambda s, t: s.ctx.wall_timers.disarm(TOKEN_TIMER, 5),
    "timer of a lease": lambda s, t: s.ctx.timers.disarm(LEASE_TIMER, 9),
    "timer of a revocation": lambda s, t: s.ctx.wall_timers.disarm(
        REVOCATION_TIMER, ("certificate", "ab")
    ),
    "hash of an audit record": lambda s, t: change_record(t),
    "audit records are a chain": lambda s, t: cut_out_record(t),
    "somebody can administer the cluster": lambda s, t: disable_everybody(t),
}


@pytest.mark.parametrize("what", DAMAGE)
def test_damage_is_seen(what: str) -> None:
    state = sound_machine().state
    DAMAGE[what](state, auth_tables(state))
    with pytest.raises(InvariantViolation, match=what):
        check_state(state)
