"""Detects a step that changes its data. A replayed step does not run, so the change would be lost.

While other branches run, they may change the same data. A coroutine's own changes are those that
happen between its awaits, in its tasks, or while it awaits a thread. It may undo such a change
before it returns, unless another branch changes the same value too, as a consumer does."""

from __future__ import annotations

import gc
import inspect
from collections import deque
from collections.abc import Callable, Sequence
from operator import is_
from types import CellType, SimpleNamespace
from typing import Any, Final

from agentnode.base.ports import JournalWrite
from agentnode.base.service_classes import is_service
from agentnode.interpreter.coroutines import WatchedCoroutine
from agentnode.interpreter.functions import cells_of
from agentnode.interpreter.gemini_chats import history_length
from agentnode.replay.journal.argument_hashes import has_fields
from agentnode.replay.journal.call import Call
from agentnode.replay.journal.conversations import Conversations
from agentnode.replay.journal.functions import inner_function, parameter_name
from agentnode.replay.journal.slots import Slot
from agentnode.replay.strict.application import Application
from agentnode.replay.strict.attributes import Place, Places
from agentnode.replay.strict.containers import content_of, is_container, state_of
from agentnode.replay.strict.data import (
    ATTRIBUTE,
    CAPTURED,
    FUNCTION,
    FUNCTIONS,
    OWNER,
    Data,
    Reader,
    State,
    UnusableError,
    image_of,
)
from coord.client.serializer.plain import DICTS

_UNREADABLE: Final = ""  # in place of a name, once the data cannot be read any more

Report = Callable[[Call, Slot, str | list[int], Place], Sequence[JournalWrite]]
"""Called with the name and the place of what a call has changed, or with the number of messages
that it has added to each of its `Data.chats`. It returns items to write, or raises."""


class Watch:
    """The data of one call, as it was when its function started."""

    def __init__(
        self,
        call: Call,
        application: Application,
        report: Report,
        warn: Callable[[str, str], None],
        *,
        is_alone: bool,
    ) -> None:
        self._call, self._application, self._report = call, application, report
        self._is_alone, self._warn = is_alone, warn
        self._before: Data = call.data if is_alone else self._read()
        self._last = self._before  # at the last look
        self._chats = [(one, history_length(one)) for one in self._before.chats()]
        self._conversations = Conversations(
            [inner_function(call.function), *self._before.left_out()]
        )
        self._is_watched = self._has_ended = False
        if not is_alone:
            self._own: list[str] = []  # the names of the values that the call has changed
            self._foreign: set[str] = set()  # and of those that other branches have changed
            self._follow()

    def _read(self) -> Data:
        call, reader = self._call, Reader(self._application)
        return reader.read(reader.values_of(call.function, call.args, call.kwargs))

    def _follow(self) -> None:
        self._holders = _holders_of(self._call, Reader(self._application))
        self._contents = gc.get_referents(*self._holders)
        self._containers = [one for one in self._holders if is_container(type(one))]
        self._hidden = _hidden_in(self._containers)

    def watched(self, work: Any) -> Any:
        """Return a coroutine of the call, in the form in which to run it."""
        if self._is_alone or not inspect.iscoroutine(work):
            return work
        if not self._is_watched:
            self._is_watched = True
            self.look(is_own=True)
        return WatchedCoroutine(work, self.look)

    def look(self, *, is_own: bool) -> None:
        """Note the changes since the last look. Without any, this compares references only."""
        now, old = gc.get_referents(*self._holders), self._contents
        is_same = len(now) == len(old) and all(map(is_, now, old, strict=False))
        if self._has_ended or (is_same and _hidden_in(self._containers) == self._hidden):
            return
        try:
            last, self._last = self._last, self._read()
            names = self._differences(last, self._last)
        except UnusableError:
            names = [_UNREADABLE]
        if is_own:
            self._own += (one for one in names if one not in self._own)
        else:
            self._foreign.update(names)
        self._follow()

    def changes(self, slot: Slot) -> Sequence[JournalWrite]:
        """Report a change that the call has made. Later changes are those of other branches."""
        if self._has_ended:
            return ()
        self._has_ended = True
        names = self._changed_since(self._last)
        if not self._is_alone and (self._own or self._foreign):
            lasting = self._changed_since(self._before) if self._own or names else []
            own = [*self._own, *(one for one in names if one or one not in self._foreign)]
            names = [one for one in own if one in self._foreign or one in lasting]
        if not names and any(added := [history_length(one) - old for one, old in self._chats]):
            return self._report(self._call, slot, added, Place())
        if not names and (warning := self._conversations.warning(self._call)):
            self._warn("conversation", warning)
        if not names:
            return ()
        place = Places(self._call, self._application).of_change(names[0], self._before)
        return self._report(self._call, slot, described(self._call, names[0]), place)

    def _changed_since(self, old: Data) -> list[str]:
        call, reader = self._call, Reader(self._application)
        values, images = reader.values_of(call.function, call.args, call.kwargs), old.images
        same = {FUNCTION}
        for name, value in values.items():
            if name not in images:
                if value is old.values.get(name):
                    same.add(name)
            elif name in old.long_lists:
                if reader.has_image(value, old.long_lists[name]):
                    same.add(name)
            elif type(value) in (list, dict) and images[name] == [image_of(value)]:
                same.add(name)
        if len(same) > len(values) and same.issuperset(old.values):
            return []
        try:
            new = reader.read({name: one for name, one in values.items() if name not in same})
        except UnusableError:
            return [_UNREADABLE]
        return [name for name in self._differences(old, new) if name not in same]

    def _differences(self, old: Data, new: Data) -> list[str]:
        before = dict(zip(old.values, old.texts, strict=True))
        now = dict(zip(new.values, new.texts, strict=True))
        return [
            name
            for name in before | now | old.images
            if before.get(name) != now.get(name)
            or self._is_other_image(old.images.get(name, []), new.images.get(name, []))
        ]

    def _is_other_image(self, old: list[object], new: list[object]) -> bool:
        """A queue or an event outside the run may change. So may one that is created on first use,
        as a client is."""
        if old == new:
            return False
        states = (one for one in old if isinstance(one, State))
        changed = (one.holder for one in states if state_of(one.holder) != one.state)
        orders = [[one for one in image if not isinstance(one, State)] for image in (old, new)]
        return orders[0] != orders[1] or not all(map(self._application.is_outside, changed))


