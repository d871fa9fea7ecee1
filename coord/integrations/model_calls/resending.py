"""Sends an HTTP request to a model again during an outage: see `agentnode.handler.outages`."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from agentnode import current_context
from agentnode.handler.outages import ServiceRequest
from agentnode.interpreter.patches import sign_again
from coord.integrations.model_calls import errors


class Sending:
    """One request of a client. It keeps the `response` or the error of the latest try."""

    response: Any = None
    _error: Exception | None = None
    _service: ServiceRequest | None = None

    def __init__(self, request: Any) -> None:
        self._request = request

    @contextmanager
    def once(self) -> Iterator[None]:
        """Enclose one try, and hold back its error."""
        if self._service is None and (ctx := current_context()) is not None:
            self._service = ServiceRequest(ctx)
        self.response = self._error = None
        try:
            yield
        except Exception as error:
            self._error = error

    async def repeats(self) -> bool:
        """Return whether to make another try, when that is due."""
        service, outage = self._service, self._outage()
        if service is None or outage is None or not await service.wait(*outage):
            return False
        if signing := sign_again(self._request):
            await signing
        return True

    def repeats_blocking(self) -> bool:
        """Do the same as `repeats`, for a blocking client."""
        service, outage = self._service, self._outage()
        if service is None or outage is None or not service.wait_blocking(*outage):
            return False
        sign_again(self._request)
        return True

    def result(self) -> Any:
        """Return the last response, or raise the last error."""
        if (service := self._service) is not None:
            if self._error is None and self.response.status_code < errors.FIRST_ERROR_STATUS:
                service.accepted()
            elif self._error is None or errors.is_rejection(self._error):
                service.rejected()
        if self._error is None:
            return self.response
        try:
            raise self._error
        finally:
            self._error = None  # its traceback refers to this object

    def _outage(self) -> tuple[int, str] | None:
        """Return the provider's delay and the reason, if the try can be repeated."""
        if self._error is not None:
            delay_ms, reason = errors.outage_behind(self._error), repr(self._error)
        elif self.response.status_code in errors.OUTAGE_STATUSES:
            delay_ms, reason = errors.outage_in(self.response), f"HTTP {self.response.status_code}"
        else:
            return None
        return None if delay_ms is None or not self._has_body() else (delay_ms, reason)

    def _has_body(self) -> bool:
        try:
            return self._request.content is not None
        except RuntimeError:  # RequestNotRead: an upload, whose file may be used up
            return False
