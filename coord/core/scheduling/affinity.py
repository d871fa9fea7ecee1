"""Affinity: the worker that a key belongs to, and the tasks that wait for their workers.

Theory of operation. The names of workers and the keys are points on a circle. A key belongs to a
worker that comes soon after it: the distance to each worker is divided by a strength, which a hash
of both points gives, and the smallest quotient wins. So a worker that comes or goes takes or leaves
its own keys and no others, the shares are even (the largest of ten workers has a fifth more than
the mean), and few workers are looked at, about seven.

A task with a key is *pinned* when it becomes ready: it notes the point of the worker that its key
belongs to. Tasks of one kind that are pinned to one worker form one scheduling class, whatever
their keys are, so a claim looks at no more classes than there are kinds. A point belongs to the
worker that stands on it. When that one has gone, its point belongs to another one, as a key would,
and so do the tasks that are pinned there. A pinned task does not change its point when a worker
comes: it would leave a warm cache for a cold one.

Pins are stored, because they depend on the workers that there were. Everything else is derived."""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Callable, Set
from itertools import islice
from typing import Final
from zlib import crc32

from coord.core.base.names import Name
from coord.core.scheduling.needs import Demands, Needs, pinned_to
from coord.core.sessions.state import SessionTables

DEFAULT_WAIT_MS: Final = 3_000
MAX_WORKERS: Final = 1_000  # of a queue that have keys: those that have been there longest
MAX_KINDS: Final = 32  # of tasks that are pinned in one queue at a time
MAX_CLASSES: Final = 3_000  # pairs of a kind and a worker that has such tasks

Kind = tuple[str, Demands | None]
"""The type and the demands of tasks: the key of a scheduling class, or that without its pin."""

_MASK: Final = (1 << 32) - 1
_STRENGTH_BITS: Final = 10
_EVENNESS: Final = 6  # with more, shares are more even, and more workers are looked at
_SHIFT: Final = _STRENGTH_BITS * _EVENNESS
_SOME_POINTS: Final = 0xFC00_0000  # where tasks wait as long as no worker suits them


def point_of(text: str) -> int:
    """The point of a name or a key, which is not 0. It is stored, so it never changes."""
    value = crc32(text.encode())
    # A CRC is linear: similar names would stand at the same distance from each other everywhere.
    for _ in range(2):
        value = ((value ^ (value >> 16)) * 0x45D9_F3B) & _MASK
    return (value ^ (value >> 16)) or 1


def nearest(workers: list[tuple[int, int]], point: int) -> int:
    """The session of the worker that a point belongs to; 0 without any. `workers`: points and
    sessions, in order."""
    found, best = 0, 0
    first = bisect_left(workers, (point, 0))
    for at in range(first - len(workers), first):  # clockwise, by indexes that wrap around
        place, session_id = workers[at]
        distance = (place - point) & _MASK
        if found and distance >= best:
            break  # no strength makes up for that
        strength = 1 + (((place ^ point) * 0x9E37_79B1 & _MASK) >> (32 - _STRENGTH_BITS))
        quotient = (distance << _SHIFT) // strength**_EVENNESS
        if not found or quotient < best:
            found, best = session_id, quotient
    return found


class Circle:
    """The workers of one queue. `could_take` says whether a worker suits a kind of tasks, whatever
    it is doing now."""

    __slots__ = (
        "_could_take",
        "_ids",
        "_of_kind",
        "_places",
        "_queue",
        "_sessions",
        "_version",
    )

    def __init__(
        self, queue: Name, sessions: SessionTables, could_take: Callable[[int, Kind], bool]
    ) -> None:
        self._queue = queue
        self._sessions = sessions
        self._could_take = could_take
        self._version = 0  # of the workers of all queues
        self._ids = (0, 0)  # the number of workers, and the last one that came
        self._places: dict[int, int] = {}  # by session
        self._of_kind: dict[Kind, list[tuple[int, int]]] = {}  # those that suit it, in order

    def look(self) -> int:
        """Follow the workers, which come, go, and change what they offer; return the version for
        which all answers hold."""
        version = self._sessions.workers_version
        if version != self._version:
            self._version = version
            self._of_kind.clear()
            ids = self._sessions.workers_by_queue.get(self._queue, {})
            # Sessions come in order of their ids, so this tells any two sets of them apart.
            as_of = (len(ids), next(reversed(ids), 0))
            if as_of != self._ids:
                self._ids = as_of
                self._places = self._place(list(islice(ids, MAX_WORKERS)))
        return version

    def place(self, session_id: int) -> int:
        """The point of a worker; 0 if it has none."""
        return self._places.get(session_id, 0)

    def owner(self, kind: Kind, point: int) -> int:
        """The session of the worker that a point belongs to for a kind of tasks; 0: nobody suits
        it."""
        self.look()
        workers = self._of_kind.get(kind)
        if workers is None:
            if len(self._of_kind) >= MAX_KINDS:
                self._of_kind.clear()
            suited = [
                (place, session_id)
                for session_id, place in self._places.items()
                if self._could_take(session_id, kind)
            ]
            workers = self._of_kind[kind] = sorted(suited)
        return nearest(workers, point)

    def _place(self, ids: list[int]) -> dict[int, int]:
        """Give each worker the point of its name. Of several with one name, the newest has it: a
        worker that was restarted has its keys back, although its old session may still be open."""
        places: dict[int, int] = {}
        taken: set[str] = set()
        for session_id in reversed(ids):
            name = self._sessions.sessions[session_id].name
            places[session_id] = point_of(str(session_id) if name in taken else name)
            taken.add(name)
        return places


