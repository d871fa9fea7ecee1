"""The command that matches ready tasks with waiting claims.

A single claim takes whatever it can. When a queue has to choose between workers, or several workers
have to start at the same moment, the leader proposes the waiting claims together. Each claim is
answered as if it had come alone, under its own session and sequence, so a repeated claim gets the
same tasks."""

from __future__ import annotations

from typing import Final, cast

from coord.common.records import NamedTuple, dataclass
from coord.core.base.access import ANONYMOUS, Access, Need, Principal, Thing, Verb
from coord.core.base.bounds import too_large, validate_name
from coord.core.base.context import Context
from coord.core.base.digests import digest_of
from coord.core.base.levels import CALLER_FIRST_LEVEL
from coord.core.base.limits import LIMITS
from coord.core.base.names import Name
from coord.core.base.refusal import Rejected, denied, session_not_found, unauthenticated
from coord.core.base.request import RequestId
from coord.core.domain import CommandSpec
from coord.core.scheduling.admission import worker_room
from coord.core.scheduling.gangs import open_gangs
from coord.core.scheduling.lanes import Place, SchedulingClass
from coord.core.scheduling.limits.limits import Moment
from coord.core.scheduling.picking import Picker
from coord.core.scheduling.policies import Seat, Turns, choose, settle_turns, takes_turns, weight_of
from coord.core.sessions.dedupe import find_reply, keep_reply
from coord.core.sessions.holdings import TASK
from coord.core.sessions.liveness import touch
from coord.core.sessions.state import Session, held_by
from coord.core.state import State
from coord.core.tasks.attempts.suspension import halt_at_claim, is_halted
from coord.core.tasks.commands.claim import (
    CLAIM_US,
    CLASS_US,
    Claimed,
    ClaimTasks,
    HandedOut,
    claim_size,
    end_overdue,
    hand_out,
    validate_claim,
)
from coord.core.tasks.commands.shared import named_queue, queue_in
from coord.core.tasks.declared.early import awaits_options
from coord.core.tasks.legacy import claim_digest
from coord.core.tasks.pinning import follow_workflow, late_lineage
from coord.core.tasks.queues.records import Queue
from coord.core.tasks.queues.reserving import assigns_tasks, picker_for
from coord.core.tasks.records import serial_of_rank
from coord.core.tasks.tables import TaskTables
from coord.core.tasks.transitions import is_overdue
from coord.core.tasks.versioning import late_version, pin_late

_MAX_LOOKS: Final = 12_000  # at claims, in one match: about 10 ms
_REQUEST_US: Final = 6  # for each claim of a match
_LOOK_NS: Final = 700  # at one claim for one task


class WaitingClaim(NamedTuple):
    """A claim that waits at the leader, as its worker sent it."""

    request_id: RequestId
    command: ClaimTasks
    principal: Principal = ANONYMOUS


@dataclass(slots=True)
class MatchTasks:
    """Assign the ready tasks of one queue to waiting claims, oldest claim first. Only the leader
    proposes it."""

    queue: str
    claims: tuple[WaitingClaim, ...]


class Matched(NamedTuple):
    """One reply for each claim, as if it had been made alone: `Claimed` or `Rejected`."""

    replies: tuple[Claimed | Rejected, ...]


def _validate_match(command: MatchTasks, level: int) -> Rejected | None:
    refused = validate_name("queue", command.queue)
    if refused is None and len(command.claims) > LIMITS.max_matched_claims:
        return too_large("claims", len(command.claims), LIMITS.max_matched_claims, "items")
    for claim in command.claims:
        refused = refused or validate_claim(claim.command, level)
    return refused


def _match_cost(state: State, namespace: str, command: MatchTasks) -> int:
    queue = state.queues.get((namespace, command.queue))
    if queue is None:
        return 0
    count, wanted = len(command.claims), sum([one.command.max_tasks for one in command.claims])
    tasks = min(wanted, len(queue.ready))
    looks = min(count * tasks, _MAX_LOOKS) * _LOOK_NS // 1_000
    return count * (_REQUEST_US + len(queue.ready.special) * CLASS_US) + tasks * CLAIM_US + looks


def _match(ctx: Context, tables: TaskTables, command: MatchTasks) -> Matched:
    """Assign tasks to the claims. What does not fit into one entry is left for the next match."""
    name = ctx.name(command.queue)
    guests = _enter_all(ctx, tables, command.claims, name)
    queue = tables.queues.get(name)
    if queue is not None and assigns_tasks(ctx, tables, queue):
        distinct = list(dict.fromkeys(guests))
        _Match(ctx, tables, tables.queues.edit(name), distinct).run()
    return Matched(tuple([_answer(ctx, tables, guest) for guest in guests]))


class _Guest:
    """A claim in a match. Its `reply` is set from the start if it takes no part."""

    __slots__ = ("claim", "picker", "reply", "room", "taken", "worker")

    def __init__(self, claim: WaitingClaim, reply: Claimed | Rejected | None, worker: str) -> None:
        self.claim = claim
        self.reply = reply
        self.worker = worker
        self.picker: Picker | None = None
        self.taken: list[HandedOut] = []
        self.room = 0  # bytes that its answer may still take


