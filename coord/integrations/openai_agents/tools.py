"""Tool calls and their approval policies as steps."""

from __future__ import annotations

import copy
import inspect
import json
from functools import partial
from typing import Any, Final

from agents import (
    ApplyPatchTool,
    ComputerTool,
    CustomTool,
    FunctionTool,
    LocalShellTool,
    Usage,
)
from agents.agent_tool_state import get_agent_tool_state_scope, peek_agent_tool_run_result
from agents.usage import deserialize_usage, serialize_usage

from agentnode import PermanentError
from agentnode.handler.adapters import warn_of_state
from coord.integrations.agent_steps import AgentSteps
from coord.integrations.openai_agents import approvals, outputs
from coord.integrations.openai_agents.errors import passing_errors_on
from coord.integrations.openai_agents.inputs import tool_input
from coord.integrations.openai_agents.run import Run, current_run
from coord.integrations.tool_state import call_tool, explaining_waits

_LOCAL_TOOLS: Final = (ApplyPatchTool, ComputerTool, CustomTool, LocalShellTool)
# The SDK sets this on the context if the output is its own error message, which has no schema.
_IS_ERROR: Final = "_function_tool_default_failure_handled"
_HOW_TO_ASK: Final = (
    "set needs_approval=True on the tool, or end the run there with StopAtTools, wait in the"
    " handler, and call run_agent again with the answer"
)


def journaled_tool(tool: Any, steps: AgentSteps) -> Any:
    """Return a copy of a function tool whose calls are steps. A hosted tool runs within the model
    call, and is returned unchanged. Raises PermanentError for tools that a replay would run again.
    """
    if isinstance(tool, _LOCAL_TOOLS) or getattr(tool, "executor", None) is not None:
        raise PermanentError(
            f"run_agent cannot record the calls of a {type(tool).__name__}, so a restart would"
            " repeat them: use a function tool instead"
        )
    if not isinstance(tool, FunctionTool):
        return tool

    async def invoke(context: Any, arguments: str) -> Any:
        run = current_run()
        if run is None:
            return await tool.on_invoke_tool(context, arguments)
        key = run.steps.next_key(f"tool:{tool.name}", context.tool_call_id)
        call = partial(_call, run, tool, context, arguments)
        step = partial(run.step, key, describe=partial(tool_input, tool.name, arguments))
        with run.noting_failure():
            record = await call_tool(
                run.steps, key, tool.name, context.context, call, step, tool=inspect.unwrap(tool)
            )
        setattr(context, _IS_ERROR, record.get("is_error", False))
        if "usage" in record:
            context.usage.add(deserialize_usage(record["usage"]))
        return outputs.output_in(tool, record)

    async def needs_approval(context: Any, parameters: Any, call_id: str) -> bool:
        run = current_run()
        if run is None:
            return await _ask_policy(tool, context, parameters, call_id)
        key = run.steps.next_key(f"needs_approval:{tool.name}", call_id)
        if key not in run.steps.recorded:
            if (before := approvals.needed_before(run.steps, tool.name, call_id)) is not None:
                return before
            if isinstance(tool.needs_approval, bool):
                return tool.needs_approval
        return await run.step(key, lambda: _ask_policy(tool, context, parameters, call_id))

    journaled = copy.copy(tool)
    journaled.on_invoke_tool = invoke
    # A deploy may have added or removed the requirement, but recorded calls keep theirs. Other
    # tools get no policy, because the SDK then asks about every call with malformed arguments.
    contrary = "tool" if tool.needs_approval else "approval"
    if callable(tool.needs_approval) or steps.will_replay(f"{contrary}:{tool.name}"):
        journaled.needs_approval = needs_approval
    return journaled


async def _call(run: Run, tool: Any, context: Any, arguments: str) -> dict[str, Any]:
    """Call a tool, and return the record of the call."""
    warn_of_state(run.steps.ctx, inspect.unwrap(tool), home="the run's `context`")
    # An agent that runs as a tool adds its usage to the context of the call.
    shared, own = context.usage, Usage()
    context.usage = own
    try:
        with run.charging_tool(own), explaining_waits(_HOW_TO_ASK):
            output = await passing_errors_on(tool).on_invoke_tool(context, arguments)
    finally:
        context.usage = shared
    scope = get_agent_tool_state_scope(context)
    nested = peek_agent_tool_run_result(context.tool_call, scope_id=scope)
    if getattr(nested, "interruptions", None):
        raise PermanentError(
            f"the agent behind tool {tool.name!r} needs an approval, but a tool call is one step"
            " and cannot wait: move needs_approval from its own tools to as_tool, or use a handoff"
        )
    record = outputs.record_of(tool, output)
    if getattr(context, _IS_ERROR, False):
        record["is_error"] = True
    if own.requests:
        record["usage"] = serialize_usage(own)
    return record


async def _ask_policy(tool: Any, context: Any, parameters: Any, call_id: str) -> bool:
    if isinstance(tool.needs_approval, bool):
        return tool.needs_approval
    # The SDK asks a person if validation changes the arguments, because the policy would judge
    # other values than the tool gets. It can check that only on the tool's original invoker.
    prepare = getattr(tool.on_invoke_tool, "prepare_arguments", None)
    prepared = None if prepare is None else prepare(json.dumps(parameters), tool.name)
    if prepared is not None and not prepared.unchanged:
        return True
    answer = tool.needs_approval(context, parameters, call_id)
    return bool(await answer if inspect.isawaitable(answer) else answer)
