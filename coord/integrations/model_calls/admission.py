"""Holds back an HTTP request to a model until its budgets have admitted it."""

from __future__ import annotations

import functools
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from typing import Any, Final

from agentnode.base.model_apis import body_of
from agentnode.handler.admission import Admission, needs_admission
from agentnode.interpreter.patches import sign_again
from coord.common import clock
from coord.integrations.model_calls.budgets import Prices, Tokens, amounts
from coord.integrations.model_calls.errors import no_model_call
from coord.integrations.model_calls.exchange import Exchange
from coord.integrations.model_calls.prompts import Prompt, output_limit, read_prompt
from coord.integrations.model_calls.unlisted import UnlistedRequest, is_known_to_bill

_MAX_OUTPUT_TOKENS: Final = 128_000  # for a request that sets no limit
_EXPECTED_OUTPUT_TOKENS: Final = 4_000  # the same, for a budget that is not hard
_HIDDEN_INPUT_TOKENS: Final = 1_000  # what a provider adds, such as instructions for using tools
_EVERYTHING: Final = 10**15
_UNREAD_S: Final = 30

payer: ContextVar[Callable[[], tuple[Any, Prices]] | None] = ContextVar("payer", default=None)
"""Returns the context of the handler that sends a request, and the request's budgets."""

_sending: Final[
    dict[int, list[Exchange | UnlistedRequest]]
] = {}  # by the `id` of each admitted request


def blocking(send: Any) -> Any:
    """Wrap the method with which an HTTP client sends a request."""

    @functools.wraps(send)
    def wrapper(client: Any, request: Any) -> Any:
        if (admission := _admission_for(request)) is None:
            return send(client, request)
        with _reserved(admission, request):
            with no_model_call():
                admission.wait_blocking()
                sign_again(request)
            return send(client, request)

    return wrapper


def asynchronous(send: Any) -> Any:
    """Do the same as `blocking`, for an async client."""

    @functools.wraps(send)
    async def wrapper(client: Any, request: Any) -> Any:
        if (admission := _admission_for(request)) is None:
            return await send(client, request)
        with _reserved(admission, request):
            with no_model_call():
                await admission.wait()
                if signing := sign_again(request):
                    await signing
            return await send(client, request)

    return wrapper


def note_exchange(request: Any, exchange: Exchange | UnlistedRequest) -> None:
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
            admission.on_blocking = _ending_if_unread(exchanges[-1])
        else:
            admission.release()


def _ending_if_unread(exchange: Exchange | UnlistedRequest) -> Callable[[], None]:
    """Return a check that ends an exchange whose stream is no longer read. Otherwise a handler that
    waits to send its next request would wait forever for its own reservation."""
    events, since_s = -1, 0.0

    def check() -> None:
        nonlocal events, since_s
        before, events = events, 0 if exchange.reply is None else exchange.reply.events
        if exchange.is_reading or events != before:
            since_s = clock.now_s()
        elif clock.now_s() - since_s >= _UNREAD_S:
            exchange.settle()

    return check


def _admission_for(request: Any) -> Admission | None:
    if (find := payer.get()) is None or request.method != "POST":
        return None
    ctx, prices = find()
    if not (prices and needs_admission(ctx)):
        return None
    if (found := read_prompt(request)) is None:
        if not is_known_to_bill(request):
            return None
        found = Prompt("", Tokens(0, 1)), body if isinstance(body := body_of(request), dict) else {}
    # A token has at least a byte.
    most = Tokens(len(request.content) + _HIDDEN_INPUT_TOKENS, _output(*found, _MAX_OUTPUT_TOKENS))
    expected = Tokens(found[0].estimate.input, _output(*found, _EXPECTED_OUTPUT_TOKENS))
    return Admission(ctx, _costs(prices, most), _costs(prices, expected))


def _costs(prices: Prices, tokens: Tokens) -> dict[str, int]:
    try:
        return amounts(prices, tokens)
    except Exception:  # the exchange reports a price function that fails
        return dict.fromkeys(prices, _EVERYTHING)


def _output(prompt: Prompt, body: dict[str, Any], default: int) -> int:
    """Return the output tokens that a request allows. `default` replaces a missing limit."""
    config = body.get("generationConfig")
    counts = body.get("n"), config.get("candidateCount") if isinstance(config, dict) else None
    answers = max([1, *(one for one in counts if type(one) is int)])
    if isinstance(texts := body.get("prompt"), list) and texts and type(texts[0]) is not int:
        answers *= len(texts)  # each prompt of a legacy completion has its own answers
    return answers * (output_limit(body) or default) if prompt.estimate.output else 0
