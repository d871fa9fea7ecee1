"""Types for the approvals that tasks wait for."""

from __future__ import annotations

from coord.common.records import dataclass


@dataclass(frozen=True, slots=True)
class TaskApproval:
    """A pending call of `ctx.approve`. `Tasks.approval_content` returns what it asks about, and
    `Tasks.decide` answers it."""

    task_id: str
    queue: str
    type: str
    name: str
    request_id: int  # distinguishes the requests of one task, even with the same name
    entry: int  # the number of the journal entry that holds the content
    summary: str  # the beginning of the content
    since_unix_ms: int
    due_unix_ms: int  # when it times out; 0 means never
    roles: tuple[str, ...]
    cannot_decide: str = ""  # why the caller cannot decide; empty if it can
