"""Requests to commands."""

from __future__ import annotations

import pytest
from google.protobuf.descriptor import FieldDescriptor
from google.protobuf.message import Message

from coord.core.base.limits import LIMITS
from coord.core.batch import Command
from coord.core.domains import DOMAINS
from coord.core.fences import FENCES
from coord.core.kv.reads import KvRange
from coord.core.locks.commands import LOCKS
from coord.core.run_locks.commands import RUN_LOCKS
from coord.core.sessions.commands import OpenSession
from coord.core.tasks.commands.queues import RedriveQueue
from coord.node.codec import cluster, locks
from coord.node.codec.commands import decode, decode_request
from coord.node.codec.errors import DecodeError, UnknownCommandError
from coord.node.codec.kinds import COMMAND_CLASS, ETCD_KINDS, REQUEST_CLASS, CommandKind, table_of
from coord.node.codec.kv import range_of
from coord.node.codec.row import KindError, KindRow
from coord.pb import etcd_rpc_pb2 as etcd
from tests.support.codec_samples import IDENTITY, RANGE, RANGE_VALUE, SAMPLES, all_samples, bytes_of

WITHOUT_HEADER = {
    *ETCD_KINDS,
    CommandKind.RAISE_LEVEL,
    CommandKind.MATCH_TASKS,
    CommandKind.SET_QUOTA,
    CommandKind.SET_DISK_QUOTA,
    CommandKind.SET_IDLE_QUEUE_RETENTION,
    CommandKind.FIRE_SCHEDULE,
    CommandKind.SUPPLY_VALUES,
    CommandKind.OPEN_SESSION,
    CommandKind.KEEP_ALIVE,
    CommandKind.CLOSE_SESSION,
    CommandKind.USE_JOIN_TOKEN,
    CommandKind.BOOTSTRAP,
    CommandKind.RECORD_AUDIT,
    CommandKind.SET_NAMESPACE_QUOTA,
}
NOT_IN_COMMANDS = {
    (CommandKind.KEEP_ALIVE, "load"),  # stays in the leader's memory
    (CommandKind.CLAIM_TASKS, "wait_ms"),
    (CommandKind.CLAIM_TASKS, "journal_format"),  # only one of its values has an effect
    (CommandKind.FETCH_MESSAGES, "accept_pointers"),
    (CommandKind.TAKE_LIMIT, "wait_ms"),
    (CommandKind.KV_COMPACT, "physical"),
}
"""Fields that the service reads itself, or that have no effect."""


def test_kinds_cover_every_command_exactly_once() -> None:
    assert set(COMMAND_CLASS) == set(REQUEST_CLASS) == set(CommandKind) == set(SAMPLES)
    commands = {spec.command for domain in DOMAINS for spec in domain.commands}
    assert set(COMMAND_CLASS.values()) == commands


@pytest.mark.parametrize(
    ("rows", "said"),
    [
        (locks.ROWS[2:], "no row in the codec: AcquireLock, ReleaseLock$"),
        ((*locks.ROWS, cluster.ROWS[0]), "no domain in the core: RaiseLevel"),
        ((*locks.ROWS, locks.ROWS[0]), "have the same number"),
        ((*locks.ROWS, locks.ROWS[0]._replace(kind=99)), "a command is in two rows"),
    ],
)
def test_rows_that_do_not_fit_the_core_are_told(rows: tuple[KindRow, ...], said: str) -> None:
    with pytest.raises(KindError, match=said):
        table_of([rows], [LOCKS, FENCES, RUN_LOCKS])


