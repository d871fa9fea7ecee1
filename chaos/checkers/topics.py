"""The checker for a topic with one ordered subscription, no retention and no delivery limit.

The log: every acknowledged message is in it at its offset, and none twice. Offsets have no gaps,
and follow the real-time order of the publishes. All readers and consumers see the same log.

The subscription: no message is delivered after its acknowledgement, or before the earlier ones with
its key are acknowledged. No two consumers get the same attempt. The lag in the end covers every
message that no consumer acknowledged.

Not checked: that a redelivery waits for the ack wait and the backoff.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from math import inf
from typing import Any, Final

from chaos.checkers.result import CheckBounds, CheckResult, judged
from chaos.histories.history import Call, HistoryEvent, calls

PUBLISH: Final = "publish"  # [name, key] -> offset
READ: Final = "read-topic"  # offset -> [[offset, name, key], ...]
READ_ALL: Final = "read-whole-topic"  # the same, after all other calls
FETCH: Final = "fetch"  # -> [[offset, name, key, attempt], ...]; name and key may be None
ACK: Final = "ack"  # offset
NACK: Final = "nack"  # offset
LAG: Final = "lag"  # whether the subscription was drained -> its lag, after all other calls

_Message = tuple[str, str]  # name, key
_Calls = dict[str, list[Call]]  # by operation


@dataclass(slots=True)
class _Life:
    """The deliveries of a message. Times are positions in the history."""

    attempts: list[int] = field(default_factory=list)
    first_received: float = inf
    last_requested: float = -inf
    ack_sent: float = inf  # the first acknowledgement that may have taken effect
    ack_confirmed: float = inf


def check_topics(events: Sequence[HistoryEvent], bounds: CheckBounds) -> CheckResult:
    made: _Calls = defaultdict(list)
    for call in calls(events):
        if call.type != "fail":
            made[call.invoke.f].append(call)
    log: dict[int, _Message] = {}
    wrong = [
        f"offset {offset} held both {log[offset][0]} and {message[0]}"
        for offset, message in _sightings(made)
        if log.setdefault(offset, message) != message
    ]
    lives = _lives(made)
    wrong += _storage_flaws(made, log)
    wrong += _order_flaws(made, log)
    wrong += _delivery_flaws(made, log, lives)
    deliveries = [attempt for life in lives.values() for attempt in life.attempts]
    facts = {
        "messages": len(log),
        "deliveries": len(deliveries),
        "redeliveries": sum(attempt > 1 for attempt in deliveries),
        "unknown_publishes": sum(not call.ok for call in made[PUBLISH]),
    }
    enough = all((deliveries, _ok(made, READ_ALL), _ok(made, LAG)))
    return judged(list(dict.fromkeys(wrong)), facts, enough=enough)


def _ok(made: _Calls, *operations: str) -> list[Call]:
    return [call for f in operations for call in made[f] if call.ok]


def _rows(call: Call) -> list[Any]:
    return list(call.result or ())


def _returned(call: Call) -> float:
    return inf if call.returned is None else call.returned


def _sightings(made: _Calls) -> Iterator[tuple[int, _Message]]:
    for call in _ok(made, PUBLISH):
        yield call.result, (call.invoke.value[0], call.invoke.value[1])
    for call in _ok(made, READ, READ_ALL, FETCH):
        for offset, name, key, *_ in _rows(call):
            if name is not None:
                yield offset, (name, key)


def _storage_flaws(made: _Calls, log: dict[int, _Message]) -> Iterator[str]:
    published = {tuple(call.invoke.value) for call in made[PUBLISH]}
    offsets: dict[_Message, int] = {}
    for offset, message in sorted(log.items()):
        if message not in published:
            yield f"{message[0]} at offset {offset} was never published"
        if offsets.setdefault(message, offset) != offset:
            yield f"{message[0]} is stored twice, at offsets {offsets[message]} and {offset}"
    for call in _ok(made, READ_ALL):
        for offset in sorted(log.keys() - {row[0] for row in _rows(call)}):
            yield f"{log[offset][0]} at offset {offset} was lost"


def _order_flaws(made: _Calls, log: dict[int, _Message]) -> Iterator[str]:
    for call in _ok(made, READ, READ_ALL):
        for expected, row in enumerate(_rows(call), call.invoke.value):
            if row[0] != expected:
                yield f"a reader received offset {row[0]} instead of {expected}"
                break
    began: dict[str, int] = {}
    confirmed: dict[str, float] = {}
    for call in made[PUBLISH]:
        name = call.invoke.value[0]
        began[name] = min(call.invoked, began.get(name, call.invoked))
        confirmed[name] = min(_returned(call), confirmed.get(name, inf))
    latest = (-1, "")  # of the messages so far, the one whose publish began last
    for _, (name, _) in sorted(log.items()):
        if confirmed.get(name, inf) < latest[0]:
            yield f"{name} was published before {latest[1]}, but is stored after it"
        latest = max(latest, (began.get(name, -1), name))


def _lives(made: _Calls) -> dict[int, _Life]:
    lives: dict[int, _Life] = defaultdict(_Life)
    for call in _ok(made, FETCH):
        for offset, _, _, attempt in _rows(call):
            life = lives[offset]
            life.attempts.append(attempt)
            life.first_received = min(life.first_received, _returned(call))
            life.last_requested = max(life.last_requested, call.invoked)
    for call in made[ACK]:
        life = lives[call.invoke.value]
        life.ack_sent = min(life.ack_sent, call.invoked)
        life.ack_confirmed = min(life.ack_confirmed, _returned(call))
    return lives


def _delivery_flaws(
    made: _Calls, log: dict[int, _Message], lives: dict[int, _Life]
) -> Iterator[str]:
    previous: dict[str, int] = {}  # by key
    for offset, (name, key) in sorted(log.items()):
        life = lives[offset]
        if life.last_requested > life.ack_confirmed:
            yield f"{name} was delivered again after its acknowledgement"
        if len(set(life.attempts)) < len(life.attempts):
            yield f"an attempt of {name} was delivered twice: {sorted(life.attempts)}"
        if key in previous:
            earlier = lives[previous[key]]
            if life.first_received < max(earlier.ack_sent, earlier.last_requested):
                yield f"{name} overtook {log[previous[key]][0]}, which has the same key"
        if key:
            previous[key] = offset
    unacknowledged = [log[offset][0] for offset in sorted(log) if lives[offset].ack_sent == inf]
    for call in _ok(made, LAG):
        if call.result < len(unacknowledged):
            yield (
                f"the lag is {call.result}, but {len(unacknowledged)} messages were never "
                f"acknowledged, starting with {unacknowledged[0]}"
            )
        elif call.result and call.invoke.value:
            yield f"the subscription is stuck with a lag of {call.result}"
