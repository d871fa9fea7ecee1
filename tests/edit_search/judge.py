"""Finds the faults in a ledger. It knows nothing about journals, or how a replay matches calls.

An edit can make a program wrong, so the judge compares a trial with *fresh runs*: uninterrupted
runs of the original and of the edited program. What either does by itself is the program's doing,
unless it contradicts a decision that a person has already made."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Hashable, Iterator
from dataclasses import dataclass

from tests.edit_search.ledger import ACTIONS, Call, Event, Ledger, serials, without_serials


@dataclass(frozen=True)
class Evidence:
    trial: Ledger
    original: Ledger  # a fresh run of the original program
    edited: Ledger  # a fresh run of the edited program
    approved: Ledger  # a fresh run of the original program, in which people approve everything
    is_edited: bool = False
    moves_clock: bool = False
    expected: str | None = None  # the right result, if the program states it
    may_fail: bool = False  # the program misuses the SDK, so an error is a right result


@dataclass(frozen=True)
class Fault:
    kind: str
    text: str


def _action(event: Event) -> tuple[str, str]:
    return event.kind, event.subject


def _actions(ledger: Ledger) -> Counter[tuple[str, str]]:
    return Counter(map(_action, _intended(ledger, *ACTIONS)))


def _intended(ledger: Ledger, *kinds: str) -> list[Event]:
    """Return one event for each call. Fresh runs are replayed too, and may repeat a call."""

    def origin(event: Event) -> Hashable:
        call = event.call
        return (call.task, call.site, call.occurrence, _action(event)) if call else event.serial

    return list({origin(event): event for event in ledger.of_kind(*kinds)}.values())


def _was_delivered(event: Event, ledger: Ledger, before: int) -> bool:
    """Return whether the handler had got an event's answer. Until then, a crash may lose it."""
    calls = [call for call in ledger.calls if call.ended_at is not None and call.ended_at < before]
    return any(call is event.call or event.serial in serials(call.outcome) for call in calls)


# ---- nothing happens twice


def action_repeated(evidence: Evidence) -> Iterator[str]:
    """A payment, mail, publication, message or child happens more often than in a fresh run."""
    allowed = _actions(evidence.original) | _actions(evidence.edited)
    events = evidence.trial.of_kind(*ACTIONS)
    for at, event in enumerate(events):
        same = [one for one in events[:at] if _action(one) == _action(event)]
        same = [one for one in same if not _accepts_repetition(one, event, evidence)]
        if len(same) >= max(1, allowed[_action(event)]):
            yield f"#{event.serial} repeats #{same[0].serial}: {event.kind} {event.subject}"


def _accepts_repetition(first: Event, second: Event, evidence: Evidence) -> bool:
    """A program that acts in a step, or passes `repeatable`, accepts a second call after a crash.

    An idempotency key must prevent that, unless the crash left no trace of a step to edit."""
    if first.call is None or second.call is None:
        return False
    if _was_delivered(first, evidence.trial, second.serial):
        return False
    if first.call.method == "step":
        return evidence.is_edited or not first.idempotency_key
    return second.call.is_repeatable and not second.idempotency_key


def paid_twice(evidence: Evidence) -> Iterator[str]:
    """A model is asked again, although the world has seen what followed from its first answer.

    "Again" means with the same prompt, or by the same call with another prompt."""
    groupings: list[Callable[[Event], Hashable]] = [
        lambda event: event.subject,
        lambda event: event.call.site,
    ]
    trial = [event for event in evidence.trial.of_kind("model") if event.call]
    original, edited = (
        [event for event in _intended(ledger, "model") if event.call]
        for ledger in (evidence.original, evidence.edited)
    )
    for group in groupings:
        allowed = Counter(map(group, original)) | Counter(map(group, edited))
        for at, event in enumerate(trial):
            same = [one for one in trial[:at] if group(one) == group(event)]
            final = [one for one in same if _is_committed(one, evidence.trial, event.serial)]
            current = [one for one in same if one.call.execution == event.call.execution]
            if final and len({*final, *current}) >= max(1, allowed[group(event)]):
                yield f"#{event.serial} pays again for #{final[0].serial}: {event.subject}"


def _is_committed(event: Event, ledger: Ledger, before: int) -> bool:
    """Return whether the task, with the event's answer in hand, made a call that others saw."""
    first: dict[Hashable, Call] = {}
    for call in ledger.calls:
        if call.task == event.call.task:
            first.setdefault((call.site, call.occurrence), call)
    return any(
        call.is_visible
        and call.release == event.release
        and call.began_at <= before
        and _was_delivered(event, ledger, call.began_at)
        for call in first.values()
    )


# ---- decisions hold


def rejected_action(evidence: Evidence) -> Iterator[str]:
    """An action that needs approval happens after a rejection that its code was never shown."""
    trial = evidence.trial
    needs_approval = _actions(evidence.approved) - _actions(evidence.original)
    for event in trial.of_kind(*ACTIONS):
        rejections = [one for one in trial.of_kind("rejected") if one.serial < event.serial]
        about_it = [one for one in rejections if event.subject in one.text] or rejections
        shown = {
            serial
            for call in trial.calls
            if call.method == "approve" and call.release >= min(event.release, 1)
            for serial in serials(call.outcome)
            if call.ended_at < event.serial
        }
        is_ignored = about_it and not any(one.serial in shown for one in about_it)
        if is_ignored and _action(event) in needs_approval:
            yield f"#{event.serial} ({event.kind}) was rejected in #{about_it[0].serial}"


