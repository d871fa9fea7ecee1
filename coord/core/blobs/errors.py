"""The refusals of the blob domain, and their texts."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from coord.core.base.refusal import Reason, Rejected, refuse
from coord.core.base.sentences import Case, Sentence, Values
from coord.core.blobs.store import FILES

_UPLOAD: Final = "upload"
_DELETED: Final = "deleted_value"
_OFFSET: Final = "upload_offset"
_RUNNING: Final = "blob_owner"
_FILES_PURGED: Final = "purged_files"
_FILES_MISSING: Final = "missing_files"
_TASK_FILES: Final = "blobs_with_files_of_one_task"
_CROWDED: Final = "blobs_under_one_prefix"
_DAMAGED: Final = "published_blob"


def blob_not_found(name: str, owner: str = "") -> Rejected:
    """`owner`: "task ID" or "workflow ID", or empty for a named blob."""
    return refuse(Reason.BLOB_NOT_FOUND, ("name", name), ("owner", owner))


def value_deleted(owner: str, role: str) -> Rejected:
    return refuse(Reason.BLOB_NOT_FOUND, ("of", _DELETED), ("owner", owner), ("role", role))


def upload_not_found() -> Rejected:
    return refuse(Reason.BLOB_NOT_FOUND, ("of", _UPLOAD))


def blob_changed(name: str) -> Rejected:
    return refuse(Reason.BLOB_CHANGED, ("name", name))


def wrong_offset(offset: int, size: int) -> Rejected:
    facts = (("field", "offset"), ("of", _OFFSET), ("offset", str(offset)), ("size", str(size)))
    return refuse(Reason.INVALID_ARGUMENT, *facts)


def workflow_runs(workflow_id: str) -> Rejected:
    facts = (("field", "workflow_id"), ("of", _RUNNING), ("workflow_id", workflow_id))
    return refuse(Reason.INVALID_ARGUMENT, *facts)


def foreign_namespace(namespace: str, user: str) -> Rejected:
    """Rights on keys apply in every namespace, but a blob belongs to one."""
    facts = (("namespace", namespace), ("of", "foreign_namespace"), ("user", user))
    return refuse(Reason.PERMISSION_DENIED, *facts)


def files_purged(task_id: str) -> Rejected:
    return refuse(Reason.BLOB_NOT_FOUND, ("of", _FILES_PURGED), ("task_id", task_id))


def files_missing(task_id: str, name: str) -> Rejected:
    facts = (("name", name), ("of", _FILES_MISSING), ("task_id", task_id))
    return refuse(Reason.BLOB_NOT_FOUND, *facts)


def too_many_files(task_id: str, limit: int) -> Rejected:
    facts = (("limit", str(limit)), ("of", _TASK_FILES), ("task_id", task_id))
    return refuse(Reason.LIMIT_EXCEEDED, *facts)


def crowded_prefix(prefix: str) -> Rejected:
    return refuse(Reason.INVALID_ARGUMENT, ("of", _CROWDED), ("prefix", prefix))


def damaged_prefix(prefix: str, position: int) -> Rejected:
    facts = (("of", _DAMAGED), ("position", f"{position:03}"), ("prefix", prefix))
    return refuse(Reason.BLOB_NOT_FOUND, *facts)


def _files_purged(values: Values) -> str:
    return (
        f"the files of task {values['task_id']} are gone, because the task was purged or does not"
        " exist: give it a longer retention, or use a named workspace"
    )


def _files_missing(values: Values) -> str:
    return (
        f"task {values['task_id']} does not have the files in blob {values['name']}: the blob was"
        " deleted, or the task has restarted"
    )


def _too_many_files(values: Values) -> str:
    return (
        f"task {values['task_id']} would have more than {values['limit']} blobs with files, which"
        " is the limit: change files in fewer steps, or continue in a new run"
    )


def _crowded(values: Values) -> str:
    return (
        f"too many unrelated blobs have the prefix {values['prefix']!r} followed by a digit:"
        " delete them, or use another name"
    )


def _damaged(values: Values) -> str:
    return (
        f"blob {values['position']} under the prefix {values['prefix']!r} was deleted or"
        " overwritten: delete the other blobs with that prefix to start again without files"
    )


def _not_found(values: Values) -> str:
    if values["owner"]:
        return f"{values['owner']} has no blob {values['name']!r}"
    return f"blob {values['name']!r} does not exist"


def _deleted(values: Values) -> str:
    if values["role"] == FILES:
        return f"files of {values['owner']} were deleted, so they cannot be read"
    return f"a large {values['role']} of {values['owner']} was deleted, so it cannot be read"


def _upload_not_found(values: Values) -> str:
    return "the upload has expired, was already used, or belongs to another user: upload it again"


def _changed(values: Values) -> str:
    return f"blob {values['name']!r} was replaced while it was being read: read it again"


def _wrong_offset(values: Values) -> str:
    return f"offset is {values['offset']}, but the upload has {values['size']} bytes"


def _runs(values: Values) -> str:
    return f"workflow {values['workflow_id']!r} still needs its blobs: wait for it, or cancel it"


SENTENCES: Final[Mapping[Case, Sentence]] = {
    Reason.BLOB_NOT_FOUND: _not_found,
    (Reason.BLOB_NOT_FOUND, _DELETED): _deleted,
    (Reason.BLOB_NOT_FOUND, _UPLOAD): _upload_not_found,
    (Reason.BLOB_NOT_FOUND, _FILES_PURGED): _files_purged,
    (Reason.BLOB_NOT_FOUND, _FILES_MISSING): _files_missing,
    (Reason.BLOB_NOT_FOUND, _DAMAGED): _damaged,
    (Reason.LIMIT_EXCEEDED, _TASK_FILES): _too_many_files,
    (Reason.INVALID_ARGUMENT, _CROWDED): _crowded,
    Reason.BLOB_CHANGED: _changed,
    (Reason.INVALID_ARGUMENT, _OFFSET): _wrong_offset,
    (Reason.INVALID_ARGUMENT, _RUNNING): _runs,
}
