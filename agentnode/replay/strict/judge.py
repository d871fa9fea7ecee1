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
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from enum import Enum, auto
from typing import Final, NamedTuple

# A digest ends with a few bits for each of the call's first values: see `strict.data`.
_PART_BITS: Final = 24
_NAMED_PARTS: Final = 12
_DIGITS: Final = "0123456789abcdef"
_SURE_BITS: Final = 12  # with fewer, different values look equal too often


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
    began_at: int = 0  # how many calls had ended when its branch began
    is_late: bool = False  # a branch made it after the result, which therefore cannot wait for it
    made_before: int = 0  # it had begun when the first outcome from this position on was observed
    standing: Standing = Standing.REQUIRED
    call: Call | None = None


@dataclass(slots=True, eq=False, kw_only=True)
class Call(Identity):
    """A call of the running handler."""

    repeats: int = 0  # the position of the failure that this call or its branch repeats
    record: Record | None = None
    values: Sequence[bytes] = ()  # an encoding of each value in its data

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
    # Those names whose decision was recorded as one to pair concurrent calls by their branches.
    kept_in_order: set[str] = field(default_factory=set)
    deferred: dict[str, int] = field(default_factory=dict)  # with the position of the note
    unordered_until: int = 0  # outcomes before this position may be observed in any order


class Keep(Enum):
    """What `--keep` would do about a difference."""

    PAIR = auto()  # give the record to the call
    INSERT = auto()  # let the call run before the record
    SKIP = auto()  # continue without the record
    NOTHING = auto()
    AMBIGUOUS = auto()  # nothing either, because the record may belong to another call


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
        rivals = [one for one in new if one.name == record.name]
        rivals = rivals or [one for one in new if _fits(record, one)]
        is_approval = record.is_decision and not record.name.startswith("step child ")
        if rivals:
            return self._paired(record, rivals, is_approval=is_approval)
        # A call that may be waiting for a record of its own branch is not inserted before this one.
        heads = {(one.name, one.function) for one in self._next_of_branches()}
        others = [
            one for one in self._waiting if one.record or (one.name, one.function) not in heads
        ]
        if self._waiting and not others:
            keep = Keep.NOTHING if record.is_decision else Keep.SKIP
            return Difference(record, next(iter(self._waiting)), keep)
        calls = [one for one in others if one.branch == record.branch] or others
        call = next((one for one in calls if one.record is None), calls[0] if calls else None)
        if call is not None and call.record is None:
            # Nothing shows whether the handler would still reach a decision after the new call.
            ahead = [one.name for one in self.unreached() if one.is_decision]
            is_guarded = is_approval or any(one.startswith("step approve ") for one in ahead)
            keep = Keep.NOTHING if is_guarded or (ahead and _kind(call) != "step") else Keep.INSERT
            return Difference(record, call, keep)
        return Difference(record, call, Keep.NOTHING if record.is_decision else Keep.SKIP)

    def _paired(self, record: Record, calls: list[Call], *, is_approval: bool) -> Difference:
        """Return the difference between a record and the new calls that have its name or data."""
        kinds = {one.name: one for one in calls}.values()  # renamed calls all have the same data
        heads = self._next_of_branches()
        peers = [one for one in heads if any(_fits(one, call) for call in kinds)]
        own = [one for one in calls if one.function == record.function]
        if own and {one.function for one in peers}.issuperset(one.function for one in calls):
            calls, peers = own, [one for one in peers if one.function == record.function]
        if all(one.branch for one in calls):  # the handler's own record is none of theirs
            peers = [one for one in peers if one.branch]
        peers = [one for one in peers if one is not record and one.began_at <= record.began_at]
        if len(calls) == 1 and not peers:
            later = (one for one in self.unreached() if one.name == calls[0].name)
            found = None if _fits_better(calls[0], record, later) else calls[0]
        else:
            trusts_order = calls[0].name in self._notes.kept_in_order
            found = _partner(record, peers, calls, trusts_order=trusts_order)
        call = found or max(calls, key=lambda one: len(_unchanged(one, record)))
        if is_approval or not (record.has_outcome or call.name == record.name):
            return Difference(record, call, Keep.NOTHING)
        return Difference(record, call, Keep.PAIR if found else Keep.AMBIGUOUS)

    def _next_of_branches(self) -> list[Record]:
        """Return the unreached records that come next in their branches. Threads have no numbers,
        so any of their records may."""
        first: dict[object, Record] = {}
        for one in (*self._queue, *self._open):
            first.setdefault(one.branch if _number_of(one) is not None else one, one)
        return [one for one in first.values() if one.call is None]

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


