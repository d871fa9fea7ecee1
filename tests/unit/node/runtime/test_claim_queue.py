"""Claims of workers that can take different tasks, in one line."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from random import Random
from typing import Any

import pytest

from coord.core.base.names import Name, in_default
from coord.core.tasks.commands.claim import Claimed
from coord.core.tasks.commands.match import Matched
from coord.node.runtime.claim_queue import Claimant, ClaimQueue, Gang, Kind, ParkedClaim, Survey
from tests.support.waiting import eventually

Q = in_default("q")
LIMIT = in_default("openai")
Parked = ParkedClaim[asyncio.Future[Any]]


class Store:
    """Ready tasks by kind, and the kinds that the worker of each session can take."""

    def __init__(self) -> None:
        self.ready: dict[Kind, int] = {}
        self.suited: dict[int, set[Kind]] = {}
        self.held_by: tuple[Name, ...] = ()
        self.opens_in_s: float | None = None
        self.surveys = 0
        self.withheld = 0
        self.chooses = False
        self.gangs: tuple[Gang, ...] = ()
        self.holding: set[Name] = set()
        self.pins: dict[int, int] = {}  # tasks that only one worker may have, by session
        self.matches: list[tuple[Sequence[Claimant], asyncio.Future[Any]]] = []
        loop = asyncio.get_running_loop()
        self.claims = ClaimQueue[asyncio.Future[Any]](self, loop, self.match)

    def survey(self, queue: Name) -> Survey:
        self.surveys += 1
        ready = tuple((kind, count) for kind, count in self.ready.items() if count)
        return Survey(ready, self.held_by, self.opens_in_s, self.chooses, self.gangs)

    def match(self, queue: Name, claims: Sequence[Claimant]) -> asyncio.Future[Any]:
        outcome = asyncio.get_running_loop().create_future()
        self.matches.append((claims, outcome))
        return outcome

    def suits(self, session_id: int, queue: Name, kind: Kind) -> bool:
        return kind in self.suited[session_id]

    def could_take(self, session_id: int, kind: Kind) -> bool:
        return kind in self.suited[session_id]

    def room(self, session_id: int, queue: Name, kind: Kind) -> int:
        return 9 if kind in self.suited[session_id] else 0

    def holds(self, session_id: int, queue: Name) -> bool:
        return queue in self.holding

    def pinned(self, session_id: int, queue: Name) -> int:
        return self.pins.get(session_id, 0)

    def owners(self, queue: Name) -> set[int]:
        return set(self.pins)

    def park(self, session_id: int, *kinds: Kind, max_tasks: int = 1) -> Parked:
        self.suited[session_id] = set(kinds)
        return self.claims.park(Claimant(session_id, (Q,), max_tasks), 60)

    def answer(self, claim: Parked, kind: Kind | None = None) -> None:
        """The claim is answered, with a task of this kind if any."""
        if kind is not None:
            self.ready[kind] -= 1
        self.claims.leave(claim.claimant)


async def test_a_task_that_no_waiting_worker_can_take_wakes_nobody() -> None:
    store = Store()
    waiting = [store.park(number, "a") for number in range(100)]
    store.ready["b"] = 1
    for _ in range(1_000):
        store.claims.look((Q,))
    assert not any(claim.turn.done() for claim in waiting)
    assert store.surveys <= 1_200


async def test_a_worker_goes_past_those_who_cannot_take_the_task() -> None:
    store = Store()
    first, second, third = store.park(1, "a"), store.park(2, "a", "b"), store.park(3, "b")
    store.ready["b"] = 1
    store.claims.look((Q,))
    assert [claim.turn.done() for claim in (first, second, third)] == [False, True, False]
    store.answer(second, "b")
    assert not third.turn.done()
    store.ready["b"] = 1
    store.claims.look((Q,))
    assert third.turn.done()


async def test_claims_go_ahead_for_tasks_that_are_expected() -> None:
    """They are let through before the tasks are there, and others are not let through again."""
    store = Store()
    unable, first, second = store.park(1, "a"), store.park(2, "b"), store.park(3, "b")
    expected = store.claims.expect(Q, "b", 1)
    assert [claim.turn.done() for claim in (unable, first, second)] == [False, True, False]
    store.ready["b"] = 1
    store.claims.forget(expected)
    store.claims.look((Q,))
    assert not second.turn.done()
    store.answer(first, "b")
    assert not second.turn.done()


async def test_a_newcomer_takes_what_is_expected_until_that_has_come() -> None:
    store = Store()
    store.suited[1] = {"b"}
    expected = store.claims.expect(Q, "b", 2)
    assert store.claims.try_enter(Claimant(1, (Q,), 1))
    assert store.claims.try_enter(Claimant(1, (Q,), 1))
    assert not store.claims.try_enter(Claimant(1, (Q,), 1))
    store.claims.forget(expected)
    later = store.claims.expect(Q, "b", 1)
    store.claims.forget(later)
    assert not store.claims.try_enter(Claimant(1, (Q,), 1))


async def test_nobody_goes_ahead_where_the_queue_chooses() -> None:
    store = Store()
    store.chooses = True
    waiting = store.park(1, "a")
    store.claims.forget(store.claims.expect(Q, "a", 1))
    assert not waiting.turn.done()


async def test_a_newcomer_takes_what_nobody_nobody_in_the_line_can() -> None:
    store = Store()
    waiting = store.park(1, "a")
    store.ready["b"] = 1
    store.claims.look((Q,))
    store.suited[2] = {"b"}
    assert store.claims.try_enter(Claimant(2, (Q,), 1))
    assert not store.claims.try_enter(Claimant(2, (Q,), 1)), "there was one"
    assert not waiting.turn.done()


async def test_a_changed_worker_is_offered_what_it_could_not_take() -> None:
    store = Store()
    waiting = store.park(1, "a")
    store.ready["b"] = 1
    store.claims.look((Q,))
    store.suited[1].add("b")
    store.claims.look((Q,))
    assert not waiting.turn.done(), "nobody has said that it changed"
    store.claims.worker_changed(1)
    assert waiting.turn.done()


async def test_a_freed_limit_lets_the_queues_go_on_that_it_held() -> None:
    store = Store()
    store.held_by = (LIMIT,)
    waiting = store.park(1, "a")
    store.ready["a"] = 1
    store.claims.limit_freed(in_default("another"))
    assert not waiting.turn.done()
    store.claims.limit_freed(LIMIT)
    assert waiting.turn.done()


async def test_what_opens_with_time_is_looked_at_then() -> None:
    store = Store()
    store.opens_in_s = 0.02
    waiting = store.park(1, "a")
    store.opens_in_s, store.ready["a"] = None, 1
    assert await asyncio.wait_for(waiting.turn, 10)


async def test_a_claim_with_more_room_keeps_others_from_what_comes_meanwhile() -> None:
    store = Store()
    large, small = store.park(1, "a", max_tasks=5), store.park(2, "a")
    store.ready["a"] = 1
    store.claims.look((Q,))
    store.ready["a"] = 4
    store.claims.look((Q,))
    assert (large.turn.done(), small.turn.done()) == (True, False)
    store.answer(large)
    assert small.turn.done()


async def test_no_claim_that_could_be_served_is_left_waiting() -> None:
    """Random workers, tasks and answers. After each step, whatever is left is wanted by nobody."""
    for seed in range(40):
        random, store = Random(seed), Store()
        parked: list[Parked] = []
        for number in range(150):
            act = random.random()
            if act < 0.4:
                kinds = random.sample("abcd", random.randint(0, 3))
                parked.append(store.park(number, *kinds, max_tasks=random.randint(1, 3)))
            elif act < 0.7:
                kind = random.choice("abcd")
                store.ready[kind] = store.ready.get(kind, 0) + random.randint(1, 3)
                store.claims.look((Q,))
            elif act < 0.8 and parked:
                changed = random.choice(parked).claimant.session_id
                store.suited[changed] = set(random.sample("abcd", 2))
                store.claims.worker_changed(changed)
            for claim in [one for one in parked if one.turn.done() and random.random() < 0.6]:
                parked.remove(claim)
                wanted = store.suited[claim.claimant.session_id]
                ready = [kind for kind, count in store.ready.items() if count and kind in wanted]
                store.answer(claim, random.choice(ready) if ready else None)
            going = sum(claim.claimant.max_tasks for claim in parked if claim.turn.done())
            if not going:
                for claim in parked:
                    wanted = store.suited[claim.claimant.session_id]
                    assert not any(store.ready.get(str(kind)) for kind in wanted), (seed, number)


TASK = Claimed((("t1", 1, 1, 1_000),))
NOTHING = Claimed(())


def choosing(*kinds: Kind) -> tuple[Store, list[Parked]]:
    """A store that chooses between workers, and two of these."""
    store = Store()
    store.chooses = True
    return store, [store.park(1, *kinds), store.park(2, *kinds)]


async def test_a_queue_that_chooses_is_matched_with_all_who_wait() -> None:
    store, (first, second) = choosing("a")
    store.ready["a"] = 1
    store.claims.look((Q,))
    ((claims, outcome),) = store.matches
    assert [one.session_id for one in claims] == [1, 2]
    store.claims.look((Q,))
    store.suited[3] = {"a"}
    assert not store.claims.try_enter(Claimant(3, (Q,), 1)), "a match is under way"
    assert len(store.matches) == 1
    store.ready["a"] = 0
    outcome.set_result(Matched((NOTHING, TASK)))
    assert await asyncio.wait_for(second.turn, 10) == TASK
    assert not first.turn.done()
    assert store.claims.parked == 1


async def test_a_claim_whose_time_ends_in_a_match_gets_its_answer_all_the_same() -> None:
    store = Store()
    store.chooses, store.ready["a"] = True, 1
    store.suited = {1: {"a"}, 2: {"a"}}
    served, left = [store.claims.park(Claimant(one, (Q,), 1), 0.01) for one in (1, 2)]
    await asyncio.wait({served.turn, left.turn}, timeout=0.1)
    ((_, outcome),) = store.matches
    store.ready["a"] = 0
    outcome.set_result(Matched((TASK, NOTHING)))
    assert await asyncio.wait_for(served.turn, 10) == TASK
    assert await asyncio.wait_for(left.turn, 10) is False


async def test_a_match_of_unknown_outcome_is_told_to_its_claims() -> None:
    store, (first, second) = choosing("a")
    store.ready["a"] = 1
    store.claims.look((Q,))
    store.claims.end_all(ConnectionError("the leader has changed"))
    assert not first.turn.done(), "the match may still answer it"
    store.matches[0][1].set_exception(TimeoutError("nobody knows"))
    for claim in (first, second):
        with pytest.raises(TimeoutError):
            await asyncio.wait_for(claim.turn, 10)
    assert store.claims.parked == 0


async def test_a_match_that_gives_nobody_anything_is_repeated_more_and_more_rarely() -> None:
    store, _ = choosing("a")
    store.ready["a"] = 1
    store.claims.look((Q,))
    for number in range(3):
        await eventually(lambda count=number: len(store.matches) > count)
        began = asyncio.get_running_loop().time()
        store.matches[number][1].set_result(Matched((NOTHING, NOTHING)))
        await eventually(lambda count=number: len(store.matches) > count + 1)
        assert asyncio.get_running_loop().time() - began >= 0.04 * 2**number


async def test_a_gang_is_matched_once_enough_wait() -> None:
    store = Store()
    store.gangs = (Gang("g", 3, 2),)
    first = store.park(1, "g", max_tasks=9)
    assert not store.matches, "it has room for two of them in one answer"
    second = store.park(2, "g")
    ((claims, outcome),) = store.matches
    assert len(claims) == 2
    store.gangs = ()
    outcome.set_result(Matched((TASK, TASK)))
    assert await asyncio.wait_for(first.turn, 10) == TASK
    assert await asyncio.wait_for(second.turn, 10) == TASK


async def test_a_gang_keeps_its_workers_from_other_queues_until_it_is_gone() -> None:
    store, other = Store(), in_default("r")
    store.gangs, store.holding = (Gang("g", 3, 9),), {Q}
    store.suited[1] = {"a"}
    waiting = store.claims.park(Claimant(1, (Q, other), 1), 60)
    store.ready["a"] = 1
    store.claims.look((other,))
    assert not waiting.turn.done()
    store.gangs, store.holding = (), set()
    store.claims.look_where_workers_matter()
    assert await asyncio.wait_for(waiting.turn, 10) is True
