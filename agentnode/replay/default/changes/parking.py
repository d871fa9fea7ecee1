"""The note with which a worker parks a run: why, and what each choice of an operator would do.

`coord task resolve` shows it, and the next replay follows the operator's answer."""

from __future__ import annotations

import json
import re
from collections.abc import Sequence
from typing import Any, Final, NamedTuple

from agentnode.base.ports import JournalEntry, JournalState
from agentnode.replay.default.changes.comparison import Visit
from agentnode.replay.default.changes.facts import WAITS, Fact, is_commitment
from agentnode.replay.default.changes.past import Past
from agentnode.replay.default.changes.verifier import Role
from agentnode.replay.execution.run import Run
from agentnode.replay.journal.arguments import changed_argument
from agentnode.replay.journal.call import APPROVAL, Kind
from agentnode.replay.journal.history import History
from agentnode.replay.journal.marks import marks_in
from agentnode.replay.journal.slots import Address, Note
from coord.client.journal_types import LOCK_SIGNAL
from coord.common.causes import ReturnCause
from coord.common.released_messages import SKIPPED_DECISION

# The calls that follow up on a child, a request or a message, none of which a rerun undoes.
_FOLLOW_UP: Final = re.compile(
    r"(step|wait) (child \S+ (start|wait|outcome|hedge|cancel|timeout) \d+$|\$(reply|mailbox):)"
)
_UNKNOWN: Final = "whose outcome is unknown. Check whether it has happened before you use --rerun"
_NO_KEEP: Final = (
    f"{SKIPPED_DECISION}, and --rerun would discard it, even a rejection. Roll back, or"
    " guard the change with ctx.patched"
)
_READ_IN_A_STEP: Final = (
    "The code is unchanged, so use ctx.now(), ctx.uuid() or a step for whatever varies"
)
_WITHOUT_KEYS: Final = ("ctx.now", "ctx.uuid", "ctx.random")
_NO_RERUN: Final[dict[str, Any]] = {"drop": [], "signals": [], "passes": [], "passed": []}


class Change(NamedTuple):
    """A difference between a replay and the past, which begins at the outcome `first`. `calls` are
    the new calls, each with the outcome that it would get, if any."""

    reason: str
    first: Fact | None  # None for a change that an adapter has found inside its framework
    calls: Sequence[tuple[Visit, Fact | None]]
    allows: Visit | None = None  # --keep lets the calls from its line run
    skips: Sequence[Fact] = ()  # --keep lets the run end without these actions
    per_round: Sequence[str] = ()  # the run replays again instead of parking: see `Rounds`
    cause: ReturnCause = ReturnCause.CHANGED_CODE
    differs_from: int = 0  # see `RunChange`


def changed_call(visit: Visit, first: Fact, counterparts: Sequence[Fact], how: str) -> Change:
    """Describe a call that differs from a recorded one."""
    paired = counterparts[0] if len(counterparts) == 1 else None
    reason = f"{visit} {how} than in entry {(paired or first).position}"
    if len(counterparts) > 1:
        reason += (
            f". --keep cannot tell which of {len(counterparts)} recorded calls it corresponds to"
        )
    elif paired is not None and not paired.has_outcome:
        reason, paired = f"{reason}, {_UNKNOWN}", None
    return Change(reason, first, [(visit, paired)])


def other_arguments(visit: Visit, first: Fact, counterparts: Sequence[Fact]) -> Change:
    """Describe a call that may not run, because it would repeat a recorded one."""
    fact, own = (*counterparts, first)[0], marks_in(visit.slot.address.hints.marks)
    how = "has other content" if visit.function.startswith(APPROVAL) else "has other arguments"
    name = ""
    if fact.has_key or visit.call.named:
        how = "has another key"
    elif fact.slot.address.identity == visit.slot.address.identity:
        how = "has other code" if fact.marks.values == own.values else "captures other values"
    elif name := changed_argument(visit.call, fact.marks.arguments):
        how = f"has another value for its argument {name!r}"
    change = changed_call(visit, first, counterparts, how)
    if name:
        change = change._replace(differs_from=(fact if len(counterparts) == 1 else first).position)
    if fact.is_edited or fact.has_key:
        return change
    cost = " Running it would pay again." if fact.is_paid else ""
    return change._replace(reason=f"{change.reason}.{cost} {_READ_IN_A_STEP}")


def reused_key(visit: Visit, fact: Fact) -> Change:
    """Describe an atomic step whose key has been used with other arguments."""
    reason = (
        f"{visit.call} has other arguments than in entry {fact.position}. If that transaction has"
        " committed, --keep returns its outcome and does not write the new values"
    )
    return Change(reason if fact.is_edited else f"{reason}. {_READ_IN_A_STEP}", fact, [], visit)


def replaced_steps(added: Sequence[Visit], skipped: Sequence[Fact]) -> Change:
    """Describe new steps that ran while recorded ones did not. Calls with equal arguments are
    paired first, and the others in order."""
    left = [one for one in skipped if one.role in (Role.STEP, Role.EFFECT) and one.has_outcome]
    pairs = dict[Visit, Fact]()
    for by_arguments in True, False:
        for visit in added:
            fits = [one for one in left if not by_arguments or visit.has_arguments_of(one)]
            if fits and visit not in pairs:
                pairs[visit] = fits[0]
                left.remove(fits[0])
    reason = f"{added[0]} is new, and {skipped[0]} was skipped"
    return Change(reason, skipped[0], [(visit, pairs.get(visit)) for visit in added])


