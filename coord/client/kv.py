"""A revisioned key-value store, accessed through the etcd v3 KV service.

Keys are bytes or strings, which are encoded as UTF-8. Writes are deduplicated, so a retry after a
lost response neither writes twice nor fails a comparison because of its own first attempt.
"""

from __future__ import annotations

from collections.abc import Awaitable, Sequence
from typing import Literal

from coord.client.context import ClientContext
from coord.client.durations import Duration
from coord.client.keys.confinement import confine
from coord.client.keys.watch import Subscription, Watch, key_value_of
from coord.client.keys.watching import Watching
from coord.client.kv_pages import can_be_paged, delete_in_pages, is_too_large, read_in_pages
from coord.client.paging import Pager
from coord.client.primitives.fences import Fences, fenced_txn
from coord.client.transport.channel import ClientMethod
from coord.client.transport.errors import InvalidArgumentError
from coord.client.transport.stale import Stale
from coord.client.types import DeleteResult, KeyValue, KeyVersion, PutResult, RangeResult, TxnResult
from coord.common.records import dataclass
from coord.pb import etcd_rpc_pb2 as pb
from coord.pb import key_history_pb2

_SERVICE = "/etcdserverpb.KV/"
GET_KEY = ClientMethod(_SERVICE + "Range", pb.RangeRequest, pb.RangeResponse)
RANGE = ClientMethod(_SERVICE + "Range", pb.RangeRequest, pb.RangeResponse, bulky=True)
PUT = ClientMethod(_SERVICE + "Put", pb.PutRequest, pb.PutResponse)
DELETE_RANGE = ClientMethod(_SERVICE + "DeleteRange", pb.DeleteRangeRequest, pb.DeleteRangeResponse)
TXN = ClientMethod(_SERVICE + "Txn", pb.TxnRequest, pb.TxnResponse)
COMPACT = ClientMethod(_SERVICE + "Compact", pb.CompactionRequest, pb.CompactionResponse)
KEY_HISTORY = ClientMethod(
    "/coord.v1.Keys/History",
    key_history_pb2.KeyHistoryRequest,
    key_history_pb2.KeyHistoryResponse,
    bulky=True,
)

Key = str | bytes
Relation = Literal["=", "!=", "<", ">"]
SortBy = Literal["key", "version", "create", "mod", "value"]

_RELATIONS: dict[str, pb.Compare.CompareResult] = {
    "=": pb.Compare.EQUAL,
    "!=": pb.Compare.NOT_EQUAL,
    "<": pb.Compare.LESS,
    ">": pb.Compare.GREATER,
}
_TARGETS: dict[str, pb.RangeRequest.SortTarget] = {
    "key": pb.RangeRequest.KEY,
    "version": pb.RangeRequest.VERSION,
    "create": pb.RangeRequest.CREATE,
    "mod": pb.RangeRequest.MOD,
    "value": pb.RangeRequest.VALUE,
}
_FILTERS: dict[str | None, list[pb.WatchCreateRequest.FilterType]] = {
    None: [],
    "put": [pb.WatchCreateRequest.NODELETE],
    "delete": [pb.WatchCreateRequest.NOPUT],
}
_NOT_BYTES: tuple[type, ...] = (int, float, list, tuple, set, dict, type(None))
"""bytes() accepts some of these, and would store 5 as five zero bytes."""


def to_bytes(text: Key) -> bytes:
    if type(text) is bytes:
        return text
    if isinstance(text, str):
        return text.encode()
    if isinstance(text, _NOT_BYTES):
        raise TypeError(
            f"keys and values must be str or bytes, not {type(text).__name__}: "
            "convert it with str() or json.dumps()"
        )
    return bytes(text)


def prefix_end(prefix: Key) -> bytes:
    """Return the range end that covers all keys with this prefix, or b"\\0" if the range is
    unbounded."""
    key = to_bytes(prefix).rstrip(b"\xff")
    return key[:-1] + bytes([key[-1] + 1]) if key else b"\0"


