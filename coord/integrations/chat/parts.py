"""A transcript, in a form that depends on no protocol and no framework."""

from __future__ import annotations

import json
import re
from base64 import b64encode
from collections.abc import Iterable
from typing import Any, Final, Literal, NamedTuple

Status = Literal["running", "completed", "stopped", "failed"]

TASK_ID: Final = re.compile(r"t\d+")
UNDECIDED: Final = "The turn ended before this call had a result."
NO_RESULT: Final = f"{UNDECIDED} It may have taken effect."
WITHHELD: Final = "withheld"  # the data that says that the user's message was not accepted
UNCHECKED: Final = "unchecked"  # the name of text that the user sees, but later prompts leave out


class ChatError(Exception):
    """A request that cannot be served, with its HTTP status."""

    def __init__(self, status: int, message: str) -> None:
        super().__init__(message)
        self.status = status


class File(NamedTuple):
    """An attachment of a user's message. Only a handler and a download get its `data`."""

    id: str
    media_type: str
    name: str
    size: int
    data: bytes = b""

    @property
    def url(self) -> str:
        """The data as a `data:` URL."""
        return f"data:{self.media_type};base64,{b64encode(self.data).decode()}"

    def __repr__(self) -> str:
        return f"File({self.id!r}, {self.media_type!r}, {self.name!r}, {self.size})"


class Part(NamedTuple):
    """A piece of an answer. `value` is the text, the tool's input or the data. Text and
    reasoning are "running" while they may grow. A tool is "asking" while it waits for the user's
    approval or, if it runs `in_browser`, for its result."""

    id: str
    kind: Literal["text", "reasoning", "tool", "data"]
    value: Any
    name: str = ""
    state: Literal["running", "asking", "done", "failed", "denied"] = "done"
    output: Any = None  # the tool's result, its error, or the reason for the denial
    approval: str = ""  # TASK:REQUEST:NAME
    in_browser: bool = False

    @property
    def has_ended(self) -> bool:
        return self.state not in ("running", "asking")

    @property
    def is_accepted_text(self) -> bool:
        return self.kind == "text" and self.name != UNCHECKED

    @property
    def output_text(self) -> str:
        """The outcome of a tool call, as a model or a person reads it."""
        if self.state == "denied":
            return denial(self.output)
        return self.output if isinstance(self.output, str) else to_json(self.output)

    def ended(self) -> Part:
        """Return the part as it is stored once its turn has finished."""
        if self.has_ended:
            return self
        if self.kind in ("text", "reasoning"):
            return self._replace(state="done")
        return self._replace(state="failed", output=NO_RESULT, approval="")

    def record(self) -> dict[str, Any]:
        """Return the JSON data that is stored. Reasoning is stored as a part of the kind "data"."""
        if self.kind == "reasoning":
            return self._replace(kind="data", name="reasoning", value={"text": self.value}).record()
        return self._asdict()

    @classmethod
    def from_record(cls, record: dict[str, Any]) -> Part:
        part = cls(**{name: record[name] for name in cls._fields if name in record})
        if (part.kind, part.name) == ("data", "reasoning"):
            return part._replace(kind="reasoning", name="", value=part.value["text"])
        return part


class Exchange(NamedTuple):
    """A user's message, and the answer of the task that handles it."""

    task_id: str
    message_id: str
    text: str
    status: Status = "running"
    parts: tuple[Part, ...] = ()
    files: tuple[File, ...] = ()
    replaces: tuple[str, ...] = ()  # the task IDs of the turns that it takes the place of
    action: str | None = None  # why it cannot be replaced; "" if it can, None if not checked
    retries: int = 0  # after it had failed or was stopped
    retried_at: int = 0  # the length of its journal at the last of these
    summary: int = 0  # the offset of the conversation's summary as of this turn

    @property
    def asking(self) -> list[Part]:
        return [one for one in self.parts if one.state == "asking"]

    @property
    def is_withheld(self) -> bool:
        """Whether later prompts leave this turn out."""
        return any((one.kind, one.name) == ("data", WITHHELD) for one in self.parts)

    def answered(self, parts: Iterable[Part]) -> Exchange:
        """Return the turn with its task's output, which follows the notice of what it replaces."""
        notice = [one for one in self.parts[:1] if one.id == f"{self.task_id}-replaced"]
        return self._replace(parts=(*notice, *parts))

    def retried(self, journal_length: int = 0) -> Exchange:
        """Return the turn as it is once its task has been retried."""
        return self.answered(())._replace(
            status="running", action=None, retries=self.retries + 1, retried_at=journal_length
        )

    def ended(self, status: Status, parts: Iterable[Part]) -> Exchange:
        return self._replace(status=status, parts=tuple(one.ended() for one in parts))

    def record(self) -> dict[str, Any]:
        """Return the JSON data that is stored."""
        return {
            **self._asdict(),
            "parts": [one.record() for one in self.parts],
            "files": [[one.id, one.media_type, one.name, one.size] for one in self.files],
            "replaces": [*self.replaces],
        }

    @classmethod
    def from_record(cls, record: dict[str, Any]) -> Exchange:
        turn = cls(**{name: record[name] for name in cls._fields if name in record})
        return turn._replace(
            parts=tuple(map(Part.from_record, record["parts"])),
            files=tuple(File(*one) for one in record.get("files", ())),
            replaces=tuple(turn.replaces),
        )


def position(task_id: str) -> tuple[int, str]:
    """Return a key that sorts turns in the order in which they run."""
    return len(task_id), task_id


def text_of(parts: Iterable[Part]) -> str:
    """Return the accepted text of an answer, with a paragraph for each part."""
    return "\n\n".join(one.value for one in parts if one.is_accepted_text)


def denial(reason: str | None) -> str:
    return f"The call was not approved. {reason or ''}".strip()


def omitted(owner: str, why: str) -> Part:
    """Return the part that takes the place of output that is unavailable."""
    return Part(f"{owner}-omitted", "data", {"reason": why}, "omitted")


def replaced(task_id: str, calls: list[dict[str, Any]]) -> tuple[Part, ...]:
    """Return the notice of the tool calls that replaced turns have made, if there were any."""
    return (Part(f"{task_id}-replaced", "data", {"calls": calls}, "replaced"),) if calls else ()


to_json = json.JSONEncoder(separators=(",", ":"), ensure_ascii=False).encode
