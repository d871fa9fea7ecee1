"""Invariants of users, roles, tokens and the audit log."""

from __future__ import annotations

from itertools import pairwise

from coord.common.audit_chain import chain_hash
from coord.core.auth.records import AuditRecord
from coord.core.auth.state import (
    LEASE_TIMER,
    REVOCATION_TIMER,
    TOKEN_TIMER,
    AuthTables,
    auth_tables,
    is_way_in,
)
from coord.core.base.invariants import invariant
from coord.core.base.levels import NAMESPACE_ROLES_LEVEL
from coord.core.state import State


def check(state: State) -> None:
    """Check the invariants. Raises InvariantViolation."""
    tables = auth_tables(state)
    _check_chain(tables)
    _check_derived(tables)
    _check_timers(state, tables)
    if state.level >= NAMESPACE_ROLES_LEVEL:
        exposed = [one for one in tables.users_by_namespace if one not in tables.isolated]
        invariant(not exposed, "a namespace with users is isolated", exposed)
    if tables.guarded:
        able = any(is_way_in(tables, user) for user in tables.users.values())
        invariant(able, "somebody can administer the cluster")


def _check_derived(tables: AuthTables) -> None:
    fresh = AuthTables(tables.settings, tables.tasks, tables.kv)
    for name in ("users", "roles", "tokens", "revocations", "isolated", "audit"):
        setattr(fresh, name, getattr(tables, name))
    fresh.rebuild()
    for name in (
        "guarded",
        "size",
        "tokens_by_hash",
        "tokens_by_user",
        "lasting_tokens",
        "users_by_role",
        "users_by_namespace",
        "admins",
        "refusals",
        "records_by_user",
    ):
        kept, derived = getattr(tables, name), getattr(fresh, name)
        invariant(kept == derived, f"{name} is what the rows say", (kept, derived))


def _check_timers(state: State, tables: AuthTables) -> None:
    ctx = state.ctx
    for serial, token in tables.tokens.items():
        armed = ctx.wall_timers.deadline_of(TOKEN_TIMER, serial) or 0
        invariant(armed == token.expires_wall_ms, "timer of a token", (serial, armed))
        looked = ctx.timers.deadline_of(LEASE_TIMER, serial)
        invariant(looked == (token.look_ms if token.task else None), "timer of a lease", serial)
    for key, until_wall_ms in tables.revocations.items():
        armed = ctx.wall_timers.deadline_of(REVOCATION_TIMER, key) or 0
        invariant(armed == until_wall_ms, "timer of a revocation", (key, armed))


def _check_chain(tables: AuthTables) -> None:
    for record in tables.audit.values():
        invariant(record.hash == _hash_of(record), "hash of an audit record", record.number)
    for one, following in pairwise(tables.audit.values()):
        is_next = following.number == one.number + 1 and following.previous_hash == one.hash
        invariant(is_next, "audit records are a chain", following.number)


def _hash_of(record: AuditRecord) -> bytes:
    """Return the hash that a record must have."""
    return chain_hash(
        record.previous_hash,
        record.number,
        record.wall_ms,
        record.principal,
        record.user,
        record.action,
        record.subject,
        record.outcome,
        record.times,
    )
