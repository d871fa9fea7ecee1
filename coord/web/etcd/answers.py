"""Responses and errors in the JSON of etcd's gateway."""

from __future__ import annotations

import json
from http import HTTPStatus
from typing import Any, Final

import grpc
from google.protobuf.json_format import MessageToDict
from google.protobuf.message import Message
from starlette.responses import Response

from coord.client.transport.errors import CoordError
from coord.web.errors import error_headers, grpc_code, status_of_code
from coord.web.events import Stream

_FAILED_PRECONDITION: Final = 9


def message_json(message: Message) -> str:
    """Return protobuf's standard JSON, which leaves out fields with their default value."""
    return _json(MessageToDict(message, preserving_proto_field_name=True))


def error_response(error: CoordError) -> Response:
    """Return the response for a failed call."""
    code, text = _as_sent(error)
    body = _json({"error": text, "code": code, "message": text})
    return Response(body, _http_status(code), error_headers(error), "application/json")


class ResultStream(Stream[str]):
    """The responses of a streaming method, given as JSON. Each is one line and one HTTP chunk."""

    media_type = "application/json"

    def encode(self, item: str) -> bytes:
        return f'{{"result":{item}}}\n'.encode()

    def encode_error(self, error: CoordError) -> bytes:
        code, text = _as_sent(error)
        status = HTTPStatus(_http_status(code))
        old = {"grpc_code": code, "http_code": status.value, "http_status": status.phrase}
        return (_json({"error": {"code": code, "message": text, **old}}) + "\n").encode()


def _as_sent(error: CoordError) -> tuple[int, str]:
    """Return the status code and the text that the node sent. etcd's clients compare both, whereas
    our client replaces them with its own."""
    sent = error.__context__
    if isinstance(sent, grpc.aio.AioRpcError) and (sent.details() or "").startswith("etcdserver:"):
        return sent.code().value[0], sent.details() or ""
    return grpc_code(error), error.message


def _http_status(code: int) -> int:
    return 412 if code == _FAILED_PRECONDITION else status_of_code(code)


def _json(value: Any) -> str:
    return json.dumps(value, separators=(",", ":"))
