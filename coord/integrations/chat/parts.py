"""A transcript, in a form that depends on no protocol and no framework."""

from __future__ import annotations

import json
from collections.abc import Iterable
from typing import Any, Literal, NamedTuple

Status = Literal["running", "completed", "stopped", "failed"]


class Part(NamedTuple):
    """A piece of an answer. `value` is the text, the tool's input or the data. Text is "running"
    while it may grow, and a tool is "asking" while it waits for the user's approval."""

    id: str
    kind: Literal["text", "tool", "data"]
    value: Any
    name: str = ""
    state: Literal["running", "asking", "done", "failed", "denied"] = "done"
    output: Any = None  # the tool's result, its error, or the reason for the denial
    approval: str = ""  # TASK:REQUEST:NAME

    @property
    def has_ended(self) -> bool:
        return self.state not in ("running", "asking")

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
        if self.kind == "text":
            return self._replace(state="done")
        error = "The turn ended before this call had a result."
        return self._replace(state="failed", output=error, approval="")


class Exchange(NamedTuple):
    """A user's message, and the answer of the task that handles it."""

    task_id: str
    message_id: str
    text: str
    status: Status = "running"
    parts: tuple[Part, ...] = ()

    @property
    def asking(self) -> list[Part]:
        return [one for one in self.parts if one.state == "asking"]

    def ended(self, status: Status, parts: Iterable[Part]) -> Exchange:
        return self._replace(status=status, parts=tuple(one.ended() for one in parts))

    def record(self) -> dict[str, Any]:
        """Return the JSON data that is stored."""
        return {**self._asdict(), "parts": [one._asdict() for one in self.parts]}

    @classmethod
    def from_record(cls, record: dict[str, Any]) -> Exchange:
        parts = tuple(Part._make(one[name] for name in Part._fields) for one in record["parts"])
        return cls(record["task_id"], record["message_id"], record["text"], record["status"], parts)


def text_of(parts: Iterable[Part]) -> str:
    """Return the text of an answer, with a paragraph for each part."""
    return "\n\n".join(one.value for one in parts if one.kind == "text")


def denial(reason: str | None) -> str:
    return f"The call was not approved. {reason or ''}".strip()


def omitted(owner: str, why: str) -> Part:
    """Return the part that takes the place of output that is unavailable."""
    return Part(f"{owner}-omitted", "data", {"reason": why}, "omitted")


to_json = json.JSONEncoder(separators=(",", ":"), ensure_ascii=False).encode
