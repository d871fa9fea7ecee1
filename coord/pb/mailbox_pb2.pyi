from coord.pb import common_pb2 as _common_pb2
from coord.pb import deployment_pb2 as _deployment_pb2
from coord.pb import journal_pb2 as _journal_pb2
from coord.pb import task_spec_pb2 as _task_spec_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class SendMessageRequest(_message.Message):
    __slots__ = ("header", "mailbox", "group", "topic", "value", "key", "message_id", "headers", "expected_offset", "reply_within_ms", "call", "receipt")
    class HeadersEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    HEADER_FIELD_NUMBER: _ClassVar[int]
    MAILBOX_FIELD_NUMBER: _ClassVar[int]
    GROUP_FIELD_NUMBER: _ClassVar[int]
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    VALUE_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    MESSAGE_ID_FIELD_NUMBER: _ClassVar[int]
    HEADERS_FIELD_NUMBER: _ClassVar[int]
    EXPECTED_OFFSET_FIELD_NUMBER: _ClassVar[int]
    REPLY_WITHIN_MS_FIELD_NUMBER: _ClassVar[int]
    CALL_FIELD_NUMBER: _ClassVar[int]
    RECEIPT_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.RequestHeader
    mailbox: str
    group: str
    topic: str
    value: bytes
    key: str
    message_id: str
    headers: _containers.ScalarMap[str, str]
    expected_offset: int
    reply_within_ms: int
    call: _journal_pb2.JournalCall
    receipt: _common_pb2.Receipt
    def __init__(self, header: _Optional[_Union[_common_pb2.RequestHeader, _Mapping]] = ..., mailbox: _Optional[str] = ..., group: _Optional[str] = ..., topic: _Optional[str] = ..., value: _Optional[bytes] = ..., key: _Optional[str] = ..., message_id: _Optional[str] = ..., headers: _Optional[_Mapping[str, str]] = ..., expected_offset: _Optional[int] = ..., reply_within_ms: _Optional[int] = ..., call: _Optional[_Union[_journal_pb2.JournalCall, _Mapping]] = ..., receipt: _Optional[_Union[_common_pb2.Receipt, _Mapping]] = ...) -> None: ...

class SendMessageResponse(_message.Message):
    __slots__ = ("header", "offset", "duplicate", "recipients", "request_id", "recorded")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    OFFSET_FIELD_NUMBER: _ClassVar[int]
    DUPLICATE_FIELD_NUMBER: _ClassVar[int]
    RECIPIENTS_FIELD_NUMBER: _ClassVar[int]
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    RECORDED_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.ResponseHeader
    offset: int
    duplicate: bool
    recipients: int
    request_id: int
    recorded: _journal_pb2.JournalEntry
    def __init__(self, header: _Optional[_Union[_common_pb2.ResponseHeader, _Mapping]] = ..., offset: _Optional[int] = ..., duplicate: _Optional[bool] = ..., recipients: _Optional[int] = ..., request_id: _Optional[int] = ..., recorded: _Optional[_Union[_journal_pb2.JournalEntry, _Mapping]] = ...) -> None: ...

class OpenMailboxRequest(_message.Message):
    __slots__ = ("header", "mailbox")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    MAILBOX_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.RequestHeader
    mailbox: str
    def __init__(self, header: _Optional[_Union[_common_pb2.RequestHeader, _Mapping]] = ..., mailbox: _Optional[str] = ...) -> None: ...

class OpenMailboxResponse(_message.Message):
    __slots__ = ("header",)
    HEADER_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.ResponseHeader
    def __init__(self, header: _Optional[_Union[_common_pb2.ResponseHeader, _Mapping]] = ...) -> None: ...

class ReceiveMessageRequest(_message.Message):
    __slots__ = ("header", "mailbox", "call")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    MAILBOX_FIELD_NUMBER: _ClassVar[int]
    CALL_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.RequestHeader
    mailbox: str
    call: _journal_pb2.JournalCall
    def __init__(self, header: _Optional[_Union[_common_pb2.RequestHeader, _Mapping]] = ..., mailbox: _Optional[str] = ..., call: _Optional[_Union[_journal_pb2.JournalCall, _Mapping]] = ...) -> None: ...

class ReceiveMessageResponse(_message.Message):
    __slots__ = ("header", "recorded")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    RECORDED_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.ResponseHeader
    recorded: _journal_pb2.JournalEntry
    def __init__(self, header: _Optional[_Union[_common_pb2.ResponseHeader, _Mapping]] = ..., recorded: _Optional[_Union[_journal_pb2.JournalEntry, _Mapping]] = ...) -> None: ...

