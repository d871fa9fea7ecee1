"""The ASGI application: its routes, its middleware, and what becomes of errors."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from starlette.applications import Starlette
from starlette.exceptions import HTTPException
from starlette.middleware import Middleware
from starlette.middleware.cors import CORSMiddleware
from starlette.requests import Request
from starlette.responses import Response

from coord.client.transport.errors import CoordError, InternalError
from coord.web import dashboard
from coord.web.api import routes as api
from coord.web.context import Web
from coord.web.errors import HttpError, error_response
from coord.web.etcd import gateway
from coord.web.guard import Guard
from coord.web.settings import WebSettings


def create_app(settings: WebSettings) -> Starlette:
    """Return the application. Its lifespan closes the clients."""
    web = Web(settings)

    @asynccontextmanager
    async def lifespan(_: Starlette) -> AsyncIterator[None]:
        try:
            yield
        finally:
            web.streams.close()
            await web.clients.close()

    middleware = [Middleware(Guard, settings)]
    if settings.allowed_origins:
        middleware.append(
            Middleware(
                CORSMiddleware,
                allow_origins=settings.allowed_origins,
                allow_methods=("GET", "POST"),
                allow_headers=("*",),
                expose_headers=("Retry-After",),
            )
        )
    app = Starlette(
        routes=[*api.routes(), *gateway.routes(), *dashboard.routes(web)],
        middleware=middleware,
        exception_handlers={CoordError: _failed, HTTPException: _failed, Exception: _failed},
        lifespan=lifespan,
    )
    app.state.web = web
    return app


async def _failed(request: Request, error: Exception) -> Response:
    if isinstance(error, HTTPException):
        is_browsing = request.method == "GET" and "text/html" in request.headers.get("accept", "")
        if is_browsing and error.status_code == 404:
            return dashboard.no_such_page(request)
        error = _not_routed(request, error)
    if not isinstance(error, CoordError):
        error = InternalError("coord web failed unexpectedly; see its log", "INTERNAL")
    return error_response(error)


def _not_routed(request: Request, error: HTTPException) -> HttpError:
    path, headers = repr(request.scope["path"][:200]), error.headers or {}
    if error.status_code == 404:
        return HttpError(404, "UNIMPLEMENTED", f"no route for {path}; see /openapi.json")
    if error.status_code == 405:
        message = f"{path} does not accept {request.method}; use {headers.get('Allow', 'GET')}"
        return HttpError(405, "INVALID_ARGUMENT", message, headers)
    return HttpError(error.status_code, "INVALID_ARGUMENT", error.detail, headers)
