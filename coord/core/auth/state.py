"""The tables of the auth domain, with their indexes, timers and sizes.

A guarded cluster always keeps an administrator: an enabled user with the role admin in all
namespaces, and a password or a token that neither expires nor is narrowed by roles. Certificates do
not count, because the cluster does not know which ones were issued."""

from __future__ import annotations

from collections import deque
from collections.abc import Mapping
from typing import Any, Final

from coord.core.auth.errors import last_admin
from coord.core.auth.grants import ADMIN, Allowance, Allowed, Grants
from coord.core.auth.isolation import Isolation, isolation_of, keys_of, namespaces_in
from coord.core.auth.records import (
    ALL_NAMESPACES,
    AuditRecord,
    Binding,
    RevocationKey,
    Revoked,
    Role,
    Token,
    TokenKind,
    User,
    decode_audit,
    decode_revocation,
    decode_role,
    decode_token,
    decode_user,
    encode_audit,
    encode_revocation,
    encode_role,
    encode_token,
    encode_user,
)
from coord.core.base.access import TOKEN, Principal
from coord.core.base.limits import Limits
from coord.core.base.refusal import Rejected
from coord.core.base.sizes import ITEM_BYTES
from coord.core.base.table import GivenRow, Row, Table
from coord.core.cluster.state import is_guarded
from coord.core.kv.store import KvStore
from coord.core.tasks.tables import TaskTables

TOKEN_TIMER: Final = 7  # Unix time; ident: serial of a token that expires
LEASE_TIMER: Final = 8  # cluster time; ident: serial of a token of a task
REVOCATION_TIMER: Final = 9  # Unix time; ident: (kind, name)
AUDIT_TIMER: Final = 10  # Unix time; ident: number of the first record
DONE: Final = "done"
"""The outcome of what was not refused, in the audit log."""

MAX_REFUSALS: Final = 10
"""So many records of refusals are added to the audit log in a minute."""

_ADMINISTERS: Final = Binding(ADMIN, ALL_NAMESPACES)
"""What makes a user an administrator of the cluster."""


