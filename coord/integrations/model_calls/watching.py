"""The blocks of a handler in which HTTP requests to models are recorded.

A metered client, an adapter and `rate_limits` each open a `Watch`. However many enclose a request,
it becomes one `Exchange`, which is charged to the budgets of all of them."""

from __future__ import annotations

import enum
from contextvars import ContextVar
from typing import Any

from agentnode import AsyncTaskContext, TaskContext
from coord.client.durations import Duration
from coord.integrations.model_calls import admission, errors, http
from coord.integrations.model_calls.budgets import Budgets, Prices, Tokens, prices_of
from coord.integrations.model_calls.exchange import Exchange
from coord.integrations.model_calls.prices import ListPrices, provider_at, seller_at
from coord.integrations.model_calls.prompts import TYPICAL_OUTPUT_TOKENS, Prompt, unlisted_prompt
from coord.integrations.model_calls.recording import tokens_in
from coord.integrations.model_calls.reports import charge, remember
from coord.integrations.model_calls.stream_options import Asks
from coord.integrations.model_calls.tokens import field
from coord.integrations.model_calls.unlisted import UnlistedRequest


class Role(enum.Enum):
    """Who has opened a watch."""

    CLIENT = enum.auto()
    """A metered client, for one call. A stream outlives the watch."""
    ADAPTER = enum.auto()
    """An adapter, for one call of a framework's model, which need not use HTTP."""
    FAILURES = enum.auto()
    """Code that reports its successful calls itself. Only other outcomes are recorded."""


_current: ContextVar[Watch | None] = ContextVar("model_watch", default=None)


