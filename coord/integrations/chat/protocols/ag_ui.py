"""AG-UI. Each part is a message, and a request for approval ends the run with an interrupt. A run
without a new message continues the last turn.

The protocol has no request to regenerate: the client drops the answer and runs again, just as it
repeats a request that got no response. To tell them apart, the end of each turn is noted in the
client's state, which it sends back."""

from __future__ import annotations

import uuid
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from itertools import dropwhile
from typing import Annotated, Any, Final, Literal

from pydantic import Field, ValidationError

from coord.client.serializer.surrogates import well_formed_json
from coord.integrations.chat.attachments import Upload
from coord.integrations.chat.conversation import Decision
from coord.integrations.chat.parts import ChatError, Exchange, File, Part, to_json
from coord.integrations.chat.posting import Message
from coord.integrations.chat.protocols.base import (
    Event,
    Post,
    Protocol,
    Reason,
    Result,
    file_at,
    shown,
    upload,
)
from coord.integrations.chat.protocols.scanning import Last, Raw, Wire
from coord.integrations.chat.records import MAX_PAGE_TURNS

_ANSWER_SCHEMA: Final = {
    "type": "object",
    "properties": {"approved": {"type": "boolean"}, "reason": {"type": "string"}},
    "required": ["approved"],
    "additionalProperties": False,
}
_ACTIVITIES: Final = ["approval", "omitted", "output", "replaced", "withheld"]
# Without this, a snapshot that has no activity leaves those of the client in place.
_OWNED: Final = {"@ag-ui/client": {"authoritativeActivityTypes": _ACTIVITIES}}
# Only a snapshot that has reasoning removes the client's.
_NO_REASONING: Final = {"id": "no-reasoning", "role": "reasoning", "content": ""}
_MAX_ANSWER_BYTES: Final = 16 * 1024
_READ_MESSAGES: Final = 500


class _Source(Wire):
    type: str
    value: Raw


class _Metadata(Wire):
    filename: Any = None


class _Content(Wire):
    type: str
    text: str = ""
    source: _Source | None = None
    metadata: _Metadata | Raw | None = None

    def file(self) -> Upload | str:
        if self.source is None:
            raise ChatError(400, "A message can contain only text, and files with a source.")
        name = self.metadata.filename if isinstance(self.metadata, _Metadata) else ""
        return (upload if self.source.type == "data" else file_at)(self.source.value.text(), name)


class _Message(Wire):
    id: str
    role: str
    content: list[_Content] | Raw | None = None
    tool_call_id: Any = None
    error: Raw | None = None

    def text(self) -> str:
        if isinstance(self.content, list):
            return "\n\n".join(one.text for one in self.content if one.type == "text")
        return (self.content and self.content.string()) or ""

    def question(self, answered: str) -> Message:
        content = self.content if isinstance(self.content, list) else []
        files = [one.file() for one in content if one.type != "text"]
        return Message(self.id, self.text(), files, "edit", seen=answered.partition(".")[0])

    def result(self) -> Result:
        return Result.of(self.error is None, self.error.text() if self.error else self.text())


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


class _State(Wire):
    coord_answered: Any = None

    @property
    def answered(self) -> str:
        return self.coord_answered if isinstance(self.coord_answered, str) else ""


class _Request(Wire):
    run_id: Annotated[str, Field(max_length=1_000)]
    messages: Annotated[list[_Message], Last(_READ_MESSAGES)]
    resume: list[_Resume] | None = None
    state: _State | Raw | None = None
    forwarded_props: _Properties | Raw | None = None