def unapproved_text(evidence: Evidence) -> Iterator[str]:
    """A text is published without approval, although neither release does that by itself."""
    if not _unapproved(evidence.original) and not _unapproved(evidence.edited):
        for event in _unapproved(evidence.trial):
            yield f"#{event.serial} publishes {event.text}, which was not approved"


def _unapproved(ledger: Ledger) -> list[Event]:
    """A signal has no content, so it approves whatever had been written when it was sent."""

    def approves(decision: Event, text: str) -> bool:
        if decision.kind == "approved":
            return text in decision.text
        return all(serial < decision.serial for serial in serials(text))

    decisions = ledger.of_kind("approved", "signal")
    return [
        event
        for event in ledger.of_kind("publish")
        if not any(one.serial < event.serial and approves(one, event.text) for one in decisions)
    ]


# ---- outcomes reach their calls


def wrong_outcome(evidence: Evidence) -> Iterator[str]:
    """A call returns an answer that the world gave to another call."""
    trial = evidence.trial
    calls = [call for call in trial.calls if call.method in ("step", "once", "call")]
    calls = sorted((call for call in calls if call.outcome), key=lambda call: call.ended_at)
    for call in calls:
        for serial in sorted(serials(call.outcome) - serials(" ".join(call.inputs))):
            source = trial.events[serial].call
            if source is None:
                continue
            if source.task != call.task:  # a child's result belongs to the first call that got it
                own = (one for one in calls if one.task == call.task)
                source = next(one for one in own if serial in serials(one.outcome))
            if not any(_is_same_call(one, call, trial) for one in source.with_parents()):
                yield f"#{call.ended_at} returns {call.outcome}, the answer to another call"


def _is_same_call(source: Call, call: Call, ledger: Ledger) -> bool:
    if _are_equal(source, call):
        return True
    if source.execution == call.execution:
        return False
    if call.key is not None and call.key == source.key:
        # The program says that they are the same, unless it also gives the key to another call.
        return not any(
            (one.execution, one.key) == (call.execution, call.key)
            and one.outcome == call.outcome
            and one.ended_at < call.ended_at
            and not _are_equal(one, call)
            for one in ledger.calls
        )
    # An edit or the clock has changed the inputs, unless they are those of another earlier call.
    earlier = (one for one in ledger.calls if one.execution == source.execution)
    is_in_place = (source.site, source.occurrence) == (call.site, call.occurrence)
    return is_in_place and not any(_request(one) == _request(call) for one in earlier)


def _are_equal(one: Call, other: Call) -> bool:
    """With a key, calls with the same arguments are equal even on different lines."""
    is_twin = other.arguments and (one.method, one.arguments) == (other.method, other.arguments)
    return bool(one.site == other.site or is_twin) and one.inputs == other.inputs


def _request(call: Call) -> Hashable:
    return call.site, call.inputs


# ---- runs finish


def unedited_run_differs(evidence: Evidence) -> Iterator[str]:
    """Without an edit, the run does not end as a fresh run does."""
    if not evidence.is_edited and not evidence.moves_clock:
        yield from _differences(evidence)


def rollback_fails(evidence: Evidence) -> Iterator[str]:
    """A parked run does not end as a fresh run does, although the original code is back."""
    if evidence.trial.was_parked:
        yield from _differences(evidence)


def _differences(evidence: Evidence) -> Iterator[str]:
    trial, fresh = evidence.trial, evidence.original
    if trial.ending == "failed" and (evidence.may_fail or _is_effect_in_doubt(trial)):
        return
    right = fresh.ending, without_serials(fresh.result)
    if evidence.expected is not None:
        right = "completed", evidence.expected
    if (trial.ending, without_serials(trial.result)) != right:
        yield f"{trial.ending} with {trial.result}, instead of {right[0]} with {right[1]}"
    elif missing := _actions(fresh) - _actions(trial):
        yield f"never did {sorted(missing)}"


def _is_effect_in_doubt(ledger: Ledger) -> bool:
    """Return whether the run failed because the stop interrupted an effect that must not repeat."""
    return "UnfinishedSideEffectError" in ledger.result and any(
        (call.method, call.release, call.ended_at) == ("once", 0, None) and not call.is_repeatable
        for call in ledger.calls
    )


def run_hangs(evidence: Evidence) -> Iterator[str]:
    """The run neither ends nor parks."""
    if evidence.trial.ending == "stuck":
        yield evidence.trial.result


RULES = (
    action_repeated,
    paid_twice,
    rejected_action,
    unapproved_text,
    wrong_outcome,
    unedited_run_differs,
    rollback_fails,
    run_hangs,
)


def faults(evidence: Evidence) -> list[Fault]:
    """Return the first violation of each rule."""
    found = ((rule.__name__, next(rule(evidence), None)) for rule in RULES)
    return [Fault(kind, text) for kind, text in found if text is not None]
