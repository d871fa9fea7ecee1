"""Task functions, which `Agent.task` returns."""

from __future__ import annotations

import copy
import functools
from collections.abc import Awaitable, Callable, Coroutine, Iterable, Mapping, Sequence
from typing import Any, Generic, ParamSpec, Protocol, Self, TypeVar, Unpack, cast, overload

from agentnode.base.durations import Share
from agentnode.base.prerequisites import Prerequisites, limits_defined
from agentnode.handler.child_kinds import ChildKind, ChildTask
from agentnode.handler.draft import is_drawing
from agentnode.handler.locks import TaskLockGrant
from agentnode.handler.parenthood import in_handler, submit_as_child
from agentnode.handler.registry import MailboxHandler, Subscriber
from agentnode.handler.results import Result, Results
from agentnode.ownership.declared import Declared
from agentnode.ownership.owners import Owners
from agentnode.sdk import local
from agentnode.sdk.connections import Connections
from agentnode.sdk.finding import find_task
from agentnode.sdk.handles import Handle, task_result
from agentnode.sdk.large_arguments import submit_in_batches
from agentnode.sdk.middleware.operation import Middleware
from agentnode.sdk.middleware.submits import around_submit
from agentnode.sdk.nodes import Node, map_node, node_options, task_node
from agentnode.sdk.options import HEDGE, FunctionOptions, overridden, rates_of, spec_of
from agentnode.sdk.repeats import submit_or_repeat
from agentnode.sdk.run_specs import CONFLICT, digest_of, run_spec
from agentnode.sdk.signature import TaskSignature
from agentnode.sdk.subscriptions import MessageTasks
from coord.client import Client, PayloadForm, Rate, SubmittedTask, TaskSpec
from coord.client.owned.kinds import Kind
from coord.client.tasks.convert import spec_message, submit_groups
from coord.client.transport.errors import DefiniteError, InvalidArgumentError, NotFoundError
from coord.common.pointers import MAX_INLINE_BYTES
from coord.workflow.expressions import Field, Item, Items, Placeholder

P = ParamSpec("P")
Others = ParamSpec("Others")
R = TypeVar("R")
T = TypeVar("T")
Item_contra = TypeVar("Item_contra", contravariant=True)


class TakesItem(Protocol[Item_contra, Others, R]):
    """A task function whose first argument is an item."""

    async def submit(
        self, item: Item_contra, /, *args: Others.args, **kwargs: Others.kwargs
    ) -> Handle[R]: ...