def _enter_all(
    ctx: Context, tables: TaskTables, claims: tuple[WaitingClaim, ...], queue: Name
) -> list[_Guest]:
    """Return a guest for each claim. A claim may wait twice, because its worker has repeated it
    over another connection; then both are the same guest."""
    known: dict[tuple[int, int], _Guest] = {}
    guests = []
    for claim in claims:
        name = (claim.request_id.session_id, claim.request_id.sequence)
        session = tables.sessions.sessions.get(name[0])
        refused = _check_claim(ctx, session, claim, queue)
        if session is None or refused is not None:
            guests.append(_Guest(claim, refused, ""))
            continue
        guest = known.get(name) if name[1] else None
        if guest is None:
            guest = known[name] = _enter(ctx, tables, claim, session)
        guests.append(guest)
    return guests


def _check_claim(
    ctx: Context, session: Session | None, claim: WaitingClaim, queue: Name
) -> Rejected | None:
    """Return why a claim gets nothing: its caller is revoked, its session is gone, or its caller
    may not have tasks of the queue any more. The order is the same as for a single claim."""
    session_id, rules = claim.request_id.session_id, ctx.rules
    caller = None if rules is None else rules.caller_of(claim.principal)
    is_revoked = rules is not None and caller is None
    if is_revoked and ctx.level >= CALLER_FIRST_LEVEL:
        return unauthenticated()
    now_ms = ctx.session_ms
    if session is None or session.expires_at_ms <= now_ms or session.namespace != ctx.namespace:
        return session_not_found(session_id)
    if caller is None:
        return unauthenticated() if is_revoked else None
    if not session.belongs_to(caller):
        return session_not_found(session_id)
    if not caller.may(Verb.WORK, Thing.QUEUE, queue):
        return denied(caller.user, Verb.WORK, Thing.QUEUE, queue[0])
    return None


def _enter(ctx: Context, tables: TaskTables, claim: WaitingClaim, session: Session) -> _Guest:
    """Let a claim take part, unless it already has a reply."""
    request_id, sessions = claim.request_id, tables.sessions
    sessions.sessions.edit(session.session_id)
    touch(ctx, session)
    reply: Claimed | Rejected | None = None
    if request_id.sequence:
        kept = find_reply(ctx, sessions, session, request_id, claim.command, _digest_of)
        reply = cast("Claimed | Rejected | None", kept)
    guest = _Guest(claim, reply, tables.share(claim.command.worker))
    guest.room = ctx.limits.max_matched_bytes
    return guest


def _answer(ctx: Context, tables: TaskTables, guest: _Guest) -> Claimed | Rejected:
    if guest.reply is None:
        guest.reply = reply = Claimed(tuple(guest.taken))
        request_id, command = guest.claim.request_id, guest.claim.command
        if request_id.sequence:
            session = tables.sessions.sessions[request_id.session_id]
            sequence = request_id.sequence
            keep_reply(ctx, tables.sessions, session, sequence, reply, command, _digest_of)
    return guest.reply


def _digest_of(claim: ClaimTasks, legacy: bool) -> int:
    """Return what `Registry.digest_of` does. Neither rule covers a field of a claim."""
    return digest_of(claim, claim_digest if legacy else None)


