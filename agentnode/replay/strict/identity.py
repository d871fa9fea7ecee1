"""The identity of a call in a strict run: its enclosing step, its kind, its name, a digest of its
data, and its count among equal calls. No rule reads a function's body or its call site.

The application's steps and waits are stored under that identity, even if they have a key. Effects
and the SDK's own calls are stored under their plain keys."""

from __future__ import annotations

import asyncio
import json
from collections import defaultdict, deque
from collections.abc import Callable, Hashable, Mapping, Sequence
from types import FunctionType
from typing import Any, Final, NoReturn

import pydantic
import pydantic_core

from agentnode.base.mistakes import missing_function, not_a_function
from agentnode.errors import PermanentError
from agentnode.interpreter.functions import code_object
from agentnode.replay.execution.scope import current_step
from agentnode.replay.journal.call import CHILD, Call, Kind, check_key, is_decision, name_of
from agentnode.replay.journal.functions import inner_function, key_parameter, takes_key
from agentnode.replay.journal.history import History
from agentnode.replay.journal.marks import Hints, digest, marks_in, scope_in
from agentnode.replay.journal.outcomes import require_schema, return_type
from agentnode.replay.journal.slots import Address, Slot, shortened
from agentnode.replay.strict import factories
from agentnode.replay.strict.annotations import with_parameters
from agentnode.replay.strict.application import Application
from agentnode.replay.strict.attributes import Places
from agentnode.replay.strict.data import (
    FUNCTION,
    Data,
    OpaqueError,
    Reader,
    UnusableError,
    filled_by,
    within,
)
from agentnode.replay.strict.lists import RecentLists
from agentnode.replay.strict.nodes import CurrentNode
from agentnode.replay.strict.records import SLEEP, Past, name_and_data
from agentnode.replay.strict.spellings import as_recorded

_ADAPTERS: Final = "coord.integrations."
_MAX_NAME_CHARS: Final = 100  # a board's call adds its key, and the whole is never shortened
_NO_KEYWORDS: Final[Mapping[str, Any]] = {}


