"""The run history of a stopped node.

Its files can lag behind the log, and opening them changes them. So a temporary copy gets the runs
and erasures that they lack, and is read instead."""

from __future__ import annotations

import shutil
import tempfile
from collections.abc import Generator
from contextlib import closing
from pathlib import Path

from coord.core.history.state import history_tables
from coord.core.state import State
from coord.node.history.archive import items_of_store
from coord.node.history.capture import Capture
from coord.node.history.store import ERRORS, Batch, Store
from coord.node.recovery.errors import RecoveryError
from coord.node.recovery.stopped import StoppedNode


def history_items(
    node: StoppedNode, saved: set[bytes], scratch: Path | None = None
) -> Generator[bytes]:
    """Yield the history as a backup stores it, without the values whose keys are in `saved`. The
    copy is made in `scratch`, or in the system's temporary directory. Raises RecoveryError."""
    try:
        with (
            tempfile.TemporaryDirectory(prefix="coord-history-", dir=scratch) as folder,
            closing(Store(Path(folder))) as store,
        ):
            if (source := node.path / "history").exists():
                for file in filter(Path.is_file, source.iterdir()):
                    shutil.copyfile(file, Path(folder, file.name))
            store.load()
            catch_up(store, node.machine.state, node.logged_runs)
            yield from items_of_store(store, node.machine.state, saved, node.read_values)
    except ERRORS as error:
        raise RecoveryError(f"cannot copy the run history of {node.path}: {error}") from error


def catch_up(store: Store, state: State, logged: Capture) -> None:
    """Write the captured runs to a store, and apply the state's erasures. Raises OSError."""
    tables = history_tables(state)
    erasures = [(at, tables.erasures[at]) for at in tables.erasures.keys_between()]
    store.write(
        Batch(tables.settings, state.revision, state.wall_ms, logged.rows, logged.gaps, erasures)
    )
    if store.usage.problem:  # it may still have erased runs
        raise OSError(store.usage.problem)
