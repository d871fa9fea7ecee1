"""Serves the declared pages and actions, with the checks that apply to all of them."""

from __future__ import annotations

from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import asynccontextmanager
from dataclasses import asdict
from functools import partial
from typing import Final

from starlette.requests import Request
from starlette.responses import JSONResponse, RedirectResponse, Response
from starlette.routing import BaseRoute, Route

from coord.client import CoordError, PermissionDeniedError, UnauthenticatedError
from coord.common.escapes import escape_text
from coord.web.context import Web
from coord.web.dashboard import login
from coord.web.dashboard.cookies import Cookies
from coord.web.dashboard.guard import StalePageError
from coord.web.dashboard.links import sentence
from coord.web.dashboard.pages import SECTIONS
from coord.web.dashboard.rendering import HEADERS, render, static_file
from coord.web.dashboard.section import Handler, Page
from coord.web.dashboard.visit import HOME, Done, Visit
from coord.web.errors import http_status

# The sidebar: each group's heading, and its pages with the key that opens them after "g".
_NAVIGATION: Final = {
    "": {"overview": "o", "runs": "r", "schedules": "s", "approvals": "a"},
    "Capacity": {"queues": "q", "limits": "l", "workers": "w", "cost": "m"},
    "State": {"topics": "t", "locks": "c", "keys": "k", "boards": "b", "audit": "u"},
}
_HEADINGS: Final = {
    400: "Invalid request",
    403: "Permission denied",
    404: "Not found",
    409: "The action was refused",
    503: "The cluster is unavailable",
    504: "The cluster is unavailable",
}
_RETRY_MS: Final = 2_000
_NOT_TYPED: Final = frozenset({"csrf", "once", "decision", "listed", "reviewed", "seen"})


def routes(web: Web) -> Sequence[BaseRoute]:
    """Return the routes of the dashboard."""
    dashboard = _Dashboard(web)
    found = [
        Route("/static/{name}", dashboard.static),
        Route("/login", login.show),
        Route("/login", login.submit, methods=["POST"]),
        Route("/login/session", login.session),
        Route("/logout", login.log_out, methods=["POST"]),
    ]
    if web.provider is not None:
        from coord.web.dashboard.oidc_login import OidcLogin  # needs an extra

        found += OidcLogin(web.provider).routes()
    for section in SECTIONS:
        for name, page in section.pages.items():
            found.append(Route("/" if name == HOME else f"/{name}", partial(dashboard.page, page)))
        for name, handle in section.actions.items():
            found.append(Route(f"/{name}", partial(dashboard.act, handle), methods=["POST"]))
    return found


def no_such_page(request: Request) -> Response:
    """Return the page that a browser gets for an address that shows nothing."""
    message = "There is no page at this address. Check it, or choose a page from the menu."
    return _error_page(Visit(request), 404, message)


class _Dashboard:
    def __init__(self, web: Web) -> None:
        self._web = web
        self._identities = login.Identities()

    async def static(self, request: Request) -> Response:
        found = static_file(request.path_params["name"], request.query_params.get("v", ""))
        return found or Response("There is no such file.", 404, HEADERS, "text/plain")

    async def page(self, page: Page, request: Request) -> Response:
        visit = Visit(request)
        frame = {"title": page.title, "nav": page.nav, "refresh_ms": page.refresh_ms}
        try:
            visit.check_url()
            async with self._connected(visit):
                loaded = await page.load(visit)
        except UnauthenticatedError:
            return RedirectResponse(login.url_of(visit), 303, HEADERS)
        except (CoordError, ValueError) as error:
            return _error_page(visit, *_described(error), nav=page.nav)
        if isinstance(loaded, Response):
            return loaded
        return _render(visit, page.name, {**frame, **loaded}, 400 if loaded.get("invalid") else 200)

    async def act(self, handle: Handler, request: Request) -> Response:
        visit = Visit(request)
        wants_json = "application/json" in request.headers.get("accept", "")
        typed: list[tuple[str, str]] = []
        try:
            await login.read_trusted_form(visit, visit.settings.max_body_bytes)
            typed = [(name, text) for name, text in visit.form if text and name not in _NOT_TYPED]
            if visit.settings.read_only:
                raise PermissionDeniedError("this dashboard is read-only", "PERMISSION_DENIED")
            async with self._connected(visit):
                outcome = await handle(visit)
        except (CoordError, ValueError) as error:
            status, message = _described(error)
            if isinstance(error, UnauthenticatedError):
                message = login.EXPIRED
            if isinstance(error, CoordError) and not error.definite:
                message += " The action may have taken effect, so check before you repeat it."
            if wants_json:
                return JSONResponse({"message": escape_text(message)}, status, HEADERS)
            if typed or status == 409:
                title = _HEADINGS.get(status, "The request failed")
                context = {"title": title, "message": message, "typed": typed}
                return _render(visit, "refused", context, status)
            return _error_page(visit, status, message)
        done = Done(outcome) if isinstance(outcome, str) else outcome
        if wants_json:
            return JSONResponse(asdict(done) | {"message": escape_text(done.message)}, 200, HEADERS)
        return _render(visit, "done", {"title": "Done", "done": done})

    @asynccontextmanager
    async def _connected(self, visit: Visit) -> AsyncIterator[None]:
        token = Cookies(visit.request).token
        async with self._web.clients.use(token, visit.namespace) as visit.client:
            visit.identity = await self._identities.of(token, visit.client)
            yield


def _render(
    visit: Visit, template: str, context: Mapping[str, object], status: int = 200
) -> Response:
    return render(visit, template, {"navigation": _NAVIGATION, **context}, status)


def _described(error: CoordError | ValueError) -> tuple[int, str]:
    """Return an error's HTTP status, and its message as a sentence."""
    status = http_status(error) if isinstance(error, CoordError) else 400
    if isinstance(error, StalePageError):
        status = 409
    return status, sentence(str(error))


def _error_page(visit: Visit, status: int, message: str, nav: str = "") -> Response:
    retries = visit.request.method == "GET" and (status >= 500 or status == 429)
    context = {
        "title": _HEADINGS.get(status, "The request failed"),
        "message": message,
        "nav": nav,
        "refresh_ms": _RETRY_MS if retries else 0,
    }
    return _render(visit, "error", context, status)
