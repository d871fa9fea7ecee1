"""A turn with the OpenAI Agents SDK."""

from __future__ import annotations

import copy
import dataclasses
import json
from collections.abc import Iterator, Sequence
from datetime import timedelta
from typing import Any, Final

from agents import OutputGuardrailTripwireTriggered, RunHooks

from agentnode import Context, PermanentError
from agentnode.replay.journal.inputs.plain import Unrecorded
from coord.integrations.chat.drafts import Question, Responses
from coord.integrations.chat.frameworks.files import Block, Files
from coord.integrations.chat.frameworks.history import Transcript, for_model
from coord.integrations.chat.frameworks.session import TurnSession
from coord.integrations.chat.parts import Exchange, File, to_json
from coord.integrations.chat.tools import ToolCalls, browser_result, is_browser_tool, rejection
from coord.integrations.chat.turn import Turn
from coord.integrations.openai_agents import CoordSession, run_agent
from coord.integrations.openai_agents.approvals import Decider
from coord.integrations.openai_agents.runner import Audience
from coord.integrations.openai_agents.tools import _IS_ERROR

_WITHHELD: Final = "The result was withheld."


async def run(ctx: Context, agent: Any, turn: Turn, options: dict[str, Any]) -> Any:
    files, session = Files(turn._all_files, _block, "input_text"), options.get("session")
    history = _history(turn._earlier, files) if session is None else ()
    items = [*history, {"role": "user", "content": files.content(turn.text, turn.files)}]
    if isinstance(session, CoordSession):
        options["session"] = TurnSession(session, ctx.task_id, await Transcript.before(turn), files)
    with Question(ctx) as question, Responses(ctx) as responses:
        user = options["stream"] = _User(ctx, question, responses, options)
        try:
            result = await run_agent(agent, items, **options)
        except OutputGuardrailTripwireTriggered:
            user.show_results(_WITHHELD)
            raise
        user.show_results()
        return result


class _User(Audience, Decider):
    """Takes over the hooks, the approvals and the input guardrails in `options`."""

    def __init__(
        self, ctx: Context, question: Question, responses: Responses, options: dict[str, Any]
    ) -> None:
        self._ctx, self._question, self._responses = ctx, question, responses
        self._calls = ToolCalls(ctx)
        self._browser_tools: dict[tuple[str, str], bool] = {}  # whether each needs an approval
        self._browser_results: dict[str, str] = {}
        self._unshown: list[tuple[str, Any, bool]] = []  # results that may be the final output
        self._has_started = False
        self._decides = options.setdefault("on_approval", self) is self
        options["hooks"] = _Hooks(self, options.get("hooks") or RunHooks())
        config: Any = options.get("run_config") or {}
        fields = config if isinstance(config, dict) else vars(config)
        self._guards_all = bool(fields.get("output_guardrails"))
        if given := fields.get("input_guardrails"):
            own = {"input_guardrails": self._watched(given)}
            is_dict = config is fields
            options["run_config"] = config | own if is_dict else dataclasses.replace(config, **own)

    def adapt(self, agent: Any) -> None:
        if not self._has_started:  # the input guardrails of later agents do not run in parallel
            self._has_started = True
            agent.input_guardrails = self._watched(agent.input_guardrails)
        agent.tools = [self._tool(agent.name, one) for one in agent.tools]

    def _watched(self, guardrails: Sequence[Any]) -> list[Any]:
        self._question.expect(len(guardrails))
        return [self._reporting(one) for one in guardrails]

    def _reporting(self, guardrail: Any) -> Any:
        async def check(*args: Any, **kwargs: Any) -> Any:
            result = await guardrail.run(*args, **kwargs)
            if not result.output.tripwire_triggered:
                self._question.note_pass()
            return result

        watched = copy.copy(guardrail)
        watched.run = check
        return watched

    def _tool(self, agent: str, tool: Any) -> Any:
        """A browser tool pauses the run as an approval does, and then returns the page's result."""
        if not is_browser_tool(getattr(tool, "__wrapped__", None)):
            return tool
        if not self._decides or tool.tool_input_guardrails or callable(tool.needs_approval):
            raise PermanentError(
                f"browser tool {tool.name!r} runs before the SDK would check its call: remove"
                " on_approval and its input guardrails, and set needs_approval to True or False"
            )

        async def invoke(context: Any, arguments: str) -> str:
            return self._browser_results[context.tool_call_id]

        self._browser_tools[agent, tool.name] = tool.needs_approval
        paused = copy.copy(tool)
        paused.needs_approval, paused.on_invoke_tool = True, invoke
        return paused

    async def rejection(self, item: Any, timeout_ms: int | timedelta | None) -> str | None:
        ctx, arguments, tool = self._ctx, _parsed(item.arguments), (item.agent.name, item.name)
        self.begin_call(item.call_id, item.name, item.arguments)
        reason = None
        if self._browser_tools.get(tool, True):
            reason = await rejection(ctx, item.name, arguments, timeout_ms)
        if reason is not None:
            self._calls.end(item.call_id, None, failed=True)
        elif tool in self._browser_tools:
            result = await browser_result(ctx, item.name, arguments, timeout_ms)
            self._browser_results[item.call_id] = result
        return reason

    def begin_response(self, agent: Any) -> None:
        self.show_results()
        self._responses.begin(is_guarded=self._is_guarded(agent))

    def begin_call(self, call_id: str, name: str, arguments: str | None) -> None:
        self._responses.accept()  # output guardrails judge only the last response
        self._calls.begin(call_id, name, _parsed(arguments))

    def end_call(self, agent: Any, call_id: str, result: Any, *, failed: bool) -> None:
        self._unshown.append((call_id, result, failed))
        if agent.tool_use_behavior == "run_llm_again" or not self._is_guarded(agent):
            self.show_results()

    def show_results(self, instead: str = "") -> None:
        for call_id, result, failed in self._unshown:
            self._calls.end(call_id, instead or result, failed=failed)
        self._unshown.clear()

    def _is_guarded(self, agent: Any) -> bool:
        return self._guards_all or bool(agent.output_guardrails)


