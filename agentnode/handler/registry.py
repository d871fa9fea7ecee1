"""A registry of task handlers by name.

A handler accepts the payload, and optionally a context. See `agentnode.base.values` for how
payloads are decoded and results encoded.
"""

from __future__ import annotations

import inspect
from collections.abc import Awaitable, Callable, Hashable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import cached_property, partial
from typing import Any, Literal, Protocol, TypeVar

from agentnode.base.declarations import Declaration
from agentnode.base.durations import Duration, to_ms
from agentnode.base.prerequisites import Prerequisites
from agentnode.base.values import UNUSABLE, ValueType, annotated, encode, to_bytes
from agentnode.errors import LoadError, PayloadMismatchError
from agentnode.handler.cells import Declarations
from agentnode.handler.results import value_type
from agentnode.handler.workflow_input import Input, Part, Payload, composed
from agentnode.ownership.owners import Owners, StoredName
from agentnode.replay.journal.inputs.capture import Redact
from agentnode.replay.journal.source import source_mark
from agentnode.replay.strict.application import Application, exact_in
from coord.client import AppVersion, Client, Delivery, LimitBudget, TaskSpec
from coord.client.serializer.annotations import annotation_of, signature_of
from coord.client.serializer.dropping import dropped_fields, without_dropped

_F = TypeVar("_F", bound=Callable[..., Any])

Arguments = tuple[Sequence[object], Mapping[str, object]]
PutSchedule = Callable[[Client], Awaitable[str]]
"""A function that stores one schedule, and returns the outcome of `client.schedules.put`."""

declaration_listeners: list[Callable[[Registry], None]] = []
"""Called after each declaration in any registry, in the thread that has made it."""


class CallForm(Protocol):
    """The way from a payload to the arguments of a function, and from its result to bytes."""

    def check(self) -> None:
        """Raise an exception if annotations of the function cannot be used."""

    async def gathered(self, parts: Sequence[Part]) -> Input:
        """Return what came in parts as `arguments` takes it."""

    def arguments(self, given: Input, context: object) -> Arguments:
        """Return the arguments by position and by name. Raises ValueError when the payload does not
        fit."""

    def result(self, value: object, is_spared: bool) -> bytes:
        """Return a result as it travels. Raises an exception that says why if it cannot."""

    def restarted(
        self, args: Sequence[object], kwargs: Mapping[str, object], is_spared: bool
    ) -> Payload:
        """Return the arguments of `ctx.restart` as `arguments` takes them. Raises TypeError or
        ValueError if the function does not take them."""

    def dropped(self, state: Payload) -> list[str]:
        """Return the fields of a stored state that the function's types would drop."""


StateKeys = Callable[[Sequence[object], Mapping[str, object]], tuple[dict[str, str], str]]
"""Computes an agent's labels and tenant from the arguments of `ctx.restart`."""


@dataclass(frozen=True)
class MailboxHandler:
    """The task that a message to the mailbox `name` or `name/KEY` starts."""

    name: str
    spec: TaskSpec
    prerequisites: Prerequisites


@dataclass(frozen=True)
class Subscriber:
    """The subscription `name` of a topic, whose messages become tasks in `queue`. `task_of` raises
    an exception for an invalid message."""

    topic: str
    name: str
    queue: str
    from_end: bool
    task_of: Callable[[Delivery], TaskSpec]
    prerequisites: Prerequisites
    _stored_name: StoredName | None = None

    async def name_in(self, client: Client) -> str:
        """Return the subscription's name, unless the subscriber is held back in this cluster.
        Raises HeldBackError or CoordError."""
        return await self._stored_name(client) if self._stored_name else self.name