class TaskFunction(Generic[P, R]):
    """A function that can be submitted as a task. Calling it directly runs it locally, without a
    cluster.

    `name` is the task type, and `function` is the undecorated function.
    """

    def __init__(
        self,
        function: Callable[..., Any],
        signature: TaskSignature,
        connections: Connections,
        options: Mapping[str, Any],
        aliases: tuple[str, ...] = (),
        version: str = "",
        middleware: Sequence[Middleware] = (),
    ) -> None:
        functools.update_wrapper(cast("Callable[..., Any]", self), function)
        self.function = function
        self.name: str = options["type"]
        self._signature = signature
        self._connections = connections
        self._options = options
        self._aliases = aliases
        self._version = version
        self._middleware = middleware

    def __repr__(self) -> str:
        return f"<task {self.name!r}>"

    async def submit(self, *args: P.args, **kwargs: P.kwargs) -> Handle[R]:
        """Submit a task with these arguments and return its handle. Raises TypeError if they do not
        match the function's signature, and CoordError if the submission fails."""
        spec = self.spec(*args, **kwargs)
        if not spec.idempotency_key or in_handler():
            return (await self._submit_all([spec]))[0]
        send = functools.partial(self._send_keyed, spec, args, kwargs)
        return await around_submit(self._middleware, self.name, send)

    @overload
    def node(self: TaskFunction[P, Result[T]], *args: Any, **kwargs: Any) -> Node[T]: ...
    @overload
    def node(self, *args: Any, **kwargs: Any) -> Node[R]: ...
    def node(self, *args: Any, **kwargs: Any) -> Node[Any]:
        """Add this task as a node of the workflow being defined. Pass other nodes as arguments to
        use their results. Raises TypeError if the arguments do not match the function's
        signature."""
        return task_node(self.name, self._signature, self._options, args, kwargs)

    @overload
    def map(
        self,
        items: Items | Node[Any] | Field,
        /,
        *args: Any,
        window: int = 100,
        tolerate: Share = 0,
        batch: int = 1,
        finish_all: bool = False,
        **kwargs: Any,
    ) -> Node[Results[R]]: ...
    @overload
    def map(
        self: TakesItem[Item_contra, Others, R],
        items: Iterable[Item_contra],
        /,
        *args: Others.args,
        **kwargs: Others.kwargs,
    ) -> Coroutine[Any, Any, list[Handle[R]]]: ...
    def map(self: Any, items: Any, /, *args: Any, **kwargs: Any) -> Any:
        """Submit one task per item. The item is the first argument, and all tasks share the other
        arguments.

        A batch of up to 1,000 tasks, 1,000 labels and keys, and 4 MiB is accepted atomically. If a
        batch fails, the earlier batches remain submitted.

        Inside a workflow function, `f.map(plan.items)` adds a map node instead. The items can also
        be a list, a workflow parameter or a node's result; see `each`. Up to `window` tasks run
        concurrently, and each receives `batch` items. `tolerate` is the proportion that may fail,
        such as 0.05 or `permille(50)`. With `finish_all=True`, exceeding it does not cancel the
        remaining items, and the node fails after the last one finishes.
        """
        if isinstance(items, Placeholder) or is_drawing():
            return map_node(self.name, self._signature, self._options, (items, *args), kwargs)
        return self._submit_for_each(items, args, kwargs)

    async def _submit_for_each(
        self, items: Iterable[Any], args: Sequence[Any], kwargs: Mapping[str, Any]
    ) -> list[Handle[R]]:
        if isinstance(items, str | bytes):
            raise TypeError(f"map takes an iterable of items, not a single {type(items).__name__}")
        function, specs = cast("TaskFunction[..., R]", self), []
        for number, item in enumerate(items):
            try:
                specs.append(function.spec(item, *args, **kwargs))
            except TypeError as error:
                raise TypeError(f"{error} (item {number})") from None
        return await function._submit_all(specs)

    def options(self, **options: Unpack[FunctionOptions]) -> Self:
        """Return a copy of the task function with some options overridden: `await
        f.options(priority=5).submit(...)`. Labels are merged by name.

        Raises TypeError for an invalid option.
        """
        changed = copy.copy(self)
        changed._options = overridden(self._options, options, self._signature.names)
        return changed

    def spec(self, *args: P.args, **kwargs: P.kwargs) -> TaskSpec:
        """Return a `TaskSpec` with these arguments, for `client.tasks.submit_many`. Raises
        TypeError if they do not match the function's signature."""
        try:
            given = self._signature.given(args, kwargs)
            _refuse_grants(given)
            return spec_of(self._options, self._signature.task_payload(given), given)
        except TypeError as error:
            raise TypeError(f"{self.name}: {error}") from None

    def as_child(self, *args: P.args, **kwargs: P.kwargs) -> ChildKind[R]:
        """Describe a child task with these arguments. Used by `ctx.call` and `ctx.start`."""
        run_here = cast("Callable[..., Any]", self)
        unhedged = self.options(hedge_after_ms=0) if HEDGE in self._options else self
        return ChildTask(
            unhedged.spec(*args, **kwargs),
            dict(self._signature.names_of(args, kwargs)),
            functools.partial(task_result, self._signature.result_type),
            functools.partial(run_here, *args, **kwargs),
            Prerequisites(rates=rates_of(self._options)),
            self._options.get(HEDGE, 0),
            self._aliases,
            self._version,
            result_type=self._signature.result_type,
        )

    def as_scheduled(self, *args: P.args, **kwargs: P.kwargs) -> Mapping[str, Any]:
        """Describe a run with these arguments for `client.schedules.put`."""
        return {"task": self.spec(*args, **kwargs)}

    async def define_limits(self, client: Client) -> None:
        """Create the rate limit that the task uses. `submit` does this automatically."""
        async with limits_defined(client, Prerequisites(rates=rates_of(self._options))):
            pass

    def node_options(self) -> Mapping[str, Any]:
        """Return the task options in the form that a workflow node uses."""
        undone = {name: Item() for name in self._signature.names[:1]}
        return node_options(self.name, self._signature, self._options, undone)

    def as_handler(self, option: str) -> tuple[Mapping[str, Any], Mapping[str, Rate]]:
        """Return the task options and rate limits for using this function as a workflow's
        `on_failure` or `on_exit` handler. Raises TypeError if it cannot be one."""
        try:
            self._signature.given([None] * bool(self._signature.names), {})
        except TypeError:
            raise TypeError(
                f"{option}: task {self.name!r} must take one argument, a WorkflowEnd, or none"
            ) from None
        options = self.node_options()
        values = (*options.values(), *options.get("labels", {}).values())
        if any(isinstance(one, Placeholder) for one in values):
            raise TypeError(
                f"{option}: task {self.name!r} cannot take a key, label or delay from its argument:"
                " give it a fixed one with .options()"
            )
        return options, rates_of(self._options)

    def as_mailbox_handler(self, name: str) -> MailboxHandler:
        """Describe the task that a message starts. Raises TypeError if this function cannot be
        one."""
        try:
            given = self._signature.given((), {})
        except TypeError:
            raise TypeError(
                f"task {self.name!r}: a message starts it without arguments, so give each parameter"
                " a default, which is the agent's first state"
            ) from None
        spec = spec_of({**self._options, "payload_form": PayloadForm.NONE}, b"", given)
        return MailboxHandler(name, spec, Prerequisites(rates=rates_of(self._options)))

    @functools.cached_property
    def _owners(self) -> Owners:
        """An agent replaces this with its own."""
        return Owners((), is_versioned=False)

    def _as_owner(self, kind: Kind, scope: str, name: str) -> Declared:
        """Describe this function as the owner of the data `name`. Raises TypeError without one."""
        queue = self._options["queue"]
        return Declared(kind, scope, self.name, queue, name, self.function, self._aliases)

    def as_subscriber(self, topic: str, name: str, *, ordered: bool, from_end: bool) -> Subscriber:
        """Describe the tasks that a subscription starts. Raises TypeError if this function cannot
        take a message."""
        tasks = MessageTasks(self._signature, self._options, ordered)
        needed = Prerequisites(rates=rates_of(self._options))
        return Subscriber(topic, name, self._options["queue"], from_end, tasks, needed)

    def handle(self, task_id: str) -> Handle[R]:
        """Return a handle to an existing task, such as one submitted by another process."""
        return Handle(task_id, self._connections, self._signature.result_type)

    async def find(self, idempotency_key: str) -> Handle[R] | None:
        """Return a handle to this function's task with that key, or None if there is none or the
        key has expired. In a handler, the answer is recorded like a step."""
        types, queue = (self.name, *self._aliases), self._options["queue"]
        task_id = await find_task(self._connections, types, queue, idempotency_key)
        kind = self._signature.result_type
        return Handle(task_id, self._connections, kind, existed=True) if task_id else None

    async def invalidate(self, *args: P.args, **kwargs: P.kwargs) -> bool:
        """Remove the cached result for these arguments, and return whether there was one. Workflow
        nodes have entries of their own, which only `clear_cache` removes."""
        return await self._clear_cache(self.spec(*args, **kwargs).payload) > 0

    async def clear_cache(self) -> int:
        """Remove all cached results of this task function, and return their number."""
        return await self._clear_cache(None)

    async def _clear_cache(self, payload: bytes | None) -> int:
        client, queue = await self._connections.client(), self._options["queue"]
        try:
            return await client.queues.clear_cache(queue, type=self.name, payload=payload)
        except NotFoundError:  # nothing was submitted yet
            return 0

    def _submit_all(self, specs: Sequence[TaskSpec]) -> Awaitable[list[Handle[R]]]:
        return around_submit(self._middleware, self.name, lambda: self._send(specs))

    async def _send_keyed(
        self, spec: TaskSpec, args: Sequence[Any], kwargs: Mapping[str, Any]
    ) -> Handle[R]:
        """Submit a task whose key may be the `id` of the same call of `Agent.run`."""
        try:
            return (await self._send([spec]))[0]
        except DefiniteError as error:
            if error.reason == CONFLICT:
                digest = digest_of(self._signature.given(args, kwargs), spec.payload)
                if (found := await self._resend(run_spec(spec, digest))) is not None:
                    return found
            raise

    async def _resend(self, spec: TaskSpec) -> Handle[R] | None:
        """After a conflict, return the task that has the key if it was submitted in this form."""
        try:
            return (await self._send([spec]))[0]
        except DefiniteError as error:
            if error.reason != CONFLICT and not isinstance(error, InvalidArgumentError):
                raise
            return None

    async def _send(self, specs: Sequence[TaskSpec]) -> list[Handle[R]]:
        client = await self._connections.client()

        def submit(specs: Sequence[TaskSpec]) -> Awaitable[list[SubmittedTask]]:
            if max([len(spec.payload) for spec in specs], default=0) <= MAX_INLINE_BYTES:
                return _submit(client, specs, self._version)
            batch = functools.partial(_submit, client, version=self._version)
            return submit_in_batches(client, specs, batch)

        async with limits_defined(client, Prerequisites(rates=rates_of(self._options))):
            tasks = await submit_or_repeat(client, self._signature, specs, submit)
        return [
            Handle(
                task.task_id, self._connections, self._signature.result_type, existed=task.existed
            )
            for task in tasks
        ]


