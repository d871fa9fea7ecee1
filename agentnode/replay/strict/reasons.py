"""Why a strict run parks, and the note that tells an operator what each decision would do.

`coord task resolve` shows the note, and `records.Past` reads it together with the decision."""

from __future__ import annotations

from typing import Any, Final, NamedTuple

from agentnode.replay.execution.run import Run
from agentnode.replay.journal.call import APPROVAL, CHILD, Kind
from agentnode.replay.strict.changes import described
from agentnode.replay.strict.data import ATTRIBUTE, Data
from agentnode.replay.strict.differing import differing_content, differing_part, fresh_time
from agentnode.replay.strict.gate import Visit
from agentnode.replay.strict.judge import Difference, Identity, Keep
from agentnode.replay.strict.records import Past, Stored, is_follow_up
from coord.client.tasks.recovery.rewinding import note_from
from coord.common.causes import ReturnCause
from coord.common.released_messages import REPEATABLE, ROLL_BACK, SKIPPED_DECISION

_IF_UNCHANGED: Final = (
    "If nothing has changed, the handler reads something outside a step that varies, such as the"
    " time, a random number, a field's default_factory or the order of a set, or it passes data"
    " that another branch changes"
)
_IF_RETRY: Final = (
    "This attempt repeats a call that had failed. If another branch has used that failure, or data"
    " that depends on it, retry the step with ctx.retrying instead"
)
_IF_CLIENT: Final = (
    "If that attribute does not belong to the run, make it a SecretStr, or mark the object's class"
    " with @agentnode.service"
)
_IF_PINNED: Final = (
    "The run is pinned to its release, so a deploy does not change its code. If it is parked,"
    " restore any library or setting that has changed, or give it other code with"
    " `coord task retry ID --latest`"
)
_IF_CLOCK: Final = "A rollback helps only if a deploy has changed that argument"
_AMBIGUOUS: Final = (
    "--keep does not guess which call gets which outcome, and no unchanged argument shows that"
)
_NO_RERUN: Final[dict[str, Any]] = {"drop": [], "signals": [], "passes": []}


class Change(NamedTuple):
    """`first` is the record from which a rerun starts. Without a `difference`, `--keep` accepts
    the reason as it is."""

    reason: str
    first: Stored | None = None
    difference: Difference | None = None
    is_about_order: bool = False
    cause: ReturnCause = ReturnCause.CHANGED_CODE
    differs_from: int = 0  # see `RunChange`
    edits: tuple[str, ...] = ()  # of the source, which a decision accepts: see `strict.edits`


def change_of(run: Run, difference: Difference, *, is_retry: bool) -> Change:
    """Describe a replay that cannot continue."""
    record, visit, keep = difference
    assert isinstance(record, Stored)
    differs_from, is_clock = 0, False
    if not isinstance(visit, Visit):
        what = f"the handler ends, but {record} was skipped"
    elif visit.record is record:
        what = f"the handler cancelled {record}, but now waits for it"
    elif visit.call.named and is_follow_up(visit.call.identity):
        what = f"the handler continues with its other children, but {record} was skipped"
    elif visit.record is not None or keep is Keep.SKIP:
        other = " with other data" if visit.name == record.name else ""
        what = f"{visit}{other} comes next, but {record} was skipped"
    elif visit.name == record.name:
        differs_from = record.number
        what, is_clock = _what_differs(run, visit, record)
    else:
        what = f"{visit} is new, and comes in place of {record}"
    site = (
        visit.origin.site
        if isinstance(visit, Visit) and not is_follow_up(visit.call.identity)
        else ""
    )
    cause, about_keep = _about_keep(difference)
    sentences = [
        what,
        site and f"The call is at {site}",
        about_keep,
        _IF_CLIENT if differs_from and _is_of_attribute(visit, record) else "",
    ]
    if cause is not ReturnCause.REPEATABLE_EFFECT:  # a rollback would restore what has failed
        sentences.append(_IF_PINNED if run.is_pinned else _IF_CLOCK if is_clock else ROLL_BACK)
        sentences.append("" if is_clock else _IF_RETRY if is_retry else _IF_UNCHANGED)
    reason = ". ".join(filter(None, sentences))
    return Change(reason, record, difference, cause=cause, differs_from=differs_from)


