"""Cluster time: a clock in milliseconds that only log entries advance.

The leader stamps every entry with the last stamp in its log plus the monotonic time since it became
leader. Without a leader the clock stands still, so neither a jump of the wall clock nor a failover
shortens a lease (LogCabin's cluster clock works this way). It also stands still while the leader
cannot write anything, because nobody can renew a lease then.

In a restored cluster, cluster time lags behind the stamps by the time spent on hold
(`coord.core.cluster.hold`).
"""

from __future__ import annotations

import time
from collections.abc import Callable
from typing import Protocol


class PeerClocks(Protocol):
    """See `coord.replication.raft.vitals.clock.MajorityClock`."""

    def correct(self, own_ms: int) -> int: ...
    def is_checked(self, own_ms: int) -> bool: ...


class ClusterClock:
    """The cluster clock of a node. Tests replace `monotonic_ns` and `wall_ns`."""

    def __init__(
        self,
        monotonic_ns: Callable[[], int] = time.monotonic_ns,
        wall_ns: Callable[[], int] = time.time_ns,
    ) -> None:
        self._monotonic_ns = monotonic_ns
        self._wall_ns = wall_ns
        self.peers: PeerClocks | None = None
        self._running = False
        self._last_stamp_ms = 0
        self._base_ms = 0
        self._base_ns = 0
        self._held_ms = 0
        self._held_at_ms: int | None = None  # the cluster time, while it stands still on hold

    @property
    def running(self) -> bool:
        """True if the clock runs on this node, and does not only follow the stamps of applied
        entries."""
        return self._running

    def now_ms(self) -> int:
        """Return the current cluster time, which never decreases while this node leads. On other
        nodes, return the time of the last entry."""
        if self._held_at_ms is not None:
            return self._held_at_ms
        if not self._running:
            return self._last_stamp_ms - self._held_ms
        return self._base_ms - self._held_ms + (self._monotonic_ns() - self._base_ns) // 1_000_000

    def stamp_ms(self) -> int:
        """Return the stamp of an entry that is proposed now. Sessions and locks expire by it."""
        if not self._running:
            return self._last_stamp_ms
        return self._base_ms + (self._monotonic_ns() - self._base_ns) // 1_000_000

    def wall_ms(self) -> int:
        """Return Unix time, for timestamps, calendars and the expiry of tokens and history. A
        majority of the nodes overrules this machine's clock if that is far off."""
        own_ms = self._wall_ns() // 1_000_000
        return own_ms if self.peers is None else self.peers.correct(own_ms)

    def machine_ms(self) -> int:
        """Return the Unix time that this machine's clock shows, right or wrong."""
        return self._wall_ns() // 1_000_000

    def correction_ms(self) -> int:
        """Return what must be added to this machine's time to get `wall_ms`."""
        own_ms = self.machine_ms()
        return 0 if self.peers is None else self.peers.correct(own_ms) - own_ms

    def is_checked(self) -> bool:
        """Return False while a node that has just started waits for the time of its peers."""
        return self.peers is None or self.peers.is_checked(self.machine_ms())

    def start(self) -> None:
        """Start the clock from the last stamp, because this node became leader."""
        if not self._running:
            self._rebase()
            self._running = True

    def stop(self) -> None:
        """Stop the clock, because this node no longer leads. Time stands still until stamps arrive
        from another leader."""
        self._running = False

    def skip(self, duration_ms: int) -> None:
        """Jump ahead. An embedded store uses this to count the time during which it was stopped."""
        self.on_applied(self.stamp_ms() + duration_ms)

    def on_applied(self, stamp_ms: int) -> None:
        """Take over the stamp of an applied entry, if it is later than the time of this clock."""
        if stamp_ms <= self._last_stamp_ms:
            return
        self._last_stamp_ms = stamp_ms
        if self._running and stamp_ms > self.stamp_ms():
            self._rebase()

    def follow_hold(self, now_ms: int, held_ms: int, *, on_hold: bool) -> None:
        """Take over the cluster time and the time on hold of the applied state."""
        self._held_ms = held_ms
        self._held_at_ms = now_ms if on_hold else None

    def restored(self, stamp_ms: int) -> None:
        """Take over the last stamp of a snapshot that replaced the state."""
        self._last_stamp_ms = stamp_ms
        self._rebase()

    def _rebase(self) -> None:
        self._base_ms = self._last_stamp_ms
        self._base_ns = self._monotonic_ns()
