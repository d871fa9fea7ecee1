"""etcdserverpb.KV: the key-value store behind etcd v3's own API.

etcd's requests have no fields for deduplication. Clients request it in the gRPC metadata
`coord-session`, `coord-sequence` and `coord-acked-below`, as decimal numbers.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterable
from functools import partial

from coord.core.base.access import Span, Thing
from coord.core.base.bounds import MAX_TOKEN
from coord.core.base.levels import HIGHEST_LEVEL
from coord.core.base.refusal import Rejected
from coord.core.base.request import RequestId
from coord.core.batch import Command
from coord.core.kv.keys import keys_in
from coord.core.kv.reads import KvRangeReply
from coord.core.kv.transactions import KvTxn, check_rows
from coord.core.kv.writes import KvDelete
from coord.core.state import State
from coord.node.codec import kv as etcd
from coord.node.codec.commands import request_id as identity
from coord.node.codec.errors import DecodeError
from coord.node.codec.kinds import ROWS
from coord.node.codec.kv import KvKind
from coord.node.codec.replies import PART_KEYS
from coord.node.codec.row import Kind
from coord.node.codec.validate import validate_range, validate_request_id
from coord.node.rpc.call import SMALL_BYTES, Call, Method
from coord.node.rpc.etcd import answers as etcd_answers
from coord.node.rpc.needs import reads
from coord.node.rpc.services.context import Backend
from coord.node.rpc.status import etcd_refusal
from coord.node.runtime import errors
from coord.node.runtime.errors import CallError
from coord.pb import etcd_rpc_pb2 as pb

_PATH = "/etcdserverpb.KV/"
_SESSION_KEY = "coord-session"
_SEQUENCE_KEY = "coord-sequence"
_ACKED_KEY = "coord-acked-below"


class EtcdKvService:
    """The methods Range, Put, DeleteRange, Txn and Compact."""

    def __init__(self, backend: Backend) -> None:
        self._backend = backend

    def methods(self) -> Iterable[Method]:
        """Yield the methods of this service."""
        for kind in KvKind:
            yield Method(
                ROWS[kind].path,
                partial(self._write, kind),
                needs=None,
                writes=True,
                answer_bytes=partial(etcd_answers.bound_of_write, kind),
            )
        yield Method(
            f"{_PATH}Range",
            self.range,
            needs=reads(Thing.KEY, _keys),
            local_if=_may_be_stale,
            answer_bytes=etcd_answers.bound_of_read,
        )

    async def _write(self, kind: Kind, call: Call) -> bytes:
        backend = self._backend
        command, _ = backend.decode(kind, call, etcd_refusal)
        request_id = identity_in(call)
        self._refuse_large(call, command, request_id)
        reply = await backend.submit(kind, call, command, request_id)
        if isinstance(reply, Rejected):
            raise etcd_refusal(reply)
        await call.room(etcd_answers.size_of(reply), applied=True)
        return backend.respond(call, kind, command, reply)

    def _refuse_large(self, call: Call, command: Command, request_id: RequestId | None) -> None:
        """Refuse a command before it is logged, if applying it would refuse it for the number of
        rows it names. A possible repeat is not refused here: its first attempt may have been
        applied, and only apply knows."""
        repeatable = request_id is not None and request_id.sequence > 0
        if repeatable or not isinstance(command, KvDelete | KvTxn):
            return
        refused = check_rows(self._backend.state.kv, command)
        if refused is not None:
            # Who may not touch these keys does not learn how many there are.
            self._backend.authorize(call, command)
            raise etcd_refusal(refused)

    async def range(self, call: Call) -> bytes:
        """Read keys. A `serializable` request, or one with the metadata for a stale read, reads the
        applied state of this node without asking any other."""
        backend = self._backend
        request = call.parse(pb.RangeRequest)
        try:
            command = etcd.range_of(request)
        except DecodeError as error:
            raise errors.invalid(str(error)) from error
        refused = validate_range(command, HIGHEST_LEVEL)
        if refused is not None:
            raise etcd_refusal(refused)
        # A single key is usually small, so its size is determined after the read.
        size = etcd_answers.MOST_BYTES if command.range_end else 0
        if request.serializable:
            await call.room(size)
            state = backend.read_stale(call)
        else:
            state = await backend.read(call, answer_bytes=size)
        reply = state.kv.range(command, state.key_revision)
        if isinstance(reply, Rejected):
            raise etcd_refusal(reply)
        backend.encoder.at(backend.leadership.term, state.revision)
        if not size:
            await self._room_for(call, reply)
        if len(reply.kvs) <= PART_KEYS:
            return backend.encoder.encode_range(reply)
        parts = []
        for part in backend.encoder.range_parts(reply):
            parts.append(part)
            if len(parts) > 1:
                await asyncio.sleep(0)
        return b"".join(parts)

    async def _room_for(self, call: Call, reply: KvRangeReply) -> None:
        size = sum([len(kv.value) for kv in reply.kvs])
        if size > SMALL_BYTES:
            await call.room(size)


def _keys(state: State, namespace: str, call: Call) -> Iterable[Span]:
    request = call.parse(pb.RangeRequest)
    return (keys_in(request.key, request.range_end),)


def _may_be_stale(call: Call) -> bool:
    if call.asks_stale:
        return True
    try:
        return call.parse(pb.RangeRequest).serializable
    except CallError:
        return False  # the node that serves the call reports the error


def identity_in(call: Call) -> RequestId | None:
    """Return the request id in the metadata of a call, if any. Raises CallError."""
    metadata = call.metadata
    if _SESSION_KEY not in metadata:
        return None
    numbers = []
    for key in (_SESSION_KEY, _SEQUENCE_KEY, _ACKED_KEY):
        text = metadata.get(key, "0")
        if not isinstance(text, str) or not text.isascii() or not text.isdigit():
            raise errors.invalid(f"metadata {key} is {text!r}; it must be a decimal number", key)
        numbers.append(int(text[:21]))
    request_id = identity(*numbers)
    refused = validate_request_id(request_id)
    if refused is not None:
        raise etcd_refusal(refused)
    if numbers[2] > MAX_TOKEN:  # unchecked without a sequence, and too large for a log entry
        raise errors.invalid(f"metadata {_ACKED_KEY} must be at most {MAX_TOKEN}", _ACKED_KEY)
    return request_id
