"""Realistic data for the dashboard's tests and screenshots: a support desk run by agents.

`showcase` and `hostile_data` fill any cluster. Without endpoints, they use the running
`coord.testing.LocalCluster`."""

from __future__ import annotations

import asyncio
import json
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import dataclass
from typing import Any, Literal

from pydantic import BaseModel, Field

from agentnode import Agent, Context, Node, Results, approve, days
from agentnode.config import WorkerConfig
from agentnode.runners.in_process import RegistryRunner
from agentnode.worker.worker import Worker
from coord.client import Breaker, Budget, Client, Rate, TaskSpec, TaskState

HOSTILE = (
    "\"'></textarea></title></svg><img src=x onerror=alert(1) injected>{{7*7}}&lt;?a=b#/../%2F"
)
"""Breaks out of attributes, elements, templates and URLs wherever it is not escaped."""

SOURCES = 24
STALLED_FROM = 18  # sources of the running report from this number on never finish
_DAY_MS = 86_400_000
_TOOLS = ("search_orders", "read_policy", "draft_reply")
_CONFIGURATIONS = (
    {"model": "small-2", "temperature": 0.7, "max_tokens": 1024, "tools": _TOOLS[:2]},
    {"model": "large-3", "temperature": 0.7, "max_tokens": 2048, "tools": _TOOLS[:2]},
    {"model": "large-3", "temperature": 0.2, "max_tokens": 2048, "tools": _TOOLS},
)


class RefundDecision(BaseModel):
    amount: int = Field(ge=0, le=5_000, description="In euros. It may be less than requested.")
    method: Literal["original payment", "store credit"] = "original payment"
    notify_customer: bool = True
    note: str = Field("", description="Added to the customer's record.")


agent = Agent(queue="agents")
_KEPT: dict[str, Any] = {"retention_ms": _DAY_MS}


async def search_orders(customer: str) -> list[str]:
    await asyncio.sleep(0.02)
    return [f"{customer}-1042", f"{customer}-1187"]


async def ask_model(prompt: str) -> str:
    await asyncio.sleep(0.05)
    return "Your replacement ships tomorrow."


@agent.task(queue="tools", **_KEPT)
async def read_policy(topic: str) -> str:
    return f"{topic}: 30 days, with the receipt"


@agent.task(limits={"model-api": 1, "tokens": 2_000}, **_KEPT)
async def answer_ticket(ctx: Context, customer: str, text: str, stall: bool = False) -> str:
    orders = await ctx.step(search_orders, customer)
    ctx.emit(f"Found {len(orders)} orders of {customer}.\n")
    policy = await ctx.call(read_policy, "returns")
    reply = await ctx.step(ask_model, f"{text} {policy}")
    ctx.charge("tokens", 1_840)
    ctx.emit("Drafting a reply...\n")
    if stall:
        ctx.report_progress(0.6)
        await asyncio.Event().wait()
    return reply


@agent.task(**_KEPT)
async def await_customer(ctx: Context, ticket: int) -> str:
    return str(await ctx.wait("reply"))


@agent.task(queue="tools", max_attempts=3, backoff_initial_ms=10, **_KEPT)
async def sync_crm(customer: str) -> None:
    raise ConnectionError("crm.example.com answered 503 Service Unavailable")


@agent.task()
async def find_sources(topic: str) -> list[str]:
    return [f"{topic}/{number}" for number in range(SOURCES)]


@agent.task(queue="tools")
async def read_source(url: str) -> int:
    topic, _, number = url.rpartition("/")
    if topic == "battery recycling" and int(number) >= STALLED_FROM:
        await asyncio.Event().wait()
    return 900 + 37 * int(number)


@agent.task()
async def outline(topic: str) -> list[str]:
    return ["Market", "Regulation", "Outlook"]


@agent.task()
async def write_report(sections: list[str], words: Results[int]) -> str:
    return f"{len(sections)} sections from {len(words)} sources"


