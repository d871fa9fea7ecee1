"""What the errors of model clients mean for a request and for its task."""

from __future__ import annotations

import email.utils
import functools
import json
import math
import re
import time
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from typing import Any, Final

from agentnode import Overloaded, PermanentError, StepFailedError
from agentnode.base.model_errors import OVERLOAD_CODES as OVERLOAD_CODES  # noqa: PLC0414
from agentnode.base.model_errors import (
    causes_of,
    class_names,
    codes_in,
    codes_of,
    is_from,
    is_untrusted,
    status_of,
)
from agentnode.base.outage import mark_outage
from coord.integrations.model_calls.tokens import field

_CLIENTS: Final = ("openai.", "anthropic.")
_GOOGLE: Final = "google.genai."
FIRST_ERROR_STATUS: Final = 400
TOO_MANY_REQUESTS: Final = 429
_OVERLOAD_STATUSES: Final = (TOO_MANY_REQUESTS, 529)
_UNAVAILABLE: Final = 503
# After other server errors, such as 502 and 504, the model may have processed the request.
OUTAGE_STATUSES: Final = (*_OVERLOAD_STATUSES, _UNAVAILABLE)
# These come with HTTP 429 too, but last until the account is topped up or the month ends. Gemini
# has no code for them, and its ordinary rate limits also mention quotas and billing.
_NO_CREDIT: Final = re.compile(
    r"insufficient[ _](quota|balance|credit|funds)|spend(ing)?[ _](cap|limit)|credit balance"
    r"|credits (are|have been) (depleted|exhausted)|all available credits|budget_exceeded"
    r"|billing_(hard_limit_reached|not_active)|exceeded_current_quota_error",
    re.IGNORECASE,
)
_MAX_RETRY_AFTER_MS: Final = 86_400_000
_NO_MODEL_CALL: Final = "_coord_no_model_call"
# With HTTP 429, this means that the request alone exceeds the account's limit of tokens per minute.
TOO_LARGE: Final = "Request too large"
# The errors of httpx, httpx2 and botocore that occur before any of a request is sent.
_UNREACHABLE: Final = frozenset(
    {
        "ConnectError",
        "ConnectTimeout",
        "ConnectTimeoutError",
        "ConnectionRefusedError",
        "EndpointConnectionError",
        "PoolTimeout",
    }
)
_UNSENT: Final = _UNREACHABLE | {"LocalProtocolError", "ProxyError", "UnsupportedProtocol"}


def overloaded(error: BaseException) -> Overloaded | None:
    """Return the `Overloaded` for a rate-limit or overload error of the `openai` or `anthropic`
    client, with the provider's retry-after. The error may also be the cause of `error`. Return None
    for any other error, including exhausted credit and a request that is too large for the limit.
    """
    found = for_the_worker(error)
    return found if isinstance(found, Overloaded) else None


def for_the_worker(error: BaseException) -> Overloaded | PermanentError | None:
    """Return the error that tells the worker to wait out a rate limit, or not to wait."""
    if isinstance(error, Overloaded):
        return None
    for cause in causes_of(error):
        is_of_client = is_from(cause, *_CLIENTS) or "EventStreamError" in class_names(cause)
        if is_of_client and (found := _meaning_of(cause)) is not None:
            return None if cause is error and isinstance(error, PermanentError) else found
        if isinstance(cause, Overloaded):
            break
    return None


def futile(error: BaseException) -> PermanentError | None:
    """Return the error for a request that is too large for the rate limit, or else None."""
    found = for_the_worker(error)
    return found if isinstance(found, PermanentError) else None


def mark_for_the_worker(error: Exception) -> None:
    """Make a client's rate-limit error an `Overloaded` or a `PermanentError` as well, so that both
    the worker and the application's own `except` clauses recognize it."""
    if isinstance(error, Overloaded | PermanentError) or not is_from(error, *_CLIENTS, _GOOGLE):
        return
    if (found := _meaning_of(error)) is not None:
        kinds: Any = type(error), type(found)
        error.__class__ = _both(*kinds)
        vars(error).update(vars(found))


@functools.cache
def _both(own: type[Exception], other: type[Exception]) -> type[Exception]:
    return type(own.__name__, (own, other), {"__module__": own.__module__})


def mark_if_outage(error: BaseException) -> None:
    """Mark the error of a model call if it is an outage: see `agentnode.base.outage`."""
    if (delay_ms := outage_behind(error)) is not None:
        mark_outage(error, delay_ms)


def outage_behind(error: BaseException) -> int | None:
    """Return the delay that the provider asks for, or 0, if a request did nothing because the
    provider is unreachable, unavailable or overloaded. Return None for any other error."""
    if isinstance(error, BaseExceptionGroup):  # of fallback models, of which one is enough
        delays = [outage_behind(one) for one in error.exceptions]
        return min((one for one in delays if one is not None), default=None)
    causes = list(causes_of(error))
    for cause in reversed(causes):  # the client's own error has the headers
        if status := status_of(cause):
            body = vars(cause).get("body") or vars(cause).get("details")
            return _outage(status, body, str(cause), headers_of(cause))
    is_unreachable = any(not _UNREACHABLE.isdisjoint(class_names(one)) for one in causes)
    return 0 if is_unreachable and not is_untrusted(error) else None


