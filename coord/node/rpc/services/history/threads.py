"""The search for adapters' threads among all keys, since an adapter's prefix can be anything.

It reads the live keys and then their history, so it also finds a thread that is deleted meanwhile.
A cursor is 0 and the last key, or the next revision of the history and nothing."""

from __future__ import annotations

from collections.abc import Iterable
from itertools import islice
from typing import Final

from coord.common.threads import thread_of, writers_in
from coord.core.erasure.state import key_parts, key_text
from coord.core.kv.keys import KeyValue
from coord.core.kv.store import KvStore
from coord.node.runtime import errors
from coord.pb import erasure_pb2 as pb

THREADS: Final = "threads"

_PAGE_KEYS: Final = 1_000
_PAGE_VERSIONS: Final = 200
_PAGE_BYTES: Final = 1024 * 1024


def threads_page(store: KvStore, cursor: str) -> pb.FindErasableResponse:
    """Return the threads of the next keys. A thread may appear several times."""
    position = key_parts(cursor, (int, bytes)) if cursor else (0, b"")
    if position is None:
        raise errors.invalid("cursor must be that of the previous page", "cursor")
    revision, after = position
    if revision:
        last = store.history.last_revision
        rows, through = store.history.rows_from(b"", None, revision, last, _PAGE_VERSIONS)
        records, _ = _records([row[2] for row in rows if row[2] is not None], earlier=True)
        cursor = key_text([through + 1, b""]) if through < last else ""
    else:
        span = store.live.keys_between(after, None, inclusive=(False, False))
        pairs = [store.live[key] for key in islice(span, _PAGE_KEYS)]
        records, after = _records(pairs, earlier=False)
        cursor = key_text([0 if pairs else 1, after])
    return pb.FindErasableResponse(records=records, cursor=cursor)


def _records(pairs: Iterable[KeyValue], *, earlier: bool) -> tuple[list[pb.Erasable], bytes]:
    """Also return the last key that was examined. A page of live keys may end early."""
    found: dict[object, pb.Erasable] = {}
    key, size = b"", 0
    for pair in pairs:
        key, thread = pair.key, thread_of(pair.key, pair.value)
        if thread is None:
            continue
        writers = writers_in(pair.value)
        record = pb.Erasable(earlier=earlier, trace=thread.trace_in(pair.value), **thread._asdict())
        record.writers = b"" if writers is None else writers.encode()
        found[thread, record.writers, record.trace] = record
        size += record.ByteSize()
        if size > _PAGE_BYTES and not earlier:
            break
    return list(found.values()), key
