"""Where releases are stored, and what operators need to know about a run that is pinned to one."""

from __future__ import annotations

import json
from collections.abc import Awaitable
from contextlib import aclosing, suppress
from dataclasses import replace
from typing import TYPE_CHECKING, Any, Final

from coord.client import CoordError, Task, TaskExplanation, WorkflowExplanation
from coord.client.deployment_types import PINS_LABEL
from coord.common.escapes import escape_line

if TYPE_CHECKING:
    from coord.client.client import Client

PREFIX: Final = "coord/releases/"
_MAX_HEAD_BYTES: Final = 4 << 20


def prefixes(client: Client) -> list[str]:
    """Return the prefixes of releases' blobs. A role in a namespace covers only the first one."""
    namespace = client._discovery.access.credentials.namespace
    return [f"{namespace}/{PREFIX}", PREFIX] if namespace else [PREFIX]


def is_pinned(task: Task) -> bool:
    """Return whether a task keeps its release through a deploy or a plain retry."""
    return PINS_LABEL in task.spec.requires


async def pinned_notice(explaining: Awaitable[TaskExplanation | WorkflowExplanation]) -> str:
    """Return the note for the retry of a run whose explanation advises a move, or ""."""
    with suppress(CoordError):
        if move := (await explaining).lead.move:
            return f"A pinned run is retried on its release. A fix in newer code needs {move}."
    return ""


async def with_libraries(client: Client, task_id: str, why: TaskExplanation) -> TaskExplanation:
    """Add how today's libraries differ from those of a pinned run, if the caller may read that."""
    if "PINNED" not in why.reasons:
        return why
    changes = set[str]()
    with suppress(CoordError, ValueError, LookupError, TypeError):
        task = await client.tasks.get(task_id, omit_payload=True, omit_large=True)
        old = await _manifest(client, task.release)
        for name in [one.name for one in await client.deployments.releases() if one.workers]:
            new = await _manifest(client, name)
            was, now = ({"Python": one["python"], **one["packages"]} for one in (old, new))
            if set(new["types"]) & set(old["types"]):
                changed = [one for one in was.keys() & now.keys() if was[one] != now[one]]
                changes.update(f"{one} {was[one]} is now {now[one]}" for one in changed)
    said = f" Since its release, libraries have changed: {escape_line(', '.join(sorted(changes)))}."
    return replace(why, summary=why.summary + said) if changes else why


async def _manifest(client: Client, release: str) -> Any:
    """Return the second line of a release's blob: see `agentnode.releases.archive`."""
    head = b""
    async with aclosing(client.blobs.stream(prefixes(client)[0] + release)) as chunks:
        async for chunk in chunks:
            head += chunk
            if head.count(b"\n") > 1 or len(head) > _MAX_HEAD_BYTES:
                break
    return json.loads(head.split(b"\n", 2)[1])
