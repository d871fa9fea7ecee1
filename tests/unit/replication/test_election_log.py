"""Every election, and every step-down of a leader, is logged once with its reason."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
import structlog

from coord.common.ratelimit import LogLimiter
from coord.replication.host.problem_log import ProblemLog
from tests.support.raft_node import RaftNode
from tests.support.raft_scenario import RaftScenario
from tests.support.replication import RealCluster

Run = Callable[[str], list[str]]
EVENTS = ("election_started", "leader_stepped_down")


def shown(lines: list[Any]) -> list[str]:
    return [
        f"{line['node_id']} {line['event']} {line['term']}: {line['why']}"
        for line in lines
        if line["event"] in EVENTS
    ]


@pytest.fixture
def run(monkeypatch: pytest.MonkeyPatch) -> Run:
    """Runs scenario commands on three nodes, of which n1 leads, and returns what they logged."""
    logs: dict[object, ProblemLog] = {}

    def changed(node: RaftNode) -> None:
        log = structlog.get_logger().bind(node_id=node.node_id)
        new = ProblemLog(log, LogLimiter(node.now), node.now)
        logs.setdefault(node.up(), new).role_changed(node.up())

    def logged(commands: str) -> list[str]:
        with structlog.testing.capture_logs() as lines:
            scenario.run(commands)
        return shown(lines)

    monkeypatch.setattr(RaftNode, "changed", changed)
    scenario = RaftScenario()
    assert logged("cluster nodes=3 leader=n1") == [
        "n1 election_started 1: this node has heard no leader since it started"
    ]
    return logged


def test_a_silent_leader_and_a_later_term(run: Run) -> None:
    assert run("partition n1 | n2 n3 ; wait n2 n3 700ms ; campaign n2 ; stabilize") == [
        "n2 election_started 2: no message from the leader for 700 ms"
    ]
    assert run("heal ; tick n2 100ms ; stabilize") == [
        "n1 leader_stepped_down 1: n2 is in the later term 2"
    ]


def test_a_reply_from_a_later_term(run: Run) -> None:
    run("partition n1 | n2 n3 ; wait n2 n3 700ms ; campaign n2 ; stabilize ; heal")
    assert run("tick n1 200ms ; deliver n1 n3 ; deliver n3 n1") == [
        "n1 leader_stepped_down 1: n3 is in the later term 2"
    ]


def test_a_leader_without_a_majority(run: Run) -> None:
    assert run("partition n1 | n2 n3 ; tick n1 1100ms") == [
        "n1 leader_stepped_down 1: no majority responded for 1000 ms (silent: n2, n3)"
    ]
    assert run("heal ; campaign n1 ; stabilize") == [
        "n1 election_started 2: this node stepped down and has heard no leader since"
    ]


def test_a_broken_connection_and_an_election_without_a_winner(run: Run) -> None:
    pre_vote = "campaign n2 ; deliver n2 n3 ; deliver n3 n2"
    assert run(f"stop n1 ; {pre_vote}") == [
        "n2 election_started 2: the connection to the leader broke"
    ]
    assert run(f"sync n2 ; drop n2 n3 ; {pre_vote}") == [
        "n2 election_started 3: this node's previous election had no winner"
    ]


def test_a_candidate_that_fails_after_it_got_a_vote(run: Run) -> None:
    run("stop n1 ; campaign n2 ; deliver n2 n3 ; deliver n3 n2 ; sync n2 ; deliver n2 n3 ; sync n3")
    assert run("stop n2 ; start n1 ; campaign n3 ; stabilize") == [
        "n3 election_started 3: the candidate that this node voted for did not take over"
    ]


def test_a_node_that_runs_in_place_of_another(run: Run) -> None:
    assert run("propose n1 x ; stabilize n1 n3 ; stop n1 ; campaign n2 ; stabilize") == [
        "n3 election_started 2: the connection to the leader broke; this node runs in place of n2, "
        "which has an older log or is less fit"
    ]


def test_a_handover_from_a_full_disk(run: Run) -> None:
    assert run("disk-full n1 ; propose n1 x ; sync n1 ; stabilize ; tick n1 50ms ; stabilize") == [
        "n2 election_started 2: n1 handed over leadership",
        "n1 leader_stepped_down 1: this node handed over to n2 because its disk is full",
    ]


async def test_real_nodes_log_a_requested_handover(tmp_path: Path) -> None:
    async with RealCluster(tmp_path) as cluster:
        await cluster.propose(b"x")
        await cluster.converged()
        leader = await cluster.leader()
        old, term = cluster.leader_id(), leader.status().term
        with structlog.testing.capture_logs() as lines:
            new = await leader.transfer_leadership()
    assert shown(lines) == [
        f"{new} election_started {term + 1}: {old} handed over leadership",
        f"{old} leader_stepped_down {term}: this node handed over to {new} on request (a transfer, "
        "its removal or its shutdown)",
    ]
