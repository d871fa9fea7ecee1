"""The state in a backup, to which later log entries are applied.

Large values and the run history go to a scratch directory, so memory does not grow with the log."""

from __future__ import annotations

from collections.abc import Generator, Sequence
from pathlib import Path

from coord.core.base.values import Ref
from coord.core.batch import Batch
from coord.core.machine import Machine
from coord.node.codec.values import each_ref
from coord.node.history.archive import items_of_store
from coord.node.history.capture import Capture
from coord.node.history.store import Store
from coord.node.history.values import HeldValues
from coord.node.recovery.history import catch_up
from coord.node.recovery.scratch_values import ScratchValues
from coord.node.recovery.seed import BATCH_BYTES
from coord.node.recovery.verify import checked_history, checked_values, load_state
from coord.storage.backup.format import BackupReader
from coord.storage.values.front import Values


class Replay:
    """Call `load` first, and `close` at the end. All methods block. They raise sqlite3.Error or
    OSError if the scratch directory fails."""

    def __init__(self, scratch: Path) -> None:
        self.machine = Machine()
        self._history_path = scratch / "history"
        self._history = Store(self._history_path)
        self._held = HeldValues(Values())
        self._runs = Capture(self.machine.state, self._held)
        self._values = ScratchValues(scratch)
        self._new_values: dict[bytes, bytes] = {}
        self._new_bytes = 0

    def load(self, reader: BackupReader) -> None:
        """Start from a backup. Raises BackupError."""
        refs: set[Ref] = set()
        self.machine = load_state(reader, on_refs=each_ref(refs.add))
        for values in (
            checked_values(reader, refs),
            checked_history(reader, refs, self._history_path),
        ):
            for key, stored in values:
                self._add_value(key, stored)
                if self._new_bytes >= BATCH_BYTES:
                    self._write_values()
        reader.finish()
        self._history.load()
        self._runs.skip_to(self.machine.state)

    def apply(self, batch: Batch) -> None:
        """Apply an entry in memory. Call `flush` when `is_full`."""
        applied = self.machine.apply(batch)
        self._runs.entry_applied(applied.events)
        for ref, stored in applied.values:
            self._add_value(ref.key, stored)

    @property
    def is_full(self) -> bool:
        return self._new_bytes + self._runs.row_bytes >= BATCH_BYTES

    def flush(self) -> None:
        """Move the new values and runs to the scratch directory, and apply the new erasures."""
        self._write_values()
        catch_up(self._history, self.machine.state, self._runs)
        rows, _, size = self._runs.take()
        self._runs.queued_bytes -= size
        self._held.release(b"".join([row[7] for row in rows]))
        self._history.changed.clear()

    def read_values(self, keys: Sequence[bytes]) -> list[bytes | None]:
        """Return the stored form of each value, as of the last `flush`."""
        return self._values.read(keys)

    def history_items(self, saved: set[bytes]) -> Generator[bytes]:
        """See `coord.node.recovery.history.history_items`."""
        yield from items_of_store(self._history, self.machine.state, saved, self.read_values)

    def close(self) -> None:
        self._history.close()
        self._values.close()

    def _add_value(self, key: bytes, stored: bytes) -> None:
        self._new_values[key] = stored
        self._new_bytes += len(stored)

    def _write_values(self) -> None:
        self._values.write(self._new_values)
        self._new_values, self._new_bytes = {}, 0
