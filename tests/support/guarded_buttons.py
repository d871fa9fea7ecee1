"""A situation for each button of the dashboard that depends on what its page showed.

Two tabs show the page. The first presses the button, and then the subject comes back as another
one: the task fails again, or the topic is created again. The second tab must be refused."""

from __future__ import annotations

from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Any
from urllib.parse import urlencode

from agentnode import Agent, Context, Retry
from coord.client import Breaker, LimitBudget, Rate, TaskSpec
from coord.client.diagnosis.latest import retry_latest
from tests.support.dashboard import Dashboard, dashboard
from tests.support.releases import Site

Step = Callable[[], Awaitable[object]]
LATEST = "Retry with latest release"


async def nothing() -> None:
    pass


@dataclass
class Button:
    """`again` runs after the first tab's press. `progress` is a change that must refuse nothing.
    `typed` is entered in the first tab, and `retyped` in the second, if it differs.
    `is_conditional` says that the request carries a fingerprint for the cluster to check."""

    page: str
    label: str
    again: Step = nothing
    progress: Step = nothing
    typed: dict[str, str] = field(default_factory=dict)
    retyped: dict[str, str] | None = None
    is_conditional: bool = True
    can_repeat: bool = True  # after a reload
    first_label: str = ""  # if the first tab presses another button

    @property
    def first(self) -> Button:
        return replace(self, label=self.first_label or self.label)


Situation = Callable[[Site], Awaitable[Button]]
SITUATIONS: dict[str, Situation] = {}
"""By the name of the action, which may be followed by a space and a variant."""


def situation(name: str, **arguments: Any) -> Callable[[Any], Any]:
    def declare(arrange: Any) -> Any:
        SITUATIONS[name] = partial(arrange, **arguments)
        return arrange

    return declare


@asynccontextmanager
async def arranged(name: str) -> AsyncIterator[tuple[Dashboard, Button]]:
    async with dashboard() as d:
        site = Site(d.cluster)
        with site.keeper.patch:
            yield d, await SITUATIONS[name](site)


def url(page: str, /, **query: object) -> str:
    return f"/{page}?{urlencode(query)}"


async def fail(site: Site) -> None:
    """Fail the next task, always with the same error."""
    await site.client.tasks.fail((await site.client.tasks.claim(["q"]))[0], "card expired")


# ---- tasks


@situation("task/retry")
async def dead_task(site: Site) -> Button:
    made = await site.client.tasks.submit("q", b"", max_attempts=1)
    await fail(site)
    return Button(url("task", id=made.task_id), "Retry", partial(fail, site))


@situation("task/priority")
async def priority(site: Site) -> Button:
    page = url("task", id=(await site.client.tasks.submit("q", b"")).task_id)
    claim = partial(site.client.tasks.claim, ["q"])
    return Button(page, "Set priority", nothing, claim, {"priority": "9"}, {"priority": "1"})


async def broken(text: str) -> None:
    raise ValueError(text)


def app(text: str = "first") -> Agent:
    agent = Agent()

    @agent.task(retry=Retry(1))
    async def fails(ctx: Context) -> None:
        await ctx.step(str.upper, text, key="prepare")
        await ctx.step(broken, "wrong branch")

    @agent.task()
    async def listens(ctx: Context) -> None:
        while True:
            await ctx.wait("go")

    @agent.task()
    async def asks(ctx: Context) -> None:
        while True:
            await ctx.approve("reply", "Send it?")

    return agent


@situation("task/answer")
async def waiting_task(site: Site) -> Button:
    await site.deploy(app())
    page = url("task", id=await site.start("listens"))
    await site.wait(60)
    return Button(page, "Send signal", partial(site.wait, 60), typed={"value": '"yes"'})


@situation("review/decide")
async def asking_task(site: Site) -> Button:
    await site.deploy(app())
    task_id = await site.start("asks")
    (asked,) = await site.client.tasks.approvals(task_id)
    page = url("review", task=task_id, request=asked.request_id)
    button = Button(page, "Approve", site.wait, typed={"reason": "looks right"})
    return replace(button, first_label="Reject", is_conditional=False, can_repeat=False)


@situation("task/retry latest")
async def dead_pinned_task(site: Site) -> Button:
    await site.deploy(app())
    page = url("task", id=await site.start("fails"))
    return Button(page, LATEST, site.wait, is_conditional=False)  # the move before it is not


@situation("task/retry-from")
async def failed_step(site: Site) -> Button:
    await site.deploy(app())
    task_id = await site.start("fails")
    entry = next(one for one in await site.client.journal.read(task_id) if "prepare" in one.key)
    page = url("retry", id=task_id, entry=entry.number)
    return Button(page, "Discard and retry", site.wait, is_conditional=False, can_repeat=False)


