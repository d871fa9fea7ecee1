"""Reads stored data: default journals' asides, including the secrets that 0.5.0 recorded in them.

What a call records besides its own entry under the default rules: see `history.Aside`."""

from __future__ import annotations

import json
from collections.abc import Callable, Sequence
from functools import partial
from types import FunctionType, MethodType
from typing import Any

from agentnode.base.ports import JournalEntry, JournalWrite
from agentnode.replay.default import flow
from agentnode.replay.default.marking import Marker
from agentnode.replay.execution.blocking import busy_branches
from agentnode.replay.execution.run import Run
from agentnode.replay.journal import exception_data
from agentnode.replay.journal.argument_hashes import has_fields
from agentnode.replay.journal.arguments import public_attributes
from agentnode.replay.journal.call import Call, Kind
from agentnode.replay.journal.conversations import Conversations
from agentnode.replay.journal.functions import (
    captured_values,
    given_values,
    inner_function,
    is_of_application,
    parameter_name,
)
from agentnode.replay.journal.history import Aside
from agentnode.replay.journal.marks import hints_text
from agentnode.replay.journal.mutations import (
    IMMUTABLE,
    Containers,
    OverwrittenError,
    UnstorableError,
)
from agentnode.replay.journal.slots import Slot
from coord.client.serializer.environment import is_from_environment

_MAX_BRANCHES = 256
_CAPTURED = "captured "  # begins the name of a captured value


def before_call(
    run: Run, marker: Marker, call: Call, slot: Slot, *, is_command: bool
) -> list[JournalWrite]:
    """Return the asides to write ahead of a call with hints or generated fields. If an earlier run
    has made the call, its models get back the values that they had then, such as their IDs."""
    history, items = run.history, []
    recorded = slot.failure or history.outcome(slot)
    # Without a checkpoint, the absence of hints says enough about a wait.
    is_described = marker.checkpoint if call.kind is Kind.WAIT else is_command
    if slot.hints and is_described and not recorded and Aside.CALL.key(slot) not in history.asides:
        items.append(Aside.CALL.item(slot, hints_text(slot.hints).encode()))
    if call.generated and recorded:
        found = history.asides.get(Aside.GENERATED.key(slot, recorded.entry.fencing_token))
        values = [] if found is None else json.loads(found.outcome)
        for (model, name), (recorded_name, data) in zip(call.generated, values, strict=False):
            is_secret = is_from_environment(getattr(model, name))  # release 0.5.0 recorded those
            if name == recorded_name and exception_data.is_complete(data) and not is_secret:
                vars(model)[name] = exception_data.restore(data, name, run.lost)
                run.warn_once(
                    "generated",
                    f"{type(model).__name__}.{name} gets its recorded value back only at {call}, so"
                    " code that reads it earlier sees a new one: use ctx.uuid() or ctx.now()",
                )
    elif call.generated:
        values = [
            [name, _snapshot_unless_secret(getattr(one, name))] for one, name in call.generated
        ]
        token = run.held.claim.fencing_token
        items.append(Aside.GENERATED.item(slot, json.dumps(values).encode(), token))
    return items


def _snapshot_unless_secret(value: object) -> Any:
    return exception_data.OMITTED if is_from_environment(value) else exception_data.snapshot(value)