@agent.task(queue="tools")
async def publish(report: str) -> str:
    return "https://reports.example.com/2041"


@agent.workflow()
def research(topic: str) -> Node[str]:
    words = read_source.map(find_sources.node(topic).items, window=8)
    return publish.node(write_report.node(outline.node(topic), words))


@agent.task()
async def assess_claim(order: int) -> str:
    return (
        f"Order {order} arrived with a cracked screen. The photos match the carrier's damage "
        "report, and the customer has no earlier claims.\n\nRecommendation: refund 480 euros."
    )


@agent.task(queue="tools", max_attempts=1)
async def pay_refund(order: int) -> str:
    if order == 1013:
        raise ValueError("the card has expired")
    return f"refunded order {order}"


@agent.workflow()
def refund(order: int) -> Node[str]:
    review = approve(
        "review",
        question="Refund this order as the agent recommends?",
        answer=RefundDecision,
        timeout=days(2),
    ).after(assess_claim.node(order))
    return pay_refund.node(order).when(review.approved)


@agent.workflow()
def small_refund(order: int) -> Node[str]:
    return pay_refund.node(order).after(assess_claim.node(order))


@dataclass
class Showcase:
    """What `showcase` has created. `client` is an administrator's."""

    client: Client
    busy_worker: int = 0
    idle_worker: int = 0  # lacks the GPU that the tasks of "embeddings" need
    finished_task: str = ""  # has steps, a child, output and charges
    running_task: str = ""
    suspended_task: str = ""  # waits for the signal "reply"
    dead_task: str = ""  # after three attempts
    blocked_task: str = ""  # by the paused limit "mail-provider"
    paused_task: str = ""  # in the paused queue "exports"
    unplaced_task: str = ""  # in "embeddings"
    finished_workflow: str = "research-heat-pumps"
    running_workflow: str = "research-batteries"  # its map is partly done
    approval_workflow: str = "refund-1042"  # waits at the node "review"
    failed_workflow: str = "refund-1013"  # at the node "pay_refund"
    lock: str = "deploy/production"  # has two waiters
    key: str = "config/support-agent"  # has three versions


class _Filler:
    """Clients, workers and background calls that end together."""

    def __init__(self, stack: AsyncExitStack, endpoints: Any, credentials: Any) -> None:
        self._stack, self._endpoints, self._credentials = stack, endpoints, credentials

    async def client(self, name: str, **options: Any) -> Client:
        client = Client(
            self._endpoints,
            credentials=self._credentials,
            name=name,
            session_ttl_ms=120_000,
            timeout_ms=60_000,
            **options,
        )
        await self._stack.enter_async_context(client)
        await client.open_session()
        return client

    async def worker(self, name: str, **options: Any) -> int:
        client = await self.client(name, kind="worker", **options)
        config = WorkerConfig(name=name, drain_timeout_ms=0, lease_ttl_ms=120_000, **options)
        worker = Worker(client, RegistryRunner(agent.registry), config)
        running = asyncio.create_task(worker.run())

        async def stop() -> None:
            worker.stop()
            await running

        self._stack.push_async_callback(stop)
        return client.session_id

    async def contended_lock(self, client: Client, name: str, holders: Iterable[str]) -> None:
        first, *others = holders
        await (await self.client(first)).locks.acquire(name, holder=first)
        for count, holder in enumerate(others, 1):
            waiter = await self.client(holder)
            waiting = asyncio.create_task(
                waiter.locks.acquire(name, holder=holder, wait_ms=_DAY_MS)
            )
            self._stack.push_async_callback(_cancel, waiting)
            await _until(lambda: client.locks.get(name), lambda one, n=count: one.waiter_count == n)


async def _cancel(task: asyncio.Task[Any]) -> None:
    task.cancel()
    await asyncio.gather(task, return_exceptions=True)


