"""Retry, regenerate and edit, and what they may not hide or repeat."""

import asyncio

import pytest

from agentnode import Agent, Context, Node, PermanentError, Result, Retry, minutes, service
from coord.client import TaskState, UnavailableError
from coord.integrations.chat import call_tool, chat_app, chat_task
from coord.integrations.chat.conversation import Conversation
from coord.testing import LocalCluster
from tests.support.chat import Site, only_ada

pytestmark = pytest.mark.slow


@service
class Desk:
    """A chat whose message selects what it does, and a ledger of what has run."""

    def __init__(self, cluster, slots=4):  # noqa: C901 - it declares the whole application
        self.ran, self.broken = [], set()
        agent = Agent()

        async def work(name: str) -> str:
            if name in self.broken:
                raise ConnectionError("down")
            self.ran.append(name)
            return name

        async def keyed(name: str) -> str:
            return await work(name) if self.ctx.idempotency_key else ""

        async def model(messages: list[dict]) -> str:
            await work("model")
            return f"{'|'.join(one['content'] for one in messages)} #{self.ran.count('model')}"

        @agent.task(retry=Retry(1))
        async def child(ctx: Context, how: str):
            if how == "grandchild":
                await ctx.call(child, "child effect")
            elif how == "child effect":
                await ctx.once(work, "refund", key="refund")
            elif how == "commit":
                return Result(None, sends=[("refunds", await ctx.step(work, "refund"))])
            elif how == "restart":
                await ctx.once(work, "refund", key="refund")
                ctx.restart("child")
            elif how == "child":
                await ctx.step(work, "research")
            else:
                await work("refund")
            return None

        @agent.workflow()
        def flow() -> Node[None]:
            return child.node("plain child")

        async def submit() -> None:
            await child.submit("plain child")

        @chat_task(agent, conversations="reply", retry=Retry(1), user_approvals=["refund"])
        async def reply(ctx, turn):
            self.ctx = ctx
            match how := turn.text.partition(",")[0]:
                case "tool":
                    await call_tool(ctx, work, name="lookup")
                case "effect":
                    await ctx.once(work, "refund", key="refund")
                case "late effect":
                    await ctx.step(work, "lookup")
                    await ctx.once(work, "refund", key="refund")
                case "keyed step":
                    await ctx.step(keyed, "refund", key="refund")
                case "approval":
                    await ctx.step(work, await ctx.approve("refund", "refund"))
                case "publish":
                    await ctx.publish("refunds", await ctx.step(work, "refund"))
                case "submit":
                    await ctx.step(submit)
                case "workflow":
                    await ctx.call(flow)
                case "child" | "child effect" | "grandchild" | "plain child" | "commit" | "restart":
                    await ctx.call(child, how)
            if turn.text.endswith("slowly"):
                await ctx.sleep(minutes(1))
            answer = await ctx.step(model, turn.messages)
            if how == "guardrail" and answer.endswith("#1"):
                raise PermanentError("rejected")
            return answer

        self.task, self.site = reply, Site(reply)
        self.workers = cluster.work(agent, slots=slots)

    def send(self, text, message_id="m1", site=None, **fields):
        message = {"id": message_id, "role": "user", "parts": [{"type": "text", "text": text}]}
        site = site or self.site
        return site.call("POST", "/vercel", {"id": site.name, "messages": [message], **fields})

    def again(self, text, message_id="m1", site=None):
        """Regenerate, which edits the message if the text differs."""
        return self.send(text, message_id, site, trigger="regenerate-message", messageId=message_id)


@pytest.fixture
async def desk(cluster):
    return Desk(cluster)


def task_of(call):
    return next(one["messageId"] for one in call.events if one["type"] == "start")


async def test_replaced_turns_leave_the_transcript_and_the_prompt(desk):
    for name in "abc":
        await desk.send(name, name)
    assert (await desk.again("c", "c")).shown == ["a|a #1|b|a|a #1|b #2|c #4"]
    assert (await desk.again("x", "b")).shown == ["a|a #1|x #5"]
    assert (await desk.again("y", "a")).shown == ["y #6"]
    assert (await desk.send("d", "d")).shown == ["y|y #6|d #7"]
    assert await desk.site.answers() == [["y #6"], ["y|y #6|d #7"]]
    stale = [await desk.send("a", "a"), await desk.send("c", "c"), await desk.again("x", "b")]
    assert [one.status for one in stale] == [409] * 3
    assert (await desk.send("y", "a")).shown == ["y #6"]
    assert len(desk.ran) == 7


