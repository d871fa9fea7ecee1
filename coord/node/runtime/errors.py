"""The errors that end a call: one exception type with a status code and a machine-readable reason.

The state machine refuses with a `Reason`, the service itself with a `ServiceReason`. Both are sent
as google.rpc.ErrorInfo (see `coord.node.rpc.status`).
"""

from __future__ import annotations

from collections.abc import Mapping
from enum import IntEnum, StrEnum

DOMAIN = "coord"
OWN_MESSAGE = "message"
"""The metadata key for our own message in an error whose text is etcd's."""


class Code(IntEnum):
    """The canonical status codes (google/rpc/code.proto) that a node returns, or passes on from
    another node."""

    CANCELLED = 1
    UNKNOWN = 2
    INVALID_ARGUMENT = 3
    DEADLINE_EXCEEDED = 4
    NOT_FOUND = 5
    ALREADY_EXISTS = 6
    PERMISSION_DENIED = 7
    RESOURCE_EXHAUSTED = 8
    FAILED_PRECONDITION = 9
    ABORTED = 10
    OUT_OF_RANGE = 11
    UNIMPLEMENTED = 12
    INTERNAL = 13
    UNAVAILABLE = 14
    DATA_LOSS = 15
    UNAUTHENTICATED = 16


class ServiceReason(StrEnum):
    """The reason why a node, and not the state machine, ends a call with an error."""

    NO_LEADER = "NO_LEADER"
    NOT_LEADER = "NOT_LEADER"  # metadata: leader, leader_address
    BUSY = "BUSY"  # metadata: retry_after_ms
    DISK_FULL = "DISK_FULL"
    LOG_TOO_LARGE = "LOG_TOO_LARGE"
    SHUTTING_DOWN = "SHUTTING_DOWN"
    OUTCOME_UNKNOWN = "OUTCOME_UNKNOWN"  # indefinite
    DEADLINE_TOO_SHORT = "DEADLINE_TOO_SHORT"
    DEADLINE = "DEADLINE"
    MESSAGE_TOO_LARGE = "MESSAGE_TOO_LARGE"
    UNIMPLEMENTED = "UNIMPLEMENTED"
    WRITES_BLOCKED = "WRITES_BLOCKED"  # metadata: why
    TOO_STALE = "TOO_STALE"  # metadata: age_ms, max_stale_ms
    TRANSFER_FAILED = "TRANSFER_FAILED"
    LEVEL_TOO_LOW = "LEVEL_TOO_LOW"  # metadata: level, needed
    MEMBERS_BEHIND = "MEMBERS_BEHIND"  # metadata: level
    UNKNOWN_FORWARDER = "UNKNOWN_FORWARDER"
    NO_AUTHORITY = "NO_AUTHORITY"
    VALUE_LOST = "VALUE_LOST"
    LARGE_VALUE = "LARGE_VALUE"
    INTERNAL = "INTERNAL"


class CallError(Exception):
    """An error that ends a call with a status. If it is `definite`, the operation certainly did not
    happen.

    `details` is a serialized google.rpc.Status from another node, which is sent instead of a new
    one."""

    def __init__(
        self,
        code: Code,
        reason: str,
        message: str,
        *,
        metadata: Mapping[str, str] | None = None,
        definite: bool = True,
        details: bytes = b"",
    ) -> None:
        super().__init__(message)
        self.code = code
        self.reason = reason
        self.message = message
        self.metadata = dict(metadata or {})
        self.definite = definite
        self.details = details


def no_leader() -> CallError:
    """The error if no leader became known in time. Nothing was done."""
    return CallError(
        Code.UNAVAILABLE,
        ServiceReason.NO_LEADER,
        "no leader: the cluster has lost its quorum or is holding an election; try again",
    )


def catching_up() -> CallError:
    """The error if a node's state is too old to decide about a call. Nothing was done.
    Clients retry this reason on another node."""
    return CallError(
        Code.UNAVAILABLE,
        ServiceReason.NO_LEADER,
        "this node has not caught up with the cluster's log yet; try again",
    )


