"""The interface of a run of the profile `raft` for its faults and its operator."""

from __future__ import annotations

from collections.abc import Callable
from typing import Protocol

from chaos.sim.probes import Probes
from chaos.sim.raft.ledger import Ledger
from chaos.sim.raft.node import RaftNode
from chaos.sim.rare_states import RareStates
from chaos.sim.stage import Stage


class RaftStage(Stage, Protocol):
    """`chaos.sim.raft.world.RaftWorld` implements this. Nodes in `kept_down` do not start."""

    replicas: dict[str, RaftNode]
    ledger: Ledger
    probes: Probes
    rare: RareStates
    kept_down: set[str]

    def wait(self, limit_s: float, until: Callable[[], object] = lambda: False) -> bool:
        """Run until a condition holds, or the time has passed. Return whether it holds."""

    def replace_disk(self, node: RaftNode) -> None:
        """Give a new disk to a node that is down."""

    def start_stranger(self, node_id: str) -> None:
        """Run a node of an earlier cluster in place of one that is down, until that starts."""

    def serve(self, victims: list[str]) -> None:
        """Heal the cluster but for as many of these nodes as it can spare, and require progress."""
