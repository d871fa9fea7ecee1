"""The policies of a queue: the order of its ready tasks, and their placement on workers.

The *order* ranks ready tasks that are equal in priority and fairness. *fifo* assigns what was
submitted first. *deadline* assigns what is due first; tasks without a deadline come last. *cost*
assigns the smallest weight + size / speed, for the speed of the worker that asks. A queue has a few
speeds, and a worker counts as the fastest of them that it reaches. *Ageing* weighs priority against
waiting: so many milliseconds are worth one level. Fairness then comes before priority.

The *placement* decides which of several waiting workers gets the next task. While tasks wait for
workers instead, the first claim is served. *Round robin* and *weighted* take turns: each worker has
an account that a task raises by the inverse of its weight, and the one that is due first is next
(Webster's method). The *floor* is the lowest account of those that waited last. A worker that was
busy meanwhile continues from the floor, so it cannot save up turns."""

from __future__ import annotations

from dataclasses import field
from enum import IntEnum
from typing import Any, Final
from zlib import crc32

from coord.common.records import NamedTuple, dataclass
from coord.core.base.names import Name, name_in_row, name_row
from coord.core.base.request import Labels
from coord.core.base.table import GivenRow, Row, Table
from coord.core.scheduling.workers import Worker, number_label
from coord.core.sessions.state import Session

# ---- order


MAX_SPEED: Final = 1_000
MAX_SPEEDS: Final = 8  # of a queue, which keeps all its ready tasks in order for each of them


class OrderPolicy(IntEnum):
    """The numbers are those of coord.v1.OrderPolicy, and they are stored."""

    FIFO = 1
    DEADLINE = 2
    COST = 3


FIFO: Final = int(OrderPolicy.FIFO)
DEADLINE: Final = int(OrderPolicy.DEADLINE)
COST: Final = int(OrderPolicy.COST)


class Order(NamedTuple):
    """`policy`: an `OrderPolicy`. `ageing_ms` 0: priority comes first. `speeds`: ascending; none is
    the same as 1."""

    policy: int = FIFO
    ageing_ms: int = 0
    speeds: tuple[int, ...] = ()


PLAIN: Final = Order()


def in_force(order: Order) -> Order:
    """The part of an order that ranks depend on. Equal ones rank alike."""
    if order.policy != COST:
        return order if not order.speeds else order._replace(speeds=())
    return order if order.speeds else order._replace(speeds=(1,))


def speeds_of(order: Order) -> tuple[int, ...]:
    """The speeds for which tasks are ranked; one at least."""
    return order.speeds if order.policy == COST and order.speeds else (1,)


def place_of_speed(speeds: tuple[int, ...], speed: int) -> int:
    """The place of the fastest of these speeds that a worker reaches; the slowest if none."""
    place = 0
    for at, one in enumerate(speeds):
        if one <= speed:
            place = at
    return place


def order_row(order: Order) -> Row:
    """The order as a part of a row."""
    return tuple(order)


def order_in(row: Any) -> Order:
    """The order in a part of a row."""
    policy, ageing_ms, speeds = row
    return Order(policy, ageing_ms, tuple(speeds))


# ---- placement


_WEIGHT_LABEL: Final = "weight"
_MAX_WORKER_WEIGHT: Final = 1_000
_TURN: Final = 1 << 20  # what a task raises an account by, at weight 1
_LOAD_PARTS: Final = 1_000_000


class PlacementPolicy(IntEnum):
    """The numbers are those of coord.v1.PlacementPolicy, and they are stored."""

    FIRST_COME = 1
    ROUND_ROBIN = 2
    WEIGHTED = 3
    LEAST_LOADED = 4
    RANDOM = 5


class Placement(NamedTuple):
    """`policy`: a `PlacementPolicy`. `seed`: for RANDOM; the same seed places the same tasks
    alike."""

    policy: int = int(PlacementPolicy.FIRST_COME)
    seed: int = 0