@dataclass(frozen=True)
class Handler:
    """A registered function and its options."""

    name: str
    function: Callable[..., Any]
    form: CallForm
    is_async: bool
    timeout_ms: int = 0
    permanent: tuple[type[BaseException], ...] = ()
    queue: str = ""  # the queue for its tasks, if it declares one
    process: bool = False  # it runs in a separate process
    aliases: tuple[str, ...] = ()  # additional task types that it handles
    is_limited_by_name: bool = False  # by a rate or a numeric concurrency
    durable_output: bool = False
    source: str = ""  # identifies its source code, if a change to that may park its runs
    declaration: Callable[[], Declaration] | None = None  # returns its options and schemas
    state_keys: StateKeys | None = None
    middleware: tuple[Callable[..., Any], ...] = ()
    record_inputs: bool | Redact = False

    def call(self, given: Input, context: object) -> Any:
        """Call the function, and return what it returns: a coroutine if the handler is one. Raises
        PayloadMismatchError when the payload does not fit."""
        by_position, by_name = self._arguments(given, context)
        return self.function(*by_position, **by_name)

    def _arguments(self, given: Input, context: object) -> Arguments:
        try:
            return self.form.arguments(given, context)
        except ValueError as error:
            raise PayloadMismatchError(
                f"the payload is not valid for handler {self.name!r}: {error}"
            ) from None

    def encode(self, value: object, is_spared: bool = False) -> bytes:
        """Return a result in the form in which it is stored. Raises PermanentError when it is not
        JSON, does not match its annotation, or is too large."""
        write = partial(self.form.result, is_spared=is_spared)
        return encode(value, f"handler {self.name!r}", write)

    def check(self) -> None:
        """Resolve the annotations now. Raises LoadError when that fails."""
        try:
            self.form.check()
        except UNUSABLE as error:
            raise LoadError(
                f"handler {self.name!r}: cannot use its payload annotation: {error}"
            ) from None


class RegistryForm:
    """The form of the handlers of a registry: they take nothing, the payload, or the payload and a
    context."""

    def __init__(self, function: Callable[..., Any]) -> None:
        self._function = function
        self._parameters = _count_parameters(function)

    def check(self) -> None:
        self._type.check()

    async def gathered(self, parts: Sequence[Part]) -> Input:
        return await composed(parts)

    def arguments(self, given: Input, context: object) -> Arguments:
        data = given.data if isinstance(given, Payload) else given
        assert isinstance(data, bytes)
        return (self._type.read(data), context)[: self._parameters], {}

    def result(self, value: object, is_spared: bool) -> bytes:
        return to_bytes(value) if isinstance(value, bytes) else self._result_type.write(value)

    def restarted(
        self, args: Sequence[object], kwargs: Mapping[str, object], is_spared: bool
    ) -> Payload:
        if kwargs or len(args) > min(1, self._parameters):
            raise TypeError("a registry's handler takes only its payload")
        exact = None if is_spared else exact_in(Application(self._function).package)
        data = self._type.write(args[0], exact=exact) if args else b""
        self._type.read(data)
        return Payload(without_dropped(self._type, data, exact), 0)

    def dropped(self, state: Payload) -> list[str]:
        return dropped_fields(self._type, state.data)

    @cached_property
    def _result_type(self) -> ValueType:
        """No handle reads these results, so they need only be convertible to their annotation, and
        one that cannot be used is ignored."""
        try:
            hint = annotation_of(annotated(self._function), "return", extras=True, search=False)
            kind = ValueType(value_type(hint).annotation, strict=False)
            kind.check()
        except UNUSABLE:
            return ValueType(Any)
        return kind

    @cached_property
    def _type(self) -> ValueType:
        # This is done late, because an annotation may name something that the module defines
        # further down.
        names = list(signature_of(self._function).parameters)
        if not names:
            return ValueType(Any)
        return ValueType(annotation_of(annotated(self._function), names[0]))


class _Workflow(Protocol):
    """A function with `@agent.workflow()`, which builds its definition on first use."""

    @property
    def definition(self) -> object: ...

    def _discard_graph(self) -> None: ...


