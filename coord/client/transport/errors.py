"""The client's exceptions. Each indicates whether the operation did not take effect
(`DefiniteError`), or may have or still may (`IndefiniteError`).

On the wire, an error is a gRPC status with a google.rpc.ErrorInfo detail in the domain "coord". If
the transport failed or a proxy responded, the detail is missing and the status code determines the
exception.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import Any, Final

import grpc
from google.rpc import error_details_pb2, status_pb2  # type: ignore[import-untyped]

from coord.client.transport.wording import not_connected, not_trusted, own_words
from coord.pb import errors_pb2

ERROR_DOMAIN = "coord"
_DETAILS_KEY = "grpc-status-details-bin"
# gRPC core says this when it never had a connection. So nothing was sent.
_NEVER_SENT = (
    *("failed to connect", "connections to all backends failing", "dns resolution failed"),
    "errors resolving",
)


class CoordError(Exception):
    """Base class of all client errors.

    `reason` is a stable code such as STALE_FENCING_TOKEN or NO_LEADER, and `metadata` holds the
    details. If `retryable` is true, the same call may succeed later.
    """

    def __init__(
        self,
        message: str = "",
        reason: str = "",
        metadata: Mapping[str, str] | None = None,
        retryable: bool = False,
    ) -> None:
        super().__init__(message)
        self.message = message
        self.reason = reason
        self.metadata: dict[str, str] = dict(metadata or {})
        self.retryable = retryable
        self.read_only = False

    @property
    def definite(self) -> bool:
        """True if the operation definitely did not take effect. Always true for reads
        (`read_only`), which change nothing."""
        return isinstance(self, DefiniteError) or self.read_only

    @property
    def retry_after_ms(self) -> int:
        """The delay that the cluster requests before a retry, or 0 if it gave none."""
        return _integer(self.metadata, "retry_after_ms")

    def copy(self) -> CoordError:
        """Return a copy of the error. Raising one instance in many asyncio tasks would accumulate
        their tracebacks."""
        own: CoordError = type(self).__new__(type(self))
        own.args = self.args
        own.__dict__.update(self.__dict__)
        own.__cause__ = self.__cause__
        return own


class DefiniteError(CoordError):
    """The operation did not take effect and never will."""


class IndefiniteError(CoordError):
    """The operation may have taken effect, or may still do so."""


class InvalidArgumentError(DefiniteError):
    """The request is malformed, is too large, or exceeds a fixed limit."""


class NotFoundError(DefiniteError):
    """The task, queue, lock or other resource does not exist."""


class StaleFencingTokenError(DefiniteError):
    """The fencing token is no longer valid, because the task or lock was released or has a new
    holder."""

    @property
    def current(self) -> int:
        """The current fencing token, or 0 if the task or lock is not held."""
        return _integer(self.metadata, "current")


class FailedPreconditionError(DefiniteError):
    """The resource is not in a state that allows the call. For example, the task has already
    finished or the lock is not held."""


class RevisionError(DefiniteError):
    """The revision has been compacted or is in the future."""


class OffsetError(DefiniteError):
    """Retention has removed the offset, or it is beyond the end of the topic."""

    @property
    def first_offset(self) -> int:
        """The lowest offset from which the topic can be read."""
        return _integer(self.metadata, "first_offset")


class SessionExpiredError(DefiniteError):
    """The session has ended. Its locks were released and its tasks requeued."""


class ResourceExhaustedError(DefiniteError):
    """The cluster has no capacity for the request, because a disk is full or a limit is reached."""


class UnauthenticatedError(DefiniteError):
    """The credentials are missing, invalid, expired or revoked, or the node could not prove that it
    belongs to the cluster."""


class PermissionDeniedError(DefiniteError):
    """The caller's roles do not allow the call."""


class BusyError(DefiniteError):
    """The client or node has too many requests in flight. Retry after `retry_after_ms`."""


class NoLeaderError(DefiniteError):
    """No leader was found in time. Nothing was proposed to the log."""


class UnavailableError(DefiniteError):
    """No node could be reached, or a node rejected the call before processing it."""


class TooStaleError(UnavailableError):
    """None of the responding nodes had data as fresh as the read requires."""


class ClientClosedError(DefiniteError):
    """The client was closed, or is being used in a process that was forked after its creation."""


class UnimplementedError(DefiniteError):
    """The node does not support the call."""


class LockNotAcquiredError(DefiniteError):
    """The lock could not be acquired in time."""


