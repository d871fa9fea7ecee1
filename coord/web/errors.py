"""Errors over HTTP: the reasons of gRPC, with a status code and a JSON body."""

from __future__ import annotations

import json
from collections.abc import Mapping
from typing import Any, Final

from starlette.responses import Response

from coord.client.transport.errors import (
    BusyError,
    CoordError,
    DefiniteError,
    InvalidArgumentError,
)
from coord.pb import errors_pb2

_PROPERTIES: Final[Any] = errors_pb2.properties
_UNKNOWN: Final = 2
_STATUS_OF_CODE: Final = {
    1: 503,  # CANCELLED
    3: 400,  # INVALID_ARGUMENT
    4: 504,  # DEADLINE_EXCEEDED
    5: 404,  # NOT_FOUND
    6: 409,  # ALREADY_EXISTS
    7: 403,  # PERMISSION_DENIED
    8: 429,  # RESOURCE_EXHAUSTED
    9: 409,  # FAILED_PRECONDITION
    10: 409,  # ABORTED
    11: 400,  # OUT_OF_RANGE
    12: 501,  # UNIMPLEMENTED
    14: 503,  # UNAVAILABLE
    16: 401,  # UNAUTHENTICATED
}
_STATUS_OF_REASON: Final = {"MESSAGE_TOO_LARGE": 413, "TOO_LARGE": 413}
# The client's own reasons, and the names of codes, which it uses if a node gave no reason.
_CODES: Final[dict[str, int]] = {
    "CANCELLED": 1,
    "DEADLINE_EXCEEDED": 4,
    "NOT_FOUND": 5,
    "ALREADY_EXISTS": 6,
    "RESOURCE_EXHAUSTED": 8,
    "FAILED_PRECONDITION": 9,
    "LOCK_NOT_ACQUIRED": 9,
    "TASK_FAILED": 9,
    "WORKFLOW_FAILED": 9,
    "ABORTED": 10,
    "OUT_OF_RANGE": 11,
    "CLIENT_CLOSED": 14,
    "MIXED_CLUSTERS": 14,
    "UNAVAILABLE": 14,
    "UNREACHABLE": 14,
    **{
        value.name.removeprefix("REASON_"): value.GetOptions().Extensions[_PROPERTIES].code
        for value in errors_pb2.Reason.DESCRIPTOR.values[1:]
    },
}


class HttpError(DefiniteError):
    """A refusal for which HTTP has a more precise status code than its reason implies."""

    def __init__(
        self, status: int, reason: str, message: str, headers: Mapping[str, str] | None = None
    ) -> None:
        super().__init__(message, reason)
        self.status = status
        self.headers = dict(headers or {})


def invalid(message: str, field: str = "") -> InvalidArgumentError:
    """Return the error for a request that is not valid."""
    return InvalidArgumentError(message, "INVALID_ARGUMENT", {"field": field} if field else None)


def busy(cause: str) -> BusyError:
    """Return the error for a request for which this process has no capacity now."""
    return BusyError(f"{cause}; try again later", "BUSY", {"retry_after_ms": "1000"}, True)


def grpc_code(error: CoordError) -> int:
    """Return the gRPC status code that belongs to an error's reason."""
    return _CODES.get(error.reason, 9 if isinstance(error, DefiniteError) else _UNKNOWN)


def http_status(error: CoordError) -> int:
    """Return the HTTP status code for an error."""
    if isinstance(error, HttpError):
        return error.status
    return _STATUS_OF_REASON.get(error.reason) or status_of_code(grpc_code(error))


def status_of_code(code: int) -> int:
    """Return the HTTP status code for a gRPC status code."""
    return _STATUS_OF_CODE.get(code, 500)


def error_json(error: CoordError) -> str:
    """Return the JSON document that describes an error."""
    facts = {
        "reason": error.reason,
        "message": error.message,
        "definite": error.definite,
        "retryable": error.retryable,
        "metadata": {key: value for key, value in error.metadata.items() if key != "definite"},
    }
    return json.dumps({"error": facts}, separators=(",", ":"))


def error_headers(error: CoordError) -> dict[str, str]:
    """Return the headers that belong to an error's status code."""
    headers = dict(error.headers) if isinstance(error, HttpError) else {}
    if http_status(error) == 401:
        headers["WWW-Authenticate"] = "Bearer"
    if error.retryable:
        headers["Retry-After"] = str(max(1, -(-error.retry_after_ms // 1_000)))
    return headers


def error_response(error: CoordError) -> Response:
    """Return the response for an error."""
    body = error_json(error) + "\n"
    return Response(body, http_status(error), error_headers(error), "application/json")
