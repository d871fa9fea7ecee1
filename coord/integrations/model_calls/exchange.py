"""One HTTP request to a model, from its start to its end as billed, rejected or unknown."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress

from agentnode import AsyncTaskContext, TaskContext
from agentnode.handler.adapters import warn_once
from agentnode.handler.requests import begin_request
from coord.integrations.model_calls.budgets import Prices, Tokens, amounts
from coord.integrations.model_calls.prompts import Prompt
from coord.integrations.model_calls.recording import record, tokens_in
from coord.integrations.model_calls.replies import Reply


class Exchange:
    """Unless `bills`, a request that succeeds is left for `charge_usage` to record. With `waits`, a
    response without readable usage leaves the request open for the framework's own report."""

    def __init__(
        self,
        ctx: AsyncTaskContext | TaskContext,
        prompt: Prompt,
        provider: str,
        prices: Prices,
        *,
        bills: bool = True,
        waits: bool = False,
    ) -> None:
        self.prices, self.bills = prices, bills
        self.reply: Reply | None = None  # once the client reads the body of a success
        self.is_open = True
        self.is_reading = False  # the client waits for more of the response
        self.is_recorded = False  # as billed or unknown
        self.failure: Exception | None = None  # of a function in `prices`
        self.on_end: list[Callable[[Exchange], None]] = []
        self._ctx, self._prompt, self._provider, self._waits = ctx, prompt, provider, waits
        self._request = begin_request(
            ctx,
            model=prompt.model,
            provider=provider,
            estimated_tokens=prompt.estimate.total,
            estimate=self._estimate(prompt.estimate),
        )

    @property
    def tokens(self) -> Tokens:
        """The usage that the response has reported so far."""
        return tokens_in(self.reply and self.reply.summary.get("usage"))

    @property
    def is_waiting(self) -> bool:
        """True if the response is complete, but only the framework can read its usage."""
        reply = self.reply
        return self.is_open and reply is not None and reply.has_ended and not self.tokens.total

    def reject(self) -> None:
        """End a request that got an error status, or no connection."""
        if self._close():
            self._request.rejected()
            self._notify()

    def withdraw(self) -> None:
        """End a request without a record."""
        if self._close():
            self._request.withdraw()
            self._notify()

    def settle(self, *, is_last_chance: bool = False) -> None:
        """End the request according to what has arrived of its response."""
        if not self.is_open:
            return
        reply, seen = self.reply, self.tokens
        is_answered = reply is not None and reply.has_ended and reply.error is None
        if reply is not None and reply.has_final_usage and seen.total:
            self.bill({"service_tier": self._requested_tier(reply), **reply.summary})
        elif reply is not None and reply.error is not None and not (reply.events or seen.total):
            self.reject()  # the error took the place of the answer
        elif not self.bills and (is_answered or (reply is not None and reply.has_finish_reason)):
            self.withdraw()
        elif (
            is_last_chance or not (is_answered and self._waits and self.is_waiting)
        ) and self._close():
            # Providers stream about one token in each event.
            output = max(seen.output, 0 if reply is None else reply.events)
            floor = Tokens(seen.input or self._prompt.estimate.input, output)
            self.is_recorded = True
            self._request.unknown(at_least=self._estimate(floor) if output or seen.input else {})
            self._notify()

    def bill(self, response: object) -> None:
        """End the request with the usage in `response`."""
        if not self.bills:
            self.withdraw()
        elif self._close():
            charges = {}
            try:
                charges = amounts(self.prices, tokens_in(response))
            except Exception as error:  # raised here, it would make the client send a retry
                self.failure = error
                warn_once(self._ctx, "price", f"a budget's price function failed: {error!r}")
            self.is_recorded = True
            model, provider, end = self._prompt.model, self._provider, self._request.billed
            listed = self._prompt.list_prices
            record(self._ctx, response, model, provider, None, charges, end, listed)
            self._notify()

    def _requested_tier(self, reply: Reply) -> object:
        """Return the tier that the request asked for, unless the usage names the served one."""
        return None if reply.summary["usage"].get("service_tier") else self._prompt.service_tier

    def _estimate(self, tokens: Tokens) -> dict[str, int]:
        with suppress(Exception):  # `bill` reports it
            return amounts(self.prices, tokens)
        return dict.fromkeys(self.prices, 0)

    def _close(self) -> bool:
        was_open, self.is_open = self.is_open, False
        return was_open

    def _notify(self) -> None:
        while self.on_end:
            self.on_end.pop()(self)
