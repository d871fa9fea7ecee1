"""Exceptions of the worker runtime: those that a handler raises, those that it sees, and those of a
start."""

from __future__ import annotations

from typing import Final

from agentnode.durations import Duration, to_ms

MAX_RETRY_MS: Final = 366 * 86_400_000  # the longest time that the store lets anything wait


def check_retry_ms(name: str, value: object) -> int:
    """Return the value if it is a time that a task can wait. Raises TypeError or ValueError."""
    if isinstance(value, bool) or not isinstance(value, int):
        raise TypeError(f"{name} must be an integer, not {type(value).__name__}")
    if not 0 <= value <= MAX_RETRY_MS:
        raise ValueError(f"{name} must be 0 to {MAX_RETRY_MS}, not {value}")
    return value


class PermanentError(Exception):
    """Raise it in a handler when another attempt cannot help: the task is dead at once."""


class PayloadMismatchError(PermanentError):
    """A payload that does not fit the parameters of its handler, which has therefore not run."""


class RetryLater(Exception):  # noqa: N818 - reads as the instruction it is
    """Raise it in a handler to end this attempt and ask for the next one after `after_ms`."""

    def __init__(self, after_ms: Duration, message: str = "") -> None:
        self.after_ms = check_retry_ms("after_ms", to_ms(after_ms))
        super().__init__(message or f"the handler asked to be tried again in {self.after_ms} ms")


class ServiceFault(Exception):  # noqa: N818 - a fault of the service, not an error of the handler
    """Raise it in a handler when the service that the limits of its task protect has failed.
    The circuit breakers of these limits count it.

    The next attempt comes after `retry_after_ms`, or else after the task's backoff."""

    def __init__(self, message: str = "", *, retry_after_ms: Duration | None = None) -> None:
        self.retry_after_ms = to_ms(retry_after_ms)
        if self.retry_after_ms is not None:
            check_retry_ms("retry_after_ms", self.retry_after_ms)
        super().__init__(message or "the service has failed")


class Overloaded(ServiceFault):
    """Raise it in a handler when a service asks to be called again later, as with HTTP 429.

    The task is retried after `retry_after_ms`, or else after its backoff. The first 100 overloads
    of a task do not use up an attempt. Circuit breakers count each one as a ServiceFault."""

    def __init__(self, message: str = "", *, retry_after_ms: Duration | None = None) -> None:
        super().__init__(message or "the service is overloaded", retry_after_ms=retry_after_ms)


class TaskCancelledError(Exception):
    """The end of an attempt that was given up: its lease is lost, its time is over, or the worker
    is leaving.

    A handler may clean up and save a checkpoint. It must not start further side effects."""


class UnfinishedSideEffectError(Exception):
    """A side effect that an earlier attempt announced, without recording how it ended.

    The effect may have happened or not; only the outside world knows. Find out, or call `once` with
    `repeatable=True` where a repetition does no harm."""

    def __init__(
        self, name: str, attempt: int, worker: str = "", begun_unix_ms: int = 0, raised: str = ""
    ) -> None:
        by = f"attempt {attempt} on {worker}" if worker else f"attempt {attempt}"
        text = f"side effect {name!r} was begun by {by} and its outcome is not recorded"
        cause = f" (it raised {raised})" if raised else ""
        remedy = "before a retry, make the handler catch this error or pass repeatable=True"
        super().__init__(f"{text}{cause}; {remedy}")
        self.name = name
        self.attempt = attempt
        self.worker = worker
        self.begun_unix_ms = begun_unix_ms  # 0: not known


class ReplayError(PermanentError):
    """A restarted handler cannot be given what it observed before. The message names the call and
    the remedy. The task is dead even if the handler catches this; fix the code and retry it."""


class StepFailedError(Exception):
    """The replayed failure of a step or effect whose exception could not be rebuilt in full. Where
    possible, it also derives from the original class."""

    type_name: str = ""  # of the original exception
    has_its_type: bool = False  # it is an instance of that class


class StepRunningError(Exception):
    """A call that started while another with the same key was running, or in another thread the
    same step. Give each its own key: `ctx.step(fetch, url, key="second")`."""

    def __init__(self, key: str) -> None:
        super().__init__(f"step {key!r} is running already: give each of them a key of its own")
        self.key = key


class TaskSuspended(BaseException):
    """The end of a handler that waits (`ctx.wait`, `ctx.sleep`). It starts again from its top when
    the wait is over. `except Exception` does not catch this. In a coroutine, it is also an
    `asyncio.CancelledError`."""


class WaitTimeoutError(TimeoutError):
    """A wait that has ended without a signal."""


class SideEffectNotDoneError(Exception):
    """Raise it inside `once` when the effect certainly did not happen. It may then be tried
    again."""


class NotConnectedError(Exception):
    """A task was to be submitted, but no cluster is known to its agent."""


class LoadError(Exception):
    """A registry that could not be loaded. The message says which one, and why."""


class WorkerRefusedError(Exception):
    """A definite refusal by the cluster of what this worker asks for. Going on makes no sense."""


class ClusterUnreachableError(Exception):
    """A cluster of which no node answered within the time allowed for the first contact."""
