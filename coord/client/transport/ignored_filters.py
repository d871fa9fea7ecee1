"""Detects a listing whose filter a node has ignored, as one of an older release does during a
rolling upgrade. Its result would have rows that do not match."""

from __future__ import annotations

from typing import Any, Final

from coord.client.transport.errors import UnimplementedError

_SHARED: Final = ("error", "since_unix_ms", "until_unix_ms", "ids")

CONFIRMED_FIELDS: Final = {
    "/coord.v1.Tasks/List": ("type", "labels", *_SHARED),
    "/coord.v1.Waits/ListApprovals": ("queue", "states", "labels", *_SHARED),
    "/coord.v1.Workflows/List": ("states", *_SHARED),
}
"""The fields of each method's request that apply only if its response has `filtered`."""


def check_filtered(path: str, request: Any, reply: Any) -> None:
    """Raise UnimplementedError if the node has ignored a condition of the request."""
    ignored = [name for name in CONFIRMED_FIELDS[path] if getattr(request, name)]
    if ignored and not reply.filtered:
        raise UnimplementedError(
            f"the node runs an older release, which cannot filter this list by {', '.join(ignored)}"
            "; finish upgrading the nodes, or omit the filter",
            "UNIMPLEMENTED",
        )
