"""The conversion of core replies to the bytes of the response message for the request.

The header is the first field of every response, and it is the same for all replies of a node at one
revision. So its bytes are made once and put before the rest: in protobuf, concatenating the bytes
of two messages merges them. List items are created in place (`add`), because a message that is
created first and then added to a list is serialized to be copied.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any, Final

from google.protobuf.message import Message

from coord.core.kv.reads import KvRangeReply
from coord.node.codec import kv, wire
from coord.node.codec.kinds import ETCD_KINDS, ROWS
from coord.node.codec.lookup import Lookup
from coord.node.codec.row import KindRow
from coord.pb import common_pb2
from coord.pb import etcd_rpc_pb2 as etcd_pb

_HEADER_FIELD: Final = 1
PART_KEYS: Final = 1_000


class ReplyEncoder:
    """The reply encoder of one node. `at` sets the term and the default revision.

    `etcd_cluster_id` and `etcd_member_id` are the numeric ids for the etcd API. Only tests pass
    their own `rows`."""

    __slots__ = ("_cluster_id", "_etcd_ids", "_header", "_node_id", "_revision", "_rows", "_term")

    def __init__(
        self,
        cluster_id: str,
        node_id: str,
        etcd_cluster_id: int,
        etcd_member_id: int,
        rows: Mapping[int, KindRow] = ROWS,
    ) -> None:
        self._rows = rows
        self._cluster_id = cluster_id
        self._node_id = node_id
        self._etcd_ids = (etcd_cluster_id, etcd_member_id)
        self._term = -1
        self._revision = -1
        self._header = b""

    def at(self, term: int, revision: int) -> None:
        """Set the term and the revision for all further headers."""
        if term == self._term and revision == self._revision:
            return
        self._term, self._revision = term, revision
        self._header = b""  # made when it is needed: etcd's responses have another

    def header(self) -> common_pb2.ResponseHeader:
        """Return the header of coord.v1 responses."""
        return common_pb2.ResponseHeader(
            cluster_id=self._cluster_id,
            node_id=self._node_id,
            term=self._term,
            revision=self._revision,
        )

    def etcd_header(self, revision: int) -> etcd_pb.ResponseHeader:
        """Return the header of an etcd response, with the revision of its reply."""
        cluster_id, member_id = self._etcd_ids
        return etcd_pb.ResponseHeader(
            cluster_id=cluster_id, member_id=member_id, revision=revision, raft_term=self._term
        )

    def with_header(self, message: Message) -> bytes:
        """Return the bytes of a coord.v1 response with the header, which `message` itself does not
        contain."""
        if not self._header:
            self._header = wire.field(_HEADER_FIELD, self.header().SerializeToString())
        return self._header + message.SerializeToString()

    def encode(self, kind: int, command: Any, reply: Any, lookup: Lookup) -> bytes:
        """Return the response bytes for a request of this kind and its reply.

        `reply` must not be a `Rejected`: that becomes an error status, not a response."""
        return self.encode_message(kind, self.message(kind, command, reply, lookup))

    def message(self, kind: int, command: Any, reply: Any, lookup: Lookup) -> Message:
        """Return the response as a message. A coord.v1 response does not contain its header yet."""
        build = self._rows[kind].encode
        if build is None:
            response: Message = kv.response(reply, self.etcd_header(reply.revision))
            return response
        return build(command, reply, lookup)

    def encode_message(self, kind: int, message: Message) -> bytes:
        """Return the bytes of a result of `message`."""
        if kind in ETCD_KINDS:
            data: bytes = message.SerializeToString()
            return data
        return self.with_header(message)

    def encode_range(self, reply: KvRangeReply) -> bytes:
        """Return the response bytes of an etcd Range."""
        message = kv.range_response(reply, self.etcd_header(reply.revision))
        data: bytes = message.SerializeToString()
        return data

    def range_parts(self, reply: KvRangeReply) -> Iterator[bytes]:
        """Yield the response bytes of an etcd Range in parts to be concatenated. Each part takes a
        few ms."""
        first, rest = reply.kvs[:PART_KEYS], reply.kvs[PART_KEYS:]
        yield self.encode_range(reply._replace(kvs=first))
        for start in range(0, len(rest), PART_KEYS):
            kvs = [kv.key_value(one) for one in rest[start : start + PART_KEYS]]
            yield etcd_pb.RangeResponse(kvs=kvs).SerializeToString()
