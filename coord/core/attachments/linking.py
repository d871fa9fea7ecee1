"""The command that gives files to a running task, or publishes them, without copying bytes.

A digest alone grants nothing: the caller must have uploaded each content, or have access to an
owner of it. See coord.v1.LinkBlobsRequest for the four forms."""

from __future__ import annotations

from collections.abc import Iterable
from itertools import islice
from typing import Final

from coord.common.records import NamedTuple, dataclass
from coord.core.attachments.state import BlobTables
from coord.core.base.access import Access, Covered, Need, Span, Thing, Verb, beginning_with
from coord.core.base.bounds import invalid, too_large, too_many, validate_name
from coord.core.base.context import Caller, Context
from coord.core.base.limits import LIMITS
from coord.core.base.names import Name
from coord.core.base.refusal import Rejected, denied
from coord.core.blobs import errors
from coord.core.blobs.attaching import uploads_named
from coord.core.blobs.store import DELETED, FILE_US, FILES, Blob, BlobStore, file_key
from coord.core.domain import CommandSpec, under_way
from coord.core.state import State
from coord.core.tasks.attempts.leases import ItemOutcome, held_under
from coord.core.tasks.commands.shared import HOLDS, settle_named, task_id_in, validate_lease
from coord.core.tasks.queues.quota import check_bytes_in_use
from coord.core.tasks.records import Task
from coord.core.tasks.tables import TaskTables

_DIGEST_BYTES: Final = 64
_SUFFIX_BYTES: Final = len("000-") + _DIGEST_BYTES  # what follows the prefix in a published name
_MAX_EXAMINED: Final = 2 * LIMITS.max_linked_blobs

Contents = dict[str, int]
"""The serials of contents, by their names."""


@dataclass(slots=True)
class LinkBlobs:
    """Share contents between owners: see coord.v1.LinkBlobsRequest."""

    task_id: str
    fencing_token: int
    names: tuple[str, ...]
    source_task_id: str = ""
    source_prefix: str = ""
    target_prefix: str = ""


class BlobsLinked(NamedTuple):
    """`names` are those that were found under `source_prefix`."""

    names: tuple[str, ...] = ()


def _is_digest(name: str) -> bool:
    return len(name) == _DIGEST_BYTES and not name.strip("0123456789abcdef")


def _is_suffix(text: str) -> bool:
    return text.lstrip("0123456789") == text[3:] and text[3:4] == "-" and _is_digest(text[4:])


def _validate(command: LinkBlobs, level: int) -> Rejected | None:
    prefix = command.source_prefix or command.target_prefix
    field = "source_prefix" if command.source_prefix else "target_prefix"
    if sum(map(bool, (command.source_task_id, command.source_prefix, command.target_prefix))) > 1:
        return invalid(field, "set at most one of source_task_id, source_prefix and target_prefix")
    if len(command.names) > LIMITS.max_linked_blobs:
        return too_many("names", LIMITS.max_linked_blobs, "items", len(command.names))
    if command.source_prefix and command.names:
        return invalid("names", "names must be empty if source_prefix is set")
    if not prefix and not command.names:
        return invalid("names", "names must not be empty")
    if not all(map(_is_digest, command.names)):
        return invalid("names", "each of names must be a digest: 64 lowercase hexadecimal digits")
    refused = (
        validate_lease(command.task_id, command.fencing_token)
        or validate_name("source_task_id", command.source_task_id, empty_allowed=True)
        or validate_name(field, prefix, empty_allowed=True)
    )
    longest = LIMITS.max_name_bytes - _SUFFIX_BYTES
    if refused is None and len(prefix.encode()) > longest:
        return too_large(field, len(prefix.encode()), longest, "bytes")
    return refused


def _settle(ctx: Context, tables: BlobTables, command: LinkBlobs) -> None:
    settle_named(ctx, tables.tasks, command)


