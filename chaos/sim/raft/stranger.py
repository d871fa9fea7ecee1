"""A stranger: a node that runs at a member's address with the directory of an earlier cluster.

The earlier cluster had the same name and some of the same node IDs, and its log has entries of the
same terms at the same indexes. The checks of a run describe one history, so they do not see the
stranger. It has checks of its own.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final, cast

from chaos.sim.clock import NodeClock
from chaos.sim.invariants import Violation
from chaos.sim.nodes.base import NodeWatcher, SimNode
from chaos.sim.nodes.hardened import HardenedNode
from chaos.sim.plan import SimPlan
from chaos.sim.world import PROGRESS_S, World

_FIRST_RUN: Final = 1_000_000  # a directory's incarnation is the number of the run that created it


def make_stranger(world: World, node_id: str) -> HardenedNode:
    """Return a stranger for this world, which has not started yet."""
    earlier = _run_earlier_cluster(world.plan, node_id)
    stranger = HardenedNode(node_id, world.plan, world.clock, cast("NodeWatcher", _Watcher(world)))
    stranger.disk, stranger.value_store = earlier.disk, earlier.value_store
    stranger.seeds = earlier.seeds
    return stranger


def _run_earlier_cluster(plan: SimPlan, node_id: str) -> HardenedNode:
    """Found a cluster, and return its stopped node of this ID. It has several voters, so that the
    node cannot lead alone: an empty node cannot know which of two leaders is the right one."""
    world = World(plan)
    founders = tuple(sorted({node_id, *plan.all_ids[:2]}))
    nodes = {name: cast("HardenedNode", world.nodes[name]) for name in founders}
    for node in nodes.values():
        node.seeds, node.run = founders, _FIRST_RUN
        node.clock = NodeClock(world.clock, 0.0, 1.0)  # so that its run numbers are the lower ones
        world.start(node)
    kept = nodes[node_id]
    while kept.commit_index < 2 and world.clock.now < PROGRESS_S:
        world.clock.step(PROGRESS_S)
    kept.kill(power_loss=False)
    return kept


class _Watcher:
    """Carries a stranger's messages, and checks that it neither serves the cluster nor obeys it."""

    def __init__(self, world: World) -> None:
        self._world = world

    def node_sends(self, node: SimNode, peer_id: str, message: dict[str, Any]) -> bool:
        if message["type"] == "vote" or (message["type"] == "ack" and message["success"]):
            self._world.guard(_fail, node, f"sends {peer_id} its {message['type']}")
        return self._world.network.send(node.node_id, peer_id, message)

    def node_failed(self, node: SimNode, error: Exception) -> None:
        self._world.guard(_fail, node, f"stops itself: {error!r}")

    node_refused = node_failed

    def node_peers_changed(self, node: SimNode) -> None:
        self._world.node_peers_changed(node)

    def port_is_open(self, node_id: str) -> bool:
        return self._world.port_is_open(node_id)

    def __getattr__(self, name: str) -> Callable[..., None]:
        """Ignore the other events, which concern the stranger's own history."""
        return lambda *_, **__: None


def _fail(node: SimNode, what: str) -> None:
    raise Violation(f"{node.node_id} has the directory of an earlier cluster, but {what}")
