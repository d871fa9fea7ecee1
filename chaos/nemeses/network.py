"""Faults of the network between nodes.

Forwarded calls take the same links as the messages between nodes, so a partition cuts them too.
Clients reach every node unless the variant says otherwise.
"""

from __future__ import annotations

import asyncio
import itertools
from collections.abc import Iterable, Sequence
from typing import ClassVar

from chaos.nemeses.base import TARGETS, Nemesis, names, pick
from chaos.testbed.proxy import CUT, HALF_OPEN, Mode
from chaos.testbed.socket_owner import SOCK_DIAG

Cut = tuple[str, str]


def both_ways(some: Iterable[str], others: Iterable[str]) -> list[Cut]:
    """Return every link between a node of one group and a node of the other, in both directions."""
    pairs = [(a, b) for a in some for b in others if a != b]
    return pairs + [(b, a) for a, b in pairs]


class Partition(Nemesis):
    """Cut some links. Their connections stay open, but carry nothing.

    - halves: two groups, one with a majority.
    - isolate-leader, isolate-one: one node against the rest.
    - one-way: a node receives but cannot send, or the other way round.
    - bridge: two groups and one node that reaches both.
    - ring: every node reaches only its neighbours.
    - flapping: the leader is cut off and reconnected, over and over.
    - clients: no client reaches the leader, but its peers do.
    """

    name: ClassVar[str] = "partition"
    needs: ClassVar[frozenset[str]] = frozenset({SOCK_DIAG})
    variants: ClassVar[tuple[str, ...]] = (
        "halves",
        "isolate-leader",
        "isolate-one",
        "one-way",
        "bridge",
        "ring",
        "flapping",
        "clients",
    )
    often: ClassVar[tuple[str, ...]] = variants
    hold_s: ClassVar[tuple[float, float]] = (2.0, 6.0)
    FLAP_S = (0.1, 0.9)
    _cuts: Sequence[Cut] = ()

    async def begin(self) -> str:
        self._cuts, words = await self._plan()
        self._set(cut=True)
        return words

    async def last(self, seconds: float) -> None:
        if self.variant != "flapping":
            await asyncio.sleep(seconds)
            return
        loop, cut = asyncio.get_running_loop(), True
        until = loop.time() + seconds
        while loop.time() < until:
            await asyncio.sleep(min(self.rng.uniform(*self.FLAP_S), until - loop.time()))
            cut = not cut
            self._set(cut=cut)

    async def end(self) -> None:
        self._set(cut=False)

    def _set(self, *, cut: bool) -> None:
        for source, target in self._cuts:
            mode = CUT.mode if cut else Mode.PASS
            self.cluster.links.update(source, target, mode=mode)

    async def _plan(self) -> tuple[list[Cut], str]:
        nodes, rng = list(self.cluster.node_ids), self.rng
        rng.shuffle(nodes)
        match self.variant:
            case "halves":
                middle = self.cluster.majority - 1
                some, others = sorted(nodes[:middle]), sorted(nodes[middle:])
                self.victims = some
                return both_ways(some, others), f"{names(some)} | {names(others)}"
            case "isolate-one" | "isolate-leader" | "flapping":
                target = "one" if self.variant == "isolate-one" else "leader"
                (alone,) = await pick(self.cluster, target, rng)
                self.victims = None if self.variant == "flapping" else [alone]
                return both_ways([alone], nodes), f"{alone} | the rest"
            case "one-way":
                (alone,) = await pick(self.cluster, rng.choice(["one", "leader"]), rng)
                if rng.random() < 0.5:
                    return [(alone, n) for n in nodes if n != alone], f"{alone} is not heard"
                return [(n, alone) for n in nodes if n != alone], f"{alone} hears nobody"
            case "bridge":
                middle = len(nodes) // 2
                some, bridge, others = nodes[:middle], nodes[middle], nodes[middle + 1 :]
                words = f"{names(some)} | {names(others)}, {bridge} reaches both"
                return both_ways(some, others), words
            case "ring":
                return _ring(nodes), f"ring {'-'.join(nodes)}"
            case "clients":
                (leader,) = await pick(self.cluster, "leader", rng)
                return both_ways(self.cluster.clients, [leader]), f"clients | {leader}"
            case other:
                raise ValueError(f"no partition {other!r}")


def _ring(nodes: list[str]) -> list[Cut]:
    """Return the links between nodes that are not neighbours in the ring.

    In a ring of three, all nodes are neighbours, so the ring is opened at one place.
    """
    count = len(nodes)
    if count == 3:
        return both_ways(nodes[:1], nodes[2:])
    return [
        (a, b)
        for i, a in enumerate(nodes)
        for j, b in enumerate(nodes)
        if (i - j) % count not in {0, 1, count - 1}
    ]