async def _until(read: Callable[[], Awaitable[Any]], is_ready: Callable[[Any], object]) -> None:
    async with asyncio.timeout(120):
        while not is_ready(await read()):  # noqa: ASYNC110 - the cluster is polled
            await asyncio.sleep(0.05)


@asynccontextmanager
async def showcase(endpoints: Any = None, credentials: Any = None) -> AsyncIterator[Showcase]:
    """Fill a cluster. Its workers, locks and waiters stay until the block ends."""
    async with AsyncExitStack() as stack:
        filler = _Filler(stack, endpoints, credentials)
        show = Showcase(await filler.client("support-api"))
        await stack.enter_async_context(agent.connect(show.client))
        await _settings(show)
        show.busy_worker = await filler.worker(
            "agents-eu-1", queues=("agents", "tools"), slots=12, labels={"zone": "eu"}
        )
        idle = await filler.client("embedder-1", kind="worker", queues=["embeddings"], slots=4)
        await idle.workers.offer(types=["embed"], labels={"zone": "us"}, version="2.4.0")
        show.idle_worker = idle.session_id
        await _backlog(show)
        await _runs(show)
        await filler.contended_lock(
            show.client, show.lock, ["release-2.4.1", "release-2.4.2", "schema-migration"]
        )
        await show.client.locks.acquire("crm/customer-881", holder="sync_crm", ttl_ms=3_600_000)
        await _primitives(show.client)
        await _messages(show.client)
        yield show


async def _primitives(client: Client) -> None:
    for number in (1, 2):
        holder, address = f"search-{number}", f"10.0.0.{number}:8080"
        await client.locks.acquire("search/index", shared=True, holder=holder)
        await client.semaphores.acquire("gpus", 8, permits=number + 1, holder=holder)
        await client.groups.join("search", address, holder=holder)
    await client.elections.campaign("scheduler", "10.0.0.1:8080", holder="search-1")


async def _messages(client: Client) -> None:
    topics = client.topics
    await topics.subscribe("orders", "billing", ordered=True)
    await topics.subscribe("orders", "search-index")
    for number, customer in enumerate(("acme", "globex", "acme"), 1):
        await topics.publish("orders", {"id": number, "customer": customer}, key=customer)
    paid, declined = await topics.fetch("orders", "billing", 2)
    await topics.ack(paid)
    await topics.reject(declined, "card expired")
    await client.mailboxes.send("support/ticket-7", "Where is my order?")


async def _settings(show: Showcase) -> None:
    limits, kv = show.client.limits, show.client.kv
    await limits.set("model-api", slots=16, rate=Rate(6_000, 60_000, 50))
    await limits.set("tokens", budget=Budget(20_000, _DAY_MS))
    await limits.set("mail-provider", slots=4, breaker=Breaker(500, 20, 30_000))
    await limits.set("per-customer", slots=2, by="customer")
    await limits.pause("mail-provider", 7_200_000)
    await limits.pause("per-customer", 3_600_000, key="globex")
    for configuration in _CONFIGURATIONS:
        await kv.put(show.key, json.dumps(configuration))
    await kv.put("config/escalation", '{"after_minutes": 30, "to": "tier-2"}')
    await kv.put("flags/auto-refund", "off")
    await kv.put("flags/auto-refund", "on")
    await kv.put("prompts/support", "You are a support agent.\nBe brief, and cite the policy.\n")


async def _backlog(show: Showcase) -> None:
    tasks = show.client.tasks

    async def submit(queue: str, kind: str, count: int, **options: Any) -> str:
        payloads = [json.dumps({"id": 4_100 + number}).encode() for number in range(count)]
        specs = [TaskSpec(queue, payload, type=kind, **options) for payload in payloads]
        return (await tasks.submit_many(specs))[0].task_id

    show.blocked_task = await submit("mail", "send_mail", 14, limits={"mail-provider": 1})
    show.unplaced_task = await submit("embeddings", "embed", 37, resources={"gpu": 1})
    show.paused_task = await submit("exports", "export_tickets", 5)
    await show.client.queues.pause("exports")


