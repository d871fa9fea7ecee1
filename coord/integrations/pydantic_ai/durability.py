"""The capability that runs an agent's model requests and tool calls as steps of a task."""

from __future__ import annotations

import math
from collections.abc import AsyncIterable, AsyncIterator, Awaitable, Callable, Mapping
from contextlib import nullcontext
from contextvars import ContextVar
from functools import partial
from typing import Any, Final

from pydantic_ai import RunContext
from pydantic_ai.capabilities import ModelFallback
from pydantic_ai.durable_exec import (
    JSON_CODEC,
    BaseDurabilityCapability,
    DurabilityEngineSpec,
    EventStreamHandlerId,
    JournalCallableOperationBackend,
    ModelCompactMessagesId,
    ModelRequestId,
    RoleBasedOperationConfig,
    ToolsetCallToolId,
    record_durable_unit,
    replay_scope,
)
from pydantic_ai.exceptions import ApprovalRequired
from pydantic_ai.messages import PartDeltaEvent, PartStartEvent
from pydantic_ai.models import Model
from pydantic_ai.toolsets import FunctionToolset

from agentnode import AsyncTaskContext, ReplayError, Retry, TaskCancelledError, TaskSuspended
from agentnode.handler.adapters import (
    has_legacy_journal,
    note_framework,
    only_calls_model,
    warn_of_state,
)
from coord.integrations.agent_steps import AgentSteps, async_context
from coord.integrations.model_calls.errors import futile
from coord.integrations.model_calls.watching import Role, Watch
from coord.integrations.pydantic_ai import arguments, delegates, errors, inputs, stamps, threads
from coord.integrations.pydantic_ai.approvals import Approvals
from coord.integrations.pydantic_ai.waits import SignalWaiter
from coord.integrations.recorded_state import Body, RecordedState
from coord.integrations.tool_state import call_tool, explaining_waits
from coord.integrations.usage import Budgets, charge_usage, check_budgets

_EventHandler = Callable[[Any, AsyncIterable[Any]], Awaitable[None]]
_HOW_TO_ASK: Final = (
    "raise CallDeferred in the tool, give the agent HandleDeferredToolCalls, and pass"
    " DeferredToolResults(calls={call_id: answer}) to resolve_external_event"
)

_run: ContextVar[Approvals | None] = ContextVar("pydantic_ai_run", default=None)

threads.track_threads()


