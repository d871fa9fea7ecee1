from coord.pb import common_pb2 as _common_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf.internal import enum_type_wrapper as _enum_type_wrapper
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class AckKind(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    ACK_KIND_ACK: _ClassVar[AckKind]
    ACK_KIND_NACK: _ClassVar[AckKind]
    ACK_KIND_EXTEND: _ClassVar[AckKind]
    ACK_KIND_REJECT: _ClassVar[AckKind]
    ACK_KIND_RELEASE: _ClassVar[AckKind]
ACK_KIND_ACK: AckKind
ACK_KIND_NACK: AckKind
ACK_KIND_EXTEND: AckKind
ACK_KIND_REJECT: AckKind
ACK_KIND_RELEASE: AckKind

class TopicSettings(_message.Message):
    __slots__ = ("max_age_ms", "max_messages", "max_bytes", "reject_when_full", "drop_acknowledged", "dedupe_ms", "expire_after_ms")
    MAX_AGE_MS_FIELD_NUMBER: _ClassVar[int]
    MAX_MESSAGES_FIELD_NUMBER: _ClassVar[int]
    MAX_BYTES_FIELD_NUMBER: _ClassVar[int]
    REJECT_WHEN_FULL_FIELD_NUMBER: _ClassVar[int]
    DROP_ACKNOWLEDGED_FIELD_NUMBER: _ClassVar[int]
    DEDUPE_MS_FIELD_NUMBER: _ClassVar[int]
    EXPIRE_AFTER_MS_FIELD_NUMBER: _ClassVar[int]
    max_age_ms: int
    max_messages: int
    max_bytes: int
    reject_when_full: bool
    drop_acknowledged: bool
    dedupe_ms: int
    expire_after_ms: int
    def __init__(self, max_age_ms: _Optional[int] = ..., max_messages: _Optional[int] = ..., max_bytes: _Optional[int] = ..., reject_when_full: _Optional[bool] = ..., drop_acknowledged: _Optional[bool] = ..., dedupe_ms: _Optional[int] = ..., expire_after_ms: _Optional[int] = ...) -> None: ...

class SubscriptionSettings(_message.Message):
    __slots__ = ("ack_wait_ms", "max_deliveries", "backoff_ms", "max_backoff_ms", "max_pending", "ordered", "dead_letter_ms")
    ACK_WAIT_MS_FIELD_NUMBER: _ClassVar[int]
    MAX_DELIVERIES_FIELD_NUMBER: _ClassVar[int]
    BACKOFF_MS_FIELD_NUMBER: _ClassVar[int]
    MAX_BACKOFF_MS_FIELD_NUMBER: _ClassVar[int]
    MAX_PENDING_FIELD_NUMBER: _ClassVar[int]
    ORDERED_FIELD_NUMBER: _ClassVar[int]
    DEAD_LETTER_MS_FIELD_NUMBER: _ClassVar[int]
    ack_wait_ms: int
    max_deliveries: int
    backoff_ms: int
    max_backoff_ms: int
    max_pending: int
    ordered: bool
    dead_letter_ms: int
    def __init__(self, ack_wait_ms: _Optional[int] = ..., max_deliveries: _Optional[int] = ..., backoff_ms: _Optional[int] = ..., max_backoff_ms: _Optional[int] = ..., max_pending: _Optional[int] = ..., ordered: _Optional[bool] = ..., dead_letter_ms: _Optional[int] = ...) -> None: ...

class TopicInfo(_message.Message):
    __slots__ = ("name", "topic_id", "settings", "first_offset", "last_offset", "messages", "size_bytes", "created_unix_ms", "subscriptions", "subscription_count")
    NAME_FIELD_NUMBER: _ClassVar[int]
    TOPIC_ID_FIELD_NUMBER: _ClassVar[int]
    SETTINGS_FIELD_NUMBER: _ClassVar[int]
    FIRST_OFFSET_FIELD_NUMBER: _ClassVar[int]
    LAST_OFFSET_FIELD_NUMBER: _ClassVar[int]
    MESSAGES_FIELD_NUMBER: _ClassVar[int]
    SIZE_BYTES_FIELD_NUMBER: _ClassVar[int]
    CREATED_UNIX_MS_FIELD_NUMBER: _ClassVar[int]
    SUBSCRIPTIONS_FIELD_NUMBER: _ClassVar[int]
    SUBSCRIPTION_COUNT_FIELD_NUMBER: _ClassVar[int]
    name: str
    topic_id: int
    settings: TopicSettings
    first_offset: int
    last_offset: int
    messages: int
    size_bytes: int
    created_unix_ms: int
    subscriptions: _containers.RepeatedCompositeFieldContainer[SubscriptionInfo]
    subscription_count: int
    def __init__(self, name: _Optional[str] = ..., topic_id: _Optional[int] = ..., settings: _Optional[_Union[TopicSettings, _Mapping]] = ..., first_offset: _Optional[int] = ..., last_offset: _Optional[int] = ..., messages: _Optional[int] = ..., size_bytes: _Optional[int] = ..., created_unix_ms: _Optional[int] = ..., subscriptions: _Optional[_Iterable[_Union[SubscriptionInfo, _Mapping]]] = ..., subscription_count: _Optional[int] = ...) -> None: ...

class SubscriptionInfo(_message.Message):
    __slots__ = ("name", "settings", "lag", "lag_ms", "pending", "in_flight", "dead_letters", "position", "acknowledged", "redelivered", "missed")
    NAME_FIELD_NUMBER: _ClassVar[int]
    SETTINGS_FIELD_NUMBER: _ClassVar[int]
    LAG_FIELD_NUMBER: _ClassVar[int]
    LAG_MS_FIELD_NUMBER: _ClassVar[int]
    PENDING_FIELD_NUMBER: _ClassVar[int]
    IN_FLIGHT_FIELD_NUMBER: _ClassVar[int]
    DEAD_LETTERS_FIELD_NUMBER: _ClassVar[int]
    POSITION_FIELD_NUMBER: _ClassVar[int]
    ACKNOWLEDGED_FIELD_NUMBER: _ClassVar[int]
    REDELIVERED_FIELD_NUMBER: _ClassVar[int]
    MISSED_FIELD_NUMBER: _ClassVar[int]
    name: str
    settings: SubscriptionSettings
    lag: int
    lag_ms: int
    pending: int
    in_flight: int
    dead_letters: int
    position: int
    acknowledged: int
    redelivered: int
    missed: int
    def __init__(self, name: _Optional[str] = ..., settings: _Optional[_Union[SubscriptionSettings, _Mapping]] = ..., lag: _Optional[int] = ..., lag_ms: _Optional[int] = ..., pending: _Optional[int] = ..., in_flight: _Optional[int] = ..., dead_letters: _Optional[int] = ..., position: _Optional[int] = ..., acknowledged: _Optional[int] = ..., redelivered: _Optional[int] = ..., missed: _Optional[int] = ...) -> None: ...

class TopicMessage(_message.Message):
    __slots__ = ("offset", "value", "key", "message_id", "headers", "published_unix_ms", "size_bytes")
    class HeadersEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    OFFSET_FIELD_NUMBER: _ClassVar[int]
    VALUE_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    MESSAGE_ID_FIELD_NUMBER: _ClassVar[int]
    HEADERS_FIELD_NUMBER: _ClassVar[int]
    PUBLISHED_UNIX_MS_FIELD_NUMBER: _ClassVar[int]
    SIZE_BYTES_FIELD_NUMBER: _ClassVar[int]
    offset: int
    value: bytes
    key: str
    message_id: str
    headers: _containers.ScalarMap[str, str]
    published_unix_ms: int
    size_bytes: int
    def __init__(self, offset: _Optional[int] = ..., value: _Optional[bytes] = ..., key: _Optional[str] = ..., message_id: _Optional[str] = ..., headers: _Optional[_Mapping[str, str]] = ..., published_unix_ms: _Optional[int] = ..., size_bytes: _Optional[int] = ...) -> None: ...

class PutTopicRequest(_message.Message):
    __slots__ = ("header", "topic", "settings")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    SETTINGS_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.RequestHeader
    topic: str
    settings: TopicSettings
    def __init__(self, header: _Optional[_Union[_common_pb2.RequestHeader, _Mapping]] = ..., topic: _Optional[str] = ..., settings: _Optional[_Union[TopicSettings, _Mapping]] = ...) -> None: ...

class PutTopicResponse(_message.Message):
    __slots__ = ("header", "created")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    CREATED_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.ResponseHeader
    created: bool
    def __init__(self, header: _Optional[_Union[_common_pb2.ResponseHeader, _Mapping]] = ..., created: _Optional[bool] = ...) -> None: ...

class DeleteTopicRequest(_message.Message):
    __slots__ = ("header", "topic", "force", "expected")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    FORCE_FIELD_NUMBER: _ClassVar[int]
    EXPECTED_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.RequestHeader
    topic: str
    force: bool
    expected: int
    def __init__(self, header: _Optional[_Union[_common_pb2.RequestHeader, _Mapping]] = ..., topic: _Optional[str] = ..., force: _Optional[bool] = ..., expected: _Optional[int] = ...) -> None: ...

class DeleteTopicResponse(_message.Message):
    __slots__ = ("header", "deleted")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    DELETED_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.ResponseHeader
    deleted: bool
    def __init__(self, header: _Optional[_Union[_common_pb2.ResponseHeader, _Mapping]] = ..., deleted: _Optional[bool] = ...) -> None: ...

class GetTopicRequest(_message.Message):
    __slots__ = ("topic",)
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    topic: str
    def __init__(self, topic: _Optional[str] = ...) -> None: ...

class GetTopicResponse(_message.Message):
    __slots__ = ("header", "topic")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.ResponseHeader
    topic: TopicInfo
    def __init__(self, header: _Optional[_Union[_common_pb2.ResponseHeader, _Mapping]] = ..., topic: _Optional[_Union[TopicInfo, _Mapping]] = ...) -> None: ...

class ListTopicsRequest(_message.Message):
    __slots__ = ("prefix", "limit", "after_name")
    PREFIX_FIELD_NUMBER: _ClassVar[int]
    LIMIT_FIELD_NUMBER: _ClassVar[int]
    AFTER_NAME_FIELD_NUMBER: _ClassVar[int]
    prefix: str
    limit: int
    after_name: str
    def __init__(self, prefix: _Optional[str] = ..., limit: _Optional[int] = ..., after_name: _Optional[str] = ...) -> None: ...

class ListTopicsResponse(_message.Message):
    __slots__ = ("header", "topics", "more")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    TOPICS_FIELD_NUMBER: _ClassVar[int]
    MORE_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.ResponseHeader
    topics: _containers.RepeatedCompositeFieldContainer[TopicInfo]
    more: bool
    def __init__(self, header: _Optional[_Union[_common_pb2.ResponseHeader, _Mapping]] = ..., topics: _Optional[_Iterable[_Union[TopicInfo, _Mapping]]] = ..., more: _Optional[bool] = ...) -> None: ...

class NewMessage(_message.Message):
    __slots__ = ("topic", "value", "key", "message_id", "headers", "expected_offset", "must_exist")
    class HeadersEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    VALUE_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    MESSAGE_ID_FIELD_NUMBER: _ClassVar[int]
    HEADERS_FIELD_NUMBER: _ClassVar[int]
    EXPECTED_OFFSET_FIELD_NUMBER: _ClassVar[int]
    MUST_EXIST_FIELD_NUMBER: _ClassVar[int]
    topic: str
    value: bytes
    key: str
    message_id: str
    headers: _containers.ScalarMap[str, str]
    expected_offset: int
    must_exist: bool
    def __init__(self, topic: _Optional[str] = ..., value: _Optional[bytes] = ..., key: _Optional[str] = ..., message_id: _Optional[str] = ..., headers: _Optional[_Mapping[str, str]] = ..., expected_offset: _Optional[int] = ..., must_exist: _Optional[bool] = ...) -> None: ...

class PublishRequest(_message.Message):
    __slots__ = ("header", "messages")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    MESSAGES_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.RequestHeader
    messages: _containers.RepeatedCompositeFieldContainer[NewMessage]
    def __init__(self, header: _Optional[_Union[_common_pb2.RequestHeader, _Mapping]] = ..., messages: _Optional[_Iterable[_Union[NewMessage, _Mapping]]] = ...) -> None: ...

class PublishResponse(_message.Message):
    __slots__ = ("header", "offsets", "duplicates")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    OFFSETS_FIELD_NUMBER: _ClassVar[int]
    DUPLICATES_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.ResponseHeader
    offsets: _containers.RepeatedScalarFieldContainer[int]
    duplicates: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, header: _Optional[_Union[_common_pb2.ResponseHeader, _Mapping]] = ..., offsets: _Optional[_Iterable[int]] = ..., duplicates: _Optional[_Iterable[int]] = ...) -> None: ...

