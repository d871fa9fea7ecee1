"""The checkers for watches and for leases on keys.

Watches: every watcher receives each change once and in order. That covers all acknowledged writes,
and all others that any watcher has seen. It receives nothing that was not written, its watch never
fails, and in the end it has caught up.

Leases: a key is not missing while its lease has time left, counted from the call that granted or
renewed it. As for locks, the checker allows for clocks that a fault made run ahead. In the end, no
key is left.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Sequence
from itertools import pairwise

from chaos.checkers.lease import ROUNDING_MS
from chaos.checkers.result import CheckBounds, CheckResult, judged
from chaos.histories.history import Call, HistoryEvent, calls, clock_ahead_ms

_Change = tuple[int, str, str]  # revision, key, value


def check_watches(events: Sequence[HistoryEvent], bounds: CheckBounds) -> CheckResult:
    made = list(calls(events))
    puts = [call for call in made if call.invoke.f == "put"]
    possible = {(call.invoke.key, call.invoke.value) for call in puts if call.type != "fail"}
    known = {(call.result[0], str(call.invoke.key), call.result[1]) for call in puts if call.ok}
    seen: dict[str | None, list[_Change]] = defaultdict(list)
    owed: dict[str | None, int] = {}
    wrong = []
    for call in made:
        if call.invoke.f == "events" and call.ok:
            seen[call.invoke.key] += [tuple(one) for one in call.result]
        elif call.invoke.f == "watched" and call.ok:
            owed[call.invoke.key] = call.result
        elif call.invoke.f == "broken":
            wrong.append(f"{call.invoke.key} failed with {call.result}")
    for changes in seen.values():
        known.update(changes)
    wrong += [f"{one} was never written" for one in sorted(known) if one[1:] not in possible]
    for name in {**seen, **owed}:
        wrong += [f"{name} {flaw}" for flaw in _flaws(seen[name], known, owed.get(name, 0))]
    facts = {"watchers": len(seen), "events": sum(map(len, seen.values()))}
    return judged(wrong, facts, enough=facts["events"] > 0)


def _flaws(changes: list[_Change], known: set[_Change], owed: int) -> Iterator[str]:
    for earlier, later in pairwise(changes):
        if later <= earlier:
            yield f"received {later} after {earlier}"
    until = max([owed, *(change[0] for change in changes)])
    for missed in sorted(known.difference(changes)):
        if missed[0] <= until:
            yield f"missed {missed}"


def check_key_leases(events: Sequence[HistoryEvent], bounds: CheckBounds) -> CheckResult:
    allowed_ms = clock_ahead_ms(events) + ROUNDING_MS
    safe_until_ms: dict[str | None, float] = {}
    gone: list[Call] = []
    wrong = []
    for call in calls(events):
        if not call.ok:
            continue
        began_ms, lease = call.invoke.t / 1e6, call.invoke.key
        if call.invoke.f == "grant":
            safe_until_ms[call.result["lease"]] = began_ms + call.result["ttl_ms"]
        elif call.invoke.f == "renew":
            safe_until_ms[lease] = max(safe_until_ms[lease], began_ms + call.result)
        elif call.invoke.f == "exists" and not call.result:
            gone.append(call)
        elif call.invoke.f == "left":
            wrong += [f"{key} has outlived its lease" for key in call.result]
    early = []
    for call in gone:
        assert call.end is not None  # every call here is ok
        left_ms = safe_until_ms[call.invoke.key] - call.end.t / 1e6
        if left_ms > allowed_ms:
            early.append(call)
            wrong.append(f"the key of lease {call.invoke.key} was gone {left_ms:.0f} ms early")
    facts = {"leases": len(safe_until_ms), "expired": len(gone)}
    return judged(wrong, facts, early[:1], enough=bool(gone))
