"""Moves keys into a namespace, by putting `NAMESPACE/` before their names. The blobs of threads and
sessions are renamed too, because adapters find them by their prefix. A blob belongs to the
namespace of its writer, so those of the default namespace also change their namespace.

Blobs are copied first and deleted last, and each key moves in a transaction. An interrupted move
therefore loses nothing, and repeating it finishes it."""

from __future__ import annotations

import hashlib
import json
import re
from collections.abc import AsyncIterator, Callable, Collection, Mapping, Sequence
from contextlib import aclosing
from dataclasses import replace
from typing import Any, Final

import msgpack

from coord.client.keys.confinement import namespace_prefix, unconfined
from coord.common.advice import cited
from coord.common.threads import LANGGRAPH, SESSION, thread_of
from coord.security.credentials import Credentials, Origin
lazy from coord.client import (
    Client,
    Compare,
    Delete,
    FailedPreconditionError,
    KeyValue,
    Put,
    prefix_end,
)

_PAGE_KEYS: Final = 100
_BATCH_BYTES: Final = 1024 * 1024
_A2A_TASK: Final = re.compile(rb"(.*/)task/([^/]*/[^/]*/)").fullmatch
_OF_THREAD: Final = re.compile(r"/(blob/[0-9a-f]{32}|[0-9a-f]{16})/[0-9a-f]{32}").search
_SWEPT: Final = f"{LANGGRAPH}/swept".encode()  # each prefix of a saver has its own


class DefaultNamespaceOrigin(Origin):
    """Credentials for the default namespace, even if their file or COORD_NAMESPACE names one."""

    def read(self) -> Credentials:
        return replace(super().read(), namespace="")


async def move_into_namespace(
    client: Client, default: Client, prefixes: Sequence[str]
) -> tuple[int, int]:
    """Move everything with these prefixes, and return the numbers of keys and blobs. `default` is
    a client of the default namespace. Raises FailedPreconditionError instead of overwriting
    anything, or separating a key from its blob."""
    home = namespace_prefix(client._core)
    for prefix in prefixes:
        if home.startswith(prefix) or prefix.startswith(home):
            raise ValueError(f"the prefix {prefix!r} overlaps with the namespace's own, {home!r}")
    with unconfined():
        blobs = {
            one.name: source
            for source in (default, client)
            for prefix in prefixes
            for one in await source.blobs.list(prefix)
            if _OF_THREAD(one.name)
        }
        await _check(client, home, prefixes, blobs)
        for name, source in blobs.items():
            await client.blobs.put(home + name, source.blobs.stream(name))
        moved = 0
        async for batch in _a2a_tasks(client, prefixes):
            moved += await _move(client, home, batch, blobs)
        for are_heads in False, True:  # a LangGraph thread appears with its head, so that is last
            for prefix in prefixes:
                async for batch in _batches(client, prefix):
                    due = [one for one in batch if (b"/head/" in one.key) == are_heads]
                    moved += await _move(client, home, due, blobs)
        for name, source in blobs.items():
            await source.blobs.delete(name)
    return moved, len(blobs)


async def _check(
    client: Client, home: str, prefixes: Sequence[str], blobs: Mapping[str, Client]
) -> None:
    """Raise if a new name is taken, or if a key refers to a blob that would stay behind."""

    def required(name: str) -> str:
        if name not in blobs and _OF_THREAD(name):
            raise FailedPreconditionError(
                f"nothing was moved, because a key refers to the blob {name!r}, which the "
                f"selection does not contain in namespace {home[:-1]!r} or in the default one. "
                "Its thread may belong to another tenant: select only your own, with "
                f"{cited('coord kv move', ('--thread', 'ADAPTER:ID'))}",
                "MOVE_CONFLICT",
            )
        return name

    for prefix in prefixes:
        async for batch in _batches(client, prefix):
            for one in batch:
                _with_blob_names(one, required)
            targets = [home.encode() + one.key for one in batch]
            if not (await client.kv.txn([Compare.missing(one) for one in targets])).succeeded:
                taken = [one for one in targets if await client.kv.get(one)]
                raise _taken("key", (taken or targets)[0].decode(errors="backslashreplace"))
        for blob in await client.blobs.list(home + prefix):
            name = blob.name.removeprefix(home)
            source = blobs.get(name)
            if source and await _digest(source, name) != await _digest(client, blob.name):
                raise _taken("blob", blob.name)


