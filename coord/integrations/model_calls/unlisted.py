"""Requests of a metered client to endpoints that are not known to be model calls.

Most of them, such as file uploads, are free. So nothing is recorded for one unless its response
reports usage."""

from __future__ import annotations

from collections.abc import Callable

from coord.integrations.model_calls.exchange import Exchange
from coord.integrations.model_calls.replies import Reply


class UnlistedRequest:
    """Stands in for an `Exchange`, and calls `open_exchange` once there is usage to record."""

    def __init__(self, url: str, open_exchange: Callable[[], Exchange]) -> None:
        self.reply: Reply | None = None
        self._url, self._open_exchange = url, open_exchange
        self._is_open = True

    def reject(self) -> None:
        """End the request without a record."""
        self._is_open = False

    withdraw = reject

    def settle(self) -> None:
        """End the request, and record the usage that has arrived."""
        was_open, self._is_open = self._is_open, False
        summary = {} if self.reply is None else self.reply.summary
        is_used = any(
            type(one) in (int, float) and one for one in summary.get("usage", {}).values()
        )
        # An update or cancellation of a stored object repeats the usage of its creation.
        if was_open and is_used and summary.get("id") not in self._url.split("/"):
            exchange = self._open_exchange()
            exchange.reply = self.reply
            exchange.bill(summary)
