"""The choice of the node to talk to: the leader when it is known and reachable, else any node,
because every node forwards.

The client asks all known nodes for their own view (NodeStatus) at first use, when a call fails, and
when a reply comes from another node than the one that was called. The responses also name members
that were not configured. While its calls succeed, the client asks only the node that it is using,
every few seconds, whether members have been added. The client prefers only nodes that it has
reached itself.

A client uses one cluster (`coord.client.transport.clusters.identity`). Once a node names a leader,
the other endpoints get a moment to answer. If they reveal a second cluster with a leader, all calls
fail. Otherwise the client keeps that cluster, and bars the *foreign* nodes, which belong to others.

Each node has at most one probe in flight. The search does not wait long for it, but still uses a
late response, so a slower node gets fewer probes.

A node that has moved may be unreachable until a DNS cache expires, and a call to its old address
fails only after a timeout. So calls stay with the nodes that have answered a probe, as long as one
of them is connected. Only probes try the others.

A *crowded* cluster has so many sessions that this search could overwhelm a new leader. There, the
client keeps a call stream open to every node, and waits for a follower to announce the next leader
(`coord.client.transport.elections`). It searches only if that fails.
"""

from __future__ import annotations

import asyncio
import contextlib
import contextvars
import logging
import math
import random
from collections.abc import Collection, Coroutine, Iterable
from typing import Any

from google.protobuf.message import Message

from coord.client.transport.access import Access
from coord.client.transport.channel import Connection
from coord.client.transport.clusters import identity
from coord.client.transport.clusters.identity import Identity, clusters_of, identity_of
from coord.client.transport.elections import ELECTION_WAIT_S, ElectionWatch, SuccessorPolls
from coord.client.transport.errors import CoordError, DeadlineError, UnauthenticatedError
from coord.client.transport.liveness import NODE_STATUS, STREAMED_STATUS, Liveness
from coord.client.transport.patience import CROWD, MAX_CROWDING, MAX_SLOWNESS
from coord.common import clock
from coord.common.durations import backoff
from coord.pb import cluster_pb2 as pb

PROBE_WAIT_S = 1.0
PROBE_TIMEOUT_S = 15.0
REFRESH_PAUSE_S = 0.2
REFRESH_PAUSE_MAX_S = 2.0
MAX_ROUNDS = 30
SUSPECT_MIN_S = 0.1
SUSPECT_MAX_S = 1.0
_LATELY_S = 10.0
_SEARCH_AGAIN_S = 30.0
_ASK_MEMBERS_EVERY_S = 5.0
COMPARE_WAIT_S = 0.25  # for the other endpoints, once one has named a leader
_COMPARE_PARTS = 5  # so that the wait stretches while the client's own event loop is late