@dataclass(frozen=True, slots=True)
class Compare:
    """A condition of a transaction. With `range_end`, it must be true for every key in the
    range."""

    target: Literal["version", "create", "mod", "value", "lease"]
    key: Key
    relation: Relation
    operand: int | Key
    range_end: Key = b""

    @classmethod
    def value(cls, key: Key, relation: Relation, value: Key) -> Compare:
        return cls("value", key, relation, value)

    @classmethod
    def version(cls, key: Key, relation: Relation, version: int) -> Compare:
        return cls("version", key, relation, version)

    @classmethod
    def mod_revision(cls, key: Key, relation: Relation, revision: int) -> Compare:
        return cls("mod", key, relation, revision)

    @classmethod
    def create_revision(cls, key: Key, relation: Relation, revision: int) -> Compare:
        return cls("create", key, relation, revision)

    @classmethod
    def exists(cls, key: Key) -> Compare:
        return cls("create", key, ">", 0)

    @classmethod
    def missing(cls, key: Key) -> Compare:
        return cls("create", key, "=", 0)


@dataclass(frozen=True, slots=True)
class Get:
    """A transaction operation that reads one key, or the range from `key` up to `range_end`."""

    key: Key
    range_end: Key = b""
    limit: int = 0


@dataclass(frozen=True, slots=True)
class Put:
    """A transaction operation that writes a key."""

    key: Key
    value: Key
    lease: int = 0
    prev_kv: bool = False


@dataclass(frozen=True, slots=True)
class Delete:
    """A transaction operation that deletes one key, or the range from `key` up to `range_end`."""

    key: Key
    range_end: Key = b""
    prev_kv: bool = False


@dataclass(frozen=True, slots=True)
class Txn:
    """A nested transaction."""

    compare: tuple[Compare, ...] = ()
    success: tuple[Op, ...] = ()
    failure: tuple[Op, ...] = ()


Op = Get | Put | Delete | Txn


