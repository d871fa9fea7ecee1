"""Agents: tasks as typed functions."""

from __future__ import annotations

import inspect
from collections.abc import Callable, Coroutine, Iterable, Mapping, Sequence
from contextlib import AbstractAsyncContextManager
from dataclasses import replace
from functools import cached_property, partial
from os import PathLike
from typing import Any, Concatenate, Literal, Unpack, overload

from agentnode.base.durations import Duration
from agentnode.errors import ClusterUnreachableError, WorkerRefusedError
from agentnode.handler.context import AsyncTaskContext, TaskContext
from agentnode.handler.registry import Handler, Registry, _RegistryHolder, checked_aliases, is_async
from agentnode.replay.journal.inputs.capture import checked_setting
from agentnode.sdk.budgets import WorkflowBudget
from agentnode.sdk.connections import Connections
from agentnode.sdk.declaring import declaration_of
from agentnode.sdk.events import checked_topic
from agentnode.sdk.function import CoroutineTask, P, PlainTask, R, TaskFunction
from agentnode.sdk.mailbox_keys import state_keys, with_name_parts
from agentnode.sdk.middleware.operation import Middleware, checked_middleware
from agentnode.sdk.nodes import Node
from agentnode.sdk.options import FunctionOptions, resolved
from agentnode.sdk.schedules import ScheduleDeclaration, ScheduleOptions
from agentnode.sdk.signature import TaskSignature
from agentnode.sdk.subscriptions import check_subscription
from agentnode.sdk.workflow import WorkflowFunction, WorkflowOptions, workflow_options
from coord.client import Client, CoordError, Credentials
from coord.client.mailboxes.types import check_mailbox
from coord.client.owned.kinds import SUBSCRIPTION
from coord.common.task_options.conflicts import check_options
from coord.embedded.directory import StoreError

# A program that only submits needs no worker.
lazy from agentnode.hosting.host import Host

Context = AsyncTaskContext

_EXPECTED = (CoordError, ClusterUnreachableError, WorkerRefusedError, StoreError, KeyboardInterrupt)


