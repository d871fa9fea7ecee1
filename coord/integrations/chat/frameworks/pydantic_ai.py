"""A turn with Pydantic AI, whose own Vercel adapter converts the tool events."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterable, Iterator, Sequence
from typing import Any, Final, NoReturn

from pydantic_ai import (
    BinaryContent,
    CallDeferred,
    DeferredToolRequests,
    DeferredToolResults,
    ToolDenied,
    UnexpectedModelBehavior,
)
from pydantic_ai.capabilities import (
    AbstractCapability,
    HandleDeferredToolCalls,
    Hooks,
    ReinjectSystemPrompt,
)
from pydantic_ai.messages import (
    FunctionToolCallEvent,
    FunctionToolResultEvent,
    ModelRequest,
    ModelResponse,
    TextPart,
    ToolCallPart,
    ToolReturnPart,
    UserPromptPart,
)
from pydantic_ai.ui.vercel_ai import VercelAIEventStream

from agentnode import Context, PermanentError
from coord.integrations.agent_steps import AgentSteps
from coord.integrations.chat.drafts import Responses
from coord.integrations.chat.folding import BROWSER
from coord.integrations.chat.frameworks.history import for_model
from coord.integrations.chat.parts import Exchange, File
from coord.integrations.chat.tools import ToolCalls, browser_result, deferring, rejection
from coord.integrations.chat.turn import Turn
from coord.integrations.pydantic_ai import CoordDurability

_OUTCOMES: Final = {"done": "success", "failed": "failed", "denied": "denied"}
_JUDGING_HOOKS: Final = (
    *("wrap_run", "after_run", "wrap_model_request", "after_model_request"),
    *(
        f"{when}_output_{what}"
        for when in ("before", "after", "wrap")
        for what in ("validate", "process")
    ),
)


async def run(ctx: Context, agent: Any, turn: Turn, options: dict[str, Any]) -> Any:
    durability = CoordDurability.from_agent(agent)
    if durability is None or not durability._streams:
        raise PermanentError(
            "turn.run needs an agent with capabilities=[CoordDurability(stream=True)]"
        )
    given = list(options.get("capabilities") or ())
    has_checks = bool(agent._output_validators) or any(
        map(_judges, [agent.root_capability, *given])
    )
    is_text = _is_text(options.get("output_type") or agent.output_type)
    options.setdefault("message_history", list(_history(turn._earlier)))
    with Responses(ctx) as responses, deferring(_defer):
        user = _User(ctx, responses, is_guarded=has_checks or not is_text)
        hooks = Hooks(prepare_model_request=user.begin, after_model_request=user.note)
        own = [HandleDeferredToolCalls(user.ask), ReinjectSystemPrompt(), hooks]
        options["capabilities"] = [*given, *own]
        prompt = _content(turn.text, turn.files)
        try:
            result = await agent.run(prompt, event_stream_handler=user.show, **options)
        except UnexpectedModelBehavior:  # such as the provider's content filter
            responses.reject()
            raise
        if has_checks and is_text and isinstance(result.output, str):
            user.accept(result.output)
        return result


class _User:
    def __init__(self, ctx: Context, responses: Responses, *, is_guarded: bool) -> None:
        self._ctx, self._responses, self._is_guarded = ctx, responses, is_guarded
        self._calls, self._converter = ToolCalls(ctx), VercelAIEventStream()
        self._streamed: str | None = ""  # the text of the open response, once it is complete

    async def begin(self, run: Any, request: Any) -> Any:
        if request.attempt > 1 or any(map(_is_retry, run.messages[-1].parts)):
            self._responses.reject()
        self._responses.begin(is_guarded=self._is_guarded)
        self._streamed = None
        return request

    async def note(self, run: Any, *, request_context: Any, response: Any) -> Any:
        self._streamed = response.text or ""
        return response

    def accept(self, text: str) -> None:
        """Accept the open response in the form that hooks or validators have given it."""
        shown, self._streamed = self._streamed, ""
        if shown is None or (shown and "".join(shown.split()) != "".join(text.split())):
            self._responses.reject()
            AgentSteps(self._ctx, "").emit(text)
        self._responses.accept()

    async def show(self, run: Any, events: AsyncIterable[Any]) -> None:
        async for event in events:  # the model's step has already emitted the text
            if isinstance(event, FunctionToolCallEvent):  # so this response is not the output
                responses = (one for one in reversed(run.messages) if one.kind == "response")
                self.accept(next((one.text or "" for one in responses), ""))
            if isinstance(event, FunctionToolCallEvent | FunctionToolResultEvent):
                async for chunk in self._converter.handle_event(event):
                    self._show_chunk(chunk)

    def _show_chunk(self, chunk: Any) -> None:
        if chunk.type == "tool-input-available":
            self._calls.begin(chunk.tool_call_id, chunk.tool_name, chunk.input)
        elif chunk.type == "tool-output-available":
            self._calls.end(chunk.tool_call_id, chunk.output)
        elif chunk.type == "tool-output-error":
            self._calls.end(chunk.tool_call_id, None, failed=True)

    async def ask(self, _: Any, requests: Any) -> Any:
        about = requests.metadata
        waits = [*map(self._decide, requests.approvals)]
        waits += [  # other deferred calls are the application's
            self._run_in_browser(call, about[call.tool_call_id][BROWSER])
            for call in requests.calls
            if BROWSER in about.get(call.tool_call_id, ())
        ]
        answers, count = await asyncio.gather(*waits), len(requests.approvals)
        results = DeferredToolResults(approvals=dict(answers[:count]), calls=dict(answers[count:]))
        return results if answers else None

    async def _decide(self, call: Any) -> Any:
        self._calls.begin(call.tool_call_id, call.tool_name, call.args_as_dict())
        reason = await rejection(self._ctx, call.tool_name, call.args_as_dict())
        if reason is not None:
            self._calls.end(call.tool_call_id, None, failed=True)
        return call.tool_call_id, reason is None or ToolDenied(reason)

    async def _run_in_browser(self, call: Any, arguments: Any) -> Any:
        self._calls.begin(call.tool_call_id, call.tool_name, call.args_as_dict())
        text = await browser_result(self._ctx, call.tool_name, arguments)
        return call.tool_call_id, text


def _defer(name: str, arguments: dict[str, Any]) -> NoReturn:
    raise CallDeferred(metadata={BROWSER: arguments})


def _is_retry(part: Any) -> bool:
    return part.part_kind.startswith("retry-") or getattr(part, "outcome", "") == "retried"


def _is_text(output_type: Any) -> bool:
    """Return whether any text is a valid output."""
    kinds = output_type if isinstance(output_type, list | tuple) else [output_type]
    return all(one in (str, DeferredToolRequests, str | DeferredToolRequests) for one in kinds)


def _judges(capability: Any) -> bool:
    """Return whether the application's capabilities have hooks that can reject a response."""
    if not isinstance(capability, AbstractCapability):  # a function that returns one for each run
        return True
    leaves: list[Any] = []
    capability.apply(leaves.append)
    return any(_has_hook(one, name) for one in leaves for name in _JUDGING_HOOKS)


def _has_hook(capability: Any, name: str) -> bool:
    if isinstance(capability, Hooks):
        return name in capability._registry
    return not getattr(type(capability), name).__module__.startswith(("pydantic_ai.", "coord."))


def _content(text: str, files: Sequence[File]) -> Any:
    if not files:
        return text
    contents = [BinaryContent(one.data, media_type=one.media_type) for one in files]
    return [text, *contents] if text.strip() else contents


def _history(earlier: Sequence[Exchange]) -> Iterator[Any]:
    for turn in for_model(earlier):
        yield ModelRequest([UserPromptPart(_content(turn.text, turn.files))])
        said: list[Any] = []
        for part in turn.parts:
            if part.kind == "text":
                said.append(TextPart(part.value))
                continue
            yield ModelResponse([*said, ToolCallPart(part.name, part.value, part.id)])
            outcome: Any = _OUTCOMES[part.state]
            yield ModelRequest(
                [ToolReturnPart(part.name, part.output_text, part.id, outcome=outcome)]
            )
            said = []
        if said:
            yield ModelResponse(said)