class Identities:
    """Identifies the calls of one run. `reject` ends the task with a message."""

    def __init__(
        self,
        application: Application,
        history: History,
        reject: Callable[[str], NoReturn],
        is_spared: bool = False,
    ) -> None:
        self.application, self._is_spared = application, is_spared
        self.past: Past | None = None  # in a replay
        self.shortcuts: dict[str, str] = {}  # see `Reader.read`
        # The steps whose framework stores the values that it generates, by scope.
        self.resumable: dict[str, CurrentNode] = {}
        self._history, self._reject = history, reject
        factories.prepare(application)

    def step(
        self,
        function: Callable[..., Any] | None,
        args: Sequence[Any],
        kwargs: Mapping[str, Any],
        key: str | None,
        inside: str,
    ) -> Call:
        """Return the call of a step or command. Raises PermanentError if a command's arguments
        can only be identified by their serialized form."""
        if function is None:
            function = missing_function
        elif not callable(function):
            raise not_a_function("step", function)
        in_thread = function is asyncio.to_thread and bool(args) and callable(args[0])
        if in_thread:
            function, args = args[0], args[1:]
        name = name_of(function) if key is None else check_key(key)
        module = str(getattr(inner_function(function), "__module__", ""))
        returns = return_type(function, name, args, kwargs, self._is_spared)
        fields = returns, function, args, kwargs, False, in_thread
        call = Call(Kind.STEP, name, True, *fields)
        if key is not None and module.startswith(_ADAPTERS):
            return call  # an adapter checks its own steps
        is_own = module.startswith("agentnode.") and "<" in getattr(function, "__qualname__", "")
        if key is not None and not is_own and takes_key(call):
            self._reject(key_parameter(call))
        if is_own and name.startswith(CHILD) and type(args[0]) is dict:
            data = self._data(call._replace(args=(), kwargs=args[0]), inside, is_complete=True)
        else:
            data = self._data(call, inside, is_complete=is_own)
        return Call(Kind.STEP, _identity(name, data.digest, inside), False, *fields, data=data)

    def other(self, call: Call) -> Call:
        """Return the final form of an effect or a wait."""
        if call.kind is Kind.EFFECT:
            if call.function is asyncio.to_thread and call.args and callable(call.args[0]):
                function, *args = call.args
                returns = return_type(function, call.identity, args, call.kwargs, self._is_spared)
                returns = require_schema(returns, call.identity)
                call = call._replace(function=function, args=args, returns=returns, in_thread=True)
            return call._replace(data=self._data(call, "", {FUNCTION: name_of(call.function)}))
        if call.duration_ms is not None:
            data = self._reader().read({"duration_ms": call.duration_ms})
            return _named_after(call, call.identity if call.named else SLEEP, data)
        if call.named and is_decision(call.args):
            return _named_after(call, call.identity, self._reader().read({"signals": call.args}))
        return call

    def _data(
        self,
        call: Call,
        inside: str,
        more: Mapping[str, Any] = _NO_KEYWORDS,
        *,
        is_complete: bool = False,
    ) -> Data:
        filled = filled_by(inner_function(call.function))
        if filled is not None and not self.application.is_outside(filled):
            self._reject(
                f"{call} adds to a {type(filled).__name__} that belongs to the run. A replay does"
                " not run it, so the addition would be lost. Add to it in the handler, without a"
                " step. If it outlives the run, reach it from a module-level function"
            )
        reader = self._reader(is_complete=is_complete)
        try:
            values = reader.values_of(call.function, call.args, call.kwargs)
            shortcuts = None if inside or more else self.shortcuts
            data = read = reader.read(values := {**more, **values} if more else values, shortcuts)
            if self.application.has_respelled and self.past is not None:
                data = as_recorded(data, values, self.application, self._lookup(call, inside))
            if reader.has_annotation:
                is_recorded = self._lookup(call, inside)
                data = with_parameters(data, values, self.application, is_recorded, self._is_spared)
        except OpaqueError as error:
            raise PermanentError(f"a {error} is not plain data") from None
        except UnusableError as error:
            place = Places(call, self.application).of_error(error)
            where = place.path and f". It is in {place.path}"
            self._reject(f"the data of {call} includes {error}{where}{place.remedy}")
        return data if data.digest == read.digest else data._replace(shortcut="")

    def _lookup(self, call: Call, inside: str) -> Callable[[str], bool]:
        """Return a test of whether the journal has such a call with a digest of its data. An effect
        with a new key is compared with all effects, since one may have an unknown outcome."""
        if self.past is None:
            return lambda digest: False
        if call.kind is Kind.EFFECT:
            own = self.past.effects.get(call.identity)
            effects = [own] if own else self.past.effects.values()
            return {hints.state for _, hints in effects}.__contains__
        if (find := self.resumable.get(inside)) is not None and (node := find()) is not None:
            inside = node.mark
        recorded = self._history.identities
        return lambda digest: shortened(_identity(call.identity, digest, inside)) in recorded

    def _reader(self, *, is_complete: bool = False) -> Reader:
        return Reader(self.application, self._check_generated, is_complete=is_complete)

    def learn_shortcuts(self) -> None:
        """Collect the shortcuts that the keys of the recorded steps have."""
        for address, _ in filter(None, self._history.addresses.values()):
            if address.hints.marks and (shortcut := marks_in(address.hints.marks).values):
                name, data = name_and_data(address)
                if name != address.identity:  # a long one is shortened, and has lost its digest
                    self.shortcuts[shortcut] = data

    def free(self) -> None:
        """Free what the run's calls have referred to."""
        self.application.lists = RecentLists()

    def _check_generated(self, model: Any) -> None:
        for name, factory in factories.generated_fields(model, self.application.package):
            if (step := current_step()) is None or step.slot.scope not in self.resumable:
                self._check_field(model, name, factory)

    def _check_field(self, model: Any, name: str, factory: factories.Factory) -> None:
        """The values that were generated for a payload, a signal or a message are recorded."""
        value = getattr(model, name, None)
        if isinstance(value, list | dict | set):  # the handler may fill these
            return
        try:
            if factory() == value or isinstance(value, pydantic.BaseModel):  # it has its own fields
                return
            text = json.dumps(pydantic_core.to_jsonable_python(value)).encode()
        except TypeError, ValueError:  # the factory needs the other fields, or this is no data
            return
        if not any(text in one for one in self._history.generated.values()):
            raise UnusableError(
                f"{type(model).__name__}.{name}, whose default_factory would give a replay another"
                " value. Set the field from ctx.uuid() or ctx.now(), or create the object in a"
                " step",
                model,
                name,
            )


