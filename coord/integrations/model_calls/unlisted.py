"""Requests of a metered client to endpoints that are not known to be model calls.

Most of them, such as file uploads, are free. So nothing is recorded for one unless its response
reports usage. From then on, budgets admit this process's requests to that endpoint."""

from __future__ import annotations

import re
from collections import deque
from collections.abc import Callable
from typing import Any, Final

from coord.integrations.model_calls.exchange import Exchange
from coord.integrations.model_calls.replies import Reply

_ID: Final = re.compile(r"/[^/]*\d[^/]*(?=/)")  # a part of a path that may name an object
_billing: Final[deque[tuple[object, ...]]] = deque(maxlen=256)


def is_known_to_bill(request: Any) -> bool:
    """Return whether the endpoint of this request has reported usage before."""
    return _endpoint_of(request) in tuple(_billing)


def _endpoint_of(request: Any) -> tuple[object, ...]:
    return request.url.host, request.url.port, _ID.sub("/*", request.url.path)


class UnlistedRequest:
    """Stands in for an `Exchange`, and calls `open_exchange` once there is usage to record."""

    def __init__(self, request: Any, open_exchange: Callable[[], Exchange]) -> None:
        self.reply: Reply | None = None
        self.is_open, self.is_reading = True, False
        self.on_end: list[Callable[[object], None]] = []
        self._request, self._open_exchange = request, open_exchange

    def reject(self) -> None:
        """End the request without a record."""
        self.is_open = False
        while self.on_end:
            self.on_end.pop()(self)

    withdraw = reject

    def settle(self) -> None:
        """End the request, and record the usage that has arrived."""
        was_open, self.is_open = self.is_open, False
        summary = {} if self.reply is None else self.reply.summary
        is_used = any(
            type(one) in (int, float) and one for one in summary.get("usage", {}).values()
        )
        # An update or cancellation of a stored object repeats the usage of its creation.
        if was_open and is_used and summary.get("id") not in self._request.url.path.split("/"):
            if not is_known_to_bill(self._request):
                _billing.append(_endpoint_of(self._request))
            exchange = self._open_exchange()
            exchange.reply = self.reply
            exchange.bill(summary)
        self.withdraw()
