"""What all routes of a web process share."""

from __future__ import annotations

from starlette.requests import Request

from coord.web.addresses import LoginLimits
from coord.web.clients import ClientPool
from coord.web.events import Streams
from coord.web.settings import WebSettings


class Web:
    """The settings, the clients and the open streams of one application."""

    def __init__(self, settings: WebSettings) -> None:
        self.settings = settings
        self.clients = ClientPool(settings, lambda: len(self.streams))
        self.streams: Streams = Streams(
            settings.max_streams, settings.max_clients, self.clients.user_of
        )
        self.large_value_bytes = 0  # in responses that have not been sent yet
        self.large_value_users: set[str] = set()  # each has one response beyond that limit
        self.logins = LoginLimits()


def web_of(request: Request) -> Web:
    """Return the shared parts of the application that serves a request."""
    web: Web = request.app.state.web
    return web
