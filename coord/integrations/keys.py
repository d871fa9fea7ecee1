"""How adapters name and scan their keys."""

from __future__ import annotations

import re
from collections.abc import AsyncIterator
from typing import Final
from urllib.parse import quote, unquote

from coord.client import Client, KeyValue, prefix_end
from coord.common.threads import A2A, LANGGRAPH, SESSION, Thread

_PAGE_KEYS: Final = 500
_PLAIN: Final = re.compile(r"[\w.~:@/-]*", re.ASCII).fullmatch  # nothing to quote but slashes


def check_prefix(prefix: str) -> str:
    """Return the prefix of an adapter's keys, ending in a slash."""
    if not isinstance(prefix, str) or not prefix.strip("/") or len(prefix.encode()) > 128:
        raise ValueError(f"prefix must be a string of 1 to 128 bytes, not {prefix!r}")
    return prefix if prefix.endswith("/") else prefix + "/"


def path(*names: str) -> str:
    """Join names, each followed by a slash. No path is a prefix of one with different names."""
    joined = "/".join([*names, ""])
    if _PLAIN(joined) and joined.count("/") == len(names):
        return joined
    return "".join(quote(name, safe=":@", errors="surrogatepass") + "/" for name in names)


def thread_prefixes(thread: str, home: str = "") -> list[str]:
    """Return the prefixes of the keys and blobs of `ADAPTER:ID` or `ADAPTER@PREFIX:ID`. `home` goes
    before the default prefix. This needs no framework. Raises ValueError."""
    where, _, name = thread.partition(":")
    adapter, _, prefix = where.partition("@")
    if not name or adapter not in (LANGGRAPH, SESSION, A2A):
        raise ValueError(
            f"a thread must be langgraph:THREAD, openai-agents:SESSION or a2a:OWNER, not {thread!r}"
        )
    quoted = quote(name, safe="") if adapter == SESSION else path(name)[:-1]
    root = check_prefix(prefix) if prefix else f"{home}{adapter}/"
    return Thread(adapter, root, quoted).prefixes()


def names_in(key: bytes, prefix: str) -> list[str]:
    """Return the names of the path that follows `prefix` in a key."""
    parts = key.decode().removeprefix(prefix).split("/")[:-1]
    return [unquote(part, errors="surrogatepass") for part in parts]


async def scan(client: Client, prefix: str, *, keys_only: bool = False) -> AsyncIterator[KeyValue]:
    """Yield the entries with a prefix in key order, holding one page in memory at a time."""
    first, end = prefix.encode(), prefix_end(prefix)
    while True:
        page = await client.kv.range(first, end, limit=_PAGE_KEYS, keys_only=keys_only)
        for entry in page.kvs:
            yield entry
        if not page.more:
            return
        first = page.kvs[-1].key + b"\0"
