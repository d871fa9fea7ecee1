from coord.pb import common_pb2 as _common_pb2
from coord.pb import journal_pb2 as _journal_pb2
from coord.pb import output_pb2 as _output_pb2
from coord.pb import session_pb2 as _session_pb2
from coord.pb import stream_pb2 as _stream_pb2
from coord.pb import task_pb2 as _task_pb2
from coord.pb import task_spec_pb2 as _task_spec_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class WorkerMessage(_message.Message):
    __slots__ = ("hello", "clock_ms", "free_slots", "claim_sequences", "stop", "heartbeat", "complete", "fail", "release", "emit", "keep_alive", "load")
    HELLO_FIELD_NUMBER: _ClassVar[int]
    CLOCK_MS_FIELD_NUMBER: _ClassVar[int]
    FREE_SLOTS_FIELD_NUMBER: _ClassVar[int]
    CLAIM_SEQUENCES_FIELD_NUMBER: _ClassVar[int]
    STOP_FIELD_NUMBER: _ClassVar[int]
    HEARTBEAT_FIELD_NUMBER: _ClassVar[int]
    COMPLETE_FIELD_NUMBER: _ClassVar[int]
    FAIL_FIELD_NUMBER: _ClassVar[int]
    RELEASE_FIELD_NUMBER: _ClassVar[int]
    EMIT_FIELD_NUMBER: _ClassVar[int]
    KEEP_ALIVE_FIELD_NUMBER: _ClassVar[int]
    LOAD_FIELD_NUMBER: _ClassVar[int]
    hello: WorkerHello
    clock_ms: int
    free_slots: int
    claim_sequences: _containers.RepeatedScalarFieldContainer[int]
    stop: bool
    heartbeat: _task_pb2.HeartbeatRequest
    complete: _task_pb2.CompleteRequest
    fail: _task_pb2.FailRequest
    release: _task_pb2.ReleaseRequest
    emit: _output_pb2.EmitRequest
    keep_alive: bool
    load: _session_pb2.WorkerLoad
    def __init__(self, hello: _Optional[_Union[WorkerHello, _Mapping]] = ..., clock_ms: _Optional[int] = ..., free_slots: _Optional[int] = ..., claim_sequences: _Optional[_Iterable[int]] = ..., stop: _Optional[bool] = ..., heartbeat: _Optional[_Union[_task_pb2.HeartbeatRequest, _Mapping]] = ..., complete: _Optional[_Union[_task_pb2.CompleteRequest, _Mapping]] = ..., fail: _Optional[_Union[_task_pb2.FailRequest, _Mapping]] = ..., release: _Optional[_Union[_task_pb2.ReleaseRequest, _Mapping]] = ..., emit: _Optional[_Union[_output_pb2.EmitRequest, _Mapping]] = ..., keep_alive: _Optional[bool] = ..., load: _Optional[_Union[_session_pb2.WorkerLoad, _Mapping]] = ...) -> None: ...

class WorkerHello(_message.Message):
    __slots__ = ("session_id", "queues", "lease_ttl_ms", "worker", "held", "journal_format", "journal_dialect")
    SESSION_ID_FIELD_NUMBER: _ClassVar[int]
    QUEUES_FIELD_NUMBER: _ClassVar[int]
    LEASE_TTL_MS_FIELD_NUMBER: _ClassVar[int]
    WORKER_FIELD_NUMBER: _ClassVar[int]
    HELD_FIELD_NUMBER: _ClassVar[int]
    JOURNAL_FORMAT_FIELD_NUMBER: _ClassVar[int]
    JOURNAL_DIALECT_FIELD_NUMBER: _ClassVar[int]
    session_id: int
    queues: _containers.RepeatedScalarFieldContainer[str]
    lease_ttl_ms: int
    worker: str
    held: _containers.RepeatedCompositeFieldContainer[HeldLease]
    journal_format: int
    journal_dialect: str
    def __init__(self, session_id: _Optional[int] = ..., queues: _Optional[_Iterable[str]] = ..., lease_ttl_ms: _Optional[int] = ..., worker: _Optional[str] = ..., held: _Optional[_Iterable[_Union[HeldLease, _Mapping]]] = ..., journal_format: _Optional[int] = ..., journal_dialect: _Optional[str] = ...) -> None: ...

