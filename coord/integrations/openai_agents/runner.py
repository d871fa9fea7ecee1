"""Runs of an agent inside a task."""

from __future__ import annotations

import asyncio
import copy
import dataclasses
import inspect
import re
from abc import ABC, abstractmethod
from collections.abc import Callable
from contextlib import aclosing
from datetime import timedelta
from typing import Any, Final

from agents import (
    Agent,
    AgentsException,
    Model,
    RunConfig,
    RunContextWrapper,
    Runner,
    RunResult,
    RunState,
)

from agentnode import AsyncTaskContext, PermanentError
from agentnode.handler.adapters import is_recording, park, settled
from coord.client import CoordError
from coord.integrations.agent_steps import AgentSteps, async_context, identifying_settings
from coord.integrations.openai_agents import approvals
from coord.integrations.openai_agents.errors import FOR_THE_WORKER, unwrapped
from coord.integrations.openai_agents.models import JournaledModel, JournaledProvider
from coord.integrations.openai_agents.run import Run, running
from coord.integrations.openai_agents.session import CoordSession
from coord.integrations.openai_agents.tools import journaled_tool
from coord.integrations.recorded_state import RecordedState
from coord.integrations.usage import Budgets, check_budgets, rate_limits

_ORIGINAL: Final = "_coord_original"
_UNKNOWN_TOOL: Final = re.compile(r"Tool (\S+) not found in agent ")


class Audience(ABC):
    """As the `stream` of a run, this may also change each agent that the run reaches."""

    @abstractmethod
    def adapt(self, agent: Any) -> None:
        """Replace attributes of the run's own copy of an agent."""


async def run_agent(
    agent: Agent[Any] | None = None,
    input: str | list[Any] | None = None,  # noqa: A002 - as in `Runner.run`
    *,
    session: CoordSession | None = None,
    budget: Budgets = None,
    stream: bool = False,
    on_event: Callable[[Any], object] | None = None,
    on_approval: approvals.Ask | None = None,
    approval_timeout_ms: int | timedelta | None = None,
    run_config: RunConfig | dict[str, Any] | None = None,
    **options: Any,
) -> RunResult:
    """Run an agent durably inside a task, in place of `Runner.run`, which gets the other `options`.

    Each model call, tool call and session operation is a step, so a restarted handler continues
    where it stopped. A rate-limit error that ends the run becomes `Overloaded`.

    `budget` names the budget that the tokens of each call are charged to, or maps several names to
    prices. With `stream`, the model's text goes to `ctx.emit` as it arrives.

    With `on_event`, this replaces `Runner.run_streamed`. The function gets each of its
    `stream_events()` once the model call is recorded, and gets them again in every replay.

    A tool call that needs an approval suspends the task. `on_approval` gets an `ApprovalRequest`,
    and should pass it on to a person. After `approval_timeout_ms`, the call is rejected.
    """
    agent = options.pop("starting_agent", None) if agent is None else agent  # the SDK's name
    if agent is None or input is None:
        raise TypeError("run_agent needs an agent and an input")
    ctx = async_context("run_agent")
    if ctx is None:
        raise RuntimeError("run_agent must be called inside a task; elsewhere, use Runner.run")
    config = RunConfig(**run_config) if isinstance(run_config, dict) else run_config or RunConfig()
    _check_arguments(agent, input, session, config)
    context = options.get("context")
    context = context.context if isinstance(context, RunContextWrapper) else context
    steps = await _begin(ctx, agent, input, session, config, options | {"context": context})
    run = Run(steps, check_budgets(budget), stream)
    durable = _JournaledAgents(run.steps, stream if isinstance(stream, Audience) else None).of(
        agent
    )
    provider = JournaledProvider(config.model_provider)
    options["session"] = session
    options["run_config"] = dataclasses.replace(
        config, model=_journaled_model(config.model), model_provider=provider
    )
    try:
        with running(run), rate_limits():
            async with RecordedState.of(steps, context).agent_run(steps):
                result = await _run(durable, input, options, on_event)
                options.pop("context", None)  # the state has it, with the decisions
                while result.interruptions:
                    state = result.to_state()
                    await approvals.decide(
                        run, state, result.interruptions, on_approval, approval_timeout_ms
                    )
                    result = await _run(durable, state, options, on_event)
                return result
    except asyncio.CancelledError:
        if is_recording(ctx):
            await settled(ctx)  # the SDK cancels its tools without waiting for their records
        raise
    except AgentsException as error:
        if isinstance(cause := unwrapped(error), (CoordError, *FOR_THE_WORKER)):
            raise cause from cause.__cause__
        await _park_for_removed_tool(run.steps, error)
        raise
    finally:
        if not isinstance(run_config, RunConfig) and "model_provider" not in (run_config or {}):
            await config.model_provider.aclose()


