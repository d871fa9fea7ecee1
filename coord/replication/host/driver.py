"""The driver of the replica on a real node: it feeds the replica with time, messages and finished
writes on the event loop.

One timer ticks the replica, less often while it is idle. Messages, connections and finished writes
call it as they come. Entries that are proposed within one turn of the loop are sent together at the
end of the turn. Long tasks (applying a backlog of entries, a snapshot, a digest) run in slices. Any
exception of the replica goes to `failed`, and the replica is not called again.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable
from typing import Any

from coord.replication.background import rest_s
from coord.replication.host.callers import Callers
from coord.replication.host.problem_log import ProblemLog
from coord.replication.host.responsive_clock import ResponsiveClock
from coord.replication.messages import InvalidMessageError
from coord.replication.peers.transport import PeerTransport
from coord.replication.port import NotLeaderError, OutcomeUnknownError, ReplicationError, WriteBlock
from coord.replication.raft.replica import Replica

RECHECK_S = 0.005  # interval of the check whether a majority takes long
BACKLOG_ENTRIES = 64  # with so many entries to apply, there is no time to lose


class ReplicaDriver:
    """The driver of one replica.

    `replica` is set once it is attached. `active` is the same replica while this node takes part.
    `transport` is flushed at the end of each turn."""

    def __init__(
        self,
        clock: ResponsiveClock,
        tick_s: float,
        callers: Callers,
        problems: ProblemLog,
        failed: Callable[[BaseException], None],
        log: Any,
    ) -> None:
        self._clock = clock
        self._tick_s = tick_s
        self._callers = callers
        self._failed = failed
        self._log = log
        self._now = clock.now()
        self._loop: asyncio.AbstractEventLoop | None = None
        self.replica: Replica | None = None
        self.active: Replica | None = None
        self.transport: PeerTransport | None = None
        self._detached = False
        self._has_connected = False
        self._flush_scheduled = False
        self._apply_scheduled = False
        self._work_scheduled = False
        self._problems = problems
        self._tick_timer: asyncio.TimerHandle | None = None
        self._resting_since: float | None = None  # the last tick, if the next one is an idle one
        self._recheck_timer: asyncio.TimerHandle | None = None

    # Lifecycle

    def step_clock(self) -> None:
        """Count the time since the last step, as far as this process could act in it."""
        self._clock.step()
        self._now = self._clock.now()

    def attach(self, replica: Replica, transport: PeerTransport) -> None:
        """Drive this replica from now on, unless `detach` was called before."""
        self.replica = replica
        self.active = None if self._detached else replica
        self.transport = transport

    def detach(self) -> None:
        """Stop calling the replica."""
        self._detached = True
        self.active = None
        if self._tick_timer is not None:
            self._tick_timer.cancel()

    def usable(self) -> Replica:
        """Return the replica. Raises NotLeaderError if this node takes no part."""
        if (replica := self.active) is None:
            raise NotLeaderError(None)
        return replica

    # Calls of the replica

    def now(self) -> float:
        """Return the time at which the present call of the replica began.

        The clock stands still during a call, because the replica reads it many times for each
        message."""
        return self._now

    def take(self, action: Callable[..., Any], *arguments: Any) -> Any:
        """Run a caller's request on the replica. Refusals go to the caller; other errors are
        fatal."""
        self._now = self._clock.now()
        try:
            return action(*arguments)
        except ReplicationError, ValueError:
            raise
        except Exception as error:
            self._failed(error)
            raise OutcomeUnknownError("the node stopped after a fatal error") from error

    def _call(self, action: Callable[..., Any], *arguments: Any) -> Any:
        """Run an action of the replica. Return its result, or None if it failed."""
        self._now = self._clock.now()
        try:
            outcome = action(*arguments)
        except Exception as error:
            self._failed(error)
            return None
        self._after()
        return outcome

    def _after(self) -> None:
        """Wake the readers whose index is applied, and go on applying committed entries.

        A follower applies them after it has acknowledged the next ones, while the leader is busy
        with those. Otherwise the leader would wait for it. With a slow disk, ticks apply them."""
        replica = self.replica
        if replica is None:
            return
        applied = replica.engine.applied_index
        if self._callers.readers:
            self._callers.wake(applied)
        behind = replica.engine.commit_index - applied
        is_urgent = behind >= BACKLOG_ENTRIES
        if (
            behind
            and (is_urgent or not replica.context.outbox.holds_promises)
            and replica.may_apply()
        ):
            self._schedule_apply()
        if self._resting_since is not None and not replica.is_idle:
            self._tick_in(self._resting_since + self._tick_s - self._now)

    # Events

    def start_ticking(self, *, immediately: bool = False) -> None:
        """Tick the replica while this node takes part."""
        self._tick_in(0 if immediately else self._tick_s)

    def _tick_in(self, delay_s: float) -> None:
        self._resting_since = None
        if self._tick_timer is not None:
            self._tick_timer.cancel()
        self._tick_timer = self.running_loop().call_later(delay_s, self._tick)

    def _tick(self) -> None:
        replica = self.active
        if replica is None:
            return
        self._clock.step()
        self._call(replica.tick)
        settings = replica.context.settings
        # A shorter rest could end just before a heartbeat is due, and delay it by another rest.
        if settings.idle_heartbeat_s >= settings.heartbeat_s + self._tick_s and replica.is_idle:
            self._tick_in(settings.idle_heartbeat_s)
            self._resting_since = self._now
        else:
            self._tick_in(self._tick_s)
        self._schedule_work()
        self._problems.look_at(replica)

    def on_message(self, peer_id: str, message: Any) -> None:
        """Pass a message to the replica. An InvalidMessageError goes on to the transport, which
        closes the connection."""
        replica = self.active
        if replica is None:
            return
        self._now = self._clock.now()
        try:
            replica.receive(peer_id, message)
        except InvalidMessageError:
            raise
        except Exception as error:
            self._failed(error)
            return
        self._after()

    def on_connected(self, peer_id: str) -> None:
        """Note that messages can be sent to the peer.

        After a restart of all nodes there is no leader to wait for. So a node begins its pre-vote
        with its first connection. If there is a leader, the peers refuse."""
        if (replica := self.active) is not None:
            self._call(replica.connected, peer_id)
            if not self._has_connected:
                self._has_connected = True
                replica.context.election.may_stand(self._now)

    def on_disconnected(self, peer_id: str) -> None:
        """Note that the connection to the peer has ended."""
        if (replica := self.active) is not None:
            self._call(replica.disconnected, peer_id)

    def on_refused(self, peer_id: str, members: object) -> None:
        """Note that the peer does not know this node."""
        if (replica := self.active) is not None:
            self._call(replica.refused, peer_id, members)

    def on_called(self, peer_id: str, address: str) -> None:
        """Note that an unknown node of this cluster has dialled this one."""
        if (replica := self.active) is not None:
            self._call(replica.called, peer_id, address)

    def on_other_epoch(self, epoch: str) -> None:
        """Note that a peer with this epoch has refused this node."""
        if (replica := self.active) is not None:
            self._call(replica.heard_epoch, epoch)

    def on_synced(self, sequence: int) -> None:
        """Note that all writes up to `sequence` are durable."""
        if (replica := self.active) is not None:
            self._call(replica.synced, sequence)
        self._send_now()

    def on_timed(self, took_s: float, lag_s: float) -> None:
        """See `Replica.sync_took`."""
        if (replica := self.active) is not None:
            replica.sync_took(took_s, lag_s)

    def on_vote_stored(self, sequence: int) -> None:
        """Note that the vote written as `sequence` is durable."""
        if (replica := self.active) is not None:
            self._call(replica.vote_stored, sequence)

    def on_job_done(self) -> None:
        """Note that a job on the disk has ended, which applying may have waited for."""
        if self.active is not None:
            self._after()

    def on_blocked(self, blocked: bool) -> None:
        """Note that the disk is full, or that it has taken all pending writes again."""
        self._log.warning("disk_full" if blocked else "disk_has_room_again")
        if self.replica is not None:
            self.replica.block_writes(WriteBlock.DISK_FULL if blocked else None)

    # Background work and flushes

    def running_loop(self) -> asyncio.AbstractEventLoop:
        """Return the event loop. It is cached, because each call to asyncio costs a system call."""
        if self._loop is None:
            self._loop = asyncio.get_running_loop()
        return self._loop

    def schedule_flush(self) -> None:
        """Schedule a flush of the proposed entries at the end of this turn of the loop."""
        if not self._flush_scheduled:
            self._flush_scheduled = True
            self.running_loop().call_soon(self._flush)

    def _flush(self) -> None:
        self._flush_scheduled = False
        replica = self.active
        if replica is not None:
            self._call(replica.flush)
        self._send_now()
        replica = self.active
        if self._recheck_timer is None and replica is not None and replica.leading.waits:
            self._recheck_timer = self.running_loop().call_later(RECHECK_S, self._recheck)

    def _recheck(self) -> None:
        """Ask further followers if those that were asked take long. The timer is not cancelled when
        they answer, so one timer serves many writes."""
        self._recheck_timer = None
        self._flush()

    def _send_now(self) -> None:
        """Flush the transport first: other nodes wait for these messages."""
        if self.transport is not None:
            self.transport.flush()

    def _schedule_apply(self) -> None:
        if not self._apply_scheduled:
            self._apply_scheduled = True
            self.running_loop().call_soon(self._apply)

    def _apply(self) -> None:
        """Apply a slice of the committed entries."""
        self._apply_scheduled = False
        replica = self.active
        if replica is not None and replica.engine.applied_index < replica.engine.commit_index:
            self._call(replica.apply)

    def _schedule_work(self) -> None:
        if not self._work_scheduled:
            self._work_scheduled = True
            self.running_loop().call_soon(self._work)

    def _work(self) -> None:
        """Do a slice of a snapshot or of a digest of the state. Ticks start this work."""
        replica, began = self.active, time.perf_counter()
        if replica is not None and (rest := self._call(replica.step_background)):
            # This work is not urgent. Between its slices, the loop serves waiting callers.
            self.running_loop().call_later(rest_s(began, rest), self._work)
        else:
            self._work_scheduled = False