def test_numbers_are_for_ever() -> None:
    assert {kind.name: kind.value for kind in CommandKind} == {
        "OPEN_SESSION": 1,
        "KEEP_ALIVE": 2,
        "CLOSE_SESSION": 3,
        "SUBMIT_TASKS": 10,
        "CLAIM_TASKS": 11,
        "HEARTBEAT_TASKS": 12,
        "COMPLETE_TASKS": 13,
        "FAIL_TASKS": 14,
        "RELEASE_TASKS": 15,
        "CANCEL_TASK": 16,
        "RETRY_TASK": 17,
        "REDRIVE_QUEUE": 18,
        "PAUSE_QUEUE": 19,
        "SET_QUEUE": 20,
        "DELETE_QUEUE": 21,
        "MATCH_TASKS": 23,
        "PAUSE_TASK": 24,
        "SET_QUOTA": 22,
        "SET_DISK_QUOTA": 230,
        "SET_IDLE_QUEUE_RETENTION": 233,
        "RESUME_CLUSTER": 210,
        "SUPPLY_VALUES": 231,
        "ACQUIRE_LOCK": 30,
        "RELEASE_LOCK": 31,
        "REFRESH_LOCK": 32,
        "CANCEL_LOCK_WAIT": 33,
        "JOIN_LOCK": 340,
        "LEAVE_LOCK": 341,
        "SET_LOCK_VALUE": 342,
        "ENTER_LOCK": 344,
        "EXIT_LOCK": 345,
        "FENCED_TXN": 343,
        "KV_PUT": 50,
        "KV_DELETE": 51,
        "KV_TXN": 52,
        "KV_COMPACT": 53,
        "GRANT_LEASE": 320,
        "RENEW_LEASE": 321,
        "REVOKE_LEASE": 322,
        "RAISE_LEVEL": 70,
        "SET_LIMIT": 80,
        "DELETE_LIMIT": 81,
        "SET_KEY_BUDGET": 88,
        "SET_TASK_PRIORITY": 89,
        "PAUSE_LIMIT": 82,
        "SET_WORKER": 83,
        "DRAIN_WORKER": 84,
        "TAKE_LIMIT": 85,
        "RETURN_LIMIT": 86,
        "CHARGE": 87,
        "WRITE_JOURNAL": 100,
        "WAIT_TASK": 110,
        "SIGNAL_TASK": 111,
        "REQUEST_APPROVAL": 470,
        "WITHDRAW_APPROVAL": 471,
        "DECIDE_APPROVAL": 472,
        "PUT_USER": 120,
        "DELETE_USER": 121,
        "PUT_ROLE": 122,
        "DELETE_ROLE": 123,
        "CREATE_TOKEN": 124,
        "REVOKE_TOKEN": 125,
        "USE_JOIN_TOKEN": 126,
        "REVOKE_CERTIFICATE": 127,
        "BOOTSTRAP": 128,
        "RECORD_AUDIT": 129,
        "SET_NAMESPACE_QUOTA": 130,
        "PUT_DEFINITION": 160,
        "DELETE_DEFINITION": 161,
        "START_WORKFLOW": 162,
        "SIGNAL_WORKFLOW": 163,
        "DECIDE": 164,
        "CONTROL_WORKFLOW": 165,
        "CONTROL_NODE": 166,
        "UPGRADE_WORKFLOW": 167,
        "EVICT_RUNS": 232,
        "RECORD_BACKUP": 205,
        "ADVANCE_BACKUP_SCHEDULE": 206,
        "SWITCH_BACKUP_BRANCH": 207,
        "UPDATE_BACKUP_POLICY": 208,
        "CONFIRM_MOVE": 209,
        "CONFIGURE_HISTORY": 270,
        "SET_QUEUE_HISTORY": 271,
        "ERASE_RUNS": 272,
        "ERASE": 277,
        "SET_COST_LABEL": 650,
        "SUBTRACT_COSTS": 651,
        "PUT_SCHEDULE": 430,
        "PAUSE_SCHEDULE": 431,
        "RESUME_SCHEDULE": 432,
        "DELETE_SCHEDULE": 433,
        "TRIGGER_SCHEDULE": 434,
        "BACKFILL_SCHEDULE": 435,
        "FIRE_SCHEDULE": 436,
        "SET_DEPLOYMENT": 175,
        "MOVE_RUNS": 176,
        "RETIRE_RELEASE": 178,
        "DECLARE_TASK_TYPES": 177,
        "CLEAR_CACHE": 415,
        "BULK_TASKS": 280,
        "BULK_WORKFLOWS": 281,
        "PUT_TOPIC": 360,
        "SEND_MESSAGE": 385,
        "OPEN_MAILBOX": 386,
        "RECEIVE_MESSAGE": 387,
        "RETURN_MESSAGE": 388,
        "REPLY_TO_REQUEST": 389,
        "SET_GROUP_MEMBER": 390,
        "SET_MAILBOX_AGENT": 391,
        "DELETE_TOPIC": 361,
        "PUBLISH": 362,
        "SUBSCRIBE": 363,
        "UNSUBSCRIBE": 364,
        "FETCH_MESSAGES": 365,
        "ACKNOWLEDGE": 366,
        "REDRIVE_MESSAGES": 367,
        "WRITE_BOARD": 400,
        "WATCH_BOARD": 401,
        "WRITE_BLOB": 235,
        "DELETE_BLOB": 236,
        "LINK_BLOBS": 237,
        "REDRIVE_WORKFLOW": 170,
        "FORK_WORKFLOW": 171,
        "FORK_TASK": 172,
        "RESOLVE_TASK": 173,
        "RETRY_CHILD": 174,
        "SEAL_JOURNALS": 101,
    }


