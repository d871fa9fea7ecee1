"""Rows that are derived from the declarations of commands and from the proto files."""

from __future__ import annotations

from typing import Any

import pytest

from coord.node.codec.kinds import ROWS, CommandKind
from coord.node.codec.lookup import header_only
from coord.node.codec.row import KindError, row_of
from coord.pb import lock_pb2, scheduling_pb2

K = CommandKind
EMPTY = header_only(lock_pb2.ReleaseLockResponse)


def test_the_action_determines_the_method_and_the_request() -> None:
    row = ROWS[K.RELEASE_LOCK]
    assert (row.path, row.request) == ("/coord.v1.Locks/Release", lock_pb2.ReleaseLockRequest)


def test_commands_that_only_nodes_create_have_no_method() -> None:
    names = {row.kind.name for row in ROWS.values() if not row.path}
    assert names == {
        "ADVANCE_BACKUP_SCHEDULE",
        "SWITCH_BACKUP_BRANCH",
        "UPDATE_BACKUP_POLICY",
        "SUBTRACT_COSTS",
        "BOOTSTRAP",
        "CANCEL_LOCK_WAIT",
        "EVICT_RUNS",
        "FIRE_SCHEDULE",
        "MATCH_TASKS",
        "RECORD_AUDIT",
        "SEAL_JOURNALS",
        "SUPPLY_VALUES",
        "USE_JOIN_TOKEN",
    }


def test_an_unset_optional_field_differs_from_zero() -> None:
    decode = ROWS[K.SET_WORKER].decode
    assert decode(scheduling_pb2.SetWorkerRequest()).slots is None
    assert decode(scheduling_pb2.SetWorkerRequest(slots=0)).slots == 0


@pytest.mark.parametrize(
    ("kind", "given", "message"),
    [
        (K.TAKE_LIMIT, {"encode": EMPTY}, "TakeLimitRequest and TakeLimit differ in wait_ms"),
        (K.REVOKE_TOKEN, {}, "differ in id, token_id"),
        (K.HEARTBEAT_TASKS, {"encode": EMPTY}, "HeartbeatRequest.items contains a message"),
        (K.REFRESH_LOCK, {}, "Done lacks ttl_ms of RefreshLockResponse"),
        (K.CANCEL_LOCK_WAIT, {}, "the action of CancelLockWait is not in the proto files"),
        (K.CANCEL_LOCK_WAIT, {"request": lock_pb2.CancelWaitRequest}, "needs `encode`"),
    ],
)
def test_a_row_that_cannot_be_derived_is_reported(
    kind: Any, given: dict[str, Any], message: str
) -> None:
    with pytest.raises(KindError, match=message):
        row_of(kind, ROWS[kind].command, **given)


def test_a_command_without_a_declaration_is_reported() -> None:
    with pytest.raises(KindError, match="no domain in the core: int"):
        row_of(K.RELEASE_LOCK, int)
