"""Reads stored data: whether an entry of a default journal was recorded for a call's bound data.

The strict rules count a closure's variables and a method's object as the data of a call, but a
default identity does not. So the hint `state` must show them. That hint also covers things that are
not data, and may then differ for the same call. This module knows the cases in which it may."""

from __future__ import annotations

from collections.abc import Callable, Collection, Container
from functools import cache, partial

from agentnode.base.service_classes import is_service
from agentnode.replay.journal.arguments import plain_text, sampled_text
from agentnode.replay.journal.call import Call
from agentnode.replay.journal.functions import captured_values, inner_function, is_scalar
from agentnode.replay.journal.marks import Hints, marks_in
from agentnode.replay.reader.hints import PYTHON, bound_to, depends_on_python
from agentnode.replay.strict.application import Application
from agentnode.replay.strict.data import Reader, UnusableError


class Bindings:
    """The bound data of one run's calls. `shared` has the IDs of the objects that outlive the run.
    For `stamps`, see `DefaultPast`."""

    def __init__(
        self, application: Application, shared: Container[int], stamps: Collection[str]
    ) -> None:
        self._application, self._shared = application, shared
        self._is_other_python = not stamps or not all(one.startswith(PYTHON) for one in stamps)
        self._first_states: dict[str, str] = {}  # by identity

    def test_for(self, call: Call, own: Hints, states: Collection[str]) -> Callable[[Hints], bool]:
        """Return a test of whether recorded hints may be those of a call. `states` are those of all
        recorded calls with its identity."""
        first = self._first_states.setdefault(call.identity, own.state)
        is_only = (
            len(states) == 1 and first == own.state
        )  # there is no other call to mistake it for
        values = marks_in(own.marks).values  # a digest of the plain data that a closure captures
        data_of = cache(partial(self._data_of, call))

        def fits(recorded: Hints) -> bool:
            recorded_values = marks_in(recorded.marks).values
            if recorded.state == own.state and (call.target or recorded_values in ("", values)):
                return True
            if call.function is None or (data := data_of()) == []:
                return True  # such calls are interchangeable
            if data is None or recorded_values != values:
                return False
            return (is_only and self._may_be_respelled(call)) or self._is_captured(call, data)

        return fits

    def _may_be_respelled(self, call: Call) -> bool:
        """Return whether the same bound values may have had another hint. That of a `partial`
        includes a memory address, and that of a service its counters and tokens."""
        return is_service(type(getattr(inner_function(call.function), "__self__", None))) or any(
            isinstance(one, partial) or (self._is_other_python and depends_on_python(one))
            for one in bound_to(call)
        )

    def _data_of(self, call: Call) -> list[object] | None:
        """Return the bound values that the strict rules count, or None if they reject one."""
        reader = Reader(self._application)
        try:
            data = reader.read(reader.values_of(inner_function(call.function), (), {}))
        except UnusableError:
            return None
        return list(data.values.values())

    def _is_captured(self, call: Call, data: list[object]) -> bool:
        """Return whether the digest of a closure's plain data covers all of its data. Its other
        values are then objects such as clients."""
        captured = set(map(id, captured_values(call.function, self._shared).values()))
        return all(id(one) in captured and _is_plain(one) for one in data)


def _is_plain(value: object) -> bool:
    """Objects become null in that digest, and long containers are only sampled."""
    if is_scalar(value):
        return True
    text = plain_text(value)
    return "null" not in text and text == sampled_text(value)
