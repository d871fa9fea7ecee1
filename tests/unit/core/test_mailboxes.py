"""Mailboxes in the state machine: bounded steps, snapshots, the hold and memory."""

from __future__ import annotations

import tracemalloc

from coord.core.cluster.commands import ResumeCluster
from coord.core.invariants import check_state
from coord.core.machine import Machine
from coord.core.mailboxes.receiving import OpenMailbox
from coord.core.mailboxes.sending import SendMessage
from coord.core.mailboxes.settings import SetAgent, SetMember
from coord.core.tasks.commands.queues import DeleteQueue
from coord.core.tasks.spec import TaskSpec
from tests.support.core_machine import new_machine
from tests.unit.core.test_topics import SMALL, copy_of, do, restored

AGENT = SetAgent("a", TaskSpec("q", b""))


def run_with_copies(machine: Machine, times_ms: range) -> None:
    """Apply empty entries, and check that a node which starts from a snapshot does the same."""
    for at_ms in times_ms:
        copy, tasks = copy_of(machine), len(machine.state.tasks)
        for one in (machine, copy):
            do(one, at_ms=at_ms)
            check_state(one.state)
        assert copy.digest() == machine.digest()
        assert len(machine.state.tasks) - tasks <= SMALL.max_expiries_per_batch


def test_many_agents_start_in_bounded_steps() -> None:
    machine = new_machine(SMALL)
    do(machine, *[SetMember("g", f"a/{n}") for n in range(6)])
    do(machine, *[SendMessage(f"a/old{n}", "", "", b"") for n in range(6)])
    do(machine, AGENT, SendMessage("", "g", "", b""))
    assert len(machine.state.tasks) <= SMALL.max_expiries_per_batch
    run_with_copies(machine, range(2, 30))
    assert len(machine.state.tasks) == 12


def test_instances_are_replaced_after_their_queue_is_deleted() -> None:
    machine = new_machine(SMALL)
    do(machine, AGENT, *[SendMessage(f"a/{n}", "", "", b"") for n in range(3)])
    run_with_copies(machine, range(2, 6))
    old = set(machine.state.tasks)
    do(machine, DeleteQueue("q", True, 2), at_ms=6)
    run_with_copies(machine, range(7, 9))
    do(machine, DeleteQueue("q", True, 2), at_ms=9)
    run_with_copies(machine, range(10, 30_000, 5_000))
    assert len(set(machine.state.tasks) - old) == 3


def test_no_agent_starts_on_hold() -> None:
    machine = new_machine(SMALL)
    do(machine, AGENT)
    held = restored(machine, 10)
    do(held, SendMessage("a", "", "", b""), at_ms=20)
    run_with_copies(held, range(30, 50, 10))
    assert not held.state.tasks
    do(held, ResumeCluster(), at_ms=50)
    run_with_copies(held, range(60, 80, 10))
    assert len(held.state.tasks) == 1


def test_an_idle_mailbox_takes_a_kilobyte_and_no_timer() -> None:
    machine, count = new_machine(), 1_000
    do(machine, AGENT)
    tracemalloc.start()
    try:
        do(machine, *[OpenMailbox(f"a/conversation-{n}") for n in range(count)])
        do(machine)
        size = tracemalloc.get_traced_memory()[0]
    finally:
        tracemalloc.stop()
    assert size <= 1_024 * count
    assert machine.next_deadline_ms(1 << 50) is None
