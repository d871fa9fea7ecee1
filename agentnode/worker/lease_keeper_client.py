"""The worker's side of its keeper (`agentnode.worker.lease_keeper`). It starts the keeper, tells it
which tasks are held, reads its messages, and starts it again when it ends. All methods except
`catch_up` must be called on the event loop, and none of them waits.

Without a keeper, or while it is starting, the worker's own heartbeats do the same work.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import signal
import socket
import sys
import threading
from collections.abc import Callable, Sequence
from typing import Any, Final, Protocol

from agentnode.base import identity
from agentnode.base.held import HeldTask
from agentnode.base.logs import get_logger
from agentnode.base.process_groups import Kind, own_groups
from agentnode.runners.quarantine import is_suspect
from agentnode.worker.keeper_link import Link, Standing

_ALIVE_PERIOD_S: Final = 1.0
_RESTART_S: Final = 1.0
_CATCH_UP_S: Final = 1.0


class Listener(Protocol):
    """The interface that is told about the leases."""

    def renewed(self, keys: Sequence[tuple[str, int]], sent_at: float) -> None: ...

    def lost(self, task_id: str, fencing_token: int, detail: str) -> None: ...


class KeeperProcess:
    """The keeper of one worker. `session` returns the id of the session (0 = none is open) and its
    TTL in ms. A `patient` keeper also renews for a suspended or blocked worker."""

    def __init__(
        self,
        endpoints: str,
        session: Callable[[], tuple[int, int]],
        *,
        command: Sequence[str] = (sys.executable, "-P", "-m", "agentnode.worker.lease_keeper"),
        patient: bool = False,
    ) -> None:
        self._patient = patient
        self._endpoints = endpoints
        self._session = session
        self._command = tuple(command)
        self._listener: Listener | None = None
        self._loop: tuple[asyncio.AbstractEventLoop, int] | None = None  # and its thread
        self._held: dict[tuple[str, int], HeldTask] = {}
        self._link: Link | None = None
        self._ready = False
        self._hold: dict[tuple[str, int], HeldTask] = {}  # not told yet
        self._drop: list[tuple[str, int]] = []
        self._flushing = False
        self._log = get_logger("agentnode.keeper")

    async def run(self, listener: Listener) -> None:
        """Keep a keeper running, until cancelled."""
        self._listener = listener
        self._loop = asyncio.get_running_loop(), threading.get_ident()
        try:
            while True:
                with contextlib.suppress(OSError):
                    await self._run_once()
                self._log.warning("the lease keeper exited; restarting it")
                await asyncio.sleep(_RESTART_S)
        finally:
            own_groups().set_session((0, 0))  # the worker closes it

    def hold(self, held: HeldTask) -> None:
        """Tell the keeper to keep this lease."""
        own_groups().set_session(self._session())
        self._held[held.key] = self._hold[held.key] = held
        self._flush_soon()

    def drop(self, held: HeldTask) -> None:
        """Tell the keeper to keep this lease no longer."""
        if self._held.pop(held.key, None) is None:
            return
        if self._hold.pop(held.key, None) is None:
            self._drop.append(held.key)
            self._flush_soon()

    def hand_over(self) -> int:
        """Send the last changes, and return the socket's descriptor, or -1 if it is unusable."""
        self._flush()
        return -1 if self._link is None or self._link.has_backlog else self._link.fileno()

    def hear(self) -> None:
        """Read what the keeper has said so far. This is done before a lease is believed to be
        over."""
        if self._link is not None:
            self._link.read()

    def catch_up(self) -> None:
        """Do the same as `hear` from any thread. Other threads wait briefly for the event loop."""
        if self._loop is None:
            return
        loop, thread = self._loop
        if thread == threading.get_ident():
            self.hear()
            return
        heard = threading.Event()
        with contextlib.suppress(RuntimeError):  # the loop is closed
            loop.call_soon_threadsafe(self.hear)
            loop.call_soon_threadsafe(heard.set)
            heard.wait(_CATCH_UP_S)

    async def _run_once(self) -> None:
        ours, theirs = socket.socketpair()
        link = self._link = Link(ours, self._take, self._flush)
        self._hold, self._drop, self._ready = dict(self._held), [], False
        with contextlib.ExitStack() as stack:
            stack.callback(link.close)
            stack.callback(asyncio.ensure_future(self._say_alive(link)).cancel)
            with theirs:
                fds = theirs.fileno(), own_groups().fd
                process = await asyncio.create_subprocess_exec(
                    *self._command,
                    *(*map(str, fds), str(os.getpid()), self._endpoints),
                    stdin=asyncio.subprocess.PIPE,
                    stdout=asyncio.subprocess.DEVNULL,
                    pass_fds=fds,
                    start_new_session=True,
                )
            stack.callback(own_groups().remove, own_groups().add(Kind.KEEPER, process.pid))
            identity.hand_over(process)
            try:
                await process.wait()
            finally:
                with contextlib.suppress(ProcessLookupError):
                    process.send_signal(signal.SIGKILL)

    async def _say_alive(self, link: Link) -> None:
        link.send({"patient": self._patient})
        while True:
            if not link.has_backlog:
                link.send({"session": self._session(), "family": (os.getpgrp(), os.getppid())})
            await asyncio.sleep(_ALIVE_PERIOD_S)

    def _flush_soon(self) -> None:
        """Send the changes of one turn of the event loop together, in the next turn."""
        if not self._flushing and self._link is not None:
            self._flushing = True
            asyncio.get_running_loop().call_soon(self._flush)

    def _flush(self) -> None:
        self._flushing = False
        if self._link is None or self._link.has_backlog:
            return  # the changes accumulate until the keeper reads again
        message: dict[str, Any] = {"session": self._session()}
        if self._hold:
            message["hold"] = [
                (*key, held.claim.lease_ttl_ms, held.lease_start, _standing(held))
                for key, held in self._hold.items()
            ]
        if self._drop:
            message["drop"] = self._drop
        self._hold, self._drop = {}, []
        self._link.send(message)

    def _take(self, message: dict[str, Any]) -> None:
        assert self._listener is not None
        if not self._ready:
            self._ready = True
            self._log.info("leases are renewed by a separate process")
        renewed = [(task_id, token) for task_id, token in message["renewed"]]
        self._listener.renewed(renewed, message["at"])
        for task_id, token, reason in message["refused"]:
            self._listener.lost(task_id, token, reason)


def _standing(held: HeldTask) -> Standing:
    claim = held.claim
    if not is_suspect(claim):
        return Standing.LOST_ONCE if claim.lost_leases else Standing.ORDINARY
    is_last = claim.lost_leases + 1 == claim.max_lost_leases
    return Standing.LAST_CHANCE if is_last else Standing.ORDINARY
