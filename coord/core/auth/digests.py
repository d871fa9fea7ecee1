"""The digests of the commands about identity: see `coord.core.domain.Registry.digest_of`."""

from __future__ import annotations

from typing import Any, Final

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
from coord.core.base.digests import Mix, mix_plain


def _put_user(crc: int, m: PutUser) -> int:
    bindings = tuple([tuple(binding) for binding in m.bindings])
    made = (m.name, bindings, m.disabled, m.password_hash, m.only_new)
    return _expecting(mix_plain(crc, made), m)


def _put_role(crc: int, m: PutRole) -> int:
    rules = tuple([(verb, thing, *span) for verb, thing, span in m.rules])
    return _expecting(mix_plain(crc, (m.name, rules)), m)


def _expecting(crc: int, m: PutUser | PutRole) -> int:
    """Add the expected revision. Without one, the digest stays that of the builds before it."""
    expected = m.expected_revision
    return crc if expected is None else mix_plain(crc, (expected,))


def _create_token(crc: int, m: CreateToken) -> int:
    made = (m.secret_hash, m.user, m.ttl_ms, m.note, m.roles, m.login)
    return mix_plain(crc, (*made, m.node_id, m.task_id, m.fencing_token))


def _name(crc: int, m: DeleteUser | DeleteRole) -> int:
    return mix_plain(crc, (m.name,))


def _revoke_token(crc: int, m: RevokeToken) -> int:
    return mix_plain(crc, (m.token_id,))


def _use_join_token(crc: int, m: UseJoinToken) -> int:
    return mix_plain(crc, (m.secret_hash, m.node_id, m.key_hash))


def _revoke_certificate(crc: int, m: RevokeCertificate) -> int:
    return mix_plain(crc, (m.serial, m.until_wall_ms))


def _bootstrap(crc: int, m: Bootstrap) -> int:
    return mix_plain(crc, (m.secret_hash,))


def _record_audit(crc: int, m: RecordAudit) -> int:
    notes: tuple[Any, ...] = tuple([tuple(note) for note in m.notes])
    return mix_plain(crc, notes)


DIGESTS: Final[dict[type, Mix]] = {
    PutUser: _put_user,
    DeleteUser: _name,
    PutRole: _put_role,
    DeleteRole: _name,
    CreateToken: _create_token,
    RevokeToken: _revoke_token,
    UseJoinToken: _use_join_token,
    RevokeCertificate: _revoke_certificate,
    Bootstrap: _bootstrap,
    RecordAudit: _record_audit,
}
