"""Reads the errors of model clients, without importing any of them."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterator, Mapping
from contextlib import suppress
from typing import Any, Final

from agentnode.base.model_apis import BEDROCK_PATH, model_call_in
from agentnode.errors import StepFailedError

# An error in the middle of a stream has no HTTP status of its own, only one of these codes.
OVERLOAD_CODES: Final = (
    "overloaded_error",
    "rate_limit_error",
    "rate_limit_exceeded",
    "server_is_overloaded",
    "serviceUnavailableException",
    "throttlingException",
)
_INCIDENT_CODES: Final = (*OVERLOAD_CODES, "api_error", "server_error", "internalServerException")
_INCIDENT_STATUSES: Final = (500, 502, 503, 504, *range(520, 530))
# A read timeout is missing, because a long answer would exceed it, and be billed, on every try.
_CONNECTION_ERRORS: Final = frozenset(
    {"NetworkError", "ConnectTimeout", "RemoteProtocolError", "ConnectionError"}
    | {"ConnectionClosedError"}
    | {"ClientOSError", "ConnectionTimeoutError", "ServerDisconnectedError"}  # of aiohttp
)
_PACKAGES: Final = ("openai.", "anthropic.", "google.genai.", "pydantic_ai.", "groq.", "mistralai.")
_BEDROCK_OPERATIONS: Final = ("Converse", "InvokeModel")
_OF_MODEL_CALL: Final = "_coord_is_of_model_call"
_MAX_CAUSES: Final = 16


def is_incident(error: BaseException) -> bool:
    """Return whether a model request has got a server error, or has lost its connection."""
    if isinstance(error, BaseExceptionGroup):
        return all(map(is_incident, error.exceptions))
    causes = list(causes_of(error))
    if not any(map(_is_of_model_call, causes)) or is_untrusted(error):
        return False
    for cause in reversed(causes):
        if any(one in _INCIDENT_CODES for one in codes_of(cause)) and status_of(cause) < 400:
            return True
        response = getattr(vars(cause).get("response"), "__dict__", {})  # of `raise_for_status`
        if status := status_of(cause) or response.get("status_code"):
            return status in _INCIDENT_STATUSES
        if not _CONNECTION_ERRORS.isdisjoint(class_names(cause)):
            return True
    return False


async def marking_errors(response: Awaitable[Any], is_model_call: Callable[[], bool]) -> Any:
    """Await a response of aiohttp, whose connection errors do not refer to their request."""
    try:
        return await response
    except Exception as error:
        if is_model_call():
            vars(error)[_OF_MODEL_CALL] = True
        raise


def _is_of_model_call(error: Any) -> bool:
    if is_from(error, "httpx.", "httpx2.") and not isinstance(error, StepFailedError):
        with suppress(RuntimeError, AttributeError):  # it has no request
            return model_call_in(error.request) is not None
    is_of_bedrock = str(vars(error).get("operation_name")).startswith(_BEDROCK_OPERATIONS)
    is_of_bedrock |= is_from(error, "botocore.") and BEDROCK_PATH.search(str(error)) is not None
    return is_of_bedrock or _OF_MODEL_CALL in vars(error) or is_from(error, *_PACKAGES)


def is_untrusted(error: BaseException) -> bool:
    """Return whether a connection has failed for its certificate, which waiting does not fix."""
    return any("CERTIFICATE_VERIFY_FAILED" in str(one) for one in causes_of(error))


def causes_of(error: BaseException) -> Iterator[BaseException]:
    """Yield an error and its causes."""
    cause: BaseException | None = error
    for _ in range(_MAX_CAUSES):
        if cause is None:
            return
        yield cause
        cause = cause.__cause__


def class_names(error: BaseException) -> list[str]:
    """Return the names of an error's class and its bases."""
    return [kind.__name__ for kind in type(error).__mro__]


def is_from(error: BaseException, *packages: str) -> bool:
    """Return whether one of these packages defines an error's class or a base of it."""
    return any(f"{kind.__module__}.".startswith(packages) for kind in type(error).__mro__)


def status_of(error: BaseException) -> int:
    """Return the HTTP status, or 0. google-genai calls it `code`, and botocore nests it."""
    state = vars(error)
    nested = _item(state.get("response"), "ResponseMetadata")
    own = state.get("status_code") or getattr(type(error), "status_code", None)
    found = (own, state.get("code"), _item(nested, "HTTPStatusCode"))
    return next((one for one in found if isinstance(one, int)), 0)


def codes_in(body: object) -> list[object]:
    """Return the error codes in the body of a response or an event."""
    parts = (body, body.get("error")) if isinstance(body, Mapping) else ()  # Anthropic nests it
    codes = [one.get(key) for one in parts if isinstance(one, Mapping) for key in ("code", "type")]
    return codes + [_item(_item(one, "details"), "error_code") for one in parts]


def codes_of(error: BaseException) -> list[object]:
    """Return the error codes that a client, or botocore, has received."""
    of_botocore = _item(_item(vars(error).get("response"), "Error"), "Code")
    return [*codes_in(vars(error).get("body")), of_botocore]


def _item(value: object, key: str) -> Any:
    return value.get(key) if isinstance(value, Mapping) else None
