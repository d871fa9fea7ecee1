from coord.pb import common_pb2 as _common_pb2
from coord.pb import scheduling_pb2 as _scheduling_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf.internal import enum_type_wrapper as _enum_type_wrapper
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class JournalState(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    JOURNAL_STATE_UNSPECIFIED: _ClassVar[JournalState]
    JOURNAL_STATE_STEP: _ClassVar[JournalState]
    JOURNAL_STATE_EFFECT_BEGUN: _ClassVar[JournalState]
    JOURNAL_STATE_EFFECT_DONE: _ClassVar[JournalState]
    JOURNAL_STATE_EFFECT_NOT_DONE: _ClassVar[JournalState]
    JOURNAL_STATE_SIGNAL: _ClassVar[JournalState]
    JOURNAL_STATE_SIGNAL_TAKEN: _ClassVar[JournalState]
    JOURNAL_STATE_WAITED: _ClassVar[JournalState]
    JOURNAL_STATE_TIMED_OUT: _ClassVar[JournalState]
JOURNAL_STATE_UNSPECIFIED: JournalState
JOURNAL_STATE_STEP: JournalState
JOURNAL_STATE_EFFECT_BEGUN: JournalState
JOURNAL_STATE_EFFECT_DONE: JournalState
JOURNAL_STATE_EFFECT_NOT_DONE: JournalState
JOURNAL_STATE_SIGNAL: JournalState
JOURNAL_STATE_SIGNAL_TAKEN: JournalState
JOURNAL_STATE_WAITED: JournalState
JOURNAL_STATE_TIMED_OUT: JournalState

class JournalEntry(_message.Message):
    __slots__ = ("number", "state", "key", "outcome", "outcome_bytes", "fencing_token", "attempt", "worker", "written_unix_ms", "signal", "detail", "input", "input_bytes", "duration_ms", "marks")
    NUMBER_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    OUTCOME_FIELD_NUMBER: _ClassVar[int]
    OUTCOME_BYTES_FIELD_NUMBER: _ClassVar[int]
    FENCING_TOKEN_FIELD_NUMBER: _ClassVar[int]
    ATTEMPT_FIELD_NUMBER: _ClassVar[int]
    WORKER_FIELD_NUMBER: _ClassVar[int]
    WRITTEN_UNIX_MS_FIELD_NUMBER: _ClassVar[int]
    SIGNAL_FIELD_NUMBER: _ClassVar[int]
    DETAIL_FIELD_NUMBER: _ClassVar[int]
    INPUT_FIELD_NUMBER: _ClassVar[int]
    INPUT_BYTES_FIELD_NUMBER: _ClassVar[int]
    DURATION_MS_FIELD_NUMBER: _ClassVar[int]
    MARKS_FIELD_NUMBER: _ClassVar[int]
    number: int
    state: JournalState
    key: str
    outcome: bytes
    outcome_bytes: int
    fencing_token: int
    attempt: int
    worker: str
    written_unix_ms: int
    signal: str
    detail: str
    input: bytes
    input_bytes: int
    duration_ms: int
    marks: str
    def __init__(self, number: _Optional[int] = ..., state: _Optional[_Union[JournalState, str]] = ..., key: _Optional[str] = ..., outcome: _Optional[bytes] = ..., outcome_bytes: _Optional[int] = ..., fencing_token: _Optional[int] = ..., attempt: _Optional[int] = ..., worker: _Optional[str] = ..., written_unix_ms: _Optional[int] = ..., signal: _Optional[str] = ..., detail: _Optional[str] = ..., input: _Optional[bytes] = ..., input_bytes: _Optional[int] = ..., duration_ms: _Optional[int] = ..., marks: _Optional[str] = ...) -> None: ...

class JournalCall(_message.Message):
    __slots__ = ("task_id", "fencing_token", "key")
    TASK_ID_FIELD_NUMBER: _ClassVar[int]
    FENCING_TOKEN_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    task_id: str
    fencing_token: int
    key: str
    def __init__(self, task_id: _Optional[str] = ..., fencing_token: _Optional[int] = ..., key: _Optional[str] = ...) -> None: ...

class JournalItem(_message.Message):
    __slots__ = ("task_id", "fencing_token", "state", "key", "outcome", "repeatable", "charges", "input", "duration_ms", "marks")
    TASK_ID_FIELD_NUMBER: _ClassVar[int]
    FENCING_TOKEN_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    OUTCOME_FIELD_NUMBER: _ClassVar[int]
    REPEATABLE_FIELD_NUMBER: _ClassVar[int]
    CHARGES_FIELD_NUMBER: _ClassVar[int]
    INPUT_FIELD_NUMBER: _ClassVar[int]
    DURATION_MS_FIELD_NUMBER: _ClassVar[int]
    MARKS_FIELD_NUMBER: _ClassVar[int]
    task_id: str
    fencing_token: int
    state: JournalState
    key: str
    outcome: bytes
    repeatable: bool
    charges: _scheduling_pb2.Charges
    input: bytes
    duration_ms: int
    marks: str
    def __init__(self, task_id: _Optional[str] = ..., fencing_token: _Optional[int] = ..., state: _Optional[_Union[JournalState, str]] = ..., key: _Optional[str] = ..., outcome: _Optional[bytes] = ..., repeatable: _Optional[bool] = ..., charges: _Optional[_Union[_scheduling_pb2.Charges, _Mapping]] = ..., input: _Optional[bytes] = ..., duration_ms: _Optional[int] = ..., marks: _Optional[str] = ...) -> None: ...

class WriteJournalRequest(_message.Message):
    __slots__ = ("header", "items")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    ITEMS_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.RequestHeader
    items: _containers.RepeatedCompositeFieldContainer[JournalItem]
    def __init__(self, header: _Optional[_Union[_common_pb2.RequestHeader, _Mapping]] = ..., items: _Optional[_Iterable[_Union[JournalItem, _Mapping]]] = ...) -> None: ...

class JournalResult(_message.Message):
    __slots__ = ("error", "known", "paused")
    ERROR_FIELD_NUMBER: _ClassVar[int]
    KNOWN_FIELD_NUMBER: _ClassVar[int]
    PAUSED_FIELD_NUMBER: _ClassVar[int]
    error: _common_pb2.ItemError
    known: JournalEntry
    paused: bool
    def __init__(self, error: _Optional[_Union[_common_pb2.ItemError, _Mapping]] = ..., known: _Optional[_Union[JournalEntry, _Mapping]] = ..., paused: _Optional[bool] = ...) -> None: ...

class WriteJournalResponse(_message.Message):
    __slots__ = ("header", "results")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    RESULTS_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.ResponseHeader
    results: _containers.RepeatedCompositeFieldContainer[JournalResult]
    def __init__(self, header: _Optional[_Union[_common_pb2.ResponseHeader, _Mapping]] = ..., results: _Optional[_Iterable[_Union[JournalResult, _Mapping]]] = ...) -> None: ...

class ReadJournalRequest(_message.Message):
    __slots__ = ("task_id", "fencing_token", "after_number", "limit", "omit_outcomes", "accept_pointers", "keep_inputs", "check_fork")
    TASK_ID_FIELD_NUMBER: _ClassVar[int]
    FENCING_TOKEN_FIELD_NUMBER: _ClassVar[int]
    AFTER_NUMBER_FIELD_NUMBER: _ClassVar[int]
    LIMIT_FIELD_NUMBER: _ClassVar[int]
    OMIT_OUTCOMES_FIELD_NUMBER: _ClassVar[int]
    ACCEPT_POINTERS_FIELD_NUMBER: _ClassVar[int]
    KEEP_INPUTS_FIELD_NUMBER: _ClassVar[int]
    CHECK_FORK_FIELD_NUMBER: _ClassVar[int]
    task_id: str
    fencing_token: int
    after_number: int
    limit: int
    omit_outcomes: bool
    accept_pointers: bool
    keep_inputs: bool
    check_fork: bool
    def __init__(self, task_id: _Optional[str] = ..., fencing_token: _Optional[int] = ..., after_number: _Optional[int] = ..., limit: _Optional[int] = ..., omit_outcomes: _Optional[bool] = ..., accept_pointers: _Optional[bool] = ..., keep_inputs: _Optional[bool] = ..., check_fork: _Optional[bool] = ...) -> None: ...

class ReadJournalResponse(_message.Message):
    __slots__ = ("header", "entries", "more", "cannot_fork")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    ENTRIES_FIELD_NUMBER: _ClassVar[int]
    MORE_FIELD_NUMBER: _ClassVar[int]
    CANNOT_FORK_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.ResponseHeader
    entries: _containers.RepeatedCompositeFieldContainer[JournalEntry]
    more: bool
    cannot_fork: str
    def __init__(self, header: _Optional[_Union[_common_pb2.ResponseHeader, _Mapping]] = ..., entries: _Optional[_Iterable[_Union[JournalEntry, _Mapping]]] = ..., more: _Optional[bool] = ..., cannot_fork: _Optional[str] = ...) -> None: ...

class ForkTaskRequest(_message.Message):
    __slots__ = ("header", "task_id", "after", "payload", "idempotency_key", "trace")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    TASK_ID_FIELD_NUMBER: _ClassVar[int]
    AFTER_FIELD_NUMBER: _ClassVar[int]
    PAYLOAD_FIELD_NUMBER: _ClassVar[int]
    IDEMPOTENCY_KEY_FIELD_NUMBER: _ClassVar[int]
    TRACE_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.RequestHeader
    task_id: str
    after: int
    payload: bytes
    idempotency_key: str
    trace: _common_pb2.TraceContext
    def __init__(self, header: _Optional[_Union[_common_pb2.RequestHeader, _Mapping]] = ..., task_id: _Optional[str] = ..., after: _Optional[int] = ..., payload: _Optional[bytes] = ..., idempotency_key: _Optional[str] = ..., trace: _Optional[_Union[_common_pb2.TraceContext, _Mapping]] = ...) -> None: ...

class ForkTaskResponse(_message.Message):
    __slots__ = ("header", "task_id", "revision", "existed")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    TASK_ID_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    EXISTED_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.ResponseHeader
    task_id: str
    revision: int
    existed: bool
    def __init__(self, header: _Optional[_Union[_common_pb2.ResponseHeader, _Mapping]] = ..., task_id: _Optional[str] = ..., revision: _Optional[int] = ..., existed: _Optional[bool] = ...) -> None: ...

class ResolveTaskRequest(_message.Message):
    __slots__ = ("header", "task_id", "note", "rerun", "discard", "signals", "foreseen", "journal_length", "restart_token", "ended_revision")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    TASK_ID_FIELD_NUMBER: _ClassVar[int]
    NOTE_FIELD_NUMBER: _ClassVar[int]
    RERUN_FIELD_NUMBER: _ClassVar[int]
    DISCARD_FIELD_NUMBER: _ClassVar[int]
    SIGNALS_FIELD_NUMBER: _ClassVar[int]
    FORESEEN_FIELD_NUMBER: _ClassVar[int]
    JOURNAL_LENGTH_FIELD_NUMBER: _ClassVar[int]
    RESTART_TOKEN_FIELD_NUMBER: _ClassVar[int]
    ENDED_REVISION_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.RequestHeader
    task_id: str
    note: int
    rerun: bool
    discard: _containers.RepeatedScalarFieldContainer[int]
    signals: _containers.RepeatedScalarFieldContainer[str]
    foreseen: str
    journal_length: int
    restart_token: int
    ended_revision: int
    def __init__(self, header: _Optional[_Union[_common_pb2.RequestHeader, _Mapping]] = ..., task_id: _Optional[str] = ..., note: _Optional[int] = ..., rerun: _Optional[bool] = ..., discard: _Optional[_Iterable[int]] = ..., signals: _Optional[_Iterable[str]] = ..., foreseen: _Optional[str] = ..., journal_length: _Optional[int] = ..., restart_token: _Optional[int] = ..., ended_revision: _Optional[int] = ...) -> None: ...

class ResolveTaskResponse(_message.Message):
    __slots__ = ("header",)
    HEADER_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.ResponseHeader
    def __init__(self, header: _Optional[_Union[_common_pb2.ResponseHeader, _Mapping]] = ...) -> None: ...

class RetryChildRequest(_message.Message):
    __slots__ = ("header", "task_id", "fencing_token", "child_id", "handled", "cancelled")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    TASK_ID_FIELD_NUMBER: _ClassVar[int]
    FENCING_TOKEN_FIELD_NUMBER: _ClassVar[int]
    CHILD_ID_FIELD_NUMBER: _ClassVar[int]
    HANDLED_FIELD_NUMBER: _ClassVar[int]
    CANCELLED_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.RequestHeader
    task_id: str
    fencing_token: int
    child_id: str
    handled: bool
    cancelled: bool
    def __init__(self, header: _Optional[_Union[_common_pb2.RequestHeader, _Mapping]] = ..., task_id: _Optional[str] = ..., fencing_token: _Optional[int] = ..., child_id: _Optional[str] = ..., handled: _Optional[bool] = ..., cancelled: _Optional[bool] = ...) -> None: ...

class RetryChildResponse(_message.Message):
    __slots__ = ("header", "retried")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    RETRIED_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.ResponseHeader
    retried: bool
    def __init__(self, header: _Optional[_Union[_common_pb2.ResponseHeader, _Mapping]] = ..., retried: _Optional[bool] = ...) -> None: ...

class Handover(_message.Message):
    __slots__ = ("worker", "attempt", "reason", "ended_unix_ms", "journal_length", "journal", "open_effects", "wait_key", "wait_deadline_ms", "locks", "key_lost_at")
    WORKER_FIELD_NUMBER: _ClassVar[int]
    ATTEMPT_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    ENDED_UNIX_MS_FIELD_NUMBER: _ClassVar[int]
    JOURNAL_LENGTH_FIELD_NUMBER: _ClassVar[int]
    JOURNAL_FIELD_NUMBER: _ClassVar[int]
    OPEN_EFFECTS_FIELD_NUMBER: _ClassVar[int]
    WAIT_KEY_FIELD_NUMBER: _ClassVar[int]
    WAIT_DEADLINE_MS_FIELD_NUMBER: _ClassVar[int]
    LOCKS_FIELD_NUMBER: _ClassVar[int]
    KEY_LOST_AT_FIELD_NUMBER: _ClassVar[int]
    worker: str
    attempt: int
    reason: str
    ended_unix_ms: int
    journal_length: int
    journal: _containers.RepeatedCompositeFieldContainer[JournalEntry]
    open_effects: _containers.RepeatedCompositeFieldContainer[JournalEntry]
    wait_key: str
    wait_deadline_ms: int
    locks: _containers.RepeatedCompositeFieldContainer[LockBlock]
    key_lost_at: int
    def __init__(self, worker: _Optional[str] = ..., attempt: _Optional[int] = ..., reason: _Optional[str] = ..., ended_unix_ms: _Optional[int] = ..., journal_length: _Optional[int] = ..., journal: _Optional[_Iterable[_Union[JournalEntry, _Mapping]]] = ..., open_effects: _Optional[_Iterable[_Union[JournalEntry, _Mapping]]] = ..., wait_key: _Optional[str] = ..., wait_deadline_ms: _Optional[int] = ..., locks: _Optional[_Iterable[_Union[LockBlock, _Mapping]]] = ..., key_lost_at: _Optional[int] = ...) -> None: ...

class LockBlock(_message.Message):
    __slots__ = ("block", "fencing_token")
    BLOCK_FIELD_NUMBER: _ClassVar[int]
    FENCING_TOKEN_FIELD_NUMBER: _ClassVar[int]
    block: int
    fencing_token: int
    def __init__(self, block: _Optional[int] = ..., fencing_token: _Optional[int] = ...) -> None: ...

class SealJournalsRequest(_message.Message):
    __slots__ = ("header", "serials")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    SERIALS_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.RequestHeader
    serials: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, header: _Optional[_Union[_common_pb2.RequestHeader, _Mapping]] = ..., serials: _Optional[_Iterable[int]] = ...) -> None: ...
