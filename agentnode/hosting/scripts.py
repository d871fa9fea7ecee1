"""Keeps a script from taking the run of another script that has used the same ID.

Workflow IDs are shared by all queues, and two scripts may both have a `main`. So a key names the
file that runs each task function, and each graph of a workflow. If a second file runs the same one
while the first still exists, each run of the second file gets a key of its own."""

from __future__ import annotations

import hashlib
import os
from collections.abc import Callable, Sequence
from contextlib import suppress
from typing import Any, Final

from agentnode.hosting.namesakes import are_namesakes, definition_of
from agentnode.hosting.unnamed import folder_of
from agentnode.hosting.watching import Ref
from coord.client import Client, CoordError, NotFoundError, PermissionDeniedError
from coord.pb.workflow_pb2 import WorkflowDefinition

_PREFIX: Final = "agentnode/scripts/"

TaskName = tuple[str, str]
"""A queue and a task type."""


class Script:
    """The function that `Agent.run` was called with. `name` says what its runs are stored as."""

    def __init__(self, function: Callable[..., Any], name: Sequence[str]) -> None:
        relative = definition_of(function)
        self._own, self._name = relative and os.path.abspath(relative), name
        self._is_second = False

    async def register(self, client: Client, graph: str) -> None:
        """Record this file before it starts a run. `graph` is a workflow's digest, or ""."""
        key = self._key(client, graph)
        with suppress(CoordError):  # the user may not write keys, or the store is full
            while self._own:
                entry = await client.kv.get(key)
                first = os.fsdecode(entry.value) if entry else ""
                self._is_second = self._is_other(first)
                if self._is_second or first == self._own:
                    return
                revision = entry.mod_revision if entry else 0
                if await client.kv.compare_and_set(key, revision, os.fsencode(self._own)):
                    return

    async def started(self, client: Client, run: Ref, graph: str) -> None:
        """Record that this file has started a run."""
        if self._is_second:
            with suppress(CoordError):
                key = f"{self._key(client, graph)}/{await _start_of(client, run)}"
                await client.kv.put(key, os.fsencode(self._own))

    async def other_starter(self, client: Client, run: Ref, graph: str) -> str:
        """Return the function in another script that has started a run, or ""."""
        starter = await self._starter(client, run, graph)
        return starter if self._is_other(starter) else ""

    async def other_author(self, client: Client, run: Ref, graph: str, known: set[TaskName]) -> str:
        """Return what shows that a workflow with a different graph is not an earlier form of this
        one, or "". `known` are the tasks that this script has, under any name."""
        starter = await self._starter(client, run, graph)
        if self._is_other(starter):
            return starter
        if starter and starter == self._own:
            return ""
        try:
            stored = (await client.workflows.get_definition(graph)).definition
        except NotFoundError, PermissionDeniedError:
            return ""
        used = tasks_in(stored or WorkflowDefinition())
        if used and are_namesakes(starter, self._own) and used.isdisjoint(known):
            return starter
        # Its file is elsewhere, or has moved. A script that has moved keeps the names of its tasks.
        if used and {name for _, name in used}.isdisjoint(name for _, name in known):
            return starter or f"one with the task {min(used)[1]!r}"
        return ""

    async def _starter(self, client: Client, run: Ref, graph: str) -> str:
        key = self._key(client, graph)
        with suppress(PermissionDeniedError):
            if entry := await client.kv.get(key):
                revision = await _start_of(client, run)
                if revision >= entry.create_revision:
                    return os.fsdecode((await client.kv.get(f"{key}/{revision}") or entry).value)
        return ""

    def _is_other(self, definition: str) -> bool:
        """A file of the same name may be this script in the directory of an earlier release."""
        names = [os.path.basename(one.rpartition(":")[0]) for one in (definition, self._own)]
        return names[0] != names[1] and are_namesakes(definition, self._own)

    def _key(self, client: Client, graph: str) -> str:
        digest = hashlib.sha256(ascii((*self._name, graph)).encode()).hexdigest()[:24]
        return folder_of(client, _PREFIX) + digest


def tasks_in(definition: WorkflowDefinition) -> set[TaskName]:
    """Return the tasks of a workflow's own nodes."""
    specs = [node.task.task for node in definition.nodes if node.HasField("task")]
    return {(spec.queue, spec.type) for spec in specs}


async def _start_of(client: Client, run: Ref) -> int:
    if run.kind == "task":
        return (await client.tasks.get(run.id, omit_payload=True, omit_large=True)).create_revision
    found = await client.workflows.get(run.id, without_nodes=True, omit_large=True)
    return found.create_revision
