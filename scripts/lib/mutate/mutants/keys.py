"""Bugs in the key-value store."""

from __future__ import annotations

from typing import Final

from scripts.lib.mutate.mutant import Mutant, mutant

_STORE: Final = "tests/unit/core/test_kv_store.py"
_BOUNDS: Final = "tests/unit/core/test_kv_bounds.py"

MUTANTS: Final[tuple[Mutant, ...]] = (
    mutant(
        "comparison-greater-inverted",
        "coord/core/kv/comparisons.py",
        "GREATER: operator.gt",
        "GREATER: operator.lt",
        _STORE,
    ),
    mutant(
        "missing-key-has-an-empty-value",
        "coord/core/kv/comparisons.py",
        "compare.target is not CompareTarget.VALUE and relation(",
        "relation(",
        _STORE,
    ),
    mutant(
        "history-trimmed-one-too-early",
        "coord/core/kv/legacy.py",
        "history.revision_count > limits.kv_history_revisions",
        "history.revision_count >= limits.kv_history_revisions",
        _STORE,
    ),
    mutant(
        "read-of-the-past-one-revision-off",
        "coord/core/kv/history.py",
        "self._by_key.between((key, revision + 1)",
        "self._by_key.between((key, revision)",
        _STORE,
    ),
    mutant(
        "compaction-keeps-a-revision",
        "coord/core/kv/writes.py",
        "history.tidy(len(history))",
        "pass",
        _STORE,
    ),
    mutant(
        "snapshot-without-the-history-of-keys",
        "coord/core/kv/store.py",
        "return [self.live, *self.history.tables(), *self.leases.tables()]",
        "return [self.live, *self.leases.tables()]",
        "tests/unit/core/test_machine.py",
    ),
    mutant(
        "put-does-not-count-the-version",
        "coord/core/kv/writes.py",
        "before.version + 1",
        "before.version",
        _STORE,
    ),
    mutant(
        "rows-of-a-transaction-not-added-up",
        "coord/core/kv/budget.py",
        "self.rows += rows",
        "self.rows = rows",
        _BOUNDS,
    ),
    mutant(
        "own-writes-not-counted-among-the-rows",
        "coord/core/kv/keys.py",
        "found += _count(self._new, low, high) - _count(self._deleted, low, high)",
        "found -= _count(self._deleted, low, high)",
        _BOUNDS,
    ),
    mutant(
        "answer-not-measured",
        "coord/core/kv/budget.py",
        "if self.answered > self._max_bytes:",
        "if False:",
        _BOUNDS,
    ),
    mutant(
        "compaction-left-half-tidied",
        "coord/core/kv/domain.py",
        "return tables.history.untidy",
        "return False",
        "tests/unit/core/test_chores.py",
    ),
    mutant(
        "redrive-takes-tasks-that-died-later",
        "coord/core/tasks/queues/chores.py",
        "if died > rest.died_by or is_left_to_caller(",
        "if is_left_to_caller(",
        "tests/unit/core/test_chores.py",
    ),
    mutant(
        "larger-transaction-than-allowed",
        "coord/core/kv/transactions.py",
        "if _op_count(command, level) > LIMITS.max_txn_ops:",
        "if _op_count(command, level) > LIMITS.max_txn_ops + 1:",
        "tests/unit/core/test_kv_validate.py",
    ),
    mutant(
        "watch-from-the-compacted-revision",
        "coord/node/runtime/key_watches/hub.py",
        "if watcher.next_revision > store.compacted:",
        "if watcher.next_revision >= store.compacted:",
        "tests/unit/client/test_watches.py",
    ),
    mutant(
        "slow-watcher-loses-its-queue",
        "coord/node/runtime/key_watches/hub.py",
        "watcher.queue[0].first if watcher.queue else missed",
        "missed",
        "tests/unit/node/rpc/test_watch_protocol.py",
    ),
    mutant(
        "progress-follows-later-events",
        "coord/node/runtime/key_watches/hub.py",
        "batch.first > last or (count and size > MESSAGE_BYTES)",
        "count and size > MESSAGE_BYTES",
        "tests/unit/node/rpc/test_watch_protocol.py",
    ),
    mutant(
        "watch-outlasts-its-right",
        "coord/node/rpc/etcd/watch/stream.py",
        "self._cancel(watcher, DENIED)",
        "pass",
        "tests/security/test_watch_access.py",
    ),
    mutant(
        "overdue-lease-is-renewed",
        "coord/core/kv/leases.py",
        "lease is not None and lease.expires_at_ms > session_ms",
        "lease is not None",
        "tests/unit/core/test_kv_leases.py",
    ),
)
