"""A simulated network.

There is one connection for each ordered pair of nodes, and it delivers messages in order, as the
real transport does. The network around the connections is as bad as real networks are.

A connection that breaks notifies its sending side, and is restored after a while if nothing
prevents it. Its messages are lost, or some of them (`late`) still arrive some time after a newer
connection has opened. Some messages arrive twice. Every message is copied through msgpack, as on
the wire.

A connection opens only if both ends know each other. A node that calls one that does not know it is
either accepted as a guest, or refused, and then keeps calling.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from dataclasses import dataclass, field
from random import Random
from typing import Any

import msgpack

from chaos.sim.clock import SimClock

RECONNECT_S = 0.01
REDIAL_S = 0.1  # after a refusal; also an upper bound for any other reconnection
MESSAGE_S = (0.0002, 0.003)
LATE_S = (0.02, 1.5)


@dataclass(slots=True)
class _Link:
    source: str
    target: str
    epoch: int = 0  # counts connections
    up: bool = False
    cut: bool = False
    slow: float = 1.0
    lag_s: float = 0.0
    drops: bool = False  # loses its messages, unnoticed
    holds: bool = False  # keeps its messages in `held`, unnoticed
    redials: bool = False
    last_arrival: float = 0.0
    held: deque[bytes] = field(default_factory=deque)
    in_flight: deque[bytes] = field(default_factory=deque)


class SimNetwork:
    """The connections between all pairs of nodes.

    `on_unknown(a, b)` is the handshake of a node `a` with a node `b` that does not know it."""

    def __init__(
        self,
        clock: SimClock,
        rng: Random,
        nodes: tuple[str, ...],
        deliver: Callable[[str, str, Any], None],
        on_connected: Callable[[str, str], None],
        on_disconnected: Callable[[str, str], None],
        is_alive: Callable[[str], bool],
        knows: Callable[[str, str], bool],
        on_unknown: Callable[[str, str], None],
        *,
        distance: float,
        late: float,
        twice: float,
        use_list: bool,
    ) -> None:
        self._clock = clock
        self._rng = rng
        self._deliver = deliver
        self._on_connected = on_connected
        self._on_disconnected = on_disconnected
        self._is_alive = is_alive
        self._knows = knows
        self._on_unknown = on_unknown
        self._distance = distance
        self._late = late
        self._twice = twice
        self._use_list = use_list
        self._links = {(a, b): _Link(a, b) for a in nodes for b in nodes if a != b}
        self.sent = 0

    def send(self, source: str, target: str, message: dict[str, Any]) -> bool:
        """Queue a message. Return False if there is no connection."""
        link = self._links[source, target]
        if not link.up:
            return False
        self.sent += 1
        if link.drops:
            return True
        low, high = MESSAGE_S
        delay = (low + (high - low) * self._rng.random()) * self._distance * link.slow
        arrival = self._clock.now + delay + link.lag_s
        link.last_arrival = max(link.last_arrival, arrival)
        epoch = link.epoch
        link.in_flight.append(msgpack.packb(message))
        self._clock.at(link.last_arrival, lambda: self._arrive(link, epoch))
        return True

    def break_link(self, source: str, target: str, *, cut: bool) -> None:
        """Reset a connection. With `cut`, it is not restored before `heal`."""
        link = self._links[source, target]
        link.cut = link.cut or cut
        if link.up:
            link.up = False
            link.epoch += 1
            link.last_arrival = 0.0
            self._lose(link)
            if self._is_alive(source):
                self._on_disconnected(source, target)
        self._dial(link)

    def heal(self, node: str | None = None) -> None:
        """Restore all links, or those from and to one node."""
        for link in self._links.values() if node is None else self._of(node):
            link.cut = link.holds = False
            link.slow, link.lag_s = 1.0, 0.0
            while link.held:
                self._hand_over(link, link.held.popleft())
            if link.drops:  # a connection cannot continue after a gap
                link.drops = False
                self.break_link(link.source, link.target, cut=False)
            elif not link.up:
                self._dial(link)

    def hold(self, source: str, target: str) -> None:
        """Keep the messages of a link until it is healed, and then deliver them in order.

        They outlive their sender, but not their receiver. No new connection opens meanwhile."""
        self._links[source, target].holds = True

    def holds_from(self, source: str) -> bool:
        """Return whether a link holds a message of this node."""
        return any(link.held for link in self._of(source) if link.source == source)

    def is_open(self, source: str, target: str) -> bool:
        """Return whether no fault keeps one node from calling the other."""
        link = self._links[source, target]
        return not (link.cut or link.holds or link.drops)

    def slow_down(self, source: str, target: str, factor: float) -> None:
        """Multiply the delays of a link until it is healed."""
        self._links[source, target].slow = factor

    def lag(self, target: str, lag_s: float) -> None:
        """Delay all messages to a node until it is healed, so that it lives in the past."""
        for link in self._of(target):
            if link.target == target:
                link.lag_s = lag_s

    def blackhole(self, node: str) -> None:
        """Drop all messages from and to a node until it is healed. Its connections seem open."""
        for link in self._of(node):
            link.drops = True

    def node_up(self, node: str) -> None:
        """Open the connections from and to a node that has started."""
        for link in self._of(node):
            self._dial(link)

    def node_down(self, node: str) -> None:
        """Break the connections of a node that has died."""
        for link in self._of(node):
            self.break_link(link.source, link.target, cut=False)
            if link.target == node:
                link.held.clear()

    def node_knows_others(self, node: str) -> None:
        """Open and break connections after a node changed its peers. A connection needs the consent
        of both ends."""
        for link in self._of(node):
            if not link.up:
                self._dial(link)
            elif not self._wanted(link):
                self.break_link(link.source, link.target, cut=False)

    def _wanted(self, link: _Link) -> bool:
        return self._knows(link.source, link.target) and self._knows(link.target, link.source)

    def pairs(self) -> list[tuple[str, str]]:
        return list(self._links)

    def _of(self, node: str) -> list[_Link]:
        return [link for pair, link in self._links.items() if node in pair]

    def _arrive(self, link: _Link, epoch: int) -> None:
        if link.epoch != epoch:
            return
        data = link.in_flight.popleft()
        self._hand_over(link, data)
        if self._twice and self._rng.random() < self._twice:
            self._clock.after(self._rng.uniform(0, LATE_S[1]), lambda: self._hand_over(link, data))

    def _hand_over(self, link: _Link, data: bytes) -> None:
        if not self._is_alive(link.target):
            return
        if link.holds:
            link.held.append(data)
        else:
            message = msgpack.unpackb(data, strict_map_key=False, use_list=self._use_list)
            self._deliver(link.source, link.target, message)

    def _lose(self, link: _Link) -> None:
        """Lose the messages of a broken connection, or deliver some of them late, in order."""
        in_flight = list(link.in_flight)
        link.in_flight.clear()
        for data in in_flight:
            if link.holds:
                link.held.append(data)
            elif self._late and self._rng.random() < self._late:
                delay = self._rng.uniform(*LATE_S)
                self._clock.after(delay, lambda data=data: self._hand_over(link, data))  # type: ignore[misc]

    def _dial(self, link: _Link) -> None:
        self._clock.after(RECONNECT_S * self._rng.uniform(0.1, 5.0), lambda: self._connect(link))

    def _connect(self, link: _Link) -> None:
        source, target = link.source, link.target
        if link.up or link.cut or link.holds:
            return
        if not (self._is_alive(source) and self._is_alive(target) and self._knows(source, target)):
            return
        if not self._knows(target, source) and not link.drops:
            self._on_unknown(source, target)
        if self._wanted(link):
            link.up = True
            self._on_connected(source, target)
        elif not link.redials:
            link.redials = True
            self._clock.after(REDIAL_S, lambda: self._redial(link))

    def _redial(self, link: _Link) -> None:
        link.redials = False
        self._connect(link)
