"""The service of a simulated node, between clients and replication. It takes the place of
coord.node.rpc.

It runs the driver of a real node (proposer, ticker, level keeper and claim queue) on the simulated
clock. In addition, it takes and answers the requests of simulated clients, reads behind a barrier,
and shows every entry to the checks.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from typing import Any, Protocol

from chaos.sim.nodes.claiming import Claiming
from chaos.sim.nodes.scheduler import NodeScheduler, SimOutcome
from chaos.sim.nodes.value_store import LIMITS as VALUE_LIMITS
from chaos.sim.plan import SimPlan
from coord.core.base.access import ANONYMOUS
from coord.core.base.levels import LOWEST_LEVEL
from coord.core.base.request import RequestId
from coord.core.batch import Applied
from coord.core.domain import Domain
from coord.core.domains import DOMAINS, cost_us
from coord.core.kv.reads import KvRange, KvRangeReply
from coord.core.machine import Machine
from coord.core.state import State
from coord.core.tasks.commands.claim import ClaimTasks
from coord.node.codec.commands import Decode, decode, request_id
from coord.node.codec.envelope import BatchCache, EnvelopeItem
from coord.node.codec.principal import principal_in
from coord.node.codec.row import Kind
from coord.node.runtime.cluster_clock import ClusterClock
from coord.node.runtime.driver import Driver, DriverLog
from coord.node.runtime.errors import CallError
from coord.node.runtime.matches import ClaimRequest
from coord.node.runtime.proposer import ProposerLimits
from coord.node.runtime.repeats import Repeats
from coord.node.runtime.sealer import Sealer
from coord.node.runtime.state_machine import ReplicatedStateMachine
from coord.replication.port import (
    DigestSource,
    Member,
    NotLeaderError,
    OnKeys,
    ReplicationError,
    SnapshotSource,
)
from coord.storage.values.front import Values

CALL_S = 0.7  # time after which a client has given up a call


@dataclass(frozen=True, slots=True)
class SimBuild:
    """The build of the nodes: the domains of the state machine, and the decoder of their
    commands."""

    domains: tuple[Domain, ...] = DOMAINS
    decode: Decode = decode

    def machine(self) -> Machine:
        """Return an empty state machine."""
        return Machine(domains=self.domains)


THE_PRODUCT = SimBuild()


@dataclass(frozen=True, slots=True)
class Outcome:
    """The answer of a node.

    `kind` is "ok" (with the reply), "elsewhere" (nothing was done; `reply` is the id of the leader,
    or None), or "unknown" (the operation may still take effect).
    """

    kind: str
    reply: Any = None


Done = Callable[[Outcome], None]


class ServicePort(DriverLog, Protocol):
    """The node as the service needs it."""

    scheduler: NodeScheduler

    @property
    def node_id(self) -> str: ...
    @property
    def membership_now(self) -> Mapping[str, Member]:
        """The members as far as the node knows."""
        ...

    def local_now(self) -> float: ...
    def wall_ms(self) -> int: ...
    def leads(self) -> bool:
        """Return whether this node believes that it leads."""
        ...

    def leader_hint(self) -> str | None: ...
    def barrier(self, done: Callable[[bool], None]) -> None:
        """Call done(True) once everything that was acknowledged before this call is applied
        here."""
        ...

    def flush(self) -> None: ...
    def machine_applied(self, index: int, term: int, data: bytes, applied: Applied) -> None: ...
    def machine_froze(self) -> None:
        """The state machine is about to take a snapshot of its present state."""
        ...

    def machine_restored(self) -> None: ...


class ObservedHost:
    """The real host of the state machine, which reports every step to the node."""

    def __init__(
        self, port: ServicePort, clock: ClusterClock, cache: BatchCache, build: SimBuild
    ) -> None:
        self._port = port
        self.values = Values(VALUE_LIMITS)
        self.inner = ReplicatedStateMachine(clock, cache, build.domains, build.decode, self.values)

    def apply(self, index: int, term: int, data: bytes) -> Applied:
        applied = self.inner.apply(index, term, data)
        self._port.machine_applied(index, term, data, applied)
        return applied

    def begin_snapshot(self, on_keys: OnKeys | None = None) -> SnapshotSource:
        self._port.machine_froze()
        return self.inner.begin_snapshot(on_keys)

    def begin_digest(self) -> DigestSource:
        return self.inner.begin_digest()

    def restore(self, chunks: Iterable[bytes]) -> None:
        self.load(chunks)()

    def load(self, chunks: Iterable[bytes], on_keys: OnKeys | None = None) -> Callable[[], None]:
        put_in_place = self.inner.load(chunks, on_keys)

        def loaded() -> None:
            put_in_place()
            self._port.machine_restored()

        return loaded

    def digest(self) -> str:
        return self.inner.machine.digest()


class _LeaderView:
    """The node's view of the leader and the members as of its last change."""

    def __init__(self) -> None:
        self.is_leader = False
        self.leader_id: str | None = None
        self.members: Mapping[str, Member] = {}


