"""Tokens: how they are made, used to join, revoked, and how they end.

The state holds only hashes of secrets. What a token can make is never more than what it may do
itself, unless it manages security: the new one has its roles or fewer of them, and ends with it."""

from __future__ import annotations

from typing import Any, Final

from coord.core.auth.commands import CreateToken, RevokeToken, TokenCreated, UseJoinToken
from coord.core.auth.grants import Grants
from coord.core.auth.kinds import LEASE_TIMER, TOKEN_TIMER
from coord.core.auth.last_admin import check_tokens_needed
from coord.core.auth.records import Token, TokenKind, serial_in
from coord.core.auth.refusals import (
    join_refused,
    role_not_found,
    secret_used,
    token_not_found,
    user_not_found,
)
from coord.core.auth.roles import BUILT_IN
from coord.core.auth.tables import AuthTables
from coord.core.base.access import Thing, Verb
from coord.core.base.context import Context
from coord.core.base.refusal import Rejected, denied, limit_exceeded
from coord.core.base.request import Done
from coord.core.tasks.attempts.leases import ItemOutcome, held_under
from coord.core.tasks.records import serial_of

LOGIN_MS: Final = 12 * 3_600_000
JOIN_MS: Final = 3_600_000
_LINEAGE_LEVEL: Final = 7  # from which on tokens know their makers, and those of tasks are confined


def create_token(ctx: Context, tables: AuthTables, command: CreateToken) -> Rejected | TokenCreated:
    """Make a token valid. A repeat gets the same reply."""
    caller = caller_in(ctx)
    user = command.user or ("" if caller is None or command.node_id else caller.user)
    refused = _check_right(ctx, caller, command, user)
    if refused is not None:
        return refused
    if tables.knows_secret(command.secret_hash):
        return _repeated(tables, command, user, _roles_for(caller, command))
    refused = _check_new(ctx, tables, command, user)
    if refused is not None:
        return refused
    token = _new_token(ctx, tables, command, user, caller)
    tables.insert_token(token)
    arm_token(ctx, token)
    return TokenCreated(token.token_id, token.expires_wall_ms, ctx.revision)


def caller_in(ctx: Context) -> Grants | None:
    """Return what the caller may do; None if the rules do not hold for it."""
    caller: Any = ctx.caller
    return caller if isinstance(caller, Grants) else None


def _check_right(
    ctx: Context, caller: Grants | None, command: CreateToken, user: str
) -> Rejected | None:
    """Return why the caller may not make this token, or None."""
    if caller is None or caller.manages_security():
        return None
    own = caller.token
    is_bound = own is not None and own.task > 0
    if command.node_id or user != caller.user or is_bound:
        return denied(caller.user, Verb.MANAGE, Thing.SECURITY, "")
    if own is not None and command.login and ctx.level >= _LINEAGE_LEVEL:
        return denied(caller.user, Verb.MANAGE, Thing.SECURITY, "")  # it would outlive this one
    if own is not None and own.roles and not set(command.roles) <= set(own.roles):
        return denied(caller.user, Verb.MANAGE, Thing.SECURITY, "")
    return None


def _roles_for(caller: Grants | None, command: CreateToken) -> tuple[str, ...]:
    """Return the roles that narrow a new token: those that were asked for, or else those of the
    token that makes it."""
    if command.roles or caller is None or caller.token is None or caller.manages_security():
        return command.roles
    return caller.token.roles


def _repeated(
    tables: AuthTables, command: CreateToken, user: str, roles: tuple[str, ...]
) -> Rejected | TokenCreated:
    """Answer a request whose secret is known: a repeat, or a mistake."""
    token = tables.tokens.get(tables.tokens_by_hash.get(command.secret_hash, 0))
    wanted = (user, _kind_of(command), roles)
    if token is None or (token.user, token.kind, token.roles) != wanted:
        return secret_used()
    return TokenCreated(token.token_id, token.expires_wall_ms, token.serial)


def _check_new(
    ctx: Context, tables: AuthTables, command: CreateToken, user: str
) -> Rejected | None:
    """Return why this token cannot be made, or None."""
    if not command.node_id and user not in tables.users:
        return user_not_found(user)
    for role in command.roles:
        if role not in BUILT_IN and role not in tables.roles:
            return role_not_found(role)
    if command.task_id:
        held = held_under(ctx, tables.tasks, command.task_id, command.fencing_token)
        if isinstance(held, ItemOutcome):
            return held.rejected
    elif len(tables.tokens_by_user.get(user, ())) >= ctx.limits.max_tokens_per_user:
        return limit_exceeded("tokens_of_one_user", ctx.limits.max_tokens_per_user)
    if len(tables.tokens) >= ctx.limits.max_tokens:
        return limit_exceeded("tokens", ctx.limits.max_tokens)
    return None


