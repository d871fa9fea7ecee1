"""The model. FIXER_MODEL, OPENAI_BASE_URL and OPENAI_API_KEY replace the scripted one."""

from __future__ import annotations

import os
from typing import Any

from agentnode import PermanentError
from examples.fixer import scripted

Message = dict[str, Any]

INSTRUCTIONS = """\
You fix the failing tests of the repository in the current directory. Change as little as you can,
and do not weaken the tests. Install dependencies only into .venv or node_modules. When the tests
pass, reply with a summary of your change."""
# The description and the parameters of each tool. All parameters are required strings.
TOOLS = {
    "shell": ("Run a shell command in the repository.", ["command"]),
    "edit": ("Replace a text that appears exactly once in a file.", ["path", "old", "new"]),
}


def is_scripted() -> bool:
    return not os.environ.get("FIXER_MODEL")


def ask_model(messages: list[Message]) -> Message:
    """Return the next message, which has tool calls or the final answer."""
    if is_scripted():
        return scripted.ask_model(messages)
    import openai  # slow to import

    # The cluster retries instead, which frees the worker while the provider is overloaded.
    llm: Any = openai.OpenAI(base_url=os.environ["OPENAI_BASE_URL"], max_retries=0)
    try:
        with llm:
            response = llm.chat.completions.create(
                model=os.environ["FIXER_MODEL"],
                messages=[{"role": "system", "content": INSTRUCTIONS}, *messages],
                tools=[_declaration(name) for name in TOOLS],
            )
    except (openai.AuthenticationError, openai.NotFoundError, openai.BadRequestError) as error:
        advice = "check the base URL, the model's name and OPENAI_API_KEY"
        raise PermanentError(f"the API rejected the request ({error}): {advice}") from None
    reply = response.choices[0].message.to_dict()
    return {name: reply[name] for name in ("role", "content", "tool_calls") if reply.get(name)}


def is_reachable() -> bool:
    """A run would mistake a mistyped address for an outage, and wait for it to end."""
    import openai

    try:
        with openai.OpenAI(base_url=os.environ["OPENAI_BASE_URL"], timeout=10) as llm:
            llm.models.with_raw_response.list()
    except openai.APIError as error:
        return isinstance(error, openai.APIStatusError)  # not every API lists its models
    return True


def _declaration(name: str) -> dict[str, Any]:
    description, parameters = TOOLS[name]
    properties = {one: {"type": "string"} for one in parameters}
    schema = {"type": "object", "properties": properties, "required": parameters}
    function = {"name": name, "description": description, "parameters": schema}
    return {"type": "function", "function": function}
