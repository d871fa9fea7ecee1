"""The end of a handler as a value. No exception of a handler travels through the worker."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import cast

import coord.client
from agentnode.base.masking import masked
from agentnode.base.mistakes import rate_limit_hint
from agentnode.base.outage import outage_delay_ms
from agentnode.base.prerequisites import NOTHING, Prerequisites
from agentnode.base.quota import is_cluster_full
from agentnode.errors import (
    MAX_RETRY_MS,
    Overloaded,
    PermanentError,
    RetryLater,
    ServiceFault,
    TaskCancelledError,
    TaskSuspended,
)
from agentnode.interpreter.tracebacks import format_frames
from coord.common.causes import OF_REPLAY, ReturnCause
from coord.common.records import dataclass
from coord.pb.workflow_pb2 import Commit

# The store accepts 16 KiB, but people have to read the error.
MAX_ERROR_BYTES = 8_192
_RELATED_ERRORS = 4  # causes, or other members of a group, that an error names
_RELATED_ERROR_BYTES = 500


@dataclass(frozen=True, slots=True)
class Done:
    """The end of a handler that returned. `result` is to be committed, with what it leaves to other
    tasks of its workflow. The `prerequisites` come before that. `locks` are those that the
    commit releases; see `give_up_locks`."""

    result: bytes
    commit: Commit | None = None
    prerequisites: Prerequisites = NOTHING
    locks: Sequence[coord.client.LockGrant] = ()


@dataclass(frozen=True, slots=True)
class Failed:
    """The end of an attempt that failed. `fault` means that the service has failed which the limits
    of the task protect. An `overloaded` attempt does not count against `max_attempts`. The
    `unused_budgets` are not charged the task's estimate."""

    error: str
    retryable: bool = True
    retry_after_ms: int | None = None
    fault: bool = False
    overloaded: bool = False
    unused_budgets: Sequence[str] = ()


@dataclass(frozen=True, slots=True)
class Stopped:
    """The end of a handler that stopped because it was told to."""


@dataclass(frozen=True, slots=True)
class Unhandled:
    """A task that this worker cannot handle, although another one may. It has no handler for it,
    the payload does not fit the code whose fingerprint is `rejected_by`, or the cluster is full.
    The `cause` tells the cluster which of these it is."""

    reason: str
    rejected_by: str = ""
    cause: str = ReturnCause.OTHER
    delay_ms: int = 0  # until the task is ready again; 0 means a growing backoff

    @property
    def changed(self) -> bool:
        """True if the replay cannot continue, for example because the code has changed."""
        return self.cause in OF_REPLAY


@dataclass(frozen=True, slots=True)
class Suspended:
    """The end of a handler that waits. Its task is in nobody's hands already."""

    waits_for: str


@dataclass(frozen=True, slots=True)
class Restarted:
    """The end of a handler that is to start afresh with this input. `form` is a `PayloadForm`."""

    state: bytes
    form: int
    labels: dict[str, str] | None = None  # an agent's, which come with its `tenant`
    tenant: str = ""


Outcome = Done | Failed | Stopped | Unhandled | Suspended | Restarted


class HeldBackError(ValueError):
    """A declaration cannot start without orphaning stored data, or taking that of another one. A
    task that raises this waits in its queue."""


class ReplayAgainError(Exception):
    """Ends an execution without using an attempt, so that the next one starts from the journal."""


_HELD_BACK_MS = 5_000
_REPLAY_AGAIN_MS = 500
CLUSTER_FULL = Unhandled("the cluster is full: see `coord status`")


def give_up_locks(locks: Sequence[coord.client.LockGrant]) -> None:
    """Let the handler's client forget locks, and release those that no commit has released."""
    for grant in locks:
        grant.lost.set_soon()


def from_exception(error: BaseException, permanent: tuple[type[BaseException], ...]) -> Outcome:
    """Return what an exception from a handler means. An unknown exception is worth another attempt.

    This function never raises, although the exception may be of any class, and its methods may
    raise too."""
    try:
        if all(map(is_cluster_full, members_of(error))):
            return CLUSTER_FULL
        if type(error) is ReplayAgainError:
            return Unhandled(bounded(str(error)), delay_ms=_REPLAY_AGAIN_MS)
        if type(error) is HeldBackError:
            return Unhandled(bounded(str(error)), delay_ms=_HELD_BACK_MS)
        return _meaning(error, permanent)
    except BaseException as second:
        return Failed(
            f"the handler raised {_type_name(error)}, which cannot be described"
            f" (that raised {_type_name(second)})"
        )