class CoordDurability(BaseDurabilityCapability[Any]):
    """Makes an agent durable inside a task. Outside a task, the agent runs as usual.

    Each model request and tool call is a step, so a restarted handler continues where it stopped.
    Waits for approvals suspend the task, and a rate-limit error that ends a run becomes
    `Overloaded`.

    `budget` names the budget that the tokens of each request are charged to, or maps several names
    to prices. With `stream`, the model's text goes to `ctx.emit` as it arrives. The other arguments
    are those of every durability capability of Pydantic AI.
    """

    engine_spec = DurabilityEngineSpec(
        engine_name="coord",
        durable_unit_noun="step",
        durable_container_noun="task",
        codec=JSON_CODEC,
        serialization_failure=errors.not_serializable,
        # Connecting to an MCP server is left to the first step that needs it, so a replay does not.
        toolset_lifecycles={
            "function": "enter-always",
            "mcp": "enter-in-durable-unit",
            "dynamic": "enter-never",
        },
        # Toolsets that are added to a single run would bypass the journal.
        unsupported_runtime_toolset_kinds=frozenset({"function", "mcp", "dynamic"}),
        cancellation_error_types=(TaskCancelledError,),
        control_flow_error_types=(TaskSuspended,),
        nondeterminism_error_types=(ReplayError,),
    )

    def __init__(
        self,
        *,
        budget: Budgets = None,
        stream: bool = False,
        name: str | None = None,
        models: Mapping[str, Model] | None = None,
        event_stream_handler: _EventHandler | None = None,
    ) -> None:
        handler = _emitting(event_stream_handler) if stream else event_stream_handler
        super().__init__(models=models, event_stream_handler=handler, name=name)
        self._budget = check_budgets(budget)
        self._has_event_handler = event_stream_handler is not None
        self._streams = stream

    @property
    def in_durable_context(self) -> bool:
        """True inside a task."""
        return async_context("CoordDurability") is not None

    def get_durable_operation_backend(self) -> _Backend:
        """Return the backend that turns Pydantic AI's operations into steps."""
        return _Backend(self.name, self.default_model_id, self._budget, self._has_event_handler)

    def get_wrapper_toolset(self, toolset: Any) -> Any:
        """Note the arguments of a run. The framework calls this while it prepares each one."""
        task = async_context("CoordDurability")
        if task is not None and not has_legacy_journal(task):
            arguments.note()
        return super().get_wrapper_toolset(toolset)

    async def wrap_run(self, ctx: Any, *, handler: Any) -> Any:
        """Begin a run in the task's journal, or find the recorded one."""
        task = async_context("CoordDurability")
        if task is None:
            return await handler()
        delegates.note_durable_run(ctx)
        note_framework(task, "pydantic_ai", "pydantic_graph")
        identity = {} if has_legacy_journal(task) else inputs.identity_of(ctx) | arguments.of(ctx)
        steps = await AgentSteps.begin(task, self.name, ctx.prompt, **identity)
        for toolset in ctx.agent.toolsets:
            for tool in toolset.tools.values() if isinstance(toolset, FunctionToolset) else ():
                warn_of_state(task, tool.function, home="the run's `deps`")
        token = _run.set(Approvals(steps))
        try:
            with replay_scope():
                async with RecordedState.of(steps, ctx.deps).agent_run(steps):
                    result = await super().wrap_run(ctx, handler=handler)
        finally:
            _run.reset(token)
        if not has_legacy_journal(task):
            await stamps.record(steps, result)
        return result

    async def wrap_tool_validate(
        self, ctx: Any, *, call: Any, tool_def: Any, args: Any, handler: Any
    ) -> Any:
        """Record that a tool or its validator requires an approval."""
        try:
            validated = await handler(args)
        except ApprovalRequired:
            await _note_requirement(ctx, call)
            raise
        if tool_def.kind == "unapproved":
            await _note_requirement(ctx, call)
        return validated

    async def wrap_tool_execute(self, ctx: Any, *, call: Any, **rest: Any) -> Any:
        """Record that a toolset or a hook requires an approval."""
        try:
            return await super().wrap_tool_execute(ctx, call=call, **rest)
        except ApprovalRequired:
            await _note_requirement(ctx, call)
            raise

    async def on_run_error(self, ctx: Any, *, error: BaseException) -> Any:
        """Translate a rate limit. This comes after the agent's own retries and fallbacks."""
        if self.in_durable_context and (found := errors.as_overloaded(error) or futile(error)):
            raise found from error
        raise error

    async def durable_sleep(self, seconds: float) -> None:
        """Suspend the task between polls of a provider's background job, or before a retry."""
        steps, duration_ms = _current_run().steps, math.ceil(seconds * 1000)
        if not has_legacy_journal(steps.ctx):
            # The duration identifies the sleep, and a backoff has jitter.
            duration_ms = await steps.value("delay", duration_ms)
        await steps.ctx.sleep(duration_ms, key=steps.next_key("sleep"))

    def external_event_waiter(self) -> SignalWaiter:
        """Return the waiter for approvals and other external events."""
        return SignalWaiter(_current_run)


def _task() -> AsyncTaskContext:
    task = async_context("CoordDurability")
    assert task is not None  # the framework calls the backend only in a durable context
    return task


def _current_run() -> Approvals:
    run = _run.get()
    assert run is not None  # `wrap_run` installs the waiter and the sleep
    return run


async def _note_requirement(ctx: Any, call: Any) -> None:
    if (run := _run.get()) is not None and not ctx.tool_call_approved:
        await run.note_requirement(call.tool_name, call.tool_call_id)


