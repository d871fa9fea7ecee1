"""A turn with LangGraph. The answer is what the graph adds to `messages` in its state.

After a crash, the graph continues from a checkpoint, and the output of its finished nodes is lost.
So streamed tokens are only drafts, which the state confirms, replaces or retracts. A restarted
handler emits all messages of the state again, and readers ignore those that they have.

Any later node may be a guardrail. So a complete message stays a guarded draft until the graph
moves on to another message, asks a question or ends. If the user stops the turn before that, the
message stays on the page, but not in later prompts."""

from __future__ import annotations

import asyncio
import base64
import copy
from collections.abc import Iterator, Mapping, Sequence
from typing import Any, Final

from langchain_core.messages import (
    AIMessage,
    AIMessageChunk,
    HumanMessage,
    ToolMessage,
    convert_to_messages,
)
from langchain_core.runnables.config import merge_configs
from langgraph.constants import END
from langgraph.types import interrupt

from agentnode import Context, PermanentError, TaskSuspended
from agentnode.handler.adapters import is_offline
from agentnode.replay.calls.chat import mark, mark_text, shows_reasoning
from agentnode.replay.journal.inputs.plain import Unrecorded
from coord.client.durations import Duration
from coord.integrations.agent_steps import agent_run, digest
from coord.integrations.chat.actions import KEEPS_STATE
from coord.integrations.chat.folding import BROWSER
from coord.integrations.chat.frameworks.files import Block, Files
from coord.integrations.chat.frameworks.history import Transcript, for_model
from coord.integrations.chat.frameworks.thread import TURN, corrected, has_other_state
from coord.integrations.chat.parts import Exchange, File
from coord.integrations.chat.tools import ToolCalls, browser_result, deferring, rejection
from coord.integrations.chat.turn import Turn
from coord.integrations.langgraph.run import Audience, _checked, run_graph

_MAX_COMPARED: Final = 1_000  # messages, whose digests fill most of a chunk of output


async def run(ctx: Context, graph: Any, turn: Turn, options: dict[str, Any]) -> Any:
    if "messages" not in getattr(graph, "output_channels", ()):
        raise PermanentError("turn.run needs a compiled graph whose state has `messages`")
    configured = (options.get("config") or {}).get("configurable") or {}
    thread = options.get("thread_id") or configured.get("thread_id")
    files = Files(turn._all_files, _block, "text")
    graph = _storing_notes(_checked(graph), files)
    history = list(_history(turn._earlier, files))
    name = await ctx.step(agent_run, "graph", "")
    question = _question(files.content(turn.text, turn.files), name, ctx.task_id)
    messages: Any = [*history, question]
    if thread:
        if has_other_state(graph):
            await ctx.step(lambda: None, key=KEEPS_STATE)
        # The input counts only if the graph has not begun, so this need not be a step.
        kept = None
        if not is_offline(ctx):
            kept = await corrected(graph, str(thread), await Transcript.before(turn), history)
        messages = [question] if kept is None else {"__overwrite__": [*kept, question]}
        options["config"] = merge_configs(options.get("config"), {"metadata": {TURN: ctx.task_id}})
    user = options["stream"] = _User(ctx, graph, name, {one.id for one in history})
    others = options.pop("input", {})
    user.identity = [others, turn.text, [one.id for one in history]]
    given = {**others, "messages": messages}
    try:
        with deferring(_interrupt_for_browser):
            output = await run_graph(ctx, graph, given, **options)
    except TaskSuspended, GeneratorExit:
        raise
    except BaseException:
        if not ctx.is_cancelled:  # readers know what the end of the task means for the drafts
            user.settle(accepted=False)
        raise
    user.settle(accepted=True)
    return output


