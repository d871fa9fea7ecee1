"""The versions of one key, reconstructed from the undo log."""

from __future__ import annotations

from typing import Final

from coord.common.records import NamedTuple
from coord.core.kv.keys import KeyValue
from coord.core.kv.store import KvStore

_MAX_PAGE_BYTES: Final = 1_048_576


class KeyVersion(NamedTuple):
    """A write or a deletion, as coord.v1.KeyVersion shows it."""

    revision: int
    deleted: bool = False
    value: bytes = b""
    version: int = 0


def key_versions(
    store: KvStore, key: bytes, count: int, before_revision: int = 0
) -> tuple[list[KeyVersion], bool]:
    """Return up to `count` versions from before a revision (0: all), newest first, and whether
    there are more. The oldest can predate the compaction, because it was still current then."""
    history, current = store.history, store.live.get(key)
    if before_revision:
        newest = max(before_revision - 1, history.compacted)
        changed = history.before(key, newest)
        current = current if changed is None else changed[0]
    found: list[KeyVersion] = []
    size = 0
    for revision, previous in history.changes_of(key, before_revision):
        if len(found) == count or size >= _MAX_PAGE_BYTES:
            return found, True
        found.append(KeyVersion(revision, True) if current is None else _written(current))
        size += len(found[-1].value)
        current = previous
    if current is None or 0 < before_revision <= current.mod_revision:
        return found, False
    if len(found) == count or size >= _MAX_PAGE_BYTES:
        return found, True
    return [*found, _written(current)], False


def _written(kv: KeyValue) -> KeyVersion:
    return KeyVersion(kv.mod_revision, False, kv.value, kv.version)
