"""The ready tasks of one queue, in the order in which they are handed out.

Theory of operation. Tasks that ask for the same of workers and of named limits form a *scheduling
class*: one look says whether a worker may take any of them. Within a class, tasks of one tenant
with the same keys form a *lane*: only its first task can be next. A lane is open while its keys
have room. So a claim looks at each class once, however many tasks there are and however many of
their keys are blocked.

A class is *plain* while its tasks differ in nothing but their rank and demand nothing of workers
but that they handle the type. There may be very many of those, so their first ranks are kept in
order, and a claim looks only at the first one, or at those of the types that its worker names.

The order is: priority, then fairness between tenants, then the rank of the task. A class keeps its
lanes in that order only while it has several. Nearly every queue has one class with one lane; that
one is `only`, and a task is added to it without a search.

All of this is derived from the rows of tasks and accounts and depends on nothing else, so a node
that was restored from a snapshot hands out the same tasks as the others.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from functools import partial
from heapq import heapify, heappop, heappush, merge
from itertools import islice
from typing import Final

from coord.core.base.names import Name
from coord.core.base.sorted_keys import SortedKeys
from coord.core.scheduling.affinity import Pins
from coord.core.scheduling.lanes import (
    MAJOR_SHIFT,
    NO_RANK,
    ClassKey,
    Gate,
    Key,
    Lane,
    LaneKey,
    LaneOrder,
    Place,
    SchedulingClass,
)
from coord.core.scheduling.needs import Needs, hold_name
from coord.core.scheduling.rivals import RivalIndex
from coord.core.scheduling.tenants import BY_COUNT, Tenants

PLAIN_LANE: Final[LaneKey] = ("", "", 0, (), 0)
NO_GATES: Final[tuple[Gate, ...]] = ()
_CLOSED: Final = -1  # the limit of tasks that wait for their turn: its gate never has room


class Backlog(LaneOrder):
    """See the module. A task is named by its type, its needs, its rank, which is unique, and the
    gates of its limits that have keys."""

    __slots__ = (
        "_by_head",
        "_is_view",
        "_present",
        "_rivals",
        "_size",
        "charged_by",
        "classes",
        "gangs",
        "heads",
        "keys",
        "only",
        "pins",
        "special",
        "views",
    )

    def __init__(self) -> None:
        super().__init__()
        self._size = 0
        # The same tasks in other orders. They share the use of keys and the accounts of tenants,
        # whose tasks are counted here and not there.
        self.views: tuple[Backlog, ...] = ()
        self._is_view = False
        self._rivals: RivalIndex | None = None
        self.charged_by = BY_COUNT  # what tenants are charged for
        self.classes: dict[ClassKey, SchedulingClass] = {}
        self.special: dict[ClassKey, SchedulingClass] = {}  # neither plain nor pinned
        self.pins: Pins | None = None  # the pinned classes, once there are some
        self.gangs: dict[ClassKey, SchedulingClass] = {}  # those of which all begin at once
        self.only: Lane | None = None  # the only lane there is, if its class is plain
        self.heads: SortedKeys[int] = SortedKeys()  # first ranks of plain classes, without `only`
        self._by_head: dict[int, Lane] = {}
        self.keys: dict[str, Key] = {}  # concurrency keys
        self._present: dict[str, int] = {}  # lanes of each tenant, without `only`

    def __len__(self) -> int:
        return self._size

    def __contains__(self, task: tuple[str, Needs | None, int, tuple[Gate, ...]]) -> bool:
        kind, needs, rank, gates = task
        lane = self.find(kind, needs, gates)
        return lane is not None and rank in lane.ranks

    def __iter__(self) -> Iterator[int]:
        """The ranks of all tasks, lane by lane."""
        for one in self.classes.values():
            for lane in one.lanes.values():
                yield from lane.ranks

    # ---- views

    def have_views(self, count: int) -> None:
        """Have so many views. Those that come, and those that go, are empty."""
        while len(self.views) < count:
            view = Backlog()
            view._is_view = True
            view.keys, view.tenants, view._shared_by = self.keys, self.tenants, self._shared_by
            view.pins = self.pins
            self.views += (view,)
        self.views = self.views[:count]

    def have_tenants(self, tenants: Tenants) -> None:
        """Have accounts from now on."""
        self.tenants = tenants
        for view in self.views:
            view.tenants = tenants

    def have_pins(self, pins: Pins) -> None:
        """Have pinned classes from now on."""
        self.pins = pins
        for view in self.views:
            view.pins = pins

    def compete(self, queue: Name, rivals: RivalIndex) -> None:
        """List the classes that need limits or resources in an index, from the first one on."""
        self.queue, self._rivals = queue, rivals

    # ---- tasks come and go

    def add(
        self, kind: str, needs: Needs | None, rank: int, gates: tuple[Gate, ...] = NO_GATES
    ) -> None:
        """Add a task that has become ready."""
        lane = self.only
        if lane is None or needs is not None or lane.of.key[0] != kind:
            lane = self._lane(kind, needs, gates, arrives=True)
        elif self.tenants is not None and not len(lane.ranks):
            self._arrive("")
        self._size += 1
        lane.ranks.add(rank)
        if lane is not self.only:
            self.place(lane)

    def add_all(
        self, kind: str, needs: Needs | None, ranks: list[int], gates: tuple[Gate, ...] = NO_GATES
    ) -> None:
        """Add the tasks of a restored state that are alike. Accounts stay as they are."""
        lane = self._lane(kind, needs, gates, arrives=False)
        self._size += len(ranks)
        lane.ranks.update(ranks)
        if lane is not self.only:
            self.place(lane)

    def restored(self) -> None:
        """Note which tenants have no ready tasks, once a restored state has all its tasks."""
        if self.tenants is not None:
            self.tenants.depart_all_but(self.has_tenant)

    def take(
        self, kind: str, needs: Needs | None, rank: int, gates: tuple[Gate, ...] = NO_GATES
    ) -> int:
        """Remove a task because it is handed out, and charge its tenant. Return the charge if it is
        an estimate, else 0."""
        tenants, lane = self.tenants, self.only
        if tenants is None and lane is not None:  # nearly always
            self._size -= 1
            lane.ranks.remove_first(rank)
            return 0
        estimate = 0
        if tenants is not None:
            tenant = "" if needs is None else needs.fairness_key
            estimate = tenants.charge(tenant, self.charged_by)
            self.replace_tenant(tenant)
            tenants.settle()
        self.remove(kind, needs, rank, gates)
        return estimate

    def correct(self, tenant: str, estimate: int, charge: int) -> None:
        """Charge a tenant what a task did take, in place of the estimate."""
        if self.tenants is not None:
            self.tenants.correct(tenant, estimate, charge, ready=self.has_tenant(tenant))
            self.replace_tenant(tenant)

    def remove(
        self, kind: str, needs: Needs | None, rank: int, gates: tuple[Gate, ...] = NO_GATES
    ) -> None:
        """Remove a task that is not ready any more."""
        lane = self.only or self._lane(kind, needs, gates, arrives=False)
        self._size -= 1
        ranks = lane.ranks
        ranks.remove_first(rank)
        if lane is not self.only:
            self.place(lane)
        if not len(ranks):
            self._emptied(lane)

    def rekey(
        self,
        kind: str,
        needs: Needs | None,
        rank: int,
        before: tuple[Gate, ...],
        after: tuple[Gate, ...],
    ) -> None:
        """Have a task wait at other gates. It stays in the backlog, and so does its tenant."""
        old = self._lane(kind, needs, before, arrives=False)
        new = self._lane(kind, needs, after, arrives=False)
        old.ranks.remove_first(rank)
        self.place(old)
        new.ranks.add(rank)
        self.place(new)
        if not len(old.ranks):
            self._drop(old)

    def ahead_of(
        self, kind: str, needs: Needs | None, rank: int, gates: tuple[Gate, ...] = NO_GATES
    ) -> int:
        """Return how many tasks of the same lane come before this one."""
        lane = self.find(kind, needs, gates)
        return 0 if lane is None else lane.ranks.rank(rank)

    def key_has_room(self, needs: Needs) -> bool:
        """Return whether the concurrency key of a task lets it run."""
        key = self.keys.get(needs.concurrency_key) if needs.concurrency_limit else None
        return key is None or key.running < needs.concurrency_limit

    def some_ranks(self, at_most: int) -> list[int]:
        """The ranks of some tasks: which ones depends on nothing but the tasks that there are."""
        found: list[int] = []
        for lane in self._lanes_in_order():
            found += islice(lane.ranks, at_most - len(found))
            if len(found) == at_most:
                break
        return found

    def _lanes_in_order(self) -> Iterator[Lane]:
        if self.only is not None:
            yield self.only
        for head in self.heads:
            yield self._by_head[head]
        others = [one for one in self.classes.values() if not one.plain]
        for one in sorted(others, key=_class_name):
            for key in one.lanes if one.sorted is None else one.sorted:
                yield one.lanes[key]

    def first_ranks(self, at_most: int) -> list[int]:
        """The ranks of the tasks that come first, whatever they need. It looks at every lane that
        is not plain."""
        lanes = [lane.ranks for one in self.special.values() for lane in one.lanes.values()]
        lanes += [self._by_head[head].ranks for head in islice(self.heads, at_most)]
        if self.only is not None:
            lanes.append(self.only.ranks)
        return list(islice(merge(*lanes), at_most))

    # ---- what runs

    def started(self, name: str) -> None:
        """Note that a task with this concurrency key runs."""
        key = self._key(name)
        key.running += 1
        key.tell_gates()

    def ended(self, name: str) -> bool:
        """Note that it runs no more; return whether others wait for the room."""
        key = self.keys[name]
        key.running -= 1
        key.tell_gates()
        key.drop_if_idle()
        return len(key.gates) > 0

    # ---- what is next

    def next_plain(self) -> Place | None:
        """The place of the task that is next among those of plain classes; None without any."""
        heads = self.heads if self.only is None else self.only.ranks
        if not len(heads):
            return None
        rank = heads.first()
        return (rank >> MAJOR_SHIFT, self._passed(""), rank)

    def next_in(self, one: SchedulingClass) -> Place | None:
        """The place of the task of this class that is next; None while its keys have no room."""
        if one.sorted is not None:
            order = one.top.order
            places = [order.first()] if len(order) else []
            if one.aside:
                places += [section.order.first() for section in one.aside if section.room()]
            return min(places) if places else None
        for lane in one.lanes.values():  # there is one
            if len(lane.ranks) and lane.room():
                rank = lane.ranks.first()
                return (rank >> MAJOR_SHIFT, self._passed(lane.key[0]), rank)
        return None

    def open_places(self, one: SchedulingClass, lane_of: Callable[[int], Lane]) -> Iterator[Place]:
        """Yield the first place of each open lane of a class, in order, starting with `next_in`.
        `lane_of` finds the lane of a rank. The work depends only on how many are consumed."""
        first = self.next_in(one)
        if first is None:
            return
        yield first
        if one.sorted is None:
            return
        # The top section lists only the first place of each further section, and each section only
        # that of each tenant. The others are merged in when that place is reached.
        sections = [one.top, *[section for section in one.aside if section.room()]]
        sources: list[Iterator[Place]] = [iter(each.order) for each in sections]
        heap = [(place, at) for at, each in enumerate(sources) if (place := next(each, None))]
        heapify(heap)
        merged: set[object] = {*sections}
        last = first
        while heap:
            place, at = heappop(heap)
            if place > last:
                yield place
                last = place
            lane, known = lane_of(place[2]), len(sources)
            section, tenant = lane.section, lane.key[0]
            if section not in merged:
                sources.append(iter(section.order))
            if (share := section.shares[tenant]) not in merged:
                sources.append(map(partial(self.place_of, tenant), share.heads))
            merged.update((section, share))
            for source in (at, *range(known, len(sources))):
                if following := next(sources[source], None):
                    heappush(heap, (following, source))

    def takeable_in(self, one: SchedulingClass) -> int:
        """Return how many tasks of this class their concurrency keys let run now."""
        if one.sorted is not None:
            return one.top.takeable + sum([section.room() for section in one.aside])
        for lane in one.lanes.values():  # there is one
            return min(len(lane.ranks), lane.room())
        return 0

    def blocked_in(self, one: SchedulingClass) -> int:
        """Return how many tasks of this class wait for the room of their concurrency keys."""
        size = one.size
        if one.sorted is None:
            size = sum([len(lane.ranks) for lane in one.lanes.values()])  # there is one
        return size - self.takeable_in(one)

    def ranks_in(self, one: SchedulingClass) -> list[int]:
        """The ranks of all tasks of a class, in order."""
        return sorted([rank for lane in one.lanes.values() for rank in lane.ranks])

    def has_tenant(self, tenant: str) -> bool:
        """Return whether a tenant has ready tasks."""
        if tenant in self._present:
            return True
        return not tenant and self.only is not None and len(self.only.ranks) > 0

    # ---- lanes

    def _key(self, name: str) -> Key:
        key = self.keys.get(name)
        if key is None:
            key = self.keys[name] = Key(self.keys, name)
        return key

    def find(self, kind: str, needs: Needs | None, gates: tuple[Gate, ...]) -> Lane | None:
        """Return the lane of such tasks, if there is one."""
        found = self.classes.get((kind, None if needs is None else needs.demands))
        return None if found is None else found.lanes.get(_lane_key(needs, gates))

    def _lane(
        self, kind: str, needs: Needs | None, gates: tuple[Gate, ...], *, arrives: bool
    ) -> Lane:
        """The lane of such tasks; made if there is none. `arrives`: its tenant may be new here."""
        lane = self.find(kind, needs, gates)
        if lane is not None:
            return lane
        self._clear_only()
        class_key = (kind, None if needs is None else needs.demands)
        one, key = self.classes.get(class_key), _lane_key(needs, gates)
        if one is None:
            one = SchedulingClass(self, class_key, plain=class_key[1] is None and key == PLAIN_LANE)
            self.classes[class_key] = one
            if class_key[1] is not None and class_key[1].pin:
                one.pins = self.pins
            if one.pins is not None:
                if not self._is_view:
                    one.pins.add(class_key)
            elif not one.plain:
                self.special[class_key] = one
            if class_key[1] is not None and class_key[1].gang:
                self.gangs[class_key] = one
            if class_key[1] is not None and self._rivals is not None:
                self._rivals.add(self.queue, one, class_key[1])
        if arrives and self.tenants is not None and key[0] not in self._present:
            self._arrive(key[0])
        return self._open(one, key, gates)

    def _arrive(self, tenant: str) -> None:
        """A tenant without ready tasks gets one. Accounts are opened once there are several."""
        tenants = self.tenants
        if tenants is not None and not self._is_view and (tenant or len(tenants)):
            self.open_default()
            tenants.arrive(tenant)

    def open_default(self) -> None:
        """Open the account of tasks without a fairness key, before the first one with a key: until
        then there was nobody to be compared with."""
        if self.tenants is not None and not len(self.tenants) and self.has_tenant(""):
            self.tenants.arrive("")

    def _open(self, one: SchedulingClass, key: LaneKey, gates: tuple[Gate, ...]) -> Lane:
        of_limits = () if self._is_view else gates
        if key[2]:
            gates = (*gates, self._gate(key[1], key[2]))
        if key[4]:
            gates = (*gates, self._gate(hold_name(key[1]), key[4]))
        lane = Lane(one, key, gates)
        for gate in gates:
            gate.lanes += 1
        for gate in of_limits:
            gate.key.lanes[lane] = None
        if one.lanes and one.sorted is None:
            self._sort(one)
        one.lanes[key] = lane
        if one.sorted is not None:
            one.sorted.add(key)
            self._stand_at_gates(lane)
        self._present[key[0]] = self._present.get(key[0], 0) + 1
        self._note_only()
        return lane

    def _gate(self, name: str, most: int) -> Gate:
        """The gate of a concurrency key for tasks of which so many may run."""
        key = self._key(name)
        gate = key.gates.get(most)
        if gate is None:
            gate = key.gates[most] = Gate(key, most, max(0, most - key.running))
        return gate

    def _sort(self, one: SchedulingClass) -> None:
        """Keep the only lane of a class in order: another one comes."""
        if one.plain:
            one.plain = False
            self.special[one.key] = one
        one.sorted = SortedKeys()
        for lane in one.lanes.values():
            self._place_head(lane, NO_RANK)
            one.sorted.add(lane.key)
            self._stand_at_gates(lane)
            self.place(lane)

    def _make_plain(self, one: SchedulingClass) -> None:
        """End the order of a class that has only its plain lane left."""
        lane = one.lanes[PLAIN_LANE]
        self._place_in_class(lane, 0)
        one.plain, one.sorted = True, None
        del self.special[one.key]
        self.place(lane)

    def _emptied(self, lane: Lane) -> None:
        """An empty lane goes, unless it is the only one: nearly all queues are empty now and
        then."""
        tenant = lane.key[0]
        if lane is not self.only:
            self._drop(lane)
        tenants = self.tenants
        if tenants is not None and not self._is_view:
            if not self.has_tenant(tenant):
                tenants.depart(tenant)
            if not self._size:
                tenants.rest()

    def _drop(self, lane: Lane) -> None:
        one, tenant = lane.of, lane.key[0]
        del one.lanes[lane.key]
        if one.sorted is not None:
            one.sorted.remove(lane.key)
            self._leave_gates(lane)
        self._give_up_gates(lane)
        if not one.lanes:
            del self.classes[one.key]
            if one.pins is not None:
                if not self._is_view:
                    one.pins.drop(one.key)
            elif not one.plain:
                del self.special[one.key]
            self.gangs.pop(one.key, None)
            if one.key[1] is not None and self._rivals is not None:
                self._rivals.drop(self.queue, one, one.key[1])
        elif len(one.lanes) == 1 and one.key[1] is None and PLAIN_LANE in one.lanes:
            self._make_plain(one)
        left = self._present[tenant] - 1
        if left:
            self._present[tenant] = left
        else:
            del self._present[tenant]
        self._note_only()

    # ---- the only lane, which is not among `_present`

    def drop_empty_lane(self) -> None:
        """Drop the lane that an empty queue keeps, and that a restored state does not have. A task
        with needs that found it would not count as an arrival of its tenant."""
        if not self._size:
            self._clear_only()

    def close(self) -> None:
        """Break the reference cycles of an empty backlog whose queue is deleted."""
        for one in (self, *self.views):
            one.drop_empty_lane()

    def _note_only(self) -> None:
        if self.only is not None or len(self.classes) != 1:
            return
        for one in self.classes.values():
            if one.plain:
                self.only = lane = one.lanes[PLAIN_LANE]
                self._place_head(lane, NO_RANK)
                del self._present[""]

    def _clear_only(self) -> None:
        """Make the only lane one of several, before another one comes; an empty lane goes."""
        lane, self.only = self.only, None
        if lane is not None:
            self._present[""] = 1
            if len(lane.ranks):
                self.place(lane)
            else:
                self._drop(lane)

    # ---- the order of plain classes

    def place(self, lane: Lane) -> None:
        """Put a lane where it belongs now."""
        if lane.of.sorted is not None:
            self._place_in_class(lane, len(lane.ranks))
        elif lane.of.plain:
            self._place_head(lane, lane.ranks.first() if len(lane.ranks) else NO_RANK)

    def _place_head(self, lane: Lane, head: int) -> None:
        """Put the lane of a plain class where it belongs; NO_RANK: nowhere."""
        if head == lane.head:
            return
        if lane.head != NO_RANK:
            self.heads.remove(lane.head)
            del self._by_head[lane.head]
        if head != NO_RANK:
            self.heads.add(head)
            self._by_head[head] = lane
        lane.head = head


def _lane_key(needs: Needs | None, gates: tuple[Gate, ...]) -> LaneKey:
    """`gates`: those of limits."""
    if needs is None:
        return PLAIN_LANE
    names = tuple([gate.key.name for gate in gates]) if gates else ()
    limit = _CLOSED if needs.waits_turn else needs.concurrency_limit
    return (needs.fairness_key, needs.concurrency_key, limit, names, max(0, needs.hold_limit))


def _class_name(one: SchedulingClass) -> str:
    return one.name