class ReadTopicRequest(_message.Message):
    __slots__ = ("topic", "offset", "from_end", "limit", "wait_ms", "topic_id", "omit_values", "accept_pointers")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    OFFSET_FIELD_NUMBER: _ClassVar[int]
    FROM_END_FIELD_NUMBER: _ClassVar[int]
    LIMIT_FIELD_NUMBER: _ClassVar[int]
    WAIT_MS_FIELD_NUMBER: _ClassVar[int]
    TOPIC_ID_FIELD_NUMBER: _ClassVar[int]
    OMIT_VALUES_FIELD_NUMBER: _ClassVar[int]
    ACCEPT_POINTERS_FIELD_NUMBER: _ClassVar[int]
    topic: str
    offset: int
    from_end: bool
    limit: int
    wait_ms: int
    topic_id: int
    omit_values: bool
    accept_pointers: bool
    def __init__(self, topic: _Optional[str] = ..., offset: _Optional[int] = ..., from_end: _Optional[bool] = ..., limit: _Optional[int] = ..., wait_ms: _Optional[int] = ..., topic_id: _Optional[int] = ..., omit_values: _Optional[bool] = ..., accept_pointers: _Optional[bool] = ...) -> None: ...

class ReadTopicResponse(_message.Message):
    __slots__ = ("header", "messages", "next_offset", "topic_id", "more")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    MESSAGES_FIELD_NUMBER: _ClassVar[int]
    NEXT_OFFSET_FIELD_NUMBER: _ClassVar[int]
    TOPIC_ID_FIELD_NUMBER: _ClassVar[int]
    MORE_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.ResponseHeader
    messages: _containers.RepeatedCompositeFieldContainer[TopicMessage]
    next_offset: int
    topic_id: int
    more: bool
    def __init__(self, header: _Optional[_Union[_common_pb2.ResponseHeader, _Mapping]] = ..., messages: _Optional[_Iterable[_Union[TopicMessage, _Mapping]]] = ..., next_offset: _Optional[int] = ..., topic_id: _Optional[int] = ..., more: _Optional[bool] = ...) -> None: ...

