"""Reading from a stream that the client reopens when it ends."""

from __future__ import annotations

import asyncio
from typing import Any

import grpc
import grpc.aio

from coord.client.shielding import shielded
from coord.client.transport.errors import (
    CoordError,
    DeadlineError,
    DefiniteError,
    OutcomeUnknownError,
    from_rpc_error,
)


async def read_message(rpc: Any, timeout_s: float | None) -> bytes:
    """Return the next message of a stream. Raises CoordError, also at its end.

    After an error or a cancellation, the caller must cancel `rpc`, which ends the read. The read
    itself is not cancelled, because grpcio would leak its buffer."""
    try:
        async with asyncio.timeout(timeout_s):
            data = await shielded(_read(rpc))
    except TimeoutError:
        raise DeadlineError(
            "timed out waiting for a response", "DEADLINE_EXCEEDED", retryable=True
        ) from None
    except grpc.aio.AioRpcError as error:
        raise from_rpc_error(error) from None
    except asyncio.CancelledError:
        task = asyncio.current_task()
        if task is None or task.cancelling():
            raise
        raise stream_ended() from None  # the channel was closed under the stream
    if not isinstance(data, bytes):  # EOF
        raise stream_ended()
    return data


async def _read(rpc: Any) -> object:
    """A worker does not take a task for a handler's own if its coroutine is the client's."""
    return await rpc.read()


def is_final(error: CoordError) -> bool:
    """Return whether neither another node nor a later time would change this error."""
    return isinstance(error, DefiniteError) and not error.retryable


def stream_ended() -> CoordError:
    return OutcomeUnknownError("the stream has ended", "OUTCOME_UNKNOWN", retryable=True)
