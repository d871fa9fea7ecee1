"""The engine: PySyncObj, driven from outside. Only this module imports it.

coord's Raft is mostly its own code. The library supplies the state transitions: it grants and
counts votes, appends entries and advances the commit index. coord filters the messages that reach
it, overrides several of its private methods, and implements storage, snapshots, membership, reads,
timing and transport. See docs/internals/replication.md#what-pysyncobj-does.

The library's threads, sockets, files, pickling and forwarding are never used. The engine does no
I/O. Its owner reports the time and what has become durable, and the engine calls the owner's ports.

Every private name in use is listed below. `check_engine` refuses any version of the library but the
one that this program was proved against.
"""

from __future__ import annotations

import math
import threading
from collections.abc import Callable, Collection, Iterable, Sequence
from typing import Any, Protocol

import pysyncobj.syncobj as library
from pysyncobj import SyncObj, SyncObjConf
from pysyncobj.config import SERIALIZER_STATE
from pysyncobj.node import Node
from pysyncobj.transport import Transport
from pysyncobj.version import VERSION

from coord.common.advice import command_line
from coord.common.records import dataclass
from coord.replication.engine.log import EngineLog
from coord.replication.entry_kinds import MEMBERS, NO_OP, REGULAR
from coord.replication.errors import ApplyFailedError, EngineVersionError
from coord.replication.membership import Electorate
from coord.replication.port import Role
from coord.replication.storage.writes import Entry

PROVED_VERSION = "0.3.17"
# The limits of what is applied before the owner gets control again: an entry can hold thousands of
# requests.
APPLY_SLICE_ENTRIES = 256
APPLY_SLICE_BYTES = 32 * 1024

_METHODS = (
    "__applyLogEntries",
    "__doApplyCommand",
    "__generateRaftTimeout",
    "__getCurrentLogIndex",
    "__getEntries",
    "__getPrevLogIndexTerm",
    "__onMessageReceived",
    "__onNodeConnected",
    "__onNodeDisconnected",
    "__parseChangeClusterRequest",
    "__sendAppendEntries",
    "__sendNextNodeIdx",
    "__setCurrentTerm",
    "__setState",
    "__tryLogCompaction",
    "_checkCommandsToApply",
    "_onTick",
)
_FIELDS = (
    "__commandsWaitingCommit",
    "__connectedNodes",
    "__lastResponseTime",
    "__newAppendEntriesTime",
    "__noopIDx",
    "__otherNodes",
    "__raftCommitIndex",
    "__raftCurrentTerm",
    "__raftElectionDeadline",
    "__raftLastApplied",
    "__raftLeader",
    "__raftMatchIndex",
    "__raftNextIndex",
    "__readonlyNodes",
    "__serializer",
)
# The fields of the library that the owner reads all the time, and their public names.
_SHARED = {
    "__raftCommitIndex": "commit_index",
    "__raftCurrentTerm": "term",
    "__raftLastApplied": "applied_index",
    "__raftLeader": "leader",
}
_MODULE_NAMES = ("createJournal", "monotonicTime")


class EnginePort(Protocol):
    """The interface of the engine to its owner."""

    def now(self) -> float:
        """Return the seconds of a clock that never goes back."""
        ...

    def send_append(
        self,
        peer_id: str,
        prev_index: int,
        prev_term: int,
        commit: int,
        entries: Sequence[Entry],
        /,
    ) -> bool:
        """Send entries, or a heartbeat. Return False if the message was not taken; nothing more may
        be sent to this peer for now."""
        ...

    def answer_append(self, peer_id: str, next_index: int, success: bool, reset: bool, /) -> None:
        """Answer the append that the engine has just received."""
        ...

    def engine_send(self, peer_id: str, message: dict[str, Any]) -> None:
        """Send a message of an election."""
        ...

    def engine_apply(self, index: int, term: int, data: bytes) -> None:
        """Apply a committed command."""
        ...

    def engine_members(self, index: int) -> None:
        """Note that the membership entry at `index` is committed, and all before it is applied."""
        ...

    def may_apply(self) -> bool:
        """Return whether the next committed entry can be applied now."""
        ...

    def was_heavy(self) -> bool:
        """Return whether the last applied entry was enough work for a slice."""
        ...

    def may_send_to(self, peer_id: str) -> bool:
        """Return whether more entries to this peer may be in flight."""
        ...

    def needs_snapshot(self, peer_id: str) -> None:
        """Note that the log no longer has the entries that this peer lacks."""
        ...


