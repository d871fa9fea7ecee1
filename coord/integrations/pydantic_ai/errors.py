"""Pydantic AI's errors on their way into the journal, out of it, and to the cluster."""

from __future__ import annotations

from typing import Any, Final

from pydantic_ai.durable_exec import JSON_CODEC
from pydantic_ai.exceptions import (
    FallbackExceptionGroup,
    ModelAPIError,
    ModelHTTPError,
    ModelOverloadedError,
    ModelRateLimitError,
)
from pydantic_ai.messages import ModelResponse

from agentnode import Overloaded, PermanentError, StepFailedError
from coord.integrations.model_calls.errors import (
    bounded_delay_ms,
    futile,
    has_no_credit,
    overloaded,
)

_ATTACHED: Final = "_pydantic_ai_"  # the prefix of what the framework notes on an error
_RESPONSES: Final = "_coord_responses"


def not_serializable(error: Exception) -> PermanentError:
    """Return the error for a result that the journal cannot store."""
    return PermanentError(
        f"the result of a tool or another durable operation cannot be recorded ({error}): return"
        " JSON data, a dataclass or a pydantic model"
    )


def as_overloaded(error: BaseException) -> Overloaded | None:
    """Return the `Overloaded` for a rate limit of any provider, or None for other errors."""
    if isinstance(error, FallbackExceptionGroup):
        members = [found for one in error.exceptions if (found := as_overloaded(one)) is not None]
        if len(members) < len(error.exceptions):
            return None
        return min(members, key=lambda one: one.retry_after_ms or 0)  # one model is enough
    if has_no_credit(error):
        return None
    if isinstance(error, ModelRateLimitError | ModelOverloadedError) and futile(error) is None:
        seconds = error.retry_after or 0
        delay_ms = bounded_delay_ms(seconds * 1000) if seconds > 0 else None
        return Overloaded(str(error), retry_after_ms=delay_ms)
    return overloaded(error)  # a tool may call a client directly


def response_before(error: BaseException) -> object:
    """Return what a stream had returned before it failed, if any."""
    return next(iter(_attached_responses(error).values()), None)


def prepare_for_journal(error: BaseException) -> None:
    """Add plain copies of the partial responses on an error, because the journal keeps only plain
    data. They decide whether the run may fall back to another model."""
    responses = _attached_responses(error)
    if responses:
        plain = {name: JSON_CODEC.dump(ModelResponse, one) for name, one in responses.items()}
        setattr(error, _RESPONSES, plain)


def restored(error: Exception) -> Exception:
    """Return a replayed error as the framework raised it."""
    state = vars(error)
    for name in [name for name in state if name.startswith(_ATTACHED)]:
        if not isinstance(state[name], str | bool):
            del state[name]  # an object that was not recorded, such as the timing of the request
    responses = state.pop(_RESPONSES, None)
    for name, plain in responses.items() if isinstance(responses, dict) else ():
        state[name] = JSON_CODEC.load(ModelResponse, plain)
    is_http = isinstance(error, ModelAPIError) and "status_code" in state
    if not is_http or isinstance(error, ModelHTTPError):
        return error
    # The class of an HTTP error has the name of its category, so the journal finds only that.
    category = next(kind for kind in type(error).__mro__ if not issubclass(kind, StepFailedError))
    whole = ModelHTTPError.for_category(
        category, status_code=state["status_code"], model_name=state["model_name"]
    )
    whole.args = error.args
    vars(whole).update(state)
    return whole


def _attached_responses(error: BaseException) -> dict[str, Any]:
    return {name: one for name, one in vars(error).items() if isinstance(one, ModelResponse)}
