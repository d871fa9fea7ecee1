"""Token usage and rate-limit errors of model clients, translated for the cluster.

The adapters use this module, and so can a handler that calls `openai` or `anthropic` directly. It
imports neither client.
"""

from __future__ import annotations

import email.utils
import math
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from typing import Any, Final, NamedTuple

from agentnode import AsyncTaskContext, Overloaded, TaskContext

__all__ = ["Budgets", "Tokens", "charge_usage", "check_budgets", "overloaded", "rate_limits"]

_CLIENTS: Final = ("openai", "anthropic")
_OVERLOAD_STATUSES: Final = (429, 529)
# An error in the middle of a stream has no HTTP status of its own, only one of these codes.
OVERLOAD_CODES: Final = (
    "overloaded_error",
    "rate_limit_error",
    "rate_limit_exceeded",
    "server_is_overloaded",
)
# These come with HTTP 429 too, but last until the account is topped up or the month ends.
_NO_CREDIT: Final = ("insufficient_quota", "enforced_spend_limit_reached")
_MAX_RETRY_AFTER_MS: Final = 86_400_000
_MAX_CAUSES: Final = 16
# Anthropic counts cached input separately; the others include it.
_CACHED_INPUT: Final = ("cache_creation_input_tokens", "cache_read_input_tokens")


class Tokens(NamedTuple):
    """The tokens of one model call. `input` includes cached tokens."""

    input: int
    output: int

    @property
    def total(self) -> int:
        """The sum of input and output tokens."""
        return self.input + self.output


Budgets = str | Mapping[str, Callable[[Tokens], float]] | None
"""What a model call is charged to: nothing, one budget that counts tokens, or several budgets, each
with a function that converts `Tokens` to its own unit."""


def check_budgets(budget: Budgets) -> Budgets:
    """Return `budget` if it is valid, and raise TypeError otherwise."""
    if isinstance(budget, Mapping):
        is_valid = all(isinstance(name, str) and callable(price) for name, price in budget.items())
    else:
        is_valid = budget is None or (isinstance(budget, str) and budget != "")
    if not is_valid:
        raise TypeError(
            'budget must be the name of a limit, such as "tokens", or map names to prices, such as'
            f' {{"dollars": lambda tokens: 3 * tokens.input + 15 * tokens.output}}, not {budget!r}'
        )
    return budget


def charge_usage(ctx: AsyncTaskContext | TaskContext, budget: Budgets, usage: object) -> None:
    """Charge the usage that a model call reported. Call this in the step that made the call, so
    that a replay does not charge it again.

    `usage` is the usage object of a client or framework, or its dictionary form. If it is None or
    reports no tokens, nothing is charged, and the task's estimate stands. Prices are rounded up.
    """
    check_budgets(budget)
    if budget is None or usage is None:
        return
    tokens = _tokens_of(usage)
    if not tokens.total:
        return
    if isinstance(budget, str):
        ctx.charge(budget, tokens.total)
        return
    for name, price in budget.items():
        ctx.charge(name, math.ceil(price(tokens)))


def _tokens_of(usage: object) -> Tokens:
    def count(*names: str) -> int:
        return sum(int(_field(usage, name) or 0) for name in names)

    # A gateway may add Anthropic's cache fields to `prompt_tokens`, which already includes them.
    read = count("prompt_tokens") or count("input_tokens", *_CACHED_INPUT)
    written = count("output_tokens") or count("completion_tokens")
    # Some providers report reasoning tokens only in the total. They are billed as output.
    written = max(written, count("total_tokens") - read)
    # Anthropic bills every iteration, but leaves some, such as compaction, out of the top level.
    iterations = _field(usage, "iterations")
    parts = [_tokens_of(one) for one in iterations] if isinstance(iterations, list) else []
    return Tokens(
        max(read, sum(one.input for one in parts)), max(written, sum(one.output for one in parts))
    )


def _field(value: object, name: str) -> Any:
    return value.get(name) if isinstance(value, Mapping) else getattr(value, name, None)


def overloaded(error: BaseException) -> Overloaded | None:
    """Return the `Overloaded` for a rate-limit or overload error of the `openai` or `anthropic`
    client, with the provider's retry-after. The error may also be the cause of `error`. Return None
    for any other error, including exhausted credit."""
    cause: BaseException | None = error
    for _ in range(_MAX_CAUSES):
        if cause is None or isinstance(cause, Overloaded):
            break
        if _is_overload(cause):
            return Overloaded(str(cause), retry_after_ms=_retry_after_ms(headers_of(cause)))
        cause = cause.__cause__
    return None


@contextmanager
def rate_limits() -> Iterator[None]:
    """Raise `Overloaded` in place of any rate-limit error that leaves the block. The task then
    frees its worker, and is retried after the provider's retry-after without using up an attempt.
    """
    try:
        yield
    except Exception as error:
        if (translated := overloaded(error)) is None:
            raise
        raise translated from error


def headers_of(error: BaseException) -> Mapping[str, str]:
    """Return the headers of the response behind a client's error, or none if it has no response."""
    # The response of a replayed error has no headers, and raises ReplayError if asked for them.
    response = getattr(vars(error).get("response"), "__dict__", {})
    return response.get("headers") or vars(error).get("response_headers") or {}


def _is_overload(error: BaseException) -> bool:
    if not any(kind.__module__.partition(".")[0] in _CLIENTS for kind in type(error).__mro__):
        return False
    body = getattr(error, "body", None)
    parts = (body, body.get("error")) if isinstance(body, Mapping) else ()  # Anthropic nests it
    codes = [one.get(key) for one in parts if isinstance(one, Mapping) for key in ("code", "type")]
    codes += [_field(_field(one, "details"), "error_code") for one in parts]
    if any(code in _NO_CREDIT for code in codes):
        return False
    has_code = any(code in OVERLOAD_CODES for code in codes)
    return has_code or getattr(error, "status_code", None) in _OVERLOAD_STATUSES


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
    except (ValueError, OverflowError):
        return math.nan
