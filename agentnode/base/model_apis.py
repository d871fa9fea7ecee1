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
# Calls that only `is_model_call` knows: those of Ollama and Cohere, and those whose body needs no
# model because the address selects it, as on Azure.
_UNMETERED: Final = re.compile(
    r"/(?:api|v[12])/(?:chat|generate|embed|rerank)$"
    r"|(?P<selects>/openai/deployments/.+|/chat/completions)$"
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
    is_httpx = hasattr(request, "url")
    path = request.url.path if is_httpx else str(url).partition("?")[0]

    def read() -> object:
        data = options.get("body") or options.get("data") or b""
        return body_of(request) if is_httpx else options.get("json") or _parse(data)

    try:
        return bool(BEDROCK_PATH.search(path) or _model_call(path, read) or _is_other(path, read))
    except TypeError, ValueError:  # the body is a stream, or not JSON
        return False


def _is_other(path: str, read: Callable[[], object]) -> bool:
    if (found := _UNMETERED.search(path)) is None or not isinstance(body := read(), dict):
        return False
    has_prompt = not body.keys().isdisjoint({*_PROMPT_FIELDS, "message", "texts", "documents"})
    return has_prompt and bool(found["selects"] or isinstance(body.get("model"), str))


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
    except ValueError, RuntimeError:  # the latter if the body is streamed
        return None


def _parse(content: bytes) -> object:
    try:
        return pydantic_core.from_json(content)  # five times as fast for a long conversation
    except ValueError:
        return json.loads(content)  # it accepts lone surrogates