class TaskFailedError(DefiniteError):
    """The task finished without a result. Raised by `result()`. `state` is "DEAD" or
    "CANCELLED"."""

    def __init__(self, message: str, *, task_id: str, state: str, last_error: str) -> None:
        super().__init__(message, "TASK_FAILED", {"task_id": task_id, "state": state})
        self.task_id = task_id
        self.state = state
        self.last_error = last_error


class WorkflowFailedError(DefiniteError):
    """The workflow finished without a result. `state` is "FAILED", "CANCELLED" or "TIMED_OUT", or
    "COMPLETED" if its output node was skipped."""

    def __init__(self, message: str, *, workflow_id: str, state: str, last_error: str) -> None:
        super().__init__(message, "WORKFLOW_FAILED", {"workflow_id": workflow_id, "state": state})
        self.workflow_id = workflow_id
        self.state = state
        self.last_error = last_error


class BackupFailedError(DefiniteError):
    """A backup could not be transferred or stored. The destination has no partial file."""


class OutcomeUnknownError(IndefiniteError):
    """The request was sent, but its outcome is unknown."""


class DeadlineError(IndefiniteError):
    """The timeout expired while the request was in flight."""


class ValueLostError(IndefiniteError):
    """The response needs a stored value, such as a payload or a result, of which no node has an
    intact copy. Restore a backup, or delete what the value belongs to."""


class InternalError(IndefiniteError):
    """The node encountered an unexpected error. See its log for details."""


_STATUS_CODES: dict[int, grpc.StatusCode] = {code.value[0]: code for code in grpc.StatusCode}

_PROPERTIES: Final[Any] = errors_pb2.properties

# The reasons that mean more than their status codes say.
_KINDS: dict[int, type[CoordError]] = {
    errors_pb2.REASON_SESSION_NOT_FOUND: SessionExpiredError,
    errors_pb2.REASON_STALE_FENCING_TOKEN: StaleFencingTokenError,
    errors_pb2.REASON_OFFSET_OUT_OF_RANGE: OffsetError,
    errors_pb2.REASON_BUSY: BusyError,
    errors_pb2.REASON_NO_LEADER: NoLeaderError,
    errors_pb2.REASON_NOT_LEADER: NoLeaderError,
    errors_pb2.REASON_TOO_STALE: TooStaleError,
    errors_pb2.REASON_VALUE_LOST: ValueLostError,
    errors_pb2.REASON_INTERNAL: InternalError,
}
_DEFINITE_KINDS: dict[grpc.StatusCode, type[CoordError]] = {
    grpc.StatusCode.INVALID_ARGUMENT: InvalidArgumentError,
    grpc.StatusCode.NOT_FOUND: NotFoundError,
    grpc.StatusCode.ALREADY_EXISTS: FailedPreconditionError,
    grpc.StatusCode.FAILED_PRECONDITION: FailedPreconditionError,
    grpc.StatusCode.OUT_OF_RANGE: RevisionError,
    grpc.StatusCode.RESOURCE_EXHAUSTED: ResourceExhaustedError,
    grpc.StatusCode.UNIMPLEMENTED: UnimplementedError,
    grpc.StatusCode.UNAUTHENTICATED: UnauthenticatedError,
    grpc.StatusCode.PERMISSION_DENIED: PermissionDeniedError,
    grpc.StatusCode.DEADLINE_EXCEEDED: UnavailableError,
    grpc.StatusCode.UNAVAILABLE: UnavailableError,
}


def _reasons() -> dict[str, tuple[type[CoordError], bool]]:
    """Return the error and whether it is retryable, for every reason that nodes give. The list is
    in proto/coord/v1/errors.proto."""
    found: dict[str, tuple[type[CoordError], bool]] = {}
    for value in errors_pb2.Reason.DESCRIPTOR.values[1:]:  # the first is no reason
        about = value.GetOptions().Extensions[_PROPERTIES]
        usual = _DEFINITE_KINDS.get(_STATUS_CODES[about.code], InternalError)
        kind = _KINDS.get(value.number, OutcomeUnknownError if about.indefinite else usual)
        found[value.name.removeprefix("REASON_")] = (kind, about.retryable)
    return found


# The reasons of this client itself, which never travel.
REASONS: Final[dict[str, tuple[type[CoordError], bool]]] = {
    **_reasons(),
    "UNREACHABLE": (UnavailableError, True),
    "DEADLINE_EXCEEDED": (DeadlineError, True),
}

