"""A plain and slow model of scheduling: for every single task that is handed out, it looks at all
ready tasks and asks of each one whether anything is in its way.

It knows nothing of classes, lanes or free amounts: what is in use is counted anew each time."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field
from fractions import Fraction
from math import ceil

from coord.core.scheduling.needs import ORDERED, Demands, Needs, Op, Strategy, Term

STRIDE = 1 << 32


@dataclass
class ModelTask:
    serial: int
    queue: str
    type: str
    priority: int
    needs: Needs
    labels: dict[str, str] = field(default_factory=dict)

    @property
    def demands(self) -> Demands:
        return self.needs.demands or Demands()


@dataclass
class ModelWorker:
    """`types`: none is all."""

    labels: dict[str, str] = field(default_factory=dict)
    types: tuple[str, ...] = ()
    resources: dict[str, int] = field(default_factory=dict)
    draining: bool = False


@dataclass
class ModelRate:
    """`arrival_ms`: the theoretical arrival time of the generic cell rate algorithm."""

    interval_ms: Fraction
    burst: int
    arrival_ms: Fraction

    def fits(self, now_ms: int, cost: int) -> bool:
        ahead_ms = max(self.arrival_ms - now_ms, Fraction(0))
        return ahead_ms + cost * self.interval_ms <= max(self.burst, cost) * self.interval_ms

    def wait_ms(self, now_ms: int, cost: int, after: int = 0) -> int:
        """How long a cost must wait, if `after` is taken first."""
        ahead_ms = max(self.arrival_ms - now_ms, Fraction(0)) + after * self.interval_ms
        return max(0, ceil(ahead_ms - (max(self.burst, cost) - cost) * self.interval_ms))

    def take(self, now_ms: int, cost: int) -> None:
        self.arrival_ms = max(self.arrival_ms, Fraction(now_ms)) + cost * self.interval_ms


@dataclass
class ModelBudget:
    """`spent`: by the number of the period."""

    amount: int
    period_ms: int
    spent: dict[int, int] = field(default_factory=dict)

    def period(self, wall_ms: int) -> int:
        return max([wall_ms // self.period_ms if self.period_ms else 0, *self.spent])

    def left(self, wall_ms: int) -> int:
        return self.amount - self.spent.get(self.period(wall_ms), 0)

    def charge(self, wall_ms: int, amount: int) -> None:
        period = self.period(wall_ms)
        self.spent[period] = self.spent.get(period, 0) + amount


@dataclass
class ModelLimit:
    """`by`: each value of this label of tasks has a limit of its own, among `keys`."""

    slots: int | None = None
    rate: ModelRate | None = None
    budget: ModelBudget | None = None
    paused_until_ms: int = 0
    by: str = ""
    keys: dict[str, ModelLimit] = field(default_factory=dict)

    def of(self, value: str | None, now_ms: int) -> ModelLimit:
        """The limit itself, or that of a value."""
        if value is None:
            return self
        if value not in self.keys:
            rate, budget = self.rate, self.budget
            self.keys[value] = ModelLimit(
                self.slots,
                rate and ModelRate(rate.interval_ms, rate.burst, Fraction(now_ms)),
                budget and ModelBudget(budget.amount, budget.period_ms),
            )
        return self.keys[value]


class ModelTurns:
    """The accounts of the tenants of one queue, none of which is ever closed."""

    def __init__(self) -> None:
        self.floor = 0
        self.passed: dict[str, int] = {}
        self.weights: dict[str, int] = {}

    def open(self, tenant: str, default_waits: bool) -> None:
        """Open an account. That of tasks without a key opens before the first one with a key."""
        if not self.passed and default_waits:
            self.passed[""] = self.floor
        self.passed.setdefault(tenant, self.floor)

    def arrive(self, tenant: str, default_waits: bool) -> None:
        if tenant or self.passed:
            self.open(tenant, default_waits)
            self.passed[tenant] = max(self.passed[tenant], self.floor)

    def take(self, tenant: str) -> None:
        if tenant in self.passed:
            self.floor = max(self.floor, self.passed[tenant])
            self.passed[tenant] += STRIDE // self.weights.get(tenant, 1)

    def rest(self) -> None:
        """No task is ready any more."""
        usual = [self.passed[one] for one in self.passed if self.weights.get(one, 1) == 1]
        self.floor = max([self.floor, *usual])

    def weigh(self, tenant: str, weight: int, default_waits: bool) -> None:
        self.open(tenant, default_waits)
        ahead = self.passed[tenant] - self.floor
        if ahead > 0:
            self.passed[tenant] = self.floor + ahead * self.weights.get(tenant, 1) // weight
        self.weights[tenant] = weight


Scope = tuple[str, str, str | None]
"""A limit, its label, and the value of that."""


@dataclass
class ModelTurn:
    """Who has last taken a scope. `block`: (serial, number of the lease, use), cost and end."""

    expires_ms: int = 0
    queue: str = ""
    after_block: bool = False
    block: tuple[tuple[int, int, int], int, int] | None = None


@dataclass
class ModelReserver:
    """A ready task, or a block of a running one, for which capacity is kept."""

    task: ModelTask
    costs: dict[Scope, int]
    wait_ms: int
    keeps_rates: bool

    @property
    def keeps_slots(self) -> bool:
        return self.wait_ms <= 1_000


class SlowScheduler:
    """Ready and running tasks, those that become ready later, and who may have which one.
    `breaker_room`: how many tasks the breaker of a limit, or of one key of it, lets through."""

    def __init__(self, breaker_room: Callable[[str, str | None], int]) -> None:
        self.breaker_room = breaker_room
        self.now_ms = 0
        self.wall_ms = 0
        self.ready: dict[int, ModelTask] = {}
        self.later: dict[int, ModelTask] = {}
        self.running: dict[int, tuple[ModelTask, int]] = {}  # with the session
        # What running tasks have taken by themselves: (serial, limit, number) and the cost.
        self.uses: dict[tuple[int, str, int], int] = {}
        self.workers: dict[int, ModelWorker] = {}
        self.limits: dict[str, ModelLimit] = {}
        self.turns: dict[str, ModelTurns] = {}
        self.behind: set[int] = set()  # the tasks with an ordered key that wait for older ones
        self._admitted: set[int] = set()
        self._limit_turns: dict[Scope, ModelTurn] = {}
        self._leases: dict[int, int] = {}  # how many each task has had

    # ---- what is in use

    def value_of(self, task: ModelTask, name: str) -> str | None:
        """Which key of a limit a task has; None if the limit has no keys."""
        by = self.limits.get(name, ModelLimit()).by
        return task.labels.get(by, "") if by else None

    def limit_of(self, task: ModelTask, name: str) -> ModelLimit | None:
        limit = self.limits.get(name)
        return None if limit is None else limit.of(self.value_of(task, name), self.now_ms)

    def of_limit(self, name: str, value: str | None) -> int:
        """What running tasks with this key have of a limit."""
        running = {
            serial: task
            for serial, (task, _) in self.running.items()
            if self.value_of(task, name) == value
        }
        uses = self.uses.items()
        own = sum(cost for (serial, at, _), cost in uses if at == name and serial in running)
        return own + sum(dict(task.demands.limits).get(name, 0) for task in running.values())

    def of_worker(self, session_id: int, resource: str) -> int:
        return sum(
            dict(task.demands.resources).get(resource, 0)
            for task, holder in self.running.values()
            if holder == session_id
        )

    def of_key(self, queue: str, key: str) -> int:
        running = [task for task, _ in self.running.values()]
        return sum(task.queue == queue and task.needs.concurrency_key == key for task in running)

    # ---- what is handed out

    def claim(self, session_id: int, queues: list[str], most: int) -> list[int]:
        """Hand out tasks one by one; return their serials."""
        granted: list[int] = []
        probed: list[tuple[str, str | None]] = []
        for queue in queues:
            passed_over: set[object] = set()  # a claim does not return to a kind of tasks
            while len(granted) < most:
                takeable = [
                    task
                    for task in self.ready.values()
                    if task.queue == queue and self._may_take(session_id, task, probed)
                ]
                task = self._first_unreserved(session_id, takeable, passed_over, probed)
                if task is None:
                    break
                self._begin(session_id, task)
                probed += [key for key in self._keys(task) if self.breaker_room(*key) == 1]
                granted.append(task.serial)
        return granted

    # ---- what is reserved. No session declares its slots, so only the one that asks is free.

    def _first_unreserved(
        self,
        session_id: int,
        takeable: list[ModelTask],
        passed_over: set[object],
        probed: list[tuple[str, str | None]],
    ) -> ModelTask | None:
        left = [one for one in takeable if (one.type, one.demands) not in passed_over]
        left.sort(key=self._place)
        free = [one for one in left if not self._is_reserved(session_id, one, probed)]
        for task in left[: left.index(free[0])] if free else left:
            if not any((one.type, one.demands) == (task.type, task.demands) for one in free):
                passed_over.add((task.type, task.demands))
        return free[0] if free else None

    def _scope(self, task: ModelTask, name: str) -> Scope:
        return (name, self.limits.get(name, ModelLimit()).by, self.value_of(task, name))

    def _costs(self, task: ModelTask) -> dict[Scope, int]:
        return {self._scope(task, name): cost for name, cost in task.demands.limits}

    def _turn(self, scope: Scope) -> ModelTurn | None:
        turn = self._limit_turns.get(scope)
        return turn if turn is not None and turn.expires_ms > self.now_ms else None

    def _keep_turn(self, scope: Scope) -> ModelTurn:
        turn = self._limit_turns[scope] = self._turn(scope) or ModelTurn()
        turn.expires_ms = self.now_ms + 60_000
        return turn

    def _wanting(self, scope: Scope) -> list[ModelTask]:
        return [one for one in self.ready.values() if scope in self._costs(one)]

    def _reserver(
        self, task: ModelTask, costs: dict[Scope, int], probed: list[tuple[str, str | None]]
    ) -> ModelReserver | None:
        wait_ms, lacks_slots = 0, False
        for (name, _, value), cost in costs.items():
            limit = self.limit_of(task, name)
            if limit is None:
                continue
            if (name, value) in probed or not self._lacks_only_capacity(task, name, cost):
                return None
            lacks_slots |= (
                limit.slots is not None and self.of_limit(name, value) + cost > limit.slots
            )
            wait_ms = max(wait_ms, limit.rate.wait_ms(self.now_ms, cost) if limit.rate else 0)
        return ModelReserver(task, costs, wait_ms, wait_ms > 0 or not lacks_slots)

    def _first(
        self,
        session_id: int,
        tasks: list[ModelTask],
        probed: list[tuple[str, str | None]],
        *,
        at_key: bool,
    ) -> ModelReserver | None:
        """The first of these tasks that reserves. One that waits for a key of a limit reserves
        nothing but that."""
        worker = self.workers[session_id]
        for task in sorted(tasks, key=self._place):
            wanted = task.demands.resources
            if not self._suits(worker, task) or any(
                worker.resources.get(n, 0) < a for n, a in wanted
            ):
                continue
            keyed = [(n, cost) for n, cost in task.demands.limits if self._scope(task, n)[1]]
            if not at_key and not all(self._fits(task, name, cost) for name, cost in keyed):
                continue
            found = self._reserver(task, self._costs(task), probed)
            if found is not None:
                if not found.wait_ms and not self._has_resources(session_id, task):
                    found.keeps_rates = False
                return found
        return None

    def _keeps(self, other: ModelReserver | None, task: ModelTask, scope: Scope, cost: int) -> bool:
        limit = self.limit_of(task, scope[0])
        if other is None or limit is None:
            return False
        needed, used = other.costs[scope], self.of_limit(scope[0], scope[2])
        if other.keeps_slots and limit.slots is not None and used + cost + needed > limit.slots:
            return True
        rate = limit.rate if other.keeps_rates else None
        return rate is not None and rate.wait_ms(self.now_ms, needed, after=cost) > other.wait_ms

    def _waiting_block(
        self, scope: Scope, probed: list[tuple[str, str | None]]
    ) -> ModelReserver | None:
        turn = self._turn(scope)
        if turn is None or turn.block is None or turn.after_block:
            return None
        (serial, lease, _), cost, until_ms = turn.block
        if until_ms <= self.now_ms or serial not in self.running or self._leases[serial] != lease:
            return None
        return self._reserver(self.running[serial][0], {scope: cost}, probed)

    def _is_reserved(
        self, session_id: int, task: ModelTask, probed: list[tuple[str, str | None]]
    ) -> bool:
        costs, resources = self._costs(task), dict(task.demands.resources)

        def ahead(other: ModelReserver | None) -> ModelReserver | None:
            if other is None or self._place(other.task) >= self._place(task):
                return None
            is_smaller = any(costs.get(scope, 0) < cost for scope, cost in other.costs.items())
            is_smaller |= any(resources.get(n, 0) < a for n, a in other.task.demands.resources)
            return other if is_smaller else None

        for scope, cost in costs.items():
            rivals = [one for one in self._wanting(scope) if one.queue == task.queue]
            first = ahead(self._first(session_id, rivals, probed, at_key=bool(scope[1])))
            block = self._waiting_block(scope, probed)
            if self._keeps(first, task, scope, cost) or self._keeps(block, task, scope, cost):
                return True
        for name, amount in resources.items():
            rivals = [one for one in self.ready.values() if one.queue == task.queue]
            rivals = [one for one in rivals if name in dict(one.demands.resources)]
            first = ahead(self._first(session_id, rivals, probed, at_key=False))
            free = self.workers[session_id].resources[name] - self.of_worker(session_id, name)
            if (
                first
                and first.keeps_slots
                and free - amount < dict(first.task.demands.resources)[name]
            ):
                return True
        return False

    # ---- what may run

    def _keys(self, task: ModelTask) -> list[tuple[str, str | None]]:
        return [(name, self.value_of(task, name)) for name, _ in task.demands.limits]

    def _place(self, task: ModelTask) -> tuple[int, int, int]:
        passed = self.turns_of(task.queue).passed.get(task.needs.fairness_key, 0)
        return (-task.priority, passed, task.serial)

    def _may_take(
        self, session_id: int, task: ModelTask, probed: list[tuple[str, str | None]]
    ) -> bool:
        return (
            self._suits(self.workers[session_id], task)
            and self._has_resources(session_id, task)
            and all(self._fits(task, name, cost) for name, cost in task.demands.limits)
            and not any(key in probed for key in self._keys(task))
        )

    def _suits(self, worker: ModelWorker, task: ModelTask) -> bool:
        """Whether a worker suits a task whose concurrency key has room."""
        needs = task.needs
        return (
            not worker.draining
            and task.serial not in self.behind
            and (not worker.types or task.type in worker.types)
            and all(meets(worker.labels, term) for term in task.demands.terms)
            and (
                not needs.concurrency_key
                or self.of_key(task.queue, needs.concurrency_key) < needs.concurrency_limit
            )
        )

    def _has_resources(self, session_id: int, task: ModelTask) -> bool:
        offered = self.workers[session_id].resources
        return all(
            self.of_worker(session_id, name) + amount <= offered.get(name, 0)
            for name, amount in task.demands.resources
        )

    def _fits(self, task: ModelTask, name: str, cost: int) -> bool:
        limit, value = self.limit_of(task, name), self.value_of(task, name)
        return limit is None or (
            self._lacks_only_capacity(task, name, cost)
            and (limit.slots is None or self.of_limit(name, value) + cost <= limit.slots)
            and (limit.rate is None or limit.rate.fits(self.now_ms, cost))
        )

    def _lacks_only_capacity(self, task: ModelTask, name: str, cost: int) -> bool:
        limit, value = self.limit_of(task, name), self.value_of(task, name)
        assert limit is not None
        used = self.of_limit(name, value)
        return (
            max(limit.paused_until_ms, self.limits[name].paused_until_ms) <= self.now_ms
            and (limit.slots is None or cost <= limit.slots)
            and (limit.budget is None or used + cost <= limit.budget.left(self.wall_ms))
            and self.breaker_room(name, value) > 0
        )

    def _begin(self, session_id: int, task: ModelTask) -> None:
        del self.ready[task.serial]
        self.running[task.serial] = (task, session_id)
        turns = self.turns_of(task.queue)
        turns.take(task.needs.fairness_key)
        self._rest(task.queue)
        self._leases[task.serial] = self._leases.get(task.serial, 0) + 1
        for scope in self._costs(task):
            others = [one for one in self.ready.values() if scope[0] in dict(one.demands.limits)]
            is_shared = any(one.queue != task.queue for one in others)
            size = (task.demands.limits, task.demands.resources)
            differs = any((one.demands.limits, one.demands.resources) != size for one in others)
            if self._turn(scope) or (is_shared and differs and self._wanting(scope)):
                turn = self._keep_turn(scope)
                turn.queue, turn.after_block = task.queue, False
        for name, cost in task.demands.limits:
            limit = self.limit_of(task, name)
            if limit is not None and limit.rate is not None:
                limit.rate.take(self.now_ms, cost)

    # ---- what running tasks take by themselves

    def take(self, serial: int, name: str, number: int, cost: int) -> bool | None:
        """Return whether a running task has the limit now; None if that is refused."""
        task, _ = self.running[serial]
        if (serial, name, number) in self.uses or name in dict(task.demands.limits):
            return True
        limit = self.limit_of(task, name)
        if limit is None or (limit.slots is not None and cost > limit.slots):
            return None
        if limit.budget is not None and cost > limit.budget.amount:
            return None
        scope, user = self._scope(task, name), (serial, self._leases[serial], number)
        if not self._fits(task, name, cost):
            if self._lacks_only_capacity(task, name, cost) and self._wanting(scope):
                self._keep_turn(scope).block = (user, cost, self.now_ms + 3_000)
            return False
        if self._turn(scope) or self._wanting(scope):
            turn = self._keep_turn(scope)
            turn.after_block = True
            if turn.block is not None and turn.block[0] == user:
                turn.block = None
        self.uses[serial, name, number] = cost
        if limit.rate is not None:
            limit.rate.take(self.now_ms, cost)
        return True

    def give_back(self, serial: int, name: str, number: int) -> None:
        """A use is over. It has cost what was expected."""
        cost = self.uses.pop((serial, name, number), 0)
        limit = self.limit_of(self.running[serial][0], name)
        if cost and limit is not None and limit.budget is not None:
            limit.budget.charge(self.wall_ms, cost)

    # ---- what else happens to tasks

    def turns_of(self, queue: str) -> ModelTurns:
        return self.turns.setdefault(queue, ModelTurns())

    def default_waits(self, queue: str) -> bool:
        """Whether a task without a fairness key is ready."""
        ready = self.ready.values()
        return any(task.queue == queue and not task.needs.fairness_key for task in ready)

    def submit(self, task: ModelTask, *, later: bool) -> list[int]:
        """Take a new task in; return the serials of the tasks that are cancelled."""
        needs, running = task.needs, {serial: one for serial, (one, _) in self.running.items()}
        same_key = sorted(
            serial
            for serial, one in (self.ready | self.later | running).items()
            if needs.concurrency_key
            and one.type == task.type
            and (one.queue, one.needs.concurrency_key) == (task.queue, needs.concurrency_key)
        )
        is_full = len(same_key) >= needs.concurrency_limit
        leaving: list[int] = []
        match Strategy(needs.concurrency_strategy):
            case Strategy.CANCEL_NEWEST if is_full:
                return [task.serial]
            case Strategy.CANCEL_OLDEST if is_full:
                leaving = same_key[:1]
            case Strategy.REPLACE:
                leaving = [serial for serial in same_key if serial not in running]
        if later:
            self.later[task.serial] = task
        else:
            self.arrive(task)
        for serial in leaving:
            if serial in self.ready:
                self.withdraw(serial)
            elif serial in self.later:
                del self.later[serial]
            else:
                self.end(serial, None)
        return leaving

    def line_up(self, tasks: list[ModelTask]) -> None:
        """Admit the tasks of each ordered key, oldest first, while their own limits have room."""
        lines: dict[tuple[str, str], list[ModelTask]] = {}
        for task in sorted(tasks, key=lambda one: one.serial):
            if task.needs.concurrency_strategy in ORDERED:
                lines.setdefault((task.queue, task.needs.concurrency_key), []).append(task)
        self.behind = set()
        for line in lines.values():
            waiting = [one for one in line if one.serial not in self._admitted]
            while waiting and len(line) - len(waiting) < waiting[0].needs.concurrency_limit:
                self._admitted.add(waiting.pop(0).serial)
            self.behind.update(one.serial for one in waiting)

    def arrive(self, task: ModelTask) -> None:
        """A task has become ready."""
        tenant = task.needs.fairness_key
        waits = any(
            one.queue == task.queue and one.needs.fairness_key == tenant
            for one in self.ready.values()
        )
        if not waits:
            self.turns_of(task.queue).arrive(tenant, self.default_waits(task.queue))
        self.ready[task.serial] = task

    def withdraw(self, serial: int) -> None:
        """A ready task is ready no more, and was not handed out."""
        self._rest(self.ready.pop(serial).queue)

    def end(self, serial: int, charges: dict[str, int] | None, returned: bool = False) -> None:
        """A task runs no more. Without charges it has cost what was expected, but nothing if its
        worker gave it back."""
        for one in [one for one in self.uses if one[0] == serial]:
            self.give_back(*one)
        task, _ = self.running.pop(serial)
        for name, cost in task.demands.limits:
            limit = self.limit_of(task, name)
            if limit is not None and limit.budget is not None:
                usual = 0 if returned else cost
                limit.budget.charge(self.wall_ms, (charges or {}).get(name, usual))

    def turn_budgets_over(self) -> None:
        """Note which periods have begun for keys of which something is in use or spent: wall time
        may go back, the periods of these do not."""
        for name, limit in self.limits.items():
            for value, key in limit.keys.items():
                budget = key.budget
                if budget is not None and budget.period_ms:
                    left = budget.left(self.wall_ms)
                    if left < budget.amount or self.of_limit(name, value):
                        budget.spent.setdefault(self.wall_ms // budget.period_ms, 0)

    def _rest(self, queue: str) -> None:
        if not any(task.queue == queue for task in self.ready.values()):
            self.turns_of(queue).rest()


def meets(labels: dict[str, str], term: Term) -> bool:
    """Return whether labels meet a term; AT_LEAST compares whole numbers here."""
    value = labels.get(term.label)
    if term.op == Op.NOT_EQUAL:
        return value not in term.values
    if value is None:
        return False
    if term.op == Op.AT_LEAST:
        return int(value) >= int(term.values[0])
    return term.op == Op.EXISTS or value in term.values