class Registry:
    """A worker's handlers, by task type. See `Agent` for `version` and `on_change`."""

    def __init__(self, *, version: str | None = "", on_change: Literal["park"] = "park") -> None:
        if on_change != "park":
            raise ValueError(
                f"on_change={on_change!r} is no longer supported, because a changed run is always"
                " parked. Remove the argument, and rerun single runs with `coord task resolve"
                " --rerun`"
            )
        if not isinstance(version, str | None):
            raise TypeError(f"version must be a string such as '2', not {version!r}")
        self.version = version or ""
        self.schedules: dict[str, PutSchedule] = {}  # by name; see `Agent.schedule`
        self._middleware: tuple[Callable[..., Any], ...] = ()  # see `Agent`
        self._record_inputs: bool | Redact = False  # likewise
        self._events_topic = ""  # likewise
        self._queue = ""  # likewise
        self._entry = ""  # the module from which a command has loaded it
        self._workflows: dict[str, _Workflow] = {}  # of the agent, by name
        self._budgets: dict[str, LimitBudget | None] = {}  # of those workflows
        self._declarations = Declarations()
        self._owners = Owners(self, is_versioned=bool(self.version))
        self._revision = 0  # counts declarations
        self._handlers: dict[str, Handler] = {}
        self._by_type: dict[str, Handler] = {}  # by names and aliases
        self._findings: dict[str, Any] = {}  # see `agentnode.handler.nondeterminism.scan`
        self.mailboxes: dict[str, MailboxHandler] = {}
        self.subscribers: dict[tuple[str, str], Subscriber] = {}  # by topic and name

    def task(
        self,
        name: str | None = None,
        *,
        timeout_ms: Duration = 0,
        permanent: tuple[type[BaseException], ...] = (),
        aliases: Iterable[str] = (),
        durable_output: bool = False,
    ) -> Callable[[_F], _F]:
        """Return a decorator that registers a handler under `name`, by default the function's name.

        A plain function runs in its own thread, and a coroutine function on the event loop.
        `timeout_ms` limits each attempt (0 means no limit). Exceptions of the `permanent` types
        make the task dead immediately; all others are retried. `aliases` lists additional task
        types to handle. With `durable_output`, what the handler emits survives failovers and waits.

        Raises ValueError for a duplicate name, and TypeError if the function cannot be a handler.
        """
        timeout_ms = to_ms(timeout_ms)
        if timeout_ms < 0:
            raise ValueError(f"timeout_ms must be 0 or more, not {timeout_ms}")
        other_names = checked_aliases(aliases)

        def register(function: _F) -> _F:
            self.add(
                Handler(
                    name=name or _name_of(function),
                    function=function,
                    form=RegistryForm(function),
                    is_async=is_async(function),
                    timeout_ms=timeout_ms,
                    permanent=permanent,
                    aliases=other_names,
                    durable_output=durable_output,
                )
            )
            return function

        return register

    def add(self, handler: Handler) -> None:
        """Register a handler. Raises ValueError if its name or an alias is already registered,
        except that a notebook cell replaces a handler from an earlier cell."""
        names = (handler.name, *handler.aliases)
        for name in names:
            other = self._by_type.get(name)
            if other is not None and other.name == handler.name:
                if self._declarations.is_taken("task", other.name):
                    raise ValueError(f"two handlers are named {name!r}")
            elif other is not None:
                raise ValueError(
                    f"{other.name!r} and {handler.name!r} both handle tasks of type {name!r}:"
                    " remove the alias"
                )
        if self._record_inputs:
            handler = replace(handler, record_inputs=self._record_inputs)
        handler = replace(handler, source=source_mark(handler.function, self.version))
        if handler.name in self._handlers:
            self._withdraw("task", handler.name)
            self._by_type = {n: one for n, one in self._by_type.items() if one.name != handler.name}
        self._findings.pop(handler.name, None)
        # A running worker may be iterating over the handlers.
        self._handlers = {**self._handlers, handler.name: handler}
        self._by_type |= dict.fromkeys(names, handler)
        self._declared("task", handler.name, handler.name)

    def _add_workflow(self, name: str, workflow: _Workflow) -> None:
        if name in self._workflows and not self._declarations.is_taken("workflow", name):
            self._withdraw("workflow", name)
            self._declared("workflow", name, name)
        else:  # workers need not know of a new workflow
            self._declarations.add("workflow", name, name)
        self._workflows[name] = workflow

    def _declared(self, kind: str, name: Hashable, function: str) -> None:
        self._declarations.add(kind, name, function)
        self._revision += 1
        for listener in tuple(declaration_listeners):
            listener(self)

    def _withdraw(self, kind: str, name: str) -> None:
        """Remove what depends on a task or workflow that is being replaced."""
        tables: dict[str, dict[Any, Any]] = {
            "schedule": self.schedules,
            "mailbox": self.mailboxes,
            "subscriber": self.subscribers,
        }
        for table, key in self._declarations.pop_decorators(kind, name):
            tables.get(table, {}).pop(key, None)
        self._owners.withdraw(name)
        for workflow in self._workflows.values():
            workflow._discard_graph()

    def find(self, task_type: str, queue: str) -> Handler | None:
        """Return the handler for a task type. A task without a type uses the handler named after
        its queue, or the only registered handler."""
        if task_type:
            return self._by_type.get(task_type)
        if queue in self._by_type:
            return self._by_type[queue]
        return next(iter(self._handlers.values())) if len(self._handlers) == 1 else None

    @property
    def types(self) -> list[str]:
        """The names and aliases of all handlers."""
        return list(self._by_type)

    @property
    def app_version(self) -> AppVersion | None:
        """The application version and the tasks that it handles, or None if there is no version."""
        if not self.version:
            return None
        return AppVersion(self.version, tuple(self.queues), tuple(self.types))

    @property
    def queues(self) -> list[str]:
        """The queues that the handlers declare."""
        return list(dict.fromkeys(handler.queue for handler in self if handler.queue))

    def check(self) -> None:
        """Raise LoadError if the registry is empty or has an invalid handler."""
        if not self._handlers:
            raise LoadError("it has no handlers: decorate a function with `@agent.task()`")
        for handler in self:
            handler.check()

    def __iter__(self) -> Iterator[Handler]:
        return iter(self._handlers.values())

    def __len__(self) -> int:
        return len(self._handlers)