class Kv:
    """Read and write key-value pairs. Reads are linearizable unless you pass `stale` (see `Stale`)
    or etcd's `serializable` option.

    In a named namespace, every key and range must be within `NAMESPACE/`. Any other raises
    InvalidArgumentError."""

    def __init__(self, core: ClientContext) -> None:
        self._core = core
        self._watching = Watching(core)

    async def get(
        self,
        key: Key,
        *,
        revision: int = 0,
        serializable: bool = False,
        stale: Stale | None = None,
        timeout_ms: Duration | None = None,
    ) -> KeyValue | None:
        """Return a key's entry, or None if the key does not exist. Pass `revision` to read it at an
        earlier revision."""
        found = await self.range(
            key, revision=revision, serializable=serializable, stale=stale, timeout_ms=timeout_ms
        )
        return found.kvs[0] if found.kvs else None

    async def get_prefix(
        self,
        prefix: Key,
        *,
        limit: int = 0,
        revision: int = 0,
        stale: Stale | None = None,
        timeout_ms: Duration | None = None,
    ) -> list[KeyValue]:
        """Return the entries whose keys start with `prefix`, sorted by key."""
        found = await self.range(
            _first_key(prefix),
            prefix_end(prefix),
            limit=limit,
            revision=revision,
            stale=stale,
            timeout_ms=timeout_ms,
        )
        return list(found.kvs)

    async def range(
        self,
        key: Key,
        range_end: Key = b"",
        *,
        limit: int = 0,
        revision: int = 0,
        sort_by: SortBy = "key",
        descending: bool = False,
        keys_only: bool = False,
        count_only: bool = False,
        serializable: bool = False,
        stale: Stale | None = None,
        timeout_ms: Duration | None = None,
    ) -> RangeResult:
        """Return one key, or the range from `key` up to but excluding `range_end`. A `range_end` of
        b"\\0" means no upper bound.

        If the result is too large for one response, the client reads it in pages at a single
        revision. Paging requires the default order by key; with any other order, such a read is
        rejected and you must request fewer keys.
        """
        sorted_ = sort_by != "key" or descending
        order = pb.RangeRequest.DESCEND if descending else pb.RangeRequest.ASCEND
        request = pb.RangeRequest(
            key=to_bytes(key),
            range_end=to_bytes(range_end),
            limit=limit,
            revision=revision,
            sort_order=order if sorted_ else pb.RangeRequest.NONE,
            sort_target=_TARGETS[sort_by],
            keys_only=keys_only,
            count_only=count_only,
            serializable=serializable,
        )
        confine(self._core, request)
        method = RANGE if range_end else GET_KEY
        deadline = self._core.deadline(timeout_ms)
        if stale is not None:
            stale.begin()

        def ask(one: pb.RangeRequest) -> Awaitable[pb.RangeResponse]:
            return self._core.ask(method, one, deadline, stale)

        try:
            return _range(await ask(request))
        except InvalidArgumentError as error:
            if not (is_too_large(error) and can_be_paged(request)):
                raise
        return _range(await read_in_pages(ask, request))

    async def history(
        self,
        key: Key,
        *,
        limit: int | None = None,
        before_revision: int = 0,
        stale: Stale | None = None,
        timeout_ms: Duration | None = None,
    ) -> list[KeyVersion]:
        """Return up to `limit` writes and deletions of a key, newest first, optionally only those
        before a revision. Versions that were replaced before the last compaction are gone."""
        request = key_history_pb2.KeyHistoryRequest(
            key=to_bytes(key), before_revision=before_revision
        )
        confine(self._core, request)
        pager = Pager(self._core, timeout_ms, limit, stale)
        pages = pager.pages(KEY_HISTORY, request, "versions", before_revision="revision")
        return [
            KeyVersion(one.revision, None if one.deleted else one.value, one.version)
            async for reply in pages
            for one in reply.versions
        ]

    async def put(
        self,
        key: Key,
        value: Key,
        *,
        lease: int = 0,
        fence: Fences | None = None,
        timeout_ms: Duration | None = None,
    ) -> int:
        """Set a key and return the revision of the write."""
        if fence is not None:
            put = Put(key, value, lease)
            return (await self.txn((), [put], fence=fence, timeout_ms=timeout_ms)).revision
        request = pb.PutRequest(key=to_bytes(key), value=to_bytes(value), lease=lease)
        confine(self._core, request)
        deadline = self._core.deadline(timeout_ms)
        reply = await self._core.writer.write_with_metadata(PUT, request, deadline)
        return reply.header.revision

    async def delete(
        self, key: Key, *, fence: Fences | None = None, timeout_ms: Duration | None = None
    ) -> bool:
        """Delete a key. Returns False if it did not exist."""
        result = await self.delete_range(key, fence=fence, timeout_ms=timeout_ms)
        return result.deleted > 0

    async def delete_prefix(
        self, prefix: Key, *, fence: Fences | None = None, timeout_ms: Duration | None = None
    ) -> int:
        """Delete all keys that start with `prefix`, and return how many were deleted.

        The deletion is atomic if it fits in one request; otherwise the keys are deleted in pages.
        Use `delete_range` if it must be atomic.
        """
        end = prefix_end(prefix)
        deadline = self._core.deadline(timeout_ms)

        async def delete(first: bytes, page_end: bytes) -> int:
            left_ms = max(1, deadline.remaining_ms)
            result = await self.delete_range(first, page_end, fence=fence, timeout_ms=left_ms)
            if result.deleted and self._core.on_deletion:
                self._core.on_deletion(result.revision)
            return result.deleted

        async def read_keys(first: bytes, limit: int) -> RangeResult:
            left_ms = max(1, deadline.remaining_ms)
            return await self.range(first, end, limit=limit, keys_only=True, timeout_ms=left_ms)

        try:
            return await delete(_first_key(prefix), end)
        except InvalidArgumentError as error:
            if not is_too_large(error):
                raise
        return await delete_in_pages(read_keys, delete, _first_key(prefix))

    async def delete_range(
        self,
        key: Key,
        range_end: Key = b"",
        *,
        prev_kv: bool = False,
        fence: Fences | None = None,
        timeout_ms: Duration | None = None,
    ) -> DeleteResult:
        """Atomically delete one key, or the range from `key` up to but excluding `range_end`.

        A range with too many keys for one request is rejected (TOO_LARGE).
        """
        request = pb.DeleteRangeRequest(
            key=to_bytes(key), range_end=to_bytes(range_end), prev_kv=prev_kv
        )
        confine(self._core, request)
        if fence is not None:
            txn = pb.TxnRequest(success=[pb.RequestOp(request_delete_range=request)])
            reply = await fenced_txn(self._core, fence, txn, timeout_ms)
            return _delete(reply.responses[0].response_delete_range)
        deadline = self._core.deadline(timeout_ms)
        return _delete(await self._core.writer.write_with_metadata(DELETE_RANGE, request, deadline))

    async def txn(
        self,
        compare: Sequence[Compare] = (),
        success: Sequence[Op] = (),
        failure: Sequence[Op] = (),
        *,
        fence: Fences | None = None,
        timeout_ms: Duration | None = None,
    ) -> TxnResult:
        """Atomically run the `success` operations if all comparisons are true, and the `failure`
        operations otherwise.

        With `fence`, one `Fence` or a list, neither branch runs unless the task's lease or the
        grant is still current; the call then raises StaleFencingTokenError. The other writes take
        `fence` too."""
        request = _txn_message(Txn(tuple(compare), tuple(success), tuple(failure)))
        confine(self._core, request)
        if fence is not None:
            return _txn(await fenced_txn(self._core, fence, request, timeout_ms))
        deadline = self._core.deadline(timeout_ms)
        return _txn(await self._core.writer.write_with_metadata(TXN, request, deadline))

    async def compare_and_set(
        self,
        key: Key,
        expected_mod_revision: int,
        value: Key,
        *,
        fence: Fences | None = None,
        timeout_ms: Duration | None = None,
    ) -> bool:
        """Set a key only if its `mod_revision` equals `expected_mod_revision`. Pass 0 to require
        that the key does not exist."""
        result = await self.txn(
            [Compare.mod_revision(key, "=", expected_mod_revision)],
            [Put(key, value)],
            fence=fence,
            timeout_ms=timeout_ms,
        )
        return result.succeeded

    def watch(
        self,
        key: Key,
        range_end: Key = b"",
        *,
        prefix: bool = False,
        revision: int = 0,
        prev_kv: bool = False,
        only: Literal["put", "delete"] | None = None,
        progress: bool = False,
        timeout_ms: Duration | None = None,
    ) -> Watch:
        """Watch one key, the range from `key` up to but excluding `range_end`, or with `prefix` all
        keys that start with `key`. See `Watch`.

        The events start at `revision`, or by default when the watch is established. `prev_kv` adds
        the previous entries, `only` selects one type of event, and `progress` adds a notice about
        every 5 s while the cluster's revision grows. `timeout_ms` limits the time to establish the
        watch; after that, it outlasts any outage.
        """
        if prefix and range_end:
            raise ValueError("pass either range_end or prefix=True, not both")
        if not key and not prefix:
            raise ValueError("key must not be empty; pass prefix=True to watch all keys")
        if revision < 0:
            raise ValueError(f"revision must be 0 or more, not {revision}")
        if only not in _FILTERS:
            raise ValueError(f"only must be 'put', 'delete' or None, not {only!r}")
        request = pb.WatchCreateRequest(
            key=_first_key(key),
            range_end=prefix_end(key) if prefix else to_bytes(range_end),
            start_revision=revision,
            filters=_FILTERS[only],
            prev_kv=prev_kv,
            fragment=True,
        )
        confine(self._core, request)
        within_ms = self._core.deadline(timeout_ms).timeout_ms
        return Watch(self._watching, Subscription(request, progress=progress), within_ms)

    async def compact(self, revision: int, *, timeout_ms: Duration | None = None) -> None:
        """Discard the history before `revision`."""
        request = pb.CompactionRequest(revision=revision)
        deadline = self._core.deadline(timeout_ms)
        await self._core.writer.write_with_metadata(COMPACT, request, deadline)

    async def _close(self) -> None:
        await self._watching.close()