class _User(Audience):
    def __init__(self, ctx: Context, graph: Any, question: str, earlier: set[str]) -> None:
        self._ctx, self._question = ctx, question
        self._calls = ToolCalls(ctx)
        self._earlier = earlier
        edges = getattr(getattr(graph, "builder", None), "edges", ())
        self._followed = {start for start, end in edges if end != END}  # nodes
        self._texts: dict[str, list[str]] = {}  # what the user has of each message
        self._guarded: set[str] = set()
        self._in_state: set[str] = set()
        self._undecided: set[str] = set()  # those of the state that are not confirmed
        self._has_compared = False

    def show(self, namespace: tuple[str, ...], mode: str, data: Any) -> None:
        if mode == "messages":
            node = namespace[0].partition(":")[0] if namespace else data[1].get("langgraph_node")
            self._show_tokens(data[0], node)
        elif mode == "values" and not namespace:
            self._show_state(convert_to_messages(data.get("messages", ())))
        elif not namespace and isinstance(data, dict) and "__interrupt__" in data:
            self._confirm()

    def settle(self, *, accepted: bool) -> None:
        mark(self._ctx._run, "settle", graph=self._question, accepted=accepted)

    def _show_tokens(self, message: Any, node: str) -> None:
        name = message.id if isinstance(message, AIMessage) else None
        if name and name not in self._earlier and name not in self._in_state:
            self._draft(name, message)
            is_whole = not isinstance(message, AIMessageChunk) or message.chunk_position == "last"
            if is_whole or node in self._followed:
                self._guard(name, is_finished=is_whole)

    def _show_state(self, messages: list[Any]) -> None:
        ids = [one.id or f"{self._question} {number}" for number, one in enumerate(messages)]
        has_question = self._question in ids  # if not, the graph has shortened its history
        if has_question:
            self._earlier.update(ids[: ids.index(self._question) + 1])
        own = {k: one for k, one in zip(ids, messages, strict=True) if k not in self._earlier}
        texts = {k: str(one.text) for k, one in own.items() if isinstance(one, AIMessage)}
        if not self._has_compared and has_question and len(texts) <= _MAX_COMPARED:
            # The user may have messages from before a restart.
            digests = {digest(name): digest(text) for name, text in texts.items()}
            mark(self._ctx._run, "state", graph=self._question, digests=digests)
        self._has_compared = True
        for name, pieces in list(self._texts.items()):
            is_trimmed = not has_question and name in self._in_state and name not in texts
            if texts.get(name) != "".join(pieces) and not is_trimmed:
                self._retract(name)
        for name, message in own.items():
            if name not in self._in_state:
                self._in_state.add(name)
                self._show_message(name, message)

    def _show_message(self, name: str, message: Any) -> None:
        self._confirm()
        if isinstance(message, ToolMessage):
            self._calls.end(message.tool_call_id, message.content, failed=message.status == "error")
        elif isinstance(message, AIMessage):
            if name not in self._texts:
                self._draft(name, message)
            self._undecided.add(name)
            if message.tool_calls:
                self._confirm()
            else:
                self._guard(name, is_finished=True)
            for call in message.tool_calls:
                key = digest(f"{name} {call['id']}")
                self._calls.begin(call["id"], call["name"], call["args"], key)

    def _draft(self, name: str, message: Any) -> None:
        text, fields = str(message.text), {"key": digest(name), "graph": self._question}
        reasoning = _reasoning_of(message) if shows_reasoning.get() else ""
        mark_text(self._ctx._run, "reasoning", reasoning, **fields)
        mark_text(self._ctx._run, "draft", text, **fields)
        if text or reasoning or name in self._in_state:
            self._texts.setdefault(name, []).append(text)

    def _guard(self, name: str, *, is_finished: bool) -> None:
        if name in self._texts and name not in self._guarded:
            self._guarded.add(name)
            mark(self._ctx._run, "guard", key=digest(name))
        if name in self._texts and is_finished:
            mark(self._ctx._run, "finish", key=digest(name))

    def _confirm(self) -> None:
        while self._undecided:
            mark(self._ctx._run, "confirm", key=digest(self._undecided.pop()))

    def _retract(self, name: str) -> None:
        del self._texts[name]
        for names in self._guarded, self._in_state, self._undecided:
            names.discard(name)
        mark(self._ctx._run, "retract", key=digest(name))

    def may_ask_again(self, value: Any) -> bool:
        return not (isinstance(value, dict) and BROWSER in value)  # the browser has run the tool

    async def answer(self, question: Mapping[str, Any], timeout_ms: Duration | None) -> Any:
        ctx = self._ctx
        match question["value"]:
            case {"action_requests": [*actions]}:  # LangChain's HumanInTheLoopMiddleware
                asks = [rejection(ctx, one["name"], one["args"], timeout_ms) for one in actions]
                decisions = [
                    {"type": "approve"} if reason is None else {"type": "reject", "message": reason}
                    for reason in await asyncio.gather(*asks)
                ]
                return {"decisions": decisions}
            case {"$browser:": str(name), "input": arguments} as call:
                return {
                    "call": call,
                    "text": await browser_result(ctx, name, arguments, timeout_ms),
                }
        if question.get("response_schema", {"type": "boolean"}).get("type") != "boolean":
            raise PermanentError(
                "a chat answers an interrupt with True or False: remove its response_schema. This"
                " turn has recorded the interrupt, so then use `coord task retry --from STEP` with"
                " the step begin_graph, which runs the graph again"
            )
        return await rejection(ctx, "interrupt", question["value"], timeout_ms) is None


