"""Replays one run, and finds the first place where the code departs from it.

This is stricter than a worker, which accepts any change after the run's last record."""

from __future__ import annotations

import shlex
from collections import Counter
from typing import NamedTuple

from agentnode.base.outcome import Done, Failed, Restarted, Unhandled
from agentnode.base.ports import JournalEntry, JournalState
from agentnode.handler import commands
from agentnode.handler.registry import Handler, Registry
from agentnode.offline.attempt import Attempt, attempt, damaged
from agentnode.offline.diffs import diff_of, value_in
from agentnode.offline.preview import no_handler
from agentnode.replay.journal.call import Kind
from agentnode.replay.journal.history import BACKOFF_KEY
from agentnode.replay.journal.lease_paths import portable, portable_bytes
from agentnode.replay.journal.slots import address_in, function_of
from agentnode.replay.strict.dry_run import Made
from coord.client import Client
from coord.client.runs.inputs import StepInputs
from coord.client.runs.recordings import Recording, RecordingError, not_kept
from coord.client.runs.tries import try_in
from coord.common.journal_keys import DROP_HINT
from coord.common.pointers import TOO_LARGE_TO_SHOW


class Difference(NamedTuple):
    """What differs. `entry` is the number of the journal entry that it concerns, or 0."""

    reason: str
    entry: int = 0
    diff: tuple[str, ...] = ()


class Replayed(NamedTuple):
    """The `calls` that were replayed before the `difference`, if there is one. `ending` says where
    a matching replay has stopped."""

    calls: list[tuple[str, JournalEntry]]
    difference: Difference | None
    ending: str = ""


async def compare(registry: Registry, recording: Recording, client: Client | None) -> Replayed:
    """Replay a run. Raises RecordingError if that is not possible."""
    claim = recording.claim
    handler = registry.find(claim.type, claim.queue)
    if handler is None:
        return Replayed([], Difference(no_handler(claim.type)))
    if recording.state == "dead" and recording.journal:
        recording = _before_its_end(recording)
    has_begun = bool(recording.journal) or recording.state in ("completed", "dead")
    made = await attempt(handler, recording, client, previews=not has_begun)
    if made.obstacle:
        raise RecordingError(made.obstacle)
    try:
        return _Comparison(handler, recording, made).result()
    except RecordingError:
        raise
    except (ValueError, LookupError, TypeError, AttributeError, RecursionError) as error:
        raise damaged(error) from error


def _before_its_end(recording: Recording) -> Recording:
    """A failed attempt drops its exceptions, so that a retry runs those steps again. Keep them."""
    *earlier, last = recording.journal
    return recording.with_journal(tuple(earlier)) if last.hint.startswith(DROP_HINT) else recording


def name_in(entry: JournalEntry) -> str:
    """Return the call that an entry records, as messages name it."""
    kinds = {JournalState.STEP: Kind.STEP, JournalState.EFFECT_DONE: Kind.EFFECT}
    kind, found = kinds.get(entry.state, Kind.WAIT), address_in(entry.stored_key)
    is_hashed = found is not None and kind is Kind.STEP and not found[0].named
    return f"{kind} {function_of(found[0]) if found and is_hashed else entry.key!r}"


def _shown(made: Made) -> str:
    call, function = made.call, getattr(made.call.function, "func", None)
    is_exec = getattr(function, "__module__", "") == commands.__name__
    return f"{call} ({shlex.join(call.kwargs['command']):.200})" if is_exec else str(call)


