"""Reads stored data: the ledger of side effects, which workers kept in the key-value store below
feature level 4. Effects are now in the journal of their task (see `effects`), so an entry of the
ledger is only read, and deleted once it has moved there.

The key is `agentnode/effects/TASK/NAME`, and the value is a JSON object. Its `state` is "intent"
before the effect, "done" after it, and "none" if the effect certainly did not happen. `attempt`
says who wrote it, and an outcome is in `json` or `base64`."""

from __future__ import annotations

import base64
import json
from typing import Any, Final

from agentnode.base.ports import KvApi, unconfined
from agentnode.errors import UnfinishedSideEffectError
from coord.common.records import dataclass

_PREFIX: Final = "agentnode/effects/"


@dataclass(frozen=True, slots=True)
class Recorded:
    """An effect that has happened, with its outcome."""

    value: Any


@dataclass(frozen=True, slots=True)
class MayRun:
    """An effect that has an entry, but did not happen or may be repeated."""


class SideEffectLedger:
    """The ledger's entries for one task. Errors of the store pass through (`CoordError`)."""

    def __init__(self, kv: KvApi, task_id: str) -> None:
        self._kv = kv
        self._prefix = f"{_PREFIX}{task_id}/"

    async def left(self, name: str, *, repeatable: bool) -> Recorded | MayRun | None:
        """Return what the ledger has of an effect; None if that is nothing.

        Raises UnfinishedSideEffectError for an intent without an outcome, unless `repeatable`."""
        with unconfined():
            entry = await self._kv.get(self._prefix + name)
        if entry is None:
            return None
        found = _decode(entry.value)
        if found["state"] == "done":
            return Recorded(_outcome(found))
        if found["state"] == "intent" and not repeatable:
            attempt = found.get("attempt")
            raise UnfinishedSideEffectError(name, attempt if isinstance(attempt, int) else 0)
        return MayRun()

    async def forget(self, name: str) -> None:
        """Delete the entry of an effect."""
        with unconfined():
            await self._kv.delete(self._prefix + name)


def _decode(value: bytes) -> dict[str, object]:
    entry = json.loads(value)
    if not isinstance(entry, dict) or entry.get("state") not in {"none", "intent", "done"}:
        raise ValueError(f"not an entry of the side-effect ledger: {value[:80]!r}")
    return entry


def _outcome(entry: dict[str, object]) -> Any:
    encoded = entry.get("base64")
    return base64.b64decode(encoded) if isinstance(encoded, str) else entry.get("json")
