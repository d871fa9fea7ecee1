"""Reads and deletions of more keys than a node takes at once, in pages.

A read in pages shows the keys at one revision. A deletion in pages is not one step: others may see,
and change, the keys in between."""

from __future__ import annotations

from collections.abc import AsyncIterator, Awaitable, Callable
from copy import copy
from typing import Final

from coord.client.transport.errors import InvalidArgumentError
from coord.client.types import RangeResult
from coord.pb import etcd_rpc_pb2 as pb

FIRST_PAGE_KEYS: Final = 5_000
DELETED_AT_ONCE: Final = 500
_PROBED_KEYS: Final = 500  # a part of a range must allow pages of this many keys

Ask = Callable[[pb.RangeRequest], Awaitable[pb.RangeResponse]]


def can_be_paged(request: pb.RangeRequest) -> bool:
    """Return whether its pages make up the whole: the keys are in their own order, and not only
    counted."""
    in_order = request.sort_order == pb.RangeRequest.NONE
    return bool(request.range_end) and in_order and not request.count_only


def is_too_large(error: InvalidArgumentError) -> bool:
    """Return whether the node says that what was asked for does not fit in one answer."""
    return error.reason in ("TOO_LARGE", "MESSAGE_TOO_LARGE")


async def read_in_pages(ask: Ask, request: pb.RangeRequest) -> pb.RangeResponse:
    """Return the whole range, from the answers to smaller requests. All pages show the keys as they
    were at the revision of the first page. Raises RevisionError if that revision is compacted
    meanwhile."""
    if request.revision <= 0:
        return await _read_pages(ask, request)
    whole = pb.RangeResponse()
    async for part, sample in _readable_parts(ask, request):
        whole.header.CopyFrom(sample.header)
        whole.count += sample.count
        part.limit = request.limit - len(whole.kvs) if request.limit else sample.count
        if sample.count and part.limit:
            whole.kvs.extend((await _read_pages(ask, part)).kvs)
    whole.more = len(whole.kvs) < whole.count
    return whole


async def _readable_parts(
    ask: Ask, request: pb.RangeRequest
) -> AsyncIterator[tuple[pb.RangeRequest, pb.RangeResponse]]:
    """Yield requests for consecutive parts of a range, each with a response that counts its keys.

    At a past revision, a node visits every key of the range that has changed since, whatever the
    limit. If those are too many, as after a large deletion, only a narrower range helps."""
    first, ends = request.key, [request.range_end]
    while ends:
        part = copy(request)
        part.key, part.range_end, part.serializable = first, ends[-1], False
        probe = copy(part)
        probe.keys_only, probe.limit = True, _PROBED_KEYS
        try:
            sample = await ask(probe)
        except InvalidArgumentError as error:
            middle = _middle(first, ends[-1])
            if not is_too_large(error) or middle <= first:
                raise
            ends.append(middle)
        else:
            yield part, sample
            first = ends.pop()


def _middle(first: bytes, end: bytes) -> bytes:
    """Return the key halfway through a range. An `end` of one zero byte means no upper bound."""
    width = max(len(first), len(end)) + 1
    low = int.from_bytes(first.ljust(width, b"\0"))
    high = 1 << 8 * width if end == b"\0" else int.from_bytes(end.ljust(width, b"\0"))
    return ((low + high) // 2).to_bytes(width).rstrip(b"\0")


async def _read_pages(ask: Ask, request: pb.RangeRequest) -> pb.RangeResponse:
    whole = pb.RangeResponse()
    page = pb.RangeRequest()
    page.CopyFrom(request)
    most = FIRST_PAGE_KEYS
    while True:
        left = request.limit - len(whole.kvs) if request.limit else most
        page.limit = min(most, left)
        try:
            reply = await ask(page)
        except InvalidArgumentError as error:
            if not is_too_large(error) or page.limit == 1:
                raise
            most = max(1, page.limit // 4)
            continue
        if not whole.kvs:
            whole.header.CopyFrom(reply.header)
            whole.count = reply.count
        whole.kvs.extend(reply.kvs)
        if not reply.more or len(whole.kvs) == request.limit:
            whole.more = reply.more
            return whole
        page.key = reply.kvs[-1].key + b"\0"
        page.revision = request.revision or whole.header.revision
        page.serializable = False  # another node may not have applied this revision yet


async def delete_in_pages(
    read_keys: Callable[[bytes, int], Awaitable[RangeResult]],
    delete: Callable[[bytes, bytes], Awaitable[int]],
    first: bytes,
) -> int:
    """Delete the keys that `read_keys` returns for a first key and a number, and return how many
    there were."""
    deleted = 0
    while True:
        page = await read_keys(first, DELETED_AT_ONCE)
        if not page.kvs:
            return deleted
        end = page.kvs[-1].key + b"\0"
        deleted += await delete(first, end)
        if not page.more:
            return deleted
        first = end
