"""What a cached result depends on besides its arguments: the source of its function, and the
baggage if the run has read that."""

from __future__ import annotations

from typing import Final

from coord.core.base.traces import only_baggage
from coord.core.base.values import key_of
from coord.core.tasks.cache.state import Entry, EntryKey
from coord.core.tasks.declared.records import TaskType
from coord.core.tasks.lifecycle.inheriting import trace_of
from coord.core.tasks.records import Task
from coord.core.tasks.tables import TaskTables

_BAGGAGE_MARK: Final = b"b"


def digest_with_baggage(tables: TaskTables, task: Task) -> bytes:
    """Return the digest of a result that depends on the baggage. It begins with that of the
    arguments, so clearing those covers it."""
    return task.cache_key + _BAGGAGE_MARK + key_of(only_baggage(trace_of(tables, task)).encode())


def code_of_holder(tables: TaskTables, task: Task) -> str:
    """Return what the worker that holds a task has declared of its function's source, or ""."""
    declared, session_id = tables.declared, task.lease.session_id if task.lease else 0
    key = declared.declarers.get((session_id, task.queue[1]))
    found = None if key is None else declared.catalogs[key].by_name.get(task.type)
    return "" if found is None else _code_of(found)


def is_outdated(tables: TaskTables, key: EntryKey, entry: Entry) -> bool:
    """Return whether the declaration that takes precedence has other code than an entry's. No
    catalog has the version of a pinned release's entry, whose key already names its code."""
    for catalog in tables.declared.ranked.get((key[0], key[1]), ()):
        if catalog.version == key[4] and key[2] in catalog.by_name:
            declared = catalog.by_name[key[2]]
            if entry.code:
                return entry.code != _code_of(declared)
            # The entry predates CACHE_SCOPES_LEVEL, or its worker declares nothing. It serves
            # until a worker is connected that has declared its source since then.
            return bool(catalog.workers and declared.source)
    return False


def _code_of(one: TaskType) -> str:
    return one.source or one.definition
