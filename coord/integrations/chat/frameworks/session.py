"""A session of the OpenAI Agents SDK that agrees with a chat's transcript.

    ROOT/turns/NUMBER   the turn that has added the row ROOT/items/NUMBER

The SDK itself leaves a tool call without a result out of the prompt."""

from __future__ import annotations

import copy
import json
from collections.abc import Awaitable, Callable
from typing import Any

from coord.client import Compare, Delete, KeyValue, Put
from coord.integrations.chat.frameworks.files import Files
from coord.integrations.chat.frameworks.history import Stored, Transcript
from coord.integrations.keys import scan
from coord.integrations.openai_agents.session import CoordSession, _History


class TurnSession(CoordSession):
    """One turn's view of a session. It adds no step to those of the session."""

    def __init__(
        self, session: CoordSession, task_id: str, transcript: Transcript, files: Files
    ) -> None:
        self.session_id, self.session_settings = session.session_id, session.session_settings
        self._files, self._inner = files, copy.copy(session)

        async def perform(
            name: str, operation: Callable[[_History], Awaitable[Any]], **data: object
        ) -> Any:
            async def as_turn(history: _History) -> Any:
                rows = _Rows(history, task_id)
                if name == "get":
                    await rows.agree_with(transcript)
                return await operation(rows if name == "add" else history)

            return await session._perform(name, as_turn, **data)

        vars(self._inner)["_perform"] = perform

    async def get_items(self, limit: int | None = None) -> list[Any]:
        items: list[Any] = self._files.from_notes(await self._inner.get_items(limit))
        return items

    async def add_items(self, items: list[Any]) -> None:
        await self._inner.add_items(self._files.to_notes(items))

    async def pop_item(self) -> Any:
        return self._files.from_notes(await self._inner.pop_item())

    async def clear_session(self) -> None:
        await self._inner.clear_session()


class _Rows(_History):
    """An operation that notes its turn as the owner of the row that it adds."""

    def __init__(self, history: _History, task_id: str) -> None:
        vars(self).update(vars(history))
        self._task_id = task_id
        self._owners = f"{self._root}turns/"

    async def _commit(self, conditions: list[Compare], change: Put | Delete, result: bytes) -> bool:
        changes = [change, Put(self._owner_key(change.key), self._task_id)]
        if self._mark:
            conditions = [*conditions, Compare.missing(self._mark)]
            changes.append(Put(self._mark, result))
        return (await self._client.kv.txn(conditions, changes, fence=self._fence)).succeeded

    async def agree_with(self, transcript: Transcript) -> None:
        """Delete the rows of removed turns, and the retracted text of the last one."""
        rows = [one async for one in scan(self._client, self._items, keys_only=True)][::-1]
        notes = {one.key.decode(): one async for one in scan(self._client, self._owners)}
        owners = [_owner_of(row, notes.get(self._owner_key(row.key))) for row in rows]
        if transcript.may_lack_owners(owners) and owners[:1] == [""]:
            owners = await self._note_owners(rows, owners, transcript)
        others = [one for one in owners if one and one != self._task_id]
        for row, owner in zip(rows, owners, strict=True):
            if transcript.has_removed(owner):
                await self._edit(row.key, lambda items: [])
            elif [owner] == others[-1:]:
                await self._edit(row.key, lambda items: _accepted(items, others[-1], transcript))

    async def _note_owners(
        self, rows: list[KeyValue], noted: list[str], transcript: Transcript
    ) -> list[str]:
        entries = []
        for row, owner in zip(rows, noted, strict=True):
            items = (await self._row(row.key))[1]
            questions = (_text_of(one) for one in items if one.get("role") == "user")
            entries.append(Stored(owner, next(questions, None)))
        owners = transcript.with_owners(entries)
        for row, old, new in reversed([*zip(rows, noted, owners, strict=True)]):
            if new != old:  # newest first, so that the next attempt can continue
                await self._client.kv.put(self._owner_key(row.key), new, fence=self._fence)
        return owners

    async def _edit(self, key: bytes, keep: Callable[[list[Any]], list[Any]]) -> None:
        while True:
            row, items = await self._row(key)
            if row is None or (kept := keep(items)) == items:
                return
            value = await self._store(kept)
            changes = [Put(key, value)] if kept else [Delete(key), Delete(self._owner_key(key))]
            is_unchanged = Compare.mod_revision(key, "=", row.mod_revision)
            if (await self._client.kv.txn([is_unchanged], changes, fence=self._fence)).succeeded:
                await self._discard(row.value)
                return
            await self._discard(value)

    async def _row(self, key: bytes) -> tuple[KeyValue | None, list[Any]]:
        while (row := await self._client.kv.get(key)) is not None:
            if (items := await self._load(row)) is not None:
                return row, items
        return None, []

    def _owner_key(self, row: str | bytes) -> str:
        return self._owners + (row if isinstance(row, str) else row.decode()).rpartition("/")[2]


def _owner_of(row: KeyValue, note: KeyValue | None) -> str:
    """An older note is about a row with the same number, which `pop_item` has removed."""
    return note.value.decode() if note and note.mod_revision >= row.create_revision else ""


def _accepted(items: list[Any], owner: str, transcript: Transcript) -> list[Any]:
    kept: list[Any] = []
    for item in items:
        text = _text_of(item) if item.get("role") == "assistant" else ""
        if not transcript.has_retracted(owner, text) or _is_structured(text):
            kept.append(item)
            continue
        while kept and kept[-1].get("type") == "reasoning":  # invalid without its message
            kept.pop()
    return kept


def _text_of(item: dict[str, Any]) -> str:
    content = item.get("content") or ""
    return content if isinstance(content, str) else "".join(one.get("text", "") for one in content)


def _is_structured(text: str) -> bool:
    """Structured output is not shown, so no transcript has it."""
    try:
        return isinstance(json.loads(text), dict)
    except ValueError, RecursionError:
        return False