def outage_in(response: Any) -> int | None:
    """Do the same as `outage_behind` for a response that has been read."""
    try:
        body = json.loads(response.content)
    except ValueError:
        body = None
    return _outage(response.status_code, body, response.text, response.headers)


def _outage(status: int, body: object, text: str, headers: Mapping[str, str]) -> int | None:
    if status not in OUTAGE_STATUSES or _is_too_large(text) or _is_spent(codes_in(body), text):
        return None
    return _retry_after_ms(headers) or _google_delay_ms(body) or 0


def has_no_credit(error: BaseException) -> bool:
    """Return whether a request was refused because the provider's account is spent."""
    return any(_is_spent(codes_of(one), one) for one in causes_of(error))


def is_fresh_client_error(error: BaseException) -> bool:
    """Return whether a client has raised this error for a request, and it is not being replayed."""
    causes = list(causes_of(error))
    is_replayed = any(isinstance(one, StepFailedError) for one in causes)
    return not is_replayed and any(is_from(one, *_CLIENTS, _GOOGLE) for one in causes)


def is_rejection(error: BaseException) -> bool:
    """Return whether a request got an error status, or no connection."""
    return any(
        status_of(one) >= FIRST_ERROR_STATUS or not _UNSENT.isdisjoint(class_names(one))
        for one in causes_of(error)
    )


def is_interruption(error: BaseException) -> bool:
    """Return whether a request was cancelled, timed out or lost its connection."""
    words = ("Cancelled", "Timeout", "Connection", "GeneratorExit")
    names = (name for one in causes_of(error) for name in class_names(one))
    return any(word in name for name in names for word in words)


@contextmanager
def no_model_call() -> Iterator[None]:
    """Enclose something that no provider bills, so that its error is not recorded as a call."""
    try:
        yield
    except BaseException as error:
        vars(error)[_NO_MODEL_CALL] = True
        raise


def is_of_no_model_call(error: BaseException) -> bool:
    """Return whether an error, or its cause, has left a `no_model_call` block."""
    return any(_NO_MODEL_CALL in vars(one) for one in causes_of(error))


def is_overload_event(error: object) -> bool:
    """Return whether the error in an event of a stream is a rate limit or an overload."""
    codes, message = codes_in(error), field(error, "message")
    is_transient = _UNAVAILABLE in codes or _is_transient(codes, field(error, "code"), message)
    return is_transient and not _is_too_large(message)


def headers_of(error: BaseException) -> Mapping[str, str]:
    """Return the headers of the response behind a client's error, or none if it has no response."""
    # The response of a replayed error has no headers, and raises ReplayError if asked for them.
    response = getattr(vars(error).get("response"), "__dict__", {})
    return response.get("headers") or vars(error).get("response_headers") or {}


def _meaning_of(error: BaseException) -> Overloaded | PermanentError | None:
    if not _is_transient(codes_of(error), status_of(error), error):
        return None
    if _is_too_large(error):
        return PermanentError(
            "the request alone exceeds the account's rate limit, so a retry cannot succeed. Shorten"
            f" it, lower its maximum output, or have the limit raised: {error}"
        )
    delay_ms = _retry_after_ms(headers_of(error)) or _google_delay_ms(vars(error).get("details"))
    return Overloaded(str(error), retry_after_ms=delay_ms)


def _is_too_large(message: object) -> bool:
    return TOO_LARGE in str(message)


def _is_spent(codes: list[object], message: object) -> bool:
    return _NO_CREDIT.search(f"{codes} {message}") is not None


def _is_transient(codes: list[object], status: object, message: object) -> bool:
    if _is_spent(codes, message):
        return False
    return status in _OVERLOAD_STATUSES or any(code in OVERLOAD_CODES for code in codes)


def _google_delay_ms(body: object) -> int | None:
    """Google asks for a delay in the body, in the form "34s"."""
    details = field(field(body, "error"), "details")
    for one in details if isinstance(details, list) else ():
        if (seconds := _number(str(field(one, "retryDelay")).removesuffix("s"))) > 0:
            return bounded_delay_ms(seconds * 1000)
    return None


def _retry_after_ms(headers: Mapping[str, str]) -> int | None:
    """Return the delay that a response asks for, or None to use the task's backoff."""
    after = headers.get("retry-after", "")
    in_ms = _number(headers.get("retry-after-ms", ""))
    for delay_ms in (in_ms, _number(after) * 1000, _until(after)):
        if delay_ms > 0:  # false for NaN
            return bounded_delay_ms(delay_ms)
    return None


def bounded_delay_ms(delay_ms: float) -> int:
    """Return a provider's delay as whole milliseconds, and at most a day."""
    return math.ceil(min(delay_ms, _MAX_RETRY_AFTER_MS))


def _number(text: str) -> float:
    try:
        return float(text)
    except ValueError:
        return math.nan


def _until(date: str) -> float:
    """Return the milliseconds until an HTTP date."""
    try:
        parts = email.utils.parsedate_tz(date)
        return math.nan if parts is None else (email.utils.mktime_tz(parts) - time.time()) * 1000
    except ValueError, OverflowError:
        return math.nan
