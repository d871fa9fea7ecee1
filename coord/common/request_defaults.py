"""The values of request fields that a caller leaves unset, for gRPC and HTTP alike.

A node fills them in before it logs a request, so the state machine has no rule about them. Each one
replaces a value that the state machine rejects. `coord web` fills them in too, because its retries
must repeat the same request."""

from __future__ import annotations

import os
from collections.abc import Callable, Mapping
from typing import Any, Final

TTL_MS: Final = 15_000
PLAIN_DIALECT: Final = "plain"
"""The journal dialect of a worker that does not say which journals it reads."""

_Default = int | Callable[[Any], bytes | str]


def _signal_id(request: Any) -> str:
    """A retry with the same sequence must get the same ID, or it would be another request."""
    header = request.header
    if header.session_id and header.sequence:
        return f"request-{header.session_id}-{header.sequence}"
    return os.urandom(16).hex()


_DEFAULTS: Final[Mapping[str, Mapping[str, _Default]]] = {
    "OpenSessionRequest": {"ttl_ms": TTL_MS, "nonce": lambda _: os.urandom(24)},
    "ClaimRequest": {"max_tasks": 1, "lease_ttl_ms": TTL_MS},
    "WorkerHello": {"lease_ttl_ms": TTL_MS},
    "FetchRequest": {"max_messages": 1},
    "SignalRequest": {"signal_id": _signal_id},
}


def has_defaults(message_name: str) -> bool:
    """Return whether `fill_defaults` may change a message of coord.v1."""
    return message_name in _DEFAULTS


def fill_defaults(request: Any) -> bool:
    """Set the unset fields of a request that have defaults. Return whether there were any."""
    filled = False
    for name, default in _DEFAULTS.get(request.DESCRIPTOR.name, {}).items():
        if not getattr(request, name):
            setattr(request, name, default if isinstance(default, int) else default(request))
            filled = True
    return filled


def fill_dialect(claim: Any) -> bool:
    """Give the plain dialect to a claim that says nothing about journals. Return whether it did."""
    if claim.journal_format or claim.journal_dialect:
        return False
    claim.journal_dialect = PLAIN_DIALECT
    return True
