"""Keys that one execution of a handler passes to different calls.

Across executions, a key returns its recorded outcome whatever the arguments are. Within one, the
calls can be compared, so a key that has succeeded never answers for another call."""

from __future__ import annotations

import re
from collections.abc import Callable, Container
from types import FunctionType, MethodType
from typing import Any, Final

from agentnode.errors import ReplayError
from agentnode.replay.default.hints import code_of
from agentnode.replay.journal.argument_hashes import all_fields, has_fields
from agentnode.replay.journal.arguments import plain_text, public_attributes, sampled_text
from agentnode.replay.journal.call import Call, Kind, name_of
from agentnode.replay.journal.functions import (
    captured_values,
    given_values,
    inner_function,
    key_parameter,
    takes_key,
)
from agentnode.replay.journal.history import History
from agentnode.replay.journal.marks import digest
from agentnode.replay.journal.mutations import IMMUTABLE
from agentnode.replay.journal.slots import shortened

_DERIVED: Final = re.compile(r" \([\w+/]{12}\)$")
_ANONYMOUS: Final = "?"  # begins the digest of a lambda without values, which may be any call


class ReusedKeys:
    """The calls for which each key has answered. `shared`: see `captured_values`."""

    def __init__(
        self, history: History, shared: Container[int], warn: Callable[[str, str], None]
    ) -> None:
        self._history, self._shared, self._warn = history, shared, warn
        self._first_seen: dict[int, tuple[object, str]] = {}
        # A call may change its own arguments, so both the earlier and the later ones count.
        self._answered: dict[tuple[Kind, str], tuple[str, str]] = {}
        self._started: dict[tuple[Kind, str], str] = {}

    def distinct(self, call: Call) -> Call:
        """Return a call, with a key of its own if another step has used its key. Raises ReplayError
        for any other kind of call, because either guess could act twice or not at all."""
        own, at = self._digest(call), (call.kind, call.identity)
        derived = f"{shortened(call.identity)} ({own})"
        is_other = (Kind.STEP, derived) in self._history.outcomes and call.kind is Kind.STEP
        is_other = is_other or own not in self._answered.get(at, (own,))
        if is_other and own.startswith(_ANONYMOUS):
            self._warn("key", f"{call} does not run, because another call has already used its key")
        elif is_other:
            if call.kind is not Kind.STEP or call.target:
                raise ReplayError(
                    f"the key of {call} already belongs to a call with another function or other"
                    " arguments, so this call did not run. Give each call its own key, such as"
                    f' f"{call.identity[:40]}-{{order.id}}"'
                )
            if takes_key(call):
                raise ReplayError(key_parameter(call))
            call = call._replace(identity=derived)
        elif call.kind is Kind.STEP and takes_key(call):
            self._warn("key", key_parameter(call))
        self._started[call.kind, call.identity] = own
        return call

    def succeeded(self, call: Call) -> None:
        """Note that the handler has the value of a call."""
        at = call.kind, call.identity
        if (before := self._started.pop(at, None)) is not None:
            self._answered[at] = self._answered.get(at, (before,))[0], self._digest(call)

    def _digest(self, call: Call) -> str:
        function = inner_function(call.function)
        plain = function.__func__ if type(function) is MethodType else function
        name, values, body = name_of(function), given_values(call), ""
        captured: dict[str, Any] = {}
        if type(plain) is FunctionType:
            code, is_method = plain.__code__, plain is not function
            body = code_of(code, plain.__globals__).shape
            # An argument is the same by position and by keyword.
            for number, parameter in enumerate(code.co_varnames[is_method : code.co_argcount], 1):
                if f"#{number}" in values:
                    values[parameter] = values.pop(f"#{number}")
            captured = captured_values(
                function, () if id(function) not in self._shared else self._shared
            )
            values = {**captured, **values}
            values["#self"] = function.__self__ if is_method else None
        texts = [
            call.target,
            *[self._text(call, values[one], one in captured) for one in sorted(values)],
        ]
        found = digest(f"{body if name == '<lambda>' else name}{texts}", 12)
        return _ANONYMOUS + found if name == "<lambda>" and {*texts} <= {"", "null"} else found

    def _text(self, call: Call, value: Any, is_captured: bool) -> str:
        """An object that is not the call's own data, such as a global list or a client, counts as
        it was when this run first saw it. An effect is also told apart by its attributes."""
        if type(value) in IMMUTABLE:
            return sampled_text(value)
        is_effect = call.kind is Kind.EFFECT
        if is_effect and has_fields(value):
            return plain_text(all_fields(value))  # even by the IDs that they have generated
        if id(value) in self._first_seen:
            return self._first_seen[id(value)][1]
        text = sampled_text(value) if is_captured else plain_text(value)
        is_opaque = (
            is_effect and text == "null" and not type(value).__module__.startswith("agentnode.")
        )
        if is_opaque and (attributes := public_attributes(value)):
            text = plain_text(attributes)
        if is_opaque or id(value) in self._shared:
            self._first_seen[id(value)] = value, text
        return text


def is_derived(key: str) -> bool:
    """Return whether `ReusedKeys.distinct` has made a key, so that it stands for arguments."""
    return bool(_DERIVED.search(key))
