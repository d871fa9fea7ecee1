"""The recorded inputs of model requests and tool calls, and the data that identifies a run.

Both leave out timestamps, run IDs and metadata, which the model does not see."""

from __future__ import annotations

from functools import partial
from typing import Any, Final

from pydantic_ai.durable_exec import ModelRequestId, ToolsetCallToolId

from agentnode.handler.adapters import Describe
from coord.integrations.agent_steps import model_settings

_ROLES: Final = {"system-prompt": "system", "user-prompt": "user", "text": "assistant"}
_FIELDS: Final = ("tool_name", "tool_call_id", "args", "content")


def describer(operation_id: object, parameters: tuple[Any, ...]) -> Describe | None:
    """Return the function that describes an operation. `parameters` is its cache key."""
    if isinstance(operation_id, ModelRequestId):
        return partial(_model_input, *parameters)
    if isinstance(operation_id, ToolsetCallToolId):
        return lambda: {"tool": parameters[0], "arguments": parameters[1]}
    return None


def identity_of(run: Any) -> dict[str, Any]:
    """Return the arguments of `AgentSteps.begin` that follow the prompt."""
    given = (getattr(one, "instruction", None) for one in getattr(run.agent, "_instructions", ()))
    texts = [one for one in given if isinstance(one, str)]
    return {
        "instructions": "\n".join([*texts, *getattr(run.agent, "_system_prompts", ())]),
        "deps": run.deps,
        "message_history": [_part(one.kind, part) for one in run.messages for part in one.parts],
    }


def _model_input(
    model_id: str | None, messages: list[Any], settings: Any, request: Any, *rest: Any
) -> dict[str, Any]:
    found = {
        "model": model_id or rest[-1].model.model_name,
        "instructions": "\n\n".join([one.content for one in request.instruction_parts or ()]),
        "tools": [_tool(one) for one in (*request.function_tools, *request.output_tools)],
        "settings": model_settings(settings or {}),
    }
    if request.output_object is not None:
        found["output_schema"] = request.output_object.json_schema
    found["messages"] = [_part(one.kind, part) for one in messages for part in one.parts]
    return found


def _tool(tool: Any) -> dict[str, Any]:
    schema = tool.parameters_json_schema
    return {"name": tool.name, "description": tool.description, "parameters": schema}


def _part(direction: str, part: Any) -> dict[str, Any]:
    fields = {name: one for name in _FIELDS if (one := getattr(part, name, None)) is not None}
    if part.part_kind in _ROLES:
        return {"role": _ROLES[part.part_kind], **fields}
    if part.part_kind == "retry-prompt":
        fields["content"] = part.model_response()
    role = "assistant" if direction == "response" else "tool" if "tool_name" in fields else "user"
    return {"role": role, "type": part.part_kind, **fields}