async def test_two_tabs_replace_a_turn_once(desk):
    await desk.send("slowly")
    calls = [desk.again("slowly", site=Site(desk.task)) for _ in range(2)]
    await calls[0].sees("start")
    calls.append(desk.again("slowly"))
    assert [(await one).shown for one in calls] == [["slowly #2"]] * 3
    edits = await asyncio.gather(desk.again("x"), desk.again("y"))
    assert sorted(one.status for one in edits) == [200, 409]
    assert (len(desk.ran), len(await desk.site.answers())) == (3, 1)


@pytest.mark.parametrize("is_repeated", [False, True])
async def test_a_crash_between_submit_and_record(cluster, desk, monkeypatch, is_repeated):
    async def die(*_):
        monkeypatch.undo()
        raise UnavailableError("gone", "UNAVAILABLE")

    await desk.send("a")
    await desk.workers.stop()
    monkeypatch.setattr(Conversation, "add", die)
    assert (await desk.again("b")).status == 503
    if is_repeated:
        await desk.again("b").sees("start")
    desk = Desk(cluster)
    await cluster.advance(minutes=1)
    assert (await desk.site.answers(), desk.ran) == ([["b #1"]], ["model"])


@pytest.mark.parametrize(
    ("text", "broken", "ran"),
    [("effect", "model", ["refund"]), ("child", "research", ["research"])],
)
async def test_retry_continues_a_failed_turn(desk, text, broken, ran):
    desk.broken.add(broken)
    first = await desk.send(text)
    for _ in range(4):
        call = await desk.again(text)
        assert (task_of(call), call.events[-1]["type"]) == (task_of(first), "error")
    desk.broken.clear()
    calls = await asyncio.gather(desk.again(text), desk.again(text))
    assert [(task_of(one), one.shown) for one in calls] == [(task_of(first), [f"{text} #1"])] * 2
    assert desk.ran == [*ran, "model"]


paid = []


async def test_retry_joins_a_parked_turn(cluster):
    def deploy(item):
        @chat_task(agent := Agent(), conversations="reply", user_approvals=["buy"])
        async def reply(ctx, turn):
            await ctx.once(paid.append, "fee", key="pay")
            return await ctx.approve(
                "buy", await ctx.step(lambda item: item.upper(), item, key="shout")
            )

        return Site(reply), cluster.work(agent)

    paid.clear()
    site, workers = deploy("tea")
    task_id = task_of(await site.say("go", "m1"))
    await workers.stop()
    deploy("gold")
    site.post(await site.decided(True))
    await cluster.advance(minutes=1)
    assert (await cluster.client.tasks.get(task_id)).parked
    call = Desk.send(None, "go", site=site, trigger="regenerate-message")
    await call.sees("start")
    await cluster.client.tasks.resolve(task_id, keep=True)
    assert (task_of(await call), call.shown[-1], paid) == (task_id, "TEA", ["fee"])


async def test_a_turn_that_its_recorded_steps_fail_is_started_over(desk):
    await desk.send("guardrail")
    assert [(await desk.again("guardrail")).shown for _ in range(3)] == [[], [], ["guardrail #2"]]


@pytest.mark.parametrize("why", ["expired", "not last"])
@pytest.mark.parametrize(("text", "status"), [("child", 200), ("child effect", 409)])
async def test_a_failed_turn_that_cannot_continue(cluster, desk, why, text, status):
    desk.broken.add("model")
    await desk.send(text)
    desk.broken.clear()
    await (cluster.advance(days=15) if why == "expired" else desk.send("next", "m2"))
    call = await desk.again(text)
    assert call.status == status, call.text
    assert desk.ran.count("refund") == (status == 409)
    assert status == 409 or await desk.site.answers() == [call.shown]


@pytest.mark.parametrize(
    ("how", "hours", "status"),
    [("a", 2, 200), ("child", 2, 200), ("child effect", 2, 409), ("a", 200, 409)],
)
async def test_a_turn_that_ended_unobserved_is_checked_in_the_history(
    cluster, desk, how, hours, status
):
    call = desk.send(text := f"{how}, slowly")
    await cluster.advance(seconds=5)
    call.disconnect()
    await cluster.client.tasks.cancel(task_of(await call))
    await cluster.advance(hours=hours)
    assert (await desk.again(text)).status == status


async def test_a_retry_by_an_operator_withdraws_the_check(cluster, desk):
    desk.broken.add("lookup")
    old = task_of(await desk.send("late effect"))
    desk.broken = {"model"}
    await cluster.client.tasks.retry(old)
    await cluster.advance(days=15)
    desk.broken.clear()
    assert "no longer available" in (await desk.again("late effect")).text
    assert desk.ran == ["lookup", "refund"]


ACTIONS = ["effect", "keyed step", "approval", "publish", "submit", "workflow"]


