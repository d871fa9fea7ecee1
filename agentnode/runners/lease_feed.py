"""Tells a handler's process about renewals of its lease, on a socket of its own.

The process also hears of them with the worker's other messages. But it cannot read those while its
event loop is busy, as with decoding a large value, and would then take a renewed lease for lost."""

from __future__ import annotations

import contextlib
import socket
import struct
import threading
from typing import Final

from agentnode.base.held import HeldTask

_RENEWAL: Final = struct.Struct("Qd")  # fencing token, start of the lease


class LeaseFeed:
    """One end of a pair of datagram sockets. No method blocks."""

    def __init__(self, end: socket.socket) -> None:
        end.setblocking(False)
        end.set_inheritable(False)
        self.end = end
        self._latest = (0, 0.0)
        self._lock = threading.Lock()

    def send(self, held: HeldTask) -> None:
        """Send the start of a lease. Nothing happens if the process is gone or far behind."""
        with contextlib.suppress(OSError):
            self.end.send(_RENEWAL.pack(held.claim.fencing_token, held.lease_start))

    def drain(self) -> None:
        """Read all renewals that have arrived. Any thread may call this."""
        with self._lock, contextlib.suppress(OSError, struct.error):
            while True:
                self._latest = _RENEWAL.unpack(self.end.recv(_RENEWAL.size))

    def update(self, held: HeldTask) -> None:
        """Apply the latest renewal to a task."""
        self.drain()
        token, lease_start = self._latest
        if token == held.claim.fencing_token:
            held.lease_start = max(held.lease_start, lease_start)
