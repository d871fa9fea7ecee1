"""The common part of all simulated nodes, independent of the engine: a disk, a clock, a service,
and a lifecycle.

A node can be started, killed, stalled and started again. Only its disk survives between runs.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Callable
from random import Random
from typing import Any, Protocol

from chaos.sim.clock import NodeClock, SimClock
from chaos.sim.disk import SimDisk, SimulatedCrash
from chaos.sim.nodes.scheduler import NodeScheduler, SimOutcome
from chaos.sim.nodes.service import THE_PRODUCT, Service, SimBuild
from chaos.sim.nodes.store_faults import StoreFaults
from chaos.sim.plan import SimPlan
from coord.core.batch import Applied
from coord.replication.port import Member

TICK_S = 0.025
FIRST_WALL_MS = 1_700_000_000_000
CLOCK_ERROR_MS = 40 * 86_400_000
Entry = tuple[bytes, int, int]  # command, index, term
DIRECTORY = "/node"


def member_of(node_id: str) -> Member:
    """Return a simulated node as a member."""
    return Member(node_id, node_id, f"{node_id} for clients")


class NodeWatcher(Protocol):
    """An observer of the nodes that also carries their messages."""

    def node_sends(self, node: SimNode, peer_id: str, message: dict[str, Any]) -> bool: ...
    def port_is_open(self, node_id: str) -> bool: ...
    def node_changed(self, node: SimNode) -> None: ...
    def node_stamped(self, node: SimNode, data: bytes) -> None: ...
    def node_applied(
        self, node: SimNode, index: int, term: int, data: bytes, applied: Applied
    ) -> None: ...
    def node_acknowledges(self, node: SimNode, index: int, term: int) -> None: ...
    def node_froze(self, node: SimNode, index: int) -> None:
        """The node is about to take a snapshot of its applied state."""
        ...

    def node_reads(self, node: SimNode, asked_at: float) -> None:
        """The node answers a linearizable read from its applied state."""
        ...

    def node_installs(self, node: SimNode, index: int, term: int) -> None:
        """The node has stored a received snapshot, and still has its old log."""
        ...

    def node_restored(self, node: SimNode, index: int) -> None: ...
    def node_recovered(self, node: SimNode, at_stake: list[str]) -> None:
        """The node has read its log. `at_stake` lists its files that a power cut would change
        now."""
        ...

    def node_reconfigured(
        self, node: SimNode, index: int, term: int, members: tuple[Member, ...]
    ) -> None:
        """The node has applied a change of the members."""
        ...

    def node_peers_changed(self, node: SimNode) -> None:
        """The node has changed the set of peers that it talks to."""
        ...

    def node_crashed(self, node: SimNode, *, power_loss: bool) -> None:
        """The node died in the middle of an operation because of a fault."""
        ...

    def node_failed(self, node: SimNode, error: Exception) -> None:
        """The node stopped itself."""
        ...

    def node_refused(self, node: SimNode, error: Exception) -> None:
        """The node refuses to start."""
        ...


class SimNode(ABC):
    """A simulated node. `run` counts its starts; callbacks of an earlier run are void."""

    tick_s = TICK_S

    def __init__(
        self,
        node_id: str,
        plan: SimPlan,
        clock: SimClock,
        watcher: NodeWatcher,
        build: SimBuild = THE_PRODUCT,
    ) -> None:
        self.node_id = node_id
        self.plan = plan
        self.build = build
        self.peers = [peer for peer in plan.node_ids if peer != node_id]  # at the beginning
        self.watcher = watcher
        self.disk = SimDisk()
        self.sync_delay_s = 0.001
        self.sync_floor_s = 0.0001  # the time of the fastest sync
        self.store_faults = StoreFaults(clock)
        self.run = 0
        self.alive = False
        self.stalled_until = 0.0
        self.power_at_write = True  # whether a crash of the disk also loses the unsynced data
        self.dies_at_send: int | None = None
        self.dies_in_start: int | None = None  # after so many disk operations of its next start
        self.lost_power = False  # at its last death
        self.service: Service | None = None
        self.witnesses: set[str] = set()  # defects of the published engine that were seen in action
        self._rng = Random(f"node/{plan.seed}/{node_id}")
        rate = self._rng.uniform(0.98, 1.02) if plan.drift else 1.0
        # A schedule would spend the whole run waiting for a clock that is minutes behind, and only
        # clocks that agree can overrule a wrong one.
        spread_s = 3 if plan.has("schedules") or plan.has("sick-node") else 1_000
        self.clock = NodeClock(clock, self._rng.uniform(0, spread_s), rate)
        self._sim_clock = clock
        self.scheduler = NodeScheduler(self)

    # Lifecycle

    def start(self) -> None:
        """Recover from the disk and join the cluster."""
        self.run += 1
        self.alive = True
        self.dies_at_send = None
        if self.dies_in_start is not None:
            self.disk.crash_after(self.dies_in_start)
            self.dies_in_start, self.power_at_write = None, True
        run = self.run
        self.service = Service(self, self.plan, self.build)
        try:
            self._boot()
        except Exception as error:
            if self.disk.crashed or isinstance(error, SimulatedCrash):
                self.watcher.node_crashed(self, power_loss=self.power_at_write)
            else:
                self.alive = False
                self.watcher.node_refused(self, error)
            return
        if self.run == run:
            self._tick(run)

    def kill(self, *, power_loss: bool) -> None:
        """End the run at once. A power loss also loses the unsynced data."""
        self.alive = False
        self.run += 1
        self.lost_power = power_loss
        self._stop()
        if power_loss:
            self.disk.crash(self._rng)
        else:
            self.disk.revive()

    def heal(self) -> None:
        """End the faults of this node and its disk, and cancel those that are set."""
        self.sync_delay_s, self.sync_floor_s = 0.001, 0.0001
        self.stalled_until = 0.0
        self.dies_at_send = self.dies_in_start = None
        self.disk.free_bytes = None
        self.disk.fault = None
        self.store_faults.until.clear()
        self.disk.crash_after(1 << 60)

    def guard(self, action: Callable[[], Any]) -> Any:
        """Run an action inside the node. Any exception that it raises ends the run."""
        if not self.alive:
            return None
        run = self.run
        try:
            result = action()
        except SimulatedCrash:
            self.watcher.node_crashed(self, power_loss=self.power_at_write)
            return None
        except Exception as error:
            if self.disk.crashed:
                self.watcher.node_crashed(self, power_loss=self.power_at_write)
            else:
                self.fail(error)
            return None
        if self.disk.crashed and self.run == run:  # the action may have swallowed the exception
            self.watcher.node_crashed(self, power_loss=self.power_at_write)
        return result

    def fail(self, error: BaseException) -> None:
        """Report that the node stopped itself. Like a process, it has to be started again."""
        if self.alive and isinstance(error, Exception):
            self.watcher.node_failed(self, error)

    def later(self, delay_s: float, action: Callable[[], None]) -> None:
        """Run the action after a delay by this node's clock, if this run lasts. A stalled node runs
        it later."""
        self._at(self._sim_clock.now + self.clock.real(delay_s), self.run, action)

    def _at(self, time_s: float, run: int, action: Callable[[], None]) -> None:
        def act() -> None:
            if self.run != run:
                return
            if self.stalled_until > self._sim_clock.now:
                self._at(self.stalled_until, run, action)
            else:
                action()

        self._sim_clock.at(time_s, act)

    def deliver(self, peer_id: str, message: Any) -> None:
        """Receive a message, once the node is no longer stalled."""
        if self.stalled_until > self._sim_clock.now:
            self._at(
                self.stalled_until,
                self.run,
                lambda: self.guard(lambda: self.receive(peer_id, message)),
            )
        else:
            self.guard(lambda: self.receive(peer_id, message))

    def request(self, action: Callable[[Service], None]) -> None:
        """Handle a client's request, once the node is no longer stalled."""

        def ask() -> None:
            if self.service is not None:
                action(self.service)

        self._at(self._sim_clock.now, self.run, lambda: self.guard(ask))

    # For the service

    def local_now(self) -> float:
        return self.clock.now()

    def wall_ms(self) -> int:
        error_ms = CLOCK_ERROR_MS if self.store_faults.hits("clock_wrong") else 0
        return FIRST_WALL_MS + int(self.clock.now() * 1000) + error_ms

    def stamped(self, data: bytes) -> None:
        self.watcher.node_stamped(self, data)

    def machine_applied(self, index: int, term: int, data: bytes, applied: Applied) -> None:
        self.watcher.node_applied(self, index, term, data, applied)

    def machine_froze(self) -> None:
        self.watcher.node_froze(self, self.applied_index)

    def digest(self) -> str:
        """Return the digest of the applied state."""
        assert self.service is not None
        return self.service.host.digest()

    def send(self, peer_id: str, message: dict[str, Any]) -> bool:
        """Hand a message to the network. A fault may make the node die before the n-th message."""
        if self.dies_at_send is not None:
            self.dies_at_send -= 1
            if self.dies_at_send < 0:
                self.dies_at_send = None
                self.power_at_write = False
                self.disk.crashed = True
                raise SimulatedCrash("before a message was sent")
        return self.watcher.node_sends(self, peer_id, message)

    def _tick(self, run: int) -> None:
        if self.run != run:
            return
        self.guard(self.tick)
        if self.run == run:
            self.later(self.tick_s, lambda: self._tick(run))

    # Implemented by each engine

    @abstractmethod
    def _boot(self) -> None:
        """Read the disk and begin. An exception means that the node refuses to start."""

    @abstractmethod
    def _stop(self) -> None:
        """Drop everything in memory."""

    @abstractmethod
    def tick(self) -> None: ...
    @abstractmethod
    def receive(self, peer_id: str, message: Any) -> None: ...
    @abstractmethod
    def connected(self, peer_id: str) -> None: ...
    @abstractmethod
    def disconnected(self, peer_id: str) -> None: ...
    @abstractmethod
    def leads(self) -> bool: ...
    def has_lease(self) -> bool:
        """Return whether this node would answer a read without asking anybody."""
        return False

    @abstractmethod
    def leader_hint(self) -> str | None: ...
    @abstractmethod
    def propose(self, data: bytes) -> SimOutcome:
        """Implement `coord.replication.port.Replicator.propose`."""

    @property
    def write_block_reason(self) -> str | None:
        """Implement `Replicator.write_block_reason`."""
        return None

    @property
    def growth_block_reason(self) -> str | None:
        """Implement `Replicator.growth_block_reason`."""
        return None

    @property
    def has_unapplied_data(self) -> bool:
        """Implement `Replicator.has_unapplied_data`."""
        return False

    @property
    def member_levels(self) -> dict[str, int | None]:
        """Implement `Replicator.member_levels`."""
        return dict.fromkeys(self.members, self.plan.level)

    @abstractmethod
    def require_level(self, level: int) -> None:
        """Implement `Replicator.require_level`."""

    @property
    def membership_now(self) -> dict[str, Member]:
        """The members as far as the node knows."""
        return {node_id: member_of(node_id) for node_id in self.members}

    @abstractmethod
    def barrier(self, done: Callable[[bool], None]) -> None: ...
    @abstractmethod
    def flush(self) -> None: ...
    @abstractmethod
    def machine_restored(self) -> None: ...
    @abstractmethod
    def transfer(self) -> None: ...
    @property
    @abstractmethod
    def term(self) -> int: ...
    @property
    @abstractmethod
    def commit_index(self) -> int: ...
    @property
    @abstractmethod
    def applied_index(self) -> int: ...
    @abstractmethod
    def log(self) -> list[Entry]:
        """Return the log in memory. The command of the first entry has no meaning."""

    @abstractmethod
    def holds(self, index: int, term: int) -> bool:
        """Return whether the node counts this entry as durable on its disk. A snapshot that
        contains it counts too."""

    def knows(self, peer_id: str) -> bool:
        """Return whether the node dials that peer and accepts its connections."""
        return True

    def call(self, peer: SimNode) -> None:  # noqa: B027 - by default, all nodes know each other
        """Shake hands with a running peer that does not know this node."""

    def uncommitted_changes(self) -> int:
        """Count the membership changes in the node's log that it does not know to be committed."""
        return 0

    @property
    def voters(self) -> tuple[str, ...]:
        """The nodes whose acknowledgements the node counts."""
        return self.plan.node_ids

    @property
    def members(self) -> tuple[str, ...]:
        """All members as far as the node knows."""
        return self.plan.node_ids

    def age_s(self) -> float | None:
        """Return the maximum age of its state that the node claims, by its own clock, or None if it
        claims none."""
        return None

    def takes_part(self) -> bool:
        """Return whether the node votes by now."""
        return self.alive

    def lose_disk(self) -> None:
        """Replace the disk with an empty one while the node is down."""
        self.disk = SimDisk()

    @abstractmethod
    def stored_vote(self) -> tuple[int, str | None]:
        """Return the term and vote that the disk would hold after a power cut."""

    @abstractmethod
    def rot(self, where: float) -> bool:
        """Flip a bit of durable data in a place where a restart must detect it. Return False if
        there is none."""

    def starts(self) -> bool:
        """Return whether the node would start from its disk as it is. The node is down before and
        after."""
        self.run += 1
        self.service = Service(self, self.plan, self.build)
        try:
            self._boot()
        except Exception:
            return False
        finally:
            self._stop()
            self.disk.revive()
        return True