async def _submit(client: Client, specs: Sequence[TaskSpec], version: str) -> list[SubmittedTask]:
    """Submit tasks: as children, if a handler does it."""
    if not in_handler():
        return await client.tasks.submit_many(specs, version=version)
    tasks: list[SubmittedTask] = []
    # One request at a time, so that a refused parent does not repeat the accepted ones.
    for group, _ in submit_groups([spec_message(spec) for spec in specs]):
        part = specs[len(tasks) : len(tasks) + len(group)]
        keyed = any(spec.idempotency_key for spec in part)
        tasks += await submit_as_child(
            functools.partial(client.tasks.submit_many, part, version=version), keyed=keyed
        )
    return tasks


class PlainTask(TaskFunction[P, R]):
    """A task function that is a plain function. A worker runs it in a thread."""

    def __call__(self, *args: P.args, **kwargs: P.kwargs) -> R:
        """Run the function here, and return what it returns."""
        context = local.plain_context(self.name, self.function)
        result: R = self.function(*self._signature.with_context(context, args), **kwargs)
        return result


class CoroutineTask(TaskFunction[P, R]):
    """A task function that is a coroutine function. A worker runs it on its event loop."""

    async def __call__(self, *args: P.args, **kwargs: P.kwargs) -> R:
        """Run the function here, and return what it returns."""
        context = local.coroutine_context(self.name, self._connections.current, self.function)
        result: R = await self.function(*self._signature.with_context(context, args), **kwargs)
        return result


def _refuse_grants(arguments: Mapping[str, Any]) -> None:
    for name, value in arguments.items():
        if type(value) is TaskLockGrant:
            raise TypeError(
                f"the argument {name!r} is a grant of lock {value.name!r}, and a child cannot use"
                " its parent's lock. Pass the grant to a step instead, or leave the block and let"
                " the child take the lock"
            )
