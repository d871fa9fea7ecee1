"""The commands about identity: requests to commands, replies to responses."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from google.protobuf.message import Message

from coord.core.auth.audit import RecordAudit
from coord.core.auth.grants import BUILT_IN
from coord.core.auth.queries import get_user
from coord.core.auth.records import AuditNote, AuditRecord, Binding, Role, Rule, Token, User
from coord.core.auth.tokens import (
    CreateToken,
    RevokeCertificate,
    RevokeToken,
    TokenCreated,
    UseJoinToken,
)
from coord.core.auth.users import Bootstrap, DeleteRole, DeleteUser, PutRole, PutUser
from coord.core.base.access import Span
from coord.core.base.levels import AUTH_LEVEL
from coord.core.base.limits import LIMITS
from coord.core.base.request import Done
from coord.core.tasks.records import task_id_of
from coord.node.codec.lookup import Lookup, header_only
from coord.node.codec.row import Counted, Kind, row_of
from coord.pb import auth_pb2 as pb


class AuthKind(Kind):
    """The commands about identity."""

    PUT_USER = 120
    DELETE_USER = 121
    PUT_ROLE = 122
    DELETE_ROLE = 123
    CREATE_TOKEN = 124
    REVOKE_TOKEN = 125
    USE_JOIN_TOKEN = 126
    REVOKE_CERTIFICATE = 127
    BOOTSTRAP = 128
    RECORD_AUDIT = 129


K = AuthKind


def _put_user(m: pb.PutUserRequest) -> PutUser:
    bindings = tuple([Binding(one.role, one.namespace) for one in m.bindings])
    password_hash = m.password_hash if m.HasField("password_hash") else None
    return PutUser(m.name, bindings, m.disabled, password_hash, m.only_new, _expected(m), m.force)


def _expected(m: pb.PutUserRequest | pb.PutRoleRequest) -> int | None:
    return m.expected_revision if m.HasField("expected_revision") else None


def _put_role(m: pb.PutRoleRequest) -> PutRole:
    rules = [Rule(one.verb, one.thing, Span(one.first, one.end or None)) for one in m.rules]
    return PutRole(m.name, tuple(rules), _expected(m))


def _revoke_token(m: pb.RevokeTokenRequest) -> RevokeToken:
    return RevokeToken(m.id)


def _revoke_certificate(m: pb.RevokeCertificateRequest) -> RevokeCertificate:
    # As `openssl x509 -serial` prints it, or with colons, or in lower case.
    serial = m.serial.removeprefix("serial=").replace(":", "").lower().lstrip("0")
    return RevokeCertificate(serial, m.until_unix_ms)


def _record_audit(m: pb.RecordAuditRequest) -> RecordAudit:
    return RecordAudit(
        tuple(
            [
                AuditNote(one.principal, one.user, one.action, one.subject, one.outcome, one.times)
                for one in m.notes
            ]
        )
    )


def bindings_message(bindings: Iterable[Binding]) -> list[pb.Binding]:
    """Return the roles of a user as messages."""
    return [pb.Binding(role=role, namespace=namespace) for role, namespace in bindings]


def user_message(user: User) -> pb.User:
    """Return a user as a message, without the hash of its password."""
    return pb.User(
        name=user.name,
        bindings=bindings_message(user.bindings),
        disabled=user.disabled,
        has_password=bool(user.password_hash),
        create_revision=user.create_revision,
        mod_revision=user.mod_revision,
    )


def role_message(role: Role) -> pb.Role:
    """Return a role as a message."""
    rules = [
        pb.Rule(verb=verb, thing=thing, first=span.first, end=span.end or b"")
        for verb, thing, span in role.rules
    ]
    return pb.Role(
        name=role.name,
        rules=rules,
        built_in=role.name in BUILT_IN,
        mod_revision=role.mod_revision,
    )


def token_message(token: Token) -> pb.Token:
    """Return a token as a message, without the hash of its secret."""
    return pb.Token(
        id=token.token_id,
        kind=token.kind.value,
        user=token.user,
        note=token.note,
        roles=token.roles,
        created_unix_ms=token.created_wall_ms,
        expires_unix_ms=token.expires_wall_ms,
        node_id=token.node_id,
        task_id=task_id_of(token.task) if token.task else "",
    )


def audit_message(record: AuditRecord) -> pb.AuditRecord:
    """Return a record of the audit log as a message."""
    return pb.AuditRecord(
        number=record.number,
        unix_ms=record.wall_ms,
        principal=record.principal,
        user=record.user,
        action=record.action,
        subject=record.subject,
        outcome=record.outcome,
        times=record.times,
        hash=record.hash,
    )


def _user_put(command: PutUser, reply: Done, lookup: Lookup) -> Message:
    user = get_user(lookup.state, command.name)
    return pb.PutUserResponse(user=None if user is None else user_message(user))


def _token_created(command: CreateToken, reply: TokenCreated, lookup: Lookup) -> Message:
    return pb.CreateTokenResponse(id=reply.token_id, expires_unix_ms=reply.expires_wall_ms)


_BINDINGS: Final = (Counted("bindings", LIMITS.max_bindings_per_user),)
_RULES: Final = (Counted("rules", LIMITS.max_rules_per_role),)
_ROLES: Final = (Counted("roles", LIMITS.max_roles_per_token),)

ROWS: Final = (
    row_of(K.PUT_USER, PutUser, _put_user, _user_put, level=AUTH_LEVEL, counted=_BINDINGS),
    row_of(K.DELETE_USER, DeleteUser, level=AUTH_LEVEL),
    row_of(K.PUT_ROLE, PutRole, _put_role, level=AUTH_LEVEL, counted=_RULES),
    row_of(K.DELETE_ROLE, DeleteRole, level=AUTH_LEVEL),
    row_of(K.CREATE_TOKEN, CreateToken, encode=_token_created, level=AUTH_LEVEL, counted=_ROLES),
    row_of(K.REVOKE_TOKEN, RevokeToken, _revoke_token, level=AUTH_LEVEL),
    row_of(K.REVOKE_CERTIFICATE, RevokeCertificate, _revoke_certificate, level=AUTH_LEVEL),
    row_of(
        K.USE_JOIN_TOKEN,
        UseJoinToken,
        request=pb.UseJoinTokenRequest,
        encode=header_only(pb.UseJoinTokenResponse),
        level=AUTH_LEVEL,
    ),
    row_of(
        K.BOOTSTRAP,
        Bootstrap,
        request=pb.BootstrapRequest,
        encode=header_only(pb.BootstrapResponse),
        level=AUTH_LEVEL,
    ),
    row_of(
        K.RECORD_AUDIT,
        RecordAudit,
        _record_audit,
        request=pb.RecordAuditRequest,
        encode=header_only(pb.RecordAuditResponse),
        level=AUTH_LEVEL,
        counted=(Counted("notes", LIMITS.max_audit_notes),),
    ),
)
