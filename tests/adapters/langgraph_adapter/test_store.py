"""The store, compared with LangGraph's own in-memory store."""

from __future__ import annotations

import asyncio
from typing import Any

import pytest

from tests.support.extras import needs_extra

needs_extra("langgraph")

from langgraph.store.memory import InMemoryStore

from coord.integrations.langgraph import CoordStore
from coord.testing import LocalCluster

pytestmark = pytest.mark.slow

ITEMS = [
    (("users",), "ada", {"text": "bbb", "age": 9, "tags": []}),
    (("users", "ada"), "a/b", {"text": "aab", "age": 36, "tags": ["x"], "home": {"city": "Rome"}}),
    (("users", "ada", "notes"), "", {"text": "abb", "age": 40, "tags": ["x", "y"]}),
    (("users", "adam"), "ü", {"text": "aaa", "age": 7, "tags": []}),
    (("teams/users", "notes"), "k", {"text": "ab", "age": 1, "tags": []}),
]
INDEX = {
    "dims": 2,
    "fields": ["text"],
    "embed": lambda texts: [[text.count("a"), text.count("b")] for text in texts],
}


async def answers(store: Any) -> list[Any]:
    for item in ITEMS:
        await store.aput(*item)
    found: list[Any] = []
    filters = [
        None,
        {"age": {"$gt": 8, "$lte": 36}},
        {"tags": ["x"]},
        {"home": {"city": "Rome"}},
        {"age": {"$ne": 7}},
    ]
    for prefix in (), ("users",), ("users", "ada"):
        for wanted in filters:
            items = await store.asearch(prefix, filter=wanted)
            found.append({(one.namespace, one.key): one.value for one in items})
    items = await store.asearch(("users",), query="a", limit=2, offset=1)
    found.append([(one.key, round(one.score, 4)) for one in items])
    for options in (
        {},
        {"prefix": ("*", "ada")},
        {"suffix": ("notes",)},
        {"max_depth": 1},
        {"prefix": ("users", "ada")},
        {"limit": 2, "offset": 1},
    ):
        found += [await store.alist_namespaces(**options)]
    await store.adelete(("users",), "ada")
    return [*found, await store.aget(("users",), "ada"), (await store.aget(*ITEMS[1][:2])).value]


async def test_it_answers_like_the_reference_store(cluster: LocalCluster) -> None:
    ours = await answers(CoordStore(cluster.client, index=INDEX))
    assert ours == await answers(InMemoryStore(index=INDEX))


async def test_an_update_keeps_the_creation_time(cluster: LocalCluster) -> None:
    store = CoordStore(cluster.client, index=INDEX)
    await store.aput(("a",), "key", {"text": "a"})
    first = await store.aget(("a",), "key")
    await asyncio.to_thread(store.put, ("a",), "key", {"text": "b"})
    (second,) = await asyncio.to_thread(store.search, ("a",), query="b")
    assert (second.value, second.score, second.created_at) == ({"text": "b"}, 1, first.created_at)
    with pytest.raises(TypeError, match="item 'key' is not JSON"):
        await store.aput(("a",), "key", {"value": object()})
    with pytest.raises(ValueError, match="unknown filter operator"):
        await store.asearch(("a",), filter={"text": {"$like": "b"}})


async def test_an_item_expires_unless_it_is_read(cluster: LocalCluster) -> None:
    store = CoordStore(cluster.client, ttl={"default_ttl": 1})
    for key in "read", "unread", "kept":
        await store.aput(("a",), key, {})
    await store.aput(("a",), "kept", {}, ttl=None)
    await cluster.advance(40)
    await store.aget(("a",), "read")
    await cluster.advance(40)
    assert {one.key for one in await store.asearch(("a",))} == {"read", "kept"}
    assert len(await cluster.client.leases.list()) == 1
