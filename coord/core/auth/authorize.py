"""Whether a caller may make a request.

Nodes ask before they propose a command or answer a read, and the state machine asks again when it
applies the command. So a revocation takes effect at its place in the log. What a caller may do is
compiled when it is first seen, and again after users or roles have changed
(`coord.core.auth.grants`)."""

from __future__ import annotations

from typing import Any, Final

from coord.core.auth.compiling import grants_of
from coord.core.auth.grants import Grants
from coord.core.auth.tables import auth_tables
from coord.core.base.access import Needs, verb_at
from coord.core.base.principal import INTERNAL, Principal
from coord.core.base.refusal import Rejected, denied, unauthenticated
from coord.core.state import State

_INTERNAL: Final = INTERNAL.kind


def authorize(
    state: State, principal: Principal, namespace: str, needs: Needs, subject: Any
) -> Rejected | None:
    """Return why a caller may not make a request, or None. `subject` is the request, from which the
    `spans` of the needs take names."""
    if not auth_tables(state).guarded or principal.kind == _INTERNAL:
        return None
    grants = valid_grants(state, principal)
    if grants is None:
        return unauthenticated()
    return check_needs(state, grants, namespace, needs, subject)


def valid_grants(state: State, principal: Principal, wall_ms: int = 0) -> Grants | None:
    """Return what a caller may do, or None if it is unknown or has ended. `wall_ms` is the time of
    the reader, if that is later than the state's."""
    tables = auth_tables(state)
    grants = tables.grants.get(principal) or grants_of(tables, principal)
    if grants is None or not grants.ends:
        return grants
    if 0 < grants.expires_wall_ms <= max(wall_ms, state.ctx.wall_ms):
        return None
    if grants.lease is not None and not _is_held(state, *grants.lease):
        return None
    return grants


def check_needs(
    state: State, grants: Grants, namespace: str, needs: Needs, subject: Any
) -> Rejected | None:
    """Return the refusal of the first need that a caller does not meet, or None."""
    allowed = grants.within(namespace)
    for verb, thing, spans in needs:
        names = allowed.get((verb, thing))
        if names is not None and names.is_all:
            continue
        if spans is None:
            return denied(grants.user, verb, thing, namespace)
        for span in spans(state, namespace, subject):
            if names is None or not names.covers(span):
                return denied(grants.user, verb_at(state.level, verb), thing, namespace)
    return None


def _is_held(state: State, serial: int, fencing_token: int) -> bool:
    """Return whether this lease of a task still lasts."""
    task = state.tasks.get(serial)
    if task is None or task.lease is None or task.token != fencing_token:
        return False
    return task.lease.expires_at_ms > state.ctx.now_ms
