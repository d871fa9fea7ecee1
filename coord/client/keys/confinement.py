"""Keeps a client with a named namespace to the keys that start with `NAMESPACE/`.

All namespaces share one key space, so equal names in two of them would otherwise be one key. This
prevents mistakes, and is no access control: only roles restrict what a caller can send."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from typing import Any, Final

from coord.client.context import ClientContext
from coord.client.transport.errors import InvalidArgumentError
from coord.common.advice import cited
from coord.workflow.sparing import is_caller_spared

_SHOWN_BYTES: Final = 200
_is_exempt: Final = ContextVar("is_exempt", default=False)


@contextmanager
def unconfined() -> Iterator[None]:
    """Allow every key in the block, for the SDK's own keys and an adapter's prefix."""
    with _is_exempt.set(True):
        yield


def namespace_prefix(core: ClientContext) -> str:
    """Return `NAMESPACE/`, or "" in the default namespace."""
    namespace = core.caller.discovery.access.namespace
    return f"{namespace}/" if namespace else ""


def allowed_prefix(core: ClientContext) -> str:
    """Return the prefix that the caller's keys must have, which is "" if it may use all."""
    prefix = namespace_prefix(core)
    return "" if not prefix or _is_exempt.get() or is_caller_spared() else prefix


def confine(core: ClientContext, request: Any) -> None:
    """Raise InvalidArgumentError if a request names a key that the caller may not use."""
    if core.caller.discovery.access.namespace:
        for key, range_end in _ranges_in(request):
            check_key(core, key, range_end)


def check_key(core: ClientContext, key: str | bytes, range_end: bytes = b"") -> None:
    """Like `confine`, for one key or range."""
    if not (prefix := allowed_prefix(core)):
        return
    first, start = _encoded(key), _encoded(prefix)
    if first.startswith(start) and range_end != b"\0" and range_end <= start[:-1] + b"0":
        return
    shown = first[:_SHOWN_BYTES].strip(b"\0").decode(errors="backslashreplace")
    what = f"the range that starts at {shown!r} reaches" if range_end else f"{shown!r} is"
    raise InvalidArgumentError(
        f"{what} outside namespace {prefix[:-1]!r}, whose keys start with "
        f"{prefix!r}: add that prefix, or use a client without a namespace. To keep data that is "
        f"stored without the prefix, run {cited('coord kv move', 'PREFIX')} in this namespace",
        "INVALID_ARGUMENT",
        {"field": "key", "namespace": prefix[:-1]},
    )


def _encoded(text: str | bytes) -> bytes:
    return text.encode(errors="surrogateescape") if isinstance(text, str) else text


def _ranges_in(message: Any) -> Iterator[tuple[str | bytes, bytes]]:
    match message.DESCRIPTOR.name:
        case "RangeRequest" | "DeleteRangeRequest" | "Compare" | "WatchCreateRequest":
            yield message.key, message.range_end
        case "PutRequest" | "KeyHistoryRequest" | "UnlockRequest":
            yield message.key, b""
        case "LockRequest" | "CampaignRequest" | "LeaderRequest":  # etcd's are made of keys
            yield message.name + b"/", b""
        case "ProclaimRequest" | "ResignRequest":
            yield message.leader.key, b""
        case "TxnRequest":
            for part in *message.compare, *message.success, *message.failure:
                yield from _ranges_in(part)
        case "RequestOp" | "WatchRequest":
            for _, part in message.ListFields():
                yield from _ranges_in(part)
        case "FencedTxnRequest":
            yield from _ranges_in(message.txn)
            yield from ((one, b"") for one in message.own)
