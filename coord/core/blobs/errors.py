"""The refusals of the blob domain, and their texts."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from coord.core.base.refusal import Reason, Rejected, refuse
from coord.core.base.sentences import Case, Sentence, Values

_UPLOAD: Final = "upload"
_DELETED: Final = "deleted_value"
_OFFSET: Final = "upload_offset"
_RUNNING: Final = "blob_owner"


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


def _not_found(values: Values) -> str:
    if values["owner"]:
        return f"{values['owner']} has no blob {values['name']!a}"
    return f"blob {values['name']!a} does not exist"


def _deleted(values: Values) -> str:
    return f"a large {values['role']} of {values['owner']} was deleted, so it cannot be read"


def _upload_not_found(values: Values) -> str:
    return "the upload has expired, was already used, or belongs to another user: upload it again"


def _changed(values: Values) -> str:
    return f"blob {values['name']!a} was replaced while it was being read: read it again"


def _wrong_offset(values: Values) -> str:
    return f"offset is {values['offset']}, but the upload has {values['size']} bytes"


def _runs(values: Values) -> str:
    return f"workflow {values['workflow_id']!a} still needs its blobs: wait for it, or cancel it"


SENTENCES: Final[Mapping[Case, Sentence]] = {
    Reason.BLOB_NOT_FOUND: _not_found,
    (Reason.BLOB_NOT_FOUND, _DELETED): _deleted,
    (Reason.BLOB_NOT_FOUND, _UPLOAD): _upload_not_found,
    Reason.BLOB_CHANGED: _changed,
    (Reason.INVALID_ARGUMENT, _OFFSET): _wrong_offset,
    (Reason.INVALID_ARGUMENT, _RUNNING): _runs,
}