# The errors where only the code is known: somebody else has answered, or nobody.
_CODES: Final[dict[grpc.StatusCode, tuple[type[CoordError], bool]]] = {
    **{code: (kind, False) for code, kind in _DEFINITE_KINDS.items()},
    grpc.StatusCode.DEADLINE_EXCEEDED: (DeadlineError, True),
    grpc.StatusCode.UNAVAILABLE: (OutcomeUnknownError, True),
    grpc.StatusCode.CANCELLED: (OutcomeUnknownError, True),
    grpc.StatusCode.ABORTED: (OutcomeUnknownError, True),
}


def from_reason(reason: str, message: str, metadata: Mapping[str, str] | None = None) -> CoordError:
    """Return the error for a reason that the cluster gave. For an unknown reason, the metadata
    `definite` says whether the error is definite. Without it, the error is indefinite."""
    known = REASONS.get(reason)
    if known is not None:
        kind, retryable = known
        return kind(message, reason, metadata, retryable)
    definite = (metadata or {}).get("definite") == "true"
    return (DefiniteError if definite else IndefiniteError)(message, reason, metadata)


def from_rpc_error(error: grpc.RpcError) -> CoordError:
    """Return the error for a failed gRPC call.

    The new error is raised in the place of the old one and keeps that as its context. Its traceback
    refers to the call, and this to its channel. A closed channel goes on connecting until nothing
    refers to it, so the traceback must not wait for a collection of garbage."""
    error.__traceback__ = None
    trailing: Iterable[Any] = error.trailing_metadata() or ()
    details = [value for key, value in trailing if key == _DETAILS_KEY]
    return _from_code(error.code(), error.details() or "", details)


def from_status(code: int, message: str, details: bytes) -> CoordError:
    """Return the error for a call that failed with this gRPC status code and google.rpc.Status."""
    return _from_code(_STATUS_CODES.get(code, grpc.StatusCode.UNKNOWN), message, [details])


_OWN_MESSAGE = "message"  # the key in the metadata, where the text of an error is etcd's
_FAILED_WRITE: Final = "Internal error from Core"  # from grpc.aio, for a write to a broken stream


def _from_code(code: grpc.StatusCode, message: str, details: Sequence[bytes]) -> CoordError:
    if code is grpc.StatusCode.INTERNAL and message == _FAILED_WRITE:
        code, message = grpc.StatusCode.UNAVAILABLE, "connection closed"
    raw, message = message, own_words(message or code.name)
    info = _error_info(details)
    if info is not None:
        metadata = dict(info.metadata)
        return from_reason(info.reason, metadata.pop(_OWN_MESSAGE, message), metadata)
    if code is grpc.StatusCode.UNAVAILABLE and raw.lower().startswith(_NEVER_SENT):
        return _not_connected(raw)
    if code is grpc.StatusCode.RESOURCE_EXHAUSTED and "larger than max" in raw:
        return InvalidArgumentError(message, "MESSAGE_TOO_LARGE")  # a bound of gRPC itself
    kind, retryable = _CODES.get(code, (InternalError, False))
    return kind(message, code.name, retryable=retryable)


_BY_CLIENT: Final = {"refused_by": "client"}


def no_trust(message: str) -> UnauthenticatedError:
    """Return the error for a node with which this client does not agree on a secure connection.
    Another node may be better."""
    return UnauthenticatedError(message, "UNAUTHENTICATED", _BY_CLIENT)


def is_no_trust(error: CoordError) -> bool:
    """Return whether the client itself has refused to talk to a node."""
    return isinstance(error, UnauthenticatedError) and error.metadata == _BY_CLIENT


def _not_connected(raw: str) -> CoordError:
    untrusted = not_trusted(raw)
    if untrusted:
        return no_trust(untrusted)
    return UnavailableError(not_connected(raw), "UNREACHABLE", retryable=True)


def _error_info(details: Sequence[bytes]) -> error_details_pb2.ErrorInfo | None:
    for value in details:
        for detail in status_pb2.Status.FromString(value).details:
            info = error_details_pb2.ErrorInfo()
            if detail.Unpack(info) and info.domain == ERROR_DOMAIN:
                return info
    return None


def _integer(metadata: Mapping[str, str], key: str) -> int:
    text = metadata.get(key, "")
    return int(text) if text.isdecimal() else 0