def _link(ctx: Context, tables: BlobTables, command: LinkBlobs) -> Rejected | BlobsLinked:
    held = held_under(ctx, tables.tasks, command.task_id, command.fencing_token)
    if isinstance(held, ItemOutcome):
        assert held.rejected is not None
        return held.rejected
    task = held[0]
    if command.source_prefix:
        return _take_published(ctx, tables.store, task, command.source_prefix)
    if command.target_prefix:
        refused = _publish(ctx, tables.store, task, command)
    elif command.source_task_id:
        refused = _take_from_task(ctx, tables.tasks, task, command)
    else:
        refused = _take_uploads(ctx, tables.tasks, task, command.names)
    return refused or BlobsLinked()


def _owned(store: BlobStore, owner: int, name: str) -> int:
    """Return the content that an owner has under this name in any role, or DELETED."""
    blob = store.find_owned(owner, name)
    return DELETED if blob is None else blob.content


def _file(store: BlobStore, owner: int, name: str) -> int:
    """Return the content that an owner has under this name as files, or DELETED."""
    blob = store.owned.get(file_key(owner, name))
    return DELETED if blob is None else blob.content


def _give(ctx: Context, store: BlobStore, task: Task, contents: Contents) -> Rejected | None:
    """Give a task the contents that are not yet among its files."""
    new = [name for name in contents if _file(store, task.serial, name) == DELETED]
    rows = sum([file_key(task.serial, name) not in store.owned for name in new])
    if store.files.get(task.serial, 0) + rows > ctx.limits.max_task_files:
        return errors.too_many_files(task.task_id, ctx.limits.max_task_files)
    if new:
        ctx.next_revision()
    for name in new:
        store.put_owned(file_key(task.serial, name), Blob(contents[name], ctx.wall_ms, FILES))
    return None


def _take_uploads(
    ctx: Context, tasks: TaskTables, task: Task, names: tuple[str, ...]
) -> Rejected | None:
    """A running task may upload beyond its namespace's quota, so that it can report its result.
    Files have no such bound, so the quota is enforced here, before the uploads become permanent."""
    store = tasks.blobs
    owned = {name: _owned(store, task.serial, name) for name in names}
    uploads = {name: next(uploads_named(ctx, store, name), DELETED) for name in owned}
    contents = {name: owned[name] or uploads[name] for name in owned}
    if DELETED in contents.values():
        return errors.upload_not_found()
    refused = check_bytes_in_use(ctx, tasks) if DELETED in owned.values() else None
    refused = refused or _give(ctx, store, task, contents)
    if refused is None and any(uploads.values()):
        ctx.next_revision()
        for upload in filter(None, uploads.values()):
            store.end_upload(ctx, upload)
    return refused


def _take_from_task(
    ctx: Context, tasks: TaskTables, task: Task, command: LinkBlobs
) -> Rejected | None:
    """The source is only needed for what neither the task nor its parent has, because it may have
    been purged since one of them received its files."""
    store, parent = tasks.blobs, _parent_of(tasks, task)
    contents = {
        name: _owned(store, task.serial, name) or (parent and _file(store, parent, name))
        for name in command.names
    }
    missing = [name for name, content in contents.items() if content == DELETED]
    if missing:
        source = tasks.task_here(ctx, command.source_task_id)
        if source is None:
            return errors.files_purged(command.source_task_id)
        if ctx.caller is not None and not _may_take(ctx.caller, tasks, task, source):
            return denied(ctx.caller.user, Verb.READ, Thing.QUEUE, ctx.namespace)
        for name in missing:
            contents[name] = _file(store, source.serial, name)
            if contents[name] == DELETED:
                return errors.files_missing(source.task_id, name)
    return _give(ctx, store, task, contents)


def _parent_of(tasks: TaskTables, task: Task) -> int:
    """Return the serial of a task's parent, or 0 if it has none or that was purged."""
    link = tasks.family.links.get(task.serial)
    return link.parent if link is not None and link.parent in tasks.tasks else 0