def _interrupt_for_browser(name: str, arguments: dict[str, Any]) -> str:
    call = {BROWSER: name, "input": arguments}
    answer = interrupt(call)
    if not isinstance(answer, dict) or answer.get("call") != call:  # they are matched by position
        raise PermanentError(
            f"browser tool {name!r} got the answer to another call, because its node ran again with"
            " other arguments or in another order: make the node's calls deterministic"
        )
    return str(answer["text"])


def _reasoning_of(message: Any) -> str:
    blocks = message.content_blocks
    return "".join(one.get("reasoning", "") for one in blocks if one["type"] == "reasoning")


def _question(content: Any, name: str, task_id: str) -> HumanMessage:
    return HumanMessage(content, id=name, response_metadata={TURN: task_id})


def _history(earlier: Sequence[Exchange], files: Files) -> Iterator[Any]:
    for turn in for_model(earlier):
        yield _question(files.content(turn.text, turn.files), f"{turn.task_id}-user", turn.task_id)
        for part in turn.parts:
            if part.kind == "text":
                yield AIMessage(part.value, id=part.id)
            else:
                call = {"id": part.id, "name": part.name, "args": part.value}
                yield AIMessage("", id=part.id, tool_calls=[call])
                yield ToolMessage(part.output_text, id=f"{part.id}-output", tool_call_id=part.id)


def _block(file: File) -> Block:
    if file.media_type.startswith("image/"):
        return {"type": "image_url", "image_url": {"url": Unrecorded(file.url)}}
    data, name = Unrecorded(base64.b64encode(file.data).decode()), file.name or "file.pdf"
    return {"type": "file", "base64": data, "mime_type": file.media_type, "filename": name}


def _storing_notes(graph: Any, files: Files) -> Any:
    """Return a graph whose checkpoints and output are stored without the content of files."""
    if not files:
        return graph
    saver = copy.copy(graph.checkpointer)
    saver.serde = _NoteSerializer(saver.serde, files)
    return graph.copy({"checkpointer": saver})


class _NoteSerializer:
    def __init__(self, inner: Any, files: Files) -> None:
        self._inner, self._files = inner, files
        self._listed = getattr(inner, "_listed", ())  # the types of a `SafeSerializer`

    def dumps_typed(self, value: Any) -> Any:
        return self._inner.dumps_typed(self._files.to_notes(value))

    def loads_typed(self, data: tuple[str, bytes]) -> Any:
        return self._files.from_notes(self._inner.loads_typed(data))
