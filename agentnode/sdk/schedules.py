"""The schedules that `Agent.schedule` declares."""

from __future__ import annotations

import time
from collections.abc import Callable, Coroutine, Mapping, Sequence
from dataclasses import replace
from datetime import tzinfo
from typing import Any, Final, TypedDict, TypeVar, overload

from agentnode.base.durations import Duration, to_ms
from agentnode.base.version import running_as
from agentnode.handler.registry import Registry
from agentnode.ownership.declared import Declared, digest
from agentnode.sdk.function import CoroutineTask, PlainTask, TaskFunction
from agentnode.sdk.workflow import WorkflowFunction
from coord.client import Client, Overlap, TaskSpec
from coord.client.deployments import declaring
from coord.client.owned.kinds import SCHEDULE
from coord.client.schedules.schedules import declared_in
from coord.client.schedules.types import overlap_number
from coord.common.task_options.conflicts import check_options
from coord.workflow.problems import did_you_mean

_MAX_MS: Final = 366 * 86_400_000
_MAX_QUEUES: Final = 16  # the cluster's limit

R = TypeVar("R")
Scheduled = TypeVar("Scheduled", bound=TaskFunction[..., Any] | WorkflowFunction[..., Any])


class ScheduleOptions(TypedDict, total=False):
    """The keyword options of a schedule. See `client.schedules.put`."""

    tz: str | tzinfo
    every_ms: Duration
    overlap: Overlap
    catch_up_ms: Duration
    jitter_ms: Duration
    paused: bool


class ScheduleDeclaration:
    """The decorator that `Agent.schedule` returns."""

    def __init__(
        self,
        registry: Registry,
        as_task: Callable[[Callable[..., Any]], Any],
        name: str,
        cron: str,
        arguments: tuple[Sequence[Any], Mapping[str, Any]],
        options: ScheduleOptions,
        queue: str = "default",
    ) -> None:
        _check(cron, options)
        if isinstance(arguments[0], str | bytes):
            raise TypeError(f"args must be a list of arguments: write args=[{arguments[0]!r}]")
        self._registry, self._as_task, self._queue = registry, as_task, queue
        self._name, self._cron, self._arguments, self._options = name, cron, arguments, options

    @overload
    def __call__(self, function: Scheduled, /) -> Scheduled: ...
    @overload
    def __call__(  # type: ignore[overload-overlap]
        self, function: Callable[..., Coroutine[Any, Any, R]], /
    ) -> CoroutineTask[..., R]: ...
    @overload
    def __call__(self, function: Callable[..., R], /) -> PlainTask[..., R]: ...
    def __call__(self, function: Any, /) -> Any:
        """Declare the schedule, and return its task or workflow."""
        if not isinstance(function, TaskFunction | WorkflowFunction):
            function = self._as_task(function)
        name, owner, (args, kwargs) = self._name, self._owner(function), self._arguments
        if self._registry._declarations.is_taken("schedule", name):
            raise ValueError(f"two schedules are named {name!r}: rename one of them")
        try:
            target = function.as_scheduled(*args, **kwargs)
        except TypeError as error:
            raise TypeError(f"schedule {name!r}: {error}; check args= and kwargs=") from None
        task: TaskSpec | None = target.get("task")
        check_options("@agent.schedule", task or {}, f"schedule {name!r}: ")

        payload = target["input"] if task is None else task.payload
        settings = self._settings(function._signature.without_hints(payload))
        stored_name = self._registry._owners.add(replace(owner, settings=settings))

        async def put(client: Client) -> str:
            version, stored = self._registry.app_version, await stored_name(client)
            queues = list(dict.fromkeys((owner.queue, *self._registry.queues)))
            with running_as(version), declaring(version), declared_in(queues[:_MAX_QUEUES]):
                await function.define_limits(client)
                return await client.schedules.put(stored, self._cron, **target, **self._options)

        self._registry.schedules[name] = put
        self._registry._declared("schedule", name, function.name)
        return function

    def _owner(self, function: TaskFunction[..., Any] | WorkflowFunction[..., Any]) -> Declared:
        """A workflow has no queue, so that of its agent stands in."""
        if isinstance(function, TaskFunction):
            return function._as_owner(SCHEDULE, "", self._name)
        return Declared(SCHEDULE, "", function.name, self._queue, self._name, function.function)

    def _settings(self, payload: object) -> str:
        timing = [self._cron, *(str(self._options.get(one)) for one in ("tz", "every_ms"))]
        return digest(ascii([timing, payload]))


def _check(cron: object, options: ScheduleOptions) -> None:
    """Report mistakes when the module is imported, rather than when a worker connects."""
    from coord.common.cron import check_cron  # most agents have no schedule

    if not isinstance(cron, str):
        raise TypeError(
            'write @agent.schedule("0 3 * * *", name=...) or'
            " @agent.schedule(every_ms=minutes(5), name=...)"
        )
    known = ScheduleOptions.__annotations__
    if unknown := options.keys() - known.keys():
        raise TypeError(f"unknown option {min(unknown)!r}{did_you_mean(min(unknown), known)}")
    overlap_number(options.get("overlap", "allow"))
    given: Mapping[str, Any] = options
    for name, least in (("every_ms", 100), ("catch_up_ms", 1_000), ("jitter_ms", 0)):
        value = to_ms(given.get(name, least))
        if not isinstance(value, int) or not least <= value <= _MAX_MS:
            raise ValueError(
                f"{name} must be a timedelta or whole milliseconds, at least {least} and at most "
                f"366 days, not {value!r}"
            )
    if bool(cron) == ("every_ms" in options):
        raise TypeError("a schedule needs either a cron expression or every_ms")
    if cron:
        check_cron(cron, str(options.get("tz", "")), time.time_ns() // 1_000_000)
    elif options.get("tz"):
        raise TypeError("an interval has no time zone: use a cron expression")