class ClientPort(Nemesis):
    """Block the client port of some nodes, as a firewall would, while replication keeps working.

    The other nodes cannot connect to that port either, so a blocked leader can find out and hand
    over. That takes longer than an election, so `victims` stays unknown."""

    name: ClassVar[str] = "client-port"
    variants: ClassVar[tuple[str, ...]] = TARGETS
    often: ClassVar[tuple[str, ...]] = ("leader",)
    hold_s: ClassVar[tuple[float, float]] = (12.0, 16.0)  # long enough for a handover
    _blocked: Sequence[str] = ()

    async def begin(self) -> str:
        self._blocked = await pick(self.cluster, self.variant, self.rng)
        for node_id in self._blocked:
            await self.cluster.network.block_client_port(node_id)
        return f"the client port of {names(self._blocked)} is blocked"

    async def end(self) -> None:
        for node_id in self._blocked:
            await self.cluster.network.unblock_client_port(node_id)


class _Slow(Nemesis):
    """A fault that degrades the links to and from some nodes in one respect."""

    variants: ClassVar[tuple[str, ...]] = TARGETS
    often: ClassVar[tuple[str, ...]] = ("leader", "one", "minority", "all")
    hold_s: ClassVar[tuple[float, float]] = (2.0, 6.0)
    _changed: Sequence[Cut] = ()
    _fields: Sequence[str] = ()

    async def _worsen(self, **changes: float) -> list[str]:
        victims = await pick(self.cluster, self.variant, self.rng)
        everybody = [*self.cluster.node_ids, *self.cluster.clients]
        self._changed, self._fields = both_ways(victims, everybody), tuple(changes)
        for source, target in self._changed:
            self.cluster.links.update(source, target, **changes)
        return victims

    async def end(self) -> None:
        for source, target in self._changed:
            self.cluster.links.update(source, target, **dict.fromkeys(self._fields, 0))


class Delay(_Slow):
    """Delay every message by a fixed and a random time. Nothing is lost."""

    name: ClassVar[str] = "delay"
    needs: ClassVar[frozenset[str]] = frozenset({"delay", SOCK_DIAG})

    async def begin(self) -> str:
        delay_ms, jitter_ms = self.rng.choice([(20, 20), (50, 100), (200, 300)])
        victims = await self._worsen(delay_ms=delay_ms, jitter_ms=jitter_ms)
        return f"{delay_ms} to {delay_ms + jitter_ms} ms to and from {names(victims)}"


class Loss(_Slow):
    """Lose some packets. Their data arrives late, once TCP has sent it again."""

    name: ClassVar[str] = "loss"
    needs: ClassVar[frozenset[str]] = frozenset({"loss", SOCK_DIAG})

    async def begin(self) -> str:
        loss_permille = self.rng.choice([10, 50, 200])
        victims = await self._worsen(loss_permille=loss_permille)
        return f"{loss_permille / 10:g} % lost to and from {names(victims)}"


class Bandwidth(_Slow):
    """Limit the bytes per second of every connection."""

    name: ClassVar[str] = "bandwidth"
    needs: ClassVar[frozenset[str]] = frozenset({SOCK_DIAG})

    async def begin(self) -> str:
        bandwidth = self.rng.choice([2_000, 20_000, 100_000])
        victims = await self._worsen(bandwidth=bandwidth)
        return f"{bandwidth} bytes/s to and from {names(victims)}"


class Resets(Nemesis):
    """Reset the connections to and from some nodes, again and again."""

    name: ClassVar[str] = "resets"
    needs: ClassVar[frozenset[str]] = frozenset({SOCK_DIAG})
    variants: ClassVar[tuple[str, ...]] = TARGETS
    often: ClassVar[tuple[str, ...]] = ("leader", "one", "all")
    PAUSE_S = (0.05, 0.8)

    async def begin(self) -> str:
        self._victims = await pick(self.cluster, self.variant, self.rng)
        return f"connections of {names(self._victims)} are reset again and again"

    async def last(self, seconds: float) -> None:
        loop = asyncio.get_running_loop()
        until = loop.time() + seconds
        while loop.time() < until:
            for link in self.cluster.links.all():
                if {link.source, link.target} & set(self._victims):
                    link.reset()
            await asyncio.sleep(self.rng.uniform(*self.PAUSE_S))

    async def end(self) -> None:
        return


class HalfOpen(Nemesis):
    """Reset the connections of clients and workers again and again, while the nodes' ends stay
    open, as after a NAT or a load balancer has lost its state."""

    name: ClassVar[str] = "half-open"
    needs: ClassVar[frozenset[str]] = frozenset({HALF_OPEN, SOCK_DIAG})
    PAUSE_S = (0.7, 1.5)

    async def begin(self) -> str:
        self.victims = []
        return "connections of clients break, and the nodes do not notice"

    async def last(self, seconds: float) -> None:
        loop = asyncio.get_running_loop()
        until = loop.time() + seconds
        while loop.time() < until:
            for client, node in itertools.product(self.cluster.clients, self.cluster.node_ids):
                self.cluster.links.between(client, node).half_open()
            await asyncio.sleep(min(self.rng.uniform(*self.PAUSE_S), until - loop.time()))

    async def end(self) -> None:
        return