class Service:
    """The service of one node during one run."""

    def __init__(self, port: ServicePort, plan: SimPlan, build: SimBuild) -> None:
        self._port = port
        self._build = build
        cache = BatchCache()
        self.clock = ClusterClock(
            lambda: int(port.local_now() * 1_000_000_000), lambda: port.wall_ms() * 1_000_000
        )
        self.host = ObservedHost(port, self.clock, cache, build)
        self.scheduler = port.scheduler
        self._leadership = _LeaderView()
        self._repeats = Repeats()
        limits = ProposerLimits(
            max_waiting=plan.max_waiting,
            max_entry_requests=plan.max_items,
            pipeline=plan.pipeline,
        )
        self.driver: Driver[SimOutcome] = Driver(
            port,
            self.host.inner,
            self.clock,
            cache,
            self._leadership,
            self.scheduler,
            limits,
            plan.level if plan.raise_at_s is None else LOWEST_LEVEL,
        )
        self.host.inner.on_applied(self.driver.on_applied)
        self.host.inner.on_restored(self.driver.on_restored)
        self._sealer = Sealer(
            lambda: self.host.inner.state,
            self.clock,
            self.driver.proposer,
            self.scheduler,
            plan.seal_after_ms,
            has_space=lambda: True,
        )
        self.host.inner.on_applied(self._sealer.on_applied)

    def leadership_changed(self) -> None:
        """React to a change of role, term, leader or members."""
        port, known = self._port, self._leadership
        known.is_leader, known.leader_id = port.leads(), port.leader_hint()
        known.members = port.membership_now
        self.driver.on_leader_change(known)
        self._sealer.on_leader_change(known)

    def write(self, item: EnvelopeItem, done: Done, *, owner: str = "", hold_ms: int = 0) -> None:
        """Log a command and answer with its reply. `owner` identifies the client."""
        if not self._serves():
            done(self._elsewhere())
            return

        def ended(outcome: SimOutcome) -> None:
            if not outcome.cancelled():  # if it was, nobody waits for the answer any more
                error = outcome.exception()
                done(Outcome("ok", outcome.result()) if error is None else self._failed(error))

        try:
            self._submit(item, owner, hold_ms).add_done_callback(ended)
        except CallError as error:
            done(self._failed(error))

    def claim(self, item: EnvelopeItem, wait_s: float, done: Done, *, owner: str = "") -> None:
        """Claim tasks. The claim is only logged if there is something to claim, and waits up to
        `wait_s` for that."""
        if not self._serves():
            done(self._elsewhere())
            return
        command = self._build.decode(item.kind, item.raw)
        assert isinstance(command, ClaimTasks)

        def submit(ended: Callable[[SimOutcome], None]) -> None:
            try:
                outcome = self._submit(item, owner, 0)
            except CallError as error:
                outcome = self.scheduler.create_future()
                outcome.set_exception(error)
            outcome.add_done_callback(ended)

        def answer(reply: Any) -> None:
            failed = isinstance(reply, BaseException)
            done(self._failed(reply) if failed else Outcome("ok", reply))

        claims, scheduler = self.driver.claims, self.scheduler
        request_id = RequestId(item.session_id, item.sequence, item.acked_below)
        principal = principal_in(item.principal) if item.principal else ANONYMOUS
        request = ClaimRequest(request_id, command, item.raw, principal)
        Claiming(claims, self._repeats, scheduler, request, wait_s, submit, answer).begin()

    def _submit(self, item: EnvelopeItem, owner: str, hold_ms: int) -> SimOutcome:
        command = self._build.decode(item.kind, item.raw)
        gone_at = self.scheduler.time() + CALL_S
        outcome = self.driver.proposer.submit(
            item.kind,
            item.raw,
            command,
            principal=principal_in(item.principal),
            request_id=request_id(item.session_id, item.sequence, item.acked_below),
            owner=owner,
            expires_at=gone_at,
            hold_ms=hold_ms,
            cost_us=cost_us(self.host.inner.state, command, len(item.raw)),
        )
        self.scheduler.call_at(gone_at, outcome.cancel)
        return outcome

    def get(self, key: bytes, done: Done) -> None:
        """Read the value of a key linearizably. The value is None if the key does not exist."""
        self.read(lambda state: _value(state, key), done)

    def read(self, look: Callable[[State], Any], done: Done) -> None:
        """Answer with what `look` finds in the state, linearizably."""
        if not self._serves():
            done(self._elsewhere())
            return

        def ready(allowed: bool) -> None:
            state = self.host.inner.state
            done(Outcome("ok", look(state)) if allowed else self._elsewhere())

        self._port.barrier(ready)
        self._port.flush()

    def _serves(self) -> bool:
        """A leader takes no request until it has raised the level of a new cluster."""
        return self._port.leads() and self.host.inner.state.level >= LOWEST_LEVEL

    def _failed(self, error: BaseException) -> Outcome:
        if isinstance(error, NotLeaderError):
            return Outcome("elsewhere", error.leader_id)
        if not isinstance(error, CallError | ReplicationError):
            raise error  # a bug, as in a real node
        return self._elsewhere() if error.definite else Outcome("unknown")

    def _elsewhere(self) -> Outcome:
        return Outcome("elsewhere", self._port.leader_hint())


def _value(state: State, key: bytes) -> bytes | None:
    found = state.kv.range(KvRange(key), state.revision)
    return found.kvs[0].value if isinstance(found, KvRangeReply) and found.kvs else None


def item_of(
    kind: Kind, raw: bytes, session_id: int = 0, sequence: int = 0, acked_below: int = 0
) -> EnvelopeItem:
    """Return one request in the form in which a client sends it."""
    return EnvelopeItem(int(kind), "", session_id, sequence, acked_below, raw)
