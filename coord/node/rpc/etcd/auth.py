"""etcdserverpb.Auth: the one method that clients of etcd need to log in with a password."""

from __future__ import annotations

from collections.abc import Iterable

from coord.core.auth.queries import guarded
from coord.core.auth.tokens import SLIDING_NOTE, SLIDING_TTL_MS
from coord.node.rpc.call import Call, Method
from coord.node.rpc.needs import ANYBODY
from coord.node.rpc.services.auth import log_in
from coord.node.rpc.services.context import Backend
from coord.node.runtime.errors import CallError, Code
from coord.pb import auth_pb2
from coord.pb import etcd_rpc_pb2 as pb
from coord.security.tokens import TokenKind, new_token


class EtcdAuthService:
    """The method Authenticate."""

    def __init__(self, backend: Backend) -> None:
        self._backend = backend

    def methods(self) -> Iterable[Method]:
        """Yield the methods of this service."""
        yield Method(
            "/etcdserverpb.Auth/Authenticate",
            self.authenticate,
            needs=ANYBODY,
            public=True,
            writes=True,
        )

    async def authenticate(self, call: Call) -> bytes:
        """Return a new token for a user that knows its password."""
        backend, request = self._backend, call.parse(pb.AuthenticateRequest)
        if not guarded(backend.state):
            raise CallError(
                Code.FAILED_PRECONDITION,
                "UNAUTHENTICATED",
                "etcdserver: authentication is not enabled",
            )
        token = new_token(TokenKind.ACCESS)
        login = auth_pb2.LoginRequest(
            user=request.name,
            password=request.password,
            secret_hash=token.secret_hash,
            ttl_ms=SLIDING_TTL_MS,
        )
        await log_in(backend, call, login, SLIDING_NOTE)
        backend.encoder.at(backend.leadership.term, backend.state.revision)
        return pb.AuthenticateResponse(
            header=backend.encoder.etcd_header(backend.state.key_revision), token=token.text
        ).SerializeToString()
