"""Loading of a snapshot into the state machine. If the machine supports it, the new state is built
beside the present one."""

from __future__ import annotations

import asyncio
from collections.abc import Callable

from coord.replication.errors import SnapshotUnusableError
from coord.replication.port import LoadsAside, StateMachine
from coord.wal import SnapshotMeta, SnapshotStore


def load(machine: StateMachine, store: SnapshotStore, meta: SnapshotMeta) -> Callable[[], None]:
    """Build the state of the snapshot, in any thread. Return a function that puts it in place, to
    be called on the event loop.

    If the machine cannot load aside, that function does all the work. Both steps raise
    SnapshotUnusableError, after which the node must stop."""
    if not isinstance(machine, LoadsAside):
        return lambda: _load_in_place(machine, store, meta)
    try:
        return machine.load(store.read_chunks(meta))
    except Exception as error:
        raise _unusable(meta, error) from error


def _load_in_place(machine: StateMachine, store: SnapshotStore, meta: SnapshotMeta) -> None:
    try:
        machine.restore(store.read_chunks(meta))
    except Exception as error:
        raise _unusable(meta, error) from error


def _unusable(meta: SnapshotMeta, error: Exception) -> SnapshotUnusableError:
    return SnapshotUnusableError(f"the snapshot at entry {meta.index} cannot be loaded: {error}")


def restore(machine: StateMachine, store: SnapshotStore, meta: SnapshotMeta) -> None:
    """Load a snapshot into the state machine. Raises SnapshotUnusableError: the node must stop."""
    load(machine, store, meta)()


async def load_in_thread(machine: StateMachine, store: SnapshotStore, meta: SnapshotMeta) -> None:
    """Load a snapshot in a thread. A large state takes seconds, during which the event loop still
    answers signals."""
    loading = asyncio.get_running_loop().run_in_executor(None, load, machine, store, meta)
    try:
        put_in_place = await asyncio.shield(loading)
    except asyncio.CancelledError:
        await asyncio.wait([loading])
        raise
    put_in_place()
