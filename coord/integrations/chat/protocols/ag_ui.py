"""AG-UI. Each part is a message, and a request for approval ends the run with an interrupt. A run
without a new message continues the last turn."""

from __future__ import annotations

import uuid
from collections.abc import Iterable, Iterator
from contextlib import suppress
from typing import Annotated, Any, Final, Literal

from pydantic import Field, ValidationError

from coord.client.serializer.surrogates import well_formed_json
from coord.integrations.chat.conversation import ChatError, Decision
from coord.integrations.chat.parts import Exchange, Part, to_json
from coord.integrations.chat.protocols.base import Content, Event, Post, Protocol, Reason, text_in
from coord.integrations.chat.protocols.scanning import Last, Raw, Wire

_ANSWER_SCHEMA: Final = {
    "type": "object",
    "properties": {"approved": {"type": "boolean"}, "reason": {"type": "string"}},
    "required": ["approved"],
    "additionalProperties": False,
}
# Without this, a snapshot that has no activity leaves those of the client in place.
_OWNED: Final = {"@ag-ui/client": {"authoritativeActivityTypes": ["approval", "omitted", "output"]}}
_MAX_ANSWER_BYTES: Final = 16 * 1024
_READ_MESSAGES: Final = 500


class _Message(Wire):
    id: str
    role: str
    content: list[Content] | Raw | None = None


class _Answer(Wire, extra="forbid"):  # ignoring edited arguments would run the original ones
    approved: bool
    reason: Reason | None = None


class _Resume(Wire):
    interrupt_id: str
    status: Literal["resolved", "cancelled"]
    payload: Raw | None = None

    def decision(self) -> Decision:
        if self.status == "cancelled":
            return Decision(self.interrupt_id, False, "")
        if self.payload is not None and len(self.payload.data) <= _MAX_ANSWER_BYTES:
            # CopilotKit sends the result of a human-in-the-loop tool as JSON text.
            with suppress(ValidationError):
                answer = _Answer.model_validate_json(well_formed_json(self.payload.text().encode()))
                return Decision(self.interrupt_id, answer.approved, answer.reason or "")
        raise ChatError(
            400,
            'A resolved interrupt needs a payload such as {"approved": true}. Its only other field'
            ' is "reason", with up to 1,000 characters.',
        )


class _Function(Wire):
    name: Any = None


class _ToolChoice(Wire):
    function: _Function | Raw | None = None


class _Properties(Wire):
    tool_choice: _ToolChoice | Raw | None = None


class _Request(Wire):
    run_id: Annotated[str, Field(max_length=1_000)]
    messages: Annotated[list[_Message], Last(_READ_MESSAGES)]
    resume: list[_Resume] | None = None
    forwarded_props: _Properties | Raw | None = None