@pytest.mark.parametrize("is_full", [False, pytest.param(True, marks=pytest.mark.long)])
@pytest.mark.parametrize(
    "how", [*ACTIONS, "child effect", "grandchild", "plain child", "commit", "restart"]
)
async def test_a_turn_that_has_acted_is_not_replaced(cluster, desk, how, is_full):
    ages = (0, 60) if is_full or how in ("effect", "submit", "grandchild") else (0,)
    await desk.send("first", "m0")
    await desk.send(how)
    if how == "approval":
        await desk.site.decide(True)
    before = await desk.site.messages()
    for days in ages:
        await cluster.advance(days=days)
        for call in [await desk.again(how), await desk.again("edited", "m0")]:
            assert (call.status, "cannot be replaced" in call.text) == (409, True)
    assert (await desk.site.messages(), desk.ran.count("refund")) == (before, 1)


@pytest.mark.parametrize(("how", "status"), [("effect, slowly", 409), ("approval", 200)])
async def test_an_edit_during_an_answer(cluster, desk, how, status):
    call = desk.send(how)
    await cluster.advance(seconds=5)
    assert (await desk.again("b")).status == status
    await call
    assert await desk.site.answers() == [
        [f"{how} #1"]
        if status == 409
        else [("replaced", {"calls": [{"name": "refund", "input": "refund"}]}), "b #1"]
    ]


async def test_the_tool_calls_of_replaced_turns_stay_visible(desk):
    await desk.send("tool")
    await desk.again("tool")
    notice = ("replaced", {"calls": [{"name": "work", "input": {"name": "lookup"}}] * 2})
    assert (await desk.again("b")).shown == [notice, "b #3"]
    assert await desk.site.answers() == [[notice, "b #3"]]


async def test_an_operator_cannot_revive_a_replaced_turn(cluster, desk):
    desk.broken.add("research")
    old = task_of(await desk.send("child"))
    desk.broken.clear()
    await desk.again("b")
    await cluster.client.tasks.retry(old)
    await cluster.advance(minutes=1)
    task = await cluster.client.tasks.get(old)
    assert (task.state, "has replaced this turn" in task.last_error) == (TaskState.DEAD, True)
    assert desk.ran == ["model"]


async def test_a_retry_that_overtakes_a_replacement_wins(cluster, desk):
    """The turn acts after the web process has checked it."""

    async def labels(request, user):
        await cluster.client.tasks.retry(old)
        await desk.task.handle(old).result()
        return {}

    desk.broken.add("lookup")
    old = task_of(await desk.send("late effect"))
    desk.broken.clear()
    site = Site(app=chat_app(desk.task, authorize=only_ada, labels=labels))
    assert (await desk.again("effect", site=site)).events[-1]["type"] == "error"
    assert (await site.answers(), desk.ran.count("refund")) == ([["late effect #1"]], 1)


async def test_the_roles_of_a_web_process_suffice():
    async with LocalCluster(roles=["worker", "submitter"]) as cluster:
        desk = Desk(cluster)
        desk.broken.add("model")
        await desk.send("child")
        desk.broken.clear()
        assert (await desk.again("child")).shown == ["child #1"]
        assert (await desk.again("child")).shown == ["child #2"]


@pytest.mark.parametrize(
    ("emitted", "returned", "is_added"),
    [
        ("order 12\n", "2", True),
        ("costs 3.12", "12", True),
        ("a piano", "no", True),
        ("Answer: 12 ", "12", False),
        ("Thinking...Yes,  sir ", "Yes, sir", False),
        ("思考中答案", "答案", False),
    ],
)
async def test_returned_text_is_added_unless_it_was_emitted(cluster, emitted, returned, is_added):
    @chat_task(agent := Agent(), conversations="reply")
    async def reply(ctx, turn):
        ctx.emit(emitted)
        return returned

    cluster.work(agent)
    assert (await Site(reply).say("a")).shown == [emitted, returned][: 1 + is_added]


@pytest.mark.long
@pytest.mark.timeout(900)
async def test_sweep_of_a_thousand_conversations(cluster):
    desk = Desk(cluster, slots=1_000)

    async def talk(site):
        await desk.send("a", site=site)
        await desk.again("slowly", site=site)
        await desk.send("effect", "m2", site)
        assert (await desk.again("effect", "m2", site)).status == 409
        return [answer[0].split()[0] for answer in await site.answers()]

    sites = [Site(name=f"ada{number}", app=desk.site.app) for number in range(1_000)]
    everyone = asyncio.gather(*map(talk, sites))
    await asyncio.sleep(30)
    desk.workers.kill()
    assert await everyone == [["slowly", "slowly|slowly"]] * 1_000
    assert (desk.ran.count("refund"), desk.ran.count("model")) == (1_000, 3_000)
