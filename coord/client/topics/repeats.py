"""Messages whose IDs were first sent before a deploy added optional fields to their classes."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import TypeVar

from coord.client.transport.errors import DefiniteError
from coord.client.values import data_of
from coord.common.pointers import MAX_INLINE_BYTES

_T = TypeVar("_T")


async def send_or_repeat(
    value: object, message_id: str | None, send: Callable[[bytes], Awaitable[_T]], data: bytes = b""
) -> _T:
    """Send a value, whose stored form is `data` if that is given. If its ID belongs to other
    content, send it in its earlier forms, one of which the cluster may know as a duplicate."""
    data = data or data_of(value)
    try:
        return await send(data)
    except DefiniteError as error:
        if not (message_id and _is_conflict(error)) or len(data) > MAX_INLINE_BYTES:
            raise
        from coord.client.serializer.earlier import earlier_forms  # it loads pydantic

        for earlier in earlier_forms(value, data):
            try:
                return await send(earlier)
            except DefiniteError as again:
                if not _is_conflict(again):
                    raise
        raise


def _is_conflict(error: DefiniteError) -> bool:
    return error.reason == "IDEMPOTENCY_CONFLICT"
