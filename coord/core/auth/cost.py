"""The estimated cost of the commands about identity: see `coord.core.cost`."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from coord.core.auth.commands import DeleteUser, PutRole, RecordAudit, RevokeToken
from coord.core.auth.records import serial_in
from coord.core.auth.tables import auth_tables
from coord.core.domain import Cost
from coord.core.state import State

_TOKEN_US: Final = 5
_RULE_US: Final = 5
_NOTE_US: Final = 25


def _delete_user(state: State, namespace: str, command: DeleteUser) -> int:
    return len(auth_tables(state).tokens_by_user.get(command.name, ())) * _TOKEN_US


def _revoke_token(state: State, namespace: str, command: RevokeToken) -> int:
    tables = auth_tables(state)
    token = tables.tokens.get(serial_in(command.token_id))
    return 0 if token is None else len(tables.tokens_by_user.get(token.user, ())) * _TOKEN_US


def _put_role(state: State, namespace: str, command: PutRole) -> int:
    return len(command.rules) * _RULE_US


def _record_audit(state: State, namespace: str, command: RecordAudit) -> int:
    return len(command.notes) * _NOTE_US


COSTS: Final[Mapping[type, Cost]] = {
    DeleteUser: _delete_user,
    RevokeToken: _revoke_token,
    PutRole: _put_role,
    RecordAudit: _record_audit,
}
