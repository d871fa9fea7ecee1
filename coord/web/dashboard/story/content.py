"""A recorded value as a page shows it: as a conversation of bounded size, if it is one."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, Final, NamedTuple

from coord.client.tasks.approvals import BYTES_MARK
from coord.web.dashboard.story.conversation import Message, Part, messages_in, parsed, said

_MAX_PARSED_BYTES: Final = 2 * 1024 * 1024
_MAX_MESSAGES: Final = 60
_MAX_PARTS: Final = 40  # of a message
_MAX_CHARS: Final = 20_000  # of a message
_SYSTEM_ARGUMENTS: Final = ("system", "system_instructions", "instructions")


class Content(NamedTuple):
    """A value and its messages. `omitted` counts those that are left out after the first."""

    data: bytes
    messages: Sequence[Message] = ()
    omitted: int = 0


def outcome_content(data: bytes, *, is_reply: bool = False) -> Content:
    """Return an outcome. If it is a model's reply, plain text is a message too."""
    data = data.removeprefix(BYTES_MARK)
    value = parsed(data) if len(data) <= _MAX_PARSED_BYTES else None
    if is_reply and isinstance(value, str):
        return _bounded(data, [said("assistant", value)])
    return _bounded(data, messages_in(value))


def arguments_content(data: bytes, *, is_prompt: bool = False) -> Content:
    """Return arguments by name. If they are a prompt, each one of plain text is a message too."""
    value = parsed(data) if len(data) <= _MAX_PARSED_BYTES else None
    arguments: dict[str, Any] = value if isinstance(value, dict) else {"input": value}
    found = {name: messages_in(one) for name, one in arguments.items()}
    if is_prompt or any(found.values()):
        for name, one in arguments.items():
            if one and isinstance(one, str) and name not in ("model", "node"):
                found[name] = [said("system" if name in _SYSTEM_ARGUMENTS else name, one)]
    names = sorted(found, key=lambda name: name not in _SYSTEM_ARGUMENTS)
    return _bounded(data, [one for name in names for one in found[name]])


def _bounded(data: bytes, messages: list[Message]) -> Content:
    omitted = max(0, len(messages) - _MAX_MESSAGES)
    return Content(data, [_cut(one) for one in messages[:1] + messages[1 + omitted :]], omitted)


def _cut(message: Message) -> Message:
    parts, left = [], _MAX_CHARS
    for part in message.parts[:_MAX_PARTS]:
        if left >= 0:
            parts.append(part._replace(text=part.text[:left].replace("\r\n", "\n")))
        left -= len(part.text)
    if left < 0 or len(message.parts) > _MAX_PARTS:
        parts.append(Part("data", "[…] The download has the rest of this message."))
    return Message(message.role, parts)
