"""Usage that the application or a framework reports, which may repeat what a metered client saw."""

from __future__ import annotations

import threading
from collections import deque
from dataclasses import dataclass
from typing import Any, Final

from agentnode import AsyncTaskContext, TaskContext
from agentnode.handler.adapters import doubt, enclosing_steps, state_of
from coord.client.durations import Duration
from coord.integrations.model_calls.budgets import Prices, Tokens, amounts
from coord.integrations.model_calls.exchange import Exchange
from coord.integrations.model_calls.prices import ListPrices, seller_at
from coord.integrations.model_calls.recording import is_priced_by_pydantic_ai, record, tokens_in
from coord.integrations.model_calls.tokens import field

_CONTEXTS: Final = AsyncTaskContext, TaskContext
_REMEMBERED: Final = 1_000  # the latest requests of each running handler
_OUTSIDE_ITS_STEP: Final = (
    "charge_usage was given a call that its step has already recorded, and a replay would count it"
    " again: remove charge_usage, or move it into that step"
)


@dataclass(slots=True, eq=False)
class _Seen:
    """What is remembered of a request. `exchange` is None once it has ended."""

    steps: tuple[str, ...]
    exchange: Exchange | None
    budgets: set[str]
    model: str
    provider: str
    list_prices: ListPrices
    tokens: Tokens = Tokens(0, 0)  # noqa: RUF009 - immutable
    response_id: object = None
    is_stream: bool = False
    is_recorded: bool = False
    is_reported: bool = False  # `charge` has been called for it

    def refresh(self) -> None:
        exchange = self.exchange
        if exchange is not None and (reply := exchange.reply) is not None:
            self.tokens, self.is_stream = exchange.tokens, reply.is_stream
            self.response_id = reply.summary.get("id")
            self.model = str(reply.summary.get("model") or self.model)


_lock: Final = threading.RLock()  # the garbage collector may end a stream at any time


def remember(
    ctx: AsyncTaskContext | TaskContext,
    exchange: Exchange,
    model: str,
    provider: str,
    list_prices: ListPrices,
) -> None:
    """Keep a later report of this request's usage from counting it again."""
    seen = _Seen(enclosing_steps(), exchange, set(), model, provider, list_prices)
    with _lock:
        recent = _recent(ctx)
        recent.append(seen)

    def on_end(exchange: Exchange) -> None:
        with _lock:
            seen.refresh()
            seen.exchange, seen.budgets = None, set(exchange.prices)
            seen.is_recorded = exchange.is_recorded
            if not (seen.is_recorded or seen.tokens.total or seen.is_stream) and seen in recent:
                recent.remove(seen)

    exchange.on_end.append(on_end)


def _recent(ctx: AsyncTaskContext | TaskContext) -> deque[_Seen]:
    return state_of(ctx).setdefault(__name__, deque(maxlen=_REMEMBERED))


def charge(
    ctx: Any,
    prices: Prices,
    reported: object,
    model: str = "",
    provider: str = "",
    latency_ms: Duration | None = None,
) -> None:
    """Record and charge a call that has ended, unless that has been done."""
    tokens = tokens_in(reported)
    charges: dict[str, int] | None
    calls: list[_Seen] = []
    if not issubclass(type(ctx), _CONTEXTS):  # a test's stand-in
        charges = amounts(prices, tokens)
    else:
        with _lock:
            calls = _known_calls(ctx, reported, tokens)
            charges = _rest_of(calls, prices)
    if charges is None:
        charges, list_prices = {}, ListPrices.ALL
        if not provider:
            provider, list_prices = _seller_of(calls, reported)
            if is_priced_by_pydantic_ai(reported) and issubclass(type(ctx), _CONTEXTS):
                list_prices = _prices_of_total(ctx, calls)
        try:
            charges = amounts(prices, tokens)
        finally:  # it has been paid for, even if a price function fails
            record(ctx, reported, model, provider, latency_ms, charges, None, list_prices)
        return
    for name, amount in charges.items():
        ctx.charge(name, amount)


