"""The support desk's web server. It keeps no state, because the cluster has it."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import uvicorn
from starlette.applications import Starlette
from starlette.middleware.trustedhost import TrustedHostMiddleware
from starlette.requests import Request
from starlette.responses import FileResponse, RedirectResponse

from coord.integrations.chat import chat_app
from coord.integrations.webhooks import webhook_app
from examples.support import desk, scripted_model, shop


def create_app(dashboard_url: str = "/", word_delay_s: float = 0.1) -> Starlette:
    app = Starlette()
    # There is no login: the server listens on this machine, where anyone can be any customer.
    chat = chat_app(
        desk.reply,
        authorize=lambda request, customer: customer,
        labels=lambda request, customer: {"tenant": shop.tenant_of(customer)},
    )
    app.mount("/chat", chat)
    secret = shop.secret().get_secret_value()
    app.mount("/bank", webhook_app(desk.bank_event, name="bank", provider="stripe", secret=secret))
    app.mount("/v1", scripted_model.create_app(word_delay_s))
    app.add_route("/", lambda _: FileResponse(Path(__file__).with_name("index.html")))

    def to_dashboard(request: Request) -> RedirectResponse:
        """The workers link to this address, because they start before the dashboard has one."""
        page, query = request.path_params.get("page", ""), request.url.query
        return RedirectResponse(f"{dashboard_url.rstrip('/')}/{page}?{query}".removesuffix("?"))

    app.add_route("/dashboard", to_dashboard)
    app.add_route("/dashboard/{page}", to_dashboard)
    app.add_middleware(TrustedHostMiddleware, allowed_hosts=["127.0.0.1", "localhost"])
    return app


def server(app: Any) -> uvicorn.Server:
    """Return a server that does not wait long for open streams when it stops."""
    return uvicorn.Server(uvicorn.Config(app, log_level="warning", timeout_graceful_shutdown=1))
