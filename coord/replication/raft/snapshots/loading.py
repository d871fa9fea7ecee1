"""Loading of a snapshot into the state machine. If the machine supports it, the new state is built
beside the present one."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable

from coord.replication.errors import SnapshotUnusableError
from coord.replication.port import KeepsValues, LoadsAside, OnKeys, StateMachine
from coord.storage.values.inventory import Inventory
from coord.storage.wal import SnapshotMeta, SnapshotStore


def load(
    machine: StateMachine,
    store: SnapshotStore,
    meta: SnapshotMeta,
    chunks: Iterable[bytes],
    on_keys: OnKeys,
) -> Callable[[], None]:
    """Build the state of the snapshot, in any thread. Return a function that puts it in place, to
    be called on the event loop. `on_keys` gets the keys of the values that the state refers to.

    If the machine cannot load aside, that function does all the work, and reads from `store`. Both
    steps raise SnapshotUnusableError, after which the node must stop."""
    if not isinstance(machine, LoadsAside):
        return lambda: _load_in_place(machine, store, meta)
    try:
        if isinstance(machine, KeepsValues):
            return machine.load(chunks, on_keys)
        return machine.load(chunks)
    except Exception as error:
        raise _unusable(meta, error) from error


def _load_first(
    machine: StateMachine, store: SnapshotStore, meta: SnapshotMeta
) -> Callable[[], None]:
    """Load the snapshot that a node starts from, and find out which of its values are missing."""
    inventory = machine.values.inventory if isinstance(machine, KeepsValues) else Inventory()
    census = inventory.begin_census()
    put_in_place = load(machine, store, meta, store.read_chunks(meta), inventory.mark)
    inventory.snapshot_added(0, 0)  # an older one, whose values are unknown
    inventory.snapshot_added(meta.index, census)
    inventory.state_counted(census)
    return put_in_place


def _load_in_place(machine: StateMachine, store: SnapshotStore, meta: SnapshotMeta) -> None:
    try:
        machine.restore(store.read_chunks(meta))
    except Exception as error:
        raise _unusable(meta, error) from error


def _unusable(meta: SnapshotMeta, error: Exception) -> SnapshotUnusableError:
    return SnapshotUnusableError(f"the snapshot at entry {meta.index} cannot be loaded: {error}")


def restore(machine: StateMachine, store: SnapshotStore, meta: SnapshotMeta) -> None:
    """Load a snapshot into the state machine. Raises SnapshotUnusableError: the node must stop."""
    _load_first(machine, store, meta)()


async def load_in_thread(machine: StateMachine, store: SnapshotStore, meta: SnapshotMeta) -> None:
    """Load a snapshot in a thread. A large state takes seconds, during which the event loop still
    answers signals."""
    loading = asyncio.get_running_loop().run_in_executor(None, _load_first, machine, store, meta)
    try:
        put_in_place = await asyncio.shield(loading)
    except asyncio.CancelledError:
        await asyncio.wait([loading])
        raise
    put_in_place()
