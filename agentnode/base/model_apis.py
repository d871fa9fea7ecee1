"""Recognizes the HTTP requests that call a model, whichever client sends them."""

from __future__ import annotations

import json
import re
from collections.abc import Callable
from typing import Any, Final

import pydantic_core

# The paths of the calls that providers bill. Google and Bedrock name the model there.
_BILLED: Final = re.compile(
    r"/(?:completions|responses|responses/compact|embeddings|messages|interactions|decisions"
    r"|images/(?:generations|edits|variations)|audio/(?:speech|transcriptions|translations)"
    r"|videos)$"
    r"|/(?P<google>[^/:]+):(?:(?:generate|streamGenerate|embed)Content|batchEmbedContents"
    r"|rawPredict|streamRawPredict|predict|predictLongRunning)$"
    r"|/model/(?P<bedrock>.+)/invoke(?:-with-response-stream)?$"
)
BEDROCK_PATH: Final = re.compile(r"/model/[^/]+/(?:converse|invoke)\b")
_PROMPT_FIELDS: Final = frozenset(
    {"messages", "input", "prompt", "contents", "content", "requests", "previous_response_id"}
    | {"instances", "file", "image"}
)


def model_call_in(request: Any) -> tuple[str, str, dict[str, Any]] | None:
    """Return the endpoint, model and body of an httpx request, or None if it is no model call."""
    return _model_call(request.url.path, lambda: body_of(request))


def is_model_call(request: Any = None, url: object = None, *_: object, **options: Any) -> bool:
    """Takes an httpx request, or the method, URL and options that urllib3 or aiohttp is given."""
    if hasattr(request, "url"):
        return model_call_in(request) is not None
    path, data = str(url).partition("?")[0], options.get("body") or options.get("data") or b""
    try:
        found = _model_call(path, lambda: options.get("json") or _parse(data))
    except (TypeError, ValueError):  # the body is a stream, or not JSON
        found = None
    return bool(found or BEDROCK_PATH.search(path))


def _model_call(path: str, read: Callable[[], object]) -> tuple[str, str, dict[str, Any]] | None:
    found = _BILLED.search(path)
    if found is None or found["google"] == "count-tokens":
        return None
    if not isinstance(body := read(), dict):
        return None
    # Other APIs have such paths too, but do not name a model.
    model = found["google"] or found["bedrock"] or body.get("model")
    if model is None and (isinstance(body.get("prompt"), dict) or found[0] == "/interactions"):
        model = ""  # a stored prompt or agent selects it
    if not isinstance(model, str) or _PROMPT_FIELDS.isdisjoint(body):
        return None
    return found[0], model, body


def body_of(request: Any) -> object:
    """Return the JSON or form fields of a request, or None if it has neither."""
    if (form := getattr(request.stream, "fields", None)) is not None:  # files have no value
        return {one.name: getattr(one, "value", None) for one in form}
    try:
        return _parse(request.content)
    except (ValueError, RuntimeError):  # the latter if the body is streamed
        return None


def _parse(content: bytes) -> object:
    try:
        return pydantic_core.from_json(content)  # five times as fast for a long conversation
    except ValueError:
        return json.loads(content)  # it accepts lone surrogates
