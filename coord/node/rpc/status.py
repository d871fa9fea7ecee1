"""The conversion of errors to gRPC: a status code, a text, and google.rpc.ErrorInfo in
`grpc-status-details-bin`.

ErrorInfo has the domain "coord" and a stable `reason`. Its metadata always contains `definite`:
"true" if nothing was changed, "false" if the operation may have happened or may still happen.
"""

from __future__ import annotations

import asyncio
from typing import Any, Final, NoReturn

import grpc
import grpc.aio
from google.protobuf import any_pb2
from google.protobuf.message import DecodeError
from google.rpc import error_details_pb2, status_pb2  # type: ignore[import-untyped]

from coord.core.base.refusal import Reason, Rejected
from coord.core.domains import shown_metadata, text_of
from coord.core.kv.lease_commands import TTL_TOO_LARGE
from coord.core.kv.transactions import TOO_MANY_OPS
from coord.node.runtime import errors
from coord.node.runtime.errors import DOMAIN, OWN_MESSAGE, CallError, Code, ServiceReason
from coord.node.runtime.gc import drop_frames
from coord.pb import errors_pb2, stream_pb2
from coord.replication.port import (
    BusyError,
    MembershipRefusedError,
    NotLeaderError,
    OutcomeUnknownError,
    ReplicationError,
    WriteBlock,
    WriteBlockedError,
)

DETAILS_KEY: Final = "grpc-status-details-bin"

_PROPERTIES: Final[Any] = errors_pb2.properties
# The status code of every reason, as listed in proto/coord/v1/errors.proto.
_CODES: Final[dict[str, Code]] = {
    value.name.removeprefix("REASON_"): Code(value.GetOptions().Extensions[_PROPERTIES].code)
    for value in errors_pb2.Reason.DESCRIPTOR.values[1:]  # the first value is not a reason
}
_GRPC_CODES: Final = {code: grpc.StatusCode[code.name] for code in Code}

_ETCD_TOO_LARGE: Final = "etcdserver: request is too large"
# etcd's own texts (api/v3rpc/rpctypes/error.go), because etcd clients compare them.
_ETCD: Final[dict[Reason, tuple[Code, str]]] = {
    Reason.REVISION_COMPACTED: (
        Code.OUT_OF_RANGE,
        "etcdserver: mvcc: required revision has been compacted",
    ),
    Reason.REVISION_IN_FUTURE: (
        Code.OUT_OF_RANGE,
        "etcdserver: mvcc: required revision is a future revision",
    ),
    Reason.LEASE_NOT_FOUND: (
        Code.NOT_FOUND,
        "etcdserver: requested lease not found",
    ),
    Reason.QUOTA_EXCEEDED: (
        Code.RESOURCE_EXHAUSTED,
        "etcdserver: mvcc: database space exceeded",
    ),
    Reason.KEY_NOT_FOUND: (Code.INVALID_ARGUMENT, "etcdserver: key not found"),
    Reason.DUPLICATE_KEY: (
        Code.INVALID_ARGUMENT,
        "etcdserver: duplicate key given in txn request",
    ),
}

# By the reason, and by the metadata `credentials` of our own error.
_ETCD_ACCESS: Final[dict[tuple[str, str], tuple[Code, str]]] = {
    (Reason.PERMISSION_DENIED, ""): (Code.PERMISSION_DENIED, "etcdserver: permission denied"),
    (Reason.UNAUTHENTICATED, ""): (Code.UNAUTHENTICATED, "etcdserver: invalid auth token"),
    (Reason.UNAUTHENTICATED, "missing"): (
        Code.INVALID_ARGUMENT,
        "etcdserver: user name is empty",
    ),
    (Reason.UNAUTHENTICATED, "password"): (
        Code.INVALID_ARGUMENT,
        "etcdserver: authentication failed, invalid user ID or password",
    ),
}


def code_of(reason: str) -> Code:
    """Return the status code for a reason."""
    return _CODES[reason]


def grpc_code(code: Code) -> grpc.StatusCode:
    """Return the same code as gRPC's own type."""
    return _GRPC_CODES[code]


def code_in(status: grpc.StatusCode) -> Code:
    """Return the code with which a call to another node ended."""
    return Code(status.value[0])


def refusal(rejected: Rejected) -> CallError:
    """Return the error that tells a caller about a refusal by the state machine."""
    return CallError(
        code_of(rejected.reason),
        rejected.reason.value,
        text_of(rejected),
        metadata=shown_metadata(rejected),
    )