class ReturnMessageRequest(_message.Message):
    __slots__ = ("header", "mailbox", "received_as", "call", "error")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    MAILBOX_FIELD_NUMBER: _ClassVar[int]
    RECEIVED_AS_FIELD_NUMBER: _ClassVar[int]
    CALL_FIELD_NUMBER: _ClassVar[int]
    ERROR_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.RequestHeader
    mailbox: str
    received_as: str
    call: _journal_pb2.JournalCall
    error: str
    def __init__(self, header: _Optional[_Union[_common_pb2.RequestHeader, _Mapping]] = ..., mailbox: _Optional[str] = ..., received_as: _Optional[str] = ..., call: _Optional[_Union[_journal_pb2.JournalCall, _Mapping]] = ..., error: _Optional[str] = ...) -> None: ...

class ReturnMessageResponse(_message.Message):
    __slots__ = ("header", "recorded")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    RECORDED_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.ResponseHeader
    recorded: _journal_pb2.JournalEntry
    def __init__(self, header: _Optional[_Union[_common_pb2.ResponseHeader, _Mapping]] = ..., recorded: _Optional[_Union[_journal_pb2.JournalEntry, _Mapping]] = ...) -> None: ...

class ReplyMessageRequest(_message.Message):
    __slots__ = ("header", "mailbox", "request_id", "value", "call")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    MAILBOX_FIELD_NUMBER: _ClassVar[int]
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    VALUE_FIELD_NUMBER: _ClassVar[int]
    CALL_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.RequestHeader
    mailbox: str
    request_id: int
    value: bytes
    call: _journal_pb2.JournalCall
    def __init__(self, header: _Optional[_Union[_common_pb2.RequestHeader, _Mapping]] = ..., mailbox: _Optional[str] = ..., request_id: _Optional[int] = ..., value: _Optional[bytes] = ..., call: _Optional[_Union[_journal_pb2.JournalCall, _Mapping]] = ...) -> None: ...

class ReplyMessageResponse(_message.Message):
    __slots__ = ("header", "delivered", "recorded")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    DELIVERED_FIELD_NUMBER: _ClassVar[int]
    RECORDED_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.ResponseHeader
    delivered: bool
    recorded: _journal_pb2.JournalEntry
    def __init__(self, header: _Optional[_Union[_common_pb2.ResponseHeader, _Mapping]] = ..., delivered: _Optional[bool] = ..., recorded: _Optional[_Union[_journal_pb2.JournalEntry, _Mapping]] = ...) -> None: ...

class GetReplyRequest(_message.Message):
    __slots__ = ("mailbox", "request_id", "wait_ms")
    MAILBOX_FIELD_NUMBER: _ClassVar[int]
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    WAIT_MS_FIELD_NUMBER: _ClassVar[int]
    mailbox: str
    request_id: int
    wait_ms: int
    def __init__(self, mailbox: _Optional[str] = ..., request_id: _Optional[int] = ..., wait_ms: _Optional[int] = ...) -> None: ...

class GetReplyResponse(_message.Message):
    __slots__ = ("header", "value")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    VALUE_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.ResponseHeader
    value: bytes
    def __init__(self, header: _Optional[_Union[_common_pb2.ResponseHeader, _Mapping]] = ..., value: _Optional[bytes] = ...) -> None: ...

class ListReadyMailboxesRequest(_message.Message):
    __slots__ = ("mailboxes",)
    MAILBOXES_FIELD_NUMBER: _ClassVar[int]
    mailboxes: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, mailboxes: _Optional[_Iterable[str]] = ...) -> None: ...

class ListReadyMailboxesResponse(_message.Message):
    __slots__ = ("header", "mailboxes")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    MAILBOXES_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.ResponseHeader
    mailboxes: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, header: _Optional[_Union[_common_pb2.ResponseHeader, _Mapping]] = ..., mailboxes: _Optional[_Iterable[str]] = ...) -> None: ...

class MailboxInfo(_message.Message):
    __slots__ = ("name", "unread", "oldest_ms", "waiting", "task_id", "dead_letters", "blocked", "paused_task_id", "saved_by_task_id")
    NAME_FIELD_NUMBER: _ClassVar[int]
    UNREAD_FIELD_NUMBER: _ClassVar[int]
    OLDEST_MS_FIELD_NUMBER: _ClassVar[int]
    WAITING_FIELD_NUMBER: _ClassVar[int]
    TASK_ID_FIELD_NUMBER: _ClassVar[int]
    DEAD_LETTERS_FIELD_NUMBER: _ClassVar[int]
    BLOCKED_FIELD_NUMBER: _ClassVar[int]
    PAUSED_TASK_ID_FIELD_NUMBER: _ClassVar[int]
    SAVED_BY_TASK_ID_FIELD_NUMBER: _ClassVar[int]
    name: str
    unread: int
    oldest_ms: int
    waiting: int
    task_id: str
    dead_letters: int
    blocked: str
    paused_task_id: str
    saved_by_task_id: str
    def __init__(self, name: _Optional[str] = ..., unread: _Optional[int] = ..., oldest_ms: _Optional[int] = ..., waiting: _Optional[int] = ..., task_id: _Optional[str] = ..., dead_letters: _Optional[int] = ..., blocked: _Optional[str] = ..., paused_task_id: _Optional[str] = ..., saved_by_task_id: _Optional[str] = ...) -> None: ...

