"""What a call records besides its own entry: see `history.Aside`."""

from __future__ import annotations

import asyncio
import json
import threading
from collections.abc import Callable, Sequence
from types import FunctionType, MethodType
from typing import Any

from agentnode.base.ports import JournalEntry, JournalState, JournalWrite
from agentnode.errors import PermanentError
from agentnode.replay import snapshots
from agentnode.replay.arguments import (
    captured_values,
    given_values,
    inner_function,
    is_of_application,
    parameter_name,
    plain_text,
)
from agentnode.replay.calls import Call, Kind
from agentnode.replay.history import KEY_READ, Aside
from agentnode.replay.marks import hints_text
from agentnode.replay.matching import WAITS_LEVEL
from agentnode.replay.mutations import IMMUTABLE, Containers
from agentnode.replay.outcomes import MISMATCH
from agentnode.replay.run import Run
from agentnode.replay.scope import Scope
from agentnode.replay.slots import Slot
from coord.client.mailboxes.types import MAILBOX_LABEL

_CAPTURED = "captured "  # begins the name of a captured value


def before_call(run: Run, call: Call, slot: Slot, *, is_command: bool) -> list[JournalWrite]:
    """Return the asides to write ahead of a call with hints or generated fields. If an earlier run
    has made the call, its models get back the values that they had then, such as their IDs."""
    history, items = run.history, []
    recorded = slot.failure or history.outcome(slot)
    # Without a checkpoint, the absence of hints says enough about a wait.
    is_described = run.marker.checkpoint if call.kind is Kind.WAIT else is_command
    if slot.hints and is_described and not recorded and Aside.CALL.key(slot) not in history.asides:
        items.append(Aside.CALL.item(slot, hints_text(slot.hints).encode()))
    if call.generated and recorded:
        found = history.asides.get(Aside.GENERATED.key(slot, recorded.entry.fencing_token))
        values = [] if found is None else json.loads(found.outcome)
        for (model, name), (recorded_name, data) in zip(call.generated, values, strict=False):
            if name == recorded_name and snapshots.is_complete(data):
                vars(model)[name] = snapshots.restore(data, name, run.lost)
    elif call.generated and run.held.claim.feature_level >= WAITS_LEVEL:
        values = [[name, snapshots.snapshot(getattr(one, name))] for one, name in call.generated]
        token = run.held.claim.fencing_token
        items.append(Aside.GENERATED.item(slot, json.dumps(values).encode(), token))
    return items


def note_key_read(run: Run, step: Scope) -> None:
    """Record that a step reads its idempotency key, which makes it an action. This does not wait
    for its outcome, which a crash would lose. Raises the suspension of a run that may not act."""
    slot, items = step.slot, []
    if slot.address.kind is not Kind.STEP or step.has_read_key:
        return
    outermost = step
    while outermost.outer is not None and outermost.outer.owner is run:
        outermost = outermost.outer
    if run.guard is not None and not run.guard.check_key_read(outermost.slot):
        raise run.suspension()
    step.has_read_key = True
    is_checked = slot.hints is not None or not slot.address.named
    if run.source and is_checked and Aside.KEY_READ.key(slot) not in run.history.asides:
        address = slot.address._replace(hints=slot.hints or slot.address.hints)
        items.append(Aside.KEY_READ.item(slot, address.key().encode()))
    if MAILBOX_LABEL in run.held.claim.labels and not run.keys.is_noted:
        # Another instance of the agent would get another key, so the cluster must treat the step as
        # an effect if the turn fails.
        run.keys.is_noted = True
        items.append(JournalWrite(JournalState.STEP, KEY_READ, b"null"))
    if items and threading.get_ident() == run.services.loop_thread:
        run.journal.submit(items, lambda _: None)  # the step's own write reports a failure
    elif items:
        asyncio.run_coroutine_threadsafe(run.journal.write(*items), run.services.loop).result()


class Given:
    """What a step or effect is given, as it was at the start of the call."""

    def __init__(self, run: Run, call: Call) -> None:
        self._run, self._call = run, call
        values, shared = given_values(call), run.marker.shared
        if run.marker.program is not None:
            captured = captured_values(call.function, shared)
            values |= {_CAPTURED + name: one for name, one in captured.items()}
        self._containers = Containers(values, shared)
        function = inner_function(call.function)
        owner = function.__self__ if type(function) is MethodType else None
        self._owner = None if id(owner) in shared or isinstance(owner, type) else owner
        self._attributes = _attributes_of(self._owner)

    def changes(self, slot: Slot) -> Sequence[JournalWrite]:
        """Return the aside for what the call has changed, if it has changed anything."""
        run = self._run
        if self._owner is not None and _attributes_of(self._owner) != self._attributes:
            run.warn_once(
                "object",
                f"{self._call} changed its object, a {type(self._owner).__name__}. A replayed step"
                " does not run, so the change is lost after a restart: return the new value",
            )
        if run.held.claim.feature_level < WAITS_LEVEL or not (found := self._containers.changes()):
            return ()
        return [Aside.CHANGES.item(slot, found, run.held.claim.fencing_token)]

    def replay(self, record: bytes) -> str:
        """Make the recorded changes. Return why the run cannot continue, or ""."""
        for name, problem in self._containers.apply(record).items():
            remedy = f"a replay cannot repeat that, because {problem}. Return the new value instead"
            if not name.startswith(_CAPTURED):
                argument = parameter_name(self._call, name)
                return f"{self._call} changed its argument {argument!r}, and {remedy}"
            self._run.warn_once("arguments", f"{self._call} changed the {name}, and {remedy}")
        return ""


def given_to(run: Run, call: Call) -> Given | None:
    """Return what a call that is about to run could change, or None if that is nothing."""
    function = call.function
    is_plain = type(function) is FunctionType and not (function.__closure__ or call.kwargs)
    if is_plain and IMMUTABLE.issuperset(map(type, call.args)):
        return None
    return Given(run, call) if is_of_application(call) else None


def recorded_changes(
    run: Run, call: Call, slot: Slot, entry: JournalEntry
) -> Callable[[], str] | None:
    """Return `Given.replay` for the call that has ended with this entry, if it changed anything."""
    asides = run.history.asides
    found = asides.get(Aside.CHANGES.key(slot, entry.fencing_token)) if asides else None
    if found is None:
        return None
    given = Given(run, call)
    return lambda: given.replay(found.outcome)


def unread_value(run: Run, call: Call, slot: Slot) -> Any:
    """Return what a step returned before its annotation was corrected, or else `MISMATCH`."""
    found = run.history.asides.get(Aside.UNREAD.key(slot))
    try:
        return MISMATCH if found is None else call.decode(found.outcome)
    except PermanentError:
        return MISMATCH


async def keep_unread(run: Run, slot: Slot, outcome: bytes, changes: Sequence[object]) -> None:
    """Record a value that does not match the step's annotation, because it may have been paid for.
    It is not the step's outcome, so a retry that still cannot read it runs the step again."""
    if not changes and run.held.claim.feature_level >= WAITS_LEVEL:
        await run.journal.write_in_order(Aside.UNREAD.item(slot, outcome))


def _attributes_of(owner: Any) -> list[object]:
    """Return the public plain attributes of an object. A container counts by its size only."""
    members = getattr(owner, "__dict__", {})
    return [
        (
            name,
            len(one)
            if type(one) in (list, dict, set)
            else type(one) in IMMUTABLE and plain_text(one),
        )
        for name, one in list(members.items())
        if not name.startswith("_")
    ]
