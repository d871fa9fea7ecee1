"""Reads of users, roles, tokens and the audit log, for nodes that authenticate callers."""

from __future__ import annotations

from itertools import islice

from coord.core.auth.authorize import valid_grants
from coord.core.auth.grants import BUILT_IN
from coord.core.auth.records import (
    AuditRecord,
    Binding,
    Revoked,
    Role,
    Token,
    TokenKind,
    User,
    serial_in,
)
from coord.core.auth.state import auth_tables
from coord.core.base.access import TOKEN, Principal
from coord.core.base.paging import page_limit
from coord.core.state import State


def guarded(state: State) -> bool:
    """Return whether the rules for access hold."""
    return auth_tables(state).guarded


def principal_of_secret(state: State, secret_hash: bytes, wall_ms: int) -> Principal | None:
    """Return the caller that has shown the secret with this hash, or None if it stands for nobody:
    the token is unknown, revoked or expired at `wall_ms`, its user is disabled, or the lease of its
    task is over."""
    tables = auth_tables(state)
    token = tables.tokens.get(tables.tokens_by_hash.get(secret_hash, 0))
    if token is None:
        return None
    principal = Principal(TOKEN, token.token_id)
    return principal if valid_grants(state, principal, wall_ms) is not None else None


def user_behind(state: State, principal: Principal) -> str | None:
    """Return the name of the user on whose behalf a caller acts. It is empty for a node, and None
    for a caller that is unknown or no longer valid."""
    grants = valid_grants(state, principal)
    return None if grants is None else grants.user


def bindings_of(state: State, principal: Principal) -> tuple[Binding, ...]:
    """Return the roles of the user behind a caller."""
    user = get_user(state, user_behind(state, principal) or "")
    return () if user is None else user.bindings


def get_user(state: State, name: str) -> User | None:
    """Return a user with the hash of its password, for reading only."""
    return auth_tables(state).users.get(name)


def get_token(state: State, token_id: str) -> Token | None:
    """Return a token by its id, for reading only."""
    return auth_tables(state).tokens.get(serial_in(token_id))


def join_token(state: State, secret_hash: bytes, wall_ms: int) -> Token | None:
    """Return the join token with this secret, or None if there is none or it has expired. Only
    `UseJoinToken` says whether it can still be used."""
    tables = auth_tables(state)
    token = tables.tokens.get(tables.tokens_by_hash.get(secret_hash, 0))
    if token is None or token.kind is not TokenKind.JOIN:
        return None
    return None if 0 < token.expires_wall_ms <= max(wall_ms, state.wall_ms) else token


def used_join_tokens(state: State, node_id: str) -> list[str]:
    """Return the ids of the tokens with which a node has joined. It could use them again."""
    tables = auth_tables(state)
    of_nodes = [tables.tokens[serial] for serial in tables.tokens_by_user.get("", ())]
    return [one.token_id for one in of_nodes if one.node_id == node_id and one.key_hash]


def is_certificate_revoked(state: State, serial: str) -> bool:
    """Return whether a certificate is refused. `serial` is lower-case hexadecimal."""
    return (Revoked.CERTIFICATE.value, serial) in auth_tables(state).revocations


def knows_secret(state: State, secret_hash: bytes) -> bool:
    """Return whether the token in the settings of a node was made valid before, even if it has been
    revoked since. Otherwise the leader proposes a `Bootstrap`."""
    tables = auth_tables(state)
    return tables.guarded and tables.knows_secret(secret_hash)


def list_users(state: State, limit: int = 0, after_name: str = "") -> tuple[list[User], bool]:
    """Return users by name, and whether there are more. A `limit` of 0 means 100."""
    tables, count = auth_tables(state), page_limit(state.limits, limit)
    names = tables.users.keys_between(after_name, inclusive=(False, False))
    found = [tables.users[name] for name in islice(names, count + 1)]
    return found[:count], len(found) > count


def list_roles(state: State) -> list[Role]:
    """Return the built-in roles, and then the others by name."""
    built_in = [Role(name, rules, 0) for name, rules in BUILT_IN.items()]
    return built_in + list(auth_tables(state).roles.values())


def list_tokens(
    state: State, user: str = "", limit: int = 0, after_id: str = ""
) -> tuple[list[Token], bool]:
    """Return tokens by age, and whether there are more. An empty `user` means all."""
    tables, count = auth_tables(state), page_limit(state.limits, limit)
    after = serial_in(after_id)
    if user:
        serials = iter([one for one in tables.tokens_by_user.get(user, ()) if one > after])
    else:
        serials = tables.tokens.keys_between(after, inclusive=(False, False))
    found = [tables.tokens[serial] for serial in islice(serials, count + 1)]
    return found[:count], len(found) > count


def list_audit(
    state: State, after_number: int = 0, limit: int = 0
) -> tuple[list[AuditRecord], bool]:
    """Return records of the audit log, oldest first, and whether there are more."""
    tables, count = auth_tables(state), page_limit(state.limits, limit)
    numbers = tables.audit.keys_between(after_number, inclusive=(False, False))
    found = [tables.audit[number] for number in islice(numbers, count + 1)]
    return found[:count], len(found) > count


def last_audit_number(state: State) -> int:
    """Return the number of the newest audit record, or 0."""
    number: int = next(auth_tables(state).audit.keys_between(reverse=True), 0)
    return number
