"""The records of users, roles, tokens, revocations and the audit log, and their rows."""

from __future__ import annotations

from dataclasses import field
from enum import StrEnum
from typing import Final

from coord.common.records import NamedTuple, dataclass
from coord.core.base.access import Span
from coord.core.base.table import GivenRow, Row

ALL_NAMESPACES: Final = "*"
_TOKEN_PREFIX: Final = "k"


class Binding(NamedTuple):
    """A role that a user has in a namespace, or in `ALL_NAMESPACES`."""

    role: str
    namespace: str


class Rule(NamedTuple):
    """Allows a `coord.core.base.access.Verb` on the things of one kind in an interval of names."""

    verb: str
    thing: str
    span: Span


@dataclass(slots=True)
class User:
    name: str
    bindings: tuple[Binding, ...]
    disabled: bool
    password_hash: str = field(repr=False)  # Argon2id in PHC form; empty: none
    create_revision: int
    mod_revision: int
    password_revision: int  # at which the password was set; older login tokens have ended


@dataclass(slots=True)
class Role:
    name: str
    rules: tuple[Rule, ...]
    mod_revision: int


class TokenKind(StrEnum):
    """What a token is for. Texts are those of coord.v1.Token."""

    API = "api"
    LOGIN = "login"
    JOIN = "join"
    TASK = "task"


@dataclass(slots=True)
class Token:
    """A token, without its secret. Its id is "k" and its serial."""

    serial: int  # the revision that created it
    kind: TokenKind
    secret_hash: bytes
    user: str  # empty for a join token
    roles: tuple[str, ...]  # empty: all that the user may do
    note: str
    created_wall_ms: int
    expires_wall_ms: int  # 0: never
    node_id: str = ""  # of a join token
    key_hash: bytes = b""  # of the node that has used it
    task: int = 0  # the serial of the task whose lease it ends with
    fencing_token: int = 0
    look_ms: int = 0  # cluster time at which the lease is looked at, to end the token
    is_initial: bool = False  # stands in the settings of a node
    # ---- from TOKEN_LINEAGE_LEVEL on
    parent: int = 0  # the serial of the token that has made it, if it ends with that one
    is_confined: bool = False  # it may use only the sessions that it has opened itself

    @property
    def token_id(self) -> str:
        """The name by which people and the log know the token."""
        return f"{_TOKEN_PREFIX}{self.serial}"


def serial_in(token_id: str) -> int:
    """Return the serial in the id of a token, or 0 if it is none."""
    digits = token_id.removeprefix(_TOKEN_PREFIX)
    if len(digits) == len(token_id) or not digits.isascii() or not digits.isdigit():
        return 0
    serial = int(digits) if len(digits) <= 20 else 0
    return serial if f"{_TOKEN_PREFIX}{serial}" == token_id else 0


class Revoked(StrEnum):
    """What can be refused though it no longer has a record of its own."""

    CERTIFICATE = "certificate"  # by its serial, in lower-case hexadecimal
    TOKEN = "token"  # by the hash of its secret, in hexadecimal: it may stand in settings


RevocationKey = tuple[str, str]
"""(a `Revoked`, its name)"""


class AuditNote(NamedTuple):
    """Something that a node has seen, for the audit log."""

    principal: str
    user: str
    action: str
    subject: str
    outcome: str
    times: int = 1


@dataclass(frozen=True, slots=True)
class AuditRecord:
    """One record of the audit log. `hash` covers the record and `previous_hash`."""

    number: int
    wall_ms: int
    principal: str
    user: str
    action: str
    subject: str
    outcome: str
    times: int
    previous_hash: bytes
    hash: bytes


def encode_user(_: str, user: User) -> Row:
    return (
        user.name,
        tuple([tuple(binding) for binding in user.bindings]),
        user.disabled,
        user.password_hash,
        user.create_revision,
        user.mod_revision,
        user.password_revision,
    )


def decode_user(row: GivenRow) -> tuple[str, User]:
    bindings = tuple([Binding(role, namespace) for role, namespace in row[1]])
    return row[0], User(row[0], bindings, *row[2:])


def encode_role(_: str, role: Role) -> Row:
    rules = tuple([(verb, thing, *span) for verb, thing, span in role.rules])
    return (role.name, rules, role.mod_revision)


def decode_role(row: GivenRow) -> tuple[str, Role]:
    rules = tuple([Rule(verb, thing, Span(first, end)) for verb, thing, first, end in row[1]])
    return row[0], Role(row[0], rules, row[2])


def encode_token(_: int, token: Token) -> Row:
    row = (
        token.serial,
        token.kind.value,
        token.secret_hash,
        token.user,
        token.roles,
        token.note,
        token.created_wall_ms,
        token.expires_wall_ms,
        token.node_id,
        token.key_hash,
        token.task,
        token.fencing_token,
        token.look_ms,
        token.is_initial,
    )
    return (*row, token.parent, token.is_confined) if token.parent or token.is_confined else row


def decode_token(row: GivenRow) -> tuple[int, Token]:
    serial, kind, secret_hash, user, roles, *rest = row
    return serial, Token(serial, TokenKind(kind), secret_hash, user, tuple(roles), *rest)


def encode_revocation(key: RevocationKey, until_wall_ms: int) -> Row:
    return (*key, until_wall_ms)


def decode_revocation(row: GivenRow) -> tuple[RevocationKey, int]:
    return (row[0], row[1]), row[2]


def encode_audit(_: int, record: AuditRecord) -> Row:
    return (
        record.number,
        record.wall_ms,
        record.principal,
        record.user,
        record.action,
        record.subject,
        record.outcome,
        record.times,
        record.previous_hash,
        record.hash,
    )


def decode_audit(row: GivenRow) -> tuple[int, AuditRecord]:
    return row[0], AuditRecord(*row)