def _taken(kind: str, name: str) -> FailedPreconditionError:
    delete = cited("coord kv del", name) if kind == "key" else cited("coord blob delete", name)
    message = (
        f"nothing was moved, because the {kind} {name!r} exists. To replace it, delete it with "
        f"{delete} and repeat the move. To keep it, leave its counterpart out of the selection"
    )
    return FailedPreconditionError(message, "MOVE_CONFLICT")


async def _digest(client: Client, blob: str) -> bytes:
    digest = hashlib.sha256()
    async with aclosing(client.blobs.stream(blob)) as chunks:
        async for chunk in chunks:
            digest.update(chunk)
    return digest.digest()


async def _batches(client: Client, prefix: str) -> AsyncIterator[list[KeyValue]]:
    """Yield the entries with a prefix, in groups that fit in one transaction."""
    first, end = prefix.encode(), prefix_end(prefix)
    while page := (await client.kv.range(first, end, limit=_PAGE_KEYS)).kvs:
        first, batch, size = page[-1].key + b"\0", list[KeyValue](), 0
        for one in page:
            if batch and size + len(one.value) > _BATCH_BYTES:
                yield batch
                batch, size = [], 0
            if one.key != _SWEPT:
                batch.append(one)
                size += len(one.value)
        if batch:
            yield batch


async def _a2a_tasks(client: Client, prefixes: Sequence[str]) -> AsyncIterator[list[KeyValue]]:
    """Yield the keys of each A2A task. They must move together, because the task's version is the
    revision of all of them."""
    starts = tuple(one.encode() for one in prefixes)
    for prefix in prefixes:
        async for batch in _batches(client, prefix):
            for task in batch:
                if found := _A2A_TASK(task.key):
                    data = await client.kv.get_prefix(found[1] + b"data/" + found[2])
                    event = await client.kv.get_prefix(found[1] + b"event/" + found[2])
                    yield [one for one in (task, *data, *event) if one.key.startswith(starts)]


async def _move(client: Client, home: str, batch: list[KeyValue], blobs: Collection[str]) -> int:
    conditions: list[Compare] = []
    changes: list[Put | Delete] = []
    for one in batch:
        target = home.encode() + one.key
        conditions += Compare.mod_revision(one.key, "=", one.mod_revision), Compare.missing(target)
        value = _with_blob_names(one, lambda name: home + name if name in blobs else name)
        changes += Put(target, value, one.lease), Delete(one.key)
    if batch and not (await client.kv.txn(conditions, changes)).succeeded:
        raise FailedPreconditionError(
            "keys changed during the move: stop the programs that write them, then finish the move "
            "by repeating the same `coord kv move` command",
            "MOVE_CONFLICT",
        )
    return len(batch)


def _with_blob_names(entry: KeyValue, rename: Callable[[str], str]) -> bytes:
    """Return the value of a key, with `rename` applied to each string that may name a blob. Only
    the values of threads and sessions have any."""

    def renamed(part: Any) -> Any:
        if isinstance(part, list):
            return [renamed(one) for one in part]
        if isinstance(part, dict):
            return {name: renamed(one) for name, one in part.items()}
        return rename(part) if isinstance(part, str) else part

    thread = thread_of(entry.key, entry.value)
    adapter = thread.adapter if thread else SESSION if b"/done/" in entry.key else ""
    try:
        if adapter == SESSION and entry.value.startswith(b'"'):
            name = json.loads(entry.value)
            if (new := rename(name)) != name:
                return json.dumps(new).encode()
        elif adapter == LANGGRAPH and b"/blob/" in entry.value:
            return bytes(msgpack.packb(renamed(msgpack.unpackb(entry.value))))
    except ValueError:  # an application's own key that only looks like one of those
        pass
    return entry.value
