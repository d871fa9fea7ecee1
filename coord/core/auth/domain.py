"""The auth domain: users, roles, tokens and the audit log."""

from __future__ import annotations

from typing import Final

from coord.core.auth import tokens, users
from coord.core.auth.audit import RECORD_AUDIT, arm_audit, forget_old
from coord.core.auth.errors import SENTENCES
from coord.core.auth.invariants import check
from coord.core.auth.state import (
    AUDIT_TIMER,
    LEASE_TIMER,
    REVOCATION_TIMER,
    TOKEN_TIMER,
    AuthTables,
    make_tables,
    tables_size,
)
from coord.core.auth.tokens import (
    TokenCreated,
    arm_token,
    end_token,
    forget_revocation,
    look_at_lease,
)
from coord.core.base.context import Context
from coord.core.base.levels import NAMESPACE_ROLES_LEVEL
from coord.core.base.replies import ReplyKind
from coord.core.domain import Domain


def _rebuild(ctx: Context, tables: AuthTables) -> None:
    """Rebuild the data that is derived from the rows."""
    tables.rebuild()
    for token in tables.tokens.values():
        arm_token(ctx, token)
    for key, until_wall_ms in tables.revocations.items():
        if until_wall_ms:
            ctx.wall_timers.arm(REVOCATION_TIMER, key, until_wall_ms)
    arm_audit(ctx, tables)


def _level_raised(ctx: Context, tables: AuthTables, before: int) -> None:
    if before < NAMESPACE_ROLES_LEVEL <= ctx.level:
        for namespace in sorted(tables.users_by_namespace):
            tables.isolate(namespace)


AUTH: Final = Domain(
    "auth",
    tables=make_tables,
    commands=(*users.COMMANDS, *tokens.COMMANDS, RECORD_AUDIT),
    rebuild=_rebuild,
    level_raised=_level_raised,
    check=check,
    size=tables_size,
    sentences=SENTENCES,
    replies={50: ReplyKind(TokenCreated)},
    due={
        TOKEN_TIMER: end_token,
        LEASE_TIMER: look_at_lease,
        REVOCATION_TIMER: forget_revocation,
        AUDIT_TIMER: forget_old,
    },
)