class SubscribeRequest(_message.Message):
    __slots__ = ("header", "topic", "subscription", "settings", "offset", "from_end")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    SUBSCRIPTION_FIELD_NUMBER: _ClassVar[int]
    SETTINGS_FIELD_NUMBER: _ClassVar[int]
    OFFSET_FIELD_NUMBER: _ClassVar[int]
    FROM_END_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.RequestHeader
    topic: str
    subscription: str
    settings: SubscriptionSettings
    offset: int
    from_end: bool
    def __init__(self, header: _Optional[_Union[_common_pb2.RequestHeader, _Mapping]] = ..., topic: _Optional[str] = ..., subscription: _Optional[str] = ..., settings: _Optional[_Union[SubscriptionSettings, _Mapping]] = ..., offset: _Optional[int] = ..., from_end: _Optional[bool] = ...) -> None: ...

class SubscribeResponse(_message.Message):
    __slots__ = ("header", "created")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    CREATED_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.ResponseHeader
    created: bool
    def __init__(self, header: _Optional[_Union[_common_pb2.ResponseHeader, _Mapping]] = ..., created: _Optional[bool] = ...) -> None: ...

class UnsubscribeRequest(_message.Message):
    __slots__ = ("header", "topic", "subscription", "expected")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    SUBSCRIPTION_FIELD_NUMBER: _ClassVar[int]
    EXPECTED_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.RequestHeader
    topic: str
    subscription: str
    expected: int
    def __init__(self, header: _Optional[_Union[_common_pb2.RequestHeader, _Mapping]] = ..., topic: _Optional[str] = ..., subscription: _Optional[str] = ..., expected: _Optional[int] = ...) -> None: ...

