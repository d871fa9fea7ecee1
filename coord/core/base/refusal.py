"""Refusals: the reasons why a command changed nothing."""

from __future__ import annotations

from enum import StrEnum

from coord.common.records import NamedTuple
from coord.core.base.access import Thing, Verb


class Reason(StrEnum):
    """The machine-readable reason of a refusal. Every refusal is definite: nothing was changed."""

    INVALID_ARGUMENT = "INVALID_ARGUMENT"
    TOO_LARGE = "TOO_LARGE"
    LIMIT_EXCEEDED = "LIMIT_EXCEEDED"
    SESSION_NOT_FOUND = "SESSION_NOT_FOUND"  # never opened, closed or expired
    SEQUENCE_FORGOTTEN = "SEQUENCE_FORGOTTEN"  # a repeated request whose reply is no longer kept
    SEQUENCE_REUSED = "SEQUENCE_REUSED"  # another request used this sequence
    TASK_NOT_FOUND = "TASK_NOT_FOUND"
    TASK_NOT_CLAIMED = "TASK_NOT_CLAIMED"
    TASK_FINISHED = "TASK_FINISHED"
    TASK_NOT_FINISHED = "TASK_NOT_FINISHED"
    TASK_CLEANED_UP = "TASK_CLEANED_UP"
    TASK_NOT_RESOLVABLE = "TASK_NOT_RESOLVABLE"
    TASK_TYPE_CONFLICT = "TASK_TYPE_CONFLICT"  # another application has declared it
    STALE_FENCING_TOKEN = "STALE_FENCING_TOKEN"  # metadata: current (0 = not held)
    QUEUE_NOT_FOUND = "QUEUE_NOT_FOUND"
    QUEUE_NOT_EMPTY = "QUEUE_NOT_EMPTY"  # metadata: unfinished
    QUEUE_BEING_DELETED = "QUEUE_BEING_DELETED"
    QUOTA_EXCEEDED = "QUOTA_EXCEEDED"  # metadata: scope (cluster, namespace or queue), limit, used
    IDEMPOTENCY_CONFLICT = "IDEMPOTENCY_CONFLICT"  # the key belongs to a task with other content
    BLOB_NOT_FOUND = "BLOB_NOT_FOUND"  # or an upload
    BLOB_CHANGED = "BLOB_CHANGED"  # while it was being read
    TOPIC_NOT_FOUND = "TOPIC_NOT_FOUND"
    SUBSCRIPTION_NOT_FOUND = "SUBSCRIPTION_NOT_FOUND"
    OFFSET_OUT_OF_RANGE = "OFFSET_OUT_OF_RANGE"  # metadata: first_offset, last_offset
    OFFSET_MISMATCH = "OFFSET_MISMATCH"  # metadata: expected, last_offset
    MAILBOX_NOT_EMPTY = "MAILBOX_NOT_EMPTY"
    TOPIC_FULL = "TOPIC_FULL"
    DELIVERY_LOST = "DELIVERY_LOST"  # that a commit acknowledges
    REQUEST_FAILED = "REQUEST_FAILED"  # to a mailbox
    LOCK_NOT_FOUND = "LOCK_NOT_FOUND"
    LIMIT_NOT_FOUND = "LIMIT_NOT_FOUND"  # a named limit
    VERSION_NOT_FOUND = "VERSION_NOT_FOUND"  # of an application
    SCHEDULE_NOT_FOUND = "SCHEDULE_NOT_FOUND"
    SCHEDULE_BUSY = "SCHEDULE_BUSY"  # its previous run or backfill has not finished
    INFEASIBLE = "INFEASIBLE"  # a task that nobody could ever take
    LOCK_NOT_HELD = "LOCK_NOT_HELD"
    REVISION_COMPACTED = "REVISION_COMPACTED"  # metadata: compacted
    REVISION_IN_FUTURE = "REVISION_IN_FUTURE"
    LEASE_NOT_FOUND = "LEASE_NOT_FOUND"
    LEASE_EXISTS = "LEASE_EXISTS"
    KEY_NOT_FOUND = "KEY_NOT_FOUND"
    DUPLICATE_KEY = "DUPLICATE_KEY"  # a transaction that puts one key twice
    UNAUTHENTICATED = "UNAUTHENTICATED"  # no credentials, or wrong, expired or revoked ones
    PERMISSION_DENIED = "PERMISSION_DENIED"  # metadata: user, verb, thing, namespace
    USER_NOT_FOUND = "USER_NOT_FOUND"
    USER_EXISTS = "USER_EXISTS"
    ROLE_NOT_FOUND = "ROLE_NOT_FOUND"
    ROLE_IN_USE = "ROLE_IN_USE"  # metadata: user
    TOKEN_NOT_FOUND = "TOKEN_NOT_FOUND"
    CHANGED_MEANWHILE = "CHANGED_MEANWHILE"  # metadata: mod_revision, expected
    NAMESPACE_HAS_KEYS = "NAMESPACE_HAS_KEYS"  # metadata: namespace
    LAST_ADMIN = "LAST_ADMIN"  # nobody could administer the cluster any more
    WORKFLOW_NOT_FOUND = "WORKFLOW_NOT_FOUND"
    DEFINITION_NOT_FOUND = "DEFINITION_NOT_FOUND"
    NODE_NOT_FOUND = "NODE_NOT_FOUND"  # of a workflow
    WORKFLOW_ENDED = "WORKFLOW_ENDED"  # or is about to; metadata: state
    NODE_NOT_OPEN = "NODE_NOT_OPEN"  # metadata: state
    APPROVAL_NOT_PENDING = "APPROVAL_NOT_PENDING"  # of a task; metadata: why
    ALREADY_DECIDED = "ALREADY_DECIDED"  # otherwise, by the same user


