"""The UI message stream of the Vercel AI SDK. An answer is one message without steps, so that
`reset-step` erases all of it."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from typing import Annotated, Any, ClassVar, Final

from pydantic import Field

from coord.integrations.chat.conversation import ChatError, Decision
from coord.integrations.chat.parts import Exchange, Part, to_json
from coord.integrations.chat.protocols.base import Content, Event, Post, Protocol, Reason, text_in
from coord.integrations.chat.protocols.scanning import Last, Raw, Wire

_STATES: Final = {
    "running": "input-available",
    "asking": "approval-requested",
    "done": "output-available",
    "failed": "output-error",
    "denied": "output-denied",
}
_READ_MESSAGES: Final = 50  # more than the unfinished turns have
_ON_SERVER: Final = {"providerExecuted": True}  # or the client would try to run the tool


class _Approval(Wire):
    id: str
    approved: bool | None = None
    reason: Reason | None = None


class _Part(Content):
    state: str = ""
    approval: _Approval | None = None


class _Metadata(Wire):
    status: Any = None


class _Message(Wire):
    id: str
    role: str
    parts: list[_Part]
    metadata: _Metadata | Raw | None = None

    @property
    def is_unfinished(self) -> bool:
        return not isinstance(self.metadata, _Metadata) or self.metadata.status == "running"


class _Request(Wire):
    messages: Annotated[list[_Message], Last(_READ_MESSAGES)] = Field(default_factory=list)
    message: _Message | None = None
    trigger: str = ""


class Vercel(Protocol):
    id_field, request = "id", _Request
    headers: ClassVar[Mapping[str, str]] = {"x-vercel-ai-ui-message-stream": "v1"}
    trailer = "data: [DONE]\n\n"

    @staticmethod
    def parse(conversation: str, request: _Request) -> Post:
        messages = [request.message] if request.message else request.messages
        if not messages:
            raise ChatError(400, "The request has no message.")
        answers = [one for one in messages if one.role == "assistant"]
        decisions = [
            Decision(one.approval.id, one.approval.approved is True, one.approval.reason or "")
            for answer in answers
            for one in answer.parts
            if one.state == "approval-responded" and one.approval is not None
        ]
        post = Post(
            conversation,
            decisions=decisions,
            is_regeneration=request.trigger == "regenerate-message",
            unfinished={one.id for one in answers if one.is_unfinished},
        )
        for message in reversed(messages):
            if message.role == "user":
                return post._replace(message_id=message.id, text=text_in(message.parts))
        return post

    @staticmethod
    def messages(turns: Iterable[Exchange]) -> list[Event]:
        found: list[Event] = []
        for turn in turns:
            question, answer = [{"type": "text", "text": turn.text}], [*map(_part, turn.parts)]
            metadata = {"status": turn.status}
            found += [
                {"id": turn.message_id, "role": "user", "parts": question},
                {"id": turn.task_id, "role": "assistant", "parts": answer, "metadata": metadata},
            ]
        return found

    def lacks(self, earlier: Exchange) -> bool:
        return earlier.task_id in self._post.unfinished

    def _erase(self) -> Iterator[Event]:
        if self._turn is not None:
            yield {"type": "start", "messageId": self._turn.task_id}
            yield {"type": "reset-step"}
            yield _status("running")

    def _close(self) -> Iterator[Event]:
        yield from super()._close()
        if self._turn is not None and self._turn.status != "running":
            yield _status(self._turn.status)

    def _change(self, old: Part | None, new: Part) -> Iterator[Event]:
        if new.kind == "data":
            yield _part(new)
        elif new.kind == "tool":
            yield from _tool_events(old, new)
        else:
            if old is None:
                yield {"type": "text-start", "id": new.id}
            if delta := new.value[len(old.value) if old else 0 :]:
                yield {"type": "text-delta", "id": new.id, "delta": delta}
            if new.has_ended:
                yield {"type": "text-end", "id": new.id}

    def _finish(self, error: str) -> Iterator[Event]:
        status = self._turn.status if self._turn else "completed"
        if error:
            yield {"type": "error", "errorText": error}
        elif status == "stopped":
            yield {"type": "abort"}
        else:
            yield {
                "type": "finish",
                "finishReason": "tool-calls" if status == "running" else "stop",
            }


def _status(status: str) -> Event:
    return {"type": "message-metadata", "messageMetadata": {"status": status}}


def _tool_events(old: Part | None, new: Part) -> Iterator[Event]:
    call = {"toolCallId": new.id}
    if old is None:
        given = {"toolName": new.name, "input": _parsable(new.value)}
        yield {"type": "tool-input-available", **call, **given, **_ON_SERVER}
    if new.approval and new.state != "running":
        yield {"type": "tool-approval-request", "approvalId": new.approval, **call}
    if new.has_ended:
        if new.approval:
            yield {"type": "tool-approval-response", "approvalId": new.approval, **_verdict(new)}
        yield {"type": f"tool-{_STATES[new.state]}", **call, **_outcome(new)}


def _part(part: Part) -> Event:
    if part.kind == "text":
        return {"type": "text", "text": part.value, "state": "done"}
    if part.kind == "data":
        return {"type": f"data-{part.name}", "id": part.id, "data": _parsable(part.value)}
    found: Event = {
        "type": f"tool-{part.name}",
        "toolCallId": part.id,
        "input": _parsable(part.value),
    }
    if part.approval and part.state != "running":
        found["approval"] = {"id": part.approval, **(_verdict(part) if part.has_ended else {})}
    return {**found, "state": _STATES[part.state], **_outcome(part), **_ON_SERVER}


def _verdict(part: Part) -> Event:
    if part.state == "denied" and part.output:
        return {"approved": False, "reason": part.output}
    return {"approved": part.state != "denied"}


def _outcome(part: Part) -> Event:
    if part.state == "failed":
        return {"errorText": part.output_text}
    return {"output": _parsable(part.output)} if part.state == "done" else {}


def _parsable(value: Any) -> Any:
    """The client rejects a stream with keys that could alter a prototype, so send those as text."""
    left = [value]
    while left:
        match left.pop():
            case {"__proto__": _} | {"constructor": {"prototype": _}}:
                return {"json": to_json(value)}
            case dict(found):
                left += found.values()
            case list(items):
                left += items
    return value
