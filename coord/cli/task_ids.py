"""Finds a command's tasks by their idempotency keys, such as the `id` of `agent.run`.

The queue is not known, so this searches a bounded number of tasks."""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from contextlib import suppress
from typing import Any, Final

from coord.cli.exits import CommandError
lazy from coord.client import Client, PermissionDeniedError, Task

_TASK_ID: Final = re.compile(r"t[0-9]+")
_PAGE_TASKS: Final = 1_000
_MAX_PAGES: Final = 20
_MAX_SHOWN: Final = 5


async def with_task_ids(
    arguments: Mapping[str, Any], connect: Callable[[], Client]
) -> Mapping[str, Any]:
    """Replace the keys in `task_id` or `task_ids`. The command itself reports unknown ones."""
    single, several = arguments.get("task_id"), arguments.get("task_ids") or ()
    if keys := {one for one in (single, *several) if one and not _TASK_ID.fullmatch(one)}:
        "".join(keys).encode()  # reject invalid text before searching for it
        with suppress(PermissionDeniedError):
            async with connect() as client:
                ids = await _search(client, keys)
            if single:
                return {**arguments, "task_id": ids.get(single, single)}
            return {**arguments, "task_ids": [ids.get(one, one) for one in several]}
    return arguments


async def _search(client: Client, keys: set[str]) -> dict[str, str]:
    found: dict[str, list[Task]] = {key: [] for key in sorted(keys)}
    before = ""
    for _ in range(_MAX_PAGES):
        page = await client.tasks.search(limit=_PAGE_TASKS, before=before)
        for task in page.tasks:
            if task.spec.idempotency_key in found:
                found[task.spec.idempotency_key].append(task)
        if not (before := page.next_before):
            break
    for key, tasks in found.items():
        if before or len(tasks) > 1:
            why = "there are too many tasks to search for" if before else "several tasks have"
            shown = [f"{one.task_id} in queue {one.spec.queue!r}" for one in tasks[:_MAX_SHOWN]]
            hint = f"found {', '.join(shown)}" if shown else "see `coord task list`"
            raise CommandError(f"{why} the key {key!r}: pass a task ID ({hint})")
    return {key: tasks[0].task_id for key, tasks in found.items() if tasks}
