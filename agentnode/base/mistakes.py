"""Errors and hints for common mistakes in handlers. A retry would only repeat these errors."""

from __future__ import annotations

import inspect
from typing import Any, Final

from agentnode.errors import PermanentError

_TOO_MANY_REQUESTS: Final = 429
_MAX_CAUSES: Final = 8
_NO_CREDIT: Final = ("insufficient_quota", "enforced_spend_limit_reached")
"""Codes that come with HTTP 429 too, but last until the account is topped up or the month ends."""


class NotAFunctionError(PermanentError, TypeError):
    """A durable call received the result of a function instead of the function."""


class NotInWorkflowError(PermanentError, RuntimeError):
    """A workflow node was created outside a workflow function."""


def not_a_function(method: str, given: object, options: str = "") -> TypeError:
    """Return the error for `ctx.step(f(x))` and similar calls. It is not permanent for None, which
    may come from a lookup such as `tools.get(name)` that succeeds in the next attempt."""
    name, what = "f", f"a value of type {type(given).__name__}"
    if inspect.iscoroutine(given):
        name, what = given.__name__.replace("__call__", name), "a coroutine"
        given.close()  # or Python also warns that it was never awaited
    return (TypeError if given is None else NotAFunctionError)(
        f"ctx.{method} takes a function and its arguments, but got {what}: write"
        f" ctx.{method}({name}, ...{options}) instead of ctx.{method}({name}(...))"
    )


def missing_function(*_args: object, **_kwargs: object) -> Any:
    """Stand in for the None in `ctx.step(None)`, whose failure is recorded like any other."""
    raise not_a_function("step", None)


missing_function.__name__ = "NoneType"  # the name of such a step in existing journals


def rate_limit_hint(error: BaseException) -> str:
    """Return advice if an HTTP 429 has caused the error, and otherwise ""."""
    cause: BaseException | None = error
    for _ in range(_MAX_CAUSES):
        if cause is None:
            break
        if _is_rate_limit(cause):
            return _advice(cause)
        cause = cause.__cause__
    return ""


def _is_rate_limit(error: BaseException) -> bool:
    # A replayed error raises if it is asked for an attribute that was not recorded.
    fields = vars(error)
    statuses = [fields.get(name) for name in ("status_code", "status", "code")]
    statuses.append(getattr(fields.get("response"), "__dict__", {}).get("status_code"))
    return any(isinstance(one, int) and one == _TOO_MANY_REQUESTS for one in statuses)


def _advice(error: BaseException) -> str:
    if any(code in repr(vars(error).get("body")) for code in _NO_CREDIT):
        return "Hint: this HTTP 429 means that the account has no credit left. Check its billing."
    if "Request too large" in str(error):
        return ""  # waiting does not help
    remedy = "raise agentnode.Overloaded(retry_after_ms=...)"
    if type(error).__module__.partition(".")[0] in ("openai", "anthropic"):
        remedy = "wrap the client with `coord.integrations.usage.metered`"
    return (
        "Hint: HTTP 429 is a rate limit, but it counted as a failed attempt. To wait without using"
        f" up attempts, {remedy}."
    )
