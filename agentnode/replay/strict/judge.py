"""The judge decides when each call of a strict replay may proceed.

It is pure: records and events go in, and verdicts come out. One judge covers the calls of the
handler itself, and each unfinished step that has made calls of its own gets another.

- A call with a recorded outcome proceeds when all earlier outcomes have been observed.
- Any other call, and the result, proceeds when no record is unreached.
- Only an operator's decision makes a record before the result optional.

One case needs another order. A failed call that a retry repeats may hold a permit which a later
record's branch needs. `defer` then lets the repeated call and its branch go first. The deferred
records must still be reached, and each takes a new position when it is observed. That is refused
if other code has acted since the failure, because it may have done so for that reason."""

from __future__ import annotations

from collections import defaultdict, deque
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from enum import Enum, auto
from typing import NamedTuple


class Standing(Enum):
    """What a replay owes to a record."""

    REQUIRED = auto()
    DEFERRED = auto()  # required, but repeated calls go first
    PASSED = auto()  # optional after a rerun; it takes a new position if it is reached
    FREE = auto()  # optional, and observed whenever it is reached


@dataclass(slots=True, eq=False, kw_only=True)
class Identity:
    """Equal `id`s mean the same call, whatever the other fields say."""

    id: str
    name: str  # with the kind of the call
    data: str = ""  # a digest, or "" if the call has no data
    branch: str = ""  # "" for the handler's own task or thread
    function: str = ""  # equal for the branches of one fan-out


@dataclass(slots=True, eq=False, kw_only=True)
class Record(Identity):
    """A call in the journal. One without an outcome may have acted, or is still waiting."""

    position: int
    has_outcome: bool = True
    is_cancellation: bool = False
    is_decision: bool = False  # it awaits a person or another task, so `--keep` cannot skip it
    is_action: bool = False  # an effect, a command such as a send, or a child
    is_follow_up: bool = False  # it only reads how a child has ended
    is_answer: bool = False  # the handler made it in response to a failure
    is_late: bool = False  # a branch made it after the result, which therefore cannot wait for it
    made_before: int = 0  # it had begun when the first outcome from this position on was observed
    standing: Standing = Standing.REQUIRED
    call: Call | None = None


@dataclass(slots=True, eq=False, kw_only=True)
class Call(Identity):
    """A call of the running handler."""

    repeats: int = 0  # the position of the failure that this call or its branch repeats
    record: Record | None = None

    @property
    def is_replayed(self) -> bool:
        return self.record is not None and self.record.has_outcome

    @property
    def must_move(self) -> bool:
        """True if its outcome is observed out of the recorded order, which must be recorded."""
        is_displaced = self.record and self.record.standing in (Standing.DEFERRED, Standing.PASSED)
        return bool(is_displaced) and self.is_replayed


@dataclass(slots=True)
class Notes:
    """What operators have decided, and what earlier replays have deferred."""

    reruns: list[range] = field(default_factory=list)  # the positions that each one covers
    kept: dict[str, str] = field(default_factory=dict)  # call to record; "" lets a new call run
    skipped: set[str] = field(default_factory=set)
    # By name, further calls to treat like a kept one: the records' name, and a position after them.
    kept_names: dict[str, tuple[str, int]] = field(default_factory=dict)
    deferred: dict[str, int] = field(default_factory=dict)  # with the position of the note
    unordered_until: int = 0  # outcomes before this position may be observed in any order


class Keep(Enum):
    """What `--keep` would do about a difference."""

    PAIR = auto()  # give the record to the call
    INSERT = auto()  # let the call run before the record
    SKIP = auto()  # continue without the record
    NOTHING = auto()


class Difference(NamedTuple):
    """The first unreached record, and the call that came in its place, if any."""

    record: Record
    call: Call | None
    keep: Keep