@situation("task/resolve", page="resolve", label="Rerun")
@situation("parked/latest", page="parked", label=LATEST)
async def parked_task(site: Site, page: str, label: str) -> Button:
    await site.deploy(app())
    task_id = await site.start("fails")

    async def park(text: str) -> None:
        await site.deploy(app(text))
        await retry_latest(site.client, task_id)
        await site.wait()

    await park("second")
    return Button(url(page), label, partial(park, "third"), is_conditional=False)


@situation("task/start")
async def task_type(site: Site) -> Button:
    before, after = Agent(), Agent()

    @before.task()
    async def report() -> None: ...

    @after.task(name="report")
    async def newer(year: int = 2026) -> None: ...

    await site.deploy(before)
    page = url("start", queue="default", type="report")
    again = partial(site.deploy, after)
    return Button(page, "Start run", again, is_conditional=False, can_repeat=False)


# ---- workflows


async def start(site: Site, retention_ms: int = 0, **nodes: object) -> None:
    flow = {"name": "f", "nodes": nodes}
    await site.client.workflows.start(flow, workflow_id="w", retention_ms=retention_ms)


@situation("approval/retry", page=url("approval", workflow="w", node="pay"), label="Retry")
@situation("approval/skip", page=url("approval", workflow="w", node="pay"), label="Skip")
@situation("workflow/retry", page=url("workflow", id="w", node="pay"), label="Retry node")
@situation("workflow/retry from its task", page="", label="Retry node")
@situation("workflow/skip", page=url("workflow", id="w"), label="Skip node")
async def asking_node(site: Site, page: str, label: str) -> Button:
    workflows, tasks = site.client.workflows, site.client.tasks
    pay = {"queue": "q", "on_exhausted": "ask", "max_attempts": 1}

    async def ask() -> None:
        await start(site, 1_000, pay=pay, other={"queue": "other"})
        await fail(site)

    async def finish_other() -> None:
        for one in await tasks.claim(["other"]):
            await tasks.complete(one, b"1")

    async def reuse_id() -> None:
        await finish_other()
        await site.wait()
        await ask()

    await ask()
    page = page or url("task", id=(await workflows.get("w")).node("pay").task_ids[0])
    return Button(page, label, reuse_id if "Skip" in label else partial(fail, site), finish_other)


@situation("workflow/redrive", label="Retry workflow")
@situation("workflow/retry after the end", label="Retry node")
async def failed_workflow(site: Site, label: str) -> Button:
    await start(site, pay={"queue": "q", "max_attempts": 1})
    await fail(site)
    return Button(url("workflow", id="w"), label, partial(fail, site))


@situation("workflow/answer")
async def waiting_node(site: Site) -> Button:
    wait = {"wait": {"signals": ["go"]}}
    await start(site, first=wait, second=wait | {"after": ["first"]})
    other = partial(site.client.workflows.signal, "w", "other")
    return Button(url("workflow", id="w"), "Send signal", nothing, other, {"value": '"yes"'})


@situation("approval/decide")
async def approval_node(site: Site) -> Button:
    async def ask() -> None:
        await site.wait()  # until the ID is free
        await start(site, 1_000, review={"approve": {"question": "Refund it?"}})

    await ask()
    page = url("approval", workflow="w", node="review")
    return Button(page, "Approve", ask, typed={"by": "dana"}, is_conditional=False)


# ---- settings


@situation("limit/change")
async def limit(site: Site) -> Button:
    limits = site.client.limits
    await limits.set("gpu", slots=1, rate=Rate(5), breaker=Breaker(500, 20, 1_000))
    pause = partial(limits.pause, "gpu")
    return Button(
        url("limit", name="gpu"), "Change", nothing, pause, {"slots": "9"}, {"slots": "2"}
    )


@situation("limit/change monthly", budget=LimitBudget(5, per="month", timezone="Europe/Paris"))
@situation("limit/change hard", budget=LimitBudget(5, 60_000, hard=True))
@situation("limit/change soft", budget=LimitBudget(5, hard=False))
async def budget_limit(site: Site, budget: LimitBudget) -> Button:
    await site.client.limits.set("usd", budget=budget)
    return Button(
        url("limit", name="usd"), "Change", typed={"budget": "9"}, retyped={"budget": "7"}
    )


