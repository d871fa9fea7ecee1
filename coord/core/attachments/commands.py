"""The blob domain, and its commands: write a chunk, and delete a blob.

A named blob has the access rules of the key with the same name."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any, Final

from coord.common.pointers import CHUNK_BYTES, MAX_BLOB_BYTES, MAX_VALUE_BYTES, pointer_to
from coord.common.records import NamedTuple, dataclass
from coord.core.attachments.linking import LINK, BlobsLinked
from coord.core.attachments.state import BlobTables, check, make_tables, rebuild, tables_size
from coord.core.base.access import Access, Covered, Need, Span, Thing, Verb, only
from coord.core.base.bounds import check_bytes, invalid, too_large, validate_name
from coord.core.base.context import Caller, Context
from coord.core.base.levels import BLOB_ROLES_LEVEL, ISOLATED_DELETE_LEVEL
from coord.core.base.refusal import Rejected
from coord.core.base.replies import ReplyKind
from coord.core.base.values import Ref, Value, key_of, size_of
from coord.core.blobs.attaching import uploader, use_up
from coord.core.blobs.errors import (
    SENTENCES,
    foreign_namespace,
    upload_not_found,
    workflow_runs,
    wrong_offset,
)
from coord.core.blobs.store import (
    DELETED,
    UPLOAD_TIMER,
    Blob,
    BlobStore,
    Content,
    file_key,
)
from coord.core.domain import Chore, CommandSpec, Domain, always
from coord.core.state import State
from coord.core.tasks.commands.shared import span_of_task
from coord.core.tasks.errors import task_not_finished, task_not_found
from coord.core.tasks.queues.quota import check_room
from coord.core.tasks.records import serial_of
from coord.core.tasks.tables import TaskTables
from coord.core.workflows.operations.common import span_of_workflow, workflow_here
from coord.core.workflows.state.records import TERMINAL

_HASHED_BYTES_A_US: Final = 400


@dataclass(slots=True)
class WriteBlob:
    """Append a chunk to an upload: see coord.v1.WriteBlobRequest."""

    upload: int
    offset: int
    data: Value
    last: bool
    name: str = ""
    queue: str = ""
    definition: str = ""
    task_id: str = ""
    topic: str = ""
    board: str = ""
    workflow_id: str = ""


class BlobWritten(NamedTuple):
    """`pointer` is set after the last chunk of an upload without a name."""

    upload: int
    pointer: bytes
    written_unix_ms: int


def _validate_write(command: WriteBlob, level: int) -> Rejected | None:
    targets = (
        ("name", command.name),
        ("queue", command.queue),
        ("definition", command.definition),
        ("topic", command.topic),
        ("board", command.board),
        ("workflow_id", command.workflow_id),
        ("task_id", command.task_id),
    )
    given = [target for target in targets if target[1]]
    if len(given) != 1:
        return invalid("name", f"set exactly one of {', '.join([name for name, _ in targets])}")
    size = command.offset + size_of(command.data)
    limit = MAX_BLOB_BYTES if command.name else MAX_VALUE_BYTES
    if size > limit:
        return too_large("the blob", size, limit, "bytes")
    if size_of(command.data) < CHUNK_BYTES and not command.last:
        return invalid("data", f"every chunk except the last must have {CHUNK_BYTES} bytes")
    return validate_name(*given[0]) or check_bytes("data", command.data, CHUNK_BYTES)


def _own_upload(ctx: Context, store: BlobStore, serial: int) -> Content | None:
    content = store.contents.get(serial)
    if content is None or content.expires_at_ms <= ctx.now_ms:
        return None
    return content if (content.namespace, content.user) == (ctx.namespace, uploader(ctx)) else None


def _write(ctx: Context, tables: BlobTables, command: WriteBlob) -> Rejected | BlobWritten:
    store, serial = tables.store, command.upload
    known = _own_upload(ctx, store, serial)
    if serial and (known is None or known.complete):
        return upload_not_found()
    size = 0 if known is None else known.size
    if command.offset != size:
        return wrong_offset(command.offset, size)
    if not _is_running(tables.tasks, ctx.namespace, command.task_id):
        refused = check_room(ctx, tables.tasks, 0, size_of(command.data))
        if refused is not None:
            return refused
    revision = ctx.next_revision()
    if not serial:
        serial = revision
        store.contents.insert(serial, Content(ctx.namespace, uploader(ctx), 0, b"", False, 0))
    content = store.contents.edit(serial)
    if command.data or not size:  # an empty last chunk must not change the digest
        _append(ctx, store, serial, content, command.data)
    content.expires_at_ms = ctx.now_ms + ctx.limits.upload_ttl_ms
    ctx.timers.arm(UPLOAD_TIMER, serial, content.expires_at_ms)
    if not command.last:
        return BlobWritten(serial, b"", ctx.wall_ms)
    content.complete = True
    store.note_upload(serial, content)
    if not command.name:
        return BlobWritten(serial, pointer_to(content.hashed, content.size), ctx.wall_ms)
    _remove_named(ctx, store, command.name)
    blob = Blob(serial, ctx.wall_ms)
    store.named.insert(ctx.name(command.name), blob)
    store.count(blob, 1)
    store.end_upload(ctx, serial)
    return BlobWritten(serial, b"", ctx.wall_ms)


def _append(ctx: Context, store: BlobStore, serial: int, content: Content, data: Value) -> None:
    chunk = ctx.refs.hold(ctx.namespace, data)
    store.chunks.insert((serial, content.size // CHUNK_BYTES), chunk)
    store.count_chunk(ctx.namespace, chunk, 1)
    content.size += size_of(data)
    chunk_key = chunk.key if isinstance(chunk, Ref) else key_of(chunk)
    content.hashed = key_of(content.hashed + chunk_key)


def _remove_named(ctx: Context, store: BlobStore, name: str) -> bool:
    if ctx.name(name) not in store.named:
        return False
    store.count(store.named.remove(ctx.name(name)), -1)
    return True


def _write_cost(state: State, namespace: str, command: WriteBlob) -> int:
    return size_of(command.data) // _HASHED_BYTES_A_US


def _is_running(tasks: TaskTables, namespace: str, task_id: str) -> bool:
    task = tasks.tasks.get(serial_of(task_id))
    return task is not None and task.queue[0] == namespace and task.lease is not None


def _for_running_task(state: State, namespace: str, command: WriteBlob) -> bool:
    return _is_running(state.task_tables, namespace, command.task_id)


def _key_written(state: State, namespace: str, command: WriteBlob) -> Iterable[Span]:
    return (only(command.name),) if command.name else ()


def _queue(state: State, namespace: str, command: WriteBlob) -> Iterable[Span]:
    return (only(command.queue),) if command.queue else ()


def _definition(state: State, namespace: str, command: WriteBlob) -> Iterable[Span]:
    return (only(command.definition),) if command.definition else ()


def _board(state: State, namespace: str, command: WriteBlob) -> Iterable[Span]:
    return (only(command.board),) if command.board else ()


def owning_topic(state: State, namespace: str, request: Any) -> Iterable[Span]:
    """Return the topic that a request names, if any."""
    return (only(request.topic),) if request.topic else ()


def owning_queue(state: State, namespace: str, request: Any) -> Iterable[Span]:
    """Return the queue of the task that a request names, if any."""
    return (span_of_task(state, namespace, request.task_id),) if request.task_id else ()


def owning_workflow(state: State, namespace: str, request: Any) -> Iterable[Span]:
    """Return the definition of the workflow that a request names, if any."""
    workflow_id = request.workflow_id
    return (span_of_workflow(state, namespace, workflow_id),) if workflow_id else ()


def owning_key(state: State, namespace: str, request: Any) -> Iterable[Span]:
    """Return the name in a request about a named blob."""
    is_named = request.name and not request.task_id and not request.workflow_id
    return (only(request.name),) if is_named else ()


def _may_use_namespace(
    state: State, caller: Caller, namespace: str, command: WriteBlob
) -> Rejected | None:
    if not command.name or state.level < BLOB_ROLES_LEVEL or caller.writes_in(namespace):
        return None
    return foreign_namespace(namespace, caller.user)


def _write_subject(command: WriteBlob) -> str:
    named = command.name or command.queue or command.definition or command.topic or command.board
    return named or command.workflow_id or command.task_id


WRITE: Final = CommandSpec(
    WriteBlob,
    _write,
    access=Access(
        "coord.v1.Blobs/Write",
        (
            Need(Verb.WRITE, Covered.BLOB, _key_written),
            Need(Verb.SUBMIT, Thing.QUEUE, _queue),
            Need(Verb.START, Thing.WORKFLOW, _definition),
            Need(Verb.SUBMIT, Thing.TOPIC, owning_topic),
            Need(Verb.WRITE, Thing.BOARD, _board),
            Need(Verb.START, Thing.WORKFLOW, owning_workflow),
            Need(Verb.WORK, Thing.QUEUE, owning_queue),
        ),
        _write_subject,
        rule=_may_use_namespace,
    ),
    validate=_validate_write,
    cost=_write_cost,
    grows=always,
    continues=_for_running_task,
)


@dataclass(slots=True)
class DeleteBlob:
    """Delete a blob, or end an upload: see coord.v1.DeleteBlobRequest."""

    name: str
    task_id: str = ""
    workflow_id: str = ""
    upload: int = 0
    pointer: bytes = b""


class BlobDeleted(NamedTuple):
    """`deleted` is false if there was nothing to delete."""

    deleted: bool


def validate_address(name: str, task_id: str, workflow_id: str) -> Rejected | None:
    """Return why these do not identify a blob, or None."""
    if task_id and workflow_id:
        return invalid("task_id", "a blob has one owner: set task_id or workflow_id, not both")
    return (
        validate_name("name", name)
        or validate_name("task_id", task_id, empty_allowed=True)
        or validate_name("workflow_id", workflow_id, empty_allowed=True)
    )


def _validate_delete(command: DeleteBlob, level: int) -> Rejected | None:
    if not command.upload and not command.pointer:
        return validate_address(command.name, command.task_id, command.workflow_id)
    is_blob = command.name or command.task_id or command.workflow_id
    if is_blob or (command.upload and command.pointer):
        return invalid("upload", "set only one of upload, pointer and the name of a blob")
    return None


def _delete(ctx: Context, tables: BlobTables, command: DeleteBlob) -> Rejected | BlobDeleted:
    store = tables.store
    if command.pointer:
        deleted = use_up(ctx, store, command.pointer)
    elif command.upload:
        deleted = _own_upload(ctx, store, command.upload) is not None
        if deleted:
            store.end_upload(ctx, command.upload)
    elif command.task_id or command.workflow_id:
        owner = _finished_owner(ctx, tables, command)
        if isinstance(owner, Rejected):
            return owner
        blob = store.find_owned(owner, command.name)
        deleted = blob is not None and blob.content != DELETED
        for key in ((owner, command.name), file_key(owner, command.name)):
            if key in store.owned:
                store.put_owned(key, store.owned[key]._replace(content=DELETED))
    else:
        deleted = _remove_named(ctx, store, command.name)
    if deleted:
        ctx.next_revision()
    return BlobDeleted(deleted)


def _finished_owner(ctx: Context, tables: BlobTables, command: DeleteBlob) -> Rejected | int:
    if command.task_id:
        task = tables.tasks.task_here(ctx, command.task_id)
        if task is None:
            return task_not_found(command.task_id)
        return task.serial if task.finished else task_not_finished(task)
    workflow = workflow_here(ctx, tables.flows, command.workflow_id)
    if isinstance(workflow, Rejected):
        return workflow
    return workflow.serial if workflow.state in TERMINAL else workflow_runs(command.workflow_id)


def _delete_subject(command: DeleteBlob) -> str:
    return command.task_id or command.workflow_id or command.name


def _is_owned(command: DeleteBlob) -> bool:
    return bool(command.task_id or command.workflow_id)


def _may_delete_in_namespace(
    state: State, caller: Caller, namespace: str, command: DeleteBlob
) -> Rejected | None:
    if not command.name or state.level < ISOLATED_DELETE_LEVEL or caller.writes_in(namespace):
        return None
    return foreign_namespace(namespace, caller.user)


DELETE: Final = CommandSpec(
    DeleteBlob,
    _delete,
    access=Access(
        "coord.v1.Blobs/Delete",
        (
            Need(Verb.WRITE, Covered.BLOB, owning_key),
            Need(Verb.MANAGE, Thing.QUEUE, owning_queue),
            Need(Verb.MANAGE, Thing.WORKFLOW, owning_workflow),
        ),
        _delete_subject,
        audited=_is_owned,
        rule=_may_delete_in_namespace,
    ),
    validate=_validate_delete,
)


def _expire(ctx: Context, tables: BlobTables, serial: int) -> None:
    tables.store.end_upload(ctx, serial)


def _has_garbage(tables: BlobTables) -> bool:
    store = tables.store
    return bool(store.size or store.owners) and bool(store.left_owners or store.unused)


def _collect(ctx: Context, tables: BlobTables, max_steps: int) -> int:
    return tables.store.collect(ctx, max_steps)


BLOBS: Final = Domain(
    "blobs",
    tables=make_tables,
    commands=(WRITE, DELETE, LINK),
    rebuild=rebuild,
    check=check,
    size=tables_size,
    due={UPLOAD_TIMER: _expire},
    sentences=SENTENCES,
    replies={235: ReplyKind(BlobWritten), 236: ReplyKind(BlobDeleted), 237: ReplyKind(BlobsLinked)},
    chore=Chore(235, _has_garbage, _collect),
)
