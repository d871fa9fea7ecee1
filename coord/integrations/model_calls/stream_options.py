"""Asks for the usage of a stream of chat completions, which servers send only on demand.

Some servers reject the option for that. The request is then sent again as the application wrote it.
"""

from __future__ import annotations

import enum
import json
from http import HTTPStatus
from typing import Any, Final

from coord.integrations.model_calls import errors

_OPTION_NAMES: Final = (b"stream_options", b"include_usage")
_TIMEOUTS: Final = (HTTPStatus.REQUEST_TIMEOUT, HTTPStatus.GATEWAY_TIMEOUT, 524)
_MAX_SERVERS: Final = 256

_rejecting: set[tuple[str, str]] = set()  # the URLs and models that are no longer asked


class Asks(enum.Enum):
    """Whether to ask for the usage, and whether the caller then sees it."""

    NO = enum.auto()
    HIDDEN = enum.auto()
    """For a metered client, whose application may not expect an event without choices."""
    VISIBLE = enum.auto()
    """For a framework that reads the usage itself."""


class StreamOptions:
    """The option in the tries of one request."""

    def __init__(self) -> None:
        self._added = Asks.NO  # in the latest try
        self._server = "", ""
        self._was_rejected = self._was_named = False

    @property
    def hides_usage(self) -> bool:
        """True if the client must not see the usage of the latest try."""
        return self._added is Asks.HIDDEN

    def apply(self, request: Any, body: dict[str, Any], asks: Asks) -> Any:
        """Return the request for the next try."""
        self._added = Asks.NO
        if (
            asks is Asks.NO
            or body.get("stream") is not True
            or not request.url.path.endswith("/completions")
            or request.headers.get("authorization", "").startswith("AWS4")  # signs the body
        ):
            return request
        self._server = str(request.url), str(body.get("model"))
        options = body.get("stream_options", {})
        if options is None:  # the client sends null, but it means to leave the field out
            return _with_body(request, {k: one for k, one in body.items() if k != "stream_options"})
        is_open = isinstance(options, dict) and "include_usage" not in options
        if not is_open or self._was_rejected or self._server in _rejecting:
            return request
        self._added = asks
        return _with_body(request, {**body, "stream_options": {**options, "include_usage": True}})

    def may_have_caused(self, response: Any) -> bool:
        """Return whether a response is an error that the added option might explain."""
        status = response.status_code
        is_error = status >= errors.FIRST_ERROR_STATUS and status not in errors.OUTAGE_STATUSES
        return is_error and self._added is not Asks.NO

    def repeats_after(self, response: Any) -> bool:
        """Return whether to make another try, without the option. `response` is None if there was
        none, and has been read if `may_have_caused` it."""
        if response is None:
            return False
        if self.may_have_caused(response):
            self._was_named = any(name in response.content for name in _OPTION_NAMES)
            # The application has not chosen the option, and could not tell why its call fails.
            # A simple server may answer an unknown field with any status, often 500.
            is_suspect = self._added is Asks.VISIBLE and response.status_code not in _TIMEOUTS
            self._was_rejected = self._was_named or is_suspect
            return self._was_rejected
        # An error may also name the option because it quotes the request, so this takes a success.
        if self._was_named and response.is_success and len(_rejecting) < _MAX_SERVERS:
            _rejecting.add(self._server)
        return False


def _with_body(request: Any, body: dict[str, Any]) -> Any:
    content, headers = json.dumps(body), request.headers.copy()
    headers["content-length"] = str(len(content))
    return type(request)(
        "POST", request.url, headers=headers, content=content, extensions=request.extensions
    )
