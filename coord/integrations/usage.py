"""Token usage, prices and rate-limit errors of model clients, translated for the cluster.

The adapters use this module, and so can a handler that calls `openai` or `anthropic` directly. It
imports neither client.
"""

from __future__ import annotations

import email.utils
import math
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from typing import Final, NamedTuple

from agentnode import AsyncTaskContext, Overloaded, TaskContext
from coord.client.durations import Duration
from coord.integrations.model_calls.prices import set_price
from coord.integrations.model_calls.recording import record, usage_in
from coord.integrations.model_calls.tokens import counts_of, field

__all__ = [
    "Budgets",
    "Tokens",
    "charge_usage",
    "check_budgets",
    "overloaded",
    "rate_limits",
    "set_price",
]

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


def charge_usage(
    ctx: AsyncTaskContext | TaskContext,
    budget: Budgets,
    usage: object,
    *,
    model: str = "",
    provider: str = "",
    latency_ms: Duration | None = None,
) -> None:
    """Record a model call with its price, and charge it to `budget` unless that is None. Call this
    in the step that made the call, so that a replay does not count it again.

    `usage` is the response of a client or framework, or only its usage, as an object or a
    dictionary. A usage does not name its model, so pass `model` with it. `provider` selects the
    price list; the default is the model's maker. `latency_ms` defaults to the time since the step
    began, or since its previous call.

    If `usage` is None or reports no tokens, the call is unpriced, nothing is charged, and the
    task's estimate stands. Charges are rounded up.
    """
    check_budgets(budget)
    record(ctx, usage, model, provider, latency_ms)
    if budget is None:
        return
    counts = counts_of(usage_in(usage))
    tokens = Tokens(counts["input_tokens"], counts["output_tokens"])
    if not tokens.total:
        return
    if isinstance(budget, str):
        ctx.charge(budget, tokens.total)
        return
    for name, price in budget.items():
        ctx.charge(name, math.ceil(price(tokens)))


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
    codes += [field(field(one, "details"), "error_code") for one in parts]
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
