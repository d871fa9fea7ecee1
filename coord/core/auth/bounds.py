"""Bounds of the commands about identity."""

from __future__ import annotations

from typing import Final

from coord.core.auth.commands import (
    Bootstrap,
    CreateToken,
    DeleteRole,
    DeleteUser,
    PutRole,
    PutUser,
    RecordAudit,
    RevokeCertificate,
    RevokeToken,
    UseJoinToken,
)
from coord.core.auth.records import ALL_NAMESPACES, Binding, Rule
from coord.core.auth.roles import BUILT_IN, THING_OF
from coord.core.base.access import FIRST_VERBS, RIGHTS_LEVEL, Thing, Verb
from coord.core.base.bounds import (
    MAX_TOKEN,
    Check,
    check_bytes,
    check_namespace,
    check_range,
    check_utf8_size,
    invalid,
    too_large,
    validate_name,
)
from coord.core.base.limits import LIMITS
from coord.core.base.refusal import Rejected

HASH_BYTES: Final = 32
_VERBS: Final = tuple(Verb)
_THINGS: Final = tuple(Thing)
_WORKFLOW_LEVEL: Final = 6
_THINGS_BEFORE: Final = tuple([thing for thing in Thing if thing is not Thing.WORKFLOW])
_HEXADECIMAL: Final = frozenset("0123456789abcdef")
_MAX_SERIAL: Final = 40  # digits: 20 bytes, by RFC 5280
_PASSWORD_HASH: Final = "$argon2id$"


def _put_user(command: PutUser, level: int) -> Rejected | None:
    limit = LIMITS.max_bindings_per_user
    if len(command.bindings) > limit:
        return too_large("bindings", len(command.bindings), limit, "items")
    for binding in command.bindings:
        refused = _binding(binding)
        if refused is not None:
            return refused
    return validate_name("name", command.name) or _password(command.password_hash)


def _binding(binding: Binding) -> Rejected | None:
    refused = validate_name("role", binding.role)
    if refused is None and binding.namespace != ALL_NAMESPACES:
        refused = check_namespace(binding.namespace)
    return refused


def _password(password_hash: str | None) -> Rejected | None:
    if not password_hash:
        return None
    if not password_hash.startswith(_PASSWORD_HASH):
        return invalid("password_hash", "password_hash must be an Argon2id hash in PHC form")
    return check_utf8_size("password_hash", password_hash, LIMITS.max_password_hash_bytes)


def _user_named(command: DeleteUser, level: int) -> Rejected | None:
    return validate_name("name", command.name)


def _put_role(command: PutRole, level: int) -> Rejected | None:
    if len(command.rules) > LIMITS.max_rules_per_role:
        return too_large("rules", len(command.rules), LIMITS.max_rules_per_role, "items")
    for rule in command.rules:
        refused = _rule(rule, level)
        if refused is not None:
            return refused
    return _role_named(command, level)


def _rule(rule: Rule, level: int) -> Rejected | None:
    verbs = _VERBS if level >= RIGHTS_LEVEL else FIRST_VERBS
    if rule.verb not in verbs:
        return invalid("verb", f"verb must be one of {', '.join(verbs)}")
    if THING_OF.get(rule.verb, rule.thing) != rule.thing:
        return invalid("thing", f"the verb {rule.verb} applies only to a {THING_OF[rule.verb]}")
    things = _THINGS if level >= _WORKFLOW_LEVEL else _THINGS_BEFORE
    if rule.thing not in things:
        return invalid("thing", f"thing must be one of {', '.join(things)}")
    first, end = rule.span
    if end is not None and end <= first:
        return invalid("end", "end must come after first: it is the first name behind the rule")
    return check_bytes("first", first, LIMITS.max_key_bytes) or check_bytes(
        "end", end or b"", LIMITS.max_key_bytes + 1
    )


def _role_named(command: PutRole | DeleteRole, level: int) -> Rejected | None:
    if command.name in BUILT_IN:
        return invalid("name", f"the role {command.name} is built in: choose another name")
    return validate_name("name", command.name)


def _create_token(command: CreateToken, level: int) -> Rejected | None:
    if bool(command.task_id) + bool(command.node_id) + command.login > 1:
        return invalid("task_id", "a token is for one of: a login, a task, a node")
    if command.node_id and (command.user or command.roles):
        return invalid("user", "a join token is for a node, so it has neither a user nor roles")
    if len(command.roles) > LIMITS.max_roles_per_token:
        return too_large("roles", len(command.roles), LIMITS.max_roles_per_token, "items")
    for role in command.roles:
        refused = validate_name("roles", role)
        if refused is not None:
            return refused
    return (
        _hash("secret_hash", command.secret_hash)
        or validate_name("user", command.user, empty_allowed=True)
        or check_range("ttl_ms", command.ttl_ms, 0, 10 * LIMITS.max_duration_ms)
        or check_utf8_size("note", command.note, LIMITS.max_note_bytes)
        or validate_name("node_id", command.node_id, empty_allowed=True)
        or validate_name("task_id", command.task_id, empty_allowed=True)
        or check_range("fencing_token", command.fencing_token, 0, MAX_TOKEN)
    )


def _hash(field: str, value: bytes) -> Rejected | None:
    if len(value) != HASH_BYTES:
        return invalid(field, f"{field} must be a SHA-256 hash, which has {HASH_BYTES} bytes")
    return None


def _revoke_token(command: RevokeToken, level: int) -> Rejected | None:
    return validate_name("id", command.token_id)


def _use_join_token(command: UseJoinToken, level: int) -> Rejected | None:
    return (
        _hash("secret_hash", command.secret_hash)
        or validate_name("node_id", command.node_id)
        or _hash("key_hash", command.key_hash)
    )


def _revoke_certificate(command: RevokeCertificate, level: int) -> Rejected | None:
    serial = command.serial
    if not 0 < len(serial) <= _MAX_SERIAL or not _HEXADECIMAL.issuperset(serial):
        return invalid("serial", "serial must be the hexadecimal serial number of a certificate")
    return check_range("until_unix_ms", command.until_wall_ms, 0, MAX_TOKEN >> 1)


def _bootstrap(command: Bootstrap, level: int) -> Rejected | None:
    return _hash("secret_hash", command.secret_hash)


def _record_audit(command: RecordAudit, level: int) -> Rejected | None:
    if len(command.notes) > LIMITS.max_audit_notes:
        return too_large("notes", len(command.notes), LIMITS.max_audit_notes, "items")
    return None


BOUNDS: Final[dict[type, Check]] = {
    PutUser: _put_user,
    DeleteUser: _user_named,
    PutRole: _put_role,
    DeleteRole: _role_named,
    CreateToken: _create_token,
    RevokeToken: _revoke_token,
    UseJoinToken: _use_join_token,
    RevokeCertificate: _revoke_certificate,
    Bootstrap: _bootstrap,
    RecordAudit: _record_audit,
}
