"""A client that looks for leaders which should not be trusted, in the profile `swarm`.

Other clients leave a node as soon as it hesitates, and their retries hide wrong errors. This one
keeps reading from and writing to every node that believes that it leads, and never retries.

Checked: a write that got a definite error is never applied. After the run, every voter can take
over and commit a write. `chaos.sim.ages` checks the reads.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from itertools import count
from random import Random
from typing import Final

from chaos.sim.invariants import Violation
from chaos.sim.nodes.hardened import HardenedNode
from chaos.sim.nodes.service import Outcome, Service, item_of
from chaos.sim.workloads.watches import WatchedStage
from coord.node.codec.envelope import decode_envelope
from coord.node.codec.kv import KvKind
from coord.node.runtime.errors import CallError
from coord.pb import etcd_rpc_pb2
from coord.replication.port import ReplicationError

_KEY: Final = b"probe"
_TAKEOVER_S: Final = 4.0


class Probes:
    """The probes of one run, which are up to `pause_s` apart."""

    def __init__(self, stage: WatchedStage, pause_s: float = 0.1) -> None:
        self._stage = stage
        self._pause_s = pause_s
        self._rng = Random(f"probes/{stage.plan.seed}")
        self._numbers = count()
        self._refused: dict[bytes, str] = {}  # request -> node
        self._committed_by: set[str] = set()
        self.served_at = -1.0  # when the latest acknowledged write was sent
        stage.clock.after(0, self._probe)
        if stage.plan.raise_at_s is not None:
            stage.clock.at(stage.plan.raise_at_s, self._raise_level)

    def _raise_level(self) -> None:
        """Act as the operator who completes an upgrade, and repeats that until it succeeds."""
        stage = self._stage

        def request(service: Service) -> None:
            with suppress(CallError, ReplicationError):
                service.driver.levels.raise_to(stage.plan.level)

        if stage.invariants.machine.state.level < stage.plan.level:
            stage.clock.after(0.1, self._raise_level)
            if (leader := stage.leader()) is not None:
                leader.request(request)

    def _probe(self) -> None:
        stage = self._stage
        if stage.clock.now >= stage.plan.storm_s:
            return
        stage.clock.after(self._rng.uniform(0, self._pause_s), self._probe)
        for node in stage.nodes.values():
            if node.leads():
                (self.write if self._rng.random() < 0.3 else self.read)(node.node_id)

    def read(self, node_id: str) -> None:
        """Send a linearizable read to the node."""
        self._stage.ask(node_id, lambda service, done: service.get(_KEY, done), lambda _: None)

    def write(self, node_id: str) -> None:
        """Send a write to the node."""
        sent_at = self._stage.clock.now
        request = etcd_rpc_pb2.PutRequest(key=_KEY, value=b"%d" % next(self._numbers))
        item = item_of(KvKind.KV_PUT, request.SerializeToString())

        def answered(outcome: Outcome) -> None:
            if outcome.kind == "elsewhere":
                self._refused[item.raw] = node_id
            elif outcome.kind == "ok":
                self._committed_by.add(node_id)
                self.served_at = max(self.served_at, sent_at)

        self._stage.ask(node_id, lambda service, done: service.write(item, done), answered)

    def check_refusals(self) -> None:
        """Check that no refused write was applied."""
        for index, (_, data) in self._stage.invariants.applied.items():
            for item in decode_envelope(data).items:
                if node_id := self._refused.get(item.raw):
                    raise Violation(f"{node_id} refused a write that was applied as entry {index}")

    def check_takeover(self, node_id: str, run_until: Callable[[float], None]) -> None:
        """Transfer leadership to a voter of the healed cluster, and check that it can write."""
        stage = self._stage
        deadline = stage.clock.now + _TAKEOVER_S
        self._committed_by.clear()
        while node_id not in self._committed_by:
            if stage.clock.now >= deadline:
                raise Violation(f"{node_id} cannot take over and write within {_TAKEOVER_S:g} s")
            leader = stage.leader()
            if leader is stage.nodes[node_id]:
                self.write(node_id)
            elif isinstance(leader, HardenedNode):
                leader.transfer(node_id)
            run_until(stage.clock.now + 0.1)
