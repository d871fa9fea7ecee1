"""The endpoints to talk to, as people write them: HOST:PORT, separated by commas."""

from __future__ import annotations

import os
import re
from collections.abc import Iterable
from typing import Final

from coord.embedded.sockets import socket_of

DEFAULT_ENDPOINTS: Final = "127.0.0.1:7400"
VARIABLE: Final = "COORD_ENDPOINTS"

_ENDPOINT = re.compile(r"(\[[0-9A-Fa-f:.%]+\]|[^\s:/,\[\]]+):(\d{1,5})")


def are_given(given: str | Iterable[str] | None) -> bool:
    """Return whether somebody has said which endpoints to talk to."""
    return given is not None or bool(os.environ.get(VARIABLE, "").strip())


def endpoints_of(given: str | Iterable[str] | None) -> tuple[str, ...]:
    """Return the endpoints that are given. Without any, return those of COORD_ENDPOINTS, or else
    that of this machine. Raises a ValueError that names the endpoint if one is not HOST:PORT."""
    source = ""
    if given is None:
        given = os.environ.get(VARIABLE, "").strip()
        source = f" (from {VARIABLE})" if given else ""
        given = given or DEFAULT_ENDPOINTS
    parts = given.split(",") if isinstance(given, str) else given
    endpoints = tuple(_checked(part, source) for part in parts if part != "")
    if not endpoints:
        raise ValueError("at least one endpoint is needed (HOST:PORT)")
    return endpoints


def _checked(endpoint: str, source: str) -> str:
    if not isinstance(endpoint, str):
        raise TypeError(f"an endpoint must be a HOST:PORT string, not {type(endpoint).__name__}")
    endpoint = endpoint.strip()
    if socket_of(endpoint) is not None:  # an embedded store
        return endpoint
    found = _ENDPOINT.fullmatch(endpoint)
    if not found or not 0 < int(found[2]) < 65_536:
        raise ValueError(f"endpoint {endpoint[:200]!r} is not HOST:PORT{source}")
    return endpoint
