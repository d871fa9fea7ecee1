"""The value store of a simulated node, and the thread that would run it."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Any, Generic, TypeVar

from chaos.sim.disk import SimDisk, SimulatedCrash
from chaos.sim.nodes.scheduler import NodeTime
from coord.replication.errors import FatalReplicaError
from coord.replication.raft.health import StoreState
from coord.storage.values import port
from coord.storage.values.errors import StoreReplacedError
from coord.storage.values.writer import ValueLimits
from coord.storage.wal import DiskFullError, SyncFailedError

StoreT = TypeVar("StoreT")
STALL_STEP_S = 0.05
PATH = "/node/values"
# Small, so that short runs reach every limit.
LIMITS = ValueLimits(
    cache_bytes=4_000,
    batch_bytes=8_000,
    max_pending_bytes=16_000,
    flush_s=0.6,
    answer_bytes=3_000,
    answer_s=0.5,
    repair_s=0.5,
    garbage_bytes=4_000,
    collect_s=1.0,
    scrub_start_s=1.0,
    scrub_rest_s=2.0,
    scrub_step_s=0.01,
)


class SimValueStore:
    """A `ValueStore` on a simulated disk, whose faults it shares. As in SQLite, a change is
    atomic and durable. `rows` has the checksum and the value of each key.

    `crash_in` names the change, "write" or "delete", in which the power fails next."""

    reusable_bytes = 0

    def __init__(self, disk: SimDisk) -> None:
        self._disk = disk
        self.rows: dict[bytes, tuple[int, bytes]] = {}
        self.crash_in = ""
        self.crash_after_commit = False
        self.is_full: Callable[[], bool] = lambda: False
        self._is_gone = False

    def start(self) -> port.ValueStore:
        """Return the store for a node that starts."""
        return self

    def stored_keys(self) -> list[bytes]:
        """Return the keys on the disk, even while the node is down."""
        return list(self.rows)

    def stored(self, key: bytes) -> bytes | None:
        """Return the bytes on the disk, without verifying them."""
        return self.rows.get(key, (0, None))[1]

    def spoil(self, key: bytes, value: bytes | None) -> None:
        """Replace the bytes of a value by as many others, or lose it."""
        crc, _ = self.rows.pop(key)
        if value is not None:
            self.rows[key] = crc, value

    def crash_during(self, change: str, luck: float) -> None:
        """Cut the power in the next such change. `luck`, from 0 to 1, chooses the moment."""
        self.crash_in, self.crash_after_commit = change, luck < 0.5

    def write(self, values: Mapping[bytes, bytes]) -> None:
        size = sum(map(len, values.values()))
        if self.is_full() or self._disk.space_for(size) < size:
            raise DiskFullError(PATH)
        rows = {key: (port.checksum(key, value), value) for key, value in values.items()}
        self._change("write", lambda: self.rows.update(rows))

    def read(self, keys: Sequence[bytes], max_bytes: int | None = None) -> list[bytes | None]:
        found = [port.verified(key, *self.rows.get(key, (None, None))) for key in keys]
        return found[: port.count_within([len(value or b"") for value in found], max_bytes)]

    def delete(self, keys: Sequence[bytes]) -> None:
        if self._disk.free_bytes == 0:  # the journal needs space too
            raise DiskFullError(PATH)
        self._change("delete", lambda: [self.rows.pop(key, None) for key in keys])

    def keys(self) -> Iterator[bytes]:
        self._is_gone = False
        return iter(self.rows)

    def maintain(self, spare_bytes: int, *, complete: bool) -> bool:
        self._check_in_place()
        return False

    def rewrite(self) -> bool:
        return False

    @property
    def size_bytes(self) -> int:
        return sum(len(value) for _, value in self.rows.values())

    def close(self) -> None:
        """Do nothing, because no resource is held."""

    def lose_all(self) -> None:
        """Destroy the store. A running node finds out at its next change."""
        self.rows.clear()
        self._is_gone = True

    def _check_in_place(self) -> None:
        if self._is_gone:
            self._is_gone = False
            raise StoreReplacedError(f"{PATH} was deleted")

    def _change(self, kind: str, commit: Callable[[], object]) -> None:
        self._check_in_place()
        if kind == self.crash_in:
            self.crash_in = ""
            self._disk.crash_after(int(self.crash_after_commit))
        try:
            self._disk.step("fdatasync", PATH)
            commit()
            self._disk.step("write", PATH)
        except OSError as error:
            raise SyncFailedError(PATH, "sync", str(error)) from error


class StoreJobs(Generic[StoreT]):
    """A worker that runs jobs on a store one after another, each after `delay_s()`. None
    finishes while `stalls()`."""

    def __init__(
        self,
        node: NodeTime,
        store: StoreT,
        delay_s: Callable[[], float],
        stalls: Callable[[], bool],
    ) -> None:
        self._stalls = stalls
        self._finished = 0
        self._node = node
        self._store = store
        self._delay_s = delay_s
        self._jobs: deque[tuple[Callable[[StoreT], Any], Callable[[Any], None]]] = deque()

    def run(self, job: Callable[[StoreT], Any], done: Callable[[Any], None]) -> None:
        self._jobs.append((job, done))
        if len(self._jobs) == 1:
            self._node.later(self._delay_s(), self._next)

    def state(self) -> StoreState:
        """Report for `Health.watch`."""
        return StoreState(self._finished if self._jobs else None)

    def _next(self) -> None:
        if self._stalls():
            self._node.later(STALL_STEP_S, self._next)
        else:
            self._finished += 1
            self._node.guard(self._carry_out)

    def _carry_out(self) -> None:
        job, done = self._jobs[0]
        result: Any
        try:
            result = job(self._store)
        except SimulatedCrash, FatalReplicaError:
            raise
        except Exception as error:
            result = error
        self._jobs.popleft()
        if self._jobs:
            self._node.later(self._delay_s(), self._next)
        done(result)