@dataclass(frozen=True, slots=True)
class EngineSettings:
    """The settings of the engine: times in seconds, sizes in bytes."""

    heartbeat_s: float = 0.1
    leader_fallback_s: float = 1.0
    batch_bytes: int = 256 * 1024


_guard = threading.Lock()
_STATE_ROLES = {0: Role.FOLLOWER, 1: Role.CANDIDATE, 2: Role.LEADER}


def check_engine() -> None:
    """Raise EngineVersionError unless the library is the proved version and has all names."""
    if VERSION != PROVED_VERSION:
        raise EngineVersionError(
            f"PySyncObj {VERSION} is installed, but only {PROVED_VERSION} is supported; install it "
            f"with: {command_line('pip install', 'pysyncobj==' + PROVED_VERSION)}"
        )
    missing = [name for name in _METHODS if not hasattr(SyncObj, _mangled(name))]
    missing += [name for name in _MODULE_NAMES if not hasattr(library, name)]
    if missing:
        raise EngineVersionError(f"this PySyncObj {VERSION} lacks {', '.join(sorted(missing))}")


def _mangled(name: str) -> str:
    return f"_SyncObj{name}" if name.startswith("__") else name


def _install_journal_seam() -> None:
    """Let the library use a log object given as `conf.journalFile` as it is."""
    with _guard:
        original = library.createJournal
        if getattr(original, "passes_objects", False):
            return

        def create_journal(log: Any = None) -> Any:
            return log if isinstance(log, EngineLog) else original(log)

        create_journal.passes_objects = True  # type: ignore[attr-defined]
        library.createJournal = create_journal


class _NullPoller:
    def poll(self, timeout: float) -> None:
        """Do nothing: the library has no sockets."""


class _SnapshotSeam:
    """The replacement of the library's serializer. It never serializes anything, and only tells the
    owner which peers need a snapshot."""

    def __init__(self, needs_snapshot: Callable[[str], None]) -> None:
        self._needs_snapshot = needs_snapshot

    def checkSerializing(self) -> tuple[int, None]:  # noqa: N802
        return SERIALIZER_STATE.NOT_SERIALIZING, None

    def getTransmissionData(self, node: Node) -> None:  # noqa: N802
        self._needs_snapshot(node.id)

    def cancelTransmisstion(self, node: Node) -> None:  # noqa: N802
        """Do nothing: snapshot transfers are ended elsewhere."""


class _PeerNode(str, Node):  # type: ignore[misc]
    """A node that is equal to its id, so that ids are keys in the library's tables."""

    id = ""  # an attribute in place of the library's property

    def __init__(self, peer_id: str) -> None:
        self.__dict__.update(id=peer_id, _id=peer_id)


class _NodesById(dict[str, _PeerNode]):
    def __missing__(self, peer_id: str) -> _PeerNode:
        node = self[peer_id] = _PeerNode(peer_id)
        return node


def _nodes(ids: Iterable[str]) -> dict[str, None]:
    """Return a set of nodes for the library, whose order does not depend on the hash seed."""
    return dict.fromkeys(map(_PeerNode, sorted(ids)))


class _EngineTransport(Transport):  # type: ignore[misc]
    """The transport of the library: it hands the engine's messages to the owner."""

    ready = True

    def __init__(self, send: Callable[[Node, dict[str, Any]], None]) -> None:
        super().__init__(None, None, [])
        self.send = send

    def destroy(self) -> None:
        """Do nothing: the transport holds no resources."""


