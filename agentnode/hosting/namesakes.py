"""Keeps scripts that share an embedded store from running each other's tasks.

A task is identified by its queue and name, and two scripts in one directory may both have a `main`.
The store therefore records which file last served each name. Another file can take a name over only
while the first has no process and no unfinished work, and does not get the first one's results."""

from __future__ import annotations

import hashlib
import inspect
import json
import linecache
import os
import re
from collections.abc import Callable, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any, Final, NamedTuple

from agentnode.errors import WorkerRefusedError
from agentnode.handler.registry import Registry
from agentnode.hosting.quiet import notify
from agentnode.hosting.watching import Ref
from agentnode.interpreter.functions import globals_of
from coord.client import Client, CoordError, TaskState, WorkflowState
from coord.client.keys.confinement import unconfined
from coord.embedded.directory import directory_of

_KEY: Final = "agentnode/files"
_LABEL: Final = "application"
_REMEDY: Final = 'Rename one of them, or give each file its own queue with Agent(queue="...")'
_UNFINISHED: Final = (TaskState.SCHEDULED, TaskState.READY, TaskState.CLAIMED, TaskState.SUSPENDED)
_MAX_EXAMINED: Final = 10_000
_MAX_TAKEOVERS: Final = 200


class _Name(NamedTuple):
    version: str  # versions of one application may be in different files
    queue: str  # empty for a workflow
    name: str


class _Owner(NamedTuple):
    application: str
    definition: str


class _Takeover(NamedTuple):
    revision: int
    task: _Name
    definition: str  # of that task, until then
    names: list[str]  # of the tasks and workflows that both files have


class _Record(NamedTuple):
    owners: dict[_Name, _Owner]
    takeovers: list[_Takeover]
    mod_revision: int


async def _read(client: Client) -> _Record:
    with unconfined():
        entry = await client.kv.get(_KEY)
    owners, takeovers = json.loads(entry.value) if entry else ([], [])
    return _Record(
        {_Name(*name): _Owner(*owner) for name, owner in owners},
        [_Takeover(revision, _Name(*task), *rest) for revision, task, *rest in takeovers],
        entry.mod_revision if entry else 0,
    )


async def belongs_to_namesake(client: Client, run: Ref, name: str, queues: tuple[str, ...]) -> bool:
    """Return whether another file served this name when the run started. Only tasks have queues."""
    if directory_of(client.endpoints[0]) is None:
        return False
    owners, takeovers, _ = await _read(client)
    if takeovers := [one for one in takeovers if "/".join((*queues, name)) in one.names]:
        runs = client.tasks if run.kind == "task" else client.workflows
        started = (await runs.get(run.id, omit_large=True)).create_revision
        for one in takeovers:
            if one.revision >= started and one.task in owners:
                return are_namesakes(one.definition, owners[one.task].definition)
    return False


def definition_of(function: Callable[..., Any]) -> str:
    """Return "FILE:FUNCTION", or "" for a notebook cell or an installed package. The path is
    relative, so it is the same in each release directory of an application."""
    with suppress(OSError, TypeError, ValueError, AttributeError):
        function = inspect.unwrap(function)
        path = os.path.realpath(inspect.getfile(function))
        if "__file__" in globals_of(function) and "site-packages" not in Path(path).parts:
            return f"{os.path.relpath(path)}:{function.__name__}"
    return ""


def are_namesakes(earlier: str, own: str) -> bool:
    """Return whether two definitions are in different files, and the earlier one still exists.
    Otherwise, the function has only moved."""
    (path, _, name), own_path = earlier.rpartition(":"), own.rpartition(":")[0]
    with suppress(OSError):
        if path != own_path and not os.path.samefile(path, own_path):
            pattern = rf"\s*(async +)?def +{re.escape(name)}\b"
            linecache.checkcache(path)
            return any(re.match(pattern, line) for line in linecache.getlines(path))
    return False


class Names:
    """The names that one agent serves. The client that claims them needs the session `labels`."""

    def __init__(self, registry: Registry) -> None:
        version = registry.version
        found = {
            _Name(version, one.queue, one.name): definition_of(one.function) for one in registry
        }
        found |= {_Name(version, "", name): "" for name in registry._workflows}
        files = sorted({one.rpartition(":")[0] for one in found.values() if one})
        application = hashlib.sha256(ascii(files).encode()).hexdigest()[:16]
        self._own = {name: _Owner(application, one) for name, one in found.items() if files}
        self.labels = {_LABEL: application}

    async def claim(self, client: Client) -> None:
        """Record the names. Raises WorkerRefusedError if another file still needs one."""
        with suppress(CoordError), unconfined():  # a full store needs its worker all the more
            await client.open_session()
            while not await self._try_claim(client):
                pass

    async def _try_claim(self, client: Client) -> bool:
        owners, takeovers, mod_revision = await _read(client)
        if self._own.items() <= owners.items():
            return True
        clashes: dict[str, list[_Name]] = {}
        for name, own in self._own.items():
            other = owners.get(name, own)
            if are_namesakes(other.definition, own.definition):
                clashes.setdefault(other.application, []).append(name)
            elif not name.queue and other.application in clashes:  # workflows come last
                clashes[other.application].append(name)
        for application, names in clashes.items():
            task, earlier = names[0], owners[names[0]].definition
            clash = (
                f"{earlier} and {self._own[task].definition} both define task {task.name!r} in "
                f"queue {task.queue!r}"
            )
            if activity := await _activity(client, application, owners):
                raise WorkerRefusedError(f"{clash}, and the first {activity}. {_REMEDY}")
            notify(f"{clash}, so they share run IDs and schedules. {_REMEDY}")
            revision = (await client.kv.range(_KEY)).revision
            shared = [f"{one.queue}/{one.name}" if one.queue else one.name for one in names]
            takeovers.append(_Takeover(revision, task, earlier, shared))
        # Agents in one file look like one application, so only older versions are dropped.
        current = {name[1:] for name in self._own}
        kept = {
            name: one
            for name, one in owners.items()
            if one.application != self.labels[_LABEL] or name[1:] not in current
        }
        value = json.dumps([list((kept | self._own).items()), takeovers[-_MAX_TAKEOVERS:]])
        return await client.kv.compare_and_set(_KEY, mod_revision, value)


async def _activity(client: Client, application: str, owners: Mapping[_Name, _Owner]) -> str:
    """Describe why an application still needs its names. Any of its runs may submit any task."""
    for session in await client.sessions.list(limit=_MAX_EXAMINED):
        if session.labels.get(_LABEL) == application:
            return "is running"
    names = {(one.queue, one.name) for one in owners if owners[one].application == application}
    for task in await client.tasks.list("", _UNFINISHED, _MAX_EXAMINED, omit_payload=True):
        if (task.spec.queue, task.spec.type) in names:
            return f"has not finished task {task.task_id}"
    for state in (WorkflowState.RUNNING, WorkflowState.PAUSED):
        for workflow in await client.workflows.list(state=state, limit=_MAX_EXAMINED):
            if ("", workflow.name) in names:
                return f"has not finished workflow {workflow.workflow_id}"
    return ""