class AgUi(Protocol):
    path, id_field, request = "/ag-ui", "threadId", _Request
    resent_turns = MAX_PAGE_TURNS

    def __init__(self, post: Post, files_url: str) -> None:
        super().__init__(post, files_url)
        self._run = {"threadId": post.conversation, "runId": post.run_id or uuid.uuid4().hex}
        held = [one for one in post.held if one[0] != _NO_REASONING["id"]]
        self._held, self._answered = [name for name, _ in held], post.answered
        self._holds_reasoning = any(role == "reasoning" for _, role in held)

    @staticmethod
    def parse(conversation: str, request: _Request) -> tuple[Post, Message | None]:
        match request.forwarded_props:
            case _Properties(tool_choice=_ToolChoice(function=_Function(name="copilotkitSuggest"))):
                # Each request for suggestions would start a turn in a new conversation.
                raise ChatError(400, "A chat makes no suggestions. Set their providerAgentId.")
        messages, state = request.messages, request.state
        # With CopilotKit's `followUp: false`, a tool's result comes only with the next message.
        results = {
            one.tool_call_id: one.result()
            for one in reversed(messages)
            if isinstance(one.tool_call_id, str) and one.id != f"{one.tool_call_id}-result"
        }
        post = Post(
            conversation,
            [one.decision() for one in request.resume or ()],
            results,
            is_page_load=not messages,
            may_be_retry=True,
            run_id=request.run_id,
            held=[(one.id, one.role) for one in messages],
            answered=state.answered if isinstance(state, _State) else None,
        )
        last = next((one for one in reversed(messages) if one.id != _NO_REASONING["id"]), None)
        return post, last.question(post.answered or "") if last and last.role == "user" else None

    @staticmethod
    def messages(turns: Iterable[Exchange], files_url: str) -> list[Event]:
        found: list[Event] = []
        for turn in turns:
            content = [{"type": "text", "text": turn.text}] if turn.text else []
            content += [_file(one, files_url) for one in turn.files]
            question = content if turn.files else turn.text
            found.append({"id": turn.message_id, "role": "user", "content": question})
            found += [message for part in shown(turn) for message in _messages(part)]
        return found

    def asks_again(self, message_id: str, turns: Sequence[Exchange]) -> bool:
        """The client has seen the end of this message's answer, or of a later one, and dropped it.
        An answer that is empty was not dropped."""
        rest = [*dropwhile(lambda one: one.message_id != message_id, turns)]
        for number, turn in enumerate(rest):
            has_answer = number > 0 or any(one.kind != "data" for one in turn.parts)
            if has_answer and _version(turn) == self._post.answered:
                return True
        return super().asks_again(message_id, turns)

    def _start(self) -> Iterator[Event]:
        yield {"type": "RUN_STARTED", **self._run}

    def _erase(self) -> Iterator[Event]:
        # If the connection breaks now, the client's next request must not look like a regenerate.
        yield from self._note_answered(self._earlier)
        turns = [*self._earlier, self._turn._replace(parts=())] if self._turn else []
        yield from self._snapshot(turns)

    def _note_answered(self, turns: Sequence[Exchange]) -> Iterator[Event]:
        version = next((_version(one) for one in reversed(turns) if one.status != "running"), "")
        if self._answered not in (None, version):
            self._answered = version
            change = {"op": "add", "path": "/coordAnswered", "value": version}
            yield {"type": "STATE_DELTA", "delta": [change]}

    def _snapshot(self, turns: Sequence[Exchange], *, must_clear: bool = False) -> Iterator[Event]:
        messages = self.messages(turns, self._files_url)
        ids = [one["id"] for one in messages if one["role"] != "activity"]  # as in a request
        blank = [_NO_REASONING] if self._holds_reasoning else []
        # The client appends the messages that it lacks, even if they belong further up.
        first = self._held[0] if self._held and len(self._post.held) >= _READ_MESSAGES else None
        start = ids.index(first) if first in ids else 0
        if must_clear or any(a != b for a, b in zip(self._held, ids[start:], strict=False)):
            yield {"type": "MESSAGES_SNAPSHOT", "messages": blank, "metadata": _OWNED}
        self._held, self._holds_reasoning = ids, any(one["role"] == "reasoning" for one in messages)
        if not self._holds_reasoning:
            messages += blank
        yield {"type": "MESSAGES_SNAPSHOT", "messages": messages, "metadata": _OWNED}

    def _change(self, old: Part | None, new: Part) -> Iterator[Event]:
        if new.kind == "data":
            yield {"type": "ACTIVITY_SNAPSHOT", "messageId": new.id, **_activity(new)}
        elif new.kind == "tool":
            yield from _tool_events(old, new)
        else:
            is_reasoning, which = new.kind == "reasoning", {"messageId": new.id}
            kind, role = ("REASONING", "reasoning") if is_reasoning else ("TEXT", "assistant")
            self._holds_reasoning |= is_reasoning
            if old is None:
                if is_reasoning:
                    yield {"type": "REASONING_START", **which}
                yield {"type": f"{kind}_MESSAGE_START", **which, "role": role}
            if delta := new.value[len(old.value) if old else 0 :]:
                yield {"type": f"{kind}_MESSAGE_CONTENT", **which, "delta": delta}
            if new.has_ended:
                yield {"type": f"{kind}_MESSAGE_END", **which}
                if is_reasoning:
                    yield {"type": "REASONING_END", **which}

    def _finish(self, error: str) -> Iterator[Event]:
        turn = self._turn
        if turn and any(one.kind == "reasoning" for one in turn.parts):
            # This removes a blank, and reasoning that the client kept although it sent no messages.
            yield from self._snapshot([*self._earlier, turn], must_clear=self._post.is_page_load)
        if turn:
            yield from self._note_answered([*self._earlier, turn])
        if error:
            yield {"type": "RUN_ERROR", "message": error}
            return
        outcome: Event = {"type": "success"}
        # A call that the page must run is simply left without a result.
        if turn and (approvals := [one for one in turn.asking if not one.in_browser]):
            outcome = {"type": "interrupt", "interrupts": [*map(_interrupt, approvals)]}
        elif turn and turn.status == "stopped":
            outcome = {"type": "cancelled"}
        yield {"type": "RUN_FINISHED", **self._run, "outcome": outcome}


def _version(turn: Exchange) -> str:
    return f"{turn.task_id}.{turn.retries}"


def _file(file: File, files_url: str) -> Event:
    return {
        "type": "image" if file.media_type.startswith("image/") else "document",
        "source": {"type": "url", "value": files_url + file.id, "mimeType": file.media_type},
        **({"metadata": {"filename": file.name}} if file.name else {}),
    }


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
    elif part.kind == "reasoning":
        yield {"id": part.id, "role": "reasoning", "content": part.value}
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