class AuthTables:
    """Users, roles, tokens, revocations and the audit log. Change rows only by the methods here:
    they keep the derived data right."""

    __slots__ = (
        "_isolation",
        "admins",
        "allowances",
        "allowed_by_role",
        "audit",
        "grants",
        "guarded",
        "isolated",
        "kv",
        "lasting_tokens",
        "records_by_user",
        "refusals",
        "revocations",
        "roles",
        "settings",
        "size",
        "tasks",
        "tokens",
        "tokens_by_hash",
        "tokens_by_user",
        "users",
        "users_by_namespace",
        "users_by_role",
    )

    def __init__(self, settings: Table[str, int], tasks: TaskTables, kv: KvStore) -> None:
        self.settings = settings
        self.tasks = tasks
        self.kv = kv
        self.users: Table[str, User] = Table("users", encode_user, decode_user, place=400)
        self.roles: Table[str, Role] = Table("roles", encode_role, decode_role, place=410)
        self.tokens: Table[int, Token] = Table("tokens", encode_token, decode_token, place=420)
        # Until when (Unix time) something is refused; 0: always.
        self.revocations: Table[RevocationKey, int] = Table(
            "revocations", encode_revocation, decode_revocation, place=430
        )
        self.isolated: Table[str, bool] = Table(
            "isolated_namespaces", _encode_isolated, _decode_isolated, place=435
        )
        self.audit: Table[int, AuditRecord] = Table("audit", encode_audit, decode_audit, place=440)
        # ---- derived
        self.guarded = False  # whether the rules hold
        self.size = 0  # bytes of all rows
        self.tokens_by_hash: dict[bytes, int] = {}
        # Without those of tasks, which are many and end soon. None is empty.
        self.tokens_by_user: dict[str, dict[int, None]] = {}
        # How many tokens a user has that never expire and allow all that the user may do.
        self.lasting_tokens: dict[str, int] = {}
        self.users_by_role: dict[str, dict[str, None]] = {}  # none is empty
        self.users_by_namespace: dict[str, int] = {}  # with a role in a named one; never 0
        self.admins: set[str] = set()  # users with the role admin in all namespaces
        # (number, time) of the last refusals in the audit log.
        self.refusals: deque[tuple[int, int]] = deque(maxlen=MAX_REFUSALS)
        self.records_by_user: dict[str, int] = {}  # in the audit log; never 0
        # What callers may do, compiled when they are first seen: see
        # `coord.core.auth.authorize`.
        self.grants: dict[Principal, Grants] = {}
        self.allowances: dict[tuple[str, tuple[str, ...]], Allowance] = {}
        self.allowed_by_role: dict[str, Allowed] = {}
        self._isolation: Isolation | None = None

    def tables(self) -> list[Table[Any, Any]]:
        """Return the tables with rows."""
        return [self.users, self.roles, self.tokens, self.revocations, self.isolated, self.audit]

    def rebuild(self) -> None:
        """Derive everything from the rows."""
        self.guarded = is_guarded(self.settings)
        for user in self.users.values():
            self._index_user(user)
        for token in self.tokens.values():
            self._index_token(token)
        for record in self.audit.values():
            self._index_audit(record)
        self.size += sum([_role_size(role) for role in self.roles.values()])
        self.size += len(self.revocations) * _REVOCATION_BYTES
        self.size += len(self.isolated) * _ISOLATED_BYTES

    def put_user(self, user: User) -> None:
        """Insert a user, or replace the record of one."""
        if user.name in self.users:
            before = self.users[user.name]
            self._unindex_user(before)
            self.users.replace(user.name, user)
        else:
            self.users.insert(user.name, user)
        self._index_user(user)
        self._forget_compiled()

    def remove_user(self, name: str) -> None:
        """Remove a user. Its tokens are no longer valid."""
        self._unindex_user(self.users.remove(name))
        self._forget_compiled()

    def _index_user(self, user: User) -> None:
        """Derive data from the row of a user."""
        self.size += _user_size(user)
        for role, _ in user.bindings:
            self.users_by_role.setdefault(role, {})[user.name] = None
        for namespace in namespaces_in(user.bindings):
            self.users_by_namespace[namespace] = self.users_by_namespace.get(namespace, 0) + 1
        if _ADMINISTERS in user.bindings:
            self.admins.add(user.name)

    def _unindex_user(self, user: User) -> None:
        self.size -= _user_size(user)
        for role in {role for role, _ in user.bindings}:
            users = self.users_by_role[role]
            del users[user.name]
            if not users:
                del self.users_by_role[role]
        for namespace in namespaces_in(user.bindings):
            self.users_by_namespace[namespace] -= 1
            if not self.users_by_namespace[namespace]:
                del self.users_by_namespace[namespace]
        self.admins.discard(user.name)

    def isolation(self) -> Isolation:
        """Return what the built-in roles of the default namespace do not reach."""
        if self._isolation is None:
            self._isolation = isolation_of(self.isolated)
        return self._isolation

    def has_keys(self, namespace: str) -> bool:
        """Return whether any key has the prefix of a namespace."""
        return next(self.kv.live.keys_between(*keys_of(namespace)), None) is not None

    def isolate(self, namespace: str) -> None:
        """Isolate a namespace, unless it already is."""
        if namespace not in self.isolated:
            self.isolated.insert(namespace, True)
            self.size += _ISOLATED_BYTES
            self._isolation = None
            self._forget_compiled()

    def end_isolation(self, namespace: str) -> None:
        """End the isolation of an erased namespace, unless a user still has a role in it."""
        if namespace in self.isolated and namespace not in self.users_by_namespace:
            self.isolated.remove(namespace)
            self.size -= _ISOLATED_BYTES
            self._isolation = None
            self._forget_compiled()

    def put_role(self, role: Role) -> None:
        """Insert a role, or replace the record of one."""
        if role.name in self.roles:
            self.size -= _role_size(self.roles[role.name])
            self.roles.replace(role.name, role)
        else:
            self.roles.insert(role.name, role)
        self.size += _role_size(role)
        self._forget_compiled()

    def remove_role(self, name: str) -> None:
        """Remove a role."""
        self.size -= _role_size(self.roles.remove(name))
        self._forget_compiled()

    def _forget_compiled(self) -> None:
        """Have what callers may do compiled anew, because a user or a role has changed."""
        self.grants.clear()
        self.allowances.clear()
        self.allowed_by_role.clear()

    def insert_token(self, token: Token) -> None:
        """Make a token valid."""
        self.tokens.insert(token.serial, token)
        self._index_token(token)

    def _index_token(self, token: Token) -> None:
        """Derive data from the row of a token."""
        self.size += _token_size(token)
        self.tokens_by_hash[token.secret_hash] = token.serial
        if token.kind is not TokenKind.TASK:
            self.tokens_by_user.setdefault(token.user, {})[token.serial] = None
        if is_lasting(token):
            self.lasting_tokens[token.user] = self.lasting_tokens.get(token.user, 0) + 1

    def extend_token(self, serial: int, until_wall_ms: int) -> Token:
        """Keep an expiring token valid until at least this time."""
        token = self.tokens.edit(serial)
        token.expires_wall_ms = max(token.expires_wall_ms, until_wall_ms)
        self.grants.pop(Principal(TOKEN, token.token_id), None)
        return token

    def remove_token(self, serial: int) -> Token:
        """Remove a token. One that stands in the settings of a node stays known as revoked."""
        token = self.tokens.remove(serial)
        self.size -= _token_size(token)
        del self.tokens_by_hash[token.secret_hash]
        if token.kind is not TokenKind.TASK:
            serials = self.tokens_by_user[token.user]
            del serials[serial]
            if not serials:
                del self.tokens_by_user[token.user]
            self.grants.clear()  # tokens that it has made may be left, but are no longer valid
        if is_lasting(token):
            self.lasting_tokens[token.user] -= 1
            if not self.lasting_tokens[token.user]:
                del self.lasting_tokens[token.user]
        if token.is_initial:
            self.revoke((Revoked.TOKEN.value, token.secret_hash.hex()), 0)
        self.grants.pop(Principal(TOKEN, token.token_id), None)
        return token

    def knows_secret(self, secret_hash: bytes) -> bool:
        """Return whether a token with this secret is known, or was revoked though it stands in the
        settings of a node."""
        revoked = (Revoked.TOKEN.value, secret_hash.hex())
        return secret_hash in self.tokens_by_hash or revoked in self.revocations

    def revoke(self, key: RevocationKey, until_wall_ms: int) -> None:
        """Refuse something until then; 0: always."""
        if key in self.revocations:
            self.revocations.replace(key, until_wall_ms)
        else:
            self.revocations.insert(key, until_wall_ms)
            self.size += _REVOCATION_BYTES

    def forget_revocation(self, key: RevocationKey) -> None:
        """Remove the revocation of something that has expired by itself."""
        self.revocations.remove(key)
        self.size -= _REVOCATION_BYTES

    def put_audit(self, record: AuditRecord) -> None:
        """Append a record, or replace the last one."""
        if record.number in self.audit:
            self.audit.replace(record.number, record)
        else:
            self.audit.insert(record.number, record)
            self._index_audit(record)

    def _index_audit(self, record: AuditRecord) -> None:
        """Derive data from the row of a record."""
        self.size += _audit_size(record)
        self.records_by_user[record.user] = self.records_by_user.get(record.user, 0) + 1
        if record.outcome != DONE:
            self.refusals.append((record.number, record.wall_ms))

    def drop_first_audit(self) -> None:
        """Remove the oldest record. The next one knows its hash."""
        number, record = self.audit.pop_first()
        self.size -= _audit_size(record)
        self.records_by_user[record.user] -= 1
        if not self.records_by_user[record.user]:
            del self.records_by_user[record.user]
        if self.refusals and self.refusals[0][0] == number:
            self.refusals.popleft()