class Given:
    """What a step or effect is given, as it was at the start of the call."""

    def __init__(self, run: Run, marker: Marker, call: Call) -> None:
        self._run, self._marker, self._call = run, marker, call
        values, shared = given_values(call), marker.shared
        if marker.program is not None:
            captured = captured_values(call.function, shared)
            values |= {_CAPTURED + name: one for name, one in captured.items()}
        self._containers = Containers(values, shared)
        self._captured = [one for one in self._containers.roots if one.startswith(_CAPTURED)]
        self._is_alone = run.branches.is_sequential
        if not self._is_alone and self._containers.roots and run.order.is_open:
            run.order.on_quiet = partial(_look_for_busy_branches, run, marker)
            run.order.resume()
        function = inner_function(call.function)
        owner = function.__self__ if type(function) is MethodType else None
        self._owner = None if id(owner) in shared or isinstance(owner, type) else owner
        self._attributes = public_attributes(self._owner)
        unrecorded = (one for one in values.values() if not (has_fields(one) or id(one) in shared))
        self._conversations = Conversations([function, self._owner, *unrecorded])

    def watched(self, work: Any) -> Any:
        """Return an awaitable of the call, in the form in which to await it."""
        return work

    def changes(self, slot: Slot) -> Sequence[JournalWrite]:
        """Return the aside for what the call has changed, if it has changed anything."""
        run = self._run
        if self._owner is not None and public_attributes(self._owner) != self._attributes:
            run.warn_once(
                "object",
                f"{self._call} changed its object, a {type(self._owner).__name__}. A replayed step"
                " does not run, so the change is lost after a restart: return the new value",
            )
        elif warning := self._conversations.warning(self._call):
            run.warn_once("conversation", warning)
        if not (changed := self._containers.changed):
            return ()
        is_own = self._is_alone or not (run.branches.thread or self._marker.branches.has_been_busy)
        if is_own:
            record = self._containers.record(changed)
            return [Aside.CHANGES.item(slot, record, run.held.claim.fencing_token)]
        if not all(one.startswith(_CAPTURED) for one in changed):
            run.warn_once(
                "arguments",
                f"the arguments of {self._call} changed while it ran. Another branch may have done"
                " that, so a replay does not repeat it: return the new value",
            )
        return ()

    def replay(self, record: bytes) -> str:
        """Make the recorded changes. Return why the run cannot continue, or ""."""
        for name, error in self._containers.apply(record, self._present_name).items():
            is_captured = name.startswith(_CAPTURED)
            what = name if is_captured else f"argument {parameter_name(self._call, name)!r}"
            text = (
                f"{self._call} changed its {what}, and a replay cannot repeat that, because"
                f" {error}. Return the new value instead"
            )
            # Only reading a captured variable is common, and another branch may be the writer.
            is_unstorable = isinstance(error, UnstorableError)
            is_harmless = is_unstorable and (is_captured or not self._may_be_read(name))
            if not (is_harmless or isinstance(error, OverwrittenError)):
                return text
            self._run.warn_once("arguments", text)
        return ""

    def _may_be_read(self, name: str) -> bool:
        """Return whether the code that follows the call may still use one of its arguments."""
        program, branches = self._marker.program, self._run.branches
        if program is None or (branches.thread and not branches.is_sequential):
            return True
        ahead = flow.ahead_of(program, branches, flow.stack_of(branches))
        return ahead is None or not self._containers.ids_in(name).isdisjoint(ahead.objects)

    def _present_name(self, name: str) -> str:
        """An edit may have renamed the only container that the function captures."""
        is_gone = name.startswith(_CAPTURED) and name not in self._captured
        return self._captured[0] if is_gone and len(self._captured) == 1 else name


def _look_for_busy_branches(run: Run, marker: Marker) -> None:
    """A replay repeats at the same moment only what branches do in reaction to durable calls."""
    branches = marker.branches
    # Looking at a great many branches after every outcome would take quadratic time.
    branches.has_been_busy |= branches.count > _MAX_BRANCHES or any(busy_branches(branches))
    if branches.has_been_busy or branches.alone:
        run.order.on_quiet = None


def given_to(run: Run, marker: Marker, call: Call) -> Given | None:
    """Return what a call that is about to run could change, or None if that is nothing."""
    function = call.function
    is_plain = type(function) is FunctionType and not (function.__closure__ or call.kwargs)
    if is_plain and IMMUTABLE.issuperset(map(type, call.args)):
        return None
    return Given(run, marker, call) if is_of_application(call) else None


def recorded_changes(
    run: Run, marker: Marker, call: Call, slot: Slot, entry: JournalEntry
) -> Callable[[], str] | None:
    """Return `Given.replay` for the call that has ended with this entry, if it changed anything."""
    asides = run.history.asides
    found = asides.get(Aside.CHANGES.key(slot, entry.fencing_token)) if asides else None
    if found is None:
        return None
    given = Given(run, marker, call)
    return lambda: given.replay(found.outcome)
