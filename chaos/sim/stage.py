"""The interface of a simulated run for faults: the parts that they break, and the log of the
run."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Protocol

from chaos.sim.clock import SimClock
from chaos.sim.invariants import Invariants
from chaos.sim.links import SimNetwork
from chaos.sim.nodes.base import SimNode
from chaos.sim.plan import SimPlan
from chaos.sim.promises import Promises


class Stage(Protocol):
    """A simulated run. `chaos.sim.world.World` implements this."""

    plan: SimPlan
    clock: SimClock
    invariants: Invariants
    promises: Promises
    nodes: dict[str, SimNode]
    network: SimNetwork

    def start(self, node: SimNode) -> None:
        """Start a node that is down."""

    def kill(self, node: SimNode, *, power_loss: bool) -> None:
        """End a node. A power loss also loses the data that its disk has not synced."""

    def break_connections(self) -> None:
        """Break the connections of waiting clients, without their nodes noticing."""

    def leader(self) -> SimNode | None:
        """Return the node that leads in the latest term, if there is one."""

    def guard(self, check: Callable[..., None], *arguments: Any) -> None:
        """Run a check. An exception in it ends the run."""

    def note(self, text: str) -> None:
        """Write a line into the log of the run."""