class Judge:
    """The state of one replay. With `is_binding` false, all records are optional, because a
    framework resumes at a checkpoint of its own."""

    def __init__(self, records: Iterable[Record], notes: Notes, *, is_binding: bool = True) -> None:
        self._notes = notes
        self._records = {one.id: one for one in records}
        for record in self._records.values():
            record.standing = self._standing_of(record) if is_binding else Standing.FREE
        self._queue: deque[Record] = deque()  # the outcomes that are still to be observed
        self._open: dict[Record, None] = {}  # the unreached records without an outcome
        self._waiting: dict[Call, None] = {}
        self._begun_by: dict[Record, list[Record]] = defaultdict(list)
        self._arrange(self._records.values())

    def _standing_of(self, record: Record) -> Standing:
        notes = self._notes
        if record.is_late or record.id in notes.skipped or notes.kept.get(record.id) == "":
            return Standing.FREE
        for rerun in notes.reruns:
            if record.position < rerun.stop and (
                record.position in rerun or not record.has_outcome
            ):
                return Standing.PASSED
        if notes.deferred.get(record.id, 0) > record.position:
            return _deferred(record)
        return Standing.REQUIRED

    def _arrange(self, records: Iterable[Record]) -> None:
        owed = [one for one in records if one.standing in (Standing.REQUIRED, Standing.DEFERRED)]
        owed.sort(key=lambda one: (one.standing is Standing.DEFERRED, one.position))
        self._queue = deque(one for one in owed if one.has_outcome)
        self._open = dict.fromkeys(one for one in owed if not one.has_outcome and not one.call)
        # A cancelled call must be made before the event that cancels it, or it never will be.
        early = deque(sorted((one for one in self._queue if one.made_before), key=_made_before))
        self._begun_by.clear()
        for record in self._queue:
            while early and early[0].made_before <= record.position:
                if (one := early.popleft()).standing is record.standing:
                    self._begun_by[record].append(one)

    # ---- events

    def make(self, call: Call, *other_ids: str) -> None:
        """Match a call that the handler makes with its record, if it has one."""
        for one in self._notes.kept.get(call.id, ""), call.id, *other_ids:
            if (record := self._records.get(one)) is not None and record.call is None:
                self._take(call, record)
                return

    def _take(self, call: Call, record: Record) -> None:
        call.record, record.call = record, call
        self._open.pop(record, None)

    def hold(self, call: Call) -> None:
        """Note that a call waits until `release` returns it."""
        self._waiting[call] = None

    def cancel(self, call: Call) -> None:
        """Note that the handler cancels a call. A cancellation without a record is a new event,
        and the handler never observes the outcome that it replaces."""
        if call.record is not None and not call.record.is_cancellation:
            self.end(call)
            call.record = None

    def end(self, call: Call) -> None:
        """Note that the handler has observed the end of a call."""
        self._waiting.pop(call, None)
        if self._queue and self._queue[0] is call.record:
            self._queue.popleft()
        elif call.record is not None and call.is_replayed and call.record in self._queue:
            self._queue.remove(call.record)
        if call.record is not None:  # the record outlives the call, and must not keep its arguments
            call.record.call = Call(id=call.id, name=call.name)

    # ---- verdicts

    def may_proceed(self, call: Call) -> bool:
        """Return whether a call may be replayed or run now."""
        record, queue = call.record, self._queue
        if record is not None and record.standing is Standing.FREE:
            return True
        if record is not None and record.has_outcome and record.standing is not Standing.PASSED:
            is_unordered = record.position < self._notes.unordered_until
            return is_unordered or (queue[0] is record and self._not_begun(record) is None)
        if record is None and self._notes.kept.get(call.id) == "":
            return True
        ahead = (one for one in (self.next, next(iter(self._open), None)) if one is not None)
        goes_first = call.repeats or (record is not None and record.is_follow_up)
        return all(goes_first and one.standing is Standing.DEFERRED for one in ahead)

    def holds(self, call: Call) -> bool:
        return call in self._waiting

    def release(self) -> list[Call]:
        """Return the waiting calls that may now proceed."""
        head = self.next
        if head is not None and head.standing is Standing.REQUIRED:
            candidates = [head.call] if head.call in self._waiting else []
        else:
            candidates = list(self._waiting)
        released = [one for one in candidates if one is not None and self.may_proceed(one)]
        for call in released:
            del self._waiting[call]
        return released

    def release_early(self, call: Call) -> bool:
        """Do the same for one call, to which `follow` has applied a decision."""
        if self.may_proceed(call):
            del self._waiting[call]
        return call not in self._waiting

    @property
    def next(self) -> Record | None:
        """The record whose outcome the handler must observe next."""
        return self._queue[0] if self._queue else None

    @property
    def is_behind(self) -> bool:
        """True while earlier executions of the handler have got further than this one."""
        return bool(self._queue or self._open)

    def unreached(self) -> Iterator[Record]:
        """Yield the records that prevent a result, because no call has taken them."""
        yield from (one for one in self._queue if one.call is None)
        yield from self._open

    def _not_begun(self, record: Record) -> Record | None:
        expected = self._begun_by.get(record)
        while expected and expected[-1].call is not None:
            expected.pop()
        return expected[-1] if expected else None

    def awaited(self) -> Record | None:
        """Return the record without which the replay cannot continue. If it has a call, the
        handler has yet to cancel that."""
        head = self.next
        if head is None or head.standing is Standing.DEFERRED:
            first = next(iter(self._open), None)
            if head is None or (first is not None and first.standing is Standing.REQUIRED):
                return first
        if head.call is None:
            return head
        return self._not_begun(head) or (head if head.is_cancellation else None)

    # ---- when no branch can continue

    def overtaken_by(self, record: Record) -> list[Call]:
        """Return the waiting calls that repeat a failure which came before a required record."""
        is_required = record.standing is Standing.REQUIRED
        return [one for one in self._waiting if is_required and 0 < one.repeats < record.position]

    def can_defer(self, record: Record) -> bool:
        """Return whether such calls may go first."""
        functions = {one.function for one in self.overtaken_by(record)}
        actions = (one for one in (*self._queue, *self._open) if one.is_action)
        return bool(functions) and functions.issuperset(one.function for one in actions)

    def defer(self, *, only_follow_ups: bool) -> list[Record]:
        """Let the repeated calls go before the remaining records, and return those records."""
        left = [*self._queue, *self._open]
        found = [one for one in left if one.is_follow_up or not only_follow_ups]
        for record in found:
            record.standing = _deferred(record)
        self._arrange(left)
        return found

    def difference(self, record: Record) -> Difference:
        """Return how the waiting calls differ from the record that is `awaited`."""
        if record.call is not None:
            return Difference(record, record.call, Keep.NOTHING)
        new = [one for one in self._waiting if one.record is None]
        rivals = [one for one in new if one.name == record.name] or [
            one
            for one in new
            if one.data and one.data == record.data and _kind(one) == _kind(record)
        ]
        if len(rivals) > 1:
            rivals = [one for one in rivals if one.branch == record.branch] or rivals
        is_approval = record.is_decision and not record.name.startswith("step child ")
        if rivals:
            can_pair = len(rivals) == 1 and (record.has_outcome or rivals[0].name == record.name)
            keep = Keep.PAIR if can_pair and not is_approval else Keep.NOTHING
            return Difference(record, rivals[0], keep)
        calls = [one for one in self._waiting if one.branch == record.branch] or [*self._waiting]
        call = next((one for one in calls if one.record is None), calls[0] if calls else None)
        if call is not None and call.record is None:
            # Nothing shows whether the handler would still reach a decision after the new call.
            ahead = [one.name for one in self.unreached() if one.is_decision]
            is_guarded = is_approval or any(one.startswith("step approve ") for one in ahead)
            keep = Keep.NOTHING if is_guarded or (ahead and _kind(call) != "step") else Keep.INSERT
            return Difference(record, call, keep)
        return Difference(record, call, Keep.NOTHING if record.is_decision else Keep.SKIP)

    def follow(self, difference: Difference) -> bool:
        """Resolve a difference as an operator has resolved an earlier one between calls of the same
        names. Return False if there is no such decision."""
        record, call, keep = difference
        if call is None or keep not in (Keep.PAIR, Keep.INSERT):
            return False
        name, until = self._notes.kept_names.get(call.name, ("", 0))
        if record.position >= until or name != (record.name if keep is Keep.PAIR else ""):
            return False
        self.keep(call, record if keep is Keep.PAIR else None)
        return True

    def exchange(self, call: Call, record: Record) -> None:
        """Give a waiting call the record of an equal call, and leave its own for a later one."""
        assert call.record is not None
        call.record.call = None
        if not call.record.has_outcome:
            self._open[call.record] = None
        self._take(call, record)

    def keep(self, call: Call, record: Record | None) -> None:
        """Give a call the record of another call, or let it run without one."""
        self._notes.kept[call.id] = "" if record is None else record.id
        if record is not None:
            self._take(call, record)


def _deferred(record: Record) -> Standing:
    """Reading a child's outcome has no effect, and the child itself is a record of its own."""
    return Standing.PASSED if record.is_follow_up else Standing.DEFERRED


def _made_before(record: Record) -> int:
    return record.made_before


def _kind(one: Identity) -> str:
    return one.name.partition(" ")[0]
