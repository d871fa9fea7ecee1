"""Requests of every kind that feature level 7 knows: the log that is recorded from that level on.

A release runs this module, in the process of `log_tool.py`. The load reads the release's state to
find tasks that are held and workflows that are running, so that most requests succeed."""

from __future__ import annotations

from hashlib import sha256
from typing import Any

from varied_load import QUEUES, Load, Made

from coord.core.workflows.definitions.model import Approval
from coord.node.codec.envelope import NamespacedItem
from coord.node.codec.kinds import CommandKind as Kind
from coord.pb import (
    auth_pb2,
    cluster_pb2,
    journal_pb2,
    scheduling_pb2,
    task_pb2,
    wait_pb2,
)
from coord.pb import workflow_pb2 as flow

FLOW_QUEUE = "flows"
LIMITS = ("api", "tokens")
USERS = ("ann", "bob")
SIGNALS = ("go", "stop")
ADMIN = "user:admin"
GUARDED_FROM = 200  # the entry that turns the access rules on


def without_session(item: Any) -> Any:
    return item._replace(session_id=0, sequence=0, acked_below=0)


class FullLoad(Load):
    """Adds scheduling, steps, waits, workflows, namespaces and access rules."""

    def __init__(self, seed: int, level: int, state: Any) -> None:
        super().__init__(seed, level)
        self.state = state
        self.flows = state.parts["workflows"]
        self.digests: list[str] = []
        self.secrets = 0
        self.join_secret = bytes(32)
        self.api_tokens: list[str] = []
        self.owners: dict[int, str] = {}  # principals by session
        self.makers += [
            (8, self.set_limit),
            (1, self.delete_limit),
            (2, self.pause_limit),
            (4, self.set_worker),
            (2, self.drain_worker),
            (5, self.take_limit),
            (4, self.return_limit),
            (5, self.match),
            (35, self.claim_nodes),
            (30, self.commit),
            (25, self.write_journal),
            (8, self.wait),
            (8, self.signal_task),
            (6, self.define),
            (1, self.delete_definition),
            (12, self.start),
            (6, self.signal_workflow),
            (5, self.decide),
            (4, self.control),
            (8, self.control_node),
            (2, self.upgrade),
            (2, self.set_quota),
            (30, self.manage_access),
        ]

    # ---- entries

    def next_entry(self) -> tuple[int, int, list[Any]]:
        now_ms, wall_ms, items = super().next_entry()
        if items and self.number % 30:  # the largest entries stay as they are
            items += [self.any_item() for _ in range(4)]
        if self.number == 1:
            items += [self.item(*self.set_limit(name)) for name in LIMITS]
        if self.number == GUARDED_FROM:
            items += [without_session(self.item(*made)) for made in self.bootstrap()]
        self.pending = [self.addressed(item) for item in items]
        return now_ms, wall_ms, self.pending

    def addressed(self, item: Any) -> Any:
        """Give a request its caller, and sometimes another namespace."""
        r = self.random
        if item.kind == Kind.MATCH_TASKS:
            return without_session(item)
        item = item._replace(principal=self.caller(item.session_id))
        if item.session_id or self.number in (1, GUARDED_FROM) or r.random() < 0.85:
            return item
        return NamespacedItem(*item[:6], namespace="team")

    def caller(self, session_id: int) -> str:
        """Return the owner of a session most of the time, otherwise any caller."""
        r = self.random
        if self.number <= GUARDED_FROM:
            return ""
        if session_id in self.owners and r.random() < 0.95:
            return self.owners[session_id]
        others = [f"user:{name}" for name in USERS] + self.api_tokens[-2:]
        return ADMIN if r.random() < 0.6 else r.choice(others)

    def learn(self, replies: list[Any]) -> None:
        super().learn(replies)
        for item, reply in zip(self.pending, replies, strict=True):
            name = type(reply).__name__
            if name != "Rejected":
                self.counts[f"accepted {Kind(item.kind).name}"] += 1
            if name == "DefinitionPut":
                self.digests.append(reply.digest)
            elif name == "TokenCreated":
                self.api_tokens.append(f"token:{reply.token_id}")
            elif name == "SessionOpened":
                self.owners[reply.session_id] = item.principal
        for workflow in self.flows.workflows.values():
            self.counts[f"workflow {workflow.state.name}"] += 1

    def held(self) -> tuple[str, int]:
        live = [task for task in self.claimed() if task.queue[1] != "mass"]
        if not live or self.random.random() < 0.15:
            return super().held()
        task = self.random.choice(live)
        return task.task_id, task.token

    def claimed(self) -> list[Any]:
        queues = self.state.queues.values()
        return [self.state.tasks[serial] for queue in queues for serial in sorted(queue.claimed)]

    def of_holder(self) -> dict[str, Any]:
        task_id, token = self.held()
        return {"task_id": task_id, "fencing_token": token}

    def rarely(self, value: Any, usual: Any = 0) -> Any:
        return value if self.random.random() < 0.2 else usual

    # ---- scheduling

    def open_session(self) -> Made:
        kind, request = super().open_session()
        request.queues.append(FLOW_QUEUE)
        return kind, request

    def needs(self) -> Any:
        r = self.random
        key = {"concurrency_key": r.choice("kl"), "concurrency_limit": r.choice((1, 2))}
        return scheduling_pb2.Needs(
            fairness_key=r.choice(("", "a", "b")),
            **r.choice(
                (
                    {"limits": {r.choice(LIMITS): r.choice((1, 2))}},
                    {"limits": {r.choice(LIMITS): 1}},
                    {"resources": {"gpu": 1}},
                    {"requirements": [{"label": "zone", "op": 1, "values": ["x"]}]},
                    {"affinity_key": r.choice("xy"), "affinity_wait_ms": 500},
                    {**key, "concurrency_strategy": r.randrange(4)},
                    key,
                )
            ),
        )

    def spec(self) -> Any:
        spec = super().spec()
        if self.random.random() < 0.4:
            spec.needs.CopyFrom(self.needs())
        spec.schedule_to_start_timeout_ms = self.rarely(8_000)
        spec.retry_jitter_permille = self.rarely(500)
        spec.deadline_ms, spec.weight, spec.size = (self.rarely(n) for n in (4_000, 3, 20))
        return spec

    def submit(self) -> Made:
        if self.random.random() < 0.9:
            return super().submit()
        spec = task_pb2.TaskSpec(queue=self.random.choice(QUEUES), type="gang")
        return Kind.SUBMIT_TASKS, task_pb2.SubmitRequest(tasks=[spec] * 2, gang=True)

    def fail(self) -> Made:
        kind, request = super().fail()
        (item,) = request.items
        item.fault, item.error_class = self.random.random() < 0.5, self.random.randrange(4)
        item.charges["tokens"] = self.random.randrange(20)
        return kind, request

    def retry(self) -> Made:
        dead = [f"t{serial}" for one in self.state.queues.values() for serial in sorted(one.dead)]
        task_id = self.random.choice([*dead[-5:], self.task()])
        return Kind.RETRY_TASK, task_pb2.RetryTaskRequest(task_id=task_id)

    def set_queue(self) -> Made:
        r = self.random
        kind, request = super().set_queue()
        request.order, request.fairness_charge = r.randrange(3), r.randrange(4)
        request.placement, request.ageing_ms = r.randrange(6), self.rarely(1_000)
        request.retries_per_minute = self.rarely(30)
        request.weights["a"] = r.choice((1, 3))
        return kind, request

    def set_limit(self, name: str = "") -> Made:
        r = self.random
        breaker = {"failures_permille": 500, "min_calls": 2, "open_ms": 1_000, "window_ms": 5_000}
        return Kind.SET_LIMIT, scheduling_pb2.SetLimitRequest(
            name=name or r.choice(LIMITS),
            slots=r.randint(2, 6),
            rate=self.rarely({"count": 3, "period_ms": 1_000}, None),
            budget=self.rarely({"amount": 30, "period_ms": 5_000}, None),
            breaker=self.rarely(breaker, None),
            by=self.rarely("k0", ""),
        )

    def delete_limit(self) -> Made:
        return Kind.DELETE_LIMIT, scheduling_pb2.DeleteLimitRequest(name=self.random.choice(LIMITS))

    def pause_limit(self) -> Made:
        name, for_ms = self.random.choice(LIMITS), self.random.choice((0, 800))
        return Kind.PAUSE_LIMIT, scheduling_pb2.PauseLimitRequest(name=name, for_ms=for_ms)

    def set_worker(self) -> Made:
        labels, resources = {"zone": self.random.choice("xy")}, {"gpu": self.random.randrange(4)}
        return Kind.SET_WORKER, scheduling_pb2.SetWorkerRequest(labels=labels, resources=resources)

    def drain_worker(self) -> Made:
        return Kind.DRAIN_WORKER, scheduling_pb2.DrainWorkerRequest(
            session_id=self.session(), draining=self.random.random() < 0.3
        )

    def take_limit(self) -> Made:
        return Kind.TAKE_LIMIT, scheduling_pb2.TakeLimitRequest(
            **self.of_holder(), name=LIMITS[0], use=1, cost=1, wait_ms=self.rarely(500)
        )

    def return_limit(self) -> Made:
        return Kind.RETURN_LIMIT, scheduling_pb2.ReturnLimitRequest(
            **self.of_holder(), name=LIMITS[0], use=1, outcome=self.random.randrange(3), charge=2
        )

    def match(self) -> Made:
        queue = self.random.choice(QUEUES)
        raw = task_pb2.ClaimRequest(queues=[queue], max_tasks=2, lease_ttl_ms=5_000)
        request = task_pb2.MatchRequest(queue=queue)
        for session_id in (*self.sessions[-3:], 1):  # the first session has ended long ago
            principal = self.caller(0 if session_id == 1 else session_id)
            request.claims.add(
                session_id=session_id, request=raw.SerializeToString(), principal=principal
            )
        return Kind.MATCH_TASKS, request

    # ---- steps and waits

    def write_journal(self) -> Made:
        r = self.random
        state = r.choice(("STEP", "STEP", "EFFECT_BEGUN", "EFFECT_DONE", "EFFECT_NOT_DONE"))
        item = journal_pb2.JournalItem(
            **self.of_holder(),
            state=f"JOURNAL_STATE_{state}",
            key=f"s{r.randrange(4)}" if state == "STEP" else f"e{r.randrange(2)}",
            outcome=r.randbytes(8) if state in ("STEP", "EFFECT_DONE") else b"",
            repeatable=state == "EFFECT_BEGUN" and r.random() < 0.3,
        )
        return Kind.WRITE_JOURNAL, journal_pb2.WriteJournalRequest(items=[item])

    def wait(self) -> Made:
        r = self.random
        return Kind.WAIT_TASK, wait_pb2.SuspendRequest(
            **self.of_holder(),
            key=f"w{r.randrange(2)}",
            signals=SIGNALS[: r.randrange(3)],
            timeout_ms=r.choice((300, 4_000)),
            keep_concurrency=r.random() < 0.3,
        )

    def signal_task(self) -> Made:
        r = self.random
        waiting = [f"t{serial}" for one in self.state.queues.values() for serial in one.suspended]
        return Kind.SIGNAL_TASK, wait_pb2.SignalRequest(
            task_id=r.choice([*sorted(waiting), self.held()[0]]),
            name=r.choice(SIGNALS),
            value=b"v",
            signal_id=r.choice(("", "once")),
        )

    # ---- workflows

    def task_node(self) -> Any:
        r = self.random
        spec = {"queue": FLOW_QUEUE, "max_attempts": r.choice((1, 3)), "backoff_initial_ms": 100}
        needs = self.needs() if r.random() < 0.1 else None
        return flow.TaskNode(task={**spec, "needs": needs, "on_exhausted": self.rarely(2)})

    def node(self, name: str, before: list[str]) -> Any:
        """Draw a node of any kind that follows some of the nodes before it."""
        r = self.random
        sources = r.sample(before, min(len(before), r.choice((1, 1, 2))))
        after = [flow.Edge(node=source, on=self.rarely(r.randrange(4))) for source in sources]
        node = flow.NodeSpec(name=name, after=after, join=self.rarely(1) if after else 0)
        fact = {"name": "n", "comparison": "COMPARISON_GREATER_OR_EQUAL", "value": {"number": 2}}
        timing = {"timeout_ms": r.choice((2_000, 20_000))}
        kind = r.choice(("task", "task", "map", "map", "loop", "wait", "approve", "child"))
        if kind == "wait":
            on_timeout = self.rarely(0, flow.ON_TIMEOUT_GO_ON)
            node.wait.CopyFrom(flow.WaitNode(signals=SIGNALS[:1], on_timeout=on_timeout, **timing))
        elif kind == "approve":
            node.approve.CopyFrom(flow.ApprovalNode(starter_may_decide=True, **timing))
        elif kind == "child" and self.digests:
            node.workflow.digest, node.workflow.abandon = self.digests[0], r.random() < 0.2
        else:
            node.task.CopyFrom(self.task_node())
            if r.random() < 0.4:
                node.compensate.task.queue = FLOW_QUEUE
        if kind == "map" and sources:
            node.map.CopyFrom(flow.MapSpec(over=sources[0], window=2, tolerate_permille=500))
        elif kind == "loop":
            until = flow.Condition(fact={"node": name, **fact})
            node.loop.CopyFrom(flow.LoopSpec(until=until, max_iterations=3))
        elif sources and r.random() < 0.2:
            node.when.CopyFrom(flow.Condition(fact={"node": sources[0], **fact}))
        return node

    def define(self) -> Made:
        r = self.random
        names = list("abcde"[: r.randint(2, 5)])
        nodes = [flow.NodeSpec(name="a", task=self.task_node())]
        nodes += [self.node(name, names[:at]) for at, name in enumerate(names) if at]
        definition = flow.WorkflowDefinition(
            name=r.choice(("one", "two")), nodes=nodes, deadline_ms=self.rarely(15_000)
        )
        return Kind.PUT_DEFINITION, flow.PutDefinitionRequest(definition=definition)

    def digest(self) -> str:
        return self.random.choice(self.digests[-8:]) if self.digests else "one"

    def delete_definition(self) -> Made:
        return Kind.DELETE_DEFINITION, flow.DeleteDefinitionRequest(digest=self.digest())

    def start(self) -> Made:
        r = self.random
        return Kind.START_WORKFLOW, flow.StartWorkflowRequest(
            id=r.choice(("", f"w{self.number}", f"w{self.number - 1}")),
            definition=self.digest(),
            input=b"{}",
            attributes={"customer": flow.FactValue(text=r.choice("xy"))},
            retention_ms=self.rarely(5_000),
        )

    def workflow(self) -> str:
        recent = [one.name[1] for one in self.flows.workflows.values()][-8:]
        return self.random.choice(recent or ["none"])

    def claim_nodes(self) -> Made:
        return Kind.CLAIM_TASKS, task_pb2.ClaimRequest(
            queues=[FLOW_QUEUE], max_tasks=2, lease_ttl_ms=10_000, worker="w"
        )

    def signal(self) -> Any:
        return flow.WorkflowSignal(name=SIGNALS[0], value=b"v", id=self.rarely("once", ""))

    def outcome(self) -> dict[str, Any]:
        """Draw the facts and the map items with which a node ends."""
        items = [flow.MapItem(payload=b"%d" % at) for at in range(self.random.choice((0, 1, 3)))]
        return {"facts": {"n": flow.FactValue(number=self.random.randint(1, 3))}, "items": items}

    def commit(self) -> Made:
        nodes = [task for task in self.claimed() if task.flow is not None]
        if not nodes:
            return self.claim_nodes()
        task = self.random.choice(nodes)
        commit = flow.Commit(**self.outcome(), signals=self.rarely([self.signal()], []))
        if self.random.random() < 0.15:
            commit.children.extend([self.node("x", []), self.node("y", ["x"])])
        item = task_pb2.CompleteItem(
            task_id=task.task_id,
            fencing_token=task.token,
            result=b"%d" % self.number,
            commit=self.rarely(None, commit),
        )
        return Kind.COMPLETE_TASKS, task_pb2.CompleteRequest(items=[item])

    def signal_workflow(self) -> Made:
        request = flow.SignalWorkflowRequest(id=self.workflow(), signal=self.signal())
        return Kind.SIGNAL_WORKFLOW, request

    def open_approval(self) -> dict[str, str]:
        """Pick an approval that waits for a decision, if there is one."""
        found = [
            {"id": one.name[1], "node": spec.name}
            for one in list(self.flows.workflows.values())[-20:]
            for at, spec in enumerate(self.flows.graph(one).nodes)
            if isinstance(spec.does, Approval)
            and (node := self.flows.nodes.get((one.serial, at))) is not None
            and node.state.name == "OPEN"
        ]
        return self.random.choice(found or [{"id": self.workflow(), "node": "b"}])

    def decide(self) -> Made:
        approve = self.random.random() < 0.7
        return Kind.DECIDE, flow.DecideRequest(**self.open_approval(), approve=approve, by="ann")

    def control(self) -> Made:
        r = self.random
        return Kind.CONTROL_WORKFLOW, flow.ControlWorkflowRequest(
            id=self.workflow(), control=r.randint(1, 3), reason="why", grace_ms=r.choice((0, 500))
        )

    def control_node(self) -> Made:
        r = self.random
        control = r.choice(("RETRY", "SKIP", "COMPLETE"))
        return Kind.CONTROL_NODE, flow.ControlNodeRequest(
            id=self.workflow(),
            node=r.choice("aabc"),
            control=f"NODE_CONTROL_{control}",
            **(self.outcome() if control == "COMPLETE" else {}),
        )

    def upgrade(self) -> Made:
        request = flow.UpgradeWorkflowRequest(id=self.workflow(), definition=self.digest())
        return Kind.UPGRADE_WORKFLOW, request

    # ---- quotas and access rules

    def set_quota(self) -> Made:
        if self.random.random() < 0.4:
            return Kind.SET_QUOTA, cluster_pb2.SetQuotaRequest(limit_bytes=self.rarely(1 << 30))
        request = cluster_pb2.SetNamespaceQuotaRequest(namespace="team", limit_tasks=5)
        return Kind.SET_NAMESPACE_QUOTA, request

    def secret(self) -> bytes:
        self.secrets += 1
        return sha256(b"%d" % self.secrets).digest()

    def user(self, name: str, *, disabled: bool = False) -> Made:
        roles = ("worker", "submitter", *(["operator"] if name == USERS[0] else []))
        bindings = [auth_pb2.Binding(role=role) for role in roles]
        request = auth_pb2.PutUserRequest(name=name, bindings=bindings, disabled=disabled)
        return Kind.PUT_USER, request

    def bootstrap(self) -> list[Made]:
        request = auth_pb2.BootstrapRequest(secret_hash=self.secret())
        return [(Kind.BOOTSTRAP, request), *map(self.user, USERS)]

    def manage_access(self) -> Made:
        r = self.random
        if self.number <= GUARDED_FROM:
            return self.start()
        rules = [auth_pb2.Rule(verb="manage", thing="queue", first=b"a", end=b"b")]
        token_id = r.choice(self.api_tokens[-2:] or ["token:k1"]).removeprefix("token:")
        note = auth_pb2.AuditNote(principal=ADMIN, action="login", outcome="OK", times=1)
        match r.randrange(12):
            case 0 | 1:
                return self.user(r.choice(USERS), disabled=r.random() < 0.4)
            case 2:
                return Kind.DELETE_USER, auth_pb2.DeleteUserRequest(name=USERS[1])
            case 3:
                return Kind.PUT_ROLE, auth_pb2.PutRoleRequest(name="custom", rules=rules)
            case 4:
                return Kind.DELETE_ROLE, auth_pb2.DeleteRoleRequest(name="custom")
            case 5 | 6 | 7:
                subject = r.choice(({}, {"node_id": "n4"}, self.of_holder()))
                secret = self.secret()
                self.join_secret = secret if "node_id" in subject else self.join_secret
                return Kind.CREATE_TOKEN, auth_pb2.CreateTokenRequest(
                    secret_hash=secret, ttl_ms=60_000, **subject
                )
            case 8:
                return Kind.REVOKE_TOKEN, auth_pb2.RevokeTokenRequest(id=token_id)
            case 9:
                return Kind.USE_JOIN_TOKEN, auth_pb2.UseJoinTokenRequest(
                    secret_hash=self.join_secret, node_id="n4", key_hash=bytes(32)
                )
            case 10:
                return Kind.REVOKE_CERTIFICATE, auth_pb2.RevokeCertificateRequest(
                    serial=f"{self.number:x}", until_unix_ms=self.wall_ms + 60_000
                )
            case _:
                return Kind.RECORD_AUDIT, auth_pb2.RecordAuditRequest(notes=[note])