async def _run(agent: Any, given: Any, options: dict[str, Any], on_event: Any) -> Any:
    if on_event is None:
        return await Runner.run(agent, given, **options)
    result = Runner.run_streamed(agent, given, **options)
    async with aclosing(result.stream_events()) as events:
        async for event in events:
            try:
                if inspect.isawaitable(handled := on_event(event)):
                    await handled
            except BaseException:
                result.cancel()
                raise
    return result


async def _begin(
    ctx: AsyncTaskContext,
    agent: Any,
    given: object,
    session: Any,
    config: RunConfig,
    options: dict[str, Any],
) -> AgentSteps:
    settings = config.model_settings
    return await AgentSteps.begin(
        ctx,
        agent.name,
        given,
        agent.instructions if isinstance(agent.instructions, str) else "",
        context=options["context"],
        session=None if session is None else session.session_id,
        conversation_id=options.get("conversation_id"),
        previous_response_id=options.get("previous_response_id"),
        model_settings=None if settings is None else identifying_settings(vars(settings)),
    )


async def _park_for_removed_tool(steps: AgentSteps, error: Exception) -> None:
    """Park the run if the SDK misses a tool whose recorded call is yet to be replayed."""
    found = _UNKNOWN_TOOL.match(str(error))
    if found is None:
        return
    if any(steps.will_replay(f"{kind}:{found[1]}") for kind in ("approval", "tool")):
        await park(
            steps.ctx,
            f"the agent no longer has the tool {found[1]!r}, which this run has called: only code"
            " with that tool can continue it",
        )


def _check_arguments(agent: object, given: object, session: object, config: RunConfig) -> None:
    if not isinstance(agent, Agent):
        kind = f"{type(agent).__module__.partition('.')[0]}.{type(agent).__name__}"
        raise PermanentError(f"the first argument of run_agent must be an agents.Agent, not {kind}")
    if isinstance(given, RunState):
        raise PermanentError(
            "run_agent resumes from the task's journal and waits for approvals itself: pass the"
            " original input, not a RunState"
        )
    if session is not None and not isinstance(session, CoordSession):
        raise PermanentError(
            f"run_agent needs a CoordSession, not a {type(session).__name__}, to which a restart"
            " would add the same items again"
        )
    if config.sandbox is not None:
        raise PermanentError("run_agent cannot record a sandbox, so a restart would lose its files")


def _journaled_model(model: Any) -> Any:
    """A model that is given by name comes from the run's provider."""
    return JournaledModel(model) if isinstance(model, Model) else model


class _JournaledAgents:
    """Copies of agents whose model and tool calls are steps. The originals are not changed."""

    def __init__(self, steps: AgentSteps, audience: Audience | None) -> None:
        self._steps, self._audience = steps, audience
        self._copies: dict[int, Any] = {}

    def of(self, agent: Any) -> Any:
        agent = getattr(agent, _ORIGINAL, agent)  # it may be the `last_agent` of an earlier run
        if id(agent) in self._copies:  # handoffs may form a cycle
            return self._copies[id(agent)]
        durable = self._copies[id(agent)] = copy.copy(agent)
        if self._audience is not None:
            self._audience.adapt(durable)

        async def get_mcp_tools(context: Any) -> list[Any]:
            tools = await type(agent).get_mcp_tools(durable, context)
            return [journaled_tool(tool, self._steps) for tool in tools]

        setattr(durable, _ORIGINAL, agent)
        durable.model = _journaled_model(agent.model)
        durable.tools = [journaled_tool(tool, self._steps) for tool in durable.tools]
        durable.get_mcp_tools = get_mcp_tools
        durable.handoffs = [self._handoff(one) for one in agent.handoffs]
        return durable

    def _handoff(self, handoff: Any) -> Any:
        if isinstance(handoff, Agent):
            return self.of(handoff)

        async def invoke(context: Any, arguments: str) -> Any:
            key = self._steps.next_key(f"handoff:{handoff.tool_name}")
            state = RecordedState.of(self._steps, context.context)
            with state.callback(key, handoff.on_invoke_handoff):
                return self.of(await handoff.on_invoke_handoff(context, arguments))

        durable = copy.copy(handoff)
        durable.on_invoke_handoff = invoke
        return durable
