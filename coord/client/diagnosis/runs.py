"""Tasks and workflows as the links of a diagnosis."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from coord.client.transport.errors import (
    NotFoundError,
    PermissionDeniedError,
)
from coord.client.types import Task
from coord.client.workflow_types import Workflow

if TYPE_CHECKING:
    from coord.client.client import Client

AnyRun = Task | Workflow


async def read_run(client: Client, kind: str, run_id: str) -> AnyRun | None:
    """Return a "task" or "workflow", or None if it was purged or the caller may not read it."""
    try:
        if kind == "task":
            return await client.tasks.get(run_id, omit_payload=True, omit_large=True)
        return await client.workflows.get(run_id, omit_large=True)
    except NotFoundError, PermissionDeniedError:
        return None


def kind_of(run: AnyRun) -> str:
    return "task" if isinstance(run, Task) else "workflow"


def id_of(run: AnyRun) -> str:
    return run.task_id if isinstance(run, Task) else run.workflow_id


def name_of(run: AnyRun) -> str:
    """Return the type of a task, or the name of a workflow's definition."""
    return run.type if isinstance(run, Task) else run.name


def described(run: AnyRun) -> str:
    """Return a run in words: "task t7 (summarize)"."""
    name = name_of(run)
    return f"{kind_of(run)} {id_of(run)}" + (f" ({name})" if name else "")


def run_json(run: AnyRun) -> dict[str, Any]:
    return {"kind": kind_of(run), "id": id_of(run), "type": name_of(run), "state": str(run.state)}