class HardenedEngine(SyncObj):  # type: ignore[misc]
    """The engine of one Raft node. It is synchronous and does no I/O. An exception out of any
    method is fatal.

    `role` and the attributes in `_SHARED` are for reading only. So is `term_source`, the peer from
    which this node learned the present term, or "" if there is none."""

    __slots__ = tuple(_SHARED.values())

    commit_index: int
    term: int
    applied_index: int
    leader: Node | None

    def __init__(
        self,
        electorate: Electorate,
        log: EngineLog,
        port: EnginePort,
        settings: EngineSettings,
    ) -> None:
        """Create the engine with the present `electorate`. `set_others` announces later ones."""
        check_engine()
        _install_journal_seam()
        self._port = port
        self._log = log
        self._settings = settings
        self._commit_floor = log.getRaftCommitIndex()
        self.role = Role.FOLLOWER
        self.term_source = ""
        self._node = _NodesById()
        self._unsent: dict[str, int] = {}
        self._led = False  # whether this node led when this tick began
        self._only: Collection[str] | None = None
        conf = SyncObjConf(
            autoTick=False,
            journalFile=log,
            dynamicMembershipChange=False,
            appendEntriesUseBatch=True,
            appendEntriesPeriod=settings.heartbeat_s,
            raftMinTimeout=settings.heartbeat_s * 4,  # not used: elections are timed outside
            raftMaxTimeout=settings.heartbeat_s * 8,
            connectionTimeout=max(10.0, settings.heartbeat_s * 8),
            leaderFallbackTimeout=settings.leader_fallback_s,
            appendEntriesBatchSizeBytes=1 << 60,  # so that the library never cuts an entry
            useFork=False,
            fullDumpFile=None,
            onStateChanged=self._note_role,
        )
        self._enter()
        super().__init__(
            _PeerNode(electorate.self_id), [], conf, transport=_EngineTransport(self._take)
        )
        lacking = [name for name in _FIELDS if not hasattr(self, _mangled(name))]
        if lacking:
            raise EngineVersionError(f"this PySyncObj {VERSION} lacks fields {', '.join(lacking)}")
        self._SyncObj__otherNodes: Any = _nodes(electorate.voting_peers)
        self._SyncObj__readonlyNodes: Any = _nodes(electorate.learners)
        self._SyncObj__serializer: Any = _SnapshotSeam(port.needs_snapshot)
        self._poller: Any = _NullPoller()
        self.applied_index = max(1, self._commit_floor)
        self._SyncObj__raftElectionDeadline: float = math.inf

    _SyncObj__newAppendEntriesTime: float
    _SyncObj__connectedNodes: set[str]
    _SyncObj__raftMatchIndex: dict[str, int]
    _SyncObj__raftNextIndex: dict[str, int]

    # Calls of the owner

    def tick(self) -> None:
        """Commit, apply and send what is due. This never starts an election."""
        self._enter()
        self._led = self.role is Role.LEADER
        self._onTick(0.0)

    def commit(self) -> None:
        """Commit and apply what a majority has, if that is more than before. Leader only."""
        commit_index, matching = self.commit_index, self._SyncObj__raftMatchIndex
        if self._log.synced_index <= commit_index:
            return
        lead = 1  # of the voters that have more over those that do not, this leader included
        for node in self._SyncObj__otherNodes:
            lead += 1 if matching[node] > commit_index else -1
        if lead > 0:
            self.tick()

    def apply_committed(self) -> None:
        """Apply a slice of the entries that are committed and not applied yet."""
        self._enter()
        self._SyncObj__applyLogEntries()

    def start_election(self) -> None:
        """Become a candidate in the next term, and ask for votes."""
        self.term_source = ""
        self._SyncObj__raftElectionDeadline = -math.inf
        self.tick()
        self._SyncObj__raftElectionDeadline = math.inf

    def receive(self, peer_id: str, message: dict[str, Any]) -> None:
        """Process a message that has passed the filter."""
        self._enter()
        self._log.committed_index = self.commit_index
        term = self.term
        self._SyncObj__onMessageReceived(self._node[peer_id], message)
        if self.term != term:
            self.term_source = peer_id

    def set_others(self, voters: Sequence[str], learners: Sequence[str]) -> None:
        """Set the other voters, whose votes and acknowledgements count, and the learners, which are
        only sent the log.

        The library calls learners readonly nodes."""
        others, readonly = _nodes(voters), _nodes(learners)
        present = self._SyncObj__otherNodes | self._SyncObj__readonlyNodes
        self._SyncObj__otherNodes = others
        self._SyncObj__readonlyNodes = readonly
        for node in present:
            if node not in others and node not in readonly:
                self._SyncObj__raftNextIndex.pop(node, None)
                self._SyncObj__raftMatchIndex.pop(node, None)
                self._SyncObj__lastResponseTime.pop(node, None)
                self._unsent.pop(node, None)
        for node in others | readonly:
            if node not in present and self.role is Role.LEADER:
                self._SyncObj__raftNextIndex[node] = self._log.last_index + 1
                self._SyncObj__raftMatchIndex[node] = 0
                self._SyncObj__lastResponseTime[node] = self._port.now()

    def receive_ack(self, peer_id: str, next_index: int, success: bool, reset: bool) -> None:
        """Process a reply to an append. A success never causes a resend of entries in flight."""
        next_indexes = self._SyncObj__raftNextIndex
        before = next_indexes.get(peer_id, 0)
        reply = {
            "type": "next_node_idx",
            "next_node_idx": next_index,
            "success": success,
            "reset": reset,
        }
        self.receive(peer_id, reply)
        if not reset and self.role is Role.LEADER and next_indexes[peer_id] < before:
            next_indexes[peer_id] = before

    def propose(self, data: bytes, kind: bytes = REGULAR) -> tuple[int, int]:
        """Append a command, but do not send it yet. Return its index and term. Leader only."""
        index = self._log.last_index + 1
        self._log.add(kind + data, index, self.term)
        return index, self.term

    def send_now(self, peer_ids: Collection[str] | None = None) -> None:
        """Send these peers (None: all) the entries that they lack, or a heartbeat.

        A round to some peers does not delay the next heartbeat to all."""
        if self.role is not Role.LEADER:
            return
        self._enter()
        due = self._SyncObj__newAppendEntriesTime
        self._only = peer_ids
        try:
            self._SyncObj__sendAppendEntries()
        finally:
            self._only = None
        if peer_ids is not None:
            self._SyncObj__newAppendEntriesTime = due

    def note_alive(self, peer_id: str) -> None:
        """Note that the peer follows this leader, for check-quorum."""
        self._SyncObj__lastResponseTime[peer_id] = self._port.now()

    def connected(self, peer_id: str) -> None:
        self._SyncObj__onNodeConnected(self._node[peer_id])

    def disconnected(self, peer_id: str) -> None:
        self._SyncObj__onNodeDisconnected(self._node[peer_id])

    def observe_term(self, term: int, peer_id: str = "") -> None:
        """Adopt a later term, in which no leader is known yet (Raft section 5.1)."""
        if term > self.term:
            self.term_source = peer_id
            self._enter()
            self._SyncObj__setCurrentTerm(term, None)
            self._SyncObj__setState(0)
            self.leader = None

    def forget_leader(self) -> None:
        """Forget the known leader: it is gone."""
        if self.role is not Role.LEADER:
            self.leader = None

    def snapshot_installed(self, index: int) -> None:
        """Note that the state machine is now at `index`. The log begins no later than there."""
        self.applied_index = index
        self.commit_index = max(self.commit_index, index)
        self._commit_floor = self.commit_index
        self._SyncObj__commandsWaitingCommit.clear()

    # Properties for the owner

    @property
    def leader_id(self) -> str | None:
        return None if self.leader is None else str(self.leader.id)

    @property
    def own_term_index(self) -> int:
        """The index of the entry with which this leader opened its term. Leader only."""
        return int(self._SyncObj__noopIDx or 0)

    def match_index(self, peer_id: str) -> int:
        """Return the last index up to which this peer is known to match durably. Leader only."""
        return self._SyncObj__raftMatchIndex.get(peer_id, 0)

    def forget_match(self, peer_id: str) -> None:
        """Forget the match index of this peer: its data may be gone. Leader only."""
        self._SyncObj__raftMatchIndex[peer_id] = 0

    def next_index(self, peer_id: str) -> int:
        """Return the index of the next entry to send to this peer. Leader only."""
        return self._SyncObj__raftNextIndex.get(peer_id, 0)

    def lacking(self, peer_ids: Iterable[str]) -> list[str]:
        """Return those of these members that have not been sent the whole log. Leader only."""
        next_indexes, last_index = self._SyncObj__raftNextIndex, self._log.last_index
        return [peer_id for peer_id in peer_ids if next_indexes[peer_id] <= last_index]

    # Seams of the library

    def _note_role(self, _old: int, new: int) -> None:
        self.role = _STATE_ROLES[new]

    def _checkCommandsToApply(self) -> None:  # noqa: N802
        """Do nothing: the library's queue of commands is not used."""

    def _enter(self) -> None:
        """Set the library's clock to this engine's: a process can have several engines."""
        library.monotonicTime = self._port.now

    def _take(self, node: Node, message: dict[str, Any]) -> None:
        """Send a message of the library.

        If an append is not taken, the library stops sending to that node, which is out of
        `connectedNodes` until the round is over. The next round resumes where this one began."""
        port, peer_id = self._port, node.id
        if message["type"] != "append_entries":
            port.engine_send(peer_id, message)
        elif "serialized" in message:
            # The log no longer has the entries that the peer needs. A snapshot will follow.
            port.send_append(peer_id, 0, 0, 0, ())
            self._SyncObj__connectedNodes.discard(node)
        else:
            prev_index, entries = message["prevLogIdx"], message["entries"]
            taken = port.send_append(
                peer_id, prev_index, message["prevLogTerm"], message["commit_index"], entries
            )
            if entries and not taken:
                self._unsent[node] = prev_index + 1
            has_more = self._SyncObj__raftNextIndex[node] <= self._log.last_index
            if entries and (not taken or (has_more and not port.may_send_to(peer_id))):
                self._SyncObj__connectedNodes.discard(node)

    def _SyncObj__sendNextNodeIdx(  # noqa: N802
        self,
        node: Node,
        reset: bool = False,
        nextNodeIdx: int | None = None,  # noqa: N803
        success: bool = False,
    ) -> None:
        next_index = self._log.last_index + 1 if nextNodeIdx is None else nextNodeIdx
        self._port.answer_append(node.id, next_index, success, reset)

    def _SyncObj__sendAppendEntries(self) -> None:  # noqa: N802
        """Run the library's round of appends, restricted to peers that may have more in flight."""
        connected = self._SyncObj__connectedNodes
        self._SyncObj__connectedNodes = {
            node
            for node in connected
            if (self._only is None or node in self._only) and self._port.may_send_to(node)
        }
        try:
            super()._SyncObj__sendAppendEntries()
        finally:
            self._SyncObj__connectedNodes = connected
        if self._unsent:
            self._SyncObj__raftNextIndex.update(self._unsent)
            self._unsent.clear()

    def _SyncObj__getCurrentLogIndex(self) -> int:  # noqa: N802
        return self._log.last_index

    def _SyncObj__getPrevLogIndexTerm(self, next_index: int) -> tuple[int | None, int | None]:  # noqa: N802
        term = self._log.term_at(next_index - 1)
        return None if term is None else next_index - 1, term

    def _SyncObj__getEntries(  # noqa: N802
        self,
        fromIDx: int | None,  # noqa: N803
        count: int | None = None,
        maxSizeBytes: int | None = None,  # noqa: N803
    ) -> list[Entry]:
        if fromIDx is None:
            return []
        if maxSizeBytes is not None:
            return self._log.batch_from(fromIDx, self._settings.batch_bytes)
        return self._log.entries_from(fromIDx, count)

    def _SyncObj__applyLogEntries(self) -> bool:  # noqa: N802
        """Apply a slice of the committed entries.

        The library counts a leader's copy before it is synced, so the commit index that it computed
        is corrected first. This also applies if the node gave up leadership later in the same
        tick."""
        led, self._led = self._led, False
        if led or self.role is Role.LEADER:
            self.commit_index = max(self._commit_floor, self._durably_committed())
        self._commit_floor = commit_index = self.commit_index
        end = self._end_of_slice(commit_index)
        try:
            for index in range(self.applied_index + 1, end + 1):
                self.commit_index = index
                super()._SyncObj__applyLogEntries()
                if index < end and self._port.was_heavy():
                    break
        finally:
            self.commit_index = commit_index
        return False  # with `appendEntriesUseBatch`, applying never calls for a send

    def _durably_committed(self) -> int:
        """Return the part of the library's commit index that a crash of this leader cannot undo.

        An entry of an earlier term can be overwritten until a majority has synced an entry of this
        term (Raft section 5.4.2). A sole voter has no rival that could overwrite it."""
        index = min(self.commit_index, self._log.synced_index)
        return index if index >= self.own_term_index or not self._SyncObj__otherNodes else 0

    def _end_of_slice(self, commit_index: int) -> int:
        """Return where the present slice ends: after at least one entry, and a few ms of work."""
        applied = self.applied_index
        if commit_index > applied and not self._port.may_apply():
            return applied
        if commit_index <= applied + 1:
            return commit_index
        fitting = len(self._log.batch_from(applied + 1, APPLY_SLICE_BYTES))
        return min(commit_index, applied + min(max(fitting, 1), APPLY_SLICE_ENTRIES))

    def _SyncObj__doApplyCommand(self, command: bytes) -> None:  # noqa: N802
        index = self.applied_index + 1
        kind = command[:1]
        if kind == REGULAR:
            term = self._log.term_at(index)
            self._port.engine_apply(index, term or 0, command[1:])
        elif kind == MEMBERS:
            self._port.engine_members(index)
        elif kind != NO_OP:
            raise ApplyFailedError(f"entry {index} has unknown kind {kind!r}")

    def _SyncObj__parseChangeClusterRequest(self, command: bytes) -> None:  # noqa: N802
        """Do nothing: the library's own membership changes are not used."""

    def _SyncObj__tryLogCompaction(self) -> None:  # noqa: N802
        """Do nothing: log compaction is decided outside."""

    def _SyncObj__generateRaftTimeout(self) -> float:  # noqa: N802
        """Return infinity: elections are timed outside."""
        return math.inf


for _field, _name in _SHARED.items():  # both names refer to the same slot
    setattr(HardenedEngine, _mangled(_field), vars(HardenedEngine)[_name])
