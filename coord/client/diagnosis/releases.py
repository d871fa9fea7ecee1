"""Where releases are stored, and what operators need to know about a run that is pinned to one."""

from __future__ import annotations

import json
from collections.abc import Iterable
from contextlib import aclosing, suppress
from dataclasses import replace
from typing import TYPE_CHECKING, Any, Final

from coord.client import CoordError, Task, TaskExplanation
from coord.client.deployment_types import PINS_LABEL

if TYPE_CHECKING:
    from coord.client.client import Client

PREFIX: Final = "coord/releases/"
_MAX_HEAD_BYTES: Final = 4 << 20


def prefixes(client: Client) -> list[str]:
    """Return the prefixes of releases' blobs. A role in a namespace covers only the first one."""
    namespace = client._discovery.access.credentials.namespace
    return [f"{namespace}/{PREFIX}", PREFIX] if namespace else [PREFIX]


def pinned_notice(tasks: Iterable[Task], scope: str = "") -> str:
    """Return the note for a retry of these tasks, or "". `scope` has the options of their move."""
    names = sorted({one.release for one in tasks if PINS_LABEL in one.spec.requires})
    moves = " and ".join(f"`coord deployment move {one} NEW{scope}`" for one in names)
    return moves and f"A pinned run is retried on its release. A fix in the code needs {moves}."


async def pinned_retry_notice(client: Client, task_id: str) -> str:
    """Return that note for one task, unless it has been moved."""
    with suppress(CoordError):
        if "PINNED" in (await client.tasks.explain(task_id)).reasons:
            task = await client.tasks.get(task_id, omit_payload=True, omit_large=True)
            return pinned_notice([task], f" --task {task_id}")
    return ""


async def with_libraries(client: Client, task_id: str, why: TaskExplanation) -> TaskExplanation:
    """Add how today's libraries differ from those of a pinned run, if the caller may read that."""
    changes = set[str]()
    with suppress(CoordError, ValueError, LookupError, TypeError):
        if "PINNED" in why.reasons:
            task = await client.tasks.get(task_id, omit_payload=True, omit_large=True)
            old = await _manifest(client, task.release)
            for one in await client.deployments.releases():
                if one.workers and set((new := await _manifest(client, one.name))["types"]) & set(
                    old["types"]
                ):
                    was, now = ({"Python": at["python"], **at["packages"]} for at in (old, new))
                    changes |= {
                        f"{at} {was[at]} is now {now[at]}"
                        for at in was
                        if now.get(at, was[at]) != was[at]
                    }
    said = f" Since its release, libraries have changed: {', '.join(sorted(changes))}."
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
