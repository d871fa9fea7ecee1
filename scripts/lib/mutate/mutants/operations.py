"""Bugs in what operators and supervisors rely on: readiness and `coord doctor`."""

from __future__ import annotations

from typing import Final

from scripts.lib.mutate.mutant import Mutant, mutant

_FIRST_CONTACT: Final = "tests/unit/replication/test_first_contact.py"
_REPLAY: Final = "tests/integration/test_replaying_node.py"

MUTANTS: Final[tuple[Mutant, ...]] = (
    mutant(
        "a-learner-is-ready",
        "coord/node/probes.py",
        "if status.role is Role.LEARNER:",
        "if False:",
        "tests/integration/test_probes.py::test_a_node_is_ready_only_if_it_votes_and_is_up_to_date",
    ),
    mutant(
        "a-node-is-ready-before-its-peers-reach-it",
        "coord/node/probes.py",
        "if status.awaited:",
        "if False:",
        _FIRST_CONTACT,
    ),
    mutant(
        "a-leader-hands-over-to-a-voter-that-cannot-win",
        "coord/replication/raft/leader_transfer.py",
        "return electable or alive or matches",
        "return matches",
        _FIRST_CONTACT,
    ),
    mutant(
        "a-client-calls-nodes-that-have-moved",
        "coord/client/transport/discovery.py",
        "if self._connections[a] in usable or not usable]",
        "]",
        "tests/unit/client/test_moved_nodes.py",
    ),
    mutant(
        "a-replaying-node-serves-calls",
        "coord/node/rpc/gate.py",
        "self._leadership.has_caught_up and not",
        "not",
        _REPLAY,
    ),
    mutant(
        "a-new-leader-serves-before-it-has-applied-its-first-entry",
        "coord/node/rpc/dispatcher.py",
        "if leadership.is_ready_leader:",
        "if leadership.is_leader:",
        _REPLAY,
    ),
    mutant(
        "a-partial-state-authenticates-callers",
        "coord/node/rpc/dispatcher.py",
        "if not await self._gate.wait(call):",
        "if await self._gate.wait(call) is not None:",
        _REPLAY,
    ),
    mutant(
        "a-follower-has-caught-up-with-any-entry-of-the-term",
        "coord/replication/raft/reads/catch_up.py",
        "applied >= index and ",
        "",
        _REPLAY,
    ),
    mutant(
        "doctor-trusts-a-former-leader",
        "coord/cli/cluster/doctor_checks.py",
        ' and one.role == "leader"',
        "",
        "tests/unit/cli/test_doctor.py",
    ),
)