def _partner(
    record: Record, peers: list[Record], calls: list[Call], *, trusts_order: bool
) -> Call | None:
    """Return the call that a record of a fan-out belongs to, or None if that would be a guess.
    `peers` are the records of the other branches that the calls may belong to instead.

    The unchanged values decide. The order of the branches only confirms them where a digest has too
    few bits, because a deploy may change that order."""
    in_order = _in_order(record, peers, calls)
    scores = {one: len(_unchanged(one, record)) for one in calls}
    best = max(scores.values())
    fitting = [one for one in calls if scores[one] == best]
    call = in_order if in_order is not None and in_order in fitting else fitting[0]
    rivals = [one for one in fitting if _what(one) != _what(call)]
    others = [one for one in peers if _what(one) != _what(record)]
    if not others and all(_what(one) == _what(call) for one in calls):
        return call  # equal calls are interchangeable
    if _fits_better(call, record, others):
        return None
    if trusts_order and (call is in_order or len(calls) == 1):
        return call
    unchanged = _unchanged(call, record)
    if not unchanged or call.name != record.name:
        return None
    tied = [one for one in others if len(_unchanged(call, one)) >= best]
    if call is not in_order:
        is_sure = _bits_of(call) >= _SURE_BITS and best < len(call.values)
        return call if is_sure and not (rivals or tied) else None
    # In a large fan-out, some bits are equal by chance. The values of calls show whether they are.
    if any(_values_at(one, unchanged) == _values_at(call, unchanged) for one in rivals):
        return None
    has_all_calls = len({*map(_what, calls)}) > len({*map(_what, others)})
    return call if has_all_calls or len(tied) < len(others) else None


def _in_order(record: Record, peers: list[Record], calls: list[Call]) -> Call | None:
    """Return the call whose branch has the same rank among the calls as the record's among its
    peers. The numbers themselves shift with every task that starts earlier."""
    if any(_number_of(one) is None for one in (record, *peers, *calls)):
        return None
    rank = sum(int(one.branch or 0) < int(record.branch or 0) for one in peers)
    return sorted(calls, key=lambda one: int(one.branch or 0))[rank] if rank < len(calls) else None


def _fits_better(call: Call, record: Record, others: Iterable[Record]) -> bool:
    """Return whether a call shares more values with another record than with this one. A record
    that seems to share all does so by chance, since it is not the call's own."""
    if call.data == record.data:
        return False
    own = len(_unchanged(call, record))
    return any(own < len(_unchanged(call, one)) < len(call.values) for one in others)


def _unchanged(call: Call, record: Record) -> list[int]:
    """Return the indexes of the values of a call that have the same bits in a record's digest."""
    if not (call.values and call.data and record.data) or (call.data + record.data).strip(_DIGITS):
        return []
    changed, bits = int(call.data, 16) ^ int(record.data, 16), _bits_of(call)
    indexes = range(min(len(call.values), _NAMED_PARTS))
    return [at for at in indexes if not changed >> at * bits & (1 << bits) - 1]


def _bits_of(call: Call) -> int:
    return _PART_BITS // min(len(call.values), _NAMED_PARTS)


def _values_at(call: Call, indexes: list[int]) -> list[bytes]:
    return [value for at, value in enumerate(call.values) if at in indexes]


def _fits(record: Record, call: Call) -> bool:
    has_data = bool(call.data) and call.data == record.data and _kind(call) == _kind(record)
    return has_data or call.name == record.name


def _what(one: Identity) -> tuple[str, str]:
    return one.name, one.data


def _number_of(one: Identity) -> int | None:
    """Return the number of a branch, which is 0 for the handler's own and None for a thread."""
    return int(one.branch or 0) if one.branch.isdigit() or not one.branch else None


def _deferred(record: Record) -> Standing:
    """Reading a child's outcome has no effect, and the child itself is a record of its own."""
    return Standing.PASSED if record.is_follow_up else Standing.DEFERRED


def _made_before(record: Record) -> int:
    return record.made_before


def _kind(one: Identity) -> str:
    return one.name.partition(" ")[0]