def unreached(
    visit: Visit | None,
    facts: Sequence[Fact],
    replaced: Fact | None = None,
    gone: Sequence[Fact] = (),
) -> Change:
    """Describe a new call, or the result, that comes while these records are unreached. The call
    probably stands for `replaced`, and the code no longer reaches those that are `gone`."""
    first = facts[0]
    if visit is None:
        replaced = next((one for one in facts if one.role is Role.DECISION), None)
    elif replaced is None:
        how = f"{gone[0]} was skipped" if gone else f"comes before {first}"
        reason = f"{visit} is new, and {how}. --keep lets the new call run"
        return Change(reason, first, [], visit, cause=ReturnCause.NEW_CALL)
    start = "the handler ends, but" if visit is None else f"{visit} is new, and"
    reason = f"{start} {replaced or first} was skipped"
    if visit is None and replaced is None:
        return Change(reason, first, [], None, facts)
    assert replaced is not None
    if visit is None or replaced.role is Role.DECISION:
        rejected = ", although it was not approved" if replaced.is_granted is False else ""
        return Change(
            f"{reason}{rejected}. {_NO_KEEP}", first, [], cause=ReturnCause.SKIPPED_DECISION
        )
    if not replaced.has_outcome:
        return Change(f"{reason}, {_UNKNOWN}", first, [])
    return Change(reason, first, [(visit, replaced)])


def ambiguous(visit: Visit, fact: Fact) -> Change:
    """Describe a new call that equals an earlier one, which has taken a record by its order."""
    reason = f"{visit} is new, but an equal call has taken {fact}, which may belong to either"
    return Change(f"{reason}. Guard the added call with ctx.patched, or roll back", fact, [])


def stale_round(visit: Visit, fact: Fact) -> Change:
    """Describe a call in a resumed loop that has taken the record of an earlier round."""
    remedy = "Give the call a key"
    if visit.function in _WITHOUT_KEYS:
        remedy = "Get the value in a step with a key"
    reason = (
        f"{visit} matches entry {fact.position}, which is from an earlier round of the loop that"
        f" resumed at its checkpoint. {remedy} that includes the round, or use ctx.restart instead"
        " of a checkpoint"
    )
    return Change(reason, fact, [], visit)


def note_of(change: Change, past: Past, run: Run, source: str) -> dict[str, Any]:
    """Return the content of the note."""
    pairs = [(visit, fact) for visit, fact in change.calls if fact is not None]
    paired = {fact for _, fact in pairs}
    first = change.first
    later = past.open_facts(first.marks.scope, past.horizon) if first else ()
    return {
        "reason": change.reason,
        "cause": str(change.cause),
        "differs_from": change.differs_from,
        "pairs": [{"call": str(visit), "recorded": fact.position} for visit, fact in pairs],
        "later": [fact.position for fact in later if fact not in paired],
        **(_rerun(first, past, run.history) if first else _NO_RERUN),
        # The rest is for the replay after --keep.
        "source": source,
        "code": past.code,
        "renamed": {visit.function or visit.slot.scope: fact.function for visit, fact in pairs},
        "allowed": [] if change.allows is None else [change.allows.place],
        "skips": [fact.position for fact in change.skips],
        "added": [visit.slot.scope for visit, fact in change.calls if fact is None],
    }


def _rerun(first: Fact, past: Past, history: History) -> dict[str, Any]:
    """Return what a rerun from a position discards, and the commitments that it passes."""
    taken = {slot.scope for slot in history.slots.values() if slot.taken and not slot.failure}
    taken.discard(first.slot.scope)
    if first.entry.signal.startswith(LOCK_SIGNAL):  # what was read under the lock is out of date
        taken.clear()
    about, start = past.calls, first.position
    repeated, passed = {call for call in past.pending if not _FOLLOW_UP.match(call)}, {}
    signals = {name for name, unread in history.signals.items() if unread}
    for entry, call, address, note in about:
        if note is Note.PENDING and call in repeated:
            signals.update(json.loads(entry.outcome))
        if entry.number < start or (entry.hint and address is None) or _FOLLOW_UP.match(call):
            continue
        if _is_decision(entry, address):
            repeated.add(call)
            signals.add(entry.signal)
        elif not note and is_commitment(entry, address, note):
            passed[call] = entry.number
        elif call.startswith(Kind.STEP) and call not in taken:
            repeated.add(call)
    for address in history.slots:
        if address.scope in past.pending and not address.named:
            signals.update(address.identity.split("|"))
    repeated -= passed.keys()
    return {
        "drop": [
            entry.number
            for entry, call, _, note in about
            if call in repeated or (note is Note.CANCELLED and entry.number >= start)
        ],
        "signals": sorted(name for name in signals if name and not name.startswith("$")),
        "passes": list(passed.values()),
        "passed": list(passed),
    }


def _is_decision(entry: JournalEntry, address: Address | None) -> bool:
    """Return whether an entry is part of an approval, a lock, or a wait for no message."""
    if entry.state in WAITS:
        return not entry.detail
    if address is None or entry.state is not JournalState.STEP:
        return False
    is_approval = not address.named and address.identity.startswith(APPROVAL)
    return is_approval or address.kind is Kind.WAIT or entry.signal.startswith(LOCK_SIGNAL)
