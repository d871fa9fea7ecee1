"""Attachments in the messages of a framework that stores its messages.

The framework has their content in memory only. What it stores is a note in plain text, so any other
reader of the thread or session still gets a valid message."""

from __future__ import annotations

import copy
from collections.abc import Callable, Iterable
from typing import Any

from pydantic import BaseModel

from coord.integrations.chat.parts import File

Block = dict[str, Any]


class Files:
    """The attachments of a turn and of earlier ones. `block` returns a file's native form, and
    `text_type` is the type of a block with text."""

    def __init__(
        self, files: Iterable[File], block: Callable[[File], Block], text_type: str
    ) -> None:
        self._text_type = text_type
        self._blocks = {_note(one): block(one) for one in files}

    def __bool__(self) -> bool:
        return bool(self._blocks)

    def content(self, text: str, files: Iterable[File]) -> str | list[Any]:
        """Return the content of a user's message."""
        blocks = [self._blocks[_note(one)] for one in files]
        if not blocks:
            return text
        return [self._text(text), *blocks] if text.strip() else blocks

    def to_notes(self, value: Any) -> Any:
        """Return data with a note in place of each file."""

        def note(given: Block) -> Block | None:
            found = (self._text(text) for text, block in self._blocks.items() if block == given)
            return next(found, None)

        return _replaced(value, note) if self else value

    def from_notes(self, value: Any) -> Any:
        """Undo `to_notes`. The note stays for a file that is not among these."""

        def block(given: Block) -> Block | None:
            text = given.get("text")
            return self._blocks.get(text) if isinstance(text, str) else None

        return _replaced(value, block) if self else value

    def _text(self, text: str) -> Block:
        return {"type": self._text_type, "text": text}


def _note(file: File) -> str:
    return f"[The attachment {file.id} ({file.media_type}) is no longer included.]"


def _replaced(value: Any, replace: Callable[[Block], Block | None]) -> Any:
    """Return a value with other blocks. Only the containers of those are copied."""
    if type(value) in (list, tuple):
        items = [_replaced(one, replace) for one in value]
        is_same = all(new is old for new, old in zip(items, value, strict=True))
        return value if is_same else type(value)(items)
    if type(value) is dict:
        if "type" in value and (block := replace(value)) is not None:
            return block
        fields = value
    elif isinstance(value, BaseModel):
        fields = vars(value)
    elif type(value).__name__ == "Send":  # a task of LangGraph, which may hold the whole state
        fields = {"arg": getattr(value, "arg", None)}
    else:
        return value
    changes = {k: new for k, old in fields.items() if (new := _replaced(old, replace)) is not old}
    if not changes:
        return value
    if isinstance(value, dict):
        return value | changes
    if isinstance(value, BaseModel):
        return value.model_copy(update=changes)
    value = copy.copy(value)
    value.arg = changes["arg"]
    return value
