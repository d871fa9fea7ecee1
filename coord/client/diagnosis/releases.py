"""Where releases are stored, and what operators need to know about a run that is pinned to one."""

from __future__ import annotations

import json
from contextlib import aclosing, suppress
from dataclasses import replace
from typing import TYPE_CHECKING, Any, Final

from coord.client import CoordError, PermissionDeniedError, Task, TaskExplanation
from coord.client.deployment_types import PINS_LABEL
from coord.common.advice import cited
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


async def task_retry_notice(client: Client, task_id: str) -> str:
    """Return the note that a plain retry runs the task's old code, or "". Ask before the retry."""
    with suppress(CoordError):
        task = await client.tasks.get(task_id, omit_payload=True, omit_large=True)
        if await keeps_old_code(client, task):
            latest = cited("coord task retry", task_id, ("--latest", True))
            return (
                f"Task {task_id} runs its old code again, because it is pinned to release"
                f" {task.release}. If it fails again, {latest} gives it the current code."
            )
    return ""


async def workflow_retry_notice(client: Client, workflow_id: str) -> str:
    """Return the same for a workflow."""
    with suppress(CoordError):
        if move := (await client.workflows.explain(workflow_id)).lead.move:
            return (
                "The workflow is pinned to its release, so a deploy does not change its code. If it"
                " fails again, `coord task retry ID --latest` on the dead node's task gives it the"
                f" current code, as does {move}."
            )
    return ""


async def keeps_old_code(client: Client, task: Task) -> bool:
    """Return whether a failed task is pinned, unless its run is known to be on the only release
    that has workers. Raises CoordError."""
    if not (is_pinned(task) and (await client.tasks.explain(task.task_id)).lead.move):
        return False
    try:
        releases = await client.deployments.releases()
    except PermissionDeniedError:
        return True
    # A failed child may be on any release that has runs.
    others = [one for one in releases if one.workers or task.relatives.child_count]
    return [(one.name, bool(one.workers)) for one in others] != [(task.release, True)]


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
