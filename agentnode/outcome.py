"""The end of a handler as a value. No exception of a handler travels through the worker."""

from __future__ import annotations

import concurrent.futures
import traceback
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

import coord.client
from agentnode.errors import (
    MAX_RETRY_MS,
    PermanentError,
    RetryLater,
    ServiceFault,
    TaskCancelledError,
    TaskSuspended,
)
from agentnode.prerequisites import NOTHING, Prerequisites
from coord.pb.workflow_pb2 import Commit

# The store accepts 16 KiB, but people have to read the error.
MAX_ERROR_BYTES = 8_192
_TRACEBACK_FRAMES = 8
# The number of frames that are searched for those: endless recursion has very many.
_FRAMES_LOOKED_AT = 64
# The frames of these are no code of the user. Calls of a context in a thread go through futures.
_OWN_PACKAGES = (
    Path(__file__).parent,
    Path(coord.client.__file__).parents[1],
    Path(concurrent.futures.__file__).parent,
)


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
    of the task protect."""

    error: str
    retryable: bool = True
    retry_after_ms: int | None = None
    fault: bool = False


@dataclass(frozen=True, slots=True)
class Stopped:
    """The end of a handler that stopped because it was told to."""


@dataclass(frozen=True, slots=True)
class Unhandled:
    """A task for which this worker has no handler. Another worker may have one."""

    reason: str


@dataclass(frozen=True, slots=True)
class Suspended:
    """The end of a handler that waits. Its task is in nobody's hands already."""

    waits_for: str


Outcome = Done | Failed | Stopped | Unhandled | Suspended


def give_up_locks(locks: Sequence[coord.client.LockGrant]) -> None:
    """Let the handler's client forget locks, and release those that no commit has released."""
    for grant in locks:
        grant.lost.set_soon()


def from_exception(error: BaseException, permanent: tuple[type[BaseException], ...]) -> Outcome:
    """Return what an exception from a handler means. An unknown exception is worth another attempt.

    This function never raises, although the exception may be of any class, and its methods may
    raise too."""
    try:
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
        case RetryLater():
            return _retry_later(error)
        case ServiceFault():
            after_ms = error.retry_after_ms
            known = after_ms if type(after_ms) is int and 0 <= after_ms <= MAX_RETRY_MS else None
            return Failed(describe(error), retry_after_ms=known, fault=True)
        case PermanentError():
            return Failed(describe(error), retryable=False)
        case _:
            return Failed(describe(error), retryable=not isinstance(error, permanent))


def _retry_later(error: RetryLater) -> Failed:
    after_ms = error.after_ms
    if type(after_ms) is not int or not 0 <= after_ms <= MAX_RETRY_MS:
        return Failed(bounded(f"RetryLater needs after_ms of 0 to {MAX_RETRY_MS} as an integer"))
    return Failed(bounded(text_of(error)), retryable=True, retry_after_ms=after_ms)


def describe(error: BaseException) -> str:
    """Return the type, the message and the innermost frames of the user's code, as text of bounded
    size."""
    head = f"{_type_name(error)}: {text_of(error)}"
    return bounded(f"{head}\n{_frames(error)}".rstrip())


def text_of(error: BaseException) -> str:
    """Return the message of an exception, bounded in size. The text says so if there is no message
    to be had."""
    try:
        # `str` may return a subclass with its own methods. Its slices are plain texts.
        return str.__getitem__(str(error), slice(MAX_ERROR_BYTES))
    except BaseException as second:
        return f"(its text cannot be had: that raised {_type_name(second)})"


def _frames(error: BaseException) -> str:
    try:
        frames = [
            frame
            for frame in traceback.extract_tb(error.__traceback__, limit=-_FRAMES_LOOKED_AT)
            if not any(map(Path(frame.filename).is_relative_to, _OWN_PACKAGES))
        ]
        return "".join(traceback.format_list(frames[-_TRACEBACK_FRAMES:]))
    except BaseException:
        return ""  # source lines come from loaders, which anybody may have written


def _type_name(error: BaseException) -> str:
    name = type.__getattribute__(type(error), "__name__")
    return str(name)[:200]


def bounded(text: str, limit: int = MAX_ERROR_BYTES) -> str:
    """Return at most `limit` bytes of UTF-8 of this text, without cutting a character."""
    data = text[: limit + 1].encode("utf-8", "replace")
    if len(data) <= limit:
        return data.decode()
    return data[: limit - 3].decode("utf-8", "ignore") + "..."