class HeldLease(_message.Message):
    __slots__ = ("task_id", "fencing_token")
    TASK_ID_FIELD_NUMBER: _ClassVar[int]
    FENCING_TOKEN_FIELD_NUMBER: _ClassVar[int]
    task_id: str
    fencing_token: int
    def __init__(self, task_id: _Optional[str] = ..., fencing_token: _Optional[int] = ...) -> None: ...

class ServerMessage(_message.Message):
    __slots__ = ("answers", "assignments", "lost", "unused", "stopped", "closing", "leader_address", "welcome", "term", "ending", "alive_clock_ms", "sessions", "on_hold", "pauses", "wakeups")
    ANSWERS_FIELD_NUMBER: _ClassVar[int]
    ASSIGNMENTS_FIELD_NUMBER: _ClassVar[int]
    LOST_FIELD_NUMBER: _ClassVar[int]
    UNUSED_FIELD_NUMBER: _ClassVar[int]
    STOPPED_FIELD_NUMBER: _ClassVar[int]
    CLOSING_FIELD_NUMBER: _ClassVar[int]
    LEADER_ADDRESS_FIELD_NUMBER: _ClassVar[int]
    WELCOME_FIELD_NUMBER: _ClassVar[int]
    TERM_FIELD_NUMBER: _ClassVar[int]
    ENDING_FIELD_NUMBER: _ClassVar[int]
    ALIVE_CLOCK_MS_FIELD_NUMBER: _ClassVar[int]
    SESSIONS_FIELD_NUMBER: _ClassVar[int]
    ON_HOLD_FIELD_NUMBER: _ClassVar[int]
    PAUSES_FIELD_NUMBER: _ClassVar[int]
    WAKEUPS_FIELD_NUMBER: _ClassVar[int]
    answers: _containers.RepeatedCompositeFieldContainer[WorkAnswer]
    assignments: _containers.RepeatedCompositeFieldContainer[Assignment]
    lost: _containers.RepeatedCompositeFieldContainer[LeaseLost]
    unused: _containers.RepeatedScalarFieldContainer[int]
    stopped: bool
    closing: bool
    leader_address: str
    welcome: bool
    term: int
    ending: _containers.RepeatedCompositeFieldContainer[LeaseEnding]
    alive_clock_ms: int
    sessions: int
    on_hold: bool
    pauses: _containers.RepeatedCompositeFieldContainer[LeasePause]
    wakeups: _containers.RepeatedCompositeFieldContainer[LeaseWakeup]
    def __init__(self, answers: _Optional[_Iterable[_Union[WorkAnswer, _Mapping]]] = ..., assignments: _Optional[_Iterable[_Union[Assignment, _Mapping]]] = ..., lost: _Optional[_Iterable[_Union[LeaseLost, _Mapping]]] = ..., unused: _Optional[_Iterable[int]] = ..., stopped: _Optional[bool] = ..., closing: _Optional[bool] = ..., leader_address: _Optional[str] = ..., welcome: _Optional[bool] = ..., term: _Optional[int] = ..., ending: _Optional[_Iterable[_Union[LeaseEnding, _Mapping]]] = ..., alive_clock_ms: _Optional[int] = ..., sessions: _Optional[int] = ..., on_hold: _Optional[bool] = ..., pauses: _Optional[_Iterable[_Union[LeasePause, _Mapping]]] = ..., wakeups: _Optional[_Iterable[_Union[LeaseWakeup, _Mapping]]] = ...) -> None: ...