def etcd_refusal(rejected: Rejected) -> CallError:
    """Return the same error as `refusal`, but with the status and the text that etcd would send."""
    error = refusal(rejected)
    if rejected.reason in _ETCD:
        error.code, error.message = _ETCD[rejected.reason]
    elif rejected == TTL_TOO_LARGE:
        error.code = Code.OUT_OF_RANGE
    elif rejected == TOO_MANY_OPS:
        error.metadata[OWN_MESSAGE] = (
            f"the transaction has too many operations: at most {error.metadata['limit']} are "
            "allowed in its conditions and in each branch, so split it"
        )
    elif rejected.reason is Reason.TOO_LARGE and "etcdserver" not in error.message:
        # etcd clients compare the whole text, so the details go into the metadata.
        error.metadata[OWN_MESSAGE] = error.message
        error.message = _ETCD_TOO_LARGE
    return error


def like_etcd(error: CallError) -> CallError:
    """Return a refusal by the rules for access with the status and the text that etcd would send,
    and our own text in the metadata. Other errors stay as they are."""
    shown = _ETCD_ACCESS.get((error.reason, error.metadata.get("credentials", "")))
    if shown is None or error.details or error.message.startswith("etcdserver:"):
        return error
    metadata = {**error.metadata, OWN_MESSAGE: error.message}
    return CallError(shown[0], error.reason, shown[1], metadata=metadata)


def replication_failure(error: ReplicationError) -> CallError:
    """Return the error that tells a caller about an exception from `propose` or `read_barrier`."""
    match error:
        case NotLeaderError():
            return errors.not_leader(error.leader_id, "")
        case BusyError():
            return errors.busy(error.retry_after_ms)
        case MembershipRefusedError():
            return CallError(code_of(error.reason), error.reason.value, str(error))
        case WriteBlockedError():
            return _blocked(error.reason)
        case OutcomeUnknownError():
            return errors.outcome_unknown(f"the outcome is unknown: {error}")
        case _:
            return CallError(
                Code.UNAVAILABLE,
                ServiceReason.NO_LEADER if error.definite else ServiceReason.OUTCOME_UNKNOWN,
                str(error),
                definite=error.definite,
            )


def _blocked(why: str) -> CallError:
    if why == WriteBlock.DISK_FULL:
        return errors.disk_full()
    return CallError(
        Code.UNAVAILABLE,
        ServiceReason.WRITES_BLOCKED,
        f"writes are temporarily rejected: {why}",
        metadata={"why": why},
    )


def details_of(error: CallError) -> bytes:
    """Return the serialized google.rpc.Status for `grpc-status-details-bin`."""
    info = error_details_pb2.ErrorInfo(
        reason=error.reason,
        domain=DOMAIN,
        metadata={**error.metadata, "definite": "true" if error.definite else "false"},
    )
    detail = any_pb2.Any()
    detail.Pack(info)
    status = status_pb2.Status(code=int(error.code), message=error.message, details=[detail])
    return bytes(status.SerializeToString())


def failure_message(error: CallError) -> stream_pb2.CallFailure:
    """Return an error as a stream reports it: the status with which a unary call would have
    ended."""
    return stream_pb2.CallFailure(
        code=int(error.code),
        message=error.message,
        details=error.details or details_of(error),
    )


async def abort(context: Any, error: CallError) -> NoReturn:
    """End the call with the status and the details of the error. Always raises, to leave the
    handler."""
    details = error.details or details_of(error)
    drop_frames(error)
    try:
        await context.abort(grpc_code(error.code), error.message, ((DETAILS_KEY, details),))
    except grpc.aio.AbortError as aborted:
        # gRPC stores it in the context, and its traceback grows until the handler exits.
        asyncio.get_running_loop().call_soon(drop_frames, aborted)
        raise
    except grpc.aio.BaseError:
        # The caller has disconnected meanwhile, so there is nobody to tell and nothing to log.
        raise asyncio.CancelledError from None
    raise AssertionError("abort raises")


def reason_in(details: bytes) -> str:
    """Return the reason in a serialized google.rpc.Status, or an empty text if it has none of
    ours."""
    info = error_details_pb2.ErrorInfo()
    try:
        status = status_pb2.Status.FromString(details)
    except DecodeError:
        return ""
    for detail in status.details:
        if detail.Is(info.DESCRIPTOR) and detail.Unpack(info) and info.domain == DOMAIN:
            return str(info.reason)
    return ""