def _new_token(
    ctx: Context, tables: AuthTables, command: CreateToken, user: str, caller: Grants | None
) -> Token:
    kind = _kind_of(command)
    ttl_ms = command.ttl_ms or _DEFAULT_MS.get(kind, 0)
    expires_wall_ms = ctx.wall_ms + ttl_ms if ttl_ms else 0
    parent, has_lineage = _parent_for(caller), ctx.level >= _LINEAGE_LEVEL
    if parent is not None and parent.expires_wall_ms:
        expires_wall_ms = min(expires_wall_ms or parent.expires_wall_ms, parent.expires_wall_ms)
    task = serial_of(command.task_id) if command.task_id else 0
    return Token(
        serial=ctx.next_revision(),
        kind=kind,
        secret_hash=command.secret_hash,
        user=user,
        roles=_roles_for(caller, command),
        note=command.note,
        created_wall_ms=ctx.wall_ms,
        expires_wall_ms=expires_wall_ms,
        node_id=command.node_id,
        task=task,
        fencing_token=command.fencing_token if task else 0,
        look_ms=_lease_ends_at_ms(tables, task, command.fencing_token) if task else 0,
        parent=parent.serial if parent is not None and has_lineage else 0,
        is_confined=task > 0 and has_lineage,
    )


def _parent_for(caller: Grants | None) -> Token | None:
    """Return the token with which those end that a caller makes, if there is one."""
    if caller is None or caller.token is None or caller.manages_security():
        return None
    return None if caller.token.kind is TokenKind.LOGIN else caller.token


_DEFAULT_MS: Final = {TokenKind.LOGIN: LOGIN_MS, TokenKind.JOIN: JOIN_MS}


def _kind_of(command: CreateToken) -> TokenKind:
    if command.node_id:
        return TokenKind.JOIN
    if command.task_id:
        return TokenKind.TASK
    return TokenKind.LOGIN if command.login else TokenKind.API


def revoke_token(ctx: Context, tables: AuthTables, command: RevokeToken) -> Rejected | Done:
    """End a token now, and those that descend from it. Users may end their own; for others' they
    must manage security."""
    token, caller = tables.tokens.get(serial_in(command.token_id)), caller_in(ctx)
    if token is None or (caller is not None and not _may_revoke(caller, token)):
        return token_not_found(command.token_id)
    ending = _with_descendants(tables, token)
    refused = check_tokens_needed(tables, token.user, ending)
    if refused is not None:
        return refused
    for one in ending:
        end_token(ctx, tables, one.serial)
    return Done(ctx.next_revision())


def _with_descendants(tables: AuthTables, token: Token) -> list[Token]:
    """Return a token, those that it has made, and so on, without those of tasks. All have one user,
    and each is younger than its parent."""
    found = {token.serial: token}
    for serial in tables.tokens_by_user.get(token.user, ()):
        other = tables.tokens[serial]
        if other.parent in found:
            found[serial] = other
    return list(found.values())


def _may_revoke(caller: Grants, token: Token) -> bool:
    if caller.manages_security():
        return True
    own = caller.token
    if own is not None and (own.roles or own.task):
        return own.serial == token.serial
    return token.user == caller.user


def use_join_token(ctx: Context, tables: AuthTables, command: UseJoinToken) -> Rejected | Done:
    """Bind a join token to the key of the node that shows it."""
    token = tables.tokens.get(tables.tokens_by_hash.get(command.secret_hash, 0))
    if token is None or token.kind is not TokenKind.JOIN or has_expired(ctx, token):
        return join_refused("unknown_join_token", command.node_id)
    if token.node_id != command.node_id:
        return join_refused("join_token_of_another_node", command.node_id)
    if token.key_hash == command.key_hash:
        return Done(ctx.revision)
    if token.key_hash:
        return join_refused("used_join_token", command.node_id)
    tables.tokens.edit(token.serial).key_hash = command.key_hash
    return Done(ctx.next_revision())


def has_expired(ctx: Context, token: Token) -> bool:
    """Return whether the time of a token is over."""
    return 0 < token.expires_wall_ms <= ctx.wall_ms


def arm_token(ctx: Context, token: Token) -> None:
    """Set the timers of a token that ends by itself."""
    if token.expires_wall_ms:
        ctx.wall_timers.arm(TOKEN_TIMER, token.serial, token.expires_wall_ms)
    if token.task:
        ctx.timers.arm(LEASE_TIMER, token.serial, token.look_ms)


def end_token(ctx: Context, tables: AuthTables, serial: int) -> None:
    """Remove a token with its timers."""
    ctx.wall_timers.disarm(TOKEN_TIMER, serial)
    ctx.timers.disarm(LEASE_TIMER, serial)
    tables.remove_token(serial)


def expire_token(ctx: Context, tables: AuthTables, serial: int) -> None:
    """End a token whose time is over."""
    end_token(ctx, tables, serial)


def look_at_lease(ctx: Context, tables: AuthTables, serial: int) -> None:
    """End the token of a task whose lease is over, or look again when the lease would end. The
    token has been invalid since the lease ended, whenever this happens."""
    token = tables.tokens.edit(serial)
    token.look_ms = _lease_ends_at_ms(tables, token.task, token.fencing_token)
    if token.look_ms <= ctx.now_ms:
        end_token(ctx, tables, serial)
    else:
        arm_token(ctx, token)


def _lease_ends_at_ms(tables: AuthTables, serial: int, fencing_token: int) -> int:
    """Return when a lease of a task ends, if nobody renews it; 0 if it has ended."""
    task = tables.tasks.tasks.get(serial)
    if task is None or task.lease is None or task.token != fencing_token:
        return 0
    return task.lease.expires_at_ms
