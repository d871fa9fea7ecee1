"""The choice of the node to talk to: the leader when it is known and reachable, else any node,
because every node forwards.

The client asks all known nodes for their own view (NodeStatus) at first use, when a call fails, and
when a reply comes from another node than the one that was called. It learns from Status of members
that were not configured. It prefers only nodes that it has reached itself. It never uses a learned
node that turns out to belong to another cluster, because somebody's list of members was wrong.
"""

from __future__ import annotations

import asyncio
import contextlib
import math
import random
from collections.abc import Collection, Iterable

from google.protobuf.message import Message

from coord import clock
from coord.client.transport.access import Access
from coord.client.transport.channel import ClientMethod, Connection
from coord.client.transport.errors import CoordError, UnauthenticatedError
from coord.client.transport.liveness import NODE_STATUS, Liveness
from coord.durations import backoff
from coord.pb import cluster_pb2 as pb

STATUS = ClientMethod("/coord.v1.Cluster/Status", pb.StatusRequest, pb.StatusResponse, alone=True)

PROBE_TIMEOUT_S = 1.0
REFRESH_PAUSE_S = 0.2
REFRESH_PAUSE_MAX_S = 2.0
MAX_ROUNDS = 30
SUSPECT_MIN_S = 0.1
SUSPECT_MAX_S = 1.0


