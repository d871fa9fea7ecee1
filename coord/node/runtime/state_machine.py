"""The state machine as replication uses it: it takes bytes and has effects.

To apply an entry, it decodes the bytes, applies the batch, advances the cluster clock and notifies
those who wait. All of this runs on the event loop, in log order, and in the same way on every node.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Final

from coord.core.base.request import Event
from coord.core.base.table import ViewGivenUpError
from coord.core.base.values import PACKED_REF
from coord.core.batch import Applied
from coord.core.digest import Digester
from coord.core.domain import Domain
from coord.core.domains import DOMAINS
from coord.core.machine import Machine
from coord.core.state import State
from coord.node.codec.commands import Decode, decode
from coord.node.codec.envelope import BatchCache, to_batch
from coord.node.codec.snapshot import SnapshotEncoder, decode_snapshot
from coord.node.codec.values import OnRefs
from coord.node.runtime.cluster_clock import ClusterClock
from coord.node.runtime.failed_entry import NOT_BUGS, EntryFailedError, describe_failed_entry
from coord.node.runtime.gc import building
from coord.replication.port import DigestGivenUpError, DigestSource, OnKeys, SnapshotSource
from coord.storage.values.front import Values

# Requests wait while a chunk is made, and a full one would hold over a thousand tasks.
_SNAPSHOT_CHUNK_ROWS: Final = 64
_HEAVY_EXPIRIES: Final = 200  # a few ms of work

AppliedCallback = Callable[[Iterable[Event]], None]


class StateDigest:
    """A `DigestSource`. Builds that follow the same rules keep the same state in the same rows, so
    the level determines the scheme."""

    def __init__(self, digester: Digester, level: int) -> None:
        self._digester = digester
        self._level = level

    @property
    def scheme(self) -> str:
        """See `DigestSource.scheme`."""
        return f"coord-level-{self._level}"

    def next_slice(self) -> str | None:
        """See `DigestSource.next_slice`."""
        try:
            return next(self._digester)
        except ViewGivenUpError as error:
            raise DigestGivenUpError(str(error)) from error

    def close(self) -> None:
        """See `DigestSource.close`."""
        self._digester.close()


class ReplicatedStateMachine:
    """An implementation of `coord.replication.port.StateMachine`, `LoadsAside`, `KeepsValues` and
    `ReportsWork` on top of a `Machine`.

    Only tests pass their own `domains` and `decode_command`."""

    def __init__(
        self,
        clock: ClusterClock,
        cache: BatchCache | None = None,
        domains: tuple[Domain, ...] = DOMAINS,
        decode_command: Decode = decode,
        values: Values | None = None,
    ) -> None:
        self.values = values or Values()
        self._clock = clock
        self._cache = cache
        self._domains = domains
        self._decode = decode_command
        self._on_applied: list[AppliedCallback] = []
        self._on_loaded: list[Callable[[Machine], None]] = []
        self._on_restored: list[Callable[[], None]] = []
        self._on_snapshot: list[Callable[[], None]] = []
        self.machine = Machine(domains=domains)

    @property
    def state(self) -> State:
        """The applied state, for reading only. A restore replaces it."""
        return self.machine.state

    def next_deadline_ms(self, until_ms: int) -> int | None:
        """Return the stamp with which an empty entry would change something, if that is not
        after `until_ms`. Otherwise return a time after `until_ms` at which to ask again, or None if
        nothing will ever be due."""
        return self.machine.next_deadline_ms(until_ms)

    def on_applied(self, callback: AppliedCallback) -> None:
        """Register a callback for the events of every applied entry. It must not raise."""
        self._on_applied.append(callback)

    def on_loaded(self, callback: Callable[[Machine], None]) -> None:
        """Register a callback for each machine that `load` builds, even if it is never used.
        It may run in any thread, and must not raise."""
        self._on_loaded.append(callback)

    def on_restored(self, callback: Callable[[], None]) -> None:
        """Register a callback that runs after the whole state was replaced. It must not raise."""
        self._on_restored.append(callback)

    def on_snapshot(self, callback: Callable[[], None]) -> None:
        """Register a callback that runs when a snapshot begins. It must not raise."""
        self._on_snapshot.append(callback)

    def apply(self, index: int, term: int, data: bytes) -> Applied:
        """See `StateMachine.apply`. Any error must stop the node: an entry from a newer version, a
        damaged entry, or a broken invariant."""
        try:
            batch = to_batch(data, self._cache, self._decode)
            applied = self.machine.apply(batch)
            for ref, stored in applied.values:
                self.values.put(ref.key, stored)
            self.values.note_referenced(self.machine.state.ctx.refs.size)
            ctx = self.machine.state.ctx
            self._clock.on_applied(ctx.now_ms + ctx.held_ms)
            self._clock.logged_wall_ms = ctx.wall_ms
            if ctx.session_timers is not ctx.timers:  # a restored cluster
                self._clock.follow_hold(ctx.now_ms, ctx.held_ms, on_hold=ctx.on_hold)
            for callback in self._on_applied:
                callback(applied.events)
        except NOT_BUGS:
            raise
        except Exception as error:
            raise EntryFailedError(index, describe_failed_entry(index, data, error)) from error
        return applied

    def was_heavy(self) -> bool:
        """See `ReportsWork.was_heavy`. An empty entry can expire hundreds of leases."""
        ctx = self.machine.state.ctx
        return ctx.limits.max_expiries_per_batch - ctx.expiries_left >= _HEAVY_EXPIRIES

    def begin_snapshot(self, on_keys: OnKeys | None = None) -> SnapshotSource:
        """See `StateMachine.begin_snapshot`."""
        for callback in self._on_snapshot:
            callback()
        return SnapshotEncoder(self.machine.freeze(), _on_refs(on_keys), _SNAPSHOT_CHUNK_ROWS)

    def begin_digest(self) -> DigestSource:
        """See `StateMachine.begin_digest`."""
        return StateDigest(self.machine.digest_slices(), self.state.level)

    def restore(self, chunks: Iterable[bytes]) -> None:
        """See `StateMachine.restore`. Raises SnapshotDamagedError or SnapshotFormatError."""
        self.load(chunks)()

    def load(self, chunks: Iterable[bytes], on_keys: OnKeys | None = None) -> Callable[[], None]:
        """See `LoadsAside.load`. Raises SnapshotDamagedError or SnapshotFormatError."""
        with building():
            rows = decode_snapshot(chunks, _on_refs(on_keys))
            machine = Machine.from_rows(rows, domains=self._domains)
        for on_loaded in self._on_loaded:
            on_loaded(machine)

        def put_in_place() -> None:
            self.machine = machine
            self.values.note_referenced(machine.state.ctx.refs.size)
            ctx = machine.state.ctx
            self._clock.restored(ctx.session_ms)
            self._clock.logged_wall_ms = ctx.wall_ms
            self._clock.follow_hold(ctx.now_ms, ctx.held_ms, on_hold=ctx.on_hold)
            for callback in self._on_restored:
                callback()

        return put_in_place


def _on_refs(on_keys: OnKeys | None) -> OnRefs | None:
    if on_keys is None:
        return None
    return lambda refs: on_keys([key for key, _, _ in PACKED_REF.iter_unpack(refs)])