def _may_take(caller: Caller, tasks: TaskTables, task: Task, source: Task) -> bool:
    if source.serial == _parent_of(tasks, task) or task.serial == _parent_of(tasks, source):
        return True
    if task.flow and source.flow and task.flow.workflow == source.flow.workflow:
        return True
    return any(caller.may(verb, Thing.QUEUE, source.queue) for verb in (Verb.READ, Verb.WORK))


def _published(ctx: Context, store: BlobStore, prefix: str) -> Rejected | list[Name]:
    """Return the named blobs that are the prefix, a position and a digest, in order."""
    span = store.named.keys_between(ctx.name(f"{prefix}000-"), ctx.name(f"{prefix}999."))
    keys = list(islice(span, _MAX_EXAMINED + 1))
    found = [key for key in keys if _is_suffix(key[1][len(prefix) :])]
    if len(keys) > _MAX_EXAMINED or len(found) > ctx.limits.max_linked_blobs:
        return errors.crowded_prefix(prefix)
    return found


def _publish(ctx: Context, store: BlobStore, task: Task, command: LinkBlobs) -> Rejected | None:
    prefix, new = command.target_prefix, dict[Name, int]()
    for position, name in enumerate(command.names):
        content = _owned(store, task.serial, name)
        if content == DELETED:
            return errors.files_missing(task.task_id, name)
        new[ctx.name(f"{prefix}{position:03}-{name}")] = content
    old = _published(ctx, store, prefix)
    if isinstance(old, Rejected):
        return old
    if new == {key: store.named[key].content for key in old}:
        return None
    ctx.next_revision()
    replaced = [store.named.remove(key) for key in old]
    for key, content in new.items():
        blob = Blob(content, ctx.wall_ms)
        store.named.insert(key, blob)
        store.count(blob, 1)
    for blob in replaced:  # last, so that a content that remains is never unused
        store.count(blob, -1)
    return None


def _take_published(
    ctx: Context, store: BlobStore, task: Task, prefix: str
) -> Rejected | BlobsLinked:
    keys = _published(ctx, store, prefix)
    if isinstance(keys, Rejected):
        return keys
    names, contents = list[str](), Contents()
    for position, key in enumerate(keys):
        content = store.named[key].content
        name = store.contents[content].hashed.hex()
        if key[1] != f"{prefix}{position:03}-{name}":
            return errors.damaged_prefix(prefix, position)
        names.append(name)
        contents[name] = content
    return _give(ctx, store, task, contents) or BlobsLinked(tuple(names))


def _keys_read(state: State, namespace: str, command: LinkBlobs) -> Iterable[Span]:
    return (beginning_with(command.source_prefix),) if command.source_prefix else ()


def _keys_written(state: State, namespace: str, command: LinkBlobs) -> Iterable[Span]:
    return (beginning_with(command.target_prefix),) if command.target_prefix else ()


def _may_use_namespace(
    state: State, caller: Caller, namespace: str, command: LinkBlobs
) -> Rejected | None:
    if not command.target_prefix or caller.writes_in(namespace):
        return None
    return errors.foreign_namespace(namespace, caller.user)


def _cost(state: State, namespace: str, command: LinkBlobs) -> int:
    has_prefix = command.source_prefix or command.target_prefix
    return FILE_US * (2 * len(command.names) + (LIMITS.max_linked_blobs if has_prefix else 0))


def _grows(command: LinkBlobs) -> bool:
    return bool(command.names or command.source_prefix)


LINK: Final = CommandSpec(
    LinkBlobs,
    _link,
    access=Access(
        "coord.v1.Blobs/Link",
        (
            *HOLDS,
            Need(Verb.READ, Covered.BLOB, _keys_read),
            Need(Verb.WRITE, Covered.BLOB, _keys_written),
        ),
        task_id_in,
        rule=_may_use_namespace,
    ),
    validate=_validate,
    settle=_settle,
    cost=_cost,
    grows=_grows,
    continues=under_way,
)