def _known_calls(
    ctx: AsyncTaskContext | TaskContext, reported: object, tokens: Tokens
) -> list[_Seen]:
    """Return the requests of the current step that a report is about."""
    step = enclosing_steps()[0]
    own = [one for one in tuple(_recent(ctx)) if step in one.steps]
    response_id = field(reported, "id") if field(reported, "usage") else None
    calls = _same_call(own, tokens, response_id) or _adding_up_to(own, tokens)
    if not step and any(one.is_recorded and one.steps[0] for one in calls):
        doubt(ctx, "recorded", _OUTSIDE_ITS_STEP)
    return calls


def _seller_of(calls: list[_Seen], reported: object) -> tuple[str, ListPrices]:
    """Use the address of the request, if it was observed or Pydantic AI has noted it."""
    if calls:
        return calls[0].provider, calls[0].list_prices
    url = field(reported, "provider_url")
    return "", seller_at(url)[1] if url and isinstance(url, str) else ListPrices.ALL


def _prices_of_total(ctx: AsyncTaskContext | TaskContext, calls: list[_Seen]) -> ListPrices:
    """A total of Pydantic AI names no model or address, so the requests behind it decide."""
    step = enclosing_steps()[0]
    with _lock:
        pending = [one for one in tuple(_recent(ctx)) if not (one.is_recorded or one.is_reported)]
    behind = calls or [one for one in pending if step in one.steps]
    is_listed = all(one.list_prices.covers(one.model) for one in behind)
    return ListPrices.ALL if is_listed else ListPrices.NONE


def _rest_of(calls: list[_Seen], prices: Prices) -> dict[str, int] | None:
    """Return what is still to be charged if the calls are recorded, and otherwise None."""
    rest: dict[str, int] = {}
    for one in calls:
        one.is_reported = True
        if one.exchange is None and not one.is_recorded:
            return None  # `rate_limits` has seen it succeed
        if one.exchange is None:
            missing = {name: prices[name] for name in prices.keys() - one.budgets}
            for name, amount in amounts(missing, one.tokens).items():
                rest[name] = rest.get(name, 0) + amount
            one.budgets.update(missing)
        elif one.exchange.bills:
            one.exchange.prices = prices | one.exchange.prices
        else:
            one.exchange.withdraw()  # it was open only in case that it failed
            return None
    return rest if calls else None


def _same_call(own: list[_Seen], tokens: Tokens, response_id: object) -> list[_Seen]:
    """A response is reported once. A stream may be reported with each running total, or with no
    usage if the application did not ask for any."""
    repeated: list[_Seen] = []
    for one in reversed(own):
        one.refresh()
        is_unanswered = not (one.is_stream or one.tokens.total)
        if is_unanswered and (one.exchange is not None or tokens.total):
            continue
        if response_id and one.response_id and response_id != one.response_id:
            continue
        is_part = tokens.input in (0, one.tokens.input) and tokens.output <= one.tokens.output
        if one.tokens == tokens or (one.is_stream and is_part):
            if not one.is_reported:
                return [one]
            if one.is_stream and not repeated and tokens.total:
                repeated = [one]
    return repeated


def _adding_up_to(own: list[_Seen], tokens: Tokens) -> list[_Seen]:
    """Return consecutive calls with this total, as a framework reports for an agent in a tool."""
    billed = (one for one in own if one.is_recorded and one.tokens.total)
    unreported = [one for one in billed if not one.is_reported]
    starts, read, written = {(0, 0): 0}, 0, 0
    for end, one in enumerate(unreported, 1):
        read, written = read + one.tokens.input, written + one.tokens.output
        start = starts.get((read - tokens.input, written - tokens.output))
        if start is not None and end - start > 1:
            return unreported[start:end]
        starts[read, written] = end
    return []
