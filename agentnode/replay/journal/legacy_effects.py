"""The ledger of side effects in the key-value store, as it is kept below feature level 4. From then
on effects are in the journal of their task (see `effects`), and entries of the ledger are
only read and removed.

The ledger records the intent before an effect, and the outcome after. Every write compares the
revision with the one that was read. So two attempts that overlap never both begin the same effect,
even if the older one does not know yet that it has lost its lease.
"""

from __future__ import annotations

import base64
import json
from typing import Any

from agentnode.base.ports import KvApi
from agentnode.errors import TaskCancelledError, UnfinishedSideEffectError
from coord.common.records import dataclass

_PREFIX = "agentnode/effects/"
_MAX_NAME_BYTES = 1_024
_NOTHING: dict[str, object] = {"state": "none"}


@dataclass(frozen=True, slots=True)
class Recorded:
    """An effect that has happened, with its outcome."""

    value: Any


@dataclass(frozen=True, slots=True)
class Intent:
    """The permission for this attempt to act. It must record the outcome afterwards."""

    key: str
    mod_revision: int


class SideEffectLedger:
    """The side effects of one attempt. Errors of the store pass through (`CoordError`)."""

    def __init__(self, kv: KvApi, *, task_id: str, attempt: int, fencing_token: int) -> None:
        self._kv = kv
        self._task_id = task_id
        self._attempt = attempt
        self._fencing_token = fencing_token

    async def begin(self, name: str, *, repeatable: bool) -> Recorded | Intent:
        """Record the intent, or return what an earlier attempt has recorded.

        Raises UnfinishedSideEffectError for an intent without an outcome, unless `repeatable`, and
        TaskCancelledError when a newer attempt has taken over."""
        key = self._key(name)
        while True:
            entry = await self._kv.get(key)
            found = _decode(entry.value) if entry is not None else _NOTHING
            if found["state"] == "done":
                return Recorded(_outcome(found))
            if found["state"] == "intent":
                self._check_unfinished(name, found, repeatable)
            expected = entry.mod_revision if entry is not None else 0
            if not await self._kv.compare_and_set(key, expected, self._entry("intent")):
                continue
            return await self._own_intent(name, key)

    async def left(self, name: str, *, repeatable: bool) -> Recorded | Intent | None:
        """Return what the ledger has of an effect; None if that is nothing.

        Raises UnfinishedSideEffectError for an intent without an outcome, unless `repeatable`."""
        key = self._key(name)
        entry = await self._kv.get(key)
        if entry is None:
            return None
        found = _decode(entry.value)
        if found["state"] == "done":
            return Recorded(_outcome(found))
        if found["state"] == "intent":
            self._check_unfinished(name, found, repeatable)
        return Intent(key, entry.mod_revision)

    async def forget(self, name: str) -> None:
        """Remove what the ledger has of an effect."""
        await self._kv.delete(self._key(name))

    async def finish(self, intent: Intent, value: object) -> Any:
        """Record the outcome, and return it in the form that every repeat will see.

        Raises TypeError or ValueError if the value is neither bytes nor JSON; NaN and Infinity are
        not JSON. The effect then counts as unfinished."""
        fields: dict[str, object]
        if isinstance(value, bytes):
            fields = {"base64": base64.b64encode(value).decode()}
        else:
            fields = {"json": value}
        recorded = self._entry("done", **fields)
        if not await self._kv.compare_and_set(intent.key, intent.mod_revision, recorded):
            raise TaskCancelledError("a newer attempt took over this side effect")
        return _outcome(_decode(recorded))

    async def abandon(self, intent: Intent) -> None:
        """Take the intent back, because the effect certainly did not happen."""
        await self._kv.compare_and_set(intent.key, intent.mod_revision, self._entry("none"))

    def _check_unfinished(self, name: str, found: dict[str, object], repeatable: bool) -> None:
        token, attempt = found.get("fencing_token"), found.get("attempt")
        if isinstance(token, int) and token > self._fencing_token:
            raise TaskCancelledError("a newer attempt is running this side effect")
        if not repeatable:
            raise UnfinishedSideEffectError(name, attempt if isinstance(attempt, int) else 0)

    async def _own_intent(self, name: str, key: str) -> Intent:
        entry = await self._kv.get(key)
        if entry is None or _decode(entry.value).get("fencing_token") != self._fencing_token:
            raise TaskCancelledError(f"a newer attempt took over side effect {name!r}")
        return Intent(key, entry.mod_revision)

    def _entry(self, state: str, **fields: object) -> bytes:
        head = {"state": state, "attempt": self._attempt, "fencing_token": self._fencing_token}
        return json.dumps({**head, **fields}, separators=(",", ":"), allow_nan=False).encode()

    def _key(self, name: str) -> str:
        if not name or len(name.encode()) > _MAX_NAME_BYTES:
            raise ValueError(f"a side effect's name must have 1 to {_MAX_NAME_BYTES} bytes")
        return f"{_PREFIX}{self._task_id}/{name}"


def _decode(value: bytes) -> dict[str, object]:
    entry = json.loads(value)
    if not isinstance(entry, dict) or entry.get("state") not in {"none", "intent", "done"}:
        raise ValueError(f"not an entry of the side-effect ledger: {value[:80]!r}")
    return entry


def _outcome(entry: dict[str, object]) -> Any:
    encoded = entry.get("base64")
    return base64.b64decode(encoded) if isinstance(encoded, str) else entry.get("json")