@pytest.mark.slow
@pytest.mark.parametrize(("kind", "message", "expected"), all_samples())
def test_every_field_arrives(kind: CommandKind, message: Message, expected: Command) -> None:
    data = bytes_of(message)
    command = decode(kind, data)
    assert command == expected
    assert type(command) is COMMAND_CLASS[kind]
    identity = None if kind in WITHOUT_HEADER else IDENTITY
    assert decode_request(kind, data) == (command, identity)


def test_samples_set_every_field() -> None:
    """Whoever adds a field to a request adds it to a sample."""
    known: set[FieldDescriptor] = set()
    given: set[FieldDescriptor] = set()
    for _, message, _ in all_samples():
        _gather(message, known, given)
    missing = {field.full_name for field in known - given}
    assert not missing


def test_every_field_of_a_request_changes_its_command() -> None:
    """A hand-written decoder must not overlook a field."""
    given, read = set(), set()
    for kind, message, command in all_samples():
        for field, _ in message.ListFields():
            without = type(message).FromString(bytes_of(message))
            without.ClearField(field.name)
            given.add((kind, field.name))
            if field.name == "header" or decode(kind, bytes_of(without)) != command:
                read.add((kind, field.name))
    assert given - read == NOT_IN_COMMANDS


def _gather(message: Message, known: set[FieldDescriptor], given: set[FieldDescriptor]) -> None:
    """Note the fields that a message may have, and those that are set, at any depth."""
    known.update(message.DESCRIPTOR.fields)
    for field, value in message.ListFields():
        given.add(field)
        if field.message_type is not None and not field.message_type.GetOptions().map_entry:
            for part in [value] if isinstance(value, Message) else value:
                _gather(part, known, given)


@pytest.mark.slow
@pytest.mark.parametrize("kind", CommandKind, ids=lambda kind: kind.name)
def test_an_empty_message_is_a_command_without_identity(kind: CommandKind) -> None:
    command, identity = decode_request(kind, b"")
    assert type(command) is COMMAND_CLASS[kind]
    assert identity is None


def test_defaults() -> None:
    assert decode(CommandKind.OPEN_SESSION, b"") == OpenSession(0, b"")
    assert decode(CommandKind.REDRIVE_QUEUE, b"") == RedriveQueue("", LIMITS.max_list_items)


@pytest.mark.parametrize(
    ("kind", "data", "message"),
    [
        (CommandKind.SUBMIT_TASKS, b"\xff", "not a valid SubmitRequest: "),
        (CommandKind.SUBMIT_TASKS, b"\x12\x05ab", "not a valid SubmitRequest: "),
        (CommandKind.PAUSE_QUEUE, b"\x12\x01\xff", "bad UTF-8"),
        (
            CommandKind.KV_TXN,
            etcd.TxnRequest(compare=[etcd.Compare(target=9)]).SerializeToString(),  # type: ignore[arg-type]
            "the transaction has an unknown comparison: 9 is not a valid CompareTarget",
        ),
        (
            CommandKind.KV_TXN,
            etcd.TxnRequest(compare=[etcd.Compare(result=4)]).SerializeToString(),  # type: ignore[arg-type]
            "the transaction has an unknown comparison: 4 is not a valid CompareResult",
        ),
        (
            CommandKind.KV_TXN,
            etcd.TxnRequest(
                success=[etcd.RequestOp(request_range=etcd.RangeRequest(sort_order=7))]  # type: ignore[arg-type]
            ).SerializeToString(),
            "etcdserver: invalid sort option",
        ),
    ],
)
def test_malformed(kind: CommandKind, data: bytes, message: str) -> None:
    with pytest.raises(DecodeError) as caught:
        decode(kind, data)
    assert message in str(caught.value)
    assert "\n" not in str(caught.value)


@pytest.mark.parametrize("kind", [0, 4, 29, 54, -1, 10**9])
def test_an_unknown_kind(kind: int) -> None:
    with pytest.raises(UnknownCommandError, match=f"unknown command kind {kind}"):
        decode(kind, b"")


def test_range_requests() -> None:
    assert range_of(RANGE) == RANGE_VALUE
    assert range_of(etcd.RangeRequest()) == KvRange(b"")
    with pytest.raises(DecodeError, match="invalid sort option"):
        range_of(etcd.RangeRequest(sort_target=5))  # type: ignore[arg-type]
