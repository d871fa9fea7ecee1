"""The lanes of a scheduling class, in the order in which their tasks are assigned.

Tasks that share a key and ask for the same amount of it wait at the same *gate*. Its `room` is how
many of them may run now, and the lanes at the gate are notified when that changes.

A class keeps its lanes in order only while it has several. The lanes of a tenant share one place,
which is that of their first task. A lane that waits for a key without room has no place.

A key that opens or closes puts each of its lanes in another place. If very many lanes wait for one
key, they form a *section* of their class, which has its own order and opens and closes as a whole.

The same key may be needed in very many queues, or together with very many other keys. Then even its
sections are too many to be told, and they stand *aside*: claims look at them in their class."""

from __future__ import annotations

from typing import Any, Final

from coord.core.base.names import Name
from coord.core.base.sorted_keys import SortedKeys
from coord.core.scheduling.affinity import Pins
from coord.core.scheduling.needs import UNBOUNDED, Demands
from coord.core.scheduling.tenants import Tenants

MAJOR_SHIFT: Final = 128  # what stands above these bits of a rank is compared before fairness
NO_RANK: Final = -(1 << 200)

ClassKey = tuple[str, Demands | None]  # type, demands
LaneKey = tuple[str, str, int, tuple[Any, ...], int]
"""The tenant, the concurrency key and its limit, the names of the keys of limits, and the
`hold_limit` of tasks that have yet to take an exclusive key."""
Place = tuple[int, int, int]
"""Where a task stands in the order of its queue: the major part of its rank, the account of its
tenant, its rank. The smallest is next."""

_CROWD: Final = 64  # more lanes at a gate are a crowd
_FEW: Final = 16  # and so many are none any more
_MANY: Final = 1_000  # more sections at a gate stand aside


class AtGate:
    """Tasks that wait together at one gate, or at several."""

    __slots__ = ()

    def look_again(self) -> None:
        """Note that the room of a gate has changed."""
        raise NotImplementedError


class Gate:
    """The place where tasks wait for a key. `amount`: what each of them asks for."""

    __slots__ = ("amount", "aside", "crowded", "key", "lanes", "room", "waiting", "wide")

    def __init__(self, key: Key, amount: int, room: int) -> None:
        self.key = key
        self.amount = amount
        self.room = room
        self.lanes = 0  # that need it
        self.waiting: dict[AtGate, None] = {}  # those that are to be told
        # ---- for sections
        self.crowded = False  # there are very many lanes
        self.wide = False  # and they are in very many sections
        self.aside: dict[AtGate, None] = {}  # sections that are told nothing, but look themselves

    def set_room(self, room: int) -> bool:
        """Change the room, and return whether the gate has opened."""
        before, self.room = self.room, room
        if before != room:
            for one in self.waiting:
                one.look_again()
        return not before and room > 0

    def leave(self) -> None:
        """A lane needs the gate no more. It goes with the last one."""
        self.lanes -= 1
        if not self.lanes:
            del self.key.gates[self.amount]
            self.key.drop_if_idle()


class Key:
    """A key that tasks wait for or, if it is a concurrency key, run with. `home`: where it stands
    under its name, for as long."""

    __slots__ = ("gates", "home", "lanes", "name", "running")

    def __init__(self, home: dict[Any, Key], name: Any) -> None:
        self.home = home
        self.name = name
        self.gates: dict[int, Gate] = {}  # by amount
        self.lanes: dict[Lane, None] = {}  # that need a key of a limit, in the first views
        self.running = 0

    def tell_gates(self) -> None:
        """Note at each gate how many more may run, if this is a concurrency key."""
        for gate in self.gates.values():
            gate.set_room(max(0, gate.amount - self.running))

    def drop_if_idle(self) -> None:
        """Forget a key that nobody needs."""
        if not self.running and not self.gates:
            del self.home[self.name]


class Lane(AtGate):
    """Ready tasks that differ in nothing but their rank."""

    __slots__ = ("gates", "head", "key", "of", "opened", "ranks", "section", "size", "takeable")

    def __init__(self, of: SchedulingClass, key: LaneKey, gates: tuple[Gate, ...]) -> None:
        self.of = of
        self.key = key
        self.gates = gates
        self.ranks: SortedKeys[int] = SortedKeys()
        # ---- as it stands in its class if that is sorted, or among plain classes
        self.section = of.top
        self.head = NO_RANK
        self.opened = False
        self.size = 0
        self.takeable = 0

    def room(self) -> int:
        """Return how many more of its tasks may run."""
        most = UNBOUNDED
        for gate in self.gates:
            most = min(most, gate.room)
        return most

    def room_in_section(self) -> int:
        """The same, but for the keys that open and close its whole section."""
        most = UNBOUNDED
        for gate in self.gates:
            if not gate.crowded:
                most = min(most, gate.room)
        return most

    def look_again(self) -> None:
        """See `AtGate`."""
        self.of.home.place(self)