class _Comparison:
    def __init__(self, handler: Handler, recording: Recording, made: Attempt) -> None:
        self._handler, self._recording, self._outcome = handler, recording, made.outcome
        self._run = run = made.run
        self._inputs = StepInputs(recording.journal)
        self._replayed = [
            (one, entry) for one in run.made if (entry := run.entry_of(one.slot)) is not None
        ]
        self._missing = run.not_replayed()

    def result(self) -> Replayed:
        found = self._changed_input() or self._parking() or self._new_call() or self._other_end()
        calls = sorted(
            [(_shown(one), entry) for one, entry in self._replayed], key=lambda one: one[1].number
        )
        if found is None:
            return Replayed(calls, None, self._ending())
        return Replayed([one for one in calls if not 0 < found.entry <= one[1].number], found)

    def _diff(self, made: Made, entry: JournalEntry) -> tuple[str, ...]:
        found = None if made.input is None else self._inputs.of(entry.number)
        if found is None or found.problem or found.value == made.input:
            return ()
        return diff_of(found.value, made.input)

    def _changed_input(self) -> Difference | None:
        """A call with a key gets its outcome whatever its input is."""
        for one, entry in self._replayed:
            is_first = one.slot.address.counts == (1,)
            if one.call.named and is_first and (diff := self._diff(one, entry)):
                reason = (
                    f"{one} has another input than in entry {entry.number}. It has a key, so a"
                    " worker would reuse the recorded outcome"
                )
                return Difference(reason, entry.number, diff)
        return None

    def _parking(self) -> Difference | None:
        if not isinstance(self._outcome, Unhandled):
            return None
        number, visit = self._run.parked_at()
        made = next((one for one in self._run.made if visit and one.visit is visit), None)
        entry = next((one for one in self._recording.journal if one.number == number), None)
        diff = self._diff(made, entry) if made and entry else ()
        return Difference(self._outcome.reason, number, diff)

    def _new_call(self) -> Difference | None:
        new = self._run.unrecorded
        for one in new:
            for entry in self._missing:
                if name_in(entry) == str(one.call) and one.call.kind is Kind.STEP:
                    reason = f"{one} has other arguments than in entry {entry.number}"
                    return Difference(reason, entry.number, self._diff(one, entry))
        if not new or not self._run.is_suspended:
            return None
        first = min(new, key=lambda one: one.call.kind is Kind.WAIT)
        if self._missing:
            entry = self._missing[0]
            reason = f"the code calls {first}, but entry {entry.number} is {name_in(entry)}"
            return Difference(reason, entry.number)
        if self._recording.has_result:
            return Difference(f"the code calls {first}, but the run completed without it")
        if self._recording.state == "suspended" and not self._has_reached_its_wait():
            return Difference(f"the code calls {first}, but the run is suspended in another wait")
        return None

    def _has_reached_its_wait(self) -> bool:
        left, waits = self._recording.claim.handover, self._run.unrecorded
        key = left.wait_key if left else ""
        if key.startswith(BACKOFF_KEY):
            retried = {found.label for one in self._recording.journal if (found := try_in(one))}
            return any(one.slot.address.label in retried for one in waits)
        return any(one.call.kind is Kind.WAIT and key in ("", one.slot.key) for one in waits)

    def _other_end(self) -> Difference | None:
        outcome, recording = self._outcome, self._recording
        if (omitted := self._run.omitted) is not None:
            lack = not_kept(f"the outcome of {name_in(omitted)}")
            raise RecordingError(f"the code replays up to entry {omitted.number}, but {lack}")
        if isinstance(outcome, Failed):
            first, *frames = portable(outcome.error).split("\n")
            if recording.has_result or first not in portable(recording.error):
                return Difference(f"the code raises {first}", 0, tuple(frames))
        if self._missing:
            entry = self._missing[0]
            reason = f"the code does not call {name_in(entry)} of entry {entry.number}"
            return Difference(reason, entry.number)
        if recording.state == "suspended" and isinstance(outcome, Done | Restarted):
            return Difference("the code ends without the wait in which the run is suspended")
        return self._other_result() if recording.has_result else None

    def _other_result(self) -> Difference | None:
        recorded = self._recording.result
        match self._outcome, self._recording.state:
            case Done(result=now), "completed":
                verb, what = "returns", "result"
            case Restarted(state=now), "restarted":
                verb, what = "restarts with", "state"
            case _, state:
                return Difference(f"the run {state}, but the code ends in another way")
        if recorded == TOO_LARGE_TO_SHOW:
            raise RecordingError(f"the code replays every call, but {not_kept(f'the {what}')}")
        recorded, now = portable_bytes(recorded), portable_bytes(now)
        diff = diff_of({what: value_in(recorded)}, {what: value_in(now)})
        if not diff or self._only_reorders_sets(recorded, now):
            return None
        return Difference(f"the code {verb} another {what}", 0, diff)

    def _only_reorders_sets(self, recorded: bytes, now: bytes) -> bool:
        """Each process writes a set in another order. Only the annotation reveals a set."""
        if Counter(recorded) != Counter(now):  # reading would hide that a field was removed
            return False
        form = self._handler.form
        try:
            if isinstance(self._outcome, Restarted):
                return form.arguments(recorded, None) == form.arguments(now, None)
            kind = getattr(form, "result_type", None)
            return kind is not None and bool(kind.read(recorded) == kind.read(now))
        except Exception:  # from the application's validators or comparisons
            return False

    def _ending(self) -> str:
        match self._outcome:
            case None:
                return "reads the input. The run has recorded no call yet"
            case Done() if self._recording.has_result:
                return "returns the recorded result"
            case Restarted() if self._recording.has_result:
                return "restarts with the recorded state"
            case Done() | Restarted():
                return "then ends"
            case Failed(error):
                return f"fails as the run did:\n{error}"
        return f"stops at {', '.join(map(str, self._run.unrecorded[:3]))}, where the journal ends"
