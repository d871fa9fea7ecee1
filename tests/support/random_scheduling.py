"""Random scheduling commands, most of which are valid in a given state."""

from __future__ import annotations

from random import Random

from coord.core.base.request import RequestId
from coord.core.batch import Request
from coord.core.scheduling.commands import DeleteLimit, DrainWorker, PauseLimit, SetLimit, SetWorker
from coord.core.scheduling.needs import Demands, Needs, Strategy
from coord.core.scheduling.overrides import SetKeyBudget
from coord.core.sessions.commands import CloseSession, KeepAlive, OpenSession
from coord.core.tasks.attempts.spending import Charges
from coord.core.tasks.commands.claim import ClaimTasks
from coord.core.tasks.commands.limits import ChargeTask, ReturnLimit, TakeLimit
from coord.core.tasks.commands.match import MatchTasks, WaitingClaim
from coord.core.tasks.commands.priority import SetTaskPriority
from coord.core.tasks.commands.queues import DeleteQueue, PauseQueue, RedriveQueue, SetQueue
from coord.core.tasks.commands.reports import (
    CompleteItem,
    CompleteTasks,
    FailItem,
    FailTasks,
    ReleaseItem,
    ReleaseTasks,
)
from coord.core.tasks.commands.submit import CancelTask, RetryTask, SubmitTasks
from coord.core.tasks.family import Parent
from coord.core.tasks.spec import TaskSpec
from coord.core.tasks.states import TaskState
from coord.core.waits.commands import SignalTask, WaitTask

FEATURES = ("limits", "gangs", "resources", "keys", "fairness", "affinity", "options")
TASK_OPTIONS = (
    {"delay_ms": 300},
    {"total_timeout_ms": 2_000},
    {"schedule_to_start_timeout_ms": 900},
    {"retention_ms": 1_000},
    {"idempotency_key": "once"},
    {"cache_ms": 2_000},
    {"priority": 1},
    {"type": "t"},
)
QUEUE_SETTINGS = (
    *[{"weights": {tenant: 2}} for tenant in ("", "a")],
    *[{"fairness_charge": number} for number in (1, 2, 3)],
    *[{"order": number} for number in (1, 2, 3)],
    *[{"placement": number} for number in (1, 2, 3, 4)],
    {"order": 3, "speeds": (100, 200)},
    {"quota_tasks": 20, "policy": 2},
    {"retries_per_minute": 2},
    {"events_topic": "events"},
)
SLOT_SETTINGS = ({"slots": 1}, {"slots": 1}, {"slots": 3}, {"slots": 8})
LIMIT_SETTINGS = (
    *SLOT_SETTINGS,
    *[{"has_rate": True, "rate": rate, "period_ms": 1_000, "burst": rate} for rate in (1, 3)],
    {"budget": 2},
    {"budget": 20, "budget_period_ms": 2_000},
    {"has_breaker": True, "failures_permille": 500, "min_calls": 1, "open_ms": 500},
)


def gang_of(task) -> int:
    """Return the serial of the first task of this task's gang, or 0."""
    return task.needs.demands.gang if task.needs and task.needs.demands else 0