Metadata = tuple[tuple[str, str], ...]
"""Pairs of a name and a value, sorted."""


class Rejected(NamedTuple):
    """A definite refusal: nothing was changed. A refusal from a handler has no `message`. Its text
    is made from the reason and the metadata where it is shown (`coord.core.base.sentences`)."""

    reason: Reason
    message: str = ""
    metadata: Metadata = ()


def refuse(reason: Reason, *metadata: tuple[str, str]) -> Rejected:
    """Return the refusal of a handler. The metadata must be sorted by name."""
    return Rejected(reason, "", metadata)


def unauthenticated() -> Rejected:
    """Return the refusal of a caller that is unknown, or no longer valid."""
    return refuse(Reason.UNAUTHENTICATED)


def denied(user: str, verb: Verb, thing: Thing, namespace: str) -> Rejected:
    """Return the refusal of a user who may not do this."""
    return refuse(
        Reason.PERMISSION_DENIED,
        ("namespace", namespace),
        ("thing", thing.value),
        ("user", user),
        ("verb", verb.value),
    )


def session_not_found(session_id: int) -> Rejected:
    return refuse(Reason.SESSION_NOT_FOUND, ("session_id", str(session_id)))


def session_required(doing: str) -> Rejected:
    """Return the refusal of a request without a session. `doing` says what was requested."""
    return refuse(Reason.INVALID_ARGUMENT, ("doing", doing), ("field", "header.session_id"))


def limit_exceeded(of: str, limit: int) -> Rejected:
    """Return the refusal at a limit. `of` names what is limited, in words joined by underscores."""
    return refuse(Reason.LIMIT_EXCEEDED, ("limit", str(limit)), ("of", of))


def share_exceeded(owner: str, own: int, of: str, limit: int, name: str = "") -> Rejected:
    """Return the refusal of an owner that has used up its share. `owner` is "queue", "session" or,
    together with `name`, "name" or "user"."""
    metadata: Metadata = (("limit", str(limit)), ("of", of), ("owner", owner), ("used", str(own)))
    if owner in ("name", "user"):
        metadata = (metadata[0], ("name", name), *metadata[1:])
    return Rejected(Reason.LIMIT_EXCEEDED, "", metadata)


def stale_token(what: tuple[str, str], presented: int, current: int) -> Rejected:
    """Return the refusal of a stale fencing token. `what` is ("lock", its name) or ("task_id",
    id)."""
    pairs = (("current", str(current)), ("presented", str(presented)), what)
    return Rejected(Reason.STALE_FENCING_TOKEN, "", tuple(sorted(pairs)))
