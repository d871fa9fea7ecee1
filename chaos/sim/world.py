"""One simulated run: nodes, network, clients and faults in one virtual time, from one plan.

In the first part of a run, the plan's faults happen while clients work. Then everything is healed,
and the cluster has to make progress within a bound, come to rest, and agree. Every callback goes
through the checks, and the first broken promise ends the run.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field
from random import Random
from typing import Any

from chaos.sim.ages import Ages
from chaos.sim.bounds import Bounds
from chaos.sim.clock import SimClock
from chaos.sim.faults import FaultInjector
from chaos.sim.handover import HandoverChecks
from chaos.sim.invariants import Invariants, Violation
from chaos.sim.links import SimNetwork
from chaos.sim.nodes.base import SimNode
from chaos.sim.nodes.hardened import HardenedNode
from chaos.sim.nodes.service import THE_PRODUCT, Done, Outcome, Service, SimBuild
from chaos.sim.plan import HARDENED, SINGLE_FAULT, SWARM, Moment, SimPlan
from chaos.sim.probes import Probes
from chaos.sim.promises import Promises, history_digest
from chaos.sim.rare_states import RareState, RareStates
from chaos.sim.timers import QuietClient, TimerChecks
from chaos.sim.values import ValueChecks
from chaos.sim.workloads.clients import PATIENCE_S, SimClient
from chaos.sim.workloads.controls import ControlsClient
from chaos.sim.workloads.grants import GrantsClient
from chaos.sim.workloads.half_open import HalfOpenClient
from chaos.sim.workloads.idle_queues import QueueUsers
from chaos.sim.workloads.mailboxes import MailboxClient, check_mailbox
from chaos.sim.workloads.operators import OperatorClient, check_operators
from chaos.sim.workloads.rules import Warden
from chaos.sim.workloads.run_locks import RunLocksClient
from chaos.sim.workloads.schedules import Deployers
from chaos.sim.workloads.topics import TopicsClient, check_topic
from chaos.sim.workloads.watches import KeyClients
from coord.core.batch import Applied
from coord.replication.errors import RemovedFromClusterError
from coord.replication.port import Member
from coord.storage.wal import DiskFullError, SyncFailedError

PROGRESS_S = 4.0  # the time after the healing within which a write must be acknowledged
REST_S = 1.5  # the time before the end of the run in which clients begin nothing new
SWARM_CALM_S = 1.0  # the time for which clients work after the healing, if they make progress
MAX_EXTRA_S = 30  # for a workload that has not got far enough to be checked
LOSS = 0.004  # share of the requests and replies that are lost between clients and nodes
_CLIENTS: dict[str, type[SimClient]] = {
    "controls": ControlsClient,
    "grants": GrantsClient,
    "half-open": HalfOpenClient,
    "mailboxes": MailboxClient,
    "operators": OperatorClient,
    "quiet": QuietClient,
    "run-locks": RunLocksClient,
    "topics": TopicsClient,
}


@dataclass(slots=True)
class SimResult:
    """The result of a run. `failure` is None if the checks found nothing."""

    plan: SimPlan
    failure: str | None = None
    simulated_s: float = 0.0
    operations: int = 0
    acknowledged: int = 0
    entries: int = 0
    terms: int = 0
    messages: int = 0
    restores: int = 0
    down: tuple[str, ...] = ()
    witnesses: tuple[str, ...] = ()  # published engine only: the defects that were seen in action
    states: frozenset[RareState] = frozenset()
    history: list[str] = field(default_factory=list)
    notes: list[str] = field(default_factory=list)

    @property
    def digest(self) -> str:
        """The SHA-256 of the history."""
        return history_digest(self.history)


class World:
    """One run. `run` returns the result, and raises nothing for broken promises."""

    def __init__(self, plan: SimPlan, build: SimBuild = THE_PRODUCT) -> None:
        self.plan = plan
        self.build = build
        self.clock = SimClock()
        self.invariants = Invariants(build)
        self.bounds = Bounds()
        self.ages = Ages()
        self.promises = Promises(resumes=plan.has("resume"))
        self.result = SimResult(plan)
        self.nodes: dict[str, SimNode] = {
            node_id: self._make_node(node_id) for node_id in plan.all_ids
        }
        self.hosts = dict(self.nodes)  # what runs at each node's address
        self.network = SimNetwork(
            self.clock,
            Random(f"network/{plan.seed}"),
            plan.all_ids,
            lambda a, b, message: self.hosts[b].deliver(a, message),
            lambda a, b: self.hosts[a].connected(b),
            lambda a, b: self.hosts[a].disconnected(b),
            lambda node_id: self.hosts[node_id].alive,
            self._talks_to,
            self._call,
            distance=plan.distance,
            late=plan.late,
            twice=plan.twice,
            use_list=plan.engine == HARDENED,
        )
        kinds = [kind for name, kind in _CLIENTS.items() if plan.has(name)]
        if not kinds or plan.profile == SWARM:
            kinds.append(SimClient)
        self.clients = [
            kinds[number * len(kinds) // plan.clients](
                number, plan, self.clock, self, self.promises
            )
            for number in range(plan.clients)
        ]
        if plan.guarded:
            Warden(plan, self.clock, self, self.promises.credentials)
        self.keys = KeyClients(self) if plan.has("watches") else None
        self.schedules = Deployers(self) if plan.has("schedules") else None
        self._queue_users = QueueUsers(self) if plan.has("idle-queues") else None
        self.values = ValueChecks(plan.seed, self.invariants, self.nodes.values(), self.guard)
        self._handover = HandoverChecks(self) if plan.profile in SINGLE_FAULT else None
        self._timers = TimerChecks(self) if plan.profile == "quiet" else None
        self._probes = Probes(self) if plan.profile == SWARM else None
        self.rare = RareStates(self)
        self.faults = FaultInjector(self, self.values)
        self._rng = Random(f"clients/{plan.seed}")
        self._failure: Exception | None = None

    def _make_node(self, node_id: str) -> SimNode:
        if self.plan.engine == HARDENED:
            return HardenedNode(node_id, self.plan, self.clock, self, self.build)
        from chaos.sim.nodes.stock import StockNode

        return StockNode(node_id, self.plan, self.clock, self, self.build)

    def run(self) -> SimResult:
        """Run everything and return the result."""
        try:
            self._run()
        except Violation as violation:
            self.result.failure = str(violation)
            self.note(f"VIOLATION {violation}")
        result = self.result
        result.simulated_s = self.clock.now
        result.history = self.promises.lines()
        result.operations = sum(event.type == "invoke" for event in self.promises.events)
        result.acknowledged = sum(event.type == "ok" for event in self.promises.events)
        result.entries = self.invariants.highest_applied
        result.terms = max(self.invariants.leaders, default=0)
        result.messages = self.network.sent
        result.witnesses = tuple(sorted(set().union(*(n.witnesses for n in self.nodes.values()))))
        result.down = tuple(sorted(self.faults.rotten))
        result.states = frozenset(self.rare.reached)
        return result

    def _run(self) -> None:
        plan = self.plan
        for node_id in plan.node_ids:
            self.start(self.nodes[node_id])
        self.faults.schedule(plan.faults)
        self._run_until(plan.storm_s)
        if self._handover is not None:
            self.values.check_repaired()
        self.faults.end()
        if plan.profile == SWARM:  # a search should spend its time on faults
            self._run_until(plan.storm_s + SWARM_CALM_S)
            if self.promises.written_at > plan.storm_s and not self._awaits_delivery():
                self._stop_clients()
        self._run_until(plan.storm_s + PROGRESS_S)
        if self.promises.written_at <= plan.storm_s:
            raise Violation(f"no write was acknowledged within {PROGRESS_S} s after the healing")
        self._run_until(plan.storm_s + plan.calm_s - REST_S)
        extra_s = 0
        while self._awaits_delivery() and extra_s < MAX_EXTRA_S:
            self._run_until(self.clock.now + 1)
            extra_s += 1
        self._stop_clients()
        end = plan.storm_s + plan.calm_s + extra_s + PATIENCE_S
        while self.clock.now < end and not self._converged():
            self._run_until(self.clock.now + 0.1)
        self._check_end()
        self._use_healed_cluster()

    def _use_healed_cluster(self) -> None:
        """Check that every member can read all values, and in a swarm that it can lead."""
        self.values.read_everything(self._members())
        end = self.clock.now + PATIENCE_S
        while self.values.unread or self._failure is not None:
            if self.clock.now >= end:
                raise Violation("a read of values has not ended")
            self._run_until(self.clock.now + 0.1)
        if self._probes is not None:
            self._probes.check_refusals()
            for node in self._members():
                if node.node_id in node.voters:
                    self._probes.check_takeover(node.node_id, self._run_until)

    def _awaits_delivery(self) -> bool:
        """Return whether a swarm's few consumers have yet to give `check_topic` any evidence."""
        received = [one.has_received for one in self.clients if isinstance(one, TopicsClient)]
        return self.plan.profile == SWARM and bool(received) and not any(received)

    def _stop_clients(self) -> None:
        for client in self.clients:
            client.stopped = True

    def _run_until(self, end: float) -> None:
        while self.clock.now < end:
            self.clock.run_until(min(end, self.clock.now + 0.25))
            if self._failure is not None:
                raise Violation(str(self._failure)) from self._failure
            self.watch()

    def watch(self) -> None:
        """Run the checks that need to see all nodes."""
        running = [node for node in self.nodes.values() if node.alive]
        self.invariants.logs(running)
        self.rare.look()
        self.values.look(reads=self._handover is None)  # reads would do the work of the scan
        if self._handover is not None:
            self._handover.look()
        if self._timers is not None:
            self._timers.look()
        for node in self.nodes.values():
            self._watch_vote(node)
            self.ages.look(node, self.clock.now)
            self.bounds.look(node)
            if node.alive and node.takes_part():
                self.faults.node_takes_part(node)

    def _watch_vote(self, node: SimNode) -> None:
        if self.plan.disk_votes and node.node_id not in self.faults.rotten:
            self.invariants.disk_vote(node)

    def _converged(self) -> bool:
        """Return whether all nodes that can run have the same log and have applied it."""
        nodes = self._members()
        if not nodes or not all(node.alive for node in nodes):
            return False
        quiet = not any(client.busy for client in self.clients)
        places = {(n.log()[-1][1], n.commit_index, n.applied_index) for n in nodes}
        return quiet and len(places) == 1 and len(set(places.pop())) == 1

    def _members(self) -> list[SimNode]:
        """Return the members, as the leader sees them, whose disks are not damaged."""
        leader = self.leader()
        ids = leader.members if leader is not None else ()
        return [self.nodes[node_id] for node_id in ids if node_id not in self.faults.rotten]

    def _check_end(self) -> None:
        """Check that all nodes that can run agree, and that they have everything that was
        promised."""
        nodes = self._members()
        leaders = [node.node_id for node in nodes if node.alive and node.leads()]
        if len(leaders) != 1:
            raise Violation(f"leaders at the end: {leaders}")
        if not self._converged():
            applied = {n.node_id: n.applied_index if n.alive else "down" for n in nodes}
            raise Violation(f"the nodes have not converged: applied {applied}")
        for node in nodes:
            self.invariants.finish(node)
        self.promises.check_state(self.invariants.machine.state)
        self.bounds.check_state(self.invariants.machine.state)
        if self.schedules is not None:
            self.schedules.check()
        if self._queue_users is not None:
            self._queue_users.check()
        self.promises.check_history()
        if any(isinstance(client, TopicsClient) for client in self.clients):
            check_topic(self.promises.events, self.invariants.machine.state)
        if any(isinstance(client, MailboxClient) for client in self.clients):
            check_mailbox(self.promises.events, self.invariants.machine.state)
        if any(isinstance(client, OperatorClient) for client in self.clients):
            check_operators(self.promises.events, self.invariants.machine.state)
        if self.keys is not None:
            self.keys.check(leaders[0])

    # Nodes

    def start(self, node: SimNode) -> None:
        """Start a node that is down, unless its disk is known to be damaged."""
        if node.alive or node.node_id in self.faults.rotten:
            return
        self.note(f"{node.node_id} starts")
        self._watch_vote(node)
        node.start()
        if node.alive:
            self._check_snapshot(node)
            self.network.node_up(node.node_id)

    def _check_snapshot(self, node: SimNode) -> None:
        if isinstance(node, HardenedNode) and node.replica is not None:
            self.guard(self.invariants.continues_snapshot, node)

    def kill(self, node: SimNode, *, power_loss: bool) -> None:
        """Kill a running node."""
        self.note(f"{node.node_id} dies{', with the power' if power_loss else ''}")
        self.rare.dies(node, power_loss=power_loss)
        node.kill(power_loss=power_loss)
        self.network.node_down(node.node_id)

    def _talks_to(self, node_id: str, peer_id: str) -> bool:
        return self.hosts[node_id].knows(peer_id)

    def _call(self, source: str, target: str) -> None:
        self.hosts[source].call(self.hosts[target])
        self.rare.note(RareState.GUEST, self.hosts[target].knows(source))

    def _reached(self, moment: Moment, node: SimNode) -> None:
        self.faults.reached(moment, node)

    def leader(self) -> SimNode | None:
        """Return the node that leads in the latest term."""
        leading = [node for node in self.nodes.values() if node.alive and node.leads()]
        return max(leading, key=lambda node: node.term, default=None)

    # ClientPort

    def break_connections(self) -> None:
        for client in self.clients:
            if isinstance(client, HalfOpenClient):
                client.break_connection()

    def ask(self, node_id: str, action: Callable[[Service, Done], None], done: Done) -> None:
        rng = self._rng
        if rng.random() < LOSS:
            return

        def reply(outcome: Outcome) -> None:
            if rng.random() >= LOSS:
                self.clock.after(0.0002 + 0.002 * rng.random(), lambda: self.guard(done, outcome))

        def arrive() -> None:
            node = self.nodes[node_id]
            if self.port_is_open(node_id):
                node.request(lambda service: action(service, reply))
            else:
                reply(Outcome("elsewhere"))

        self.clock.after(0.0002 + 0.002 * rng.random(), arrive)

    # NodeWatcher

    def node_sends(self, node: SimNode, peer_id: str, message: dict[str, Any]) -> bool:
        kind = message["type"]
        if kind in ("vote", "response_vote"):
            self.guard(self.invariants.votes_for, node.node_id, message["term"], peer_id)
            self._reached(Moment.VOTE, node)
        elif kind in ("vote_request", "request_vote"):
            self.guard(self.invariants.votes_for, node.node_id, message["term"], node.node_id)
            self._reached(Moment.CANDIDACY, node)
        self.guard(self.bounds.sends, node, message)
        self.rare.sends(node, peer_id, message)
        return self.network.send(node.node_id, peer_id, message)

    def port_is_open(self, node_id: str) -> bool:
        node = self.nodes[node_id]
        return node.alive and not node.store_faults.hits("port_blocked")

    def node_changed(self, node: SimNode) -> None:
        leads = node.leads()
        self.note(f"{node.node_id} {'leads' if leads else 'follows'} in term {node.term}")
        self.rare.changed(node)
        if leads and node.term not in self.invariants.leaders:
            self._reached(Moment.ELECTION, node)
            if self._probes is not None:
                self._probes.read(node.node_id)
        if leads:
            self.bounds.leads(node)
            self.guard(self.invariants.leader, node)
            self.guard(self.invariants.leases, node, self.nodes.values())

    def node_stamped(self, node: SimNode, data: bytes) -> None:
        self.invariants.stamped(node.term, data, self.clock.now)
        self.bounds.stamped(data)

    def node_applied(
        self, node: SimNode, index: int, term: int, data: bytes, applied: Applied
    ) -> None:
        self.guard(self.invariants.apply, node, index, term, data, applied)
        self.guard(self.bounds.applied, node, self.clock.steps, data)
        if self.keys is not None:
            self.keys.applied(index, applied)

    def node_acknowledges(self, node: SimNode, index: int, term: int) -> None:
        voters = [self.nodes[node_id] for node_id in node.voters]
        self.guard(self.invariants.acknowledge, index, term, voters)
        self.ages.acknowledged(index, self.clock.now)
        self.rare.acknowledges(term)

    def node_reads(self, node: SimNode, asked_at: float) -> None:
        self.guard(self.ages.reads, node, asked_at)

    def node_installs(self, node: SimNode, index: int, term: int) -> None:
        self.note(f"{node.node_id} installs snapshot {index}")
        self.rare.installs(node, index, term)
        self.clock.after(0, lambda: self._check_snapshot(node))
        self._reached(Moment.INSTALL, node)

    def node_froze(self, node: SimNode, index: int) -> None:
        self._reached(Moment.SNAPSHOT, node)
        self.guard(self.invariants.state, node, index)

    def node_restored(self, node: SimNode, index: int) -> None:
        self.result.restores += 1
        self.guard(self.invariants.state, node, index)

    def node_recovered(self, node: SimNode, at_stake: list[str]) -> None:
        self.guard(self.invariants.recovered, node, at_stake)

    def node_reconfigured(
        self, node: SimNode, index: int, term: int, members: tuple[Member, ...]
    ) -> None:
        self.guard(self.invariants.reconfigured, node, index, term, members)
        self._reached(Moment.RECONFIGURATION, node)

    def node_peers_changed(self, node: SimNode) -> None:
        self.network.node_knows_others(node.node_id)

    def node_crashed(self, node: SimNode, *, power_loss: bool) -> None:
        self.kill(node, power_loss=power_loss)
        self.faults.restart_later(node)

    def node_failed(self, node: SimNode, error: Exception) -> None:
        is_told = isinstance(error, RemovedFromClusterError)
        is_removed = is_told and self.invariants.removed(node, self.nodes.values())
        self.kill(node, power_loss=False)
        if is_removed:
            self.note(f"{node.node_id} stopped itself: {error}")
            self.faults.restart_later(node)  # it may be a member again, or may become one soon
        elif isinstance(error, SyncFailedError) and self.faults.may_fail_sync(node):
            self.note(f"{node.node_id} stopped itself: {error}")
            self.faults.restart_later(node)
        else:
            cause = f" from {error.__cause__!r}" if error.__cause__ else ""
            self._fail(error, f"{node.node_id} stopped itself: {error!r}{cause}")

    def node_refused(self, node: SimNode, error: Exception) -> None:
        self.kill(node, power_loss=False)
        if isinstance(error, DiskFullError | SyncFailedError) and self.faults.may_fail_sync(node):
            self.faults.restart_later(node)
        else:
            self._fail(error, f"{node.node_id} does not start: {error!r}")

    def guard(self, check: Callable[..., None], *arguments: Any) -> None:
        """Run a check and keep the first broken promise. The run ends soon after."""
        try:
            check(*arguments)
        except Violation as violation:
            self._failure = self._failure or violation

    def _fail(self, error: Exception, text: str) -> None:
        self.note(text)
        if self._failure is None:
            self._failure = Violation(text)
            self._failure.__cause__ = error

    def note(self, text: str) -> None:
        """Write a line for people who analyse a failing run."""
        self.result.notes.append(f"{self.clock.now:9.4f} {text}")