def _first_key(prefix: Key) -> bytes:
    return to_bytes(prefix) or b"\0"  # an empty key is not allowed; this is the first one there is


def _txn_message(txn: Txn) -> pb.TxnRequest:
    """Build the parts in place, because a message that is added to another one is copied."""
    message = pb.TxnRequest()
    for one in txn.compare:
        _fill_compare(message.compare.add(), one)
    for op in txn.success:
        _fill_op(message.success.add(), op)
    for op in txn.failure:
        _fill_op(message.failure.add(), op)
    return message


def _fill_compare(message: pb.Compare, compare: Compare) -> None:
    message.key, message.result = to_bytes(compare.key), _RELATIONS[compare.relation]
    if compare.range_end != b"":
        message.range_end = to_bytes(compare.range_end)
    operand = compare.operand
    if compare.target == "value":
        if isinstance(operand, int):
            raise TypeError("a value must be compared with bytes or a string")
        message.target, message.value = pb.Compare.VALUE, to_bytes(operand)
        return
    if not isinstance(operand, int):
        raise TypeError(f"{compare.target} must be compared with an integer")
    match compare.target:
        case "version":
            message.target, message.version = pb.Compare.VERSION, operand
        case "create":
            message.target, message.create_revision = pb.Compare.CREATE, operand
        case "mod":
            message.target, message.mod_revision = pb.Compare.MOD, operand
        case "lease":
            message.target, message.lease = pb.Compare.LEASE, operand


