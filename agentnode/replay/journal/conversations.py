"""Detects a step that adds messages to a library's object, such as a framework's agent. Such an
object is not the step's data, so a replay would continue silently without those messages."""

from __future__ import annotations

import sys
from collections.abc import Iterable
from contextlib import suppress
from itertools import islice
from typing import Any, Final

from agentnode.base.service_classes import is_service
from agentnode.replay.journal.mutations import IMMUTABLE

_MAX_HOLDERS: Final = 8
_MAX_OBJECTS: Final = 256  # in each holder
_MAX_ITEMS: Final = 8  # the last ones of a list or a dict
_NOT_SEARCHED: Final = (sys.stdlib_module_names - {"types"}) | {"agentnode", "coord"}


class Conversations:
    """The lists of messages in some objects, as they were before a call."""

    def __init__(self, holders: Iterable[object]) -> None:
        searched = islice(filter(_attributes, holders), _MAX_HOLDERS)
        self._counts = [(one, _count_messages(one)) for one in searched]

    def warning(self, call: object) -> str:
        """Return the warning if one of the objects now has more messages, or ""."""
        for holder, count in self._counts:
            if _count_messages(holder) > count:
                return (
                    f"{call} adds messages to the {type(holder).__name__} that it was given. A"
                    " replay does not run it, so the conversation is lost after a wait or a crash."
                    " Create the object inside the step from the history, and return the new"
                    " history: see docs/guides/frameworks/others.md"
                )
        return ""


def _count_messages(holder: object) -> int:
    count, found, seen = 0, [holder], {id(holder)}
    with suppress(RuntimeError):  # another thread has resized a dict
        for value in islice(found, _MAX_OBJECTS):  # it also yields the objects that are appended
            parts = _parts(value)
            if type(value) is list and any(map(_is_message, parts)):
                count += len(value)
            elif len(found) < _MAX_OBJECTS:
                for one in parts:
                    if type(one) not in IMMUTABLE and id(one) not in seen:
                        seen.add(id(one))
                        found.append(one)
    return count


def _parts(value: Any) -> list[object]:
    if type(value) in (list, tuple):
        return [*value[-_MAX_ITEMS:]]
    if issubclass(type(value), dict):
        return [*islice(reversed(dict.values(value)), _MAX_ITEMS)]
    return [*islice(_attributes(value).values(), _MAX_OBJECTS)]


def _is_message(value: object) -> bool:
    """An event of Google ADK has an author instead of a role, and LangChain's classes neither."""
    fields = value if type(value) is dict else _attributes(value)
    has_speaker = "role" in fields or "author" in fields or type(value).__name__.endswith("Message")
    return has_speaker and any(one in fields for one in ("content", "contents", "parts", "blocks"))


def _attributes(value: object) -> dict[str, Any]:
    """Return what an object stores, bypassing its getters. The objects of the standard library,
    such as loggers and event loops, would lead to the whole process."""
    kind = type(value)
    if kind.__dictoffset__ and str(kind.__module__).partition(".")[0] not in _NOT_SEARCHED:
        with suppress(Exception):  # a proxy may compute its `__dict__`
            if type(found := object.__getattribute__(value, "__dict__")) is dict:
                return {} if is_service(kind) else found
    return {}
