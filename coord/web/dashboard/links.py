"""The links of an explain chain, and their buttons."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Final, NamedTuple

from coord.client import Task, Workflow
from coord.client.diagnosis.failures import is_node
from coord.web.dashboard import subjects

LATEST_LABEL: Final = "Retry with latest release"


class Input(NamedTuple):
    """A field in the dialog of a remedy: the arguments of the macro `field`."""

    name: str
    label: str
    value: object = ""
    type: str = "text"
    hint: str = ""
    required: bool = False


@dataclass(frozen=True, slots=True)
class Remedy:
    """A button. It runs `action` with `fields` and `inputs`, or it opens `href`."""

    label: str
    action: str = ""
    fields: Mapping[str, object] = field(default_factory=dict)
    inputs: Sequence[Input] = ()
    confirm: str = ""
    href: str = ""


@dataclass(frozen=True, slots=True)
class Link:
    """One thing in a chain. It waits for the next one, unless it is a `root`. The last link is
    always a root. `command` is a remedy that only a terminal can apply."""

    subject: str
    text: str
    href: str = ""
    remedies: Sequence[Remedy] = ()
    command: str = ""
    tone: str = "wait"
    root: bool = False


def retry_remedy(task: Task) -> Remedy:
    """Return the button that runs a task again. A node's task is retried through its workflow."""
    seen = subjects.task(task).seen
    if is_node(task):
        fields = {"id": task.workflow_id, "node": task.node, "task": task.task_id, "seen": seen}
        return Remedy("Retry node", "workflow/retry", fields)
    return Remedy("Retry", "task/retry", {"id": task.task_id, "seen": seen})


def redrive_remedy(workflow: Workflow) -> Remedy:
    """Return the button that resumes a failed workflow."""
    fields = {"id": workflow.workflow_id, "seen": subjects.workflow(workflow).seen}
    return Remedy("Retry workflow", "workflow/redrive", fields)


def retry_latest_remedy(task: Task) -> Remedy:
    """Return the button for `coord task retry --latest`."""
    effect = (
        f"Task {task.task_id} and its failed descendants move to the current release, and are"
        " retried. They are parked if they do not fit its code."
    )
    fields = {"id": task.task_id, "latest": 1, "seen": subjects.task(task).seen}
    return Remedy(LATEST_LABEL, "task/retry", fields, confirm=effect)


def sentence(text: str) -> str:
    """Return a clause of the cluster as a sentence."""
    return f"{text[:1].upper()}{text[1:].removesuffix('.')}."