def _named_after(call: Call, name: str, data: Data) -> Call:
    return call._replace(identity=_identity(name, data.digest, ""), named=False, data=data)


def _identity(name: str, data: str, inside: str) -> str:
    if len(name) > _MAX_NAME_CHARS:
        name = name[: _MAX_NAME_CHARS - 12] + digest(name, 12)
    return f"{name}:{within(inside, data) if inside else data}"


def code_of(call: Call) -> object:
    """Return what tells the lambdas of one execution apart, which all have the same name."""
    function = inner_function(call.function)
    is_lambda = type(function) is FunctionType and function.__name__ == "<lambda>"
    # The compiler duplicates `finally` blocks, but equal code objects compare equal.
    return code_object(function) if is_lambda else None


class Counts:
    """Counts equal calls, and gives each its slot."""

    def __init__(self, history: History) -> None:
        self._history = history
        self._next: dict[Hashable, int] = {}
        self._recorded: dict[Hashable, dict[int, Slot]] = defaultdict(dict)
        self._of_branch: dict[Hashable, deque[Slot]] = defaultdict(deque)
        for address, slot in sorted(history.slots.items(), key=lambda one: one[0].counts):
            who = _who(address.kind, address.named, address.identity, address.hints)
            self._recorded[who][address.counts[-1]] = slot
            if not address.named:
                self._of_branch[who, address.hints.branch].append(slot)

    def slot_of(self, call: Call, hints: Hints) -> Slot:
        """Return the slot of the next such call. Equal calls are interchangeable, but a branch gets
        its own back if it can, since `ctx.now()` and `ctx.uuid()` take no key."""
        if not (self._recorded or call.named):  # the first execution has nothing to look up
            who: Hashable = call.kind, (identity := shortened(call.identity))
            count = self._next.get(who, 1)
            self._next[who] = count + 1
            fields = call.kind, False, identity, (count,), hints
            slot = self._history.slot(tuple.__new__(Address, fields))
            slot.taken = True
            return slot
        identity = shortened(call.identity)
        who = _who(call.kind, call.named, identity, hints)
        recorded, own = self._recorded.get(who), self._of_branch.get((who, hints.branch))
        while own and own[0].taken:
            own.popleft()
        if own:
            slot = own[0]  # it stays there, because the gate may give it back
        else:
            count = self._next.get(who, 1)
            while recorded and count in recorded and recorded[count].taken:
                count += 1
            self._next[who] = count + 1
            found = recorded.get(count) if recorded else None
            address = Address(call.kind, call.named, identity, (count,), hints)
            slot = found or self._history.slot(address)
        slot.taken = True
        if call.named:
            slot.key = call.identity
        return slot


def _who(kind: Kind, named: bool, identity: str, hints: Hints) -> Hashable:
    """The digest of a call without a key includes its enclosing step."""
    return (kind, identity, hints.state, scope_in(hints)) if named else (kind, identity)
