"""Keeps pointers to large values from clients that would mistake them for the values."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

from google.protobuf.message_factory import GetMessageClass

from coord.codec.row import PROTO_METHODS
from coord.pointers import MARK
from coord.rpc.call import Call, Method
from coord.runtime import errors


def guarded(method: Method) -> Method:
    """Return a method that refuses to respond with a pointer unless the request accepts them.
    Methods whose requests lack the field `accept_pointers` are returned unchanged."""
    declared = PROTO_METHODS.get(method.path)
    if declared is None or "accept_pointers" not in declared.input_type.fields_by_name:
        return method
    request: Any = GetMessageClass(declared.input_type)

    async def handler(call: Call) -> bytes:
        response = await method.handler(call)
        if not call.parse(request).accept_pointers and MARK in response:
            raise errors.large_value()
        return response

    return replace(method, handler=handler)
