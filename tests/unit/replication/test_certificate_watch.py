"""When nodes make their connections anew, after an authority has lost its trust."""

from __future__ import annotations

import random
from dataclasses import dataclass
from typing import Any

from coord.replication.forward_keys import ForwardKeys
from coord.replication.peers.tls import RENEW_EVERY_S, CertificateWatch, PeerSecurity

TICK_S = 0.25
PEERS = ("n1", "n2")


@dataclass
class Certificates:
    trusted: frozenset[bytes] = frozenset({b"old", b"new"})

    def refuse(self, certificate: bytes, node_id: str) -> None:
        return None


@dataclass
class Connection:
    certificate: bytes | None = b"der"
    is_open: bool = True

    def abort(self, reason: str) -> None:
        self.is_open = False


def ticks_of_renewals(seed: int) -> dict[str, int]:
    """The tick at which a node closes its connection to each peer."""
    certificates: Any = Certificates()
    watch = CertificateWatch(PeerSecurity(certificates, ForwardKeys()), random.Random(seed))
    certificates.trusted = frozenset({b"new"})
    connections = [(peer, Connection()) for peer in PEERS]
    closed: dict[str, int] = {}
    for tick in range(round(3 * RENEW_EVERY_S / TICK_S)):
        watch.look(connections, 1_000 + tick * TICK_S)
        closed = {peer: tick for peer, one in connections if not one.is_open} | closed
    return closed


def test_nodes_do_not_all_leave_their_leader_at_the_same_moment() -> None:
    nodes = [ticks_of_renewals(seed) for seed in range(40)]
    assert all(len(set(closed.values())) == len(PEERS) for closed in nodes)
    for peer in PEERS:
        assert len({closed[peer] for closed in nodes}) > 15
