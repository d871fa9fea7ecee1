"""The owner of the engine: it passes the engine's requests on to the roles of the replica."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any

from coord.replication.engine.log import EngineLog
from coord.replication.errors import ApplyFailedError, FatalReplicaError
from coord.replication.port import ReportsWork, StateMachine
from coord.replication.raft.following import Following
from coord.replication.raft.membership.reconfiguration import Reconfiguration
from coord.replication.raft.progress import LeaderAccount
from coord.replication.raft.proposals import Proposals
from coord.replication.raft.replica_ports import ReplicaPorts
from coord.replication.raft.sending import Sending
from coord.replication.raft.state_check import StateCheck
from coord.replication.raft.voting import Voting
from coord.replication.storage.writes import Entry


class EngineOwner:
    """An `EnginePort`.

    The engine is created before the roles that use it, so `serve` is called once they exist. Until
    then, the engine asks for nothing but the time."""

    may_send_to: Callable[[str], bool]
    may_apply: Callable[[], bool]
    send_append: Callable[[str, int, int, int, Sequence[Entry]], bool]
    answer_append: Callable[[str, int, bool, bool], None]

    def __init__(self, ports: ReplicaPorts, machine: StateMachine) -> None:
        self.now = ports.now
        self._ports = ports
        self._machine = machine
        self.was_heavy = machine.was_heavy if isinstance(machine, ReportsWork) else lambda: False

    def serve(
        self,
        log: EngineLog,
        account: LeaderAccount,
        sending: Sending,
        proposals: Proposals,
        following: Following,
        voting: Voting,
        reconfiguration: Reconfiguration,
        state_check: StateCheck,
    ) -> None:
        """Pass requests on to these roles from now on."""
        self.may_send_to = account.may_send_to
        self.send_append = sending.send_append
        self.answer_append = following.answer
        self._account = account
        self._log = log
        self._proposals = proposals
        self._voting = voting
        self._reconfiguration = reconfiguration
        self._state_check = state_check

    def engine_apply(self, index: int, term: int, data: bytes) -> None:
        """Apply a committed entry. It is never skipped or applied twice: an exception stops the
        node."""
        self._state_check.before_apply(index)
        try:
            result = self._machine.apply(index, term, data)
        except ApplyFailedError:
            raise
        except Exception as error:
            what = f"entry {index} of term {term} cannot be applied"
            raise ApplyFailedError(f"{what} ({type(error).__name__}): {error}") from error
        self._proposals.applied(index)
        self._ports.applied(index, term, result)

    def engine_members(self, index: int) -> None:
        """Note a committed membership change. Its result is the tuple of members."""
        term = self._log.term_at(index) or 0
        self._reconfiguration.committed(index, term)
        self._ports.applied(index, term, self._log.memberships.at(index).members)

    def needs_snapshot(self, peer_id: str) -> None:
        """Note that the log no longer has the entries that the peer lacks."""
        self._account.current().wants_snapshot.add(peer_id)

    def engine_send(self, peer_id: str, message: dict[str, Any]) -> None:
        """Pass on a message of an election."""
        kind = message["type"]
        if kind == "request_vote":
            self._voting.engine_asks(peer_id, message)
        elif kind == "response_vote":
            self._voting.engine_votes(peer_id)
        else:
            raise FatalReplicaError(f"the engine sent an unexpected {kind}")