async def _runs(show: Showcase) -> None:
    client = show.client
    tickets = [
        await answer_ticket.submit("acme", "My order arrived damaged."),
        await answer_ticket.submit("initech", "Where is my invoice?"),
        await answer_ticket.submit("hooli", "Can I return a gift?", True),
        await await_customer.submit(7_731),
        await sync_crm.submit("acme"),
    ]
    ids = [one.task_id for one in tickets]
    show.finished_task, _, show.running_task, show.suspended_task, show.dead_task = ids
    await research.start("heat pumps", id=show.finished_workflow)
    await small_refund.start(1013, id=show.failed_workflow)
    await refund.start(1187, id="refund-1187")
    await refund.start(1042, id=show.approval_workflow)
    await client.tasks.wait([*ids[:2], show.dead_task], timeout_ms=120_000)
    for workflow_id in (show.finished_workflow, show.failed_workflow):
        await _until(lambda one=workflow_id: client.workflows.get(one), lambda one: one.finished)
    await research.start("battery recycling", id=show.running_workflow)
    await _until(
        lambda: client.workflows.get(show.running_workflow),
        lambda one: one.node("read_source").done == STALLED_FROM,
    )
    await _until(client.workflows.approvals, lambda found: len(found) >= 2)
    await _until(
        lambda: client.tasks.get(show.suspended_task), lambda one: one.state is TaskState.SUSPENDED
    )
    await _until(lambda: client.journal.read(show.running_task), _has_last_step)


def _has_last_step(journal: Any) -> bool:
    return any("ask_model" in entry.key for entry in journal)


@dataclass
class Hostile:
    """What `hostile_data` has created. The queue, limit, lock, key and workflow ID are
    `HOSTILE`."""

    client: Client
    worker: int
    dead_task: str
    running_task: str
    blocked_task: str
    node: str = "review"  # an open approval, after the node "draft"


@asynccontextmanager
async def hostile_data(endpoints: Any = None, credentials: Any = None) -> AsyncIterator[Hostile]:
    """Put `HOSTILE` into every name, label, payload, result and error that accepts it."""
    text, data = HOSTILE, json.dumps({HOSTILE: HOSTILE}).encode()
    async with AsyncExitStack() as stack:
        filler = _Filler(stack, endpoints, credentials)
        client = await filler.client(text, kind="worker", queues=[text], slots=4)
        await client.workers.offer(labels={text: text}, resources={text: 1})
        await client.limits.set(text, slots=1, by=text)
        await client.limits.pause(text, key=text)

        async def claimed() -> Any:
            return (await client.tasks.claim([text], worker=text, lease_ttl_ms=_DAY_MS))[0]

        schema = {
            "type": "object",
            "properties": {
                text: {"type": "string", "title": text, "description": text, "default": text},
                "choice": {"enum": [text, "plain"]},
            },
        }
        nodes = {
            "draft": {"queue": text, "type": text},
            "review": {"approve": {"question": text, "answer_schema": schema}, "after": ["draft"]},
        }
        definition = {"name": "hostile", "nodes": nodes}
        await client.workflows.start(definition, data, workflow_id=text, attributes={"who": text})
        await client.tasks.complete(await claimed(), data)
        options: dict[str, Any] = {"type": text, "labels": {text: text}}
        specs = [
            TaskSpec(text, data, idempotency_key=text, **options),
            TaskSpec(text, text.encode() + b"\xff", **options),
            TaskSpec(text, data, limits={text: 1}, **options),
        ]
        ids = [one.task_id for one in await client.tasks.submit_many(specs)]
        await client.tasks.fail(await claimed(), text, retryable=False)
        await claimed()
        await filler.contended_lock(client, text, [text, f"{text}2"])
        for value in (text.encode(), data, b"\xff" + data):
            await client.kv.put(text, value)
        await client.kv.put(b"\xff\x00" + text.encode(), text)
        yield Hostile(client, client.session_id, *ids)