def not_leader(leader_id: str | None, address: str) -> CallError:
    """The error if this node does not lead and must not forward the call. Nothing was done."""
    if leader_id is None:
        return no_leader()
    return CallError(
        Code.UNAVAILABLE,
        ServiceReason.NOT_LEADER,
        f"not the leader; the leader is {leader_id} at {address or 'an unknown address'}",
        metadata={"leader": leader_id, "leader_address": address},
    )


def busy(retry_after_ms: int, cause: str = "too many requests are waiting") -> CallError:
    """The error if too many requests are waiting already. Nothing was done."""
    return CallError(
        Code.RESOURCE_EXHAUSTED,
        ServiceReason.BUSY,
        f"{cause}; try again after {retry_after_ms} ms",
        metadata={"retry_after_ms": str(retry_after_ms)},
    )


def disk_full() -> CallError:
    """The error if the log can take no entry. Nothing was done."""
    return CallError(
        Code.RESOURCE_EXHAUSTED,
        ServiceReason.DISK_FULL,
        "writes are rejected until a majority of the nodes have free disk space",
    )


def log_too_large() -> CallError:
    """The error while the log waits for a snapshot and must not fill the disk until then. Nothing
    was done."""
    return CallError(
        Code.RESOURCE_EXHAUSTED,
        ServiceReason.LOG_TOO_LARGE,
        "the log is too large and has not been compacted by a snapshot yet, so requests that add "
        "data are rejected; reads, completions and deletes still work. Check the leader's log for "
        "snapshot failures",
    )


def shutting_down() -> CallError:
    """The error if this node is shutting down. Nothing was done; the client can ask another
    node."""
    return CallError(
        Code.UNAVAILABLE,
        ServiceReason.SHUTTING_DOWN,
        "this node is shutting down; try another node",
    )


def too_stale(age_ms: int | None, max_stale_ms: int) -> CallError:
    """The error if the applied state may be older than the caller accepts. The client can ask
    another node."""
    age = "of unknown age" if age_ms is None else f"up to {age_ms} ms old"
    return CallError(
        Code.UNAVAILABLE,
        ServiceReason.TOO_STALE,
        f"this node's data is {age}, but the request allows at most {max_stale_ms} ms",
        metadata={
            "age_ms": "unknown" if age_ms is None else str(age_ms),
            "max_stale_ms": str(max_stale_ms),
        },
    )


def unauthenticated(message: str, **metadata: str) -> CallError:
    """The error if a caller has not identified itself. Nothing was done."""
    return CallError(Code.UNAUTHENTICATED, "UNAUTHENTICATED", message, metadata=metadata)


def denied(message: str) -> CallError:
    """The error if a caller may not do something, whatever its roles. Nothing was done."""
    return CallError(Code.PERMISSION_DENIED, "PERMISSION_DENIED", message)


def no_credentials() -> CallError:
    """The error if a call to a secured cluster has no credentials at all. Nothing was done."""
    return CallError(
        Code.UNAUTHENTICATED,
        "UNAUTHENTICATED",
        "this cluster requires credentials: set COORD_TOKEN or COORD_CREDENTIALS, or pass a token "
        "to the client",
        metadata={"credentials": "missing"},
    )


def wrong_password() -> CallError:
    """The error if a user does not exist or the password is another one. Nothing was done."""
    return CallError(
        Code.UNAUTHENTICATED,
        "UNAUTHENTICATED",
        "invalid user name or password",
        metadata={"credentials": "password"},
    )


def too_fast(what: str, wait_s: float) -> CallError:
    """The error if somebody does something more often than is allowed. Nothing was done."""
    retry_after_ms = int(wait_s * 1_000) + 1
    return CallError(
        Code.RESOURCE_EXHAUSTED,
        ServiceReason.BUSY,
        f"{what}; try again after {retry_after_ms} ms",
        metadata={"retry_after_ms": str(retry_after_ms)},
    )


def unknown_forwarder(node_id: str) -> CallError:
    """The error if a call says that a node has forwarded it, but does not show the key of that
    node. Nothing was done."""
    return CallError(
        Code.UNAUTHENTICATED,
        ServiceReason.UNKNOWN_FORWARDER,
        f"cannot verify that node {node_id[:64]!r} forwarded this call",
    )


def outcome_unknown(message: str) -> CallError:
    """The error if the operation may have happened, or may still happen."""
    return CallError(Code.UNAVAILABLE, ServiceReason.OUTCOME_UNKNOWN, message, definite=False)


