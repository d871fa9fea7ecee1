"""Workflow functions, which `Agent.workflow` returns."""

from __future__ import annotations

import functools
from collections.abc import Callable, Mapping, Sequence
from importlib import import_module
from typing import Any, Final, Generic, ParamSpec, TypedDict, TypeVar, cast

from agentnode.base.durations import Duration, Share, to_ms
from agentnode.base.prerequisites import limits_defined
from agentnode.base.uploads import uploaded
from agentnode.base.values import ValueType
from agentnode.handler.child_kinds import ChildKind, ChildWorkflow
from agentnode.handler.draft import Draft, current, drawing
from agentnode.handler.parenthood import held_by_handler, submit_as_child
from agentnode.handler.registry import Registry
from agentnode.handler.results import Results, packed
from agentnode.interpreter.functions import code_object, place_of
from agentnode.sdk.budgets import WorkflowBudget
from agentnode.sdk.computed import workflow_keys
from agentnode.sdk.connections import Connections
from agentnode.sdk.fields import TypedInput
from agentnode.sdk.function import TaskFunction
from agentnode.sdk.keys import Key
from agentnode.sdk.maps import with_lists
from agentnode.sdk.middleware.submits import around_submit
from agentnode.sdk.nodes import Node, give_input
from agentnode.sdk.options import Concurrency, keys_of_workflow
from agentnode.sdk.shadowing import unshadowed
from agentnode.sdk.signature import TaskSignature
from agentnode.sdk.workflow_handle import WorkflowHandle, handle_of, workflow_result
from coord.client import (
    AppVersion,
    Between,
    Client,
    FailedPreconditionError,
    NotFoundError,
    PermissionDeniedError,
    UpgradeResult,
    WorkflowState,
)
from coord.workflow.builder import Mappable
from coord.workflow.bundle import Bundle
from coord.workflow.decisions import decision_problems, reject_unless_spared
from coord.workflow.problems import did_you_mean
from coord.workflow.sparing import is_caller_spared

P = ParamSpec("P")
R = TypeVar("R")

_GUARDS: Final = ("max_tasks", "max_depth", "max_repeats")
_HANDLERS: Final = ("on_failure", "on_exit")
_KEYS: Final = ("concurrency", "fairness")


class WorkflowOptions(TypedDict, total=False):
    """The keyword options of a workflow."""

    deadline: Duration  # measured from the start; unfinished nodes are then cancelled
    budget: WorkflowBudget
    concurrency: Concurrency | int  # limits concurrent runs; a number applies to all inputs
    fairness: Key  # the tenant of all its tasks
    max_tasks: int
    max_depth: int  # how deeply child workflows may nest
    max_repeats: int  # limits spawned tasks with the same type and input
    on_failure: TaskFunction[..., Any]  # runs after a failure, cancellation or timeout
    on_exit: TaskFunction[..., Any]  # runs after any outcome; both receive a `WorkflowEnd`
    compensate_children: bool  # False: do not compensate completed child workflows


def workflow_options(options: WorkflowOptions) -> dict[str, Any]:
    """Return the options by the fields of a file. Raises TypeError for one that does not exist."""
    known = WorkflowOptions.__annotations__
    if unknown := options.keys() - known.keys():
        name = min(unknown)
        raise TypeError(f"unknown option {name!r}{did_you_mean(name, known)}")
    guards = {name: options[name] for name in _GUARDS if name in options}
    found: dict[str, Any] = {"deadline_ms": to_ms(options.get("deadline", 0))}
    found |= _cleanup_options(options)
    found |= {name: one for name, one in options.items() if name in _KEYS}
    return {**found, "guards": guards} if guards else found


def _cleanup_options(options: Mapping[str, Any]) -> dict[str, Any]:
    """Return the handlers by the fields of a file, and as `rates` the limits that they need."""
    found = {"compensate_children": options.get("compensate_children", True), "rates": {}}
    for name in _HANDLERS:
        handler = options.get(name)
        if isinstance(handler, TaskFunction):
            found[name], rates = handler.as_handler(name)
            found["rates"] |= rates
        elif handler is not None:
            raise TypeError(
                f"{name} must be a function decorated with @agent.task(), not {handler!r}"
            )
    return found


