"""The compilation of what a caller may do, from its user, its roles and its token."""

from __future__ import annotations

from typing import Final

from coord.core.auth.grants import Allowance, Grants
from coord.core.auth.intervals import EVERYTHING
from coord.core.auth.records import ALL_NAMESPACES, Token, TokenKind, User, serial_in
from coord.core.auth.roles import (
    BUILT_IN_ALLOWED,
    USES_LIMITS,
    Allowed,
    common,
    compile_rules,
    union,
)
from coord.core.auth.tables import AuthTables
from coord.core.base.access import Thing, Verb
from coord.core.base.principal import (
    NODE,
    PASSWORD,
    TOKEN,
    USER,
    Principal,
    by_password,
)

_MAX_COMPILED: Final = 10_000  # bounds the memory; clearing all of them is cheap
_OF_NODES: Final = Allowance(
    [
        (
            ALL_NAMESPACES,
            {
                (Verb.READ.value, Thing.CLUSTER.value): EVERYTHING,
                (Verb.MANAGE.value, Thing.CLUSTER.value): EVERYTHING,
            },
        )
    ]
)


def grants_of(tables: AuthTables, principal: Principal) -> Grants | None:
    """Return what a principal may do, or None if it is unknown, disabled or revoked."""
    known = tables.grants.get(principal)
    if known is not None:
        return known
    made = _compile(tables, principal)
    if made is not None:
        if len(tables.grants) >= _MAX_COMPILED:
            tables.grants.clear()
        tables.grants[principal] = made
    return made


def _compile(tables: AuthTables, principal: Principal) -> Grants | None:
    kind, name = principal
    if kind == TOKEN:
        token = tables.tokens.get(serial_in(name))
        user = None if token is None else tables.users.get(token.user)
        if token is None or user is None or not stands_for(token, user):
            return None
        if token.parent and token.parent not in tables.tokens:
            return None
        return Grants(user, _allowance_of(tables, user, token.roles), token)
    if kind in {USER, PASSWORD}:
        user = tables.users.get(name if kind == USER else name.partition(":")[2])
        if user is None or user.disabled:
            return None
        if kind == PASSWORD and principal != by_password(user.name, user.password_revision):
            return None
        return Grants(user, _allowance_of(tables, user, ()))
    return Grants(None, _OF_NODES) if kind == NODE else None


def stands_for(token: Token, user: User) -> bool:
    """Return whether a token that has not expired is valid for the user that it names."""
    if user.disabled or token.kind is TokenKind.JOIN or token.serial < user.create_revision:
        return False
    return token.kind is not TokenKind.LOGIN or token.serial > user.password_revision


def _allowance_of(tables: AuthTables, user: User, narrow: tuple[str, ...]) -> Allowance:
    """Return what the roles of a user allow, and those in `narrow` as well, if there are any."""
    key = (user.name, narrow)
    known = tables.allowances.get(key)
    if known is not None:
        return known
    parts = [(namespace, _allowed_by(tables, role)) for role, namespace in user.bindings]
    limits = EVERYTHING
    if narrow:
        allowed = {USES_LIMITS: EVERYTHING, **union([_allowed_by(tables, role) for role in narrow])}
        limits = allowed[USES_LIMITS]
        parts = [(namespace, common(part, allowed)) for namespace, part in parts]
    if len(tables.allowances) >= _MAX_COMPILED:
        tables.allowances.clear()
    made = tables.allowances[key] = Allowance(parts, limits)
    return made


def _allowed_by(tables: AuthTables, name: str) -> Allowed:
    """Return what a role allows."""
    known = BUILT_IN_ALLOWED.get(name) or tables.allowed_by_role.get(name)
    if known is None:
        role = tables.roles.get(name)
        known = {} if role is None else compile_rules(role.rules)
        tables.allowed_by_role[name] = known
    return known
