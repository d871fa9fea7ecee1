"""Detects a step that changes its data. A replayed step does not run, so the change would be lost.

While other branches run, they may change the same data. A coroutine's own changes are those that
happen between its awaits, in its tasks, or while it awaits a thread."""

from __future__ import annotations

import gc
import inspect
from collections import deque
from collections.abc import Callable, Coroutine, Generator, Sequence
from functools import partial
from operator import is_
from types import BuiltinMethodType, CellType, FunctionType, MethodType
from typing import Any, Final

import msgpack

from agentnode.base.ports import JournalWrite
from agentnode.replay.calls import Call
from agentnode.replay.functions import inner_function, parameter_name
from agentnode.replay.identities import has_fields
from agentnode.replay.slots import Slot
from agentnode.replay.strict.containers import content_of, has_content
from agentnode.replay.strict.data import (
    ATTRIBUTE,
    CAPTURED,
    FUNCTION,
    OWNER,
    Data,
    Reader,
    UnusableError,
)

_IMMUTABLE: Final = frozenset({str, int, float, bool, bytes})

Report = Callable[[Call, Slot, str], Sequence[JournalWrite]]
"""Called with the name of what a call has changed. It returns items to write, or raises."""


class Watch:
    """The data of one call, as it was when its function started."""

    def __init__(self, call: Call, application: str, report: Report, *, is_alone: bool) -> None:
        self._call, self._application, self._report = call, application, report
        self._is_alone = is_alone
        self._before: Data = call.data if is_alone else self._read()
        self._images = {
            name: _image_of(one)
            for name, one in self._before.values.items()
            if type(one) not in _IMMUTABLE
        }
        if not is_alone:
            self._holders = _holders_of(call, self._before, Reader(application))
            self._contents, self._hidden = _contents_of(self._holders)
        self._authors: set[bool] = set()  # of the changes so far; True stands for the call
        self._is_watched = False

    def _read(self) -> Data:
        call, reader = self._call, Reader(self._application)
        return reader.read(reader.values_of(call.function, call.args, call.kwargs))

    def watched(self, work: Any) -> Any:
        """Return a coroutine of the call, in the form in which to run it."""
        if self._is_alone or not inspect.iscoroutine(work):
            return work
        if not self._is_watched:
            self._is_watched = True
            self.look(is_own=True)
        return _Watched(work, self)

    def look(self, *, is_own: bool) -> None:
        """Note the changes since the last look. This compares references only, so it is cheap."""
        now, old = gc.get_referents(*self._holders), self._contents
        is_same = len(now) == len(old) and all(map(is_, now, old))
        if not is_same or any(content_of(one) != was for one, was in self._hidden):
            self._authors.add(is_own)
            self._holders = _holders_of(self._call, self._before, Reader(self._application))
            self._contents, self._hidden = _contents_of(self._holders)

    def changes(self, slot: Slot) -> Sequence[JournalWrite]:
        """Report a change, unless only other branches were seen to make any."""
        if self._authors == {False}:
            return ()
        call, old, reader = self._call, self._before, Reader(self._application)
        values = reader.values_of(call.function, call.args, call.kwargs)
        same = {FUNCTION}
        for name, value in values.items():
            if name not in self._images:
                if value is old.values.get(name):
                    same.add(name)
            elif (image := self._images[name]) is not None and image == _image_of(value):
                same.add(name)
        if len(same) > len(values) and same.issuperset(old.values):
            return ()
        try:
            data = reader.read({name: one for name, one in values.items() if name not in same})
        except UnusableError:
            return self._report(call, slot, "its data")
        before = dict(zip(old.values, old.checksums, strict=True))
        now = dict(zip(data.values, data.checksums, strict=True))
        for name in before | now:
            if name not in same and before.get(name) != now.get(name):
                return self._report(call, slot, described(call, name))
        return ()


def _image_of(value: object) -> object:
    """Return a copy of built-in data to compare, which is much cheaper than a digest."""
    try:
        return msgpack.packb(value, strict_types=True)
    except (TypeError, ValueError, OverflowError):
        return None


def described(call: Call, name: str) -> str:
    """Return how messages refer to one of the values of a call."""
    if name == OWNER:
        return "its object"
    if name.startswith(ATTRIBUTE):
        return f"the attribute {name.removeprefix(ATTRIBUTE)!r} of its object"
    if name.startswith(CAPTURED):
        return f"the captured variable {name.removeprefix(CAPTURED)!r}"
    return "its function" if name == FUNCTION else f"its argument {parameter_name(call, name)!r}"


def _contents_of(holders: list[object]) -> tuple[list[object], list[tuple[object, object]]]:
    """Return what the holders refer to, and the content of those in which that does not show it."""
    hidden = [(one, content_of(one)) for one in holders if has_content(type(one))]
    return gc.get_referents(*holders), hidden


def _holders_of(call: Call, data: Data, reader: Reader) -> list[object]:
    """Return the mutable objects in the data of a call."""
    found: dict[int, object] = {}
    todo = [*data.values.values(), inner_function(call.function)]
    while todo:
        value = todo.pop()
        kind = type(value)
        if kind in (str, int, float) or id(value) in found or isinstance(value, type):
            continue
        if isinstance(value, FunctionType | MethodType | BuiltinMethodType | partial):
            found[id(value)] = value
            todo += _given_to(value, reader)
        elif (
            isinstance(value, list | dict | set | tuple | deque | CellType)
            or has_fields(value)
            or has_content(kind)
            or not reader.is_library(kind)
        ):
            found[id(value)] = value
            todo += gc.get_referents(value)
    return list(found.values())


def _given_to(function: Any, reader: Reader) -> list[object]:
    """Return the data of a function, and the cells and the object in which it can be replaced."""
    values, inner = reader.values_of(function, (), {}, is_callback=True), inner_function(function)
    cells = getattr(inner, "__closure__", None) if values else None
    return [*values.values(), *(cells or ()), getattr(inner, "__self__", None)]


class _Watched(Coroutine[Any, Any, Any], Generator[Any, Any, Any]):
    """A coroutine whose changes a `Watch` tells from those of others. It has the attributes by
    which the SDK follows a chain of awaits."""

    def __init__(self, work: Any, watch: Watch) -> None:
        self.cr_await, self._watch, self._awaits_thread = work, watch, False

    def __getattr__(self, name: str) -> Any:
        return getattr(self.cr_await, name)

    def __await__(self) -> Generator[Any, Any, Any]:
        return self

    def send(self, value: Any) -> Any:
        return self._resume(self.cr_await.send, value)

    def throw(self, *error: Any) -> Any:
        return self._resume(self.cr_await.throw, *error)

    def close(self) -> None:
        self.cr_await.close()

    def _resume(self, resume: Callable[..., Any], *args: Any) -> Any:
        self._watch.look(is_own=self._awaits_thread)
        try:
            awaited = resume(*args)
        finally:
            self._watch.look(is_own=True)
        self._awaits_thread = _is_for_thread(awaited) or _calls_anyio_thread(self.cr_await)
        return awaited


def _is_for_thread(future: object) -> bool:
    """Return whether a future is that of `asyncio.to_thread` or `run_in_executor`."""
    callbacks = getattr(future, "_callbacks", None) or ()
    return any("_chain_future" in getattr(one, "__qualname__", "") for one, _ in callbacks)


def _calls_anyio_thread(work: Any) -> bool:
    while (code := getattr(work, "cr_code", None)) is not None:
        if code.co_name == "run_sync_in_worker_thread":
            return True
        work = work.cr_await
    return False