def value_lost(message: str, *, definite: bool) -> CallError:
    """The error if a response needs a stored value of which no node has an intact copy."""
    return CallError(Code.DATA_LOSS, ServiceReason.VALUE_LOST, message, definite=definite)


def deadline_passed() -> CallError:
    """The error if the caller's deadline passed before its request was logged. Nothing was done."""
    return CallError(
        Code.DEADLINE_EXCEEDED,
        ServiceReason.DEADLINE,
        "the deadline expired before the request was written to the log",
    )


def unimplemented(path: str) -> CallError:
    """The error if a newer client calls a method that this node does not know. Nothing was done."""
    return CallError(
        Code.UNIMPLEMENTED,
        ServiceReason.UNIMPLEMENTED,
        f"this node has no method {path}",
    )


def message_too_large(size: int, limit: int, *, like_etcd: bool = False) -> CallError:
    """The error if a request is larger than a node accepts. Nothing was done. With `like_etcd`, the
    code and the text are those of etcd's server, and our own text is in the metadata."""
    message = f"the request is {size} bytes; at most {limit} are allowed"
    metadata = {"size": str(size), "limit": str(limit)}
    if not like_etcd:
        return CallError(
            Code.INVALID_ARGUMENT,
            ServiceReason.MESSAGE_TOO_LARGE,
            message,
            metadata=metadata,
        )
    return CallError(
        Code.RESOURCE_EXHAUSTED,
        ServiceReason.MESSAGE_TOO_LARGE,
        f"grpc: received message larger than max ({size} vs. {limit})",
        metadata={**metadata, OWN_MESSAGE: message},
    )


def invalid(message: str, field: str = "") -> CallError:
    """The error if the request breaks a rule. Nothing was done."""
    return CallError(
        Code.INVALID_ARGUMENT,
        "INVALID_ARGUMENT",
        message,
        metadata={"field": field} if field else None,
    )


def level_too_low(what: str, level: int, needed: int) -> CallError:
    """The error if the cluster's feature level does not support the request yet. Nothing was
    done."""
    return CallError(
        Code.FAILED_PRECONDITION,
        ServiceReason.LEVEL_TOO_LOW,
        f"{what} needs feature level {needed}, but the cluster is at level {level}: upgrade every "
        "node, then run `coord cluster level raise`",
        metadata={"level": str(level), "needed": str(needed)},
    )


def members_behind(level: int, said: str) -> CallError:
    """The error if the build of some member does not support a feature level. Nothing was done."""
    return CallError(
        Code.FAILED_PRECONDITION,
        ServiceReason.MEMBERS_BEHIND,
        f"feature level {level} must be supported by every member: {said}",
        metadata={"level": str(level)},
    )


def no_authority(node_id: str) -> CallError:
    """Return the error for a node that cannot sign certificates."""
    return CallError(
        Code.FAILED_PRECONDITION,
        ServiceReason.NO_AUTHORITY,
        f"the leader {node_id} has no matching CA key, so it cannot issue certificates to joining "
        "nodes: create the new node's files with `coord init --add` (docs/operations/security.md), "
        "or run `coord leader transfer` to a node that has the key",
    )


def large_value() -> CallError:
    """The error if a response has a pointer, and its request does not accept pointers."""
    return CallError(
        Code.FAILED_PRECONDITION,
        ServiceReason.LARGE_VALUE,
        "the response has a value of more than 1 MiB, and the request does not accept pointers: "
        "set accept_pointers and use Blobs/Read; `coord blob list --owned` shows the value's name "
        "and task, and `coord blob get NAME --task ID` fetches it",
    )


def internal() -> CallError:
    """The error for a bug. The cause is in the node's log, not in the response."""
    return CallError(
        Code.INTERNAL,
        ServiceReason.INTERNAL,
        "internal error; see the node's log for details",
        definite=False,
    )


def response_too_large(limit: int, advice: str = "request less data at a time") -> CallError:
    """The error if the response would be larger than a node sends. Nothing was done."""
    return CallError(
        Code.RESOURCE_EXHAUSTED,
        ServiceReason.MESSAGE_TOO_LARGE,
        f"the response would exceed {limit} bytes; {advice}",
        metadata={"limit": str(limit)},
    )
