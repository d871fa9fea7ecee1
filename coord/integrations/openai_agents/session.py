"""A conversation's history in the key-value store.

    openai-agents/SESSION/items/NUMBER   the items of one `add_items`, as a JSON array
    openai-agents/SESSION/done/WRITE     marks a write of a durable run, and holds its result
    openai-agents/SESSION/coord_writers  which runs have added items, for `coord erase`

Numbers count down, because reading the first keys of a range is cheap and reading the last is not.
A write and its mark are one transaction, so a step that runs again does not write again. An array
that is too large for a key is in a blob, and the key holds the blob's name as a JSON string.
"""

from __future__ import annotations

import json
import uuid
from collections.abc import Awaitable, Callable
from typing import Any, Final
from urllib.parse import quote

from agents import SessionSettings
from agents.memory.session_settings import resolve_session_limit

from agentnode.handler.adapters import has_legacy_journal
from coord.client import Client, Compare, Delete, Fence, KeyValue, NotFoundError, Put, prefix_end
from coord.client.sync import Client as BlockingClient
from coord.common.threads import SESSION, WRITERS
from coord.integrations.agent_steps import digest
from coord.integrations.connection import Connection
from coord.integrations.openai_agents.run import current_run
from coord.integrations.prefixes import Prefix
from coord.integrations.writers import Writer

_MAX_INLINE_BYTES: Final = 262_144
_MAX_ID_BYTES: Final = 512
_FIRST_NUMBER: Final = 999_999_999_999


class CoordSession:
    """A `Session` of the OpenAI Agents SDK that any worker can continue.

    Without `client`, it uses the client of the running task. Inside a task, its writes are fenced
    by the task's lease. Concurrent writers lose nothing, and the items of one call stay together.
    Its keys start with `prefix`, by default `openai-agents/` or `NAMESPACE/openai-agents/`.
    """

    def __init__(
        self,
        session_id: str,
        client: Client | BlockingClient | None = None,
        *,
        prefix: str | None = None,
        session_settings: SessionSettings | None = None,
    ) -> None:
        if not isinstance(session_id, str) or not 0 < len(session_id.encode()) <= _MAX_ID_BYTES:
            raise ValueError(f"session_id must be a string of 1 to {_MAX_ID_BYTES} bytes")
        self.session_id = session_id
        self.session_settings = session_settings
        self._prefix = Prefix(prefix, SESSION)
        self._connection = Connection(client, "CoordSession")

    async def get_items(self, limit: int | None = None) -> list[Any]:
        """Return the items, oldest first, or only the latest `limit`."""
        limit = resolve_session_limit(limit, self.session_settings)
        return await self._perform("get", lambda history: history.read(limit), limit=limit)

    async def add_items(self, items: list[Any]) -> None:
        """Append items atomically."""
        if items:
            writer = Writer.current()
            await self._perform("add", lambda history: history.append(items, writer), items=items)

    async def pop_item(self) -> Any:
        """Remove and return the latest item, or None if there is none."""
        return await self._perform("pop", _History.pop)

    async def clear_session(self) -> None:
        """Delete all items of the session."""
        await self._perform("clear", _History.clear)

    async def _perform(
        self, name: str, operation: Callable[[_History], Awaitable[Any]], **data: object
    ) -> Any:
        run, write_id = current_run(), ""

        async def work(client: Client, fence: Fence | None) -> Any:
            items = f"{quote(self.session_id, safe='')}/items/"
            prefix = await self._prefix.of_thread(client, items, self.session_id)
            return await operation(_History(client, fence, prefix, self.session_id, write_id))

        if run is None:
            return await self._connection.run(work)
        if run.has_failed and not has_legacy_journal(run.steps.ctx):
            # The SDK is saving the results of the turn's other tools. A step would make the failure
            # final, and a retry saves them with the repeated call.
            return [] if name == "get" else None
        subject = self.session_id
        if not has_legacy_journal(run.steps.ctx):  # an adapter's step is identified by its key
            subject = json.dumps([self._prefix.plain, subject, data], sort_keys=True)
        key = run.steps.next_key(f"session.{name}", subject)
        write_id = digest(f"{run.steps.ctx.task_id}/{key}")
        return await run.step(key, lambda: self._connection.run(work))