def checked_aliases(aliases: Iterable[str]) -> tuple[str, ...]:
    """Return the aliases of a handler. Raises TypeError unless they are a list of names."""
    is_list = isinstance(aliases, Iterable) and not isinstance(aliases, str)
    names = tuple(aliases) if is_list else ()
    if not is_list or not all(isinstance(name, str) and name for name in names):
        raise TypeError(f'aliases must be a list of names such as ["old_name"], not {aliases!r}')
    return tuple(dict.fromkeys(names))


def _name_of(function: Callable[..., Any]) -> str:
    name = getattr(function, "__name__", None)
    if not isinstance(name, str):
        raise TypeError("this handler has no name: register it with task('name')")
    return name


def is_async(function: Callable[..., Any]) -> bool:
    """Return whether a call is a coroutine. This also holds for an object whose call is a coroutine
    function."""
    if inspect.isasyncgenfunction(function):
        raise TypeError("a handler must return one result; it cannot be an async generator")
    called = getattr(function, "__call__", None)  # noqa: B004 - what a call runs, not whether
    return inspect.iscoroutinefunction(function) or inspect.iscoroutinefunction(called)


def _count_parameters(function: Callable[..., Any]) -> int:
    positional = 0
    for parameter in signature_of(function).parameters.values():
        match parameter.kind:
            case parameter.POSITIONAL_ONLY | parameter.POSITIONAL_OR_KEYWORD:
                if positional < 2 or parameter.default is parameter.empty:
                    positional += 1
            case parameter.KEYWORD_ONLY if parameter.default is parameter.empty:
                raise TypeError(f"a handler takes (payload) or (payload, ctx), not {parameter}")
            case _:
                pass
    if positional > 2:
        raise TypeError(f"a handler takes (payload) or (payload, ctx), not {positional} parameters")
    return positional


class _RegistryHolder:
    """The base of `Agent`, by which a worker finds it without importing the code that hosts one."""

    registry: Registry
