"""Reads of blobs. A blob is found through its owner, never by its digest alone."""

from __future__ import annotations

from itertools import islice
from typing import Any

from coord.common.pointers import parse
from coord.common.records import NamedTuple
from coord.core.attachments.state import blob_tables
from coord.core.base.paging import STEP_ROWS
from coord.core.base.refusal import Rejected
from coord.core.base.values import Value
from coord.core.blobs.attaching import names_in
from coord.core.blobs.errors import blob_not_found, upload_not_found, value_deleted
from coord.core.blobs.store import DELETED, Blob, name_in
from coord.core.state import State
from coord.core.tasks.errors import task_not_found
from coord.core.tasks.records import Task, serial_of
from coord.core.workflows.data.inputs import input_of_task, works_on
from coord.core.workflows.data.results import result_count, results_of
from coord.core.workflows.errors import workflow_not_found
from coord.core.workflows.state.records import is_handler
from coord.core.workflows.state.tables import find_workflow


class BlobInfo(NamedTuple):
    """A blob as coord.v1.BlobInfo shows it."""

    name: str
    size: int
    version: int
    written_unix_ms: int
    task_id: str
    workflow_id: str
    role: str


class Held(NamedTuple):
    """A reader that holds a task. It reads a result of `node` or, without one, what came with the
    task. Looking through all results instead would take too long for each chunk."""

    node: str
    position: int


class Listed(NamedTuple):
    """One step of a listing. `after` is the last key that was examined, or None at the end."""

    blobs: list[BlobInfo]
    after: Any


def _info(state: State, name: str, blob: Blob, owner: int = 0) -> BlobInfo:
    tables = blob_tables(state)
    task, workflow = state.tasks.get(owner), tables.flows.workflows.get(owner)
    return BlobInfo(
        name,
        tables.store.contents[blob.content].size,
        blob.content,
        blob.written_wall_ms,
        "" if task is None else task.task_id,
        "" if workflow is None else workflow.name[1],
        blob.role,
    )


def find_owner(state: State, namespace: str, task_id: str, workflow_id: str) -> Rejected | int:
    """Return the serial of a task or workflow."""
    if task_id:
        task = state.tasks.get(serial_of(task_id))
        is_here = task is not None and task.queue[0] == namespace
        return serial_of(task_id) if is_here else task_not_found(task_id)
    workflow = find_workflow(blob_tables(state).flows, namespace, workflow_id)
    return workflow_not_found(workflow_id) if workflow is None else workflow.serial


def find_blob(
    state: State, namespace: str, name: str, task_id: str, workflow_id: str, held: Held | None
) -> Rejected | BlobInfo:
    """Return a blob. Through a task of a workflow, a reader also finds that task's result and, if
    it has `held` the task, its inputs."""
    store = blob_tables(state).store
    if not task_id and not workflow_id:
        blob = store.named.get((namespace, name))
        return blob_not_found(name) if blob is None else _info(state, name, blob)
    owner = find_owner(state, namespace, task_id, workflow_id)
    if isinstance(owner, Rejected):
        return owner
    task = state.tasks.get(owner)
    if task is not None and task.flow is not None and store.find_owned(owner, name) is None:
        inputs = [] if held is None else _held_names(state, task, held)
        if name in inputs or name in names_in(task.result):
            owner = task.flow.workflow
    blob = store.find_owned(owner, name)
    shown = f"task {task_id}" if task_id else f"workflow {workflow_id!r}"
    if blob is None:
        return blob_not_found(name, shown)
    if blob.content == DELETED:
        return value_deleted(shown, blob.role)
    return _info(state, name, blob, owner)


def uploaded_content(state: State, namespace: str, user: str, pointer: bytes) -> Rejected | int:
    """Return the version of a user's complete upload with this pointer."""
    found = blob_tables(state).store.uploaded.get((namespace, user, parse(pointer).name))
    return max(found) if found else upload_not_found()


def chunk_of(state: State, version: int, number: int) -> Value | None:
    """Return a chunk of the blob with this version, or None if it has fewer."""
    return blob_tables(state).store.chunks.get((version, number))


def _held_names(state: State, task: Task, held: Held) -> list[str]:
    if not held.node:
        return input_names(state, task, with_results=False)
    assert task.flow is not None
    flows = blob_tables(state).flows
    workflow = flows.workflows[task.flow.workflow]
    namespace, workflow_id = workflow.name
    if not works_on(state, namespace, task.task_id, task.token, workflow_id, held.node):
        return []
    place = flows.graph(workflow).places[held.node]
    return names_in(results_of(flows, workflow, place, held.position, 1))


def input_names(state: State, task: Task, *, with_results: bool = True) -> list[str]:
    """Return the names of the blobs that a running task gets from its workflow, optionally without
    those in the results that it reads from other nodes."""
    tables = blob_tables(state)
    flows = tables.flows
    if task.flow is None or task.flow.workflow not in tables.store.owners:
        return []
    workflow = flows.workflows[task.flow.workflow]
    if is_handler(task):
        return names_in((workflow.input, workflow.parts))
    given = input_of_task(flows, task, state.level, _if_inline)
    places = {one.place for one in given.before if with_results}
    results = [
        results_of(flows, workflow, place, 0, result_count(flows, workflow, place))
        for place in sorted(places)
    ]
    return names_in((given, [one.value for one in given.arguments], results))


def _if_inline(value: Value) -> bytes:
    """A `Read` for finding pointers, which are never on disk."""
    return value if isinstance(value, bytes) else b"null"


def may_have_pointers(state: State, task: Task) -> bool:
    """Return whether a task or its workflow has blobs."""
    owners = state.task_tables.blobs.owners
    return task.serial in owners or (task.flow is not None and task.flow.workflow in owners)


def needs_pointers(state: State, task: Task) -> bool:
    """Return whether a task's payload, inputs or journal contain a pointer."""
    return task.serial in state.task_tables.blobs.owners or bool(input_names(state, task))


def list_named(state: State, namespace: str, prefix: str, after: str, limit: int) -> Listed:
    """Return the next named blobs with a prefix."""
    named, found = blob_tables(state).store.named, list[BlobInfo]()
    first = (namespace, max(prefix, after + "\0" if after else ""))
    for key in islice(named.keys_between(first), limit + 1):
        if key[0] != namespace or not key[1].startswith(prefix):
            break
        if len(found) == limit:
            return Listed(found, found[-1].name)
        found.append(_info(state, key[1], named[key]))
    return Listed(found, None)


def list_owned(
    state: State, namespace: str, owner: int, after: tuple[int, str], limit: int
) -> Listed:
    """Return the next blobs of a task or workflow; with `owner` 0, of all in the namespace."""
    tables, found = blob_tables(state), list[BlobInfo]()
    store, examined = tables.store, 0
    end = (owner + 1, "") if owner else None
    for key in store.owned.keys_between(max(after, (owner, "")), end, inclusive=(False, False)):
        if len(found) == limit or examined == STEP_ROWS:
            return Listed(found, after)
        blob, after, examined = store.owned[key], key, examined + 1
        is_live = blob.content != DELETED and tables.exists(key[0])
        if is_live and store.contents[blob.content].namespace == namespace:
            found.append(_info(state, name_in(key), blob, key[0]))
    return Listed(found, None)