FIRST_COME: Final = Placement()
_ROUND_ROBIN: Final = int(PlacementPolicy.ROUND_ROBIN)
_WEIGHTED: Final = int(PlacementPolicy.WEIGHTED)
_LEAST_LOADED: Final = int(PlacementPolicy.LEAST_LOADED)
_RANDOM: Final = int(PlacementPolicy.RANDOM)
_TAKING_TURNS: Final = frozenset({_ROUND_ROBIN, _WEIGHTED})


@dataclass(slots=True)
class Turns:
    """The accounts of the workers of one queue, by session. Those at the floor are left out."""

    queue: Name
    floor: int = 0
    passed: dict[int, int] = field(default_factory=dict)


def encode_turns(_: Name, turns: Turns) -> Row:
    """The row of the accounts of a queue."""
    return (name_row(turns.queue), turns.floor, tuple(sorted(turns.passed.items())))


def decode_turns(row: GivenRow) -> tuple[Name, Turns]:
    """The accounts in a row, and their queue."""
    queue = name_in_row(row[0])
    return queue, Turns(queue, row[1], dict(row[2]))


class Seat:
    """A worker that waits for tasks: so many at most, of which it has got some."""

    __slots__ = ("busy", "free", "position", "session_id", "slots", "taken", "weight")

    def __init__(
        self, position: int, session_id: int, *, free: int, busy: int, slots: int, weight: int
    ) -> None:
        self.position = position  # among the claims of a match
        self.taken = 0
        self.session_id = session_id
        self.free = free
        self.busy = busy
        self.slots = slots  # 0: unknown
        self.weight = weight

    def take(self) -> None:
        """Take a task."""
        self.taken += 1
        self.busy += 1
        self.free -= 1

    def load(self) -> int:
        """Return the share of its slots that are taken, in millionths."""
        return self.busy * _LOAD_PARTS // (self.slots or 1)


def takes_turns(placement: Placement) -> bool:
    """Return whether a policy needs the accounts of workers."""
    return placement.policy in _TAKING_TURNS


def choose(placement: Placement, turns: Turns | None, seats: list[Seat], serial: int) -> Seat:
    """Return the worker that gets the task `serial`. All of them can take it; they are in the order
    in which they came."""
    if len(seats) == 1 and turns is None:
        return seats[0]
    if turns is not None:
        return _in_turn(turns, seats, weighted=placement.policy == _WEIGHTED)
    if placement.policy == _LEAST_LOADED:
        return min(seats, key=Seat.load)  # the first one of several
    if placement.policy == _RANDOM:
        seats = sorted(seats, key=_session_of)
        return seats[crc32(f"{placement.seed}:{serial}".encode()) % len(seats)]
    return seats[0]


def _in_turn(turns: Turns, seats: list[Seat], *, weighted: bool) -> Seat:
    passed = turns.passed
    starts = [max(passed.get(seat.session_id, 0), turns.floor) for seat in seats]
    steps = [_TURN // seat.weight if weighted else _TURN for seat in seats]
    due = [(starts[at] + steps[at] // 2, seat.session_id, at) for at, seat in enumerate(seats)]
    at = min(due)[2]
    turns.floor = min(starts)
    passed[seats[at].session_id] = starts[at] + steps[at]
    return seats[at]


def settle_turns(turns: Turns, sessions: Table[int, Session]) -> None:
    """Leave out the accounts that say nothing any more. `sessions`: those that there are."""
    floor = turns.floor
    turns.passed = {
        one: passed for one, passed in turns.passed.items() if passed > floor and one in sessions
    }


def _session_of(seat: Seat) -> int:
    return seat.session_id


def weight_of(worker: Worker | None, labels: Labels) -> int:
    """Return the label "weight" of a worker, from 1 to 1,000: see `number_label`."""
    return min(max(number_label(worker, labels, _WEIGHT_LABEL), 1), _MAX_WORKER_WEIGHT)
