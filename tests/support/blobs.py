"""Looks at the blobs in the state of a `LocalCluster`."""

from __future__ import annotations

from coord.core.invariants import check_state
from coord.core.machine import Machine
from coord.core.state import State
from coord.testing import LocalCluster
from tests.support.core_rows import read_rows


def checked_state(cluster: LocalCluster) -> State:
    """Return the state, after checking it and a copy that was restored from its rows."""
    machine = cluster._server.state_machine.machine
    check_state(machine.state)
    copy = Machine.from_rows(read_rows(machine))
    check_state(copy.state)
    ours, theirs = machine.state.task_tables.blobs, copy.state.task_tables.blobs
    assert (ours.size, ours.uploaded) == (theirs.size, theirs.uploaded)
    assert copy.digest() == machine.digest()
    return machine.state


def assert_no_blobs(cluster: LocalCluster) -> None:
    store = checked_state(cluster).task_tables.blobs
    assert [len(table) for table in store.tables()] == [0, 0, 0, 0]
