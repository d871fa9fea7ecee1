"""Reads stored data: the rules for keys in logs of feature level 0, and digests below level 8."""

from __future__ import annotations

from typing import Any, Final
from zlib import crc32

from coord.core.base.bounds import invalid
from coord.core.base.digests import Mix, mix_bytes, mix_plain, plain_digest
from coord.core.base.invariants import invariant
from coord.core.base.limits import Limits
from coord.core.base.refusal import Rejected
from coord.core.kv.history import KvHistory


def negative(field: str, value: int) -> Rejected:
    """Return the refusal of a negative limit or revision at level 0."""
    return invalid(field, f"{field} is {value}; it must not be negative")


def trim_history(history: KvHistory, limits: Limits) -> None:
    """Drop the oldest revisions that exceed the bounds of level 0, with all their rows."""
    while _is_too_long(history, limits):
        history.compact(history.oldest_revision)
        history.tidy(len(history))


def _is_too_long(history: KvHistory, limits: Limits) -> bool:
    return (
        history.revision_count > limits.kv_history_revisions
        or history.size_bytes > limits.kv_history_bytes
    )


def check_history(history: KvHistory, limits: Limits) -> None:
    """Check the invariants of a history that has always been at level 0."""
    invariant(not history.untidy, "history begins behind the compacted revision", history.compacted)
    size = (history.revision_count, history.size_bytes)
    invariant(not _is_too_long(history, limits), "history is bounded", size)


COMPACT_DIGEST: Final = plain_digest("revision")


def put_digest(crc: int, m: Any) -> int:
    key, value = m.key, m.value
    crc = crc32(value, crc32(key, crc ^ len(key)) ^ len(value))
    if m.lease or m.prev_kv or m.ignore_value or m.ignore_lease:
        return mix_plain(crc, (m.lease, m.prev_kv, m.ignore_value, m.ignore_lease))
    return crc


def delete_digest(crc: int, m: Any) -> int:
    key, end = m.key, m.range_end
    crc = crc32(end, crc32(key, crc ^ len(key)) ^ len(end))
    return crc32(b"(True,)" if m.prev_kv else b"(False,)", crc)  # the same bytes as in `mix_plain`


def txn_digest(crc: int, m: Any) -> int:
    crc = mix_plain(crc, (len(m.compare), len(m.success), len(m.failure)))
    for compare in m.compare:
        crc = _compare(crc, compare)
    for operation in m.success:
        crc = _operation(crc, operation)
    for operation in m.failure:
        crc = _operation(crc, operation)
    return crc


def _compare(crc: int, m: Any) -> int:
    crc = mix_bytes(mix_bytes(crc, m.key), m.range_end)
    if isinstance(m.operand, bytes):
        crc = mix_bytes(crc, m.operand)
        return mix_plain(crc, (int(m.target), int(m.result)))
    return mix_plain(crc, (int(m.target), int(m.result), m.operand))


def _operation(crc: int, m: Any) -> int:
    name = type(m).__name__
    return _OPERATIONS[name](crc ^ crc32(name.encode()), m)


def _range(crc: int, m: Any) -> int:
    crc = mix_bytes(mix_bytes(crc, m.key), m.range_end)
    orders = (int(m.sort_order), int(m.sort_target), m.keys_only, m.count_only)
    bounds = (
        m.min_mod_revision,
        m.max_mod_revision,
        m.min_create_revision,
        m.max_create_revision,
    )
    return mix_plain(crc, (m.limit, m.revision, orders, bounds))


_OPERATIONS: Final[dict[str, Mix]] = {
    "KvRange": _range,
    "KvPut": put_digest,
    "KvDelete": delete_digest,
    "KvTxn": txn_digest,
}