class UnsubscribeResponse(_message.Message):
    __slots__ = ("header", "deleted")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    DELETED_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.ResponseHeader
    deleted: bool
    def __init__(self, header: _Optional[_Union[_common_pb2.ResponseHeader, _Mapping]] = ..., deleted: _Optional[bool] = ...) -> None: ...

class Ack(_message.Message):
    __slots__ = ("offset", "token", "kind", "delay_ms", "error")
    OFFSET_FIELD_NUMBER: _ClassVar[int]
    TOKEN_FIELD_NUMBER: _ClassVar[int]
    KIND_FIELD_NUMBER: _ClassVar[int]
    DELAY_MS_FIELD_NUMBER: _ClassVar[int]
    ERROR_FIELD_NUMBER: _ClassVar[int]
    offset: int
    token: int
    kind: AckKind
    delay_ms: int
    error: str
    def __init__(self, offset: _Optional[int] = ..., token: _Optional[int] = ..., kind: _Optional[_Union[AckKind, str]] = ..., delay_ms: _Optional[int] = ..., error: _Optional[str] = ...) -> None: ...

class FetchRequest(_message.Message):
    __slots__ = ("header", "topic", "subscription", "max_messages", "wait_ms", "acks", "accept_pointers")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    SUBSCRIPTION_FIELD_NUMBER: _ClassVar[int]
    MAX_MESSAGES_FIELD_NUMBER: _ClassVar[int]
    WAIT_MS_FIELD_NUMBER: _ClassVar[int]
    ACKS_FIELD_NUMBER: _ClassVar[int]
    ACCEPT_POINTERS_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.RequestHeader
    topic: str
    subscription: str
    max_messages: int
    wait_ms: int
    acks: _containers.RepeatedCompositeFieldContainer[Ack]
    accept_pointers: bool
    def __init__(self, header: _Optional[_Union[_common_pb2.RequestHeader, _Mapping]] = ..., topic: _Optional[str] = ..., subscription: _Optional[str] = ..., max_messages: _Optional[int] = ..., wait_ms: _Optional[int] = ..., acks: _Optional[_Iterable[_Union[Ack, _Mapping]]] = ..., accept_pointers: _Optional[bool] = ...) -> None: ...