def _what_differs(run: Run, visit: Visit, record: Stored) -> tuple[str, bool]:
    """Say how a call differs from the record of its name, and whether it has read the clock."""
    call, part = visit.call, ""
    if _is_approval(visit):
        other = differing_content(run, call, record.number)
    else:
        other, part = _other_data(visit, record), differing_part(run, call, record.number)
    clock = fresh_time(run, call, record.data)
    said = f"{visit} has {other} than in {_entry(record)}", part, clock
    return ". ".join(filter(None, said)), bool(clock)


def _is_approval(one: Identity) -> bool:
    return one.name.partition(" ")[2].startswith(APPROVAL)


def _about_keep(difference: Difference) -> tuple[ReturnCause, str]:
    record, visit, keep = difference
    is_repeatable = isinstance(visit, Visit) and visit.call.repeatable
    if keep is Keep.PAIR and is_repeatable and not record.has_outcome:
        return ReturnCause.REPEATABLE_EFFECT, REPEATABLE
    if keep is Keep.INSERT:
        return ReturnCause.NEW_CALL, "--keep lets the new call run"
    if keep is Keep.AMBIGUOUS:
        return ReturnCause.UNMATCHED_RECORD, _AMBIGUOUS
    if keep is not Keep.NOTHING:
        return ReturnCause.CHANGED_CODE, "--keep continues without it" if keep is Keep.SKIP else ""
    if record.is_decision:
        said = f"{SKIPPED_DECISION}, and --rerun would discard it, even a rejection"
        if visit is not None and visit.record is None and visit.name == record.name:
            said += ", and ask again" * _is_approval(record)
        return ReturnCause.SKIPPED_DECISION, said
    said = "--keep does not help"
    if not record.has_outcome:
        said = f"Its outcome is unknown: check whether it has happened. {said}"
    elif visit is not None and visit.record is None:
        said = "--keep does not let a new call pass a decision"
    return ReturnCause.UNMATCHED_RECORD, said


def _is_of_attribute(visit: object, record: Stored) -> bool:
    """Return whether a call differs from its record only in an attribute of its object."""
    data = visit.call.data if isinstance(visit, Visit) and record.data else None
    names = data.changed_since(record.data) if isinstance(data, Data) else []
    return len(names) == 1 and names[0].startswith(ATTRIBUTE)


def _entry(record: Stored) -> str:
    return f"entry {record.number}" if record.number else str(record)


def _other_data(visit: Visit, record: Stored) -> str:
    data, name = visit.call.data, visit.name.partition(" ")[2]
    if visit.data == record.data:
        return "another count of equal calls"
    is_own = visit.call.internal or bool(visit.call.target) or name.startswith("board.")
    if not isinstance(data, Data) or not record.data or (is_own and not name.startswith(CHILD)):
        return "other data"
    names = data.changed_since(record.data)
    if len(names) != 1:
        return "other data (a value was added or removed, or several differ)"
    if visit.call.kind is Kind.WAIT:
        return "another duration" if names == ["duration_ms"] else "other signals"
    return f"another value for {described(visit.call, names[0])}"


def note_of(change: Change, past: Past, run: Run) -> dict[str, Any]:
    """Return the content of the note."""
    note: dict[str, Any] = {"reason": change.reason, "pairs": [], "later": [], "source": run.source}
    note |= {"cause": str(change.cause), "differs_from": change.differs_from}
    if change.edits:
        note["edits"] = [*change.edits]
    if (first := change.first) is None:
        return note | _NO_RERUN
    start = first.number or first.position
    rerun = note_from(start, past.entries)
    note |= {name: rerun[name] for name in _NO_RERUN} | {"from": [start]}
    if change.difference is None:
        return note | {"unordered": change.is_about_order}
    _, visit, keep = change.difference
    if keep is Keep.SKIP:
        note["skipped"] = [first.id]
    elif keep is Keep.INSERT and visit is not None:
        note |= {"kept": {visit.id: ""}, "names": {visit.name: ""}}
    elif keep is Keep.PAIR and visit is not None:
        records = (one for scope in past.records.values() for one in scope)
        later = [one for one in records if one.name == first.name and one.position > first.position]
        note |= {"kept": {visit.id: first.id}, "names": {visit.name: first.name}, "by_values": True}
        note["pairs"] = [{"call": str(visit), "recorded": first.number}] if first.number else []
        note["later"] = sorted(one.number for one in later if one.number)
    return note
