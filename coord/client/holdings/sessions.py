"""The sessions of holdings, which no client keeps alive."""

from __future__ import annotations

import hashlib
import json
import secrets
from collections.abc import Mapping
from typing import Any, Final

from coord.client.client import Client
from coord.client.holdings.paths import fitted
from coord.client.session import OPEN_SESSION
from coord.client.sessions import LIST_SESSIONS, session_from
from coord.client.transport.channel import ClientMethod, Rep, Req
from coord.client.transport.errors import PermissionDeniedError, SessionExpiredError
from coord.client.types import SessionInfo
from coord.common import clock
from coord.common.advice import cited
from coord.embedded.directory import directory_of
from coord.embedded.owners import Owner
from coord.pb import common_pb2, session_pb2

CODE: Final = "coord.holding"
"""The label that marks a holding. Its value is random, and is part of the holding's handle."""

_MAX_HOLDER_BYTES: Final = 200  # a holder's name is also that of its mailbox


class Wait:
    """The time that a caller is willing to wait, which may be none."""

    def __init__(self, wait_ms: int) -> None:
        self._until_s = clock.now_s() + wait_ms / 1_000

    @property
    def remaining_ms(self) -> int:
        return max(0, int((self._until_s - clock.now_s()) * 1_000))


class HoldingSessions:
    """Opens and uses sessions. `attached` ones are private to this object, and the embedded store
    closes them when this process dies. All get `labels`."""

    def __init__(self, client: Client, labels: Mapping[str, str], *, attached: bool) -> None:
        self.client = client
        self._labels = labels
        self._owner = Owner(directory_of(client.endpoints[0]) if attached else None)
        self._scope = secrets.token_hex(8) if attached else ""

    async def open(
        self, holder: str, request: object, ttl_ms: int, labels: Mapping[str, str]
    ) -> tuple[SessionInfo, bool]:
        """Open the session of a holder's request, or renew the one that it already has. Also
        return whether it is new."""
        core, code = self.client._core, secrets.token_hex(3)
        key = json.dumps([self._scope, checked_holder(holder), request]).encode()
        labels = {**self._labels, **labels, CODE: code}
        opening = session_pb2.OpenSessionRequest(
            ttl_ms=ttl_ms,
            nonce=self._owner.mark() + hashlib.sha256(key).digest()[:24],
            kind="client",
            name=holder,
            labels={name: fitted(value) for name, value in labels.items() if value},
        )
        while True:
            reply = await core.caller.call(OPEN_SESSION, opening, core.deadline(None))
            if session := await find_session(self.client, reply.session_id):
                return session, session.labels[CODE] == code

    async def write(
        self, session: SessionInfo, method: ClientMethod[Req, Rep], request: Any, sequence: int = 0
    ) -> Rep:
        """Make a write in a session. One that repeats a `sequence` gets the first one's reply."""
        header = common_pb2.RequestHeader(
            session_id=session.session_id, sequence=sequence or 2 + secrets.randbits(60)
        )
        request.header.CopyFrom(header)
        core, wait_ms = self.client._core, getattr(request, "wait_ms", 0)
        deadline = core.deadline(None, wait_ms=wait_ms)
        return await core.caller.call(method, request, deadline, wait_ms=wait_ms)

    async def renew(self, session_id: int) -> None:
        """Restart a session's lease. Raises SessionExpiredError or PermissionDeniedError."""
        try:
            await self.client.sessions.keep_alive(session_id)
        except SessionExpiredError:
            await self._check_has_ended(session_id)
            raise

    async def close(self, session_id: int) -> None:
        """Release everything in a session, unless it has already ended. Raises
        PermissionDeniedError."""
        try:
            await self.client.sessions.close(session_id)
        except SessionExpiredError:
            await self._check_has_ended(session_id)

    async def _check_has_ended(self, session_id: int) -> None:
        """The cluster rejects another user's session with the same error as one that has ended."""
        if session := await find_session(self.client, session_id):
            raise PermissionDeniedError(
                f"what {session.name!r} holds belongs to another user. Use that user's credentials,"
                f" or have an administrator run {cited('coord session close', session_id)}",
                "PERMISSION_DENIED",
            ) from None


async def find_session(client: Client, session_id: int) -> SessionInfo | None:
    """Return a session if it is open."""
    if not session_id:
        return None
    request = session_pb2.ListSessionsRequest(session_id=session_id)
    found = (await client._core.read(LIST_SESSIONS, request, None)).sessions
    return session_from(found[0]) if found else None


def checked_holder(holder: str) -> str:
    """Return a holder's name. Raises ValueError if it cannot be one."""
    if not (holder.strip() and holder.isprintable() and len(holder.encode()) <= _MAX_HOLDER_BYTES):
        raise ValueError(
            f"a holder's name must be printable text of 1 to {_MAX_HOLDER_BYTES} bytes"
        )
    return holder