class Delivery(_message.Message):
    __slots__ = ("message", "attempt")
    MESSAGE_FIELD_NUMBER: _ClassVar[int]
    ATTEMPT_FIELD_NUMBER: _ClassVar[int]
    message: TopicMessage
    attempt: int
    def __init__(self, message: _Optional[_Union[TopicMessage, _Mapping]] = ..., attempt: _Optional[int] = ...) -> None: ...

class FetchResponse(_message.Message):
    __slots__ = ("header", "deliveries", "token", "ack_wait_ms", "more", "stale")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    DELIVERIES_FIELD_NUMBER: _ClassVar[int]
    TOKEN_FIELD_NUMBER: _ClassVar[int]
    ACK_WAIT_MS_FIELD_NUMBER: _ClassVar[int]
    MORE_FIELD_NUMBER: _ClassVar[int]
    STALE_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.ResponseHeader
    deliveries: _containers.RepeatedCompositeFieldContainer[Delivery]
    token: int
    ack_wait_ms: int
    more: bool
    stale: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, header: _Optional[_Union[_common_pb2.ResponseHeader, _Mapping]] = ..., deliveries: _Optional[_Iterable[_Union[Delivery, _Mapping]]] = ..., token: _Optional[int] = ..., ack_wait_ms: _Optional[int] = ..., more: _Optional[bool] = ..., stale: _Optional[_Iterable[int]] = ...) -> None: ...

class AcknowledgeRequest(_message.Message):
    __slots__ = ("header", "topic", "subscription", "acks")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    SUBSCRIPTION_FIELD_NUMBER: _ClassVar[int]
    ACKS_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.RequestHeader
    topic: str
    subscription: str
    acks: _containers.RepeatedCompositeFieldContainer[Ack]
    def __init__(self, header: _Optional[_Union[_common_pb2.RequestHeader, _Mapping]] = ..., topic: _Optional[str] = ..., subscription: _Optional[str] = ..., acks: _Optional[_Iterable[_Union[Ack, _Mapping]]] = ...) -> None: ...

