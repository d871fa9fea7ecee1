"""coord.v1.Keys: the versions of a key."""

from __future__ import annotations

from collections.abc import Iterable

from coord.core.base.access import Span, Thing, only
from coord.core.base.limits import LIMITS
from coord.core.base.paging import page_limit
from coord.core.kv.versions import key_versions
from coord.core.state import State
from coord.node.rpc.call import Call, Method, read_method
from coord.node.rpc.needs import reads
from coord.node.rpc.paging import MAX_PAGE_BYTES
from coord.node.rpc.services.context import Backend
from coord.node.runtime import errors
from coord.pb import key_history_pb2 as pb

_MAX_VERSIONS = 1_000  # of one page
_ANSWER_BYTES = MAX_PAGE_BYTES + LIMITS.max_value_bytes


def _key(state: State, namespace: str, call: Call) -> Iterable[Span]:
    return (only(call.parse(pb.KeyHistoryRequest).key),)


class KeyHistoryService:
    """Reads of the key-value store's undo log."""

    def __init__(self, backend: Backend) -> None:
        self._backend = backend

    def methods(self) -> Iterable[Method]:
        """Yield the methods of this service."""
        needs = reads(Thing.KEY, _key)
        yield read_method("/coord.v1.Keys/History", self.history, needs, _ANSWER_BYTES)

    async def history(self, call: Call) -> bytes:
        """Return a page of a key's versions, newest first."""
        request = call.parse(pb.KeyHistoryRequest)
        if not 0 < len(request.key) <= LIMITS.max_key_bytes:
            raise errors.invalid(f"key must be 1 to {LIMITS.max_key_bytes} bytes long", "key")
        state = await self._backend.read(call, answer_bytes=_ANSWER_BYTES)
        count = min(page_limit(state.limits, request.limit), _MAX_VERSIONS)
        found, more = key_versions(state.kv, request.key, count, request.before_revision)
        versions = [pb.KeyVersion(**one._asdict()) for one in found]
        return self._backend.show(pb.KeyHistoryResponse(versions=versions, more=more))
