"""The recorded inputs of model and tool calls."""

from __future__ import annotations

import json
from typing import Any

from agents import FunctionTool

from coord.integrations.agent_steps import model_settings


def model_input(model: Any, request: dict[str, Any]) -> dict[str, Any]:
    """Return what the model sees. The messages come last, because they grow."""
    given, schema = request["input"], request["output_schema"]
    handoffs = [
        _function(one.tool_name, one.tool_description, one.input_json_schema)
        for one in request["handoffs"]
    ]
    references = ("previous_response_id", "conversation_id", "prompt")
    found = {
        "model": getattr(model, "model", type(model).__name__),
        "instructions": request["system_instructions"],
        "tools": [*map(_tool, request["tools"]), *handoffs],
        "settings": model_settings(vars(request["model_settings"])),
        **{name: request[name] for name in references if request.get(name)},
    }
    if schema is not None and not schema.is_plain_text():
        found["output_schema"] = schema.json_schema()
    found["messages"] = [{"role": "user", "content": given}] if isinstance(given, str) else given
    return found


def tool_input(name: str, arguments: str) -> dict[str, Any]:
    """Return the model's arguments for a tool, as text if they are malformed."""
    try:
        return {"tool": name, "arguments": json.loads(arguments or "{}")}
    except ValueError:
        return {"tool": name, "arguments": arguments}


def _tool(tool: Any) -> dict[str, Any]:
    if isinstance(tool, FunctionTool):
        return _function(tool.name, tool.description, tool.params_json_schema)
    return {"name": tool.name}  # the configuration of a hosted tool may have credentials


def _function(name: str, description: str, parameters: object) -> dict[str, Any]:
    return {"name": name, "description": description, "parameters": parameters}