class AcknowledgeResponse(_message.Message):
    __slots__ = ("header", "stale")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    STALE_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.ResponseHeader
    stale: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, header: _Optional[_Union[_common_pb2.ResponseHeader, _Mapping]] = ..., stale: _Optional[_Iterable[int]] = ...) -> None: ...

class DeadLetter(_message.Message):
    __slots__ = ("message", "attempts", "error")
    MESSAGE_FIELD_NUMBER: _ClassVar[int]
    ATTEMPTS_FIELD_NUMBER: _ClassVar[int]
    ERROR_FIELD_NUMBER: _ClassVar[int]
    message: TopicMessage
    attempts: int
    error: str
    def __init__(self, message: _Optional[_Union[TopicMessage, _Mapping]] = ..., attempts: _Optional[int] = ..., error: _Optional[str] = ...) -> None: ...

class ListDeadLettersRequest(_message.Message):
    __slots__ = ("topic", "subscription", "limit", "after_offset", "omit_values", "accept_pointers")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    SUBSCRIPTION_FIELD_NUMBER: _ClassVar[int]
    LIMIT_FIELD_NUMBER: _ClassVar[int]
    AFTER_OFFSET_FIELD_NUMBER: _ClassVar[int]
    OMIT_VALUES_FIELD_NUMBER: _ClassVar[int]
    ACCEPT_POINTERS_FIELD_NUMBER: _ClassVar[int]
    topic: str
    subscription: str
    limit: int
    after_offset: int
    omit_values: bool
    accept_pointers: bool
    def __init__(self, topic: _Optional[str] = ..., subscription: _Optional[str] = ..., limit: _Optional[int] = ..., after_offset: _Optional[int] = ..., omit_values: _Optional[bool] = ..., accept_pointers: _Optional[bool] = ...) -> None: ...

class ListDeadLettersResponse(_message.Message):
    __slots__ = ("header", "dead_letters", "more")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    DEAD_LETTERS_FIELD_NUMBER: _ClassVar[int]
    MORE_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.ResponseHeader
    dead_letters: _containers.RepeatedCompositeFieldContainer[DeadLetter]
    more: bool
    def __init__(self, header: _Optional[_Union[_common_pb2.ResponseHeader, _Mapping]] = ..., dead_letters: _Optional[_Iterable[_Union[DeadLetter, _Mapping]]] = ..., more: _Optional[bool] = ...) -> None: ...

class RedriveMessagesRequest(_message.Message):
    __slots__ = ("header", "topic", "subscription", "offsets", "after_offset", "discard", "repeat_effects", "expected")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    SUBSCRIPTION_FIELD_NUMBER: _ClassVar[int]
    OFFSETS_FIELD_NUMBER: _ClassVar[int]
    AFTER_OFFSET_FIELD_NUMBER: _ClassVar[int]
    DISCARD_FIELD_NUMBER: _ClassVar[int]
    REPEAT_EFFECTS_FIELD_NUMBER: _ClassVar[int]
    EXPECTED_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.RequestHeader
    topic: str
    subscription: str
    offsets: _containers.RepeatedScalarFieldContainer[int]
    after_offset: int
    discard: bool
    repeat_effects: bool
    expected: int
    def __init__(self, header: _Optional[_Union[_common_pb2.RequestHeader, _Mapping]] = ..., topic: _Optional[str] = ..., subscription: _Optional[str] = ..., offsets: _Optional[_Iterable[int]] = ..., after_offset: _Optional[int] = ..., discard: _Optional[bool] = ..., repeat_effects: _Optional[bool] = ..., expected: _Optional[int] = ...) -> None: ...

class RedriveMessagesResponse(_message.Message):
    __slots__ = ("header", "affected", "next_after_offset")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    AFFECTED_FIELD_NUMBER: _ClassVar[int]
    NEXT_AFTER_OFFSET_FIELD_NUMBER: _ClassVar[int]
    header: _common_pb2.ResponseHeader
    affected: int
    next_after_offset: int
    def __init__(self, header: _Optional[_Union[_common_pb2.ResponseHeader, _Mapping]] = ..., affected: _Optional[int] = ..., next_after_offset: _Optional[int] = ...) -> None: ...
