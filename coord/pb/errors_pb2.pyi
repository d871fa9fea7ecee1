from google.protobuf import any_pb2 as _any_pb2
from google.protobuf import descriptor_pb2 as _descriptor_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf.internal import enum_type_wrapper as _enum_type_wrapper
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class Reason(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    REASON_UNSPECIFIED: _ClassVar[Reason]
    REASON_INVALID_ARGUMENT: _ClassVar[Reason]
    REASON_TOO_LARGE: _ClassVar[Reason]
    REASON_MESSAGE_TOO_LARGE: _ClassVar[Reason]
    REASON_DUPLICATE_KEY: _ClassVar[Reason]
    REASON_UNIMPLEMENTED: _ClassVar[Reason]
    REASON_LEVEL_TOO_LOW: _ClassVar[Reason]
    REASON_SESSION_NOT_FOUND: _ClassVar[Reason]
    REASON_SEQUENCE_FORGOTTEN: _ClassVar[Reason]
    REASON_SEQUENCE_REUSED: _ClassVar[Reason]
    REASON_TASK_NOT_FOUND: _ClassVar[Reason]
    REASON_TASK_NOT_CLAIMED: _ClassVar[Reason]
    REASON_TASK_FINISHED: _ClassVar[Reason]
    REASON_TASK_NOT_FINISHED: _ClassVar[Reason]
    REASON_TASK_CLEANED_UP: _ClassVar[Reason]
    REASON_TASK_NOT_RESOLVABLE: _ClassVar[Reason]
    REASON_STALE_FENCING_TOKEN: _ClassVar[Reason]
    REASON_IDEMPOTENCY_CONFLICT: _ClassVar[Reason]
    REASON_QUEUE_NOT_FOUND: _ClassVar[Reason]
    REASON_QUEUE_NOT_EMPTY: _ClassVar[Reason]
    REASON_QUEUE_BEING_DELETED: _ClassVar[Reason]
    REASON_TASK_TYPE_CONFLICT: _ClassVar[Reason]
    REASON_WORKFLOW_NOT_FOUND: _ClassVar[Reason]
    REASON_DEFINITION_NOT_FOUND: _ClassVar[Reason]
    REASON_NODE_NOT_FOUND: _ClassVar[Reason]
    REASON_WORKFLOW_ENDED: _ClassVar[Reason]
    REASON_NODE_NOT_OPEN: _ClassVar[Reason]
    REASON_APPROVAL_NOT_PENDING: _ClassVar[Reason]
    REASON_ALREADY_DECIDED: _ClassVar[Reason]
    REASON_LOCK_NOT_FOUND: _ClassVar[Reason]
    REASON_SCHEDULE_NOT_FOUND: _ClassVar[Reason]
    REASON_SCHEDULE_BUSY: _ClassVar[Reason]
    REASON_VERSION_NOT_FOUND: _ClassVar[Reason]
    REASON_LOCK_NOT_HELD: _ClassVar[Reason]
    REASON_BLOB_NOT_FOUND: _ClassVar[Reason]
    REASON_BLOB_CHANGED: _ClassVar[Reason]
    REASON_LARGE_VALUE: _ClassVar[Reason]
    REASON_TOPIC_NOT_FOUND: _ClassVar[Reason]
    REASON_SUBSCRIPTION_NOT_FOUND: _ClassVar[Reason]
    REASON_OFFSET_OUT_OF_RANGE: _ClassVar[Reason]
    REASON_OFFSET_MISMATCH: _ClassVar[Reason]
    REASON_MAILBOX_NOT_EMPTY: _ClassVar[Reason]
    REASON_TOPIC_FULL: _ClassVar[Reason]
    REASON_DELIVERY_LOST: _ClassVar[Reason]
    REASON_REQUEST_FAILED: _ClassVar[Reason]
    REASON_LIMIT_NOT_FOUND: _ClassVar[Reason]
    REASON_INFEASIBLE: _ClassVar[Reason]
    REASON_KEY_NOT_FOUND: _ClassVar[Reason]
    REASON_LEASE_NOT_FOUND: _ClassVar[Reason]
    REASON_LEASE_EXISTS: _ClassVar[Reason]
    REASON_REVISION_COMPACTED: _ClassVar[Reason]
    REASON_REVISION_IN_FUTURE: _ClassVar[Reason]
    REASON_LIMIT_EXCEEDED: _ClassVar[Reason]
    REASON_QUOTA_EXCEEDED: _ClassVar[Reason]
    REASON_BUSY: _ClassVar[Reason]
    REASON_DISK_FULL: _ClassVar[Reason]
    REASON_LOG_TOO_LARGE: _ClassVar[Reason]
    REASON_NO_LEADER: _ClassVar[Reason]
    REASON_NOT_LEADER: _ClassVar[Reason]
    REASON_SHUTTING_DOWN: _ClassVar[Reason]
    REASON_WRITES_BLOCKED: _ClassVar[Reason]
    REASON_TOO_STALE: _ClassVar[Reason]
    REASON_OUTCOME_UNKNOWN: _ClassVar[Reason]
    REASON_VALUE_LOST: _ClassVar[Reason]
    REASON_DEADLINE: _ClassVar[Reason]
    REASON_DEADLINE_TOO_SHORT: _ClassVar[Reason]
    REASON_INTERNAL: _ClassVar[Reason]
    REASON_TRANSFER_FAILED: _ClassVar[Reason]
    REASON_MEMBERS_BEHIND: _ClassVar[Reason]
    REASON_UNKNOWN_MEMBER: _ClassVar[Reason]
    REASON_MEMBER_EXISTS: _ClassVar[Reason]
    REASON_ADDRESS_IN_USE: _ClassVar[Reason]
    REASON_ALREADY_VOTER: _ClassVar[Reason]
    REASON_TOO_MANY_MEMBERS: _ClassVar[Reason]
    REASON_LAST_VOTER: _ClassVar[Reason]
    REASON_LEADER_LEAVES: _ClassVar[Reason]
    REASON_QUORUM_AT_RISK: _ClassVar[Reason]
    REASON_CHANGE_IN_PROGRESS: _ClassVar[Reason]
    REASON_LEADER_NOT_READY: _ClassVar[Reason]
    REASON_LEARNER_BEHIND: _ClassVar[Reason]
    REASON_UNAUTHENTICATED: _ClassVar[Reason]
    REASON_PERMISSION_DENIED: _ClassVar[Reason]
    REASON_USER_NOT_FOUND: _ClassVar[Reason]
    REASON_USER_EXISTS: _ClassVar[Reason]
    REASON_ROLE_NOT_FOUND: _ClassVar[Reason]
    REASON_ROLE_IN_USE: _ClassVar[Reason]
    REASON_TOKEN_NOT_FOUND: _ClassVar[Reason]
    REASON_LAST_ADMIN: _ClassVar[Reason]
    REASON_NAMESPACE_HAS_KEYS: _ClassVar[Reason]
    REASON_UNKNOWN_FORWARDER: _ClassVar[Reason]
    REASON_NO_AUTHORITY: _ClassVar[Reason]
    REASON_CHANGED_MEANWHILE: _ClassVar[Reason]
REASON_UNSPECIFIED: Reason
REASON_INVALID_ARGUMENT: Reason
REASON_TOO_LARGE: Reason
REASON_MESSAGE_TOO_LARGE: Reason
REASON_DUPLICATE_KEY: Reason
REASON_UNIMPLEMENTED: Reason
REASON_LEVEL_TOO_LOW: Reason
REASON_SESSION_NOT_FOUND: Reason
REASON_SEQUENCE_FORGOTTEN: Reason
REASON_SEQUENCE_REUSED: Reason
REASON_TASK_NOT_FOUND: Reason
REASON_TASK_NOT_CLAIMED: Reason
REASON_TASK_FINISHED: Reason
REASON_TASK_NOT_FINISHED: Reason
REASON_TASK_CLEANED_UP: Reason
REASON_TASK_NOT_RESOLVABLE: Reason
REASON_STALE_FENCING_TOKEN: Reason
REASON_IDEMPOTENCY_CONFLICT: Reason
REASON_QUEUE_NOT_FOUND: Reason
REASON_QUEUE_NOT_EMPTY: Reason
REASON_QUEUE_BEING_DELETED: Reason
REASON_TASK_TYPE_CONFLICT: Reason
REASON_WORKFLOW_NOT_FOUND: Reason
REASON_DEFINITION_NOT_FOUND: Reason
REASON_NODE_NOT_FOUND: Reason
REASON_WORKFLOW_ENDED: Reason
REASON_NODE_NOT_OPEN: Reason
REASON_APPROVAL_NOT_PENDING: Reason
REASON_ALREADY_DECIDED: Reason
REASON_LOCK_NOT_FOUND: Reason
REASON_SCHEDULE_NOT_FOUND: Reason
REASON_SCHEDULE_BUSY: Reason
REASON_VERSION_NOT_FOUND: Reason
REASON_LOCK_NOT_HELD: Reason
REASON_BLOB_NOT_FOUND: Reason
REASON_BLOB_CHANGED: Reason
REASON_LARGE_VALUE: Reason
REASON_TOPIC_NOT_FOUND: Reason
REASON_SUBSCRIPTION_NOT_FOUND: Reason
REASON_OFFSET_OUT_OF_RANGE: Reason
REASON_OFFSET_MISMATCH: Reason
REASON_MAILBOX_NOT_EMPTY: Reason
REASON_TOPIC_FULL: Reason
REASON_DELIVERY_LOST: Reason
REASON_REQUEST_FAILED: Reason
REASON_LIMIT_NOT_FOUND: Reason
REASON_INFEASIBLE: Reason
REASON_KEY_NOT_FOUND: Reason
REASON_LEASE_NOT_FOUND: Reason
REASON_LEASE_EXISTS: Reason
REASON_REVISION_COMPACTED: Reason
REASON_REVISION_IN_FUTURE: Reason
REASON_LIMIT_EXCEEDED: Reason
REASON_QUOTA_EXCEEDED: Reason
REASON_BUSY: Reason
REASON_DISK_FULL: Reason
REASON_LOG_TOO_LARGE: Reason
REASON_NO_LEADER: Reason
REASON_NOT_LEADER: Reason
REASON_SHUTTING_DOWN: Reason
REASON_WRITES_BLOCKED: Reason
REASON_TOO_STALE: Reason
REASON_OUTCOME_UNKNOWN: Reason
REASON_VALUE_LOST: Reason
REASON_DEADLINE: Reason
REASON_DEADLINE_TOO_SHORT: Reason
REASON_INTERNAL: Reason
REASON_TRANSFER_FAILED: Reason
REASON_MEMBERS_BEHIND: Reason
REASON_UNKNOWN_MEMBER: Reason
REASON_MEMBER_EXISTS: Reason
REASON_ADDRESS_IN_USE: Reason
REASON_ALREADY_VOTER: Reason
REASON_TOO_MANY_MEMBERS: Reason
REASON_LAST_VOTER: Reason
REASON_LEADER_LEAVES: Reason
REASON_QUORUM_AT_RISK: Reason
REASON_CHANGE_IN_PROGRESS: Reason
REASON_LEADER_NOT_READY: Reason
REASON_LEARNER_BEHIND: Reason
REASON_UNAUTHENTICATED: Reason
REASON_PERMISSION_DENIED: Reason
REASON_USER_NOT_FOUND: Reason
REASON_USER_EXISTS: Reason
REASON_ROLE_NOT_FOUND: Reason
REASON_ROLE_IN_USE: Reason
REASON_TOKEN_NOT_FOUND: Reason
REASON_LAST_ADMIN: Reason
REASON_NAMESPACE_HAS_KEYS: Reason
REASON_UNKNOWN_FORWARDER: Reason
REASON_NO_AUTHORITY: Reason
REASON_CHANGED_MEANWHILE: Reason
PROPERTIES_FIELD_NUMBER: _ClassVar[int]
properties: _descriptor.FieldDescriptor

class ErrorStatus(_message.Message):
    __slots__ = ("code", "message", "details")
    CODE_FIELD_NUMBER: _ClassVar[int]
    MESSAGE_FIELD_NUMBER: _ClassVar[int]
    DETAILS_FIELD_NUMBER: _ClassVar[int]
    code: int
    message: str
    details: _containers.RepeatedCompositeFieldContainer[_any_pb2.Any]
    def __init__(self, code: _Optional[int] = ..., message: _Optional[str] = ..., details: _Optional[_Iterable[_Union[_any_pb2.Any, _Mapping]]] = ...) -> None: ...

class ErrorInfo(_message.Message):
    __slots__ = ("reason", "domain", "metadata")
    class MetadataEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    REASON_FIELD_NUMBER: _ClassVar[int]
    DOMAIN_FIELD_NUMBER: _ClassVar[int]
    METADATA_FIELD_NUMBER: _ClassVar[int]
    reason: str
    domain: str
    metadata: _containers.ScalarMap[str, str]
    def __init__(self, reason: _Optional[str] = ..., domain: _Optional[str] = ..., metadata: _Optional[_Mapping[str, str]] = ...) -> None: ...

class ReasonProperties(_message.Message):
    __slots__ = ("code", "indefinite", "retryable")
    CODE_FIELD_NUMBER: _ClassVar[int]
    INDEFINITE_FIELD_NUMBER: _ClassVar[int]
    RETRYABLE_FIELD_NUMBER: _ClassVar[int]
    code: int
    indefinite: bool
    retryable: bool
    def __init__(self, code: _Optional[int] = ..., indefinite: _Optional[bool] = ..., retryable: _Optional[bool] = ...) -> None: ...