class _Match:
    """The assignment of the ready tasks of one queue to several claims."""

    def __init__(
        self, ctx: Context, tables: TaskTables, queue: Queue, guests: list[_Guest]
    ) -> None:
        self._ctx = ctx
        self._tables = tables
        self._queue = queue
        self._guests = guests
        self._looks_left = _MAX_LOOKS
        self._turns: Turns | None = None
        if takes_turns(queue.placement):
            self._turns = _turns_of(tables, queue)
        self._seats = [
            self._seat(place, guest) for place, guest in enumerate(guests) if guest.reply is None
        ]

    def _seat(self, position: int, guest: _Guest) -> Seat:
        tables, session_id = self._tables, guest.claim.request_id.session_id
        session = tables.sessions.sessions[session_id]
        worker = tables.scheduling.workers.get(session_id)
        return Seat(
            position,
            session_id,
            free=guest.claim.command.max_tasks,
            busy=len(held_by(session, TASK)) - tables.live_waits.in_session(session_id),
            slots=session.slots,
            weight=weight_of(worker, session.labels),
        )

    def run(self) -> None:
        """Assign as many tasks as possible, in the order of the queue."""
        gangs = self._look()
        while self._seats and self._looks_left > 0:
            place, able = self._next()
            if gangs and (place is None or self._comes_before(gangs[0], place)):
                gangs = self._look() if self._begin(gangs[0]) else gangs[1:]
            elif place is None or not self._hand_out_one(place, able):
                break
        if self._turns is not None:
            settle_turns(self._turns, self._tables.sessions.sessions)

    def _comes_before(self, gang: SchedulingClass, place: Place) -> bool:
        gang_at = self._queue.ready.next_in(gang)
        return gang_at is not None and gang_at < place

    def _look(self) -> list[SchedulingClass]:
        """Examine the queue again, and return the gangs that may start."""
        ctx, tables, queue = self._ctx, self._tables.scheduling, self._queue
        for seat in self._seats:
            picker = picker_for(ctx, self._tables, queue.name, queue.ready, seat.session_id)
            self._guests[seat.position].picker = picker
        if not queue.ready.gangs or ctx.behind:  # members of a gang may still have to come
            return []
        at = Moment(ctx.now_ms, ctx.wall_ms)
        return open_gangs(tables, queue.name, queue.ready, at, ctx.level)

    def _next(self) -> tuple[Place | None, list[Seat]]:
        """The place of the task that is next for any of the workers, and those that can take it."""
        best: Place | None = None
        able: list[Seat] = []
        self._looks_left -= len(self._seats)
        for seat in self._seats:
            picker = self._guests[seat.position].picker
            place = None if picker is None else picker.next_place()
            if place is None:
                continue
            if best is None or place < best:
                best, able = place, [seat]
            elif place == best:
                able.append(seat)
        return best, able

    def _hand_out_one(self, place: Place, able: list[Seat]) -> bool:
        """Assign the task at a place, or time it out. Return False if this entry is full."""
        task = self._tables.tasks[serial_of_rank(place[2])]
        if is_overdue(self._ctx, task):
            return end_overdue(self._ctx, self._tables, task)
        if task.cache_key and self._tables.cache.awaits_offer(task):
            return False
        if awaits_options(self._tables, task):
            return False
        if is_halted(self._tables, task):
            return halt_at_claim(self._ctx, self._tables, task)
        if self._tables.scheduling.versions.exist and (version := late_version(self._tables, task)):
            return pin_late(self._ctx, self._tables, task, version)
        if lineage := late_lineage(self._tables, task):
            return follow_workflow(self._ctx, self._tables, task, lineage)
        size, guests = claim_size(self._ctx.level, self._tables, task), self._guests
        roomy = [one for one in able if guests[one.position].room >= size or not one.taken]
        if roomy:
            self._give(task.serial, size, roomy)
        else:
            for seat in able:
                self._seats.remove(seat)
        return True

    def _give(self, serial: int, size: int, able: list[Seat]) -> Seat:
        """Assign a task to one of the workers that can take it, and return that worker's seat."""
        seat = choose(self._queue.placement, self._turns, able, serial)
        guest, tables = self._guests[seat.position], self._tables
        task, command = tables.tasks[serial], guest.claim.command
        session_id, worker = seat.session_id, guest.worker
        guest.taken.append(
            hand_out(self._ctx, tables, self._queue, task, session_id, worker, command)
        )
        guest.room -= size
        seat.take()
        if not seat.free:
            self._seats.remove(seat)
        return seat

    def _begin(self, gang: SchedulingClass) -> bool:
        """Assign all tasks of a gang if there is a slot for each. Return whether the gang
        started."""
        ready = self._queue.ready
        ranks = ready.ranks_in(gang)
        tasks = [self._tables.tasks[serial_of_rank(rank)] for rank in ranks]
        if not tasks or any(is_overdue(self._ctx, task) for task in tasks):
            return False  # their timers end them
        if any(awaits_options(self._tables, task) for task in tasks):
            return False
        largest = largest_of(self._ctx.level, self._tables, ranks)
        rooms = {seat.position: self._room(seat, gang, largest) for seat in self._seats}
        if sum(rooms.values()) < len(tasks):
            return False
        for task in tasks:
            able = [seat for seat in self._seats if rooms[seat.position]]
            self._looks_left -= len(able)
            seat = self._give(task.serial, claim_size(self._ctx.level, self._tables, task), able)
            rooms[seat.position] -= 1
        return True

    def _room(self, seat: Seat, gang: SchedulingClass, largest: int) -> int:
        """Return how many tasks of a gang a worker can take. `largest`: the bytes of one."""
        room = worker_room(self._tables.scheduling, seat.session_id, gang)
        fitting = self._guests[seat.position].room // largest
        return min(seat.free, room, fitting if seat.taken else max(1, fitting))


def largest_of(level: int, tables: TaskTables, ranks: list[int]) -> int:
    """Return the bytes that the largest of these ready tasks takes in a reply; at least 1."""
    tasks = [tables.tasks[serial_of_rank(rank)] for rank in ranks]
    return max([1, *[claim_size(level, tables, task) for task in tasks]])


def _turns_of(tables: TaskTables, queue: Queue) -> Turns:
    """Return the accounts of a queue's workers, for editing."""
    turns = tables.scheduling.turns
    if queue.name not in turns:
        turns.insert(queue.name, Turns(queue.name))
    return turns.edit(queue.name)


MATCH: Final = CommandSpec(
    MatchTasks,
    _match,
    access=Access("match", (Need(Verb.WORK, Thing.QUEUE, named_queue),), queue_in),
    validate=_validate_match,
    cost=_match_cost,
    legacy_digest=claim_digest,
)

COMMANDS: Final[tuple[CommandSpec, ...]] = (MATCH,)