class Discovery:
    """The known nodes, and the one to use. It is bound to the event loop of its first call."""

    def __init__(self, endpoints: Iterable[str], access: Access | None = None) -> None:
        self.access = access or Access()
        self._connections: dict[str, Connection] = {}
        self._suspect_until: dict[str, float] = {}
        self._node_ids: dict[str, str] = {}  # address -> node id, of nodes that answered
        self._clusters: dict[str, str] = {}  # address -> the cluster from which it was learned
        self._current: str | None = None
        self._leader: str | None = None
        self._leader_term = 0
        self._refresh: asyncio.Task[None] | None = None
        self._looked = asyncio.Event()  # once; calls wait for it
        self._members_known = False
        self._refresh_again = False
        self.liveness = Liveness(self.failed)
        for endpoint in endpoints:
            self.learn(endpoint)
        if not self._connections:
            raise ValueError("at least one endpoint is needed (host:port)")

    @property
    def addresses(self) -> tuple[str, ...]:
        """All known nodes, the configured ones first."""
        return tuple(self._connections)

    @property
    def leader_address(self) -> str | None:
        """The address of the leader, as far as this client knows."""
        return self._leader

    def learn(self, address: str) -> None:
        address = address.strip()
        if address and address not in self._connections:
            self._connections[address] = Connection(address, access=self.access)

    def connection(self, address: str) -> Connection:
        self.learn(address)
        return self._connections[address]

    async def ready(self, timeout_s: float) -> None:
        """Wait for the first look around, which takes a moment, so that the first call goes to the
        leader."""
        if self._looked.is_set():
            return
        self.refresh_soon()
        with contextlib.suppress(TimeoutError):
            # In Python 3.11, `wait_for` can swallow the caller's cancellation.
            async with asyncio.timeout(min(timeout_s, PROBE_TIMEOUT_S)):
                await self._looked.wait()
        self._looked.set()

    def pick(self) -> Connection:
        """Return the leader, else the node used last, else any node that is not under suspicion,
        else the one whose suspicion ends first."""
        now = clock.now_s()
        preferred = [self._leader, self._current, *self._connections]
        for address in preferred:
            if address is not None and self._suspect_until.get(address, 0.0) <= now:
                self._current = address
                return self._connections[address]
        address = min(self._connections, key=lambda a: self._suspect_until.get(a, 0.0))
        return self._connections[address]

    def nearest(self, passed_over: Collection[str]) -> Connection | None:
        """Return the first endpoint, in the order given, that is neither under suspicion nor passed
        over. If there is none, return one that is only under suspicion."""
        now = clock.now_s()
        left = [address for address in self._connections if address not in passed_over]
        good = [address for address in left if self._suspect_until.get(address, 0.0) <= now]
        address = next(iter(good or left), None)
        return None if address is None else self._connections[address]

    def has_unsuspected(self) -> bool:
        """Return whether there is another node to try at once."""
        now = clock.now_s()
        return any(self._suspect_until.get(a, 0.0) <= now for a in self._connections)

    def answered(self, connection: Connection, reply: Message | None = None) -> None:
        """Take note that the node gave an answer. A refusal is an answer too."""
        connection.answered()
        self._suspect_until.pop(connection.address, None)
        if reply is None:
            return
        header = getattr(reply, "header", None)
        answerer = getattr(header, "node_id", "")
        called = self._node_ids.get(connection.address)
        if answerer and called and answerer != called:
            self.refresh_soon()  # forwarded: somebody else leads

    def failed(self, connection: Connection, *, reachable: bool = False) -> None:
        """Take note that the node gave no useful answer: others are tried first for a while.
        `reachable` means that it did answer, but knows no leader."""
        if not reachable:
            connection.failed()
        pause_s = backoff(SUSPECT_MIN_S, SUSPECT_MAX_S, connection.failures)
        self._suspect_until[connection.address] = clock.now_s() + pause_s
        if self._leader == connection.address:
            self._leader = None
        if self._current == connection.address:
            self._current = None
        self.refresh_soon()

    def refresh_soon(self) -> None:
        """Look around in the background. Requests made meanwhile cause one more round. Nodes tell
        nothing to somebody who cannot say who they are, as before a login."""
        if self.access.is_nobody:
            self._looked.set()
            return
        if self._refresh is not None and not self._refresh.done():
            self._refresh_again = True
            return
        self._refresh = asyncio.get_running_loop().create_task(self._look_around())

    async def look_around(self) -> None:
        """Look for a leader, and return when one is found or the search has ended."""
        self.refresh_soon()
        if self._refresh is not None:
            await asyncio.wait({self._refresh})

    async def close(self) -> None:
        self._looked.set()
        await self.liveness.close()
        if self._refresh is not None:
            self._refresh.cancel()
            with contextlib.suppress(asyncio.CancelledError):
                await self._refresh
        await asyncio.gather(*(c.close() for c in self._connections.values()))

    async def _look_around(self) -> None:
        """Ask the nodes until there is a leader. An election takes a moment, a lost majority
        longer."""
        for round_number in range(MAX_ROUNDS):
            self._refresh_again = False
            await self._probe_all()
            if self._leader is not None and not self._refresh_again:
                return
            pause_s = min(REFRESH_PAUSE_S * (1 + round_number), REFRESH_PAUSE_MAX_S)
            await asyncio.sleep(random.uniform(pause_s / 2, pause_s))

    async def _probe_all(self) -> None:
        probes = {asyncio.ensure_future(self._probe(a)) for a in self.addresses}
        leader_named = False
        try:
            while probes and self._leader is None:
                done, probes = await asyncio.wait(probes, return_when=asyncio.FIRST_COMPLETED)
                leader_named = leader_named or any(probe.result() for probe in done)
            if self._leader is not None:
                self._looked.set()
            if not self._members_known or (leader_named and self._leader is None):
                await self._learn_members()
            if probes:
                await asyncio.wait(probes)
            self._looked.set()
        finally:
            for probe in probes:
                probe.cancel()
            await asyncio.gather(*probes, return_exceptions=True)

    async def _probe(self, address: str) -> bool:
        """Ask one node. Return True when it answered and named a leader."""
        connection = self._connections[address]
        try:
            reply = await connection.call(NODE_STATUS, pb.NodeStatusRequest(), PROBE_TIMEOUT_S)
        except CoordError as error:
            if self._leader == address:
                self._leader = None
            if isinstance(error, UnauthenticatedError):
                self._suspect_until[address] = clock.now_s() + SUSPECT_MAX_S
            return False
        connection.answered()
        if self._clusters.get(address, reply.cluster_id) != reply.cluster_id:
            self._suspect_until[address] = math.inf
            return False
        self._suspect_until.pop(address, None)
        self._node_ids[address] = reply.member.id
        if reply.member.role == "leader" and reply.member.term >= self._leader_term:
            self._leader, self._leader_term = address, reply.member.term
        elif self._leader == address:
            self._leader = None
        return bool(reply.leader)

    async def _learn_members(self) -> None:
        answered = [a for a in self.addresses if a in self._node_ids]
        for address in answered[:2]:
            try:
                reply = await self._connections[address].call(
                    STATUS, pb.StatusRequest(), PROBE_TIMEOUT_S
                )
            except CoordError:
                continue
            before = set(self.addresses)
            for member in reply.members:
                if member.address not in self._connections:
                    self.learn(member.address)
                    self._clusters[member.address] = reply.cluster_id
            self._members_known = True
            await asyncio.gather(*(self._probe(a) for a in self.addresses if a not in before))
            return