class Discovery:
    """The known nodes, and the one to use. It is bound to the event loop of its first call.

    With `tolerates_mixed_clusters`, it takes the first of several clusters instead of failing."""

    def __init__(self, endpoints: Iterable[str], access: Access | None = None) -> None:
        self.access = access or Access()
        self.tolerates_mixed_clusters = False
        self._own: Identity | None = None  # until a node has named a leader
        self._mixed: CoordError | None = None  # final
        # By address: the node's last status, and the cluster that it does not match.
        self._foreign: dict[str, tuple[pb.NodeStatusResponse, Identity]] = {}
        self._comparing: asyncio.Task[None] | None = None
        self._has_asked_endpoints = False
        self._recheck: asyncio.Task[None] | None = None
        self._last_probe_s = 0.0
        self._connections: dict[str, Connection] = {}
        self._suspect_until: dict[str, float] = {}
        self._node_ids: dict[str, str] = {}  # address -> node id, of nodes that answered
        self._clusters: dict[str, str] = {}  # address -> the cluster from which it was learned
        self._current: str | None = None
        self._leader: str | None = None
        self._leader_term = 0
        self._refresh: asyncio.Task[None] | None = None
        self._looked = asyncio.Event()  # once; calls wait for it
        self._has_looked = False  # the same, but cheaper to read
        self._members_known = False
        self._ask_members_at_s = math.inf  # until a node has listed them in its status
        self._asking_members: asyncio.Task[None] | None = None
        self._refresh_again = False
        self._probes: dict[str, asyncio.Task[bool]] = {}  # the latest, by address
        self._statuses: dict[str, pb.NodeStatusResponse] = {}  # if the last probe succeeded
        self.crowding = 1.0  # see `Patience.crowding`
        self._search_again_at_s = 0.0  # for unreachable members of a crowded cluster
        self._elections = ElectionWatch(
            self._needs_announcements, self._choose_follower, self._take_announcement
        )
        self._successors = SuccessorPolls(self._take_successor)
        self.liveness = Liveness(self._probing, self._poll_for_successor, self._mute)
        for endpoint in endpoints:
            self.learn(endpoint)
        if not self._connections:
            raise ValueError("at least one endpoint is needed (host:port)")
        self._endpoints = tuple(self._connections)

    @property
    def addresses(self) -> tuple[str, ...]:
        """All known nodes, the configured ones first. Foreign ones are omitted, unless there are no
        others."""
        own = tuple(address for address in self._connections if address not in self._foreign)
        return own or tuple(self._connections)

    @property
    def leader_address(self) -> str | None:
        """The address of the leader, as far as this client knows."""
        return self._leader

    def leader_responded(self, within_s: float = _LATELY_S) -> bool:
        """Return whether a leader has responded lately. Calls that time out then mean that the
        cluster is busy, not unreachable."""
        since_s = clock.now_s() - min(within_s, _LATELY_S)
        return any(
            status.member.role == "leader" and self._connections[address].heard_at_s > since_s
            for address, status in self._statuses.items()
        )

    def is_crowded_leader(self, connection: Connection) -> bool:
        """Return whether this is the leader of a crowded cluster, which a timeout is no reason to
        leave."""
        return self.crowding > 1 and connection.address == self._leader and connection.is_connected

    def count_sessions(self, sessions: int) -> None:
        """Adapt to the number of sessions that a node has reported."""
        if not sessions:  # it may not have applied the log yet
            return
        self.crowding = min(max(1.0, sessions / CROWD), MAX_CROWDING)
        for connection in self._connections.values():
            connection.patience.crowding = self.crowding
        if self._needs_announcements():
            self._elections.start()

    def learn(self, address: str) -> None:
        address = address.strip()
        if address and address not in self._connections:
            self._connections[address] = Connection(address, access=self.access)
            self._connections[address].barred = self._mixed

    def connection(self, address: str) -> Connection:
        self.learn(address)
        return self._connections[address]

    async def ready(self, timeout_s: float) -> None:
        """Wait for the first look around, which takes a moment, so that the first call goes to the
        leader. In a crowded cluster, also wait for the successor of a lost leader. In others, wait
        for any node to answer if none is connected."""
        if self.crowding > 1:
            if self._leader is not None and (leader := self._connections[self._leader]).is_broken:
                # A proxy may have closed an idle connection long ago, without any election.
                if leader.broken_for_s > ELECTION_WAIT_S:
                    self._mute(leader)
                else:
                    self.failed(leader)
            if self._elections.pending is not None:
                await asyncio.wait({self._elections.pending}, timeout=timeout_s / 2)
        else:
            used = None if self._own is None else self._current
            if used and self._recheck is None and self._connections[used].was_interrupted:
                self._recheck = _spawn(self._check_again(used))
            if self._recheck is not None:
                await asyncio.wait({self._recheck}, timeout=timeout_s / 2)
            if self._leader is None and self._current is None and self._looked.is_set():
                await self._find_any(min(PROBE_WAIT_S, timeout_s / 2))
        if self._has_looked and self._comparing is None:
            return
        end_s = clock.now_s() + timeout_s
        if not self._looked.is_set():
            self.refresh_soon()
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(min(timeout_s, max(PROBE_WAIT_S, timeout_s / 2))):
                    await self._looked.wait()
            self._looked.set()
        self._has_looked = True
        await self._await_choice((end_s - clock.now_s()) / 2)

    async def compare_endpoints(self, timeout_s: float) -> None:
        """Wait until the endpoints have been compared, for a read that needs no leader."""
        if self._own is not None or len(self._endpoints) == 1 or self.access.is_nobody:
            return
        end_s = clock.now_s() + timeout_s / 2
        if not self._has_asked_endpoints:
            await self._find_any(min(PROBE_WAIT_S, timeout_s / 4))
            self._has_asked_endpoints = True
        await self._await_choice(end_s - clock.now_s())

    async def _await_choice(self, timeout_s: float) -> None:
        """Wait for a comparison in progress. A call with little time cuts it short."""
        if self._comparing is not None and self._own is None:
            await asyncio.wait({self._comparing}, timeout=timeout_s)
            self._choose_cluster()

    async def _check_again(self, address: str) -> None:
        """Probe a node before calls reconnect to it, because another cluster may have its address
        by now. If so, the same may be true of the others."""
        await asyncio.wait({self._probing(address)}, timeout=PROBE_WAIT_S)
        if address in self._foreign:
            await asyncio.wait(list(map(self._probing, self._connections)), timeout=PROBE_WAIT_S)
            self.refresh_soon()
        elif not self._connections[address].is_connected:
            self.failed(self._connections[address])
        self._recheck = None

    async def _find_any(self, timeout_s: float) -> None:
        """Probe all nodes concurrently, because a call would try them one after another."""
        first, *others = self._connections.values()
        has_choice = others or (self._own is not None and not first.is_connected)
        if not has_choice or self.access.is_nobody or self._usable():
            return
        probes = {self._probing(address) for address in self._connections}
        end_s = clock.now_s() + timeout_s
        while probes and not self._usable() and (left_s := end_s - clock.now_s()) > 0:
            _, probes = await asyncio.wait(
                probes, timeout=left_s, return_when=asyncio.FIRST_COMPLETED
            )

    def pick(self) -> Connection:
        """Return the leader, else the node used last, else a candidate that is not under suspicion,
        else the one whose suspicion ends first."""
        now = clock.now_s()
        for address in (self._leader, self._current):
            if address is not None and self._suspect_until.get(address, 0.0) <= now:
                self._current = address
                return self._connections[address]
        address = min(self._candidates(), key=lambda a: max(now, self._suspect_until.get(a, 0.0)))
        if self._suspect_until.get(address, 0.0) <= now:
            self._current = address
        return self._connections[address]

    def _candidates(self) -> list[str]:
        """Return the usable nodes in the order given, or all nodes if none is usable."""
        usable = self._usable()
        return [a for a in self.addresses if self._connections[a] in usable or not usable]

    def nearest(self, passed_over: Collection[str]) -> Connection | None:
        """Return the first endpoint, in the order given, that is neither under suspicion nor passed
        over. If there is none, return one that is only under suspicion."""
        now = clock.now_s()
        addresses = self.addresses if self._foreign else self._connections
        left = [address for address in addresses if address not in passed_over]
        good = [address for address in left if self._suspect_until.get(address, 0.0) <= now]
        address = next(iter(good or left), None)
        return None if address is None else self._connections[address]

    def other_than(self, connection: Connection) -> Connection:
        """Return another node, preferably a usable one, or the same if there is no other."""
        unusable = self._connections.keys() - self._candidates()
        found = self.nearest({connection.address, *unusable}) or self.nearest({connection.address})
        return found or connection

    def has_unsuspected(self) -> bool:
        """Return whether there is another node to try at once."""
        now = clock.now_s()
        return any(self._suspect_until.get(a, 0.0) <= now for a in self._candidates())

    def answered(self, connection: Connection, reply: Message | None = None) -> None:
        """Take note that the node gave an answer. A refusal is an answer too."""
        connection.answered()
        self._suspect_until.pop(connection.address, None)
        if connection.heard_at_s >= self._ask_members_at_s:
            self._ask_members_at_s = math.inf
            self._asking_members = asyncio.create_task(self._ask_members(connection))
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
            self._lose_leader(is_gone=not reachable)
        if self._current == connection.address:
            self._current = None
        if self._leader is None or self.crowding == 1:
            self.refresh_soon()

    def _lose_leader(self, *, is_gone: bool) -> None:
        if is_gone and self._needs_announcements():
            self._elections.expect()
        if self._elections.pending is not None:
            self.refresh_soon()  # in case no leader is announced
        self._leader = None

    def _mute(self, connection: Connection) -> None:
        self.failed(connection)
        self._elections.settle()  # an election would have ended by now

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
        await self._elections.close()
        await self.liveness.close()
        await self._successors.close()
        # The last reply may have created a task just now. Under a tracer that wraps coroutines,
        # cancelling it before its first step warns that it was never awaited.
        await asyncio.sleep(0)
        await _cancel(self._recheck)  # first, because it may start a search
        await _cancel(self._refresh)
        await _cancel(self._asking_members)
        for probe in self._probes.values():
            probe.cancel()
        await asyncio.gather(*self._probes.values(), return_exceptions=True)
        await _cancel(self._comparing)  # last, because any probe may start it
        await asyncio.gather(*(c.close() for c in self._connections.values()))

    async def _look_around(self) -> None:
        """Ask the nodes until there is a leader. An election takes a moment, a lost majority
        longer."""
        self._search_again_at_s = clock.now_s() + _SEARCH_AGAIN_S
        for round_number in range(MAX_ROUNDS):
            if self._elections.pending is not None:
                await asyncio.wait({self._elections.pending})
                if self._leader is not None:
                    break
            self._refresh_again = False
            await self._probe_all()
            busy = self._busy_leader()
            # If it has just failed, the others may not have noticed yet that it hangs.
            if busy is not None and (round_number or not busy.failures):
                self._current = busy.address
                busy.patience.probed(PROBE_WAIT_S)
                self._looked.set()
                wait_s = PROBE_WAIT_S * self.crowding
                await asyncio.wait({self._probes[busy.address]}, timeout=wait_s)
            self._looked.set()
            if self._leader is not None and not self._refresh_again:
                break
            pause_s = min(REFRESH_PAUSE_S * (1 + round_number), REFRESH_PAUSE_MAX_S)
            await asyncio.sleep(random.uniform(pause_s / 2, pause_s))
        if self.crowding > 1:
            for connection in self._connections.values():
                connection.stop_reconnecting()

    def _needs_announcements(self) -> bool:
        has_leader = self._leader is not None or self._elections.pending is not None
        return self.crowding > 1 and has_leader and len(self._connections) > 1

    def _usable(self) -> dict[Connection, pb.NodeStatusResponse]:
        """Return the members that a call can reach without connecting first."""
        return {
            connection: status
            for address, status in self._statuses.items()
            if (connection := self._connections[address]).is_connected
            and not connection.is_broken  # gRPC updates a channel's state later
        }

    def _choose_follower(self) -> tuple[Connection | None, int]:
        """Prepare for the next election. Return a follower that can announce it, and the current
        term."""
        usable, leader_id = self._usable(), self._node_ids.get(self._leader or "")
        if len(usable) < len(self.addresses) and clock.now_s() > self._search_again_at_s:
            self.refresh_soon()  # a node may have returned
        followers = [one for one, status in usable.items() if status.member.id != leader_id]
        for follower in followers:
            follower.stand_by()
        return random.choice(followers) if followers else None, self._leader_term

    async def _take_announcement(self, follower: Connection, status: pb.NodeStatusResponse) -> None:
        former, term = self._leader, self._leader_term
        follower.answered(probe=True)
        self._take_status(follower.address, status)
        if status.member.term <= term or not status.leader or follower.address in self._foreign:
            return
        self._leader = None
        for connection, known in self._usable().items():
            if (known.cluster_id, known.member.id) == (status.cluster_id, status.leader):
                known.member.role, known.leader = "leader", status.leader
                self._leader, self._leader_term = connection.address, status.member.term
                self._suspect_until.pop(connection.address, None)
                break
        else:
            self.refresh_soon()
        self._elections.settle()
        if former is not None and former != self._leader:
            deposed = self._connections[former]
            deposed.patience.crowding = 1.0
            if not deposed.is_broken:
                await self.liveness.release(deposed)

    def _poll_for_successor(self, late: Connection) -> None:
        """Ask the other nodes to report an election, if it is the leader that is late."""
        if late.address != self._leader or self.crowding > 1:
            return
        for address, node in self._connections.items():
            known = self._statuses.get(address)
            if node is not late and address not in self._foreign:
                seen = known.member.term if known and known.leader else 0  # after a reelection
                self._successors.ask(node, late, max(self._leader_term, seen))

    async def _take_successor(
        self, former: Connection, node: Connection, status: pb.NodeStatusResponse
    ) -> None:
        """Leave the former leader if this node has won. Only the winner's own response counts,
        because it also proves that the client can reach it."""
        node.answered(probe=True)
        self._take_status(node.address, status)
        if self._leader == node.address:
            await self.liveness.release(former)

    async def _probe_all(self) -> None:
        probes = {self._probing(address) for address in self._connections}
        began_s = clock.now_s()
        while probes and self._leader is None:
            done, probes = await asyncio.wait(
                probes, timeout=self._wait_left_s(began_s), return_when=asyncio.FIRST_COMPLETED
            )
            if not done:
                break
        if self._leader is not None:
            self._looked.set()
        leader_named = any(status.leader for status in self._statuses.values())
        if not self._members_known or (leader_named and self._leader is None):
            await self._learn_members()
        if probes:
            await asyncio.wait(probes, timeout=began_s + PROBE_WAIT_S - clock.now_s())

    def _busy_leader(self) -> Connection | None:
        """Return the leader, if other nodes name it and it is connected, but its probe is late.
        Calls through a follower would join the same queue as that probe, and lengthen it."""
        late = [address for address, probe in self._probes.items() if not probe.done()]
        named = {one.leader for address, one in self._statuses.items() if address not in late}
        if self._leader is not None or len(named) != 1 or "" in named:
            return None
        found = [address for address, node_id in self._node_ids.items() if node_id in named]
        found = found or [a for a in late if a not in self._node_ids and a not in self._clusters]
        if len(found) != 1 or found[0] not in late:
            return None
        earlier, connection = self._statuses.get(found[0]), self._connections[found[0]]
        if earlier is not None and earlier.member.role == "leader":
            return None  # it fell silent on this connection, so it may be paused
        return connection if connection.is_connected else None

    def _wait_left_s(self, began_s: float) -> float:
        """Return how much longer to wait for the leader's response. If even the fastest node is
        slow, the first calls wait for the leader, because forwarding them would cost it more."""
        slowness = 1.0
        if not self._looked.is_set():
            known = [self._connections[address].patience.slowness for address in self._statuses]
            slowness = min(known, default=MAX_SLOWNESS)
        return began_s + PROBE_WAIT_S * slowness - clock.now_s()

    def _probing(self, address: str) -> asyncio.Task[bool]:
        """Return the probe of this node that is in flight, starting one if there is none."""
        probe = self._probes.get(address)
        if probe is None or probe.done():
            probe = self._probes[address] = asyncio.create_task(self._probe(address))
        return probe

    async def _probe(self, address: str) -> bool:
        """Ask one node for its status. Return whether that timed out."""
        connection = self._connections[address]
        # Only a unary call learns why a connection cannot be made.
        method = STREAMED_STATUS if address in self._statuses else NODE_STATUS
        began_s = clock.now_s()
        request = pb.NodeStatusRequest(brief=address not in self._foreign)  # see `identity`
        try:
            reply = await connection.call(method, request, PROBE_TIMEOUT_S)
        except CoordError as error:
            if self._statuses.pop(address, None) is not None and self._own is None:
                self._bar()
            if self._leader == address:
                self._lose_leader(is_gone=connection.is_broken)
            if isinstance(error, UnauthenticatedError):
                self._suspect_until[address] = clock.now_s() + SUSPECT_MAX_S
            return isinstance(error, DeadlineError)
        self._last_probe_s = clock.now_s() - began_s
        connection.answered(probe=True)
        connection.patience.probed(self._last_probe_s)
        self._take_status(address, reply)
        if address in self._foreign:
            # gRPC neither resolves a name again nor passes a load balancer while it is connected.
            connection.reconnect()
        return False

    def _take_status(self, address: str, status: pb.NodeStatusResponse) -> None:
        if not self._admit(address, status):
            return
        self._suspect_until.pop(address, None)
        self._statuses[address] = status
        self._node_ids[address] = status.member.id
        if status.member.role == "leader" and status.member.term >= self._leader_term:
            self._leader, self._leader_term = address, status.member.term
            self._elections.settle()
        elif self._leader == address:
            self._leader = None
        self.count_sessions(status.sessions)
        if self._own is not None:
            return
        self._bar()
        if status.leader and len(self._endpoints) == 1:
            self._choose_cluster()
        elif status.leader and self._comparing is None:
            self._comparing = _spawn(self._compare())

    def _admit(self, address: str, status: pb.NodeStatusResponse) -> bool:
        """Return whether a node may belong to this client's cluster. If not, bar it."""
        found, own = identity_of(status), self._own
        if own is None:  # a learned node must at least have the name of the node that named it
            own = Identity(self._clusters.get(address, found.name), None, "")
        if not own.differs_from(found):
            if self._own is not None and status.member.role == "leader":
                self._own = own.completed_by(found)
            if self._foreign.pop(address, None) is not None:
                self._bar()
            return True
        self._statuses.pop(address, None)
        if self._leader == address:
            self._leader = None
        if self._current == address:
            self._current = None
        is_new, self._foreign[address] = address not in self._foreign, (status, own)
        if status.leader and self._is_replaced_by(address, found):
            self._use_cluster(found)
            return False  # its status has been taken already
        self._bar()
        may_be_restoring = found.name == own.name and (
            address in self._node_ids or not status.leader
        )
        if is_new and self._mixed is None and not may_be_restoring:
            logging.getLogger("coord").warning("%s", identity.other_cluster(address, found, own))
        return False

    def _is_replaced_by(self, address: str, found: Identity) -> bool:
        """Return whether the cluster that has a leader at this address has taken the place of the
        client's own: by a restore, or by being founded again at the same addresses."""
        own, left = self._own, self._usable()
        if own is None or own.name != found.name or any(one.leader for one in left.values()):
            return False
        # An idle channel does not show that its node is gone. A failed probe removes the status.
        if [self._probing(one) for one in self._statuses if self._connections[one] not in left]:
            return False
        took_address = address in self._node_ids
        if found.is_restored_after(own):
            return took_address or not left
        return took_address and not left

    async def _compare(self) -> None:
        """Give the other endpoints a moment to answer, and then choose the cluster."""
        wait_s = max(COMPARE_WAIT_S, min(self._last_probe_s, PROBE_WAIT_S))
        probes = {self._probes[one] for one in self._endpoints if one in self._probes}
        for _ in range(_COMPARE_PARTS):
            if probes := {probe for probe in probes if not probe.done()}:
                await asyncio.wait(probes, timeout=wait_s / _COMPARE_PARTS)
        if addresses := identity.needing_full_status(self._statuses):
            full = await asyncio.gather(*map(self._full_status, addresses))
            for address, status in zip(addresses, full, strict=True):
                if status is not None and self._own is None:
                    self._take_status(address, status)
        self._choose_cluster()
        self._comparing = None

    async def _full_status(self, address: str) -> pb.NodeStatusResponse | None:
        with contextlib.suppress(CoordError):
            request = pb.NodeStatusRequest()
            return await self._connections[address].call(NODE_STATUS, request, PROBE_WAIT_S)
        return None

    def _choose_cluster(self) -> None:
        """Keep the first cluster that has a leader, if there is one and none is chosen yet."""
        known = self._statuses
        led = {one: known[one] for one in self._connections if one in known and known[one].leader}
        if self._own is not None or not led:
            return
        configured = clusters_of({one: led[one] for one in self._endpoints if one in led})
        if len(configured) > 1 and not self.tolerates_mixed_clusters:
            self._mixed = identity.mixed_clusters(configured)
        self._use_cluster(next(iter(configured or clusters_of(led))))

    def _use_cluster(self, own: Identity) -> None:
        """Make this the client's cluster, and sort all known nodes again."""
        self._own = own
        statuses = self._statuses | {one: status for one, (status, _) in self._foreign.items()}
        others = {one for one in statuses if own.differs_from(identity_of(statuses[one]))}
        if others or self._foreign:
            self._leader, self._leader_term, self._members_known = None, 0, False
            self._statuses = {}
            for address in others:
                self._node_ids.pop(address, None)
            for address in sorted(statuses, key=others.__contains__):
                self._take_status(address, statuses[address])
        self._bar()

    def _bar(self) -> None:
        """Set the error, if any, with which the calls to each node fail."""
        for_all: CoordError | None = self._mixed
        if self._own is None and len(clusters := clusters_of(self._statuses)) > 1:
            for_all = identity.none_has_a_leader(clusters)
        for address, connection in self._connections.items():
            connection.barred = for_all
            if for_all is None and address in self._foreign:
                status, own = self._foreign[address]
                connection.barred = identity.other_cluster(address, identity_of(status), own)

    async def _learn_members(self) -> None:
        if not self._statuses:
            return
        newest = max(self._statuses.values(), key=lambda one: one.member.applied_index)
        if not self._members_known:
            self._ask_members_later()
        self._members_known = True
        await self._add_members(newest.member_addresses, newest.cluster_id)

    async def _add_members(self, addresses: Iterable[str], cluster_id: str) -> None:
        new = [address for address in addresses if address and address not in self._connections]
        for address in new:
            self.learn(address)
            self._clusters[address] = cluster_id
        if new:
            await asyncio.wait([self._probing(one) for one in new], timeout=PROBE_WAIT_S)

    async def _ask_members(self, connection: Connection) -> None:
        """Learn of added members, which may be the only ones left when this node goes away."""
        with contextlib.suppress(CoordError):
            request = pb.NodeStatusRequest(brief=True)
            status = await connection.call(STREAMED_STATUS, request, PROBE_TIMEOUT_S)
            if self._admit(connection.address, status):
                await self._add_members(status.member_addresses, status.cluster_id)
        self._ask_members_later()

    def _ask_members_later(self) -> None:
        self._ask_members_at_s = clock.now_s() + _ASK_MEMBERS_EVERY_S * self.crowding


def _spawn(job: Coroutine[Any, Any, None]) -> asyncio.Task[None]:
    """The empty context keeps the task from counting as a branch of a calling handler."""
    return contextvars.Context().run(asyncio.create_task, job)


async def _cancel(task: asyncio.Task[None] | None) -> None:
    if task is not None:
        task.cancel()
        with contextlib.suppress(asyncio.CancelledError):
            await task
