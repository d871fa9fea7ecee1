"""Reads stored data: the hints of default journals that do not depend on bytecode.

A default identity covers only a function's name and arguments. Two hints tell equal calls apart:
`state` stands for the bound object and the captured values, and `branch` for the arguments of the
asyncio task. Journals have these digests, so they must not change."""

from __future__ import annotations

import dataclasses
import re
import sys
from collections.abc import Iterable
from functools import partial
from itertools import islice
from types import FrameType, FunctionType, MemberDescriptorType, MethodType, ModuleType, UnionType
from typing import Any, Final

import pydantic

from agentnode.interpreter.functions import captured_by, captured_names, read_only_captures
from agentnode.interpreter.stack import module_of
from agentnode.replay.execution.branches import Branch, Branches
from agentnode.replay.journal.call import Call
from agentnode.replay.journal.functions import inner_function
from agentnode.replay.journal.lease_paths import portable
from agentnode.replay.journal.marks import SCALARS, digest

_STABLE_CHARS: Final = 4
_MAX_ITEMS: Final = 16
_MAX_TEXT: Final = 256
_MAX_SEEN: Final = 4_096
_LIBRARIES: Final = ("agentnode.", "coord.", "asyncio.", "contextlib.")
_PLAIN: Final = (str, bytes, int, bool, float, type(None))
_TYPING: Final = ("typing", "types", "annotationlib", "collections.abc")
_RENAMED: Final = (re.PatternError, pydantic.TypeAdapter, partial)
PYTHON: Final = f"{sys.version_info.minor:02X}"  # begins the stamps that this version has written


class Describer:
    """Describes values in one run of a handler. A mutable object keeps the description that it had
    when it was first seen, so a hint tells objects apart, but never two states of one object."""

    def __init__(self) -> None:
        self._seen: dict[int, tuple[object, str]] = {}

    def state_of(self, call: Call) -> str:
        """Return the hint `state` of a call."""
        if call.function is None:
            return ""
        return digest(f"{[type(one).__name__ for one in call.args]}{self.values(bound_to(call))}")

    def values(self, values: Iterable[object]) -> str:
        """Return a text of bounded size that depends on the values, and not on the process."""
        return ",".join([self._value(one) for one in islice(values, _MAX_ITEMS)])

    def _value(self, value: object) -> str:
        if type(value) in _PLAIN:
            return _describe(value, 0)
        if id(value) not in self._seen:
            if len(self._seen) >= _MAX_SEEN:
                self._seen.clear()
            try:
                text = digest(_describe(value, 2))
            except Exception:  # another thread changes it, or it is a proxy that refuses
                text = type(value).__name__
            self._seen[id(value)] = value, text
        return self._seen[id(value)][1]

    def free(self) -> None:
        """Free the objects that it has seen."""
        self._seen.clear()


class HintedBranches(Branches):
    """`started` has the hints of this run's branches, and their stable parts."""

    def __init__(self, task_id: str, describer: Describer) -> None:
        super().__init__(task_id, lambda _: None)
        self.started = {""}
        self._describer = describer

    def adopted(self, work: Any) -> Any:
        """`as_completed` may start its work in any order, because the hints tell it apart."""
        return work

    def _hint_of(self, parent: Branch, frame: FrameType) -> str:
        super()._hint_of(parent, frame)  # its count orders the tasks in asyncio's sets
        if f"{module_of(frame)}.".startswith(_LIBRARIES):
            return parent.hint
        code, given, describe = frame.f_code, frame.f_locals, self._describer.values
        scalars = describe(one for one in given.values() if isinstance(one, str | int))
        objects = describe(one for name, one in given.items() if name not in code.co_freevars)
        stable = digest(f"{stable_part(parent.hint)}{code.co_name}{scalars}", _STABLE_CHARS)
        self.started.update((stable, hint := stable + digest(f"{parent.hint}{objects}")))
        return hint


def bound_to(call: Call) -> list[object]:
    """Return the values that a call's function has besides its arguments."""
    function, bound = inner_function(call.function), list[object]()
    if isinstance(function, MethodType):
        bound.append(function.__self__)
        function = function.__func__
    if not isinstance(function, FunctionType):
        return [*bound, getattr(function, "__self__", function)]
    bound += [*(function.__defaults__ or ()), *(function.__kwdefaults__ or {}).values()]
    assigned = captured_by(function).keys() - (captured := read_only_captures(function))
    return bound + [captured.get(one) for one in captured_names(function) if one not in assigned]


def depends_on_python(value: object, depth: int = 2) -> bool:
    """Return whether another version of Python describes a value differently, as it does a type
    annotation."""
    is_renamed = isinstance(value, _RENAMED) or value is re.PatternError or value is UnionType
    if is_renamed or type(value).__module__ in _TYPING:
        return True
    is_nested = depth and not isinstance(value, type | FunctionType | ModuleType)
    try:
        parts = list(islice(_parts(value), 2 * _MAX_ITEMS)) if is_nested else []
    except Exception:  # see `Describer`
        return False
    return any(depends_on_python(one, depth - 1) for one in parts)


def stable_part(branch: str) -> str:
    """Return the part of a branch's hint that depends on its text and number arguments only."""
    return branch[:_STABLE_CHARS]


def _describe(value: Any, depth: int) -> str:
    if isinstance(value, str | bytes):
        value = portable(value) if isinstance(value, str) else value
        return f"{len(value)}{value[:_MAX_TEXT]!r}{value[_MAX_TEXT:][-_MAX_TEXT:]!r}"
    if value is None or isinstance(value, SCALARS):
        return hex(value) if type(value) is int else portable(str(value))
    if isinstance(value, type | FunctionType | ModuleType):
        return value.__name__
    name = type(value).__name__
    if not depth or f"{type(value).__module__}.".startswith(_LIBRARIES):
        return name
    if isinstance(value, set | frozenset):
        small = value if len(value) <= _MAX_ITEMS else ()
        return f"{name}{sorted(_describe(one, 0) for one in small)}"
    parts = islice(_parts(value), 2 * _MAX_ITEMS)
    return f"{name}{[_describe(one, depth - 1 if _is_data(one) else 0) for one in parts]}"


def _parts(value: Any) -> Iterable[object]:
    if isinstance(value, list | tuple):
        return value
    if isinstance(value, dict):
        return (part for pair in value.items() for part in pair)
    slots = (
        getattr(value, name, None)
        for name, one in vars(type(value)).items()
        if type(one) is MemberDescriptorType
    )
    return getattr(value, "__dict__", {}).values() or slots


def _is_data(value: object) -> bool:
    is_container = isinstance(value, list | tuple | dict | pydantic.BaseModel)
    return is_container or dataclasses.is_dataclass(value)
