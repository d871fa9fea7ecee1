"""IDs for calls of `Agent.run` that have none.

Such a call starts a new run, unless an equal call was interrupted: the new worker would continue
that run anyway, so the work would happen twice. Until its caller has the outcome, each run has a
key that names the caller's session and process."""

from __future__ import annotations

import hashlib
import uuid
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from typing import Final

from agentnode.hosting.predecessors import has_exited, own_process
from agentnode.hosting.quiet import notify
from coord.client import Client, PermissionDeniedError, TaskFailedError, WorkflowFailedError

_PREFIX: Final = "agentnode/runs/"


class OtherScriptError(Exception):
    """The run with an ID belongs to another script."""


@asynccontextmanager
async def automatic_id(
    client: Client, call: Sequence[str], foreign: set[str]
) -> AsyncIterator[tuple[str, bool]]:
    """Yield the ID of an interrupted run of this call and True, or else a new ID and False. If the
    block raises OtherScriptError, the run is left to that script, and `foreign` remembers it."""
    folder = folder_of(client, _PREFIX)
    prefix = f"{folder}{hashlib.sha256(ascii(call).encode()).hexdigest()[:24]}/"
    run_id = f"run-{uuid.uuid4().hex[:16]}"
    try:
        key, earlier = await _claim(client, prefix, run_id, foreign)
    except PermissionDeniedError:
        notify(f"pass id= to make this run resumable, or allow this user to write {folder}*")
        key, earlier = "", b""
    if not key:
        yield run_id, False
        return
    try:
        yield key.removeprefix(prefix), key != prefix + run_id
    except OtherScriptError:
        foreign.add(key)
        await client.kv.put(key, earlier)
        raise
    except TaskFailedError, WorkflowFailedError, ValueError:  # or the result has another type
        await client.kv.delete(key)
        raise
    await client.kv.delete(key)


def folder_of(client: Client, prefix: str) -> str:
    """Return a prefix of keys for the client's namespace, since namespaces share one key space."""
    namespace = client._discovery.access.credentials.namespace
    return f"{namespace}/{prefix}" if namespace else prefix


async def _claim(client: Client, prefix: str, new_id: str, foreign: set[str]) -> tuple[str, bytes]:
    """Return the key of a run, and its previous value."""
    caller = f"{await client.open_session()} {own_process()}"
    for one in await client.kv.get_prefix(prefix):
        if one.key.decode() in foreign:
            continue
        is_free = one.value != caller.encode() and await _has_left(client, one.value.decode())
        if is_free and await client.kv.compare_and_set(one.key, one.mod_revision, caller):
            return one.key.decode(), one.value
    await client.kv.put(prefix + new_id, caller)
    return prefix + new_id, b""


async def _has_left(client: Client, caller: str) -> bool:
    session, _, process = caller.partition(" ")
    if has_exited(process):
        return True
    found = await client.sessions.list(limit=1, after=int(session) - 1)
    return not found or found[0].session_id != int(session)