class Share:
    """The open lanes of one tenant in a section."""

    __slots__ = ("heads", "place")

    def __init__(self) -> None:
        self.heads: SortedKeys[int] = SortedKeys()  # first ranks of the lanes
        self.place: Place | None = None


class Section(AtGate):
    """Lanes of a class in their order. `gates`: crowded ones, at which all of them wait; none for
    the top section, which has the other lanes, and a place for each further section that is
    open."""

    __slots__ = (
        "counted",
        "gates",
        "is_aside",
        "lanes",
        "of",
        "order",
        "place",
        "shares",
        "takeable",
    )

    of: SchedulingClass  # unset in the top section, where it would keep a dropped class alive

    def __init__(self, gates: tuple[Gate, ...]) -> None:
        self.gates = gates
        self.order: SortedKeys[Place] = SortedKeys()  # a place for each tenant with open lanes
        self.shares: dict[str, Share] = {}
        self.takeable = 0  # tasks that may run now, as far as the keys of their lanes go
        # ---- of further sections
        self.lanes: dict[Lane, None] = {}
        self.place: Place | None = None  # in the top section
        self.counted = 0  # what the top section counts of `takeable`
        self.is_aside = False  # the top section has neither

    def room(self) -> int:
        """Return how many tasks may run now, as far as its gates go too."""
        most = self.takeable
        for gate in self.gates:
            most = min(most, gate.room)
        return most

    def look_again(self) -> None:
        """Stand in the top section as the gates allow."""
        if not self.is_aside:
            takeable = self.room()
            self._stand(takeable, self.order.first() if takeable else None)

    def step_aside(self) -> None:
        """Be told of no gate any more."""
        self._stand(0, None)
        self.is_aside = True
        self.of.aside[self] = None
        for gate in self.gates:
            gate.waiting.pop(self, None)
            gate.aside[self] = None

    def _stand(self, takeable: int, place: Place | None) -> None:
        top = self.of.top
        top.takeable += takeable - self.counted
        self.counted = takeable
        if place != self.place:
            if self.place is not None:
                top.order.remove(self.place)
            if place is not None:
                top.order.add(place)
            self.place = place


class SchedulingClass:
    """Ready tasks of one type with the same demands."""

    __slots__ = (
        "aside",
        "fits",
        "home",
        "key",
        "lanes",
        "name",
        "pins",
        "plain",
        "sections",
        "size",
        "sorted",
        "top",
    )

    def __init__(self, home: LaneOrder, key: ClassKey, *, plain: bool) -> None:
        self.home = home
        self.key = key
        # Of a gang: whether the workers that there are have room for it, and the version of
        # these for which that holds.
        self.fits: tuple[tuple[int, int], bool] | None = None
        self.plain = plain  # see the module
        self.pins: Pins | None = None  # if it is pinned
        self.name = ascii(key)  # sorts classes alike on every node
        self.lanes: dict[LaneKey, Lane] = {}
        # ---- from its second lane on
        self.sorted: SortedKeys[LaneKey] | None = None  # the keys of its lanes
        self.top = Section(())
        self.sections: dict[tuple[Gate, ...], Section] = {}  # the others; none is empty
        self.aside: dict[Section, None] = {}  # those of them that stand aside
        self.size = 0