def _meaning(error: BaseException, permanent: tuple[type[BaseException], ...]) -> Outcome:
    match error:
        case TaskCancelledError():
            return Stopped()
        case TaskSuspended():
            return Suspended(text_of(error))
        case BaseExceptionGroup() if (waits := error.subgroup(TaskSuspended)) is not None:
            return _meaning(waits.exceptions[0], permanent)  # it was in an asyncio.TaskGroup
        case BaseExceptionGroup():
            return _group_meaning(error, permanent)
        case RetryLater():
            return _retry_later(error)
        case ServiceFault():
            after_ms = error.retry_after_ms
            known = after_ms if type(after_ms) is int and 0 <= after_ms <= MAX_RETRY_MS else None
            overloaded = isinstance(error, Overloaded)
            return Failed(describe(error), True, known, fault=True, overloaded=overloaded)
        case PermanentError():
            return Failed(describe(error), retryable=False)
        case _:
            hint = f"\n{rate_limit_hint(error)}".rstrip()
            text = describe(error, MAX_ERROR_BYTES - len(hint)) + hint
            retryable = not isinstance(error, permanent)
            return Failed(text, retryable, fault=retryable and outage_delay_ms(error) is not None)


def _group_meaning(
    group: BaseExceptionGroup[BaseException], permanent: tuple[type[BaseException], ...]
) -> Outcome:
    """Combine the meanings of a group's members. One permanent error makes the task dead, the
    longest requested delay applies, and the attempt is free only if every member is an overload."""
    if isinstance(group, permanent):
        permanent = (BaseException,)
    meanings = [(_meaning(member, permanent), member) for member in members_of(group)]
    failed = [(one, member) for one, member in meanings if isinstance(one, Failed)]
    if not failed:
        return Stopped()
    failed.sort(key=lambda pair: (pair[0].retryable, pair[0].overloaded))
    first, failures = failed[0][0], [one for one, _ in failed]
    others = [f"Also raised: {_summary(member)}" for _, member in failed[1 : 1 + _RELATED_ERRORS]]
    if (more := len(failed) - 1 - len(others)) > 0:
        others.append(f"... and {more} more")
    delays = [one.retry_after_ms for one in failures if one.retry_after_ms is not None]
    return Failed(
        bounded("\n".join([first.error, *others])),
        first.retryable,
        max(delays, default=None),
        fault=any(one.fault for one in failures),
        overloaded=first.overloaded,
    )


def members_of(error: BaseException) -> Iterator[BaseException]:
    """Yield the exceptions in a group and its nested groups, or else the exception itself."""
    # `isinstance` would read `__class__`, which a handler's exception may override.
    if issubclass(type(error), BaseExceptionGroup):
        for member in cast("BaseExceptionGroup[BaseException]", error).exceptions:
            yield from members_of(member)
    else:
        yield error


def _retry_later(error: RetryLater) -> Failed:
    after_ms = error.after_ms
    if type(after_ms) is not int or not 0 <= after_ms <= MAX_RETRY_MS:
        return Failed(
            bounded(f"RetryLater requires after_ms to be an integer from 0 to {MAX_RETRY_MS}")
        )
    return Failed(bounded(text_of(error)), retryable=True, retry_after_ms=after_ms)


def describe(error: BaseException, limit: int = MAX_ERROR_BYTES) -> str:
    """Return the type, the message, the innermost frames of the user's code and the causes
    (`raise ... from`), as text of bounded size."""
    frames = bounded(_frames(error), MAX_ERROR_BYTES // 2)
    head = f"{_type_name(error)}: {text_of(error)}"
    if frames:  # a long message, such as the body of a response, must not displace them
        head = bounded(head, limit - len(frames.encode()))
    lines = [f"{head}\n{frames}".rstrip()]
    cause = error.__cause__
    while cause is not None and len(lines) <= _RELATED_ERRORS:
        lines.append(f"Caused by: {_summary(cause)}")
        cause = cause.__cause__
    return bounded("\n".join(lines), limit)


def _summary(error: BaseException) -> str:
    first = next(members_of(error))
    return bounded(f"{_type_name(first)}: {text_of(first)}", _RELATED_ERROR_BYTES)


def text_of(error: BaseException) -> str:
    """Return the message of an exception, bounded in size. The text says so if there is no message
    to be had."""
    try:
        # `str` may return a subclass with its own methods. Its slices are plain texts.
        return str.__getitem__(str(error), slice(MAX_ERROR_BYTES))
    except BaseException as second:
        return f"(message unavailable: converting it raised {_type_name(second)})"


def _frames(error: BaseException) -> str:
    try:
        return format_frames(error)
    except BaseException:
        return ""  # source lines come from loaders, which anybody may have written


def _type_name(error: BaseException) -> str:
    name = type.__getattribute__(type(error), "__name__")
    return str(name)[:200]


def bounded(text: str, limit: int = MAX_ERROR_BYTES) -> str:
    """Return at most `limit` bytes of UTF-8 of this text, without cutting a character. Secrets are
    masked first, because a part of one could not be recognized later."""
    data = masked(text)[: limit + 1].encode("utf-8", "replace")
    if len(data) <= limit:
        return data.decode()
    return data[: limit - 3].decode("utf-8", "ignore") + "..."
