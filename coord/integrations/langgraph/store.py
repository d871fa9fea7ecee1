"""The store, for memories that outlive a thread."""

from __future__ import annotations

import json
import math
import operator
from collections.abc import Callable, Iterable, Mapping, Sequence
from datetime import UTC, datetime
from functools import partial
from typing import Any, Final

from langgraph.store.base import BaseStore, GetOp, Item, PutOp, SearchItem, SearchOp
from langgraph.store.base.embed import ensure_embeddings, get_text_at_path

from coord.client import Client, Compare, Delete, Fence, KeyValue, NotFoundError, Put
from coord.common.threads import LANGGRAPH, Writers, writers_in
from coord.integrations.connection import AnyClient, Connection
from coord.integrations.keys import names_in, path, scan
from coord.integrations.prefixes import Prefix
from coord.integrations.writers import Writer

Vectors = list[list[float]]

_STORE: Final = "store/"
_ORDERINGS: Final[Mapping[str, Callable[[Any, Any], bool]]] = {
    "$gt": operator.gt,
    "$gte": operator.ge,
    "$lt": operator.lt,
    "$lte": operator.le,
}


class CoordStore(BaseStore):
    """A LangGraph store that keeps each item as JSON in one key of the cluster.

    Without `client`, it uses the client of the running task. Inside a task, its writes are fenced
    by the task's lease. `index` and `ttl` are LangGraph's `IndexConfig` and `TTLConfig`. A search
    reads every item under its namespace prefix. All keys start with `prefix`, by default
    `langgraph/` or `NAMESPACE/langgraph/`.
    """

    supports_ttl = True

    def __init__(
        self,
        client: AnyClient | None = None,
        *,
        index: Mapping[str, Any] | None = None,
        ttl: Mapping[str, Any] | None = None,
        prefix: str | None = None,
    ) -> None:
        self.ttl_config = ttl
        self._connection = Connection(client, "CoordStore")
        self._prefix = Prefix(prefix, LANGGRAPH)
        self._embeddings = ensure_embeddings(index.get("embed")) if index else None
        self._fields = (index or {}).get("fields") or ["$"]

    def batch(self, ops: Iterable[Any]) -> list[Any]:
        results, writer = [], Writer.current()
        for op in ops:
            vectors: Any = []
            if texts := self._texts(op):
                model: Any = self._embeddings
                is_query = isinstance(op, SearchOp)
                vectors = [model.embed_query(*texts)] if is_query else model.embed_documents(texts)
            results.append(self._connection.run_blocking(partial(self._apply, op, vectors, writer)))
        return results

    async def abatch(self, ops: Iterable[Any]) -> list[Any]:
        results, writer = [], Writer.current()
        for op in ops:
            vectors: Any = []
            if texts := self._texts(op):
                model: Any = self._embeddings
                if isinstance(op, SearchOp):
                    vectors = [await model.aembed_query(*texts)]
                else:
                    vectors = await model.aembed_documents(texts)
            results.append(await self._connection.run(partial(self._apply, op, vectors, writer)))
        return results

    def _texts(self, op: Any) -> list[str]:
        """Return what must be embedded for an operation."""
        if self._embeddings is None:
            return []
        if isinstance(op, SearchOp):
            return [op.query] if op.query else []
        if not isinstance(op, PutOp) or op.value is None or op.index is False:
            return []
        fields = self._fields if op.index is None else op.index
        return [text for field in fields for text in get_text_at_path(dict(op.value), field)]

    async def _apply(
        self, op: Any, vectors: Any, writer: Writer, client: Client, fence: Fence | None
    ) -> Any:
        if isinstance(op, GetOp):
            root, key = await self._key(op, client)
            entry = await client.kv.get(key)
            if entry is not None and op.refresh_ttl:
                await _refresh(client, entry)
            return entry and Item(**_fields_of(root, entry, json.loads(entry.value)))
        if isinstance(op, PutOp):
            return await self._put(op, [_unit(vector) for vector in vectors], writer, client, fence)
        if isinstance(op, SearchOp):
            return await self._search(op, _unit(vectors[0]) if len(vectors) else None, client)
        return await self._namespaces(op, client)

    async def _key(self, op: Any, client: Client) -> tuple[str, str]:
        """Return the prefix of the store's keys, and the key of an operation's item."""
        key = _STORE + path(*op.namespace, op.key)
        prefix = await self._prefix.of_key(client, key, _STORE + path(*op.namespace))
        return prefix + _STORE, prefix + key

    async def _root(self, names: Sequence[str], client: Client) -> str:
        """Return the prefix of the store's keys, for a read of all items under these names."""
        keys = _STORE + path(*names)
        return await self._prefix.of_listing(client, keys, keys) + _STORE

    async def _put(
        self, op: Any, vectors: Vectors, writer: Writer, client: Client, fence: Fence | None
    ) -> None:
        (_, key), now = await self._key(op, client), datetime.now(UTC).isoformat()
        value = None if op.value is None else dict(op.value)
        try:
            json.dumps(value, allow_nan=False)
        except (TypeError, ValueError) as error:
            raise type(error)(f"the value of item {op.key!r} is not JSON: {error}") from None
        lease = 0
        if value is not None and op.ttl is not None:
            lease = (await client.leases.grant(math.ceil(op.ttl * 60_000))).id
        while True:
            old = await client.kv.get(key)
            created = now if old is None else json.loads(old.value)["created_at"]
            item = {"value": value, "created_at": created, "updated_at": now, "vectors": vectors}
            known = None if old is None else writers_in(old.value)
            if known is None and not writer.task_id:
                data = json.dumps(item).encode()
            else:
                known = known or Writers(has_unknown=old is not None)
                data = writer.added_to(known, client).encode(**item)
            change = Delete(key) if value is None else Put(key, data, lease)
            is_unchanged = Compare.mod_revision(key, "=", old.mod_revision if old else 0)
            if (await client.kv.txn([is_unchanged], [change], fence=fence)).succeeded:
                break
        if old is not None and old.lease:
            await client.leases.revoke(old.lease)

    async def _search(self, op: Any, query: list[float] | None, client: Client) -> list[Any]:
        end = op.offset + op.limit
        found: list[tuple[tuple[float, str], Any, KeyValue]] = []

        def cut() -> None:
            found.sort(key=operator.itemgetter(0), reverse=True)
            del found[end:]

        root = await self._root(op.namespace_prefix, client)
        async for entry in scan(client, root + path(*op.namespace_prefix)):
            stored = json.loads(entry.value)
            fields = _fields_of(root, entry, stored)
            # The last name in a key is that of the item, not of a namespace.
            is_inside = len(fields["namespace"]) >= len(op.namespace_prefix)
            if is_inside and _matches(stored["value"], op.filter or {}):
                scores = [_dot(query, vector) for vector in stored["vectors"]] if query else []
                item = SearchItem(**fields, score=max(scores, default=None))
                found.append(((max(scores, default=-math.inf), stored["updated_at"]), item, entry))
            if len(found) > 2 * end:
                cut()
        cut()
        for _, _, entry in found[op.offset :] if op.refresh_ttl else ():
            await _refresh(client, entry)
        return [item for _, item, _ in found[op.offset :]]

    async def _namespaces(self, op: Any, client: Client) -> list[tuple[str, ...]]:
        conditions = op.match_conditions or ()
        start = next((one.path for one in conditions if one.match_type == "prefix"), ())
        fixed = start[: start.index("*")] if "*" in start else start
        root, found = await self._root(fixed, client), set()
        async for entry in scan(client, root + path(*fixed), keys_only=True):
            namespace = tuple(names_in(entry.key, root)[:-1])
            if all(_meets(namespace, condition) for condition in conditions):
                found.add(namespace[: op.max_depth])
        return sorted(found)[op.offset : op.offset + op.limit]