class LaneOrder:
    """The order of all lanes of one queue. `_shared_by`: the sections in which a tenant has open
    lanes, also those of other views of the queue."""

    __slots__ = ("_shared_by", "queue", "tenants")

    queue: Name  # set once a task needs a limit or a resource, and only in the first view

    def __init__(self) -> None:
        self.tenants: Tenants | None = None  # once somebody uses a fairness key or a weight
        self._shared_by: dict[str, dict[Section, None]] = {}

    def place(self, lane: Lane) -> None:
        """Put a lane where it belongs now."""
        raise NotImplementedError

    def next_in(self, one: SchedulingClass) -> Place | None:
        """Return the place of the next task of a class."""
        raise NotImplementedError

    def place_of(self, tenant: str, rank: int) -> Place:
        """Return the place of a ready task."""
        return (rank >> MAJOR_SHIFT, self._passed(tenant), rank)

    def replace_tenant(self, tenant: str) -> None:
        """Put the lanes of a tenant where they belong: its account has changed."""
        for section in self._shared_by.get(tenant, ()):
            self._place_share(section, tenant, section.shares[tenant])
            if section.gates:
                section.look_again()

    def _passed(self, tenant: str) -> int:
        return 0 if self.tenants is None else self.tenants.passed(tenant)

    # ---- crowds at gates

    def _stand_at_gates(self, lane: Lane) -> None:
        """Have a lane be told of its gates, by its section if they are crowded."""
        crowded = tuple([gate for gate in lane.gates if gate.crowded])
        if crowded:
            sections = lane.of.sections
            if crowded not in sections:
                sections[crowded] = self._open_section(lane.of, crowded)
            lane.section = sections[crowded]
            lane.section.lanes[lane] = None
        for gate in lane.gates:
            if not gate.crowded:
                gate.waiting[lane] = None
                if len(gate.waiting) > _CROWD:
                    self._note_crowd(gate, crowded=True)

    def _open_section(self, of: SchedulingClass, gates: tuple[Gate, ...]) -> Section:
        section = Section(gates)
        section.of = of
        for gate in gates:
            gate.waiting[section] = None
            gate.wide = gate.wide or len(gate.waiting) > _MANY
        for gate in gates:
            if gate.wide:
                for one in list(gate.waiting):
                    if isinstance(one, Section):
                        one.step_aside()
        return section

    def _leave_gates(self, lane: Lane) -> None:
        """Have a lane that is in no order be told of nothing."""
        section, lane.section = lane.section, lane.of.top
        if section.gates:
            del section.lanes[lane]
            if not section.lanes:
                del lane.of.sections[section.gates]
                lane.of.aside.pop(section, None)
                for gate in section.gates:
                    gate.waiting.pop(section, None)
                    gate.aside.pop(section, None)
        for gate in lane.gates:
            gate.waiting.pop(lane, None)

    def _give_up_gates(self, lane: Lane) -> None:
        """Have a lane that goes need no gates any more."""
        for gate in lane.gates:
            gate.key.lanes.pop(lane, None)
            gate.leave()
            if gate.crowded and gate.lanes == _FEW:
                self._note_crowd(gate, crowded=False)

    def _note_crowd(self, gate: Gate, *, crowded: bool) -> None:
        """Give the lanes at a gate sections of their own, or take these away."""
        moving: list[Lane] = []
        for one in (*gate.waiting, *gate.aside):
            if isinstance(one, Section):
                moving += one.lanes
            elif isinstance(one, Lane):
                moving.append(one)
        for lane in moving:
            home = lane.of.home
            home._place_in_class(lane, 0)
            home._leave_gates(lane)
        gate.crowded, gate.wide = crowded, False
        for lane in moving:
            home = lane.of.home
            home._stand_at_gates(lane)
            home.place(lane)

    # ---- places in a class

    def _place_in_class(self, lane: Lane, size: int) -> None:
        section = lane.section
        takeable = min(size, lane.room_in_section())
        lane.of.size += size - lane.size
        section.takeable += takeable - lane.takeable
        changed = takeable != lane.takeable
        lane.size, lane.takeable = size, takeable
        head = lane.ranks.first() if size else NO_RANK
        opened = takeable > 0
        if head != lane.head or opened != lane.opened:
            if opened or lane.opened:
                self._place_among_others(lane, head, opened)
                changed = True
            lane.head, lane.opened = head, opened
        if changed and section.gates:
            section.look_again()

    def _place_among_others(self, lane: Lane, head: int, opened: bool) -> None:
        """Give a lane another first rank among those of its tenant, or none if it is closed."""
        section, tenant = lane.section, lane.key[0]
        share = section.shares.get(tenant)
        if share is None:
            share = section.shares[tenant] = Share()
            self._shared_by.setdefault(tenant, {})[section] = None
        if lane.opened:
            share.heads.remove(lane.head)
        if opened:
            share.heads.add(head)
        self._place_share(section, tenant, share)

    def _place_share(self, section: Section, tenant: str, share: Share) -> None:
        place: Place | None = None
        if len(share.heads):
            rank = share.heads.first()
            place = (rank >> MAJOR_SHIFT, self._passed(tenant), rank)
        if place == share.place:
            return
        if share.place is not None:
            section.order.remove(share.place)
        if place is None:
            del section.shares[tenant]
            sharing = self._shared_by[tenant]
            del sharing[section]
            if not sharing:
                del self._shared_by[tenant]
        else:
            section.order.add(place)
        share.place = place
