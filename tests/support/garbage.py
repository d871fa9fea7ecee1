"""What somebody outside can send: messages of the right types whose fields hold anything, and bytes
that are no message at all. Every method of every service can be had by name."""

from __future__ import annotations

import math
from random import Random
from typing import Any

import grpc.aio
from google.protobuf.descriptor import FieldDescriptor
from google.protobuf.message import Message
from google.protobuf.message_factory import GetMessageClass

from coord.node.rpc.streams import backup, calls, output, work
from coord.pb import (
    activity_pb2,
    auth_pb2,
    backup_pb2,
    blob_pb2,
    board_pb2,
    bulk_pb2,
    cluster_pb2,
    deployment_pb2,
    erasure_pb2,
    etcd_rpc_pb2,
    fence_pb2,
    history_pb2,
    journal_pb2,
    key_history_pb2,
    lock_pb2,
    mailbox_pb2,
    output_pb2,
    schedule_pb2,
    scheduling_pb2,
    session_pb2,
    stream_pb2,
    task_pb2,
    task_type_pb2,
    topic_pb2,
    wait_pb2,
    work_pb2,
    workflow_pb2,
)

_FILES = (
    *(activity_pb2, key_history_pb2),
    backup_pb2,
    history_pb2,
    task_type_pb2,
    *(auth_pb2, cluster_pb2, deployment_pb2, etcd_rpc_pb2, journal_pb2, lock_pb2, output_pb2),
    blob_pb2,
    topic_pb2,
    board_pb2,
    mailbox_pb2,
    bulk_pb2,
    erasure_pb2,
    fence_pb2,
    schedule_pb2,
    *(scheduling_pb2, session_pb2, stream_pb2, task_pb2, wait_pb2, work_pb2, workflow_pb2),
)
F = FieldDescriptor
_INTEGERS = {
    F.CPPTYPE_INT32: (-(1 << 31), (1 << 31) - 1),
    F.CPPTYPE_INT64: (-(1 << 63), (1 << 63) - 1),
    F.CPPTYPE_UINT32: (0, (1 << 32) - 1),
    F.CPPTYPE_UINT64: (0, (1 << 64) - 1),
    F.CPPTYPE_ENUM: (-(1 << 31), (1 << 31) - 1),
}
_CHARACTERS = "at019/:.-*%{ \0\n\x7f\xe9\u0663\u202e\U0001f600"


def methods() -> dict[str, type[Message]]:
    """The request message of every method, by its path; of streams, what the client sends."""
    found = {}
    for file in _FILES:
        for service in file.DESCRIPTOR.services_by_name.values():
            for method in service.methods:
                kind = GetMessageClass(method.input_type)
                found[f"/{service.full_name}/{method.name}"] = kind
    return found


STREAMS = (backup.PATH, calls.PATH, work.PATH, output.PATH)
UNARY_METHODS = {path: kind for path, kind in methods().items() if path not in STREAMS}


def garbage(rng: Random, kind: type[Message]) -> bytes:
    """A request for a method: anything that its message can hold, a part of that, or any bytes."""
    if rng.random() < 0.2:
        return rng.randbytes(rng.randint(0, 64))
    message = kind()
    _fill(rng, message, 3)
    whole = message.SerializeToString(deterministic=True)
    return whole[: rng.randint(0, 40)] if rng.random() < 0.2 else whole


async def code_of(call: Any) -> grpc.StatusCode:
    try:
        await call
    except grpc.aio.AioRpcError as error:
        return error.code()
    return grpc.StatusCode.OK


def _fill(rng: Random, message: Any, depth: int) -> None:
    """Set any of the fields to anything."""
    message.SetInParent()
    share = rng.choice((0.1, 0.5, 0.9))
    for field in message.DESCRIPTOR.fields:
        if rng.random() > share or (field.message_type and not depth):
            continue
        if field.is_repeated:
            for _ in range(rng.randint(1, 3)):
                _add(rng, getattr(message, field.name), field, depth - 1)
        elif field.message_type:
            _fill(rng, getattr(message, field.name), depth - 1)
        else:
            setattr(message, field.name, _scalar(rng, field))


def _add(rng: Random, container: Any, field: FieldDescriptor, depth: int) -> None:
    """Add an item to a list or a map."""
    if not field.message_type:
        container.append(_scalar(rng, field))
    elif not field.message_type.GetOptions().map_entry:
        _fill(rng, container.add(), depth)
    else:
        key, value = field.message_type.fields
        if value.message_type:
            _fill(rng, container[_scalar(rng, key)], depth)
        else:
            container[_scalar(rng, key)] = _scalar(rng, value)


def _scalar(rng: Random, field: FieldDescriptor) -> Any:
    if field.cpp_type == F.CPPTYPE_BOOL:
        return rng.random() < 0.5
    if field.type == F.TYPE_STRING:
        text = "".join(rng.choices(_CHARACTERS, k=rng.randint(1, 12)))
        return rng.choice(("", "q", "t1", "l", "w", text, text))
    if field.type == F.TYPE_BYTES:
        return rng.randbytes(rng.randint(0, 12))
    if field.cpp_type == F.CPPTYPE_DOUBLE:
        return rng.choice((0.0, 0.5, -1e308, math.inf, math.nan))
    low, high = _INTEGERS[field.cpp_type]
    return rng.choice((0, 1, 2, 3, low, high, rng.randint(low, high) >> rng.randrange(64)))