class WorkAnswer(_message.Message):
    __slots__ = ("sequence", "results", "failure")
    SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    RESULTS_FIELD_NUMBER: _ClassVar[int]
    FAILURE_FIELD_NUMBER: _ClassVar[int]
    sequence: int
    results: WorkResults
    failure: _stream_pb2.CallFailure
    def __init__(self, sequence: _Optional[int] = ..., results: _Optional[_Union[WorkResults, _Mapping]] = ..., failure: _Optional[_Union[_stream_pb2.CallFailure, _Mapping]] = ...) -> None: ...

class WorkResults(_message.Message):
    __slots__ = ("header", "results")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    RESULTS_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.ResponseHeader
    results: _containers.RepeatedCompositeFieldContainer[_task_pb2.ItemResult]
    def __init__(self, header: _Optional[_Union[_common_pb2.ResponseHeader, _Mapping]] = ..., results: _Optional[_Iterable[_Union[_task_pb2.ItemResult, _Mapping]]] = ...) -> None: ...

class Assignment(_message.Message):
    __slots__ = ("sequence", "claimed", "since_clock_ms")
    SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    CLAIMED_FIELD_NUMBER: _ClassVar[int]
    SINCE_CLOCK_MS_FIELD_NUMBER: _ClassVar[int]
    sequence: int
    claimed: _task_pb2.ClaimResponse
    since_clock_ms: int
    def __init__(self, sequence: _Optional[int] = ..., claimed: _Optional[_Union[_task_pb2.ClaimResponse, _Mapping]] = ..., since_clock_ms: _Optional[int] = ...) -> None: ...

class LeaseLost(_message.Message):
    __slots__ = ("task_id", "fencing_token", "state", "reason", "cause")
    TASK_ID_FIELD_NUMBER: _ClassVar[int]
    FENCING_TOKEN_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    CAUSE_FIELD_NUMBER: _ClassVar[int]
    task_id: str
    fencing_token: int
    state: _task_pb2.TaskState
    reason: str
    cause: str
    def __init__(self, task_id: _Optional[str] = ..., fencing_token: _Optional[int] = ..., state: _Optional[_Union[_task_pb2.TaskState, str]] = ..., reason: _Optional[str] = ..., cause: _Optional[str] = ...) -> None: ...

class LeaseEnding(_message.Message):
    __slots__ = ("task_id", "fencing_token", "grace_ms", "reason")
    TASK_ID_FIELD_NUMBER: _ClassVar[int]
    FENCING_TOKEN_FIELD_NUMBER: _ClassVar[int]
    GRACE_MS_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    task_id: str
    fencing_token: int
    grace_ms: int
    reason: str
    def __init__(self, task_id: _Optional[str] = ..., fencing_token: _Optional[int] = ..., grace_ms: _Optional[int] = ..., reason: _Optional[str] = ...) -> None: ...

class LeaseWakeup(_message.Message):
    __slots__ = ("task_id", "fencing_token", "must_suspend", "signal")
    TASK_ID_FIELD_NUMBER: _ClassVar[int]
    FENCING_TOKEN_FIELD_NUMBER: _ClassVar[int]
    MUST_SUSPEND_FIELD_NUMBER: _ClassVar[int]
    SIGNAL_FIELD_NUMBER: _ClassVar[int]
    task_id: str
    fencing_token: int
    must_suspend: bool
    signal: _journal_pb2.JournalEntry
    def __init__(self, task_id: _Optional[str] = ..., fencing_token: _Optional[int] = ..., must_suspend: _Optional[bool] = ..., signal: _Optional[_Union[_journal_pb2.JournalEntry, _Mapping]] = ...) -> None: ...

class LeasePause(_message.Message):
    __slots__ = ("task_id", "fencing_token", "paused")
    TASK_ID_FIELD_NUMBER: _ClassVar[int]
    FENCING_TOKEN_FIELD_NUMBER: _ClassVar[int]
    PAUSED_FIELD_NUMBER: _ClassVar[int]
    task_id: str
    fencing_token: int
    paused: bool
    def __init__(self, task_id: _Optional[str] = ..., fencing_token: _Optional[int] = ..., paused: _Optional[bool] = ...) -> None: ...