class WorkflowFunction(Generic[P, R]):
    """A workflow declared with `@agent.workflow()`. Its function runs once, when the definition is
    first needed."""

    def __init__(
        self,
        function: Callable[..., Any],
        name: str,
        connections: Connections,
        options: Mapping[str, Any],
        budget: WorkflowBudget | None = None,
        registry: Registry | None = None,
    ) -> None:
        functools.update_wrapper(cast("Callable[..., Any]", self), function)
        self.function = function
        self.name = name
        self._signature = TaskSignature(function)
        self._connections = connections
        self._options = {name: one for name, one in options.items() if name not in _KEYS}
        self._keys = keys_of_workflow(options, self._signature.names)
        self._budget = budget
        self._registry = registry
        # The first start compiles the definition on an event loop, where this import is too slow.
        import_module("coord.workflow.schemas")
        if registry is not None:
            registry._add_workflow(name, self)
            registry._budgets[name] = None if budget is None else budget._limit

    def _discard_graph(self) -> None:
        """A notebook has replaced a function, whose options and types the graph may contain."""
        for cached in ("_bundle", "_drawn"):
            vars(self).pop(cached, None)

    def __repr__(self) -> str:
        return f"<workflow {self.name!r}>"

    @property
    def definition(self) -> Bundle:
        """The workflow's definition, with those of its child workflows. Raises DefinitionError
        listing every problem, and TypeError if the function uses its parameters as values."""
        bundle = self._bundle
        for one in bundle.all:
            if one.warnings:  # it may have been built for a spared run
                reject_unless_spared(
                    decision_problems(one.definition, lambda name: f"{name}.approved", one.needs)
                )
        return bundle

    @functools.cached_property
    def _bundle(self) -> Bundle:
        draft, output = self._drawn
        return draft.build(output)

    @property
    def app_version(self) -> AppVersion | None:
        """The agent's version, if it has one."""
        return None if self._registry is None else self._registry.app_version

    @unshadowed
    async def start(
        self,
        *args: Any,
        id: str = "",  # noqa: A002 - it is called so everywhere
        attributes: Mapping[str, str | int | bool] | None = None,
        retention_ms: Duration = 0,
        **kwargs: Any,
    ) -> WorkflowHandle[R]:
        """Start a run with these arguments: `await research.start("raft", id="research-42")`.

        Repeating a start with the same `id` returns the first run, even after a new deployment.
        `attributes` can be used as filters in `client.workflows.list`. The run and its results are
        retained for `retention_ms` after it finishes (0 means one day, or up to 14 days if it
        fails). Raises TypeError if the arguments do not match the function's signature.
        """
        payload, bundle = self._payload(args, kwargs), self.definition
        start = functools.partial(self._start, bundle, payload, id, attributes, retention_ms)
        middleware = () if self._registry is None else self._registry._middleware
        return await around_submit(middleware, self.name, start)

    async def _start(
        self,
        bundle: Bundle,
        payload: bytes,
        id: str,  # noqa: A002
        attributes: Mapping[str, str | int | bool] | None,
        retention_ms: Duration,
    ) -> WorkflowHandle[R]:
        client = await self._connections.client()
        async with (
            limits_defined(client, self._drawn[0].prerequisites),
            uploaded(client, payload, held_by_handler(), definition=self.name) as sent,
        ):
            start = functools.partial(
                client.workflows.start,
                bundle,
                sent,
                workflow_id=id,
                attributes=attributes,
                retention_ms=to_ms(retention_ms),
                version=self.app_version,
            )
            try:
                started = await submit_as_child(start, keyed=bool(id))
            except FailedPreconditionError as error:
                differs = error.metadata.get("field")
                if differs != "input" or not await self._is_repeat(client, id, payload, attributes):
                    raise
                return WorkflowHandle(id, self._connections, self.result_type, existed=True)
        return handle_of(started, self._connections, self.result_type)

    async def _is_repeat(
        self, client: Client, workflow_id: str, payload: bytes, attributes: Mapping[str, Any] | None
    ) -> bool:
        """Return whether a start is that of an existing workflow, although a deploy has changed how
        its arguments are written."""
        try:
            first = await client.workflows.get(workflow_id, without_nodes=True)
        except NotFoundError, PermissionDeniedError:
            return False
        is_alike = first.name == self.name and first.attributes == (attributes or {})
        return is_alike and self._signature.has_same_arguments(first.input, payload)

    def as_child(self, *args: Any, **kwargs: Any) -> ChildKind[R]:
        """Describe a child workflow with these arguments. Used by `ctx.call` and `ctx.start`."""
        return ChildWorkflow(
            self.name,
            self.definition,
            self._payload(args, kwargs),
            dict(self._signature.names_of(args, kwargs)),
            functools.partial(workflow_result, self.result_type),
            self._drawn[0].prerequisites,
            version=self.app_version,
            pack=functools.partial(packed, self.result_type),
            result_type=self.result_type,
            is_spared=is_caller_spared(),
        )

    def as_scheduled(self, *args: Any, **kwargs: Any) -> Mapping[str, Any]:
        """Describe a run with these arguments for `client.schedules.put`."""
        return {"workflow": self, "input": self._payload(args, kwargs)}

    async def upgrade(self, workflow_id: str) -> str:
        """Switch a running workflow to this definition, and return its digest. Nodes that have
        already opened must be unchanged. If the agent has a version, the remaining nodes run on
        that version."""
        client = await self._connections.client()
        await self.define_limits(client)
        return await client.workflows.upgrade(workflow_id, self)

    async def upgrade_all(
        self,
        state: WorkflowState = WorkflowState.UNKNOWN,
        *,
        attributes: Mapping[str, str | int | bool | Between] | None = None,
    ) -> list[UpgradeResult]:
        """Upgrade the running and paused workflows with this name that match the filters. A
        workflow that cannot be upgraded continues unchanged, and its result has an `error`."""
        client = await self._connections.client()
        await self.define_limits(client)
        return await client.workflows.upgrade_all(self, state, attributes=attributes)

    async def define_limits(self, client: Client) -> None:
        """Declare the rate limits and budgets that the definition uses. `start` and `upgrade` do
        this automatically."""
        async with limits_defined(client, self._drawn[0].prerequisites):
            pass

    def checked_input(self, data: bytes) -> bytes:
        """Validate a JSON input and return it as `start` would send it, with defaults filled in.
        Raises ValueError or TypeError if it does not match the function's signature."""
        return self._signature.rewritten(data, self._signature.payload_form)

    def _payload(self, args: Sequence[Any], kwargs: Mapping[str, Any]) -> bytes:
        try:
            return self._signature.payload(self._signature.given(args, kwargs))
        except TypeError as error:
            raise TypeError(f"{self.name}: {error}") from None

    def handle(self, workflow_id: str) -> WorkflowHandle[R]:
        """Return a handle to an existing run, such as one started by another process."""
        return WorkflowHandle(workflow_id, self._connections, self.result_type)

    @unshadowed
    def node(self, *args: Any, abandon: bool = False, **kwargs: Any) -> Node[R]:
        """Add this workflow as a child node of the workflow being defined. With `abandon`, the
        child keeps running if the parent is cancelled."""
        return self._added(self.result_type, abandon, args, kwargs)

    @unshadowed
    def map(
        self,
        items: Mappable,
        /,
        *args: Any,
        window: int = 100,
        tolerate: Share = 0,
        abandon: bool = False,
        **kwargs: Any,
    ) -> Node[Results[R]]:
        """Run this workflow as a child once per item of a node: `polish.map(plan.items)`. The item
        is the first argument.

        Up to `window` children run concurrently. `tolerate` is the proportion that may fail, such
        as 0.05 or `permille(50)`. With `finish_all=True`, exceeding it does not cancel the
        remaining items, and the node fails after the last one finishes.
        """
        is_option = "finish_all" not in self._signature.names  # a parameter keeps its name
        finish_all = is_option and kwargs.pop("finish_all", False)
        given, kwargs = with_lists(self.name, self._signature, (items, *args), kwargs)
        kind: Any = Results
        results = ValueType(kind[self.result_type.annotation])
        node = self._added(results, abandon, given, kwargs)
        return node.map(given[0], window=window, tolerate=tolerate, finish_all=finish_all)

    def _added(
        self, kind: ValueType, abandon: bool, args: Sequence[Any], kwargs: Mapping[str, Any]
    ) -> Node[Any]:
        draft, child = current(), self.definition
        does: dict[str, Any] = {"digest": child.digest, "abandon": abandon}
        if draft.budget:
            does["limits"] = {draft.budget: 1}
        node: Node[Any] = Node(draft.free_name(self.name), {"workflow": does}, kind)
        try:
            given = self._signature.given(args, kwargs)
        except TypeError as error:
            raise TypeError(f"{self.name}: {error}") from None
        if len(given) > 1:  # its tasks take them by name, so all of them have to be there
            give_input(node, self._signature, (), given)
        else:
            give_input(node, self._signature, [*given.values()], {})
        node.input_is_default()
        draft.need(child)
        draft.rates |= self._drawn[0].rates
        draft.budgets |= self._drawn[0].budgets
        return draft.add(node)

    @property
    def result_type(self) -> ValueType:
        """The type of the workflow's result."""
        output = self._drawn[1]
        return ValueType(Any) if output is None else output.result_type

    @functools.cached_property
    def _drawn(self) -> tuple[Draft, Node[Any] | None]:
        """The nodes that the function has added, and the one that it returns."""
        budget = None if self._budget is None else self._budget._limit
        names, kind = self._signature.names, self._signature.annotation
        inputs = {one: TypedInput(one if len(names) > 1 else "*", kind(one), one) for one in names}
        draft = Draft(
            self.name, budget=budget, **self._options, **workflow_keys(self._keys, inputs)
        )
        if code_object(self.function) is not None:
            draft.origin = place_of(self.function)
        with drawing(draft):
            output = self.function(**inputs)
        if output is not None and not isinstance(output, Node):
            raise TypeError(
                f"workflow {self.name!r} returns {output!r}: return the node that produces the "
                "workflow's result, or nothing"
            )
        return draft, output
