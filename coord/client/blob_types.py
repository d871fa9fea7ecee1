"""Types for blobs."""

from __future__ import annotations

from coord.common.records import dataclass


@dataclass(frozen=True, slots=True)
class BlobInfo:
    """A blob. `size` is in bytes, and `version` changes whenever the blob is replaced.

    The large values of a task or workflow are blobs too. They have a `task_id` or `workflow_id`, a
    digest as their `name`, and a `role`: payload, result, outcome or input."""

    name: str
    size: int
    version: int
    written_unix_ms: int
    task_id: str = ""
    workflow_id: str = ""
    role: str = ""
