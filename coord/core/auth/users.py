"""The commands for users and roles, and the bootstrap that enables access control."""

from __future__ import annotations

from dataclasses import field
from typing import Final

from coord.common.records import dataclass
from coord.core.auth import legacy
from coord.core.auth.audit import append, never_audited
from coord.core.auth.errors import (
    changed_meanwhile,
    namespace_has_keys,
    role_in_use,
    role_not_found,
    user_exists,
    user_not_found,
)
from coord.core.auth.grants import ADMIN, BUILT_IN, MANAGES_SECURITY, THING_OF
from coord.core.auth.isolation import namespaces_in
from coord.core.auth.records import (
    ALL_NAMESPACES,
    AuditNote,
    Binding,
    Role,
    Rule,
    Token,
    TokenKind,
    User,
)
from coord.core.auth.state import DONE, AuthTables, auth_tables, check_admins_left, is_way_in
from coord.core.auth.tokens import TOKEN_US, check_hash, end_token
from coord.core.base.access import Access, Thing, Verb
from coord.core.base.bounds import (
    check_bytes,
    check_namespace,
    check_utf8_size,
    invalid,
    too_large,
    validate_name,
)
from coord.core.base.context import Context
from coord.core.base.levels import NAMESPACE_ROLES_LEVEL, RIGHTS_LEVEL
from coord.core.base.limits import LIMITS
from coord.core.base.refusal import Rejected, limit_exceeded
from coord.core.base.request import Done
from coord.core.cluster.state import guard, is_guarded
from coord.core.domain import CommandSpec
from coord.core.state import State

_VERBS: Final = tuple(Verb)
_THINGS: Final = tuple(Thing)
_PASSWORD_HASH: Final = "$argon2id$"
_RULE_US: Final = 5
_BOOTSTRAPPED: Final = AuditNote("internal", "", "bootstrap", ADMIN, DONE)
_INITIAL_NOTE: Final = "from the settings of a node"


def _name(command: PutUser | DeleteUser | PutRole | DeleteRole) -> str:
    return command.name


@dataclass(slots=True)
class PutUser:
    """Create a user, or change one. `password_hash`: None leaves it as it was, "" removes it.

    `expected_revision` is the revision of the last change that the caller has seen: 0 if there was
    no such user, None for whatever it is. `force` confirms that a namespace which gets its first
    role takes over the keys that already have its prefix."""

    name: str
    bindings: tuple[Binding, ...] = ()
    disabled: bool = False
    password_hash: str | None = field(default=None, repr=False)
    only_new: bool = False
    expected_revision: int | None = None
    force: bool = field(default=False, hash=False)


def _validate_user(command: PutUser, level: int) -> Rejected | None:
    limit = LIMITS.max_bindings_per_user
    if len(command.bindings) > limit:
        return too_large("bindings", len(command.bindings), limit, "items")
    for binding in command.bindings:
        refused = _check_binding(binding)
        if refused is not None:
            return refused
    return validate_name("name", command.name) or _check_password(command.password_hash)


def _check_binding(binding: Binding) -> Rejected | None:
    refused = validate_name("role", binding.role)
    if refused is None and binding.namespace != ALL_NAMESPACES:
        refused = check_namespace(binding.namespace)
    return refused


def _check_password(password_hash: str | None) -> Rejected | None:
    if not password_hash:
        return None
    if not password_hash.startswith(_PASSWORD_HASH):
        return invalid("password_hash", "password_hash must be an Argon2id hash in PHC form")
    return check_utf8_size("password_hash", password_hash, LIMITS.max_password_hash_bytes)


def _put_user(ctx: Context, tables: AuthTables, command: PutUser) -> Rejected | Done:
    known = tables.users.get(command.name)
    if known is not None and command.only_new:
        return user_exists(command.name)
    refused = _unexpected("user", known, command)
    if refused is not None:
        return refused
    for role, _ in command.bindings:
        if role not in BUILT_IN and role not in tables.roles:
            return role_not_found(role)
    if known is None and len(tables.users) >= ctx.limits.max_users:
        return limit_exceeded("users", ctx.limits.max_users)
    user = _changed(ctx, known, command)
    if known is not None and not is_way_in(tables, user):
        refused = check_admins_left(tables, known)
        if refused is not None:
            return refused
    if ctx.level >= NAMESPACE_ROLES_LEVEL:
        refused = _isolate(ctx, tables, command)
        if refused is not None:
            return refused
    tables.put_user(user)
    return Done(ctx.next_revision())


