"""Tells a handler's process about renewals of its lease, on a socket of its own.

The process also hears of them with the worker's other messages. But it cannot read those while its
event loop is busy, as with decoding a large value, and would then take a renewed lease for lost."""

from __future__ import annotations

import contextlib
import socket
import struct
import threading
from typing import Final
from weakref import WeakValueDictionary

from agentnode.base.held import HeldTask

_RENEWAL: Final = struct.Struct("Qd")  # fencing token, start of the lease
_MAX_DATAGRAM: Final = 128 * _RENEWAL.size  # the limit of macOS


class LeaseFeed:
    """One end of a pair of datagram sockets. No method blocks."""

    def __init__(self, end: socket.socket) -> None:
        end.setblocking(False)
        end.set_inheritable(False)
        self.end = end
        self._held: WeakValueDictionary[int, HeldTask] = WeakValueDictionary()
        self._lock = threading.Lock()

    def send(self, *held: HeldTask) -> None:
        """Send the start of each lease. Nothing happens if the process is gone or far behind."""
        data = b"".join(_RENEWAL.pack(one.claim.fencing_token, one.lease_start) for one in held)
        with contextlib.suppress(OSError):
            for start in range(0, len(data), _MAX_DATAGRAM):
                self.end.send(data[start : start + _MAX_DATAGRAM])

    def drain(self) -> None:
        """Apply all renewals that have arrived. Any thread may call this."""
        with self._lock, contextlib.suppress(OSError):
            while data := self.end.recv(_MAX_DATAGRAM):
                for token, lease_start in _RENEWAL.iter_unpack(data):
                    if held := self._held.get(token):
                        held.lease_start = max(held.lease_start, lease_start)

    def update(self, held: HeldTask) -> None:
        """Apply renewals to a task, now and whenever the feed is drained."""
        self._held[held.claim.fencing_token] = held
        self.drain()
