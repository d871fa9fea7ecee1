"""The claims that wait for tasks, first come first served, in the leader's memory.

A claim is let through to the log only when its queues have tasks that its worker could take now,
and more of them than the claims already let through can take. So a thousand idle workers cost
nothing, one new task wakes one of them instead of all, and a task that no waiting worker can take
wakes nobody. A caller that is done tells the queue, which then looks whether others can go: no
claim that could be served is left waiting.

Tasks are counted by kinds (`coord.node.runtime.task_supply`). A kind that none of the claims in a
line suits is *barren* for that line: it is not offered to them again until one of their workers
changes.

Where the queue chooses between workers, or a gang has to begin at several of them at once, claims
do not go to the log by themselves. They are proposed together, in a *match*, which answers them.
Until then nobody else is let through to that queue.

Tasks that are pinned to a worker are not in the survey of their queue. Only claims of that worker
are let through for them.
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Callable, Collection, Hashable, Iterable, Sequence, Set
from typing import Any, Final, Generic, Protocol

from coord.common.records import NamedTuple
from coord.core.base.limits import LIMITS
from coord.core.base.names import Name
from coord.core.tasks.commands.claim import Claimed
from coord.core.tasks.commands.match import Matched
from coord.node.runtime.scheduler import Outcome, OutcomeT, Scheduler, Timer
from coord.node.runtime.sliced_calls import SlicedCalls

Kind = Hashable
"""Tasks of a queue that the same workers can take."""


class Gang(NamedTuple):
    """Tasks that would begin at once if enough workers waited. `most`: so many of them fit into the
    answer to one claim."""

    kind: Kind
    size: int
    most: int


class Survey(NamedTuple):
    """The tasks of a queue that could be handed out now, by kinds, as far as that does not depend
    on the worker. `held_by`: limits that hold others back. `opens_in_s`: time until some of those
    may be let through; None if that does not depend on time. `chooses`: the queue chooses between
    workers. `gangs`: in order."""

    open: tuple[tuple[Kind, int], ...]
    held_by: tuple[Name, ...] = ()
    opens_in_s: float | None = None
    chooses: bool = False
    gangs: tuple[Gang, ...] = ()


class Supply(Protocol):
    """The ready tasks in the applied state."""

    withheld: int
    """Grows whenever an answer leaves out tasks because their capacity is reserved for others."""

    def survey(self, queue: Name) -> Survey:
        """Return what the queue has to hand out."""
        ...

    def suits(self, session_id: int, queue: Name, kind: Kind) -> bool:
        """Return whether the worker of a session can take a task of this kind now."""
        ...

    def could_take(self, session_id: int, kind: Kind) -> bool:
        """Return whether the worker of a session takes tasks of this kind, if there are any."""
        ...

    def room(self, session_id: int, queue: Name, kind: Kind) -> int:
        """Return how many tasks of a gang the worker has resources for now."""
        ...

    def holds(self, session_id: int, queue: Name) -> bool:
        """Return whether a gang of this queue has the worker wait for it. Then the worker takes
        nothing from queues that it prefers less."""
        ...

    def pinned(self, session_id: int, queue: Name) -> int:
        """Return how many tasks the worker could take now that no other one may have."""
        ...

    def owners(self, queue: Name) -> Set[int]:
        """Return the sessions of the workers that tasks of a queue are pinned to."""
        ...


class Claimant:
    """A claim as the queue knows it: the session that asks, its queues in order of preference, and
    how many tasks it has room for. `request`: for whoever proposes a match."""

    __slots__ = ("charged", "max_tasks", "queues", "request", "session_id")

    def __init__(
        self, session_id: int, queues: tuple[Name, ...], max_tasks: int, request: Any = None
    ) -> None:
        self.session_id = session_id
        self.queues = queues
        self.max_tasks = max_tasks
        self.request = request
        # What it may take, while it is let through: nobody else is let through for that.
        self.charged: list[tuple[Name, Kind, int]] = []


class Expected:
    """Tasks that a request is about to make ready, and that no claim was let through for yet."""

    __slots__ = ("kind", "left", "queue")

    def __init__(self, queue: Name, kind: Kind, left: int) -> None:
        self.queue = queue
        self.kind = kind
        self.left = left


class ParkedClaim(Generic[OutcomeT]):
    """One waiting claim. `turn`: True, it may be proposed; False, its time is over; its reply, if a
    match has answered it; or an error."""

    __slots__ = ("claimant", "ended", "is_matched", "timer", "turn")

    def __init__(self, claimant: Claimant, turn: OutcomeT) -> None:
        self.claimant = claimant
        self.turn = turn
        self.timer: Timer | None = None  # while it stands in line
        self.is_matched = False  # a match is under way that may answer it
        self.ended: _Ended | None = None  # meanwhile


_Ended = tuple[ParkedClaim[Any], Exception | None]
"""None: its time is over."""

Match = Callable[[Name, Sequence[Claimant]], Outcome[Any] | None]
"""A function that proposes a match of a queue with claims. The outcome is `Matched`. None if it
cannot be proposed now."""

_NOTHING: Final = Claimed(())
_MATCH_AGAIN_S: Final = 0.05  # after a match that gave nobody anything; twice that after the next
_MAX_DOUBLINGS: Final = 7
_RESERVED_AGAIN_S: Final = 0.5  # no event reports that a reserver has left, or lost its worker


class _Line(Generic[OutcomeT]):
    """The claims that wait for the tasks of one queue, in order of arrival."""

    __slots__ = ("alarm", "barren", "claims", "fruitless", "has_owners", "held_by", "holds")

    def __init__(self) -> None:
        self.claims: OrderedDict[ParkedClaim[OutcomeT], None] = OrderedDict()
        self.barren: set[Kind] = set()
        self.alarm: tuple[float, Timer] | None = None  # to look again, and when
        self.holds = False  # a gang has workers wait for it
        self.has_owners = False  # tasks are pinned to workers
        self.held_by: set[Name] = set()  # the limits that are to wake this line
        self.fruitless = 0  # matches in a row that gave nobody anything


class ClaimQueue(Generic[OutcomeT]):
    """See the module."""

    def __init__(
        self, supply: Supply, scheduler: Scheduler[OutcomeT], match: Match | None = None
    ) -> None:
        self._supply = supply
        self._propose_match = match
        self._matching: set[Name] = set()  # queues of which a match is under way
        self._scheduler = scheduler
        self._lines: dict[Name, _Line[OutcomeT]] = {}
        self._by_session: dict[int, dict[ParkedClaim[OutcomeT], None]] = {}
        self._let_through: dict[tuple[Name, Kind], int] = {}
        self._expected: dict[Name, dict[Expected, None]] = {}
        self._held_by: dict[Name, dict[Name, None]] = {}  # queues to look at, by limit
        self._ending: SlicedCalls[_Ended] = SlicedCalls(scheduler.call_soon, self._end)

    @property
    def parked(self) -> int:
        """Return how many places in lines are taken."""
        return sum(len(line.claims) for line in self._lines.values())

    def try_enter(self, claimant: Claimant) -> bool:
        """Return whether a claim may be proposed now. If so, `leave` must follow. Claims do not
        overtake those that wait for the same tasks."""
        for queue in claimant.queues:
            if self._pinned(claimant.session_id, queue) > 0:
                self.enter(claimant)
                return True
            line = self._lines.get(queue)
            for kind in self._open_kinds(queue, self._supply.survey(queue)):
                waited_for = line is not None and kind not in line.barren
                if not waited_for and self._supply.suits(claimant.session_id, queue, kind):
                    self.enter(claimant)
                    return True
            for expected in self._expected.get(queue, ()):
                if self._enter_expected(claimant, expected):
                    return True
            if self._supply.holds(claimant.session_id, queue):
                break
        return False

    def enter(self, claimant: Claimant) -> None:
        """Let a claim through, whatever there is (a repeated request). `leave` must follow."""
        left, session_id = claimant.max_tasks, claimant.session_id
        for queue in claimant.queues:
            if not left:
                break
            pinned = min(left, self._pinned(session_id, queue))
            if pinned > 0:
                claimant.charged.append((queue, session_id, pinned))
                left -= pinned
            for kind, count in self._open_kinds(queue, self._supply.survey(queue)).items():
                if left and self._supply.suits(session_id, queue, kind):
                    taken = min(left, count)
                    claimant.charged.append((queue, kind, taken))
                    left -= taken
            if self._supply.holds(session_id, queue):
                break
        if left and claimant.charged:  # it has room for tasks that come meanwhile
            queue, kind, taken = claimant.charged[0]
            claimant.charged[0] = (queue, kind, taken + left)
        for queue, kind, taken in claimant.charged:
            self._count((queue, kind), taken)

    def _count(self, at: tuple[Name, Kind], taken: int) -> None:
        self._let_through[at] = self._let_through.get(at, 0) + taken

    def leave(self, claimant: Claimant) -> None:
        """End the passage of a claim: it has its answer, or gave up."""
        for queue, kind, taken in claimant.charged:
            left = self._let_through[queue, kind] - taken
            if left:
                self._let_through[queue, kind] = left
            else:
                del self._let_through[queue, kind]
        claimant.charged.clear()
        self.look(claimant.queues)

    def park(
        self, claimant: Claimant, timeout_s: float, *, first: bool = False
    ) -> ParkedClaim[OutcomeT]:
        """Put a claim in line. Its `turn` ends with True when it is let through (`leave` must
        follow), with False when its time is over, or with the error given to `end_all`. A caller
        that gives it up before calls `give_up`.

        `first`: in front, for a claim that was let through and came back empty."""
        claim = ParkedClaim(claimant, self._scheduler.create_future())
        for queue in claimant.queues:
            line = self._lines.get(queue)
            if line is None:
                line = self._lines[queue] = _Line()
            line.claims[claim] = None
            if first:
                line.claims.move_to_end(claim, last=False)
            self._end_barrenness(line, queue, claimant)
        self._by_session.setdefault(claimant.session_id, {})[claim] = None
        due = self._scheduler.time() + timeout_s
        claim.timer = self._scheduler.call_at(due, lambda: self._ending.add((claim, None)))
        self.look(claimant.queues)
        return claim

    def give_up(self, claim: ParkedClaim[OutcomeT]) -> None:
        """Forget a parked claim whose caller has vanished. If it was let through in that very
        moment, its place goes to another."""
        self._step_out(claim)
        if _was_let_through(claim):
            self.leave(claim.claimant)

    # ---- when something has changed

    def look(self, queues: Iterable[Name]) -> None:
        """Let claims through that can be served: tasks of these queues may have become ready."""
        for queue in queues:
            line = self._lines.get(queue)
            if line is not None:
                self._look_at(queue, line)

    def expect(self, queue: Name, kind: Kind, count: int) -> Expected:
        """Let claims through for tasks that a request is about to make ready, just before that is
        proposed: so they are logged right behind it. What is left is for claims that come until
        `forget`, which must follow."""
        expected = Expected(queue, kind, count)
        line = self._lines.get(queue)
        if queue in self._matching or self._supply.survey(queue).chooses:
            return expected
        self._expected.setdefault(queue, {})[expected] = None
        for claim in tuple(line.claims) if line is not None and not line.holds else ():
            if expected.left <= 0:
                break
            is_free = not (claim.turn.done() or claim.is_matched)
            if is_free and self._enter_expected(claim.claimant, expected):
                self._step_out(claim)
                claim.turn.set_result(True)
        return expected

    def forget(self, expected: Expected) -> None:
        """The request has its reply: its tasks are in the applied state, or will not come."""
        known = self._expected.get(expected.queue, {})
        if known.pop(expected, self) is None and not known:
            del self._expected[expected.queue]

    def _enter_expected(self, claimant: Claimant, expected: Expected) -> bool:
        """Let a claim through for expected tasks if it could take them. Return whether it may."""
        queue, kind = expected.queue, expected.kind
        if expected.left <= 0 or not self._supply.could_take(claimant.session_id, kind):
            return False
        expected.left -= claimant.max_tasks
        claimant.charged.append((queue, kind, claimant.max_tasks))
        self._count((queue, kind), claimant.max_tasks)
        return True

    def look_everywhere(self) -> None:
        """The same after the whole state may have changed."""
        for line in self._lines.values():
            line.barren.clear()
        self.look(list(self._lines))

    def limit_freed(self, limit: Name) -> None:
        """Look at the queues that this limit has held back."""
        queues = self._held_by.pop(limit, ())
        for queue in queues:
            self._lines[queue].held_by.remove(limit)
        self.look(queues)

    def look_where_workers_matter(self) -> None:
        """Look at the queues in which a gang has workers wait, or tasks are pinned to workers:
        there may be too few for the gang now, and others for the tasks."""
        self.look([queue for queue, line in self._lines.items() if line.holds or line.has_owners])

    def worker_changed(self, session_id: int) -> None:
        """Look again for the claims of a worker that may be able to take other tasks now."""
        for claim in tuple(self._by_session.get(session_id, ())):
            for queue in claim.claimant.queues:
                line = self._lines.get(queue)
                if line is not None and claim in line.claims:
                    self._end_barrenness(line, queue, claim.claimant)
                    self._look_at(queue, line)

    def offer_again(self, queue: Name) -> None:
        """Look at a queue whose tasks may suit workers that they did not suit before."""
        line = self._lines.get(queue)
        if line is not None:
            line.barren.clear()
            self._look_at(queue, line)

    def end_all(self, error: Exception) -> None:
        """End every parked claim with `error`."""
        claims = dict.fromkeys(claim for line in self._lines.values() for claim in line.claims)
        for claim in claims:
            if not claim.is_matched:
                self._step_out(claim)
            self._ending.add((claim, error))

    def _look_at(self, queue: Name, line: _Line[OutcomeT]) -> None:
        if queue in self._matching:
            return
        withheld = self._supply.withheld
        survey = self._supply.survey(queue)
        if line.holds and not survey.gangs:
            self._end_hold(queue, line)
        line.holds = len(survey.gangs) > 0
        owners = self._supply.owners(queue)
        line.has_owners = len(owners) > 0
        if owners and not survey.chooses:
            self._let_owners_through(queue, owners)
        kinds = self._wanted_kinds(queue, survey, line)
        if self._match(queue, survey, line, kinds):
            return
        if kinds and not survey.chooses:
            self._let_some_through(queue, survey, line, kinds)
        if line.claims:
            if self._supply.withheld != withheld:
                line.barren.clear()
                self._look_later(queue, line, _RESERVED_AGAIN_S)
            for limit in survey.held_by:
                self._held_by.setdefault(limit, {})[queue] = None
                line.held_by.add(limit)
            if survey.opens_in_s is not None:
                self._look_later(queue, line, survey.opens_in_s)

    def _let_some_through(
        self, queue: Name, survey: Survey, line: _Line[OutcomeT], kinds: dict[Kind, int]
    ) -> None:
        going = []
        for claim in line.claims:
            if self._may_take(claim, queue, kinds):
                self.enter(claim.claimant)
                going.append(claim)
                kinds = self._wanted_kinds(queue, survey, line)
                if not kinds:
                    break
        else:
            if not survey.gangs:  # it holds workers back, who will be able to go on without it
                line.barren.update(kinds)
        for claim in going:
            self._step_out(claim)
            claim.turn.set_result(True)

    def _let_owners_through(self, queue: Name, owners: Set[int]) -> None:
        for session_id in sorted(owners & self._by_session.keys()):
            for claim in tuple(self._by_session[session_id]):
                if queue in claim.claimant.queues and self._may_take(claim, queue, ()):
                    self.enter(claim.claimant)
                    self._step_out(claim)
                    claim.turn.set_result(True)

    def _may_take(self, claim: ParkedClaim[OutcomeT], queue: Name, kinds: Collection[Kind]) -> bool:
        """Return whether a waiting claim can take a task of one of these kinds; without any, a task
        that is pinned to its worker."""
        if claim.turn.done() or claim.is_matched:  # also if its caller has vanished
            return False
        supply, session_id = self._supply, claim.claimant.session_id
        if not any(supply.suits(session_id, queue, kind) for kind in kinds) and (
            kinds or self._pinned(session_id, queue) <= 0
        ):
            return False
        preferred = claim.claimant.queues[: claim.claimant.queues.index(queue)]
        return not any(supply.holds(session_id, one) for one in preferred)

    # ---- matches

    def _match(
        self, queue: Name, survey: Survey, line: _Line[OutcomeT], kinds: Collection[Kind]
    ) -> bool:
        """Propose a match if there is something to choose or to begin at once. Return whether that
        is under way."""
        claims: list[ParkedClaim[OutcomeT]] = []
        for gang in survey.gangs:
            claims = claims or self._enough_for(queue, gang, line)
        if not claims and survey.chooses:
            for claim in line.claims:
                if self._may_take(claim, queue, kinds) or (
                    line.has_owners and self._may_take(claim, queue, ())
                ):
                    claims.append(claim)
                    if len(claims) == LIMITS.max_matched_claims:
                        break
        if not claims or self._propose_match is None:
            return False
        outcome = self._propose_match(queue, [claim.claimant for claim in claims])
        if outcome is None:
            self._look_later(queue, line, _MATCH_AGAIN_S)
            return True
        self._matching.add(queue)
        for claim in claims:
            claim.is_matched = True
        outcome.add_done_callback(lambda done: self._matched(queue, claims, done))
        return True

    def _end_hold(self, queue: Name, line: _Line[OutcomeT]) -> None:
        """Look at the queues from which a gang has kept workers."""
        line.holds = False
        others = dict.fromkeys(one for claim in line.claims for one in claim.claimant.queues)
        others.pop(queue, None)
        self.look(others)

    def _enough_for(
        self, queue: Name, gang: Gang, line: _Line[OutcomeT]
    ) -> list[ParkedClaim[OutcomeT]]:
        """The claims that have room for a gang together; empty if there are not enough."""
        found, missing = [], gang.size
        for claim in line.claims:
            if claim.turn.done() or claim.is_matched:
                continue
            claimant = claim.claimant
            room = self._supply.room(claimant.session_id, queue, gang.kind)
            room = min(room, claimant.max_tasks, gang.most)
            if room:
                found.append(claim)
                missing -= room
                if missing <= 0:
                    return found
                if len(found) == LIMITS.max_matched_claims:
                    break
        return []

    def _matched(
        self, queue: Name, claims: list[ParkedClaim[OutcomeT]], done: Outcome[Any]
    ) -> None:
        """Answer the claims of a match. Those that got nothing wait on."""
        self._matching.discard(queue)
        error = done.exception()
        reply_to_all = None if error is not None else done.result()
        replies: list[Any] = [None] * len(claims)
        if isinstance(reply_to_all, Matched):
            replies = [None if one == _NOTHING else one for one in reply_to_all.replies]
        for claim, reply in zip(claims, replies, strict=True):
            claim.is_matched = False
            if error is None and reply is None:
                if claim.ended is not None:
                    self._end(claim.ended)
                continue
            self._step_out(claim)
            if claim.turn.done():
                continue
            if error is not None:
                claim.turn.set_exception(error)
            else:
                claim.turn.set_result(reply)
        line = self._lines.get(queue)
        if line is None:
            return
        if error is not None or any(reply is not None for reply in replies):
            line.fruitless = 0
            self._look_at(queue, line)
        else:  # others were quicker
            self._look_later(queue, line, _MATCH_AGAIN_S * (1 << line.fruitless))
            line.fruitless = min(line.fruitless + 1, _MAX_DOUBLINGS)

    def _look_later(self, queue: Name, line: _Line[OutcomeT], delay_s: float) -> None:
        """Look again when a rate, a pause or the like lets something through."""
        due = self._scheduler.time() + delay_s
        if line.alarm is not None:
            if line.alarm[0] <= due:
                return
            line.alarm[1].cancel()

        def look() -> None:
            line.alarm = None
            if self._lines.get(queue) is line:
                self._look_at(queue, line)

        line.alarm = (due, self._scheduler.call_at(due, look))

    # ---- what there is

    def _pinned(self, session_id: int, queue: Name) -> int:
        """Return how many tasks are pinned to a worker, beyond those that its claims already let
        through can take."""
        if queue in self._matching:
            return 0
        let_through = self._let_through.get((queue, session_id), 0)
        return self._supply.pinned(session_id, queue) - let_through

    def _open_kinds(self, queue: Name, survey: Survey) -> dict[Kind, int]:
        """The kinds of which more is ready than the claims already let through can take."""
        let_through = self._let_through
        found: dict[Kind, int] = {}
        if queue in self._matching:
            return found
        for kind, count in survey.open:
            left = count - let_through.get((queue, kind), 0)
            if left > 0:
                found[kind] = left
        return found

    def _wanted_kinds(self, queue: Name, survey: Survey, line: _Line[OutcomeT]) -> dict[Kind, int]:
        kinds = self._open_kinds(queue, survey)
        if line.barren:
            line.barren.intersection_update([kind for kind, _ in survey.open])
            return {kind: count for kind, count in kinds.items() if kind not in line.barren}
        return kinds

    def _end_barrenness(self, line: _Line[OutcomeT], queue: Name, claimant: Claimant) -> None:
        """Offer the line again what this claim suits."""
        if line.barren:
            suits, session_id = self._supply.suits, claimant.session_id
            line.barren = {one for one in line.barren if not suits(session_id, queue, one)}

    # ---- how a claim ends

    def _step_out(self, claim: ParkedClaim[OutcomeT]) -> None:
        if claim.timer is not None:
            claim.timer.cancel()
            claim.timer = None
        for queue in claim.claimant.queues:
            line = self._lines.get(queue)
            if line is not None and line.claims.pop(claim, self) is None and not line.claims:
                del self._lines[queue]
                for limit in line.held_by:
                    del self._held_by[limit][queue]
                    if not self._held_by[limit]:
                        del self._held_by[limit]
                if line.alarm is not None:
                    line.alarm[1].cancel()
        of_session = self._by_session.get(claim.claimant.session_id)
        if of_session is not None:
            of_session.pop(claim, None)
            if not of_session:
                del self._by_session[claim.claimant.session_id]

    def _end(self, ended: _Ended) -> None:
        claim, error = ended
        if claim.is_matched:
            claim.ended = ended  # unless the match answers it
            return
        self._step_out(claim)
        if claim.turn.done():
            return
        if error is None:
            claim.turn.set_result(False)
        else:
            claim.turn.set_exception(error)


def _was_let_through(claim: ParkedClaim[Any]) -> bool:
    turn = claim.turn
    return (
        turn.done() and not turn.cancelled() and turn.exception() is None and turn.result() is True
    )
