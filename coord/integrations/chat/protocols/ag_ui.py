"""AG-UI. Each part is a message, and a request for approval ends the run with an interrupt. A run
without a new message continues the last turn."""

from __future__ import annotations

import uuid
from collections.abc import Iterable, Iterator
from typing import Any, Final, Literal

from pydantic import TypeAdapter

from coord.integrations.chat.conversation import ChatError, Decision
from coord.integrations.chat.parts import Exchange, Part, to_json
from coord.integrations.chat.protocols.base import (
    Content,
    Event,
    Post,
    Protocol,
    Reason,
    Wire,
    text_in,
)

_ANSWER_SCHEMA: Final = {
    "type": "object",
    "properties": {"approved": {"type": "boolean"}, "reason": {"type": "string"}},
    "required": ["approved"],
    "additionalProperties": False,
}
# Without this, a snapshot that has no activity leaves those of the client in place.
_OWNED: Final = {"@ag-ui/client": {"authoritativeActivityTypes": ["approval", "omitted", "output"]}}
_CONTENT: Final = TypeAdapter(list[Content])


class _Message(Wire):
    id: str
    role: str
    content: Any = None


class _Answer(Wire, extra="forbid"):  # ignoring edited arguments would run the original ones
    approved: bool
    reason: Reason | None = None


class _Resume(Wire):
    interrupt_id: str
    status: Literal["resolved", "cancelled"]
    payload: _Answer | None = None

    def decision(self) -> Decision:
        if self.status == "cancelled":
            return Decision(self.interrupt_id, False, "")
        if self.payload is None:
            raise ChatError(400, 'A resolved interrupt needs a payload such as {"approved": true}.')
        return Decision(self.interrupt_id, self.payload.approved, self.payload.reason or "")


class _Request(Wire):
    thread_id: str
    run_id: str
    messages: list[_Message]
    resume: list[_Resume] | None = None


class AgUi(Protocol):
    def __init__(self, post: Post) -> None:
        super().__init__(post)
        self._run = {"threadId": post.conversation, "runId": post.run_id or uuid.uuid4().hex}
        self._held = post.held

    @staticmethod
    def parse(body: bytes) -> Post:
        request = _Request.model_validate_json(body)
        decisions = [one.decision() for one in request.resume or ()]
        held = [one.id for one in request.messages]
        post = Post(request.thread_id, decisions=decisions, run_id=request.run_id, held=held)
        if not request.messages or (last := request.messages[-1]).role != "user":
            return post
        is_plain = isinstance(last.content, str)
        text = last.content if is_plain else text_in(_CONTENT.validate_python(last.content))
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
        if any(held != wanted for held, wanted in zip(self._held, ids, strict=False)):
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