class Agent(_RegistryHolder):
    """An application's tasks and workflows. Declare tasks with the `@agent.task(...)` decorator:

        agent = Agent()

        @agent.task(queue="mail", retry=Retry(5))
        async def send(ctx: Context, address: str, text: str) -> str: ...

        if __name__ == "__main__":
            print(agent.run(send, "ada@example.org", text="Hello"))

    `agentnode run MODULE` starts a separate worker for them. `queue` is the default queue for the
    agent's tasks. With a `version`, each run stays on workers of the version that started it; see
    docs/guides/deploying.md.

    A replay must make exactly the calls that its run has recorded, or the run is parked; see
    docs/reference/replay-rules.md. `strict` and `on_change` accept only their defaults.

    `middleware` lists generator functions that run around submits, attempts, steps and effects,
    outermost first; see docs/guides/middleware.md.

    With `record_inputs`, steps and effects also record their arguments, with secret types masked.
    To redact more, pass a function that takes a step's name and its arguments as a dict, and
    returns what to record; see docs/guides/inspecting-runs.md.

    With an `events_topic`, the agent's queues publish a `QueueEvent` to that topic whenever a run
    needs a person; see docs/guides/notifications.md.
    """

    def __init__(
        self,
        *,
        queue: str = "default",
        version: str | None = "",
        on_change: Literal["park"] = "park",
        middleware: Iterable[Middleware] = (),
        record_inputs: bool | Callable[[str, dict[str, Any]], dict[str, Any] | None] = False,
        events_topic: str = "",
        strict: Literal[True] = True,
    ) -> None:
        if strict is not True:
            raise ValueError(
                f"strict={strict!r} is no longer supported, because every new run follows the"
                " strict replay rules. Remove the argument, and correct what `agentnode check`"
                " reports"
            )
        self.registry = Registry(version=version, on_change=on_change)
        self.registry._middleware = checked_middleware(middleware)
        self.registry._record_inputs = checked_setting(record_inputs)
        self.registry._events_topic = checked_topic(events_topic)
        self._queue = self.registry._queue = queue
        self._connections = Connections()

    @property
    def strict(self) -> bool:
        """Always true."""
        return True

    def run(
        self,
        function: TaskFunction[..., R] | WorkflowFunction[..., R],
        /,
        *args: Any,
        id: str | None = None,  # noqa: A002 - as in `WorkflowFunction.start`
        **kwargs: Any,
    ) -> R:
        """Run a task or workflow with a worker in this process, and return its result. It uses the
        same cluster as `serve`, and cannot be called on a running event loop.

        Repeating an interrupted call resumes its run. With an `id`, repeating a call also retries
        a failed run, and returns the result of a completed one for 14 days. An unfinished run is
        parked if the source of its handler or of a recorded step has changed.

        Raises TaskFailedError or WorkflowFailedError if the run fails, FailedPreconditionError if
        it is parked or an interrupted call without an `id` completed over ten minutes ago, and
        ValueError if `id` belongs to a different call.
        """
        try:
            result: R = self._host.run(function, args, kwargs, id)
        except _EXPECTED as error:
            # The message has the handler's frames, which those of the event loop would bury.
            error.__traceback__, error.__suppress_context__ = None, True
            raise
        return result

    def serve(
        self,
        *,
        slots: int | Literal["auto"] | None = None,
        queues: Sequence[str] = (),
        labels: Mapping[str, str] | None = None,
        resources: Mapping[str, int] | None = None,
        drain_timeout_ms: Duration | None = None,
        connect_timeout_ms: Duration | None = None,
        keep_releases: Literal[False] = False,
        pin_releases: bool | None = None,
        stop_timeout_ms: Duration | None = None,
    ) -> AbstractAsyncContextManager[Client]:
        """Run a worker on this event loop for the duration of a block: `async with agent.serve() as
        client:`. Meanwhile, any code in the process can submit tasks.

        It uses the cluster of a `connect` block, a test cluster, COORD_ENDPOINTS or credentials,
        and otherwise the embedded store in `./.coord` or COORD_DIR. Raises ClusterUnreachableError
        if a configured cluster is down.

        The options are those of `agentnode run`. `slots` defaults to 100, or to 8 if all handlers
        run in threads. The drain and connect timeouts default to 5 seconds.

        Unless `pin_releases` is given, a run is parked if the source of its handler or of a
        recorded step has changed. With True, runs finish on the code that they began with, and
        LoadError is raised if the application cannot be stored. With False, edited code continues
        the runs whose calls still match. See docs/guides/run-and-serve.md. `keep_releases` accepts
        only its default.
        """
        if keep_releases:
            raise ValueError(
                "keep_releases is no longer supported, because it could mix two releases in one"
                " run. Replace it with pin_releases=True, and keep the key: its runs then finish as"
                " pinned ones"
            )
        return self._host.serve(
            {
                "slots": slots,
                "queues": queues,
                "labels": labels,
                "resources": resources,
                "drain_timeout_ms": drain_timeout_ms,
                "connect_timeout_ms": connect_timeout_ms,
                "stop_timeout_ms": stop_timeout_ms,
            },
            pins=pin_releases,
        )

    @cached_property
    def _host(self) -> Host:
        return Host(self.registry, self._connections, self._queue)

    def connect(
        self,
        cluster: str | Iterable[str] | Client | None = None,
        *,
        credentials: Credentials | str | PathLike[str] | None = None,
        token: str = "",
        namespace: str = "",
    ) -> AbstractAsyncContextManager[Client]:
        """Connect to a cluster for the duration of a block: `async with
        agent.connect("host:port,host:port"):`.

        `cluster` is a list of endpoints or an existing `Client`, which is left open afterwards. It
        defaults to COORD_ENDPOINTS, then to 127.0.0.1:7400. See `Client` for `credentials`, `token`
        and `namespace`. Outside such a block, the agent uses COORD_ENDPOINTS.
        """
        if isinstance(cluster, Client):
            return self._connections.opened(cluster)
        return self._connections.made(
            lambda: Client(cluster, credentials=credentials, token=token, namespace=namespace)
        )

    def task(
        self,
        _function: None = None,
        /,
        *,
        name: str = "",
        aliases: Iterable[str] = (),
        permanent: tuple[type[BaseException], ...] = (),
        process: bool = False,
        durable_output: bool = False,
        **options: Unpack[FunctionOptions],
    ) -> Declaration:
        """Declare a function as a task: `@agent.task(...)`. Its first parameter may be a context.

        `name` is the task type, by default the function's name. `aliases` lists additional types to
        handle, such as a former name. Exceptions of the `permanent` types make the task dead
        immediately. With `process`, `agentnode run` executes the function in a separate process,
        which suits CPU-bound work. With `durable_output`, what the function emits survives
        failovers and waits.

        All other options apply to the function's tasks. Workers declare them to the cluster, so
        they also apply to tasks submitted by name. Raises TypeError for an invalid option.
        """
        if _function is not None:
            raise TypeError("write the decorator with parentheses: @agent.task()")
        check_options("@agent.task", options)
        options.setdefault("queue", self._queue)
        return Declaration(
            partial(
                self._add,
                name,
                checked_aliases(aliases),
                permanent,
                process,
                durable_output,
                options,
            )
        )

    def mailbox(
        self,
        mailbox: str,
        /,
        *,
        name: str = "",
        aliases: Iterable[str] = (),
        permanent: tuple[type[BaseException], ...] = (),
        process: bool = False,
        durable_output: bool = False,
        **options: Unpack[FunctionOptions],
    ) -> Declaration:
        """Declare a task that a message starts: `@agent.mailbox("support")`.

        A message to `support` or `support/KEY` starts the task, unless that mailbox already has an
        unfinished one. The task reads its mailbox with `ctx.receive()`. Its parameters need
        defaults, and `ctx.restart` replaces them. If the task dies or is cancelled, the next one
        keeps them, and its message becomes a dead letter. The options are those of `task`. Labels
        and `fairness` follow the state, or the name with `key("mailbox.key")`.
        """
        if not isinstance(mailbox, str):
            raise TypeError('write the decorator with a name: @agent.mailbox("support")')
        if "/" in check_mailbox(mailbox):
            raise ValueError(f"{mailbox!r} cannot name an agent: a slash starts the key")
        check_options("@agent.mailbox", options)
        task = partial(
            self.task,
            name=name,
            aliases=aliases,
            permanent=permanent,
            process=process,
            durable_output=durable_output,
        )

        def add(function: Callable[..., Any]) -> Any:
            if self.registry._declarations.is_taken("mailbox", mailbox):
                raise ValueError(f"two agents are declared for mailbox {mailbox!r}")
            declared = task(**with_name_parts(options, function))(function)
            self.registry.mailboxes[mailbox] = declared.as_mailbox_handler(mailbox)
            self.registry._declared("mailbox", mailbox, declared.name)
            return declared

        return Declaration(add)

    def subscribe(
        self,
        topic: str,
        /,
        *,
        subscription: str = "",
        ordered: bool = True,
        from_end: bool = False,
        name: str = "",
        aliases: Iterable[str] = (),
        permanent: tuple[type[BaseException], ...] = (),
        process: bool = False,
        durable_output: bool = False,
        **options: Unpack[FunctionOptions],
    ) -> Declaration:
        """Run exactly one task for each message of a topic:

            @agent.subscribe("orders", subscription="billing")
            async def bill(order: Order) -> None: ...

        The function's argument is the message's value. A value that does not match its annotation
        becomes a dead letter. Messages with the same key run one at a time and in order, unless
        `ordered` is false.

        `subscription` is required, and names the position in the topic. Keep it when you rename or
        move the function. A new subscription starts at the oldest retained message, or with
        `from_end` at the next one. The other options are those of `task`.
        """
        check_subscription(topic, subscription, ordered, options)
        task = self.task(
            name=name,
            aliases=aliases,
            permanent=permanent,
            process=process,
            durable_output=durable_output,
            **options,
        )

        def add(function: Callable[..., Any]) -> Any:
            declared = task(function)
            owner = declared._as_owner(SUBSCRIPTION, topic, subscription)
            names = topic, subscription
            if self.registry._declarations.is_taken("subscriber", names):
                raise ValueError(f"two tasks use subscription {names[1]!r} of topic {topic!r}")
            subscriber = declared.as_subscriber(*names, ordered=ordered, from_end=from_end)
            stored_name = self.registry._owners.add(owner)
            self.registry.subscribers[names] = replace(subscriber, _stored_name=stored_name)
            self.registry._declared("subscriber", names, declared.name)
            return declared

        return Declaration(add)

    def workflow(
        self, _function: None = None, /, *, name: str = "", **options: Unpack[WorkflowOptions]
    ) -> WorkflowDeclaration:
        """Declare a function as a workflow definition: `@agent.workflow(deadline=hours(2))`.

            @agent.workflow()
            def research(topic: str):
                plan = make_plan.node(topic)
                return write.node(read_page.map(plan.items))

            handle = await research.start("raft", id="research-42")

        The function runs once, to build the graph before any run starts, so it sees placeholders
        instead of task results. `name` is the workflow's name, by default the function's. Raises
        TypeError for an invalid option.
        """
        if _function is not None:
            raise TypeError("write the decorator with parentheses: @agent.workflow()")
        rules = workflow_options(options)
        return WorkflowDeclaration(
            name, self._connections, rules, options.get("budget"), self.registry
        )

    def schedule(
        self,
        cron: str = "",
        *,
        name: str = "",
        args: Sequence[Any] = (),
        kwargs: Mapping[str, Any] | None = None,
        **options: Unpack[ScheduleOptions],
    ) -> ScheduleDeclaration:
        """Run a task or workflow on a schedule. Put this above its decorator; a plain function
        becomes a task.

            @agent.schedule("0 3 * * *", name="nightly", tz="Europe/Berlin", overlap="skip")
            @agent.task()
            async def nightly(ctx: Context) -> None: ...

        `name` is required. Keep it when you rename or move the function. Each run gets `args` and
        `kwargs`. For the other options, see `client.schedules.put`. Raises ValueError for a bad
        expression.

        Each worker stores the schedule when it starts, which neither resets it nor ends an
        operator's pause. A deploy that removes the decorator pauses it, until a rollback.
        """
        arguments = (args, kwargs or {})
        return ScheduleDeclaration(
            self.registry, self.task(), name, cron, arguments, options, self._queue
        )

    async def put_schedules(self) -> dict[str, str]:
        """Store the declared schedules, as a starting worker does, and return "created", "updated"
        or "unchanged" for each name, or "deferred" while another version is current.
        Use this in a deployment job if workers lack the rights.
        Raises ValueError if a schedule is held back; see docs/reference/renames.md."""
        client = await self._connections.client()
        return {name: await put(client) for name, put in self.registry.schedules.items()}

    def _add(
        self,
        name: str,
        aliases: tuple[str, ...],
        permanent: tuple[type[BaseException], ...],
        process: bool,
        durable_output: bool,
        options: FunctionOptions,
        function: Callable[..., Any],
    ) -> PlainTask[..., Any] | CoroutineTask[..., Any]:
        _refuse_declared(function)
        if not inspect.isfunction(function):
            raise TypeError(f"a task must be a function, not {function!r}")
        name = name or function.__name__
        try:
            awaited = is_async(function)
            signature = TaskSignature(function)
            found = resolved(options, name, signature.names)
            found |= {"type": name, "payload_form": signature.payload_form}
        except TypeError as error:
            raise TypeError(f"task {name!r}: {error}") from None
        handler = Handler(
            name=name,
            function=function,
            form=signature,
            is_async=awaited,
            state_keys=state_keys(signature, found),
            timeout_ms=found.get("attempt_timeout_ms", 0),
            permanent=permanent,
            queue=found["queue"],
            process=process,
            aliases=aliases,
            durable_output=durable_output,
            is_limited_by_name="rate" in found or isinstance(options.get("concurrency"), int),
            declaration=partial(declaration_of, signature, found),
            middleware=self.registry._middleware,
        )
        self.registry.add(handler)
        kind = CoroutineTask if awaited else PlainTask
        version, middleware = self.registry.version, handler.middleware
        task: PlainTask[..., Any] | CoroutineTask[..., Any]
        task = kind(function, signature, self._connections, found, aliases, version, middleware)
        task._owners = self.registry._owners
        return task


