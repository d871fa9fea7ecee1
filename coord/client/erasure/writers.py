"""How a task records that it writes to a thread, so that `coord erase` finds that by its runs."""

from __future__ import annotations

from collections.abc import Mapping
from typing import NamedTuple

from coord.common.threads import UNKNOWN, Writers, terms_of, writers_in
lazy from coord.client import Client, Compare, Fence, Put, prefix_end


class ThreadWriter(NamedTuple):
    """The caller that writes. Outside a task, `task_id` is empty."""

    task_id: str
    labels: Mapping[str, str]

    def added_to(self, known: Writers, client: Client) -> Writers:
        """Return a record after a write by this caller."""
        if not self.task_id[1:].isdecimal():
            return known._replace(has_unknown=True)
        namespace = client._discovery.access.credentials.namespace
        return known.with_run(int(self.task_id[1:]), terms_of(namespace, self.labels))

    async def note(
        self, client: Client, fence: Fence | None, key: str, data: str, start: Writers | None = None
    ) -> None:
        """Add the caller to the record in `key`. Call this before writing to the thread, whose keys
        start with `data`. A thread that no task has written to needs no record. `start` is the
        record of the thread that this one is a copy of."""
        while True:
            entry = await client.kv.get(key)
            old = None if entry is None else writers_in(entry.value) or UNKNOWN
            known = start or old
            if known is None and not self.task_id:
                return
            if known is None:
                earlier = await client.kv.range(data, prefix_end(data), limit=1, keys_only=True)
                known = Writers(has_unknown=bool(earlier.kvs))
            if (new := self.added_to(known, client)) == old:
                return
            is_unchanged = Compare.mod_revision(key, "=", entry.mod_revision if entry else 0)
            result = await client.kv.txn([is_unchanged], [Put(key, new.encode())], fence=fence)
            if result.succeeded:
                return