def _fill_op(message: pb.RequestOp, op: Op) -> None:
    match op:
        case Put():
            put = message.request_put
            put.key, put.value = to_bytes(op.key), to_bytes(op.value)
            if op.lease or op.prev_kv:
                put.MergeFrom(pb.PutRequest(lease=op.lease, prev_kv=op.prev_kv))
        case Get(key, range_end, limit):
            get = pb.RangeRequest(key=to_bytes(key), range_end=to_bytes(range_end), limit=limit)
            message.MergeFrom(pb.RequestOp(request_range=get))
        case Delete(key, range_end, prev_kv):
            delete = pb.DeleteRangeRequest(
                key=to_bytes(key), range_end=to_bytes(range_end), prev_kv=prev_kv
            )
            message.MergeFrom(pb.RequestOp(request_delete_range=delete))
        case Txn():
            message.MergeFrom(pb.RequestOp(request_txn=_txn_message(op)))
        case _:
            raise TypeError(
                f"a transaction takes Get, Put, Delete and Txn, not {type(op).__name__}"
            )


def _range(reply: pb.RangeResponse) -> RangeResult:
    kvs = tuple(key_value_of(kv) for kv in reply.kvs)
    return RangeResult(kvs, reply.more, reply.count, reply.header.revision)


def _put(reply: pb.PutResponse) -> PutResult:
    previous = key_value_of(reply.prev_kv) if reply.HasField("prev_kv") else None
    return PutResult(reply.header.revision, previous)


def _delete(reply: pb.DeleteRangeResponse) -> DeleteResult:
    return DeleteResult(
        reply.deleted, reply.header.revision, tuple(key_value_of(kv) for kv in reply.prev_kvs)
    )


def _txn(reply: pb.TxnResponse) -> TxnResult:
    responses: list[RangeResult | PutResult | DeleteResult | TxnResult] = []
    for response in reply.responses:
        match response.WhichOneof("response"):
            case "response_range":
                responses.append(_range(response.response_range))
            case "response_put":
                responses.append(_put(response.response_put))
            case "response_delete_range":
                responses.append(_delete(response.response_delete_range))
            case "response_txn":
                responses.append(_txn(response.response_txn))
    return TxnResult(reply.succeeded, reply.header.revision, tuple(responses))
