"""Cluster time: a clock in milliseconds that only log entries advance.

The leader stamps every entry with the last stamp in its log plus the monotonic time since it became
leader. Without a leader the clock stands still, so neither a jump of the wall clock nor a failover
shortens a lease (LogCabin's cluster clock works this way). It also stands still while the leader
cannot write anything, because nobody can renew a lease then.

In a restored cluster, cluster time lags behind the stamps by the time spent on hold
(`coord.core.cluster.hold`).

Entries also carry Unix time, by which tokens end, schedules fire and budgets start a new period.
None of that can be undone, so `wall_ms` never follows a single clock into the future.
"""

from __future__ import annotations

import time
from collections.abc import Callable
from typing import Protocol


class PeerClocks(Protocol):
    """See `coord.replication.raft.vitals.clock.MajorityClock`."""

    def correct(self, own_ms: int) -> int: ...
    def is_confirmed(self, own_ms: int) -> bool: ...
    def is_checked(self, own_ms: int) -> bool: ...
    def reached_ms(self, own_ms: int, logged_ms: int) -> int: ...
    def time_of(self, node_id: str | None, own_ms: int) -> int: ...
    def disputed_for_ms(self) -> int | None: ...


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
        self.logged_wall_ms = 0  # of the last applied entry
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
        """Return Unix time, for log entries and for anything else that lasts. While no majority of
        the voters agrees on the time, this may be too early, but not too late."""
        own_ms = self._wall_ns() // 1_000_000
        if self.peers is None:
            return own_ms
        return self.peers.reached_ms(own_ms, self.extrapolated_wall_ms())

    def extrapolated_wall_ms(self) -> int:
        """Return the Unix time of the last applied entry plus the cluster time since then, or 0
        before the first entry."""
        return self.logged_wall_ms and self.logged_wall_ms + self.stamp_ms() - self._last_stamp_ms

    def corrected_ms(self) -> int:
        """Return this machine's Unix time, unless a majority overrules it. It may be too late, so
        it can justify a refusal, but nothing that lasts."""
        own_ms = self._wall_ns() // 1_000_000
        return own_ms if self.peers is None else self.peers.correct(own_ms)

    def leaders_ms(self, leader_id: str | None) -> int:
        """Return the leader's `corrected_ms`, or 0 if the log shows all that is known of it."""
        return 0 if self.peers is None else self.peers.time_of(leader_id, self.machine_ms())

    def machine_ms(self) -> int:
        """Return the Unix time that this machine's clock shows, right or wrong."""
        return self._wall_ns() // 1_000_000

    def is_confirmed(self) -> bool:
        """Return whether a majority of the voters agrees with `wall_ms`."""
        return self.peers is None or self.peers.is_confirmed(self.machine_ms())

    def is_in_dispute(self, wall_ms: int) -> bool:
        """Return whether the voters' clocks have disagreed ever since this value of `wall_ms`."""
        disputed_ms = None if self.peers is None else self.peers.disputed_for_ms()
        return disputed_ms is not None and self.wall_ms() - wall_ms <= disputed_ms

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
