"""Reads stored data: what default journals record about a call's arguments, with 0.5.0's secrets.

The default rules recorded how a step changed its lists and dicts, and which values a model's
`default_factory` had generated. A replay restores both, so later calls need the same records."""

from __future__ import annotations

import json
from collections import deque
from collections.abc import Callable, Sequence
from functools import cached_property
from itertools import islice
from types import FunctionType, MethodType
from typing import Any, Final

from agentnode.base.ports import JournalWrite
from agentnode.interpreter.functions import captured_by
from agentnode.replay.execution.blocking import busy_branches
from agentnode.replay.execution.run import Run
from agentnode.replay.journal import exception_data
from agentnode.replay.journal.arguments import public_attributes
from agentnode.replay.journal.call import Call
from agentnode.replay.journal.functions import captured_values, given_values, inner_function
from agentnode.replay.journal.history import Aside
from agentnode.replay.journal.mutations import (
    IMMUTABLE,
    Containers,
    OverwrittenError,
    UnstorableError,
)
from agentnode.replay.journal.slots import Slot
from agentnode.replay.strict.application import Application, is_library
from coord.client.serializer.environment import is_from_environment

_CAPTURED: Final = "captured "  # begins the name of a captured value
_MAX_BRANCHES: Final = 256
_MAX_OBJECTS: Final = 20_000
_MAX_CHILDREN: Final = 256


class Outside:
    """The IDs of the objects that outlive a run: the application's variables and their contents."""

    def __init__(self, application: Application) -> None:
        self._application = application

    def __contains__(self, object_id: object) -> bool:
        return object_id in self._objects

    @cached_property
    def _objects(self) -> dict[int, object]:
        found, todo = dict[int, object](), deque(self._application.variables())
        while todo and len(found) < _MAX_OBJECTS:
            if type(value := todo.popleft()) not in IMMUTABLE and id(value) not in found:
                found[id(value)] = value
                todo += islice(self._parts_of(value), _MAX_CHILDREN)
        return found

    def _parts_of(self, value: Any) -> list[object]:
        kind = type(value)
        if kind in (list, tuple):
            return list(value[:_MAX_CHILDREN])
        if kind is dict:
            return list(value.values())
        if kind is FunctionType:
            is_own = not is_library(str(value.__module__), self._application.package)
            return list(captured_by(value).values()) if is_own else []
        if is_library(str(kind.__module__), self._application.package):
            return []
        try:  # this does not call the object's own `__getattr__`
            return list(object.__getattribute__(value, "__dict__").values())
        except AttributeError, TypeError:
            return []


class Arguments:
    """The arguments of one run's calls. `park` stops the run once no effect is running."""

    def __init__(self, run: Run, shared: Outside, park: Callable[[str], None]) -> None:
        self._run, self._shared, self._park = run, shared, park
        self._has_been_busy = False  # a branch has awaited something other than a durable call

    def _containers(self, call: Call) -> Containers:
        captured = captured_values(call.function, self._shared)
        values = given_values(call) | {_CAPTURED + name: one for name, one in captured.items()}
        return Containers(values, self._shared)

    def watch(self, call: Call) -> Given:
        """Return what a call that is about to run is given."""
        run, containers = self._run, self._containers(call)
        function = inner_function(call.function)
        owner = function.__self__ if type(function) is MethodType else None
        owner = None if isinstance(owner, type) or id(owner) in self._shared else owner
        attributes, was_alone = public_attributes(owner), run.branches.is_sequential
        if not was_alone and containers.roots and run.order.is_open:
            run.order.on_quiet = self._look_for_busy_branches
            run.order.resume()

        def changes(slot: Slot) -> Sequence[JournalWrite]:
            changed = containers.changed
            is_own = was_alone or not (run.branches.thread or self._has_been_busy)
            is_lost = not (is_own or all(one.startswith(_CAPTURED) for one in changed))
            if is_lost or public_attributes(owner) != attributes:
                run.warn_once(
                    "arguments",
                    f"the object or the arguments of {call} changed while it ran, and a replay does"
                    " not repeat that. Return the new value instead",
                )
            if not (changed and is_own):
                return ()
            token = run.held.claim.fencing_token
            return [Aside.CHANGES.item(slot, containers.record(changed), token)]

        return Given(changes)

    def _look_for_busy_branches(self) -> None:
        """A replay repeats at the same moment only what branches do in reaction to calls."""
        branches = self._run.branches
        self._has_been_busy |= branches.count > _MAX_BRANCHES or any(busy_branches(branches))
        if self._has_been_busy or branches.alone:
            self._run.order.on_quiet = None

    def replay(self, call: Call, record: bytes) -> Callable[[], str]:
        """Return a function that makes a call's recorded changes, and returns why it cannot."""
        containers = self._containers(call)

        def apply() -> str:
            for name, error in containers.apply(record, lambda name: name).items():
                # Only reading a captured variable is common, and another branch may be the writer.
                is_unread = isinstance(error, UnstorableError) and name.startswith(_CAPTURED)
                if not (is_unread or isinstance(error, OverwrittenError)):
                    what = f"{call} changed its data, which cannot be repeated because {error}"
                    self._park(what)
                    return what
            return ""

        return apply

    def generated(self, call: Call, slot: Slot) -> list[JournalWrite]:
        """Give the models of a replayed call their recorded values, or return the aside that
        records those of a new one."""
        run = self._run
        if (recorded := slot.failure or run.history.outcome(slot)) is None:
            values = [[name, _snapshot(getattr(one, name))] for one, name in call.generated]
            token = run.held.claim.fencing_token
            return [Aside.GENERATED.item(slot, json.dumps(values).encode(), token)]
        found = run.history.asides.get(Aside.GENERATED.key(slot, recorded.entry.fencing_token))
        values = [] if found is None else json.loads(found.outcome)
        for (model, name), (recorded_name, data) in zip(call.generated, values, strict=False):
            is_secret = is_from_environment(getattr(model, name))
            if name == recorded_name and exception_data.is_complete(data) and not is_secret:
                vars(model)[name] = exception_data.restore(data, name, run.lost)
        return []


class Given:
    """See `agentnode.replay.execution.scope.Given`."""

    def __init__(self, changes: Callable[[Slot], Sequence[JournalWrite]]) -> None:
        self._changes = changes

    def watched(self, work: Any) -> Any:
        return work

    def changes(self, slot: Slot) -> Sequence[JournalWrite]:
        return self._changes(slot)


def _snapshot(value: object) -> Any:
    return exception_data.OMITTED if is_from_environment(value) else exception_data.snapshot(value)