@situation("limit/raise")
async def full_limit(site: Site) -> Button:
    client = site.client
    await client.limits.set("gpu", slots=1)
    made = await client.tasks.submit_many([TaskSpec("q", limits={"gpu": 1})] * 3)
    await client.tasks.claim(["q"])
    other = partial(client.limits.set, "gpu", slots=1, breaker=Breaker(500, 20, 1_000))
    claim = partial(client.tasks.claim, ["q"])
    return Button(url("task", id=made[-1].task_id), "Raise slots", claim, other)


@situation("limit/key-budget")
async def key_budget(site: Site) -> Button:
    limits = site.client.limits
    await limits.set("usd", budget=LimitBudget(5), by="tenant")
    other = partial(limits.set_key_budget, "usd", "hooli", 1)
    page = url("limit", name="usd", search="acme")
    return Button(page, "Set budget", nothing, other, {"budget": "9"}, {"budget": "7"})


@situation("limit/create")
async def new_limit(site: Site) -> Button:
    return Button("/limits", "New limit", typed={"name": "gpu", "slots": "1"}, can_repeat=False)


@situation("queue/change")
async def queue(site: Site) -> Button:
    await site.client.queues.configure("q", retries_per_minute=60, ageing_ms=1_000)
    submit = partial(site.client.tasks.submit, "q", b"")
    typed = [{"quota_tasks": amount} for amount in ("9", "7")]
    return Button(url("queue", name="q"), "Change", nothing, submit, *typed)


@situation("schedule/create")
async def new_schedule(site: Site) -> Button:
    typed = {"name": "s", "every": "1h", "queue": "q"}
    return Button("/schedules", "New schedule", typed=typed, can_repeat=False)


@situation("schedule/delete", label="Delete", typed={})
@situation("schedule/trigger", label="Run now", typed={})
@situation("schedule/backfill", label="Backfill", typed={"from": "2026-01-01T00:00"})
async def schedule(site: Site, label: str, typed: dict[str, str]) -> Button:
    schedules = site.client.schedules
    await schedules.put("s", "0 0 1 1 *", tz="Europe/Paris", task=TaskSpec("q", b"1", type="t"))

    async def put_again() -> None:
        flow = {"name": "f", "nodes": {"a": {"queue": "q"}}}
        await schedules.put("s", "0 0 1 1 *", workflow=flow, input=b"2", jitter_ms=5)
        await site.wait()

    return Button(
        url("schedule", name="s"), label, put_again, partial(schedules.trigger, "s"), typed
    )


# ---- messages and state


@situation("topic/delete", page=url("topic", name="t"), label="Delete")
@situation("subscription/delete", label="Delete")
@situation("subscription/redrive", label="Redrive")
@situation("subscription/redrive all", label="Redrive all")
@situation("subscription/discard", label="Discard")
@situation("subscription/discard all", label="Discard all")
async def dead_letters(site: Site, label: str, page: str = "") -> Button:
    topics = site.client.topics

    async def bury(count: int, error: str) -> None:
        await topics.subscribe("t", "s")
        for _ in range(count):
            await topics.publish("t", b"1")
        for delivery in await topics.fetch("t", "s", 10):
            await topics.reject(delivery, error)

    await bury(1, "malformed")
    progress = nothing if page else partial(topics.publish, "t", b"2")
    page = page or url("subscription", topic="t", name="s")
    return Button(page, label, partial(bury, 2, "charged twice"), progress)


@situation("board/delete", label="Delete")
@situation("board/clear", label="Clear board")
async def board(site: Site, label: str) -> Button:
    write = partial(site.client.boards.named("b").set, "plan")
    await write("draft")
    again = partial(write, "the final plan")
    return Button(url("board", name="b"), label, again, is_conditional=label != "Delete")


@situation("key/revert")
async def key(site: Site) -> Button:
    put = partial(site.client.kv.put, "model")
    first, _ = await put("small"), await put("large")
    page, label = url("key", name="model", revision=first), f"Revert to revision {first}"
    return Button(page, label, partial(put, "huge"), is_conditional=False)


@situation("lock/release")
async def lock(site: Site) -> Button:
    acquire = partial(site.client.locks.acquire, "deploy")
    await acquire(holder="ada")
    again = partial(acquire, holder="bob")
    return Button(url("lock", name="deploy"), "Release", again, is_conditional=False)


@situation("lease/revoke")
async def lease(site: Site) -> Button:
    async def attach(key: str) -> None:
        await site.client.leases.grant(3_600_000, lease_id=7)
        await site.client.kv.put(key, "up", lease=7)

    await attach("service/1")
    return Button("/leases", "Revoke", partial(attach, "service/2"), is_conditional=False)
