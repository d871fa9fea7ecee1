"""Enforces the request field `accept_pointers`.

A pointer stands in for a value of more than 1 MiB. A gRPC or HTTP caller that has not set the field
would mistake it for the value, so its read fails with LARGE_VALUE instead."""

from __future__ import annotations

from dataclasses import replace
from typing import Any, Final

from google.protobuf.message import Message
from google.protobuf.message_factory import GetMessageClass

from coord.common.pointers import MARK, is_pointer
from coord.node.codec.row import PROTO_METHODS
from coord.node.rpc.call import Call, Method
from coord.node.runtime import errors

_COMPOSING: Final = "/coord.v1.Workflows/"  # the methods whose values can have pointers within them
_POINTER_FIELDS: Final = frozenset({"payload", "result", "outcome", "value"})


def guarded(method: Method) -> Method:
    """Return a method that refuses to respond with a pointer unless the request accepts them.
    Methods whose requests lack the field `accept_pointers` are returned unchanged."""
    declared = PROTO_METHODS.get(method.path)
    if declared is None or "accept_pointers" not in declared.input_type.fields_by_name:
        return method
    request: Any = GetMessageClass(declared.input_type)
    response: Any = GetMessageClass(declared.output_type)
    composes = method.path.startswith(_COMPOSING)

    async def handler(call: Call) -> bytes:
        raw = await method.handler(call)
        if call.parse(request).accept_pointers or MARK not in raw:
            return raw
        if composes or _has_pointer(response.FromString(raw)):
            raise errors.large_value()
        return raw

    return replace(method, handler=handler)


def _has_pointer(message: Message) -> bool:
    for field, value in message.ListFields():
        if field.message_type is None:
            if field.name in _POINTER_FIELDS and is_pointer(value):
                return True
        elif not field.message_type.GetOptions().map_entry and any(
            map(_has_pointer, [value] if isinstance(value, Message) else value)
        ):
            return True
    return False
