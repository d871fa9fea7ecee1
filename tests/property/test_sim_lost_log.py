"""No fault of the simulator makes a leader mistake a restarted node for an older copy."""

from collections import defaultdict

import pytest

from chaos.sim.nodes.hardened import HardenedNode
from chaos.sim.plan import make_plan
from chaos.sim.world import World
from coord.replication.peers.handshake import Hello
from coord.replication.peers.runs import PeerRuns


def run_with_handshakes(seed: int, profile: str, nodes: int = 3) -> int:
    """Add the check of runs to every connection. Return how often a leader compared a log."""
    world = World(make_plan(seed, profile=profile, nodes=nodes))
    known, own_runs, compared = defaultdict(dict), defaultdict(dict), []
    connected = HardenedNode.connected

    def shake_hands(node: HardenedNode, peer_id: str) -> None:
        own, peer = node.replica.own_run, world.nodes[peer_id].replica

        def acknowledged(node_id: str, number: int) -> int:
            compared.append(peer.account.acknowledged_index(node_id, number))
            return compared[-1]

        of_directory = own_runs[node.node_id, node.replica.own_join.stored.incarnation]
        of_directory[own.boot_id] = run_id = str(node.run)
        hello = Hello(
            "sim",
            node.node_id,
            peer_id,
            own.boot_id,
            run_id=run_id,
            is_new=own.is_new,
            runs=tuple(of_directory.items()),
            recovered_index=own.recovered_index,
        )
        runs = PeerRuns(known[peer_id], wall_ms=node.wall_ms, acknowledged=acknowledged)
        runs.take(hello, peer.own_run)
        known[peer_id] = runs.known
        connected(node, peer_id)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(HardenedNode, "connected", shake_hands)
        assert not world.run().failure
    return sum(map(bool, compared))


@pytest.mark.slow
def test_no_restarted_node_is_refused() -> None:
    profiles = ("power", "snapshots", "new-disks", "members")
    assert sum(run_with_handshakes(1, profile) for profile in profiles) > 0