class Pins:
    """The scheduling classes of one queue that are pinned, by the workers that may have them."""

    __slots__ = ("_circle", "_of", "_owners", "_version", "kinds")

    def __init__(self, circle: Circle) -> None:
        self._circle = circle
        self.kinds: dict[Kind, int] = {}  # the number of classes of each kind, without pins
        self._version = 0  # of the workers, for which the following holds
        self._owners: dict[Kind, int] = {}  # sessions; 0: no worker with keys suits the class
        self._of: dict[int, dict[Kind, None]] = {}  # the same, by sessions

    def __len__(self) -> int:
        return len(self._owners)

    def __contains__(self, key: Kind) -> bool:
        return key in self._owners

    def add(self, key: Kind) -> None:
        """Note that there are tasks of a pinned class."""
        kind = _without_pin(key)
        self.kinds[kind] = self.kinds.get(kind, 0) + 1
        self._assign(key, kind)

    def drop(self, key: Kind) -> None:
        """Note that there are none any more."""
        owner, kind = self._owners.pop(key), _without_pin(key)
        own = self._of[owner]
        del own[key]
        if not own:
            del self._of[owner]
        left = self.kinds[kind] - 1
        if left:
            self.kinds[kind] = left
        else:
            del self.kinds[kind]

    def pin(self, type_of: str, needs: Needs) -> Needs:
        """Pin a task that becomes ready to the worker of its key. If very many are pinned already,
        any worker may take it."""
        kind = (type_of, pinned_to(0, needs.demands))
        if kind not in self.kinds and len(self.kinds) >= MAX_KINDS:
            return opened(needs)
        point = point_of(needs.affinity_key)
        place = self._circle.place(self._circle.owner(kind, point)) or (point & _SOME_POINTS) | 1
        demands = pinned_to(place, kind[1])
        if len(self._owners) >= MAX_CLASSES and (type_of, demands) not in self._owners:
            return opened(needs)
        return needs._replace(demands=demands)

    def owner(self, key: Kind) -> int:
        """The session of the only worker that may have the tasks of a class. 0: no worker with keys
        suits them, so they are for any other one."""
        self._look()
        return self._owners[key]

    def of_worker(self, session_id: int) -> list[Kind]:
        """The classes that only this worker may have. 0: those that no worker with keys suits."""
        self._look()
        return [*self._of.get(session_id, ())]

    def owners(self) -> Set[int]:
        """The sessions of all workers that tasks are pinned to."""
        self._look()
        return self._of.keys()

    def _look(self) -> None:
        """Follow the workers that have come, gone or changed."""
        version = self._circle.look()
        if version != self._version:
            self._version = version
            self._of.clear()
            for key in self._owners:
                self._assign(key, _without_pin(key))

    def _assign(self, key: Kind, kind: Kind) -> None:
        pin = 0 if key[1] is None else key[1].pin
        owner = self._owners[key] = self._circle.owner(kind, pin)
        self._of.setdefault(owner, {})[key] = None


def opened(needs: Needs) -> Needs:
    """The needs of a task that any worker may take from now on, whatever its affinity key."""
    return needs._replace(demands=pinned_to(0, needs.demands), affinity_over=True)


def _without_pin(key: Kind) -> Kind:
    return key[0], pinned_to(0, key[1])