class AgUi(Protocol):
    id_field, request = "threadId", _Request

    def __init__(self, post: Post) -> None:
        super().__init__(post)
        self._run = {"threadId": post.conversation, "runId": post.run_id or uuid.uuid4().hex}
        self._held = post.held

    @staticmethod
    def parse(conversation: str, request: _Request) -> Post:
        match request.forwarded_props:
            case _Properties(tool_choice=_ToolChoice(function=_Function(name="copilotkitSuggest"))):
                # Each request for suggestions would start a turn in a new conversation.
                raise ChatError(400, "A chat makes no suggestions. Set their providerAgentId.")
        decisions = [one.decision() for one in request.resume or ()]
        held = [one.id for one in request.messages]
        post = Post(conversation, decisions=decisions, run_id=request.run_id, held=held)
        if not request.messages or (last := request.messages[-1]).role != "user":
            return post
        if isinstance(last.content, list):
            text = text_in(last.content)
        else:
            text = (last.content and last.content.string()) or ""
        return post._replace(message_id=last.id, text=text)

    @staticmethod
    def messages(turns: Iterable[Exchange]) -> list[Event]:
        found: list[Event] = []
        for turn in turns:
            found.append({"id": turn.message_id, "role": "user", "content": turn.text})
            found += [message for part in turn.parts for message in _messages(part)]
        return found

    def _start(self) -> Iterator[Event]:
        yield {"type": "RUN_STARTED", **self._run}

    def _erase(self) -> Iterator[Event]:
        turns = [*self._earlier, self._turn._replace(parts=())] if self._turn else []
        messages = self.messages(turns)
        ids = [one["id"] for one in messages if one["role"] != "activity"]  # as in a request
        # The client appends the messages that it lacks, even if they belong further up.
        is_tail = len(self._held) >= _READ_MESSAGES and self._held[0] in ids
        start = ids.index(self._held[0]) if is_tail else 0
        if any(held != wanted for held, wanted in zip(self._held, ids[start:], strict=False)):
            yield {"type": "MESSAGES_SNAPSHOT", "messages": [], "metadata": _OWNED}
        yield {"type": "MESSAGES_SNAPSHOT", "messages": messages, "metadata": _OWNED}
        self._held = ids

    def _change(self, old: Part | None, new: Part) -> Iterator[Event]:
        if new.kind == "data":
            yield {"type": "ACTIVITY_SNAPSHOT", "messageId": new.id, **_activity(new)}
        elif new.kind == "tool":
            yield from _tool_events(old, new)
        else:
            if old is None:
                yield {"type": "TEXT_MESSAGE_START", "messageId": new.id, "role": "assistant"}
            if delta := new.value[len(old.value) if old else 0 :]:
                yield {"type": "TEXT_MESSAGE_CONTENT", "messageId": new.id, "delta": delta}
            if new.has_ended:
                yield {"type": "TEXT_MESSAGE_END", "messageId": new.id}

    def _finish(self, error: str) -> Iterator[Event]:
        if error:
            yield {"type": "RUN_ERROR", "message": error}
            return
        outcome: Event = {"type": "success"}
        if self._turn and self._turn.asking:
            outcome = {"type": "interrupt", "interrupts": [*map(_interrupt, self._turn.asking)]}
        elif self._turn and self._turn.status == "stopped":
            outcome = {"type": "cancelled"}
        yield {"type": "RUN_FINISHED", **self._run, "outcome": outcome}


def _tool_events(old: Part | None, new: Part) -> Iterator[Event]:
    call = {"toolCallId": new.id}
    if old is None:
        yield {
            "type": "TOOL_CALL_START",
            **call,
            "toolCallName": new.name,
            "parentMessageId": new.id,
        }
        yield {"type": "TOOL_CALL_ARGS", **call, "delta": to_json(new.value)}
        yield {"type": "TOOL_CALL_END", **call}
    if new.has_ended:
        yield {"type": "TOOL_CALL_RESULT", "messageId": f"{new.id}-result", **_result(new)}


def _messages(part: Part) -> Iterator[Event]:
    if part.kind == "text":
        yield {"id": part.id, "role": "assistant", "content": part.value}
    elif part.kind == "data":
        yield {"id": part.id, "role": "activity", **_activity(part)}
    else:
        function = {"name": part.name, "arguments": to_json(part.value)}
        call = {"id": part.id, "type": "function", "function": function}
        yield {"id": part.id, "role": "assistant", "toolCalls": [call]}
        if part.has_ended:
            yield {"id": f"{part.id}-result", **_result(part)}


def _result(part: Part) -> Event:
    return {"role": "tool", "toolCallId": part.id, "content": part.output_text}


def _activity(part: Part) -> Event:
    content = part.value if isinstance(part.value, dict) else {"value": part.value}
    return {"activityType": part.name, "content": content}


def _interrupt(part: Part) -> Event:
    return {
        "id": part.approval,
        "reason": "tool_call",
        "toolCallId": part.id,
        "message": f"Approve {part.name}?",
        "responseSchema": _ANSWER_SCHEMA,
    }
