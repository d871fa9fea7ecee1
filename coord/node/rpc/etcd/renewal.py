"""Renews the token of an etcd login while it is in use, as etcd does."""

from __future__ import annotations

import asyncio
from typing import Final

from coord.core.auth.authorize import valid_grants
from coord.core.auth.tokens import SLIDING_TTL_MS, is_sliding
from coord.node.rpc.call import Call, CallContext
from coord.node.rpc.dispatcher import Dispatcher
from coord.node.rpc.services.context import Backend
from coord.pb import auth_pb2

# A renewal is a write, so it waits until less than etcd's five minutes are left.
_INTERVAL_MS: Final = 60_000
_TIMEOUT_MS: Final = 5_000
_REQUEST: Final = auth_pb2.CreateTokenRequest(login=True).SerializeToString()


class LoginRenewal:
    """Renewals run in the background. If one fails, the token's next use starts another."""

    def __init__(self, backend: Backend, dispatcher: Dispatcher) -> None:
        self._backend = backend
        self._dispatcher = dispatcher
        self._running: dict[int, asyncio.Task[object]] = {}

    def on_call(self, call: Call) -> None:
        """Renew the token of an authenticated call, if that is due."""
        state = self._backend.state
        if not call.caller.user or call.forwarded:
            return
        grants = valid_grants(state, call.principal)
        token = None if grants is None else grants.token
        if token is None or not is_sliding(token) or token.serial in self._running:
            return
        if token.expires_wall_ms - self._backend.clock.wall_ms() > SLIDING_TTL_MS - _INTERVAL_MS:
            return
        loop, serial = asyncio.get_running_loop(), token.serial
        context = CallContext(loop, {}, _TIMEOUT_MS, call.peer, call.caller, call.owner)
        renewal = self._dispatcher.answer("/coord.v1.Auth/CreateToken", _REQUEST, context)
        self._running[serial] = loop.create_task(renewal)
        self._running[serial].add_done_callback(lambda _: self._running.pop(serial))