class WorkflowDeclaration:
    """The decorator that `Agent.workflow` returns."""

    def __init__(
        self,
        name: str,
        connections: Connections,
        options: Mapping[str, Any],
        budget: WorkflowBudget | None,
        registry: Registry,
    ) -> None:
        self._registry = registry
        self._name, self._connections = name, connections
        self._options, self._budget = options, budget

    @overload
    def __call__(self, function: Callable[P, Node[R]], /) -> WorkflowFunction[P, R]: ...
    @overload
    def __call__(self, function: Callable[P, Any], /) -> WorkflowFunction[P, Any]: ...
    def __call__(self, function: Callable[..., Any], /) -> Any:
        """Return the workflow that the function describes."""
        _refuse_declared(function)
        if not inspect.isfunction(function) or inspect.iscoroutinefunction(function):
            raise TypeError(
                f"a workflow must be defined by a plain function (`def`), not by {function!r}"
            )
        name = self._name or function.__name__
        return WorkflowFunction(
            function, name, self._connections, self._options, self._budget, self._registry
        )


class Declaration:
    """The decorator that `Agent.task` returns."""

    def __init__(self, add: Callable[[Callable[..., Any]], Any]) -> None:
        self._add = add

    # Every coroutine function is also a function that returns something.
    @overload
    def __call__(  # type: ignore[overload-overlap]
        self, function: Callable[Concatenate[Context, P], Coroutine[Any, Any, R]], /
    ) -> CoroutineTask[P, R]: ...
    @overload
    def __call__(  # type: ignore[overload-overlap]
        self, function: Callable[P, Coroutine[Any, Any, R]], /
    ) -> CoroutineTask[P, R]: ...
    @overload
    def __call__(
        self, function: Callable[Concatenate[TaskContext, P], R], /
    ) -> PlainTask[P, R]: ...
    @overload
    def __call__(self, function: Callable[Concatenate[Context, P], R], /) -> PlainTask[P, R]: ...
    @overload
    def __call__(self, function: Callable[P, R], /) -> PlainTask[P, R]: ...
    def __call__(self, function: Callable[..., Any], /) -> Any:
        """Register the function, and return it as a task function."""
        return self._add(function)


def _refuse_declared(function: object) -> None:
    if isinstance(function, TaskFunction):
        raise TypeError(
            f"{function.name!r} is already a task: declare it once, and put @agent.schedule above "
            "@agent.task() or @agent.workflow()"
        )