class Workload:
    """The requests of one namespace.

    Each workload uses some features and actions heavily and others not at all (swarm testing). An
    even mix would rarely reach a state in which only two or three features interact."""

    def __init__(self, rng: Random, state, namespace: str) -> None:
        self.rng, self.pick, self.state, self.namespace = rng, rng.choice, state, namespace
        self.queues = self.pick([("q",), ("q", "r")])
        self.limits = self.pick([("l",), ("l", "m")])
        self.limit_settings = self.pick([SLOT_SETTINGS, LIMIT_SETTINGS])
        self.limit_labels = self.pick([("tenant",), ("tenant", "tenant", "user", "")])
        self.shares = {feature: self.pick([0, 0.3, 0.8]) for feature in FEATURES}
        self.shares["limits"] = self.pick([0, 0.5, 1, 1])
        self.shares["gangs"] = self.pick([0, 0.5, 0.8])
        self.weights = {
            self.submit: 4,
            self.claim: self.pick([1, 4]),
            self.match: self.pick([2, 6]),
            self.end_attempt: self.pick([1, 4]),
            self.continue_attempt: self.pick([0, 5]),
            self.set_limit: self.pick([2, 6]) * self.shares["limits"],
            self.manage_limit: self.pick([0, 2]) * self.shares["limits"],
            self.manage_queue: self.pick([0, 2]),
            self.manage_task: self.pick([0, 2]),
            self.manage_worker: self.pick([0, 2]),
        }
        self.sequence = 0

    def next_request(self) -> Request:
        """Return a request, after replacing any worker or limit that is missing."""
        if len(self.sessions()) < 2:
            return self.open_session()
        for name in self.limits:
            if (self.namespace, name) not in self.state.parts["scheduling"].limits:
                return self.set_limit(name)
        (action,) = self.rng.choices(list(self.weights), list(self.weights.values()))
        return action() or self.submit()

    def request(self, command, session_id=0):
        request_id = self.request_id(session_id) if session_id else None
        return Request(command, request_id, namespace=self.namespace)

    def request_id(self, session_id):
        self.sequence += 1
        return RequestId(session_id, self.pick([0, 0, self.sequence]), max(0, self.sequence - 8))

    def uses(self, feature):
        return self.rng.random() < self.shares[feature]

    def sessions(self):
        return [
            one.session_id
            for one in self.state.sessions.values()
            if one.namespace == self.namespace and one.expires_at_ms > self.state.now_ms
        ]

    def task_in(self, *states):
        tasks = [one for one in self.state.tasks.values() if one.queue[0] == self.namespace]
        return self.pick([one for one in tasks if one.state in states] or [None])

    # ---- tasks

    def spec(self, plain=False):
        """A `plain` task has nothing that the members of a gang may not have."""
        pick, options = self.pick, {}
        limits = tuple((name, pick([1, 1, 1, 2])) for name in self.limits if self.uses("limits"))
        demands = Demands(resources=(("gpu", 1),) if self.uses("resources") else (), limits=limits)
        needs = Needs(demands if any(demands) else None)
        if self.uses("fairness"):
            needs = needs._replace(fairness_key=pick("ab"))
        if not plain and self.uses("options"):
            options = pick(TASK_OPTIONS)
        if not plain and self.uses("keys"):
            strategy = int(pick(list(Strategy)))
            needs = needs._replace(
                concurrency_key=pick("kkj"),
                concurrency_limit=1 if strategy >= Strategy.ORDERED else pick([1, 2]),
                concurrency_strategy=strategy,
            )
            if strategy != Strategy.CANCEL_NEWEST and self.uses("options"):
                options = {"debounce_ms": 200, "debounce_max_wait_ms": pick([0, 500])}
        if not plain and self.uses("affinity"):
            needs = needs._replace(affinity_key=pick("xy"), affinity_wait_ms=pick([100, 5_000]))
        return TaskSpec(
            pick(self.queues),
            b"",
            max_attempts=pick([1, 3]),
            labels={"tenant": pick("aab"), "user": pick("ab")},
            needs=needs if any(needs) else None,
            **options,
        )

    def submit(self):
        if self.uses("gangs"):
            return self.request(SubmitTasks([self.spec(plain=True)] * self.pick([2, 3]), gang=True))
        return self.request(SubmitTasks([self.spec() for _ in range(self.pick([1, 1, 3]))]))

    def claim(self):
        command = ClaimTasks(self.queues, self.pick([1, 3]), self.pick([1_000, 60_000]))
        return self.request(command, self.pick(self.sessions()))

    def match(self):
        queue = self.pick(self.queues)
        command = ClaimTasks((queue,), 2, self.pick([1_000, 60_000]))
        claims = tuple(WaitingClaim(self.request_id(one), command) for one in self.sessions())
        return self.request(MatchTasks(queue, claims))

    def end_attempt(self):
        pick, task = self.pick, self.task_in(TaskState.CLAIMED)
        if task is None:
            return self.pick([self.claim, self.match])()
        lease, fault = (task.task_id, task.token), pick([False, True])
        commands = [
            CompleteTasks([CompleteItem(*lease, b"")]),
            FailTasks([FailItem(*lease, "", pick([True, False]), pick([1, 500]), fault=fault)]),
            ReleaseTasks([ReleaseItem(*lease, pick([0, 100]), "", pick(["", "", "code"]))]),
            WaitTask(*lease, f"wait-{task.token}", ("go",), pick([None, 300]), pick([False, True])),
        ]
        return self.request(pick(commands), task.lease.session_id)

    def continue_attempt(self):
        pick, task = self.pick, self.task_in(TaskState.CLAIMED)
        if task is None:
            return self.pick([self.claim, self.match])()
        lease, limit, child = (task.task_id, task.token), pick(self.limits), self.spec()
        child.labels = {}  # it inherits them, and so uses the next depth of its parent's keys
        commands = [
            TakeLimit(*lease, limit, pick([1, 2]), 1),
            ReturnLimit(*lease, limit, pick([1, 2]), pick([0, 1, 2])),
            ChargeTask(*lease, Charges(((limit, pick([1, 3, 9])),), ())),
            *[SubmitTasks([child], parent=Parent(*lease, called)) for called in (False, True)],
        ]
        return self.request(pick(commands), task.lease.session_id)

    def manage_task(self):
        commands = []
        if task := self.task_in(TaskState.READY, TaskState.SCHEDULED):
            commands.append(SetTaskPriority(task.task_id, self.pick([0, 2])))
        if task := self.task_in(TaskState.READY, TaskState.CLAIMED, TaskState.SUSPENDED):
            commands.append(CancelTask(task.task_id))
        # Retrying a gang member that never started is valid, but once the other members have
        # started, `check_state` rejects the result ("a gang begins as a whole").
        task = self.task_in(TaskState.DEAD, TaskState.CANCELLED)
        if task and (task.token or not gang_of(task)):
            commands += [RetryTask(task.task_id), RedriveQueue(task.queue[1], 9)]
        if task := self.task_in(TaskState.SUSPENDED):
            commands += [SignalTask(task.task_id, "go", b"", f"signal-{task.token}")] * 2
        return self.request(self.pick(commands)) if commands else None

    # ---- limits, queues and workers

    def set_limit(self, name=None):
        by, settings = self.pick(self.limit_labels), self.pick(self.limit_settings)
        return self.request(
            SetLimit(name or self.pick(self.limits), by=by, window_ms=1_000, **settings)
        )

    def manage_limit(self):
        pick, name = self.pick, self.pick(self.limits)
        limit = self.state.parts["scheduling"].limits[self.namespace, name]
        commands = [DeleteLimit(name), PauseLimit(name, pick([0, 500]))]
        if limit.by:
            commands.append(PauseLimit(name, pick([0, 500]), "a"))
        if limit.by and limit.budget:
            commands += [SetKeyBudget(name, pick("ab"), pick([None, 1, 30]))] * 3
        return self.request(pick(commands))

    def manage_queue(self):
        pick, queue = self.pick, self.pick(self.queues)
        commands = [SetQueue(queue, **pick(QUEUE_SETTINGS))] * 6
        commands.append(PauseQueue(queue, pick([False, False, True])))
        commands.append(DeleteQueue(queue, force=True, limit=pick([1, 3, 100])))
        return self.request(pick(commands))

    def open_session(self):
        pick, nonce = self.pick, self.rng.randbytes(8)
        ttl_ms, slots = pick([5_000, 600_000, 600_000]), pick([1, 2, 4])
        return self.request(
            OpenSession(ttl_ms, nonce, "worker", pick("abc"), {}, self.queues, slots)
        )

    def manage_worker(self):
        pick, session_id = self.pick, self.pick(self.sessions())
        offers = [
            SetWorker(resources={"gpu": pick([1, 3])}, slots=pick([1, 4])),
            SetWorker(("", "t"), resources={"gpu": 2}, version=pick(["v1", "v2"])),
        ]
        commands = [
            CloseSession(session_id),
            DrainWorker(session_id, pick([False, True])),
            KeepAlive(session_id, pick([(), ("t1",)])),
        ]
        requests = [self.request(one, session_id) for one in offers]
        return pick([*requests, *map(self.request, commands), self.open_session()])
