"""Reads stored data: the keys that one execution of a default run has passed to several calls.

An equal call shares the outcome of the first. A step with other data is stored under the key and a
digest of that data, which must not change."""

from __future__ import annotations

from collections.abc import Callable, Container
from types import CodeType, FunctionType, MethodType
from typing import Any, Final, NoReturn

from agentnode.interpreter.functions import bytecode_of, parameters_of
from agentnode.replay.journal.argument_hashes import all_fields, has_fields
from agentnode.replay.journal.arguments import plain_text, public_attributes, sampled_text
from agentnode.replay.journal.call import Call, Kind, name_of
from agentnode.replay.journal.functions import captured_values, given_values, inner_function
from agentnode.replay.journal.history import History
from agentnode.replay.journal.marks import digest
from agentnode.replay.journal.mutations import IMMUTABLE
from agentnode.replay.journal.slots import shortened

_ANONYMOUS: Final = "?"  # begins the digest of a lambda without values, which may be any call


class Keys:
    """The calls for which each key has answered. `shared` has the IDs of the objects that outlive
    the run, and `park` stops it. `reused` has the keys that have answered for several steps."""

    def __init__(
        self, history: History, shared: Container[int], park: Callable[[str], NoReturn]
    ) -> None:
        self.reused: set[str] = set()
        self._history, self._shared, self._park = history, shared, park
        self._first_seen: dict[int, tuple[object, str]] = {}
        # A call may change its own arguments, so both the earlier and the later ones count.
        self._answered: dict[tuple[Kind, str], tuple[str, str]] = {}
        self._started: dict[tuple[Kind, str], str] = {}

    def distinct(self, call: Call) -> Call:
        """Return a call, with a key of its own if another step has used its key."""
        key, own = call.identity, self._digest(call)
        derived = f"{shortened(key)} ({own})"
        is_other = call.kind is Kind.STEP and (Kind.STEP, derived) in self._history.outcomes
        is_other = is_other or own not in self._answered.get((call.kind, key), (own,))
        if is_other and not own.startswith(_ANONYMOUS):
            if call.kind is not Kind.STEP or call.target:
                self._park(f"the key of {call} already belongs to a call with other data")
            call = call._replace(identity=derived)
        if call.kind is Kind.STEP and (call.kind, call.identity) in self._answered:
            self.reused.add(key)
        self._started[call.kind, call.identity] = own
        return call

    def succeeded(self, call: Call) -> None:
        """Note that the handler has the value of a call."""
        at = call.kind, call.identity
        if (before := self._started.pop(at, None)) is not None:
            self._answered[at] = self._answered.get(at, (before,))[0], self._digest(call)

    def free(self) -> None:
        """Free the objects that it has seen."""
        self._first_seen.clear()

    def _digest(self, call: Call) -> str:
        function = inner_function(call.function)
        plain = function.__func__ if type(function) is MethodType else function
        name, values = name_of(function), given_values(call)
        captured: dict[str, Any] = {}
        if type(plain) is FunctionType:
            is_method = plain is not function
            # An argument is the same by position and by keyword.
            for number, parameter in enumerate(parameters_of(plain)[is_method:], 1):
                if f"#{number}" in values:
                    values[parameter] = values.pop(f"#{number}")
            captured = captured_values(
                function, self._shared if id(function) in self._shared else ()
            )
            values = captured | values | {"#self": function.__self__ if is_method else None}
        texts = [call.target]
        texts += [self._text(call, values[one], one in captured) for one in sorted(values)]
        if name != "<lambda>":
            return digest(f"{name}{texts}", 12)
        return _ANONYMOUS * ({*texts} <= {"", "null"}) + digest(f"{_shape(plain)}{texts}", 12)

    def _text(self, call: Call, value: Any, is_captured: bool) -> str:
        """An object that is not the call's own data, such as a global list or a client, counts as
        it was when this run first saw it. An effect is also told apart by its attributes."""
        if type(value) in IMMUTABLE:
            return sampled_text(value)
        is_effect = call.kind is Kind.EFFECT
        if is_effect and has_fields(value):
            return plain_text(all_fields(value))
        if id(value) in self._first_seen:
            return self._first_seen[id(value)][1]
        text = sampled_text(value) if is_captured else plain_text(value)
        is_own = type(value).__module__.startswith("agentnode.")
        is_opaque = is_effect and text == "null" and not is_own
        if is_opaque and (attributes := public_attributes(value)):
            text = plain_text(attributes)
        if is_opaque or id(value) in self._shared:
            self._first_seen[id(value)] = value, text
        return text


def _shape(function: object) -> str:
    """Another version of Python gives another digest, so the judge misses that step's record."""
    found: Any = bytecode_of(function)
    code, (names, constants) = found
    shown = [
        _shape(one)
        if type(one) is CodeType
        else repr(sorted(map(repr, one)) if isinstance(one, frozenset) else one)
        for one in constants
    ]
    return digest(f"{bytes.fromhex(code)!r}{names}{shown}", 4)
