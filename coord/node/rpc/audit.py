"""What a node has seen that is not in the log: refused calls, and changes of members and leaders.

Equal notes are counted and sent together, once a second at most. The leader adds them to the audit
log. Notes about known callers come first, and of others only a few are kept apart, so that nobody
can hide behind the noise of calls without credentials."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from typing import Final

from google.protobuf import text_format

from coord.core.auth.audit import text_of_principal
from coord.core.auth.queries import guarded
from coord.core.auth.state import DONE
from coord.core.base.access import ANONYMOUS
from coord.core.state import State
from coord.node.rpc.call import Call
from coord.node.runtime.errors import CallError
from coord.pb import auth_pb2 as pb

MAX_NOTES: Final = 32  # different ones; more are counted together
_ANONYMOUS_NOTES: Final = 8
_PAUSE_S: Final = 1.0
MAX_SUBJECT: Final = 200
_MORE: Final = "more"

Note = tuple[str, str, str, str, str]
"""(principal, user, action, subject, outcome)"""

Send = Callable[[pb.RecordAuditRequest], Awaitable[bool]]
"""A function that adds notes to the audit log. It returns whether that has worked."""


class EdgeAudit:
    """The notes of one node. Without rules for access there is no audit log, and nothing is
    noted."""

    def __init__(self, send: Send, state: Callable[[], State]) -> None:
        self._send = send
        self._state = state
        self._notes: dict[Note, int] = {}
        self._anonymous = 0
        self._sending: asyncio.Task[None] | None = None

    def refused(self, call: Call, error: CallError, subject: str = "") -> None:
        """Note that a call was refused."""
        self._add(call, subject, error.reason)

    def changed(self, call: Call) -> None:
        """Note that a call has changed something beside the state machine."""
        request = (
            ""
            if call.message is None
            else text_format.MessageToString(call.message, as_one_line=True)
        )
        self._add(call, request, DONE)

    def close(self) -> None:
        """Stop, because the node does."""
        if self._sending is not None:
            self._sending.cancel()

    def _add(self, call: Call, subject: str, outcome: str) -> None:
        if not guarded(self._state()):
            return
        caller, action = call.caller, call.path.removeprefix("/")
        note = (
            text_of_principal(caller.principal),
            caller.user,
            action,
            subject[:MAX_SUBJECT],
            outcome,
        )
        if note not in self._notes:
            if caller.principal == ANONYMOUS:
                if self._anonymous >= _ANONYMOUS_NOTES:
                    note = (note[0], "", _MORE, "", outcome)
                self._anonymous += 1
            elif len(self._notes) >= MAX_NOTES:
                note = ("", "", _MORE, "", outcome)
        self._notes[note] = self._notes.get(note, 0) + 1
        if self._sending is None:
            self._sending = asyncio.get_running_loop().create_task(self._run())

    async def _run(self) -> None:
        """Send notes until there are none. What could not be sent is kept for the next time."""
        try:
            while self._notes:
                await asyncio.sleep(_PAUSE_S)
                notes, self._notes, self._anonymous = self._notes, {}, 0
                if not await self._send(_request(notes)):
                    for note, times in notes.items():
                        self._notes[note] = self._notes.get(note, 0) + times
        finally:
            self._sending = None


def _request(notes: dict[Note, int]) -> pb.RecordAuditRequest:
    anonymous = text_of_principal(ANONYMOUS)
    ordered = sorted(notes.items(), key=lambda item: item[0][0] == anonymous)
    return pb.RecordAuditRequest(
        notes=[
            pb.AuditNote(
                principal=principal,
                user=user,
                action=action,
                subject=subject,
                outcome=outcome,
                times=times,
            )
            for (principal, user, action, subject, outcome), times in ordered
        ]
    )
