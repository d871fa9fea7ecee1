"""Holds back an HTTP request to a model until its hard budgets have admitted it."""

from __future__ import annotations

import functools
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from typing import Any, Final

from agentnode.handler.admission import Admission, needs_admission
from coord.integrations.model_calls.budgets import Prices, Tokens, amounts
from coord.integrations.model_calls.exchange import Exchange
from coord.integrations.model_calls.prompts import Prompt, output_limit, read_prompt

_MAX_OUTPUT_TOKENS: Final = 128_000  # for a request that sets no limit
_HIDDEN_INPUT_TOKENS: Final = 1_000  # what a provider adds, such as instructions for using tools
_EVERYTHING: Final = 10**15

payer: ContextVar[Callable[[], tuple[Any, Prices]] | None] = ContextVar("payer", default=None)
"""Returns the context of the handler that sends a request, and the request's budgets."""

_sending: Final[dict[int, list[Exchange]]] = {}  # by the `id` of each admitted request


def blocking(send: Any) -> Any:
    """Wrap the method with which an HTTP client sends a request."""

    @functools.wraps(send)
    def wrapper(client: Any, request: Any) -> Any:
        if (admission := _admission_for(request)) is None:
            return send(client, request)
        with _reserved(admission, request):
            admission.wait_blocking()
            return send(client, request)

    return wrapper


def asynchronous(send: Any) -> Any:
    """Do the same as `blocking`, for an async client."""

    @functools.wraps(send)
    async def wrapper(client: Any, request: Any) -> Any:
        if (admission := _admission_for(request)) is None:
            return await send(client, request)
        with _reserved(admission, request):
            await admission.wait()
            return await send(client, request)

    return wrapper


def note_exchange(request: Any, exchange: Exchange) -> None:
    """Keep the reservation of a request, if it has one, until this exchange has been charged."""
    _sending.get(id(request), []).append(exchange)


@contextmanager
def _reserved(admission: Admission, request: Any) -> Iterator[None]:
    exchanges, token = _sending.setdefault(id(request), []), payer.set(None)
    try:
        yield
    except GeneratorExit:  # which arrives in another context
        token = payer.set(payer.get())
        raise
    finally:
        payer.reset(token)  # it was unset because a transport may itself use a client
        _sending.pop(id(request), None)
        if exchanges and exchanges[-1].is_open:  # its response is yet to be read
            exchanges[-1].on_end.append(lambda _: admission.release())
        else:
            admission.release()


def _admission_for(request: Any) -> Admission | None:
    if (find := payer.get()) is None or request.method != "POST":
        return None
    ctx, prices = find()
    if not (prices and needs_admission(ctx)):
        return None
    if (found := read_prompt(request.url.path, request)) is None:
        return None
    try:
        costs = amounts(prices, _most_tokens(*found, len(request.content)))
    except Exception:  # the exchange reports a price function that fails
        costs = dict.fromkeys(prices, _EVERYTHING)
    return Admission(ctx, costs)


def _most_tokens(prompt: Prompt, body: dict[str, Any], size: int) -> Tokens:
    """Return the most that a request of `size` bytes can be billed. A token has at least a byte."""
    config = body.get("generationConfig")
    counts = body.get("n"), config.get("candidateCount") if isinstance(config, dict) else None
    answers = max([1, *(one for one in counts if type(one) is int)])
    output = (output_limit(body) or _MAX_OUTPUT_TOKENS) if prompt.estimate.output else 0
    return Tokens(size + _HIDDEN_INPUT_TOKENS, answers * output)