class Watch:
    """A context manager, which does nothing if `ctx` is None. `model` and `provider` are what an
    adapter knows about the call. With `reads_usage`, its framework can read the usage of a stream
    that it has not asked for."""

    def __init__(
        self,
        ctx: AsyncTaskContext | TaskContext | None,
        role: Role,
        budget: Budgets = None,
        model: str = "",
        provider: str = "",
        *,
        reads_usage: bool = False,
    ) -> None:
        self._ctx, self._role, self._prices = ctx, role, prices_of(budget)
        self._model = model if isinstance(model, str) else ""  # a custom model may have anything
        self._provider, self._reads_usage = provider, reads_usage
        self._is_open = ctx is not None
        self._has_seen_request = self._has_reported = False
        self._exchanges: set[Exchange] = set()  # the open ones that end with this watch
        self._latest: Exchange | None = None
        self._failure: Exception | None = None
        outer = _current.get()
        self._outer = [] if outer is None else [one for one in outer._chain() if one._ctx is ctx]

    def __enter__(self) -> Watch:
        self._tokens = self.activate()
        return self

    def __exit__(self, kind: object, error: BaseException | None, _: object) -> None:
        for token in self._tokens:
            try:
                token.var.reset(token)
            except ValueError:  # an abandoned coroutine is closed in another context
                break
        self.close(error)

    def activate(self) -> list[Any]:
        """Watch the requests of the current context until `close`."""
        if self._ctx is None:
            return []
        http.install()
        return [
            _current.set(self),
            http.observer.set(self._begin),
            admission.payer.set(self._payer),
        ]

    def report(
        self, response: object, provider: str = "", latency_ms: Duration | None = None
    ) -> None:
        """Take the usage that a framework reports. What was read from HTTP has precedence."""
        has_usage = bool(tokens_in(response).total)
        waiting = [one for one in self._exchanges if one.is_waiting]
        if has_usage and len(waiting) == 1:
            waiting[0].bill(response)
        elif not has_usage and field(response, "state") == "suspended":
            return  # Pydantic AI has submitted or polled a job, and a later poll has its usage
        elif not self._has_seen_request or (has_usage and not self._is_answered):
            # The model does not use httpx. It may be the fallback for one that does.
            self._has_reported = True
            for one in self._outer:
                one._has_seen_request |= one._role is Role.FAILURES
            charge(self._ctx, self._prices, response, self._model, provider, latency_ms)

    @property
    def _is_answered(self) -> bool:
        """True if the latest request has got an answer, or part of one."""
        latest = self._latest
        return latest is not None and latest.reply is not None

    def close(self, error: BaseException | None = None) -> None:
        """End the requests that are still open. `error` is what has ended the block."""
        if not self._is_open:
            return
        if error is not None and not (self._has_seen_request or self._has_reported):
            self._classify(error)
        self._is_open = False
        for one in tuple(self._exchanges):
            # The application may continue to read a stream after its own block.
            is_read = one.reply is not None and (error is not None or one.reply.has_finish_reason)
            if self._role is Role.ADAPTER or is_read:
                one.settle(is_last_chance=True)
        if isinstance(error, Exception) and (
            self._role is not Role.FAILURES or errors.is_fresh_client_error(error)
        ):
            errors.mark_if_outage(error)
        if self._role is Role.CLIENT and isinstance(error, Exception) and not self._in_adapter():
            errors.mark_for_the_worker(error)
        if self._failure is not None and error is None:
            raise self._failure

    def _chain(self) -> list[Watch]:
        """Return the open watches, from the outermost to this one."""
        return [one for one in (*self._outer, self) if one._is_open]

    def _in_adapter(self) -> bool:
        """An adapter translates errors itself, after the framework's own retries and fallbacks."""
        return any(one._role is Role.ADAPTER for one in self._chain())

    def _payer(self) -> tuple[AsyncTaskContext | TaskContext | None, Prices]:
        return self._ctx, _prices_in(self._chain())

    def _begin(self, prompt: Prompt | None, url: str, request: Any) -> http.Observation | None:
        chain = self._chain()
        roles = {one._role for one in chain}
        is_direct = Role.CLIENT in roles and Role.ADAPTER not in roles
        if prompt is None:
            if not is_direct:
                return None  # it may be any request, and a framework reports its own usage
            other = UnlistedRequest(
                request, lambda: self._open(chain, unlisted_prompt(request), url)
            )
            return http.Observation(other, Asks.NO, raises_overloads=False)
        if not chain or (prompt.is_background and not is_direct):
            return None  # the framework or the application polls for the usage
        exchange = self._open(chain, prompt, url)
        asks = Asks.HIDDEN if Role.CLIENT in roles else Asks.NO
        if any(one._reads_usage for one in chain):
            asks = Asks.VISIBLE
        # OpenRouter always sends the usage, so the application may rely on seeing it.
        asks = Asks.NO if provider_at(url) == "openrouter" else asks
        return http.Observation(exchange, asks, raises_overloads=is_direct)

    def _open(self, chain: list[Watch], prompt: Prompt, url: str) -> Exchange:
        assert self._ctx is not None
        billing = [one for one in chain if one._role is not Role.FAILURES]
        adapter = next((one for one in reversed(chain) if one._role is Role.ADAPTER), None)
        if adapter is not None and adapter._model.endswith(f"/{prompt.model}"):
            prompt = prompt._replace(model=adapter._model)  # `set_price` may use LiteLLM's name
        prices = _prices_in(chain)
        # Frameworks call every server "openai" that has its API.
        hint = "" if adapter is None or adapter._provider == "openai" else adapter._provider
        provider, list_prices = seller_at(url, hint)
        if prompt.list_prices is not ListPrices.NONE:
            prompt = prompt._replace(list_prices=list_prices)
        exchange = Exchange(
            self._ctx, prompt, provider, prices, bills=bool(billing), waits=adapter is not None
        )
        for one in chain:
            one._has_seen_request, one._latest = True, exchange
        remember(self._ctx, exchange, prompt.model, provider, list_prices)
        owner = adapter or (billing or chain)[-1]
        if owner._role is not Role.CLIENT:
            owner._exchanges.add(exchange)
        exchange.on_end.append(owner._on_end)
        return exchange

    def _on_end(self, exchange: Exchange) -> None:
        self._exchanges.discard(exchange)
        self._failure = self._failure or exchange.failure

    def _classify(self, error: BaseException) -> None:
        """Record a failed request that did not pass through httpx."""
        is_request = self._role is Role.ADAPTER or (
            self._role is Role.FAILURES and errors.is_fresh_client_error(error)
        )
        if errors.is_of_no_model_call(error):
            return
        is_rejected = errors.is_rejection(error)
        if is_request and (is_rejected or errors.is_interruption(error)):
            prompt = Prompt(self._model, Tokens(0, TYPICAL_OUTPUT_TOKENS))
            exchange = self._open(self._chain(), prompt, "")
            if is_rejected:
                exchange.reject()
            else:
                exchange.settle()


def _prices_in(chain: list[Watch]) -> Prices:
    """Return the budgets of a request inside these watches."""
    billing = [one for one in chain if one._role is not Role.FAILURES]
    return {name: price for one in billing or chain for name, price in one._prices.items()}