class _Backend(JournalCallableOperationBackend[Any]):
    def __init__(
        self, agent: str, default_model_id: str | None, budget: Budgets, has_event_handler: bool
    ) -> None:
        config = RoleBasedOperationConfig(model={}, event={}, capability={}, tool={})
        super().__init__(agent_name=agent, default_model_id=default_model_id, config=config)
        self._budget = budget
        self._has_event_handler = has_event_handler

    def execution_attempt(self) -> int:
        return _task().fencing_token  # unlike `attempt`, it rises with every restart

    async def execute(
        self,
        *,
        operation_id: object,
        name: str,
        body: Callable[[], Awaitable[Any]],
        cache_key: tuple[object, ...],
        config: object,
    ) -> object:
        if isinstance(operation_id, EventStreamHandlerId) and not self._has_event_handler:
            return await body()  # only `_emitting` sees the event, and ignores it
        # Other capabilities may have operations before or after `wrap_run`.
        approvals = _run.get() or Approvals(await AgentSteps.begin(_task(), name, None))
        steps = approvals.steps
        executed = False
        is_paid = isinstance(operation_id, ModelRequestId | ModelCompactMessagesId)
        charge = partial(charge_usage, steps.ctx, self._budget)
        ctx = next((part for part in cache_key if isinstance(part, RunContext)), None)
        tool_ctx = ctx if isinstance(operation_id, ToolsetCallToolId) else None
        if tool_ctx is not None:
            await approvals.check(tool_ctx, steps.peek_key(name, tool_ctx.tool_call_id or ""))
            body = partial(delegates.record_call, tool_ctx, body, charge)

        async def run(body: Body) -> object:
            nonlocal executed
            executed = True
            try:
                if is_paid:
                    only_calls_model(steps.ctx)
                    return await _request(steps.ctx, self._budget, cache_key, body)
                # A tool may run another agent.
                with Watch(steps.ctx, Role.FAILURES, self._budget), explaining_waits(_HOW_TO_ASK):
                    return await body()
            except Exception as error:
                errors.prepare_for_journal(error)
                raise

        def step(body: Body) -> Awaitable[Any]:
            return steps.step(key, partial(run, body), inputs.describer(operation_id, cache_key))

        key = steps.next_key(name, "" if ctx is None else ctx.tool_call_id or "")
        try:
            if tool_ctx is None:
                # A retry of the step would delay the fallback for as long as an outage lasts.
                falls_back = is_paid and ctx is not None and _has_fallback_left(ctx)
                with steps.ctx.retrying(Retry(1)) if falls_back else nullcontext():
                    record = await step(body)
            else:
                tool = tool_ctx.tool_name or name
                # The key ends with the tool, unless a dynamic toolset creates it during the call.
                code = getattr(cache_key[-1], "call_func", None) or tool_ctx.agent
                record = await call_tool(
                    steps, key, tool, tool_ctx.deps, body, step, tool=code, arguments=cache_key
                )
        except Exception as error:
            if executed or (restored := errors.restored(error)) is error:
                raise
            raise restored from error
        finally:
            record_durable_unit(executed=executed)
        approvals.note_step(key)
        return record if tool_ctx is None else delegates.result_of(tool_ctx, record)


def _has_fallback_left(ctx: RunContext[Any]) -> bool:
    """Return whether another model would get the current request if it fails."""
    chains = (one for one in ctx.capabilities.values() if isinstance(one, ModelFallback))
    return any(not one._already_attempted(model) for one in chains for model in one._remaining)


async def _request(
    task: AsyncTaskContext,
    budget: Budgets,
    cache_key: tuple[object, ...],
    body: Callable[[], Awaitable[Any]],
) -> object:
    """Make a model request, and record it however it ends."""
    model = next((part.model for part in cache_key if isinstance(part, RunContext)), None)
    name, provider = getattr(model, "model_name", ""), getattr(model, "system", "")
    if name.startswith("fallback:"):  # which of its models answers is not known yet
        name = provider = ""
    with Watch(task, Role.ADAPTER, budget, name, provider) as watch:
        try:
            result = await body()
        except Exception as error:
            if (partial_response := errors.response_before(error)) is not None:
                watch.report(partial_response)
            raise
        watch.report(result.get("response", result))  # a streamed request may wrap its response
        return result


def _emitting(inner: _EventHandler | None) -> _EventHandler:
    """Return an event handler that streams text to the task's readers, and then calls `inner`."""

    async def handler(ctx: Any, events: AsyncIterable[Any]) -> None:
        async def passed_on() -> AsyncIterator[Any]:
            async for event in events:
                if (run := _run.get()) is not None:
                    run.steps.emit(_content_of(event, "text"))
                    run.steps.emit_reasoning(_content_of(event, "thinking"))
                yield event

        stream = passed_on()
        if inner is not None:
            await inner(ctx, stream)
        async for _ in stream:
            pass

    return handler


def _content_of(event: Any, kind: str) -> str:
    if isinstance(event, PartStartEvent) and event.part.part_kind == kind:
        return event.part.content
    if isinstance(event, PartDeltaEvent) and event.delta.part_delta_kind == kind:
        return event.delta.content_delta or ""
    return ""