def _isolate(ctx: Context, tables: AuthTables, command: PutUser) -> Rejected | None:
    """Isolate all namespaces in which the command binds the first role, or none."""
    new = [one for one in namespaces_in(command.bindings) if one not in tables.isolated]
    if new and len(tables.isolated) + len(new) > ctx.limits.max_users:
        return limit_exceeded("isolated_namespaces", ctx.limits.max_users)
    for namespace in new:
        if not command.force and tables.has_keys(namespace):
            return namespace_has_keys(namespace)
    for namespace in new:
        tables.isolate(namespace)
    return None


def _unexpected(
    thing: str, known: User | Role | None, command: PutUser | PutRole
) -> Rejected | None:
    """Return the refusal of a change to something that is not as the caller has seen it."""
    expected = command.expected_revision
    mod_revision = 0 if known is None else known.mod_revision
    if expected is None or expected == mod_revision:
        return None
    return changed_meanwhile(thing, command.name, mod_revision, expected)


def _changed(ctx: Context, known: User | None, command: PutUser) -> User:
    """Return the record of a user as the command leaves it."""
    revision = ctx.revision + 1
    password_hash = command.password_hash
    password_revision = revision
    if password_hash is None:
        password_hash = "" if known is None else known.password_hash
        password_revision = revision if known is None else known.password_revision
    return User(
        command.name,
        tuple(dict.fromkeys(command.bindings)),
        command.disabled,
        password_hash,
        revision if known is None else known.create_revision,
        revision,
        password_revision,
    )


PUT_USER: Final = CommandSpec(
    PutUser,
    _put_user,
    access=Access("coord.v1.Auth/PutUser", MANAGES_SECURITY, _name),
    validate=_validate_user,
    legacy_digest=legacy.put_user_digest,
    trims=legacy.PUT_USER_TRIMS,
)


@dataclass(slots=True)
class DeleteUser:
    name: str


def _validate_user_name(command: DeleteUser, level: int) -> Rejected | None:
    return validate_name("name", command.name)


def _delete_user_cost(state: State, namespace: str, command: DeleteUser) -> int:
    return len(auth_tables(state).tokens_by_user.get(command.name, ())) * TOKEN_US


def _delete_user(ctx: Context, tables: AuthTables, command: DeleteUser) -> Rejected | Done:
    """Remove a user and its tokens."""
    user = tables.users.get(command.name)
    if user is None:
        return user_not_found(command.name)
    refused = check_admins_left(tables, user)
    if refused is not None:
        return refused
    for serial in list(tables.tokens_by_user.get(command.name, ())):
        end_token(ctx, tables, serial)
    tables.remove_user(command.name)
    return Done(ctx.next_revision())


DELETE_USER: Final = CommandSpec(
    DeleteUser,
    _delete_user,
    access=Access("coord.v1.Auth/DeleteUser", MANAGES_SECURITY, _name),
    validate=_validate_user_name,
    cost=_delete_user_cost,
    legacy_digest=legacy.NAME_DIGEST,
)


@dataclass(slots=True)
class PutRole:
    """Create a role, or replace its rules. `expected_revision`: see `PutUser`."""

    name: str
    rules: tuple[Rule, ...]
    expected_revision: int | None = None


def _validate_role(command: PutRole, level: int) -> Rejected | None:
    if len(command.rules) > LIMITS.max_rules_per_role:
        return too_large("rules", len(command.rules), LIMITS.max_rules_per_role, "items")
    for rule in command.rules:
        refused = _check_rule(rule, level)
        if refused is not None:
            return refused
    return _validate_role_name(command, level)


def _check_rule(rule: Rule, level: int) -> Rejected | None:
    verbs, things = (_VERBS, _THINGS) if level >= RIGHTS_LEVEL else legacy.rule_terms(level)
    if rule.verb not in verbs:
        return invalid("verb", f"verb must be one of {', '.join(verbs)}")
    if THING_OF.get(rule.verb, rule.thing) != rule.thing:
        return invalid("thing", f"the verb {rule.verb} applies only to a {THING_OF[rule.verb]}")
    if rule.thing not in things:
        return invalid("thing", f"thing must be one of {', '.join(things)}")
    first, end = rule.span
    if end is not None and end <= first:
        return invalid("end", "end must come after first: it is the first name behind the rule")
    return check_bytes("first", first, LIMITS.max_key_bytes) or check_bytes(
        "end", end or b"", LIMITS.max_key_bytes + 1
    )


