"""The event in a request whose signature is valid."""

from __future__ import annotations

import hashlib
import json
import math
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any, Final
from urllib.parse import parse_qsl

from coord.client.serializer.surrogates import well_formed_json
from coord.integrations.bodies import RejectedError
from coord.integrations.webhooks.signatures import standard_header

_MAX_DEPTH: Final = 200


@dataclass(frozen=True)
class Event:
    """A verified delivery. `id` stays the same in a redelivery. `type` is the provider's name for
    the event, or empty. `data` is the parsed body, and `body` the raw one."""

    id: str
    type: str
    data: Any = field(repr=False)
    headers: Mapping[str, str] = field(repr=False)
    body: bytes = field(repr=False)


def read_event(provider: str, headers: Mapping[str, str], body: bytes) -> tuple[Event, bytes]:
    """Return the event of a request, and its data as JSON. Raises RejectedError."""
    try:
        payload = well_formed_json(_json_in(provider, headers, body))
        data = json.loads(payload.decode(), parse_float=_finite, parse_constant=_finite)
    except ValueError, RecursionError:
        raise RejectedError(400, "the body is not valid JSON in UTF-8") from None
    kind = _text(data, "type")
    if provider == "standard":
        event_id = standard_header(headers, "id")
    elif provider == "github":
        event_id = _required(headers.get("x-github-delivery"), "the header x-github-delivery")
        kind = headers.get("x-github-event", "")
    elif provider == "stripe":
        event_id = _required(_text(data, "id"), "the field id")
    else:  # Slack's commands and interactions have no ID, but a unique trigger in their bodies
        event_id = _text(data, "event_id") or hashlib.sha256(body).hexdigest()
        kind = _text(data, "event", "type") or kind or _text(data, "command")
    return Event(event_id, kind, data, headers, body), payload


def is_too_deep(data: Any) -> bool:
    """Return whether parsed JSON is nested so deeply that encoding it again may fail."""
    level = [data]
    for _ in range(_MAX_DEPTH):
        containers = (one for one in level if isinstance(one, dict | list))
        level = [x for one in containers for x in (one.values() if isinstance(one, dict) else one)]
    return bool(level)


def receipt_id(event: Event) -> str:
    """Return the ID of an event as a valid message ID."""
    if len(event.id) <= 200 and event.id.isascii() and event.id.isprintable():
        return event.id
    return hashlib.sha256(event.id.encode(errors="surrogatepass")).hexdigest()


def _json_in(provider: str, headers: Mapping[str, str], body: bytes) -> bytes:
    """GitHub and Slack also send forms. curl labels JSON as one by default."""
    is_form = "x-www-form-urlencoded" in headers.get("content-type", "").lower()
    if not is_form or provider not in ("github", "slack") or body.lstrip()[:1] in b"{[":
        return body
    pairs = parse_qsl(body.decode(), keep_blank_values=True, strict_parsing=True, errors="strict")
    form = dict(pairs)
    return (form["payload"] if "payload" in form else json.dumps(form)).encode()


def _finite(number: str) -> float:
    """Python's parser accepts NaN and 1e999, but no action could store them."""
    if not math.isfinite(value := float(number)):
        raise RejectedError(400, "the body is not valid JSON: a number is NaN or infinite")
    return value


def _text(data: Any, *path: str) -> str:
    for name in path:
        data = data.get(name) if isinstance(data, dict) else None
    return data if isinstance(data, str) else ""


def _required(event_id: str | None, where: str) -> str:
    if not event_id:
        raise RejectedError(400, f"{where} is missing, so a redelivery could not be recognized")
    return event_id