def described(call: Call, name: str) -> str:
    """Return how messages refer to one of the values of a call."""
    if name == _UNREADABLE:
        return "its data"
    if name == OWNER:
        return "its object"
    if name.startswith(ATTRIBUTE):
        return f"the attribute {name.removeprefix(ATTRIBUTE)!r} of its object"
    if name.startswith(CAPTURED):
        return f"the captured variable {name.removeprefix(CAPTURED)!r}"
    return "its function" if name == FUNCTION else f"its argument {parameter_name(call, name)!r}"


def _hidden_in(containers: list[object]) -> list[object]:
    """Return what the references of these objects do not show."""
    return [(content_of(one), state_of(one)) for one in containers]


def _holders_of(call: Call, reader: Reader) -> list[object]:
    """Return the mutable objects in the data of a call."""
    found: dict[int, object] = {}
    todo = [*call.args, *call.kwargs.values(), call.function]
    while todo:
        value = todo.pop()
        kind = type(value)
        if kind in (str, int, float) or id(value) in found or isinstance(value, type):
            continue
        if is_service(kind):
            continue
        if isinstance(value, FUNCTIONS):
            found[id(value)] = value
            todo += _given_to(value, reader, is_callback=value is not call.function)
        elif (
            isinstance(value, (list, *DICTS, set, tuple, deque, CellType, SimpleNamespace))
            or has_fields(value)
            or is_container(kind)
            or not reader.is_library(kind)
        ):
            found[id(value)] = value
            todo += gc.get_referents(value)
    return list(found.values())


def _given_to(function: Any, reader: Reader, *, is_callback: bool) -> list[object]:
    """Return the data of a function, and the cells and the object in which it can be replaced."""
    values = reader.values_of(function, (), {}, is_callback=is_callback)
    inner = inner_function(function)
    return [*values.values(), *cells_of(inner), getattr(inner, "__self__", inner)] if values else []
