"""What a node asks of the leader itself, and no client can: commands for the log, such as notes for
the audit log and the token of the first administrator, and a new certificate."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import Any, Final

from coord.node.codec.auth import AuthKind
from coord.node.codec.commands import decode
from coord.node.runtime.errors import CallError
from coord.node.runtime.leader_view import LeaderView
from coord.node.runtime.proposer import Proposer
from coord.replication.port import ReplicationError

PATHS: Final = {
    AuthKind.RECORD_AUDIT: "/coord.v1.Auth/RecordAudit",
    AuthKind.BOOTSTRAP: "/coord.v1.Auth/Bootstrap",
}
"""The methods with which other nodes submit commands to the leader."""

RENEW: Final = "/coord.v1.Auth/RenewCertificate"
"""The method with which a node gets a new certificate. It takes a `JoinRequest`."""

_TIMEOUT_S: Final = 2.0

Ask = Callable[[str, str, bytes, float], Awaitable[bytes | None]]
"""See `coord.node.rpc.forwarding.Forwarder.ask`."""


class OwnCommands:
    """The way of such commands to the log: directly on the leader, and through it on other
    nodes."""

    def __init__(self, proposer: Proposer[Any], leadership: LeaderView, ask: Ask) -> None:
        self._proposer = proposer
        self._leadership = leadership
        self._ask = ask

    async def submit(self, kind: AuthKind, raw: bytes) -> bool:
        """Submit a command. Return whether that has worked."""
        if not self._leadership.is_leader:
            return await self.ask_leader(PATHS[kind], raw) is not None
        try:
            await self._proposer.submit(kind, raw, decode(kind, raw))
        except CallError, ReplicationError:
            return False
        return True

    async def ask_leader(self, path: str, raw: bytes) -> bytes | None:
        """Return the answer of another node that leads, or None if there is none."""
        address = "" if self._leadership.is_leader else self._leadership.leader_address()
        return await self._ask(address, path, raw, _TIMEOUT_S) if address else None