def _fields_of(root: str, entry: KeyValue, stored: Mapping[str, Any]) -> dict[str, Any]:
    *namespace, key = names_in(entry.key, root)
    times = {name: datetime.fromisoformat(stored[name]) for name in ("created_at", "updated_at")}
    return {"namespace": tuple(namespace), "key": key, "value": stored["value"], **times}


async def _refresh(client: Client, entry: KeyValue) -> None:
    if entry.lease:
        try:
            await client.leases.keep_alive(entry.lease)
        except NotFoundError:
            return  # the item has just expired or been replaced


def _unit(vector: Iterable[float]) -> list[float]:
    numbers = [float(number) for number in vector]
    length = math.hypot(*numbers) or 1.0
    return [round(number / length, 7) for number in numbers]


def _dot(query: Sequence[float], vector: Sequence[float]) -> float:
    if len(query) != len(vector):
        raise ValueError(
            f"the query has {len(query)} dimensions, but an item has {len(vector)}:"
            " put the items again after changing the embedding model"
        )
    return sum(map(operator.mul, query, vector, strict=False))


def _meets(namespace: tuple[str, ...], condition: Any) -> bool:
    count = len(condition.path)
    if len(namespace) < count:
        return False
    start = 0 if condition.match_type == "prefix" else len(namespace) - count
    return all(
        wanted in ("*", name)
        for wanted, name in zip(condition.path, namespace[start:], strict=False)
    )


def _matches(value: Any, wanted: Any) -> bool:
    if isinstance(wanted, list | tuple):
        is_alike = isinstance(value, list) and len(value) == len(wanted)
        return is_alike and all(map(_matches, value, wanted, strict=False))
    if not isinstance(wanted, dict):
        return value == wanted
    if any(name.startswith("$") for name in wanted):
        return all(_compares(value, name, operand) for name, operand in wanted.items())
    return isinstance(value, dict) and all(
        _matches(value.get(name), one) for name, one in wanted.items()
    )


def _compares(value: Any, name: str, operand: Any) -> bool:
    if name in ("$eq", "$ne"):
        return (value == operand) == (name == "$eq")
    if name not in _ORDERINGS:
        raise ValueError(f"unknown filter operator {name!r}: use $eq, $ne, {', '.join(_ORDERINGS)}")
    try:
        return _ORDERINGS[name](value, operand)
    except TypeError:  # the item lacks the field, or has another type there
        return False