def _validate_role_name(command: PutRole | DeleteRole, level: int) -> Rejected | None:
    if command.name in BUILT_IN:
        return invalid("name", f"the role {command.name} is built in: choose another name")
    return validate_name("name", command.name)


def _put_role_cost(state: State, namespace: str, command: PutRole) -> int:
    return len(command.rules) * _RULE_US


def _put_role(ctx: Context, tables: AuthTables, command: PutRole) -> Rejected | Done:
    known = tables.roles.get(command.name)
    refused = _unexpected("role", known, command)
    if refused is not None:
        return refused
    if known is None and len(tables.roles) >= ctx.limits.max_roles:
        return limit_exceeded("roles", ctx.limits.max_roles)
    revision = ctx.next_revision()
    tables.put_role(Role(command.name, tuple(command.rules), revision))
    return Done(revision)


PUT_ROLE: Final = CommandSpec(
    PutRole,
    _put_role,
    access=Access("coord.v1.Auth/PutRole", MANAGES_SECURITY, _name),
    validate=_validate_role,
    cost=_put_role_cost,
    legacy_digest=legacy.put_role_digest,
    trims=legacy.PUT_ROLE_TRIMS,
)


@dataclass(slots=True)
class DeleteRole:
    name: str


def _delete_role(ctx: Context, tables: AuthTables, command: DeleteRole) -> Rejected | Done:
    """Remove a role that no user has."""
    if command.name not in tables.roles:
        return role_not_found(command.name)
    users = tables.users_by_role.get(command.name)
    if users:
        return role_in_use(command.name, min(users))
    tables.remove_role(command.name)
    return Done(ctx.next_revision())


DELETE_ROLE: Final = CommandSpec(
    DeleteRole,
    _delete_role,
    access=Access("coord.v1.Auth/DeleteRole", MANAGES_SECURITY, _name),
    validate=_validate_role_name,
    legacy_digest=legacy.NAME_DIGEST,
)


@dataclass(slots=True)
class Bootstrap:
    """Enable access control, and create a token for the user admin. Only nodes propose this."""

    secret_hash: bytes


def _validate_bootstrap(command: Bootstrap, level: int) -> Rejected | None:
    return check_hash("secret_hash", command.secret_hash)


def _bootstrap(ctx: Context, tables: AuthTables, command: Bootstrap) -> Done:
    """A token that was revoked stays revoked, and one that is known changes nothing."""
    if tables.knows_secret(command.secret_hash):
        if not is_guarded(tables.settings):
            _guard(ctx, tables)
        return Done(ctx.revision)
    known = tables.users.get(ADMIN)
    everywhere = Binding(ADMIN, ALL_NAMESPACES)
    bindings = (everywhere,) if known is None else (*known.bindings, everywhere)
    tables.put_user(_changed(ctx, known, PutUser(ADMIN, bindings)))
    ctx.next_revision()
    token = Token(
        serial=ctx.next_revision(),
        kind=TokenKind.API,
        secret_hash=command.secret_hash,
        user=ADMIN,
        roles=(),
        note=_INITIAL_NOTE,
        created_wall_ms=ctx.wall_ms,
        expires_wall_ms=0,
        is_initial=True,
    )
    tables.insert_token(token)
    _guard(ctx, tables)
    return Done(ctx.revision)


def _guard(ctx: Context, tables: AuthTables) -> None:
    guard(tables.settings)
    tables.guarded = True
    ctx.next_revision()
    append(ctx, tables, _BOOTSTRAPPED)


BOOTSTRAP: Final = CommandSpec(
    Bootstrap,
    _bootstrap,
    access=Access("bootstrap", MANAGES_SECURITY, audited=never_audited),
    validate=_validate_bootstrap,
    legacy_digest=legacy.BOOTSTRAP_DIGEST,
)


COMMANDS: Final[tuple[CommandSpec, ...]] = (PUT_USER, DELETE_USER, PUT_ROLE, DELETE_ROLE, BOOTSTRAP)
