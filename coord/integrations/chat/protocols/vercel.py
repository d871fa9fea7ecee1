"""The UI message stream of the Vercel AI SDK. An answer is one message without steps, so that
`reset-step` erases all of it."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from typing import Annotated, Any, ClassVar, Final

from pydantic import Field

from coord.integrations.chat.conversation import Decision
from coord.integrations.chat.parts import TASK_ID, ChatError, Exchange, File, Part, to_json
from coord.integrations.chat.posting import Message
from coord.integrations.chat.protocols.base import (
    Event,
    Post,
    Protocol,
    Reason,
    Result,
    file_at,
    shown,
)
from coord.integrations.chat.protocols.scanning import Last, Raw, Wire

_STATES: Final = {
    "running": "input-available",
    "asking": "approval-requested",
    "done": "output-available",
    "failed": "output-error",
    "denied": "output-denied",
}
_READ_MESSAGES: Final = 50  # more than the unfinished turns have


class _Approval(Wire):
    id: str
    approved: bool | None = None
    reason: Reason | None = None


class _Part(Wire):
    type: str
    text: str = ""
    url: Raw | None = None
    filename: Any = None
    state: str = ""
    approval: _Approval | None = None
    tool_call_id: Any = None
    provider_executed: Any = None
    output: Raw | None = None
    error_text: Raw | None = None

    def result(self) -> Result:
        if self.state == "output-error":
            return Result.of(False, self.error_text.text() if self.error_text else "")
        return Result.of(True, self.output.source() if self.output else "null")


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

    def question(self) -> Message:
        if any(one.type not in ("text", "file") for one in self.parts):
            raise ChatError(400, "A message can contain only text and files.")
        text = "\n\n".join(one.text for one in self.parts if one.type == "text")
        files = [
            file_at(one.url.text() if one.url else "", one.filename)
            for one in self.parts
            if one.type == "file"
        ]
        return Message(self.id, text, files)

    def results(self) -> dict[str, Result]:
        return {
            one.tool_call_id: one.result()
            for one in self.parts
            if one.state in ("output-available", "output-error")
            and isinstance(one.tool_call_id, str)
            and not one.provider_executed
        }


class _Request(Wire):
    messages: Annotated[list[_Message], Last(_READ_MESSAGES)] = Field(default_factory=list)
    message: _Message | None = None  # from a transport that sends only the last one
    message_id: Any = None
    trigger: str = ""


class Vercel(Protocol):
    path, id_field, request = "/vercel", "id", _Request
    headers: ClassVar[Mapping[str, str]] = {"x-vercel-ai-ui-message-stream": "v1"}
    trailer = "data: [DONE]\n\n"

    @staticmethod
    def parse(conversation: str, request: _Request) -> tuple[Post, Message | None]:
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
        # A page that does not send a tool's result by itself sends it with the next message.
        results = answers[-1].results() if answers else {}
        is_reply = messages[-1].role == "assistant" and bool(decisions or results)
        # The transport in the AI SDK's documentation omits the trigger.
        is_bare = request.message is not None and not request.trigger
        post = Post(
            conversation,
            decisions,
            results,
            replies_to=messages[-1].id if is_reply and TASK_ID.fullmatch(messages[-1].id) else "",
            may_be_retry=is_bare,
            unfinished=None
            if request.message
            else {one.id for one in answers if one.is_unfinished},
        )
        last = next((one for one in reversed(messages) if one.role == "user"), None)
        if last is None:
            return post, None
        message = last.question()
        if request.trigger == "regenerate-message":
            # Without an ID, the client asks for the last answer that it has.
            answer = request.message_id if isinstance(request.message_id, str) else ""
            return post, message._replace(intent="regenerate", answer=answer, is_last=not answer)
        if last is messages[-1] and (is_bare or request.message_id == last.id):
            return post, message._replace(intent="edit")
        return post, message

    @staticmethod
    def messages(turns: Iterable[Exchange], files_url: str) -> list[Event]:
        found: list[Event] = []
        for turn in turns:
            question = [_file(one, files_url) for one in turn.files]
            if turn.text or not question:
                question.append({"type": "text", "text": turn.text})
            answer, metadata = [*map(_part, shown(turn))], {"status": turn.status}
            found += [
                {"id": turn.message_id, "role": "user", "parts": question},
                {"id": turn.task_id, "role": "assistant", "parts": answer, "metadata": metadata},
            ]
        return found

    def lacks(self, earlier: Exchange) -> bool:
        if self._post.unfinished is None:
            return earlier.status == "running"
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
                yield {"type": f"{new.kind}-start", "id": new.id}
            if delta := new.value[len(old.value) if old else 0 :]:
                yield {"type": f"{new.kind}-delta", "id": new.id, "delta": delta}
            if new.has_ended:
                yield {"type": f"{new.kind}-end", "id": new.id}

    def _finish(self, error: str) -> Iterator[Event]:
        status = self._turn.status if self._turn else "completed"
        if error:
            yield {"type": "error", "errorText": error}
        elif status == "stopped":
            yield {"type": "abort"}
        else:
            reason = {"running": "tool-calls", "failed": "error"}.get(status, "stop")
            yield {"type": "finish", "finishReason": reason}


def _status(status: str) -> Event:
    return {"type": "message-metadata", "messageMetadata": {"status": status}}


def _tool_events(old: Part | None, new: Part) -> Iterator[Event]:
    call = {"toolCallId": new.id}
    if old is None:
        given = {"toolName": new.name, "input": _parsable(new.value)}
        yield {"type": "tool-input-available", **call, **given, **_where(new)}
    if _has_approval(new):
        yield {"type": "tool-approval-request", "approvalId": new.approval, **call}
    if new.has_ended:
        if _has_approval(new):
            yield {"type": "tool-approval-response", "approvalId": new.approval, **_verdict(new)}
        yield {"type": f"tool-{_STATES[new.state]}", **call, **_outcome(new)}


def _part(part: Part) -> Event:
    if part.kind == "text":
        return {"type": "text", "text": part.value, "state": "done"}
    if part.kind == "reasoning":
        return {"type": "reasoning", "id": part.id, "text": part.value, "state": "done"}
    if part.kind == "data":
        return {"type": f"data-{part.name}", "id": part.id, "data": _parsable(part.value)}
    found: Event = {
        "type": f"tool-{part.name}",
        "toolCallId": part.id,
        "input": _parsable(part.value),
    }
    if _has_approval(part):
        found["approval"] = {"id": part.approval, **(_verdict(part) if part.has_ended else {})}
    state = "input-available" if _is_for_page(part) else _STATES[part.state]
    return {**found, "state": state, **_outcome(part), **_where(part)}


def _file(file: File, files_url: str) -> Event:
    name = {"filename": file.name} if file.name else {}
    return {"type": "file", "mediaType": file.media_type, "url": files_url + file.id, **name}


def _is_for_page(part: Part) -> bool:
    return part.in_browser and part.state == "asking"


def _where(part: Part) -> Event:
    """The client runs a call that the provider has not executed, and keeps posting its result."""
    return {} if _is_for_page(part) else {"providerExecuted": True}


def _has_approval(part: Part) -> bool:
    return bool(part.approval) and part.state != "running" and not part.in_browser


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