def is_lasting(token: Token) -> bool:
    """Return whether a token allows all that its user may do, without end."""
    return token.kind is TokenKind.API and not token.expires_wall_ms and not token.roles


def tables_size(tables: AuthTables) -> int:
    """Return the size of all rows."""
    return tables.size


def make_tables(limits: Limits, parts: Mapping[str, Any]) -> AuthTables:
    """Return empty tables. They read the settings of the cluster, tasks, with whose leases some
    tokens end, and keys."""
    return AuthTables(parts["cluster"], parts["tasks"], parts["kv"])


def auth_tables(state: Any) -> AuthTables:
    """Return the tables of identity in a state."""
    tables: AuthTables = state.parts["auth"]
    return tables


def is_way_in(tables: AuthTables, user: User) -> bool:
    """Return whether somebody can administer the cluster as this user."""
    if user.disabled or _ADMINISTERS not in user.bindings:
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


_USER_BYTES: Final = 900
_ROLE_BYTES: Final = 500
_TOKEN_BYTES: Final = 1_100
_AUDIT_BYTES: Final = 900
_REVOCATION_BYTES: Final = 600
_ISOLATED_BYTES: Final = 800


def _encode_isolated(namespace: str, _: bool) -> Row:
    return (namespace,)


def _decode_isolated(row: GivenRow) -> tuple[str, bool]:
    return row[0], True


def _user_size(user: User) -> int:
    """Return the size of a user with its bindings."""
    bindings = sum([ITEM_BYTES + len(one.namespace) for one in user.bindings])
    return _USER_BYTES + len(user.name) + len(user.password_hash) + bindings


def _role_size(role: Role) -> int:
    """Return the size of a role with its rules."""
    names = sum([len(span.first) + len(span.end or b"") for _, _, span in role.rules])
    return _ROLE_BYTES + len(role.name) + names + 3 * ITEM_BYTES * len(role.rules)


def _token_size(token: Token) -> int:
    """Return the size of a token. What may still change counts as if it were set."""
    return _TOKEN_BYTES + len(token.note) + ITEM_BYTES * len(token.roles)


def _audit_size(record: AuditRecord) -> int:
    """Return the size of a record of the audit log."""
    texts = len(record.principal) + len(record.user) + len(record.subject)
    return _AUDIT_BYTES + texts + len(record.action) + len(record.outcome)