class _Hooks(RunHooks):
    """Reports responses and tool calls, and passes every event on to the caller's hooks."""

    def __init__(self, user: _User, inner: Any) -> None:
        self._user, self._inner = user, inner
        for name in dir(inner):
            if name.startswith("on_") and name not in vars(_Hooks):
                setattr(self, name, getattr(inner, name))

    async def on_llm_start(self, context: Any, agent: Any, *rest: Any) -> None:
        self._user.begin_response(agent)
        await self._inner.on_llm_start(context, agent, *rest)

    async def on_tool_start(self, context: Any, agent: Any, tool: Any) -> None:
        self._user.begin_call(context.tool_call_id, tool.name, context.tool_arguments)
        await self._inner.on_tool_start(context, agent, tool)

    async def on_tool_end(self, context: Any, agent: Any, tool: Any, result: Any) -> None:
        failed = getattr(context, _IS_ERROR, False)
        self._user.end_call(agent, context.tool_call_id, result, failed=failed)
        await self._inner.on_tool_end(context, agent, tool, result)


def _block(file: File) -> Block:
    url = Unrecorded(file.url)
    if file.media_type.startswith("image/"):
        return {"type": "input_image", "image_url": url, "detail": "auto"}
    return {"type": "input_file", "file_data": url, "filename": file.name or "file.pdf"}


def _parsed(arguments: str | None) -> Any:
    try:
        return json.loads(arguments or "{}")
    except ValueError:
        return arguments


def _history(earlier: Sequence[Exchange], files: Files) -> Iterator[dict[str, Any]]:
    for turn in for_model(earlier):
        yield {"role": "user", "content": files.content(turn.text, turn.files)}
        for part in turn.parts:
            if part.kind == "text":
                yield {"role": "assistant", "content": part.value}
                continue
            call = {"call_id": part.id, "name": part.name, "arguments": to_json(part.value)}
            yield {"type": "function_call", **call}
            yield {"type": "function_call_output", "call_id": part.id, "output": part.output_text}
