"""Bugs in the value store, and in the log's use of memory."""

from __future__ import annotations

from typing import Final

from scripts.lib.mutate.mutant import Mutant, mutant

_UPKEEP: Final = "tests/unit/storage/values/test_upkeep.py"
_REAL: Final = "tests/integration/test_replication_values.py"

MUTANTS: Final[tuple[Mutant, ...]] = (
    mutant(
        "value-checksum-not-checked",
        "coord/storage/values/port.py",
        " and crc == checksum(key, value)",
        "",
        "tests/unit/storage/values/test_sqlite.py",
    ),
    mutant(
        "segment-offset-reused-after-a-truncation",
        "coord/storage/values/segments/store.py",
        " and max(dead, default=0) < last.values_bytes",
        "",
        "tests/unit/storage/values/test_segments.py",
    ),
    mutant(
        "migration-drops-the-database-after-a-read-error",
        "coord/storage/values/node_store.py",
        "self._copy_error = str(error)",
        "self._database.destroy()",
        "tests/unit/storage/values/test_node_store.py",
    ),
    mutant(
        "values-not-synced-before-a-snapshot",
        "coord/storage/values/writer.py",
        "self._syncs.append((self._written + len(self.pending), done))",
        "done(None)",
        _UPKEEP,
    ),
    mutant(
        "values-of-retained-snapshots-collected",
        "coord/storage/values/inventory.py",
        "*self._of_snapshots.values(), *pinned",
        "*pinned",
        _UPKEEP,
    ),
    mutant(
        "pinned-values-collected",
        "coord/storage/values/inventory.py",
        "*self._of_snapshots.values(), *pinned",
        "*self._of_snapshots.values()",
        _UPKEEP,
    ),
    mutant(
        "snapshot-installed-without-its-values",
        "coord/storage/values/upkeep.py",
        "if self._repair.is_settled(running.source):",
        "if True:",
        _UPKEEP,
    ),
    mutant(
        "truncated-entries-read-again",
        "coord/storage/wal/positions.py",
        " and record.index != limit",
        "",
        "tests/unit/storage/wal/test_positions.py",
    ),
    mutant(
        "log-stays-in-memory",
        "coord/replication/raft/log_cache.py",
        "        self._newest.shrink()\n",
        "",
        _REAL,
    ),
)
