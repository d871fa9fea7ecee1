"""Exceptions that handlers raise or catch, and errors at worker startup."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Final

from agentnode.base.durations import Duration, to_ms

MAX_RETRY_MS: Final = 366 * 86_400_000  # the longest time that the store lets anything wait


def check_retry_ms(name: str, value: object) -> int:
    """Return the value if it is a time that a task can wait. Raises TypeError or ValueError."""
    if isinstance(value, bool) or not isinstance(value, int):
        raise TypeError(f"{name} must be an integer, not {type(value).__name__}")
    if not 0 <= value <= MAX_RETRY_MS:
        raise ValueError(f"{name} must be 0 to {MAX_RETRY_MS}, not {value}")
    return value


class PermanentError(Exception):
    """Raise this in a handler when retrying cannot help. The task is dead immediately."""


class PayloadMismatchError(PermanentError):
    """A payload that does not fit the parameters of its handler, which has therefore not run."""


class InvalidMessageError(PermanentError):
    """A message or reply does not match the type that the handler expects. The message is consumed,
    so a handler that catches this error can continue with the next one."""


class ApprovalRejectedError(PermanentError):
    """A person has rejected the content of `ctx.approve`. `by` and `reason` may be empty. Unless
    the handler catches this error, the task is dead."""

    def __init__(self, name: str, by: str = "", reason: str = "") -> None:
        super().__init__(name, by, reason)
        self.name, self.by, self.reason = name, by, reason

    def __str__(self) -> str:
        text = f"approval {self.name!r} was rejected" + (f" by {self.by}" if self.by else "")
        return f"{text}: {self.reason}" if self.reason else text


class RetryLater(Exception):  # noqa: N818 - reads as the instruction it is
    """Raise this in a handler to end the attempt and retry after `after_ms`."""

    def __init__(self, after_ms: Duration, message: str = "") -> None:
        self.after_ms = check_retry_ms("after_ms", to_ms(after_ms))
        super().__init__(message or f"the handler requested a retry in {self.after_ms} ms")


class ServiceFault(Exception):  # noqa: N818 - a fault of the service, not an error of the handler
    """Raise this in a handler when the service protected by the task's limits has failed. The
    circuit breakers of those limits count the failure.

    The task is retried after `retry_after_ms` if given, and otherwise after its backoff.
    """

    def __init__(self, message: str = "", *, retry_after_ms: Duration | None = None) -> None:
        self.retry_after_ms = to_ms(retry_after_ms)
        if self.retry_after_ms is not None:
            check_retry_ms("retry_after_ms", self.retry_after_ms)
        super().__init__(message or "the service has failed")


class Overloaded(ServiceFault):
    """Raise this in a handler when a service asks you to retry later, as with HTTP 429.

    The task is retried after `retry_after_ms` if given, and otherwise after its backoff. A task's
    first 100 overloads do not use up an attempt. Circuit breakers count each one as a ServiceFault.
    """

    def __init__(self, message: str = "", *, retry_after_ms: Duration | None = None) -> None:
        super().__init__(message or "the service is overloaded", retry_after_ms=retry_after_ms)


class TaskCancelledError(Exception):
    """The attempt was cancelled, because it lost its lease, timed out, or its worker is shutting
    down.

    The handler may clean up and save a checkpoint, but must not start further side effects.
    """


class UnfinishedSideEffectError(Exception):
    """An earlier attempt began a side effect but did not record its outcome.

    The effect may or may not have happened. Check with the external system, or call `once` with
    `repeatable=True` if repeating it is harmless.
    """

    def __init__(
        self, name: str, attempt: int, worker: str = "", begun_unix_ms: int = 0, raised: str = ""
    ) -> None:
        by = f"attempt {attempt} on {worker}" if worker else f"attempt {attempt}"
        text = f"side effect {name!r} was started by {by}, but its outcome was not recorded"
        cause = f" (it raised {raised})" if raised else ""
        remedy = "before a retry, make the handler catch this error or pass repeatable=True"
        super().__init__(f"{text}{cause}; {remedy}")
        self.name = name
        self.attempt = attempt
        self.worker = worker
        self.begun_unix_ms = begun_unix_ms  # 0: not known


class ReplayError(PermanentError):
    """A restarted handler cannot be replayed from its recorded history. The message names the call
    and how to fix it. The task is dead even if the handler catches this error; fix the code and
    retry the task."""


class StepFailedError(Exception):
    """The replayed failure of a step or side effect whose original exception could not be fully
    reconstructed. Where possible, it also derives from the original class."""

    type_name: str = ""  # the class name of the original exception
    has_its_type: bool = False  # whether this is also an instance of that class


class StepRunningError(Exception):
    """A call started while another with the same key, or the same step in another thread, was still
    running. Give each call its own key: `ctx.step(fetch, url, key="second")`."""

    def __init__(self, key: str) -> None:
        super().__init__(f"step {key!r} is already running: give each call its own key")
        self.key = key


class InsideStepError(RuntimeError):
    """A call that suspends or restarts the task, such as `ctx.wait` or `ctx.call`, was made inside
    a step or side effect. Make it in the handler instead."""


class TaskSuspended(BaseException):
    """Unwinds a handler when its task suspends, as in `ctx.wait` or `ctx.sleep`. The handler
    restarts from the beginning when the wait ends. `except Exception` does not catch this. In a
    coroutine, it is also an `asyncio.CancelledError`."""


class TaskRestarting(BaseException):
    """Unwinds a handler that has called `ctx.restart` with these arguments."""

    def __init__(self, by_position: Sequence[object], by_name: Mapping[str, object]) -> None:
        super().__init__("the handler restarts")
        self.by_position, self.by_name = by_position, by_name


class WaitTimeoutError(TimeoutError):
    """A wait timed out before a signal, a message or a reply arrived."""


class SideEffectNotDoneError(Exception):
    """Raise this inside `once` when the side effect definitely did not happen, so that it can be
    retried."""


class NotConnectedError(Exception):
    """A task was submitted while its agent had no cluster to connect to."""


class LoadError(Exception):
    """The handlers could not be loaded. The message names the registry and the cause."""


class WorkerRefusedError(Exception):
    """The cluster rejected this worker's request, and retrying would not help."""


class ClusterUnreachableError(Exception):
    """No node responded within the worker's connection timeout at startup."""
