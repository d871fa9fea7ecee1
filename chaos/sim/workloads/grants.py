"""Clients of a semaphore and an election, in the profile `grants`.

A client waits in the replicated queue and asks again until it has its grant. It then makes fenced
writes, also long after the grant's TTL or its session has expired, until one is refused or it
releases the grant. The checkers of `chaos.checkers.grants` judge the history."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, Final

from chaos.checkers.grants import RELEASE, TAKE, WRITE
from chaos.sim.workloads.clients import SimClient
from coord.core.base.request import Done
from coord.core.kv.transactions import KvTxnReply
from coord.core.locks.commands import LockReply
from coord.node.codec.locks import LockKind
from coord.pb import etcd_rpc_pb2, fence_pb2, lock_pb2

_KINDS: Final[Sequence[tuple[str, int]]] = (("semaphore", 3), ("election", 1))
_TURNS: Final = 0.8  # share of the operations of a client
_RELEASES: Final = 0.3  # share of the operations of a holder
_TTLS_MS: Final = (0, 100, 300)
_WAITS_MS: Final = (0, 200, 1_000)


class GrantsClient(SimClient):
    """Each kind also serves as the name, and as the key of its calls in the history."""

    def __init__(self, *arguments: Any) -> None:
        super().__init__(*arguments)
        self._tokens: dict[str, int] = {}
        self._holders = {kind: self._new_value() for kind, _ in _KINDS}

    def _next(self) -> None:
        rng = self._rng
        if self.stopped or not self._session or rng.random() >= _TURNS:
            super()._next()
            return
        kind, limit = rng.choice(_KINDS)
        if kind not in self._tokens:
            self._take(kind, limit)
        elif rng.random() < _RELEASES:
            self._give_back(kind)
        else:
            self._fenced_write(kind)

    def _take(self, kind: str, limit: int) -> None:
        holder = self._holders[kind]
        permits = min(limit, 1 + holder % 2)  # the same in every request of this holder
        request = lock_pb2.JoinLockRequest(
            kind=kind,
            name=kind,
            holder=str(holder),
            ttl_ms=self._rng.choice(_TTLS_MS),
            wait_ms=self._rng.choice(_WAITS_MS),
            permits=permits,
            limit=limit if kind == "semaphore" else 0,
        )

        def finish(reply: Any) -> tuple[bool, Any]:
            if not isinstance(reply, LockReply) or not reply.acquired:
                return False, None
            self._tokens[kind], self._holders[kind] = reply.fencing_token, self._new_value()
            return True, {"token": reply.fencing_token}

        asked = {"permits": permits, "limit": limit}
        self._log(TAKE, kind, asked, LockKind.JOIN_LOCK, request, finish)

    def _fenced_write(self, kind: str) -> None:
        token = self._tokens.pop(kind)  # a refusal does not reach `finish`
        put = etcd_rpc_pb2.PutRequest(key=kind.encode(), value=b"%d" % token)
        request = fence_pb2.FencedTxnRequest(
            fences=[fence_pb2.Fence(name=kind, fencing_token=token)],
            txn=etcd_rpc_pb2.TxnRequest(success=[etcd_rpc_pb2.RequestOp(request_put=put)]),
        )

        def finish(reply: Any) -> tuple[bool, Any]:
            self._tokens[kind] = token
            return isinstance(reply, KvTxnReply), {"revision": reply.revision}

        self._log(WRITE, kind, {"token": token}, LockKind.FENCED_TXN, request, finish)

    def _give_back(self, kind: str) -> None:
        token = self._tokens.pop(kind)
        request = lock_pb2.ReleaseLockRequest(name=kind, fencing_token=token)
        held, number = {"token": token}, LockKind.RELEASE_LOCK
        self._log(RELEASE, kind, held, number, request, lambda r: (isinstance(r, Done), None))