class _History:
    """One operation on a session. A write with a `write_id` takes effect only once."""

    def __init__(
        self, client: Client, fence: Fence | None, prefix: str, session_id: str, write_id: str
    ) -> None:
        self._client = client
        self._fence = fence
        self._root = f"{prefix}{quote(session_id, safe='')}/"
        self._blobs = f"{prefix}{digest(session_id)}/"
        self._items = f"{self._root}items/"
        self._mark = write_id and f"{self._root}done/{write_id}"

    async def read(self, limit: int | None) -> list[Any]:
        if limit is not None and limit <= 0:
            return []
        while True:
            rows = await self._client.kv.get_prefix(self._items, limit=limit or 0)
            batches = [await self._load(row) for row in reversed(rows)]
            if None not in batches:
                items = [item for batch in batches for item in batch or ()]
                return items if limit is None else items[-limit:]

    async def append(self, items: list[Any], writer: Writer) -> None:
        await writer.note(self._client, self._fence, self._root + WRITERS, self._items)
        value = await self._store(items)
        while True:
            last = await self._last(keys_only=True)
            number = _FIRST_NUMBER if last is None else int(last.key.rpartition(b"/")[2]) - 1
            key = f"{self._items}{number:012}"
            if await self._commit([Compare.missing(key)], Put(key, value), b"[]"):
                return
            if await self._done() is not None:
                await self._discard(value)
                return

    async def pop(self) -> Any:
        while True:
            if (done := await self._done()) is not None:
                return (await self._load(done) or [None])[0]
            if (last := await self._last()) is None:
                return None
            if (batch := await self._load(last)) is None:
                continue
            rest = await self._store(batch[:-1])
            result = await self._store(batch[-1:] if self._mark else [])
            is_still_last = [
                Compare.mod_revision(last.key, "=", last.mod_revision),
                Compare("create", self._items, "=", 0, range_end=last.key),
            ]
            change = Put(last.key, rest) if batch[:-1] else Delete(last.key)
            if await self._commit(is_still_last, change, result):
                await self._discard(last.value)
                return batch[-1]
            await self._discard(rest)
            await self._discard(result)

    async def clear(self) -> None:
        # Only blobs that a key names are deleted: any other may belong to a write in progress.
        has_blobs = await self._client.blobs.list(self._blobs, limit=1)
        rows = await self._client.kv.get_prefix(self._root) if has_blobs else []
        await self._client.kv.delete_prefix(self._root, fence=self._fence)
        for row in rows:
            await self._discard(row.value)

    async def _last(self, *, keys_only: bool = False) -> KeyValue | None:
        """Return the row with the latest items."""
        end = prefix_end(self._items)
        found = await self._client.kv.range(self._items, end, limit=1, keys_only=keys_only)
        return found.kvs[0] if found.kvs else None

    async def _commit(self, conditions: list[Compare], change: Put | Delete, result: bytes) -> bool:
        changes = [change]
        if self._mark:
            conditions = [*conditions, Compare.missing(self._mark)]
            changes.append(Put(self._mark, result))
        return (await self._client.kv.txn(conditions, changes, fence=self._fence)).succeeded

    async def _done(self) -> KeyValue | None:
        return await self._client.kv.get(self._mark) if self._mark else None

    async def _store(self, items: list[Any]) -> bytes:
        """Return the value of a key for these items, after uploading them if they are large."""
        data = json.dumps(items, separators=(",", ":")).encode()
        if len(data) <= _MAX_INLINE_BYTES:
            return data
        name = f"{self._blobs}{uuid.uuid4().hex}"
        await self._client.blobs.put(name, data)
        return json.dumps(name).encode()

    async def _load(self, row: KeyValue) -> list[Any] | None:
        """Return the items of a row, or None if another writer has changed it meanwhile."""
        name = self._blob_of(row.value)
        try:
            return json.loads(row.value if name is None else await self._client.blobs.get(name))
        except NotFoundError:
            now = await self._client.kv.get(row.key)
            if now is not None and now.mod_revision == row.mod_revision:
                raise
            return None

    async def _discard(self, value: bytes) -> None:
        if (name := self._blob_of(value)) is not None:
            await self._client.blobs.delete(name)

    def _blob_of(self, value: bytes) -> str | None:
        return json.loads(value) if value.startswith(b'"') else None
