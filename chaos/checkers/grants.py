"""The checkers for semaphores and elections. They need no clock.

A grant that has ended never comes back. So it was certainly held from the response that granted it
until the start of the last fenced write or release that the store accepted for it.

Verified for semaphores: the permits that are certainly held never exceed the limit, no token is
granted twice, and in the end all permits are free. Verified for elections: the same with a limit of
one; tokens grow in real time; fenced writes are applied in the order of their tokens; and no
observer sees a leader older than one that was already known.

Not verified: fairness.
"""

from __future__ import annotations

from bisect import bisect_left
from collections import defaultdict
from collections.abc import Callable, Iterator, Sequence
from itertools import accumulate, pairwise
from typing import Final

from chaos.checkers.result import CheckBounds, CheckResult, judged
from chaos.histories.history import Call, HistoryEvent, calls

TAKE: Final = "take"  # value: permits and limit; result: token
WRITE: Final = "fenced-write"  # value: token; result: revision
RELEASE: Final = "give-back"  # value: token
LEADER: Final = "leader"  # result: token, 0 without a leader
DRAIN: Final = "drain"  # result: whether all permits could be taken after the run

Wrong = tuple[str, list[Call]]
Rule = Callable[[Sequence[Call]], Iterator[Wrong]]


def check_semaphores(events: Sequence[HistoryEvent], bounds: CheckBounds) -> CheckResult:
    return _check(events, (_within_limit, _nothing_leaks))


def check_elections(events: Sequence[HistoryEvent], bounds: CheckBounds) -> CheckResult:
    return _check(events, (_writes_in_order, _within_limit, _terms_grow, _nothing_leaks))


def _check(events: Sequence[HistoryEvent], rules: Sequence[Rule]) -> CheckResult:
    by_name: dict[str | None, list[Call]] = defaultdict(list)
    facts = {"grants": 0, "writes_refused": 0}
    for call in calls(events):
        if call.ok:
            by_name[call.invoke.key].append(call)
        facts["grants"] += call.invoke.f == TAKE and call.ok
        facts["writes_refused"] += call.invoke.f == WRITE and call.type == "fail"
    wrong = [
        (f"{name}: {line}", shown)
        for name, accepted in by_name.items()
        for rule in rules
        for line, shown in rule(accepted)
    ]
    involved = wrong[0][1] if wrong else []
    return judged([line for line, _ in wrong], facts, involved, enough=facts["grants"] > 0)


def _of(accepted: Sequence[Call], *names: str) -> list[Call]:
    """Return the calls of some operations, in order of completion."""
    return [call for call in accepted if call.invoke.f in names]


def _within_limit(accepted: Sequence[Call]) -> Iterator[Wrong]:
    held_until: dict[int, int] = defaultdict(int)
    for proof in _of(accepted, WRITE, RELEASE):
        token = proof.invoke.value["token"]
        held_until[token] = max(held_until[token], proof.invoked)
    granted: dict[int, Call] = {}
    holding: list[Call] = []
    for take in _of(accepted, TAKE):
        token, now = take.result["token"], take.returned or 0
        if granted.setdefault(token, take) is not take:
            yield f"token {token} was granted twice", [granted[token], take]
        holding = [one for one in (*holding, take) if held_until[one.result["token"]] > now]
        used = sum(one.invoke.value["permits"] for one in holding)
        if used > (limit := take.invoke.value["limit"]):
            yield f"{used} permits were held together, but the limit is {limit}", holding


def _nothing_leaks(accepted: Sequence[Call]) -> Iterator[Wrong]:
    for drain in _of(accepted, DRAIN):
        if not drain.result:
            yield "a grant was never released, although its holder is gone", [drain]


def _writes_in_order(accepted: Sequence[Call]) -> Iterator[Wrong]:
    writes = sorted(_of(accepted, WRITE), key=lambda call: int(call.result["revision"]))
    for first, second in pairwise(writes):
        newer, older = first.invoke.value["token"], second.invoke.value["token"]
        if older < newer:
            yield f"leader {older} wrote after its successor {newer}", [first, second]


def _terms_grow(accepted: Sequence[Call]) -> Iterator[Wrong]:
    known = [call for call in _of(accepted, TAKE, LEADER) if call.result["token"]]
    ends = [call.returned or 0 for call in known]
    newest = list(accumulate(known, _newer))
    for call in known:
        if before := bisect_left(ends, call.invoked):
            older, newer = call.result["token"], newest[before - 1].result["token"]
            if older < newer:
                yield (
                    f"leader {older} was reported after leader {newer}",
                    [newest[before - 1], call],
                )


def _newer(first: Call, second: Call) -> Call:
    return second if second.result["token"] > first.result["token"] else first
