"""The arguments and attributes of an exception as JSON.

Data comes back equal. Any other object comes back as a `Remnant`, which has the object's public
data, such as the `status_code` of a response, and refuses everything else."""

from __future__ import annotations

import base64
import contextlib
import json
import sys
from collections.abc import Callable
from datetime import date, datetime, timedelta
from decimal import Decimal
from enum import Enum
from itertools import islice
from pathlib import PosixPath
from typing import Any, Final, NoReturn
from uuid import UUID

from agentnode.base.scripts import current_module, members_of
from agentnode.replay.journal import inert
from agentnode.replay.journal.lease_paths import WorkspacePath

_MAX_BYTES: Final = 65_536
_MAX_ATTRIBUTES: Final = 32
_MAX_TEXT: Final = 256
_COLLECTIONS: Final[dict[str, Any]] = {one.__name__: one for one in (list, tuple, set, frozenset)}
_TEXTS: Final[dict[type, tuple[Callable[[Any], Any], Callable[[Any], Any]]]] = {
    bytes: (lambda value: base64.b64encode(value).decode(), base64.b64decode),
    date: (str, date.fromisoformat),
    datetime: (str, datetime.fromisoformat),
    timedelta: (lambda one: [one.days, one.seconds, one.microseconds], lambda one: timedelta(*one)),
    Decimal: (str, Decimal),
    UUID: (str, UUID),
    PosixPath: (str, PosixPath),
}
_READERS: Final = {kind.__name__: read for kind, (_, read) in _TEXTS.items()}

OMITTED: Final[dict[str, Any]] = {"object": [None, {}]}
"""The snapshot of a value of which nothing is recorded."""

Lost = Callable[[str], NoReturn]
"""Called when the handler uses something that could not be recorded."""


class Remnant:
    """What was recorded of an object. Using more of it ends the attempt with a ReplayError."""

    def __init__(self, name: str, text: str | None, data: dict[str, Any], lost: Lost) -> None:
        vars(self).update(data, _name=name, _text=text, _lost=lost)

    def __getattr__(self, attribute: str) -> Any:
        if attribute.startswith("_"):
            raise AttributeError(attribute)
        self._lost(f"{self._name}.{attribute}")

    def __repr__(self) -> str:
        return str(self._text or f"<{self._name}>")

    def __str__(self) -> str:
        return str(self._refuse() if self._text is None else self._text)

    def _refuse(self, *_: object) -> Any:
        self._lost(self._name)

    __bool__ = __eq__ = __hash__ = __iter__ = __len__ = __getitem__ = __contains__ = _refuse


def snapshot(value: object) -> Any:
    """Return any value as JSON of bounded size."""
    if (found := _bounded(value)) is not None:
        return found[0]
    text, data = None, {}
    with contextlib.suppress(Exception):  # it is any object of the user
        text = str(value)
    with contextlib.suppress(Exception):
        for name, one in islice(vars(value).items(), _MAX_ATTRIBUTES):
            if not name.startswith("_") and (found := _bounded(one)) is not None:
                data[name] = found[0]
    return {"object": [text if text is not None and len(text) <= _MAX_TEXT else None, data]}


def is_complete(data: Any) -> bool:
    """Return whether a snapshot comes back equal."""
    return not isinstance(data, dict) or "object" not in data


def restore(data: Any, name: str, lost: Lost) -> Any:
    """Return the value of a snapshot. `name` says where the handler finds it."""
    if not isinstance(data, dict):
        return data
    ((tag, content),) = data.items()
    if tag in _COLLECTIONS:
        return _COLLECTIONS[tag](restore(one, name, lost) for one in content)
    if tag == "dict":
        return {restore(key, name, lost): restore(one, name, lost) for key, one in content}
    if tag == "enum":
        kind = loaded(content[0])
        if isinstance(kind, type) and issubclass(kind, Enum):
            with contextlib.suppress(ValueError):
                value = restore(content[1], name, lost)
                return inert.member(kind, value) if inert.is_inert.get() else kind(value)
        return Remnant(name, None, {}, lost)
    if tag == "object":
        known = {key: restore(one, f"{name}.{key}", lost) for key, one in content[1].items()}
        return Remnant(name, content[0], known, lost)
    return _READERS[tag](content)


def name_of(kind: type) -> str:
    """Return the name by which `loaded` finds a class."""
    return f"{kind.__module__}:{kind.__qualname__}"


def current_name(name: str) -> str:
    """Return what `name_of` gives in this process for a class that another has recorded."""
    module, _, qualified = name.partition(":")
    return f"{current_module(module, qualified)}:{qualified}"


def loaded(name: str) -> Any:
    """Return the class that a module which is already imported has under a name, or None."""
    module, _, qualified = current_name(name).partition(":")
    found: Any = sys.modules.get(module)
    for part in qualified.split("."):
        found = members_of(found).get(part)
    return found if issubclass(type(found), type) else None


def _bounded(value: object) -> list[Any] | None:
    try:
        found = as_data(value)
        return [found] if len(json.dumps(found)) <= _MAX_BYTES else None
    except TypeError, ValueError, RuntimeError:
        return None


def as_data(value: Any) -> Any:
    """Return data as JSON in which every object is a tag. Raises TypeError for anything else."""
    kind: type = PosixPath if type(value) is WorkspacePath else type(value)
    if value is None or kind in (str, int, bool, float):
        return value
    if kind in _TEXTS:
        return {kind.__name__: _TEXTS[kind][0](value)}
    if kind is dict:
        return {"dict": [[as_data(key), as_data(one)] for key, one in value.items()]}
    if _COLLECTIONS.get(kind.__name__) is kind:
        return {kind.__name__: [as_data(one) for one in value]}
    if isinstance(value, Enum) and loaded(name_of(kind)) is kind:
        return {"enum": [name_of(kind), as_data(value.value)]}
    raise TypeError(kind.__name__)
