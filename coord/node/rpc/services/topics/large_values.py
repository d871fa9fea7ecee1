"""The part of Blobs.Read that finds the large value of a message."""

from __future__ import annotations

from collections.abc import Iterable

from coord.common.pointers import parse
from coord.core.attachments.queries import BlobInfo
from coord.core.base.access import Span, only
from coord.core.base.refusal import Rejected
from coord.core.blobs.errors import blob_not_found
from coord.core.state import State
from coord.core.topics.queries import find_message
from coord.core.topics.state import topic_tables
from coord.node.rpc.call import Call
from coord.pb.blob_pb2 import ReadBlobRequest


def topic_read(state: State, namespace: str, call: Call) -> Iterable[Span]:
    """Return the topic of a request that a reader makes, if any."""
    request = call.parse(ReadBlobRequest)
    return (only(request.topic),) if request.topic and not request.fencing_token else ()


def topic_worked_on(state: State, namespace: str, call: Call) -> Iterable[Span]:
    """Return the topic of a request that the consumer of a delivery makes, if any."""
    request = call.parse(ReadBlobRequest)
    return (only(request.topic),) if request.topic and request.fencing_token else ()


def message_blob(state: State, namespace: str, request: ReadBlobRequest) -> Rejected | BlobInfo:
    """Return the blob of a message. Its name is a digest, so it cannot be mistaken for the value at
    the same offset of a recreated topic."""
    name, offset = (namespace, request.topic), request.offset
    token = request.fencing_token
    message = find_message(topic_tables(state), name, request.subscription, offset, token)
    if message is not None and message.content and isinstance(message.value, bytes):
        digest, size = parse(message.value)
        if digest == request.name:
            return BlobInfo(digest, size, message.content, message.wall_ms, "", "", "message")
    return blob_not_found(request.name, f"message {offset} of topic {request.topic!r}")