class ListMailboxesRequest(_message.Message):
    __slots__ = ("prefix", "limit", "after_name", "held")
    PREFIX_FIELD_NUMBER: _ClassVar[int]
    LIMIT_FIELD_NUMBER: _ClassVar[int]
    AFTER_NAME_FIELD_NUMBER: _ClassVar[int]
    HELD_FIELD_NUMBER: _ClassVar[int]
    prefix: str
    limit: int
    after_name: str
    held: bool
    def __init__(self, prefix: _Optional[str] = ..., limit: _Optional[int] = ..., after_name: _Optional[str] = ..., held: _Optional[bool] = ...) -> None: ...

class ListMailboxesResponse(_message.Message):
    __slots__ = ("header", "mailboxes", "more")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    MAILBOXES_FIELD_NUMBER: _ClassVar[int]
    MORE_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.ResponseHeader
    mailboxes: _containers.RepeatedCompositeFieldContainer[MailboxInfo]
    more: bool
    def __init__(self, header: _Optional[_Union[_common_pb2.ResponseHeader, _Mapping]] = ..., mailboxes: _Optional[_Iterable[_Union[MailboxInfo, _Mapping]]] = ..., more: _Optional[bool] = ...) -> None: ...

class SetGroupMemberRequest(_message.Message):
    __slots__ = ("header", "group", "mailbox", "leave")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    GROUP_FIELD_NUMBER: _ClassVar[int]
    MAILBOX_FIELD_NUMBER: _ClassVar[int]
    LEAVE_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.RequestHeader
    group: str
    mailbox: str
    leave: bool
    def __init__(self, header: _Optional[_Union[_common_pb2.RequestHeader, _Mapping]] = ..., group: _Optional[str] = ..., mailbox: _Optional[str] = ..., leave: _Optional[bool] = ...) -> None: ...

class SetGroupMemberResponse(_message.Message):
    __slots__ = ("header", "changed")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    CHANGED_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.ResponseHeader
    changed: bool
    def __init__(self, header: _Optional[_Union[_common_pb2.ResponseHeader, _Mapping]] = ..., changed: _Optional[bool] = ...) -> None: ...

class ListGroupMembersRequest(_message.Message):
    __slots__ = ("group",)
    GROUP_FIELD_NUMBER: _ClassVar[int]
    group: str
    def __init__(self, group: _Optional[str] = ...) -> None: ...

class ListGroupMembersResponse(_message.Message):
    __slots__ = ("header", "mailboxes")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    MAILBOXES_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.ResponseHeader
    mailboxes: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, header: _Optional[_Union[_common_pb2.ResponseHeader, _Mapping]] = ..., mailboxes: _Optional[_Iterable[str]] = ...) -> None: ...

class SetMailboxAgentRequest(_message.Message):
    __slots__ = ("header", "name", "task", "version")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    TASK_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.RequestHeader
    name: str
    task: _task_spec_pb2.TaskSpec
    version: _deployment_pb2.AppVersion
    def __init__(self, header: _Optional[_Union[_common_pb2.RequestHeader, _Mapping]] = ..., name: _Optional[str] = ..., task: _Optional[_Union[_task_spec_pb2.TaskSpec, _Mapping]] = ..., version: _Optional[_Union[_deployment_pb2.AppVersion, _Mapping]] = ...) -> None: ...

class SetMailboxAgentResponse(_message.Message):
    __slots__ = ("header",)
    HEADER_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.ResponseHeader
    def __init__(self, header: _Optional[_Union[_common_pb2.ResponseHeader, _Mapping]] = ...) -> None: ...

class MailboxAgent(_message.Message):
    __slots__ = ("name", "queue", "type", "author", "blocked")
    NAME_FIELD_NUMBER: _ClassVar[int]
    QUEUE_FIELD_NUMBER: _ClassVar[int]
    TYPE_FIELD_NUMBER: _ClassVar[int]
    AUTHOR_FIELD_NUMBER: _ClassVar[int]
    BLOCKED_FIELD_NUMBER: _ClassVar[int]
    name: str
    queue: str
    type: str
    author: str
    blocked: str
    def __init__(self, name: _Optional[str] = ..., queue: _Optional[str] = ..., type: _Optional[str] = ..., author: _Optional[str] = ..., blocked: _Optional[str] = ...) -> None: ...

class ListMailboxAgentsRequest(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class ListMailboxAgentsResponse(_message.Message):
    __slots__ = ("header", "agents")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    AGENTS_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.ResponseHeader
    agents: _containers.RepeatedCompositeFieldContainer[MailboxAgent]
    def __init__(self, header: _Optional[_Union[_common_pb2.ResponseHeader, _Mapping]] = ..., agents: _Optional[_Iterable[_Union[MailboxAgent, _Mapping]]] = ...) -> None: ...
