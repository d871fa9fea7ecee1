"""The routes of the HTTP API."""

from __future__ import annotations

import json
from functools import cache

from starlette.requests import Request
from starlette.responses import Response
from starlette.routing import Route

from coord.client.transport.errors import UnimplementedError
from coord.web.api import operations, streams
from coord.web.api.calls import json_response, serve_call
from coord.web.api.methods import api_methods, descriptors
from coord.web.api.openapi import document
from coord.web.context import web_of
from coord.web.errors import HttpError
from coord.workflow.problems import did_you_mean


def routes() -> list[Route]:
    """Return the routes. All unary methods share one, so that routing takes constant time."""
    return [
        Route("/coord.v1.{service}/{method}", _call, methods=["POST"]),
        Route("/events/tasks/{id}", streams.task_output),
        Route("/events/workflows/{id:path}", streams.workflow_progress),
        Route("/scale/{queue:path}", operations.scale),
        Route("/healthz", operations.healthy),
        Route("/readyz", operations.ready),
        Route("/openapi.json", _openapi),
    ]


async def _call(request: Request) -> Response:
    path = "/coord.v1.{service}/{method}".format_map(request.path_params)
    if path in api_methods():
        return await serve_call(api_methods()[path], request)
    if path in descriptors():
        message = f"{path} is a streaming method, which needs gRPC; see /openapi.json"
        raise UnimplementedError(message, "UNIMPLEMENTED")
    hint = did_you_mean(path[:100], list(api_methods()))
    raise HttpError(404, "UNIMPLEMENTED", f"unknown method {path[:100]!r}{hint}")


async def _openapi(request: Request) -> Response:
    return json_response(_document_text(web_of(request).settings.root_path))


@cache
def _document_text(root_path: str) -> str:
    return json.dumps(document(root_path), separators=(",", ":"))
