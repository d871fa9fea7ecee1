"""The rule that somebody can always administer a guarded cluster.

An administrator counts if it is enabled and has the role admin in all namespaces, and a password or
a token that neither expires nor is narrowed by roles. Certificates do not count: the cluster does
not know which were made."""

from __future__ import annotations

from coord.core.auth.records import Token, User
from coord.core.auth.refusals import last_admin
from coord.core.auth.tables import ADMINISTERS, AuthTables, is_lasting
from coord.core.base.refusal import Rejected


def is_way_in(tables: AuthTables, user: User) -> bool:
    """Return whether somebody can administer the cluster as this user."""
    if user.disabled or ADMINISTERS not in user.bindings:
        return False
    return bool(user.password_hash) or user.name in tables.lasting_tokens


def check_admins_left(tables: AuthTables, user: User) -> Rejected | None:
    """Return why a user must stay an administrator, or None."""
    if not tables.guarded or not is_way_in(tables, user):
        return None
    others = [name for name in tables.admins if name != user.name]
    if any(is_way_in(tables, tables.users[name]) for name in others):
        return None
    return last_admin(user.name)


def check_tokens_needed(tables: AuthTables, name: str, tokens: list[Token]) -> Rejected | None:
    """Return why these tokens of a user cannot all end, or None."""
    user, lasting = tables.users.get(name), len([one for one in tokens if is_lasting(one)])
    if user is None or not lasting or user.password_hash:
        return None
    return None if tables.lasting_tokens[name] > lasting else check_admins_left(tables, user)
