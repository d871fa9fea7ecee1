"""Code that is not edited: arguments that vary, keys, checkpoints, and steps that change data."""

import asyncio
import functools
import uuid
from collections import Counter
from dataclasses import dataclass, field

import pytest
from pydantic import BaseModel, Field
from structlog.testing import capture_logs

from agentnode import Agent, Context, TaskFailedError
from coord.testing import crash_everywhere
from tests.support.deploys import Deploys
from tests.support.edited_files import EditedApp


@pytest.fixture
async def app(cluster, tmp_path):
    return EditedApp(cluster, tmp_path)


@pytest.fixture
async def deploys(cluster):
    return Deploys(cluster)


@pytest.fixture
def warned():
    with capture_logs() as logs:
        yield lambda text: sum(text in one["event"] for one in logs)


def handler(*lines):
    return "@task\nasync def work(ctx: Context):\n" + "".join(f"    {one}\n" for one in lines)


# ---- arguments that vary


async def test_the_date_in_a_paid_prompt_parks_the_run_before_it_pays_again(app):
    app.outside["day"] = "Monday"
    await app.start(
        handler("return await ctx.approve('text', await ctx.step(ask, outside('day')))")
    )
    app.outside["day"] = "Tuesday"
    await app.decide("text")
    assert "argument 'prompt'" in (reason := await app.parked())
    assert "ctx.now()" in reason
    await app.resolve(keep=True)
    assert (await app.result(), app.ledger) == ("Monday 1", ["ask Monday"])


@pytest.mark.parametrize(
    "edit",
    [
        (),
        ("    await ctx.wait", "    # a comment\n\n    await  ctx.wait"),
        ("async def pay", "@task\nasync def other():\n    return 1\n\nasync def pay"),
    ],
)
async def test_a_time_on_a_board_is_written_again_and_one_in_a_message_is_not(app, edit):
    app.outside["now"] = "2030-01-01"
    await app.start(
        handler(
            "await ctx.board.named('team').set('seen', outside('now'))",
            "await ctx.send('log', f\"began {outside('now')}\")",
            "await ctx.wait('go')",
        )
    )
    app.outside["now"] = "2030-01-02"
    await app.deploy(*edit)
    await app.signal()
    await app.result()
    assert await app.cluster.client.boards.named("team").get("seen") == "2030-01-02"
    assert (await app.cluster.client.mailboxes.send("log", "next")).offset == 2


@pytest.mark.parametrize("start", ["", "order 500000000", "x" * 5_000])
async def test_a_loop_over_other_items_does_not_lose_a_message(app, start):
    app.outside["todo"] = [f"{start}1"]
    await app.start(
        handler(
            "for item in outside('todo'):",
            "    await ctx.send('shop', item)",
            "await ctx.wait('go')",
        )
    )
    app.outside["todo"] = [f"{start}2"]
    await app.signal()
    assert "'send' in work has other arguments" in await app.parked()


async def test_a_retry_may_send_another_message_and_call_another_child(app):
    child = "@task\nasync def child(size: str) -> str:\n    return act(size)\n"
    lines = (
        "await ctx.send('log', ctx.attempt)",
        "done = await ctx.call(child, 'large' if ctx.attempt == 1 else 'small')",
        "assert ctx.attempt > 1",
        "return done",
    )
    await app.start(child + handler(*lines))
    assert (await app.result(), app.ledger) == ("did small", ["large", "small"])
    assert (await app.cluster.client.mailboxes.send("log", "next")).offset == 3


async def test_a_timeout_that_is_not_recorded_cannot_lead_to_the_other_effect(app):
    await app.start("""
        @task
        async def work(ctx: Context):
            try:
                async with asyncio.timeout(8.5):
                    while not await ctx.step(slow_check):
                        await asyncio.sleep(3)
            except TimeoutError:
                await ctx.once(act, "cancel", key="cancel")
            else:
                await ctx.once(act, "ship", key="ship")
            await ctx.wait("go")

        async def slow_check():
            await asyncio.sleep(0 if outside("paid") else 2)
            return outside("paid")
    """)
    app.outside["paid"] = True
    await app.signal()
    assert "'cancel'" in await app.parked()
    assert app.ledger == ["cancel"]


class Job(BaseModel):
    text: str
    id: uuid.UUID = Field(default_factory=uuid.uuid4)


@pytest.mark.slow
async def test_a_model_keeps_the_id_that_its_step_and_its_child_have_seen():
    async def scenario(cluster):
        agent, children = Agent(), set()

        def store(job: Job) -> uuid.UUID:
            return job.id

        @agent.task()
        async def child(job: Job) -> uuid.UUID:
            children.add(job.id)
            return job.id

        @agent.task()
        async def parent(ctx: Context) -> bool:
            first, second = Job(text="a"), Job(text="a")
            seen = await ctx.step(store, first), await ctx.call(child, second)
            return seen == (first.id, second.id)

        cluster.work(agent)
        assert await (await parent.submit()).result()
        assert len(children) == 1

    await crash_everywhere(scenario)


# ---- keys


class Order:
    def __init__(self, name):
        self.name = name


class Client:
    async def ask(self, question):
        return f"answer {question}"


async def test_a_step_with_a_used_key_runs_as_a_call_of_its_own(deploys):
    long = "x" * 1_000

    def ask(client, question):
        return deploys.write(question[1_000])

    async def body(ctx):
        found = [await ctx.step(ask, Client(), long + one + long, key="ask") for one in "abba"]
        await ctx.sleep(1_000)
        return found

    await deploys.deploy(body)
    assert await deploys.result() == ["a 1", "b 2", "b 2", "a 1"]


@pytest.mark.slow
@pytest.mark.parametrize(
    "call",
    [
        lambda ctx, app, one: ctx.once(app.pay, one, key="k"),
        lambda ctx, app, one: ctx.once(functools.partial(app.pay, one), key="k"),
        lambda ctx, app, one: ctx.once("k", lambda: app.pay(one)),
        lambda ctx, app, one: ctx.once(app.pay if one == "a" else app.log, "a", key="k"),
        lambda ctx, app, one: ctx.once(lambda order: app.pay(order.name), Order(one), key="k"),
        lambda ctx, app, one: ctx.send("out", one, key="k"),
        lambda ctx, app, one: ctx.wait(one, key="k"),
    ],
)
async def test_a_used_key_ends_the_task_for_any_other_call(deploys, call):
    async def body(ctx):
        for one in "aab":
            await call(ctx, deploys, one)

    await deploys.deploy(body)
    if not (await deploys.task.info()).finished:
        await deploys.signal("a")
    with pytest.raises(TaskFailedError, match=r"ReplayError: the key of \w+ 'k' already belongs"):
        await deploys.result()
    assert deploys.calls in ([], ["pay a"])


async def test_a_fallback_may_use_the_key_of_a_failed_step(deploys):
    async def body(ctx):
        try:
            return await ctx.step(divmod, 1, 0, key="divide")
        except ZeroDivisionError:
            return await ctx.step(divmod, 1, 1, key="divide")

    await deploys.deploy(body)
    assert await deploys.result() == [1, 0]


async def test_an_argument_named_key_is_not_dropped_silently(deploys, warned):
    def search(query, key="title"):
        return f"{query} by {key}"

    async def body(ctx):
        for query in "tides", "moons":
            await ctx.step(search, query=query, key="date")

    await deploys.deploy(body)
    assert warned("the parameter `key` of search does not get it") == 1
    with pytest.raises(TaskFailedError, match=r"functools.partial\(search, key="):
        await deploys.result()


# ---- checkpoints


@pytest.mark.parametrize("pause", ["sleep", "retry"])
async def test_a_consumer_with_a_checkpoint_gets_each_message_once(app, pause):
    topics = app.cluster.client.topics
    await topics.subscribe("orders", "s")
    for value in "ABC":
        await topics.publish("orders", value)
    await app.start(f"""
        @task
        async def work(ctx: Context):
            got = ctx.checkpoint_json([])
            while len(got) < 3:
                (delivery,) = await ctx.client.topics.fetch("orders", "s")
                got.append(delivery.json())
                ctx.save_checkpoint(got)
                await ctx.flush()
                await ctx.client.topics.ack(delivery)
                if {pause == "sleep"}:
                    await ctx.sleep(1_000, key=str(len(got)))
                else:
                    await ctx.step(str, len(got))
                    assert len(got) != 2
            return got
    """)
    assert await app.result() == ["A", "B", "C"]


async def test_a_fetch_outside_the_loop_keeps_its_message_after_a_checkpoint(app):
    topics = app.cluster.client.topics
    await topics.subscribe("orders", "s")
    for value in "AB":
        await topics.publish("orders", value)
    lines = (
        "ctx.checkpoint_json()",
        "(order,) = await ctx.client.topics.fetch('orders', 's')",
        "await ctx.once(pay, order.json(), key='pay')",
        "ctx.save_checkpoint('paid')",
        "await ctx.sleep(1_000)",
        "return order.json()",
    )
    await app.start(handler(*lines))
    assert (await app.result(), app.ledger) == ("A", ["pay A"])


async def test_a_resumed_loop_does_not_get_the_ticket_of_an_earlier_round(app):
    lines = (
        "found = ctx.checkpoint_json([])",
        "titles = [await ctx.step(str.title, one) for one in 'ab']",
        "while len(found) < 2:",
        "    found.append(await ctx.step(ask, 'ticket'))",
        "    ctx.save_checkpoint(found)",
        "    await ctx.sleep(1_000, key=str(len(found)))",
        "return found",
    )
    await app.start(handler(*lines))
    assert "step 'ask' (call" not in (reason := await app.parked())
    assert "step 'ask' in work matches entry 3, which is from an earlier round" in reason
    await app.deploy("'ticket')", "'ticket', key=str(len(found)))")
    assert await app.result() == ["ticket 1", "ticket 2"]


# ---- what a step is given


class Reply(BaseModel):
    text: str


@dataclass
class State:
    turns: list = field(default_factory=list)
    count: int = 0


def converse(messages, state, options):
    messages += [{"role": "user", "parts": ("hi", b"\xff")}, Reply(text=f"re {len(messages)}")]
    messages[0]["edited"] = True
    state.turns.insert(0, len(messages))
    state.count += 1
    options["tags"].add(len(messages))
    options["history"] = messages
    options.pop("draft", None)


def conversation():
    return [{"role": "system"}], State(), {"tags": set(), "draft": 1}


@pytest.mark.slow
@pytest.mark.parametrize("form", ["step", "key", "once", "closure", "thread", "plain"])
async def test_a_replay_repeats_the_changes_that_a_step_made(deploys, form):
    seen, expected = [], conversation()

    def call(ctx, turn, messages, state, options):
        given = messages, state, options
        return {
            "key": lambda: ctx.step(converse, *given, key=str(turn)),
            "once": lambda: ctx.once(converse, *given, key=str(turn)),
            "closure": lambda: ctx.step(lambda: converse(messages, state, options)),
            "thread": lambda: ctx.step(asyncio.to_thread, converse, *given),
        }.get(form, lambda: ctx.step(converse, *given))()

    async def body(ctx):
        given = conversation()
        for turn in range(2):
            await call(ctx, turn, *given)
            await ctx.sleep(1_000)
        seen.append(given)

    def plain(ctx):
        given = conversation()
        for turn in range(2):
            call(ctx, turn, *given)
            ctx.sleep(1_000)
        seen.append(given)

    await deploys.deploy(plain if form == "plain" else body)
    await deploys.result()
    for _ in range(2):
        converse(*expected)
    assert seen == [expected]
    assert seen[0][2]["history"] is seen[0][0]


async def test_concurrent_steps_and_their_handler_may_share_a_list(deploys):
    async def body(ctx):
        results = []

        async def add(seconds):
            await asyncio.sleep(seconds)
            results.append(f"step {seconds}")

        async def branch(seconds):
            await ctx.step(add, seconds)
            results.append(f"branch {seconds}")

        await asyncio.gather(branch(2), branch(1))
        await ctx.sleep(1_000)
        return results

    await deploys.deploy(body)
    assert await deploys.result() == ["step 1", "branch 1", "step 2", "branch 2"]


def connect(pool):
    pool["open"].append(Client())
    return "connected"


async def reads_the_argument(ctx):
    await ctx.step(connect, pool := {"open": []})
    await ctx.sleep(1_000)
    return len(pool["open"])


async def reads_a_part(ctx):
    await asyncio.gather(ctx.step(connect, {"open": (clients := [])}))
    await ctx.sleep(1_000)
    return len(clients)


def reads_in_the_caller(ctx):
    def prepare(given):
        ctx.step(connect, given)

    prepare(pool := {"open": []})
    ctx.sleep(1_000)
    return len(pool["open"])


@pytest.mark.parametrize("body", [reads_the_argument, reads_a_part, reads_in_the_caller])
async def test_a_change_that_cannot_be_recorded_parks_a_replay_that_may_read_it(deploys, body):
    await deploys.deploy(body)
    assert "step 'connect' changed its argument 'pool'" in await deploys.parked()


async def reads_nothing(ctx):
    pool = {"open": []}
    status = await ctx.step(connect, pool)
    await ctx.sleep(1_000)
    return status


def reads_nothing_in_a_thread(ctx):
    status = ctx.step(connect, {"open": []})
    ctx.sleep(1_000)
    return status


@pytest.mark.parametrize("body", [reads_nothing, reads_nothing_in_a_thread])
async def test_a_step_may_leave_an_object_in_data_that_is_not_read_again(deploys, warned, body):
    await deploys.deploy(body)
    assert await deploys.result() == "connected"
    assert warned("step 'connect' changed its argument 'pool'") == 1


async def test_a_replay_leaves_data_alone_that_outlives_the_run(deploys):
    totals = Counter()

    def count(counter):
        counter["paid"] += 1

    async def body(ctx):
        await ctx.once(count, totals, key="count")
        await ctx.wait("approved")

    await deploys.deploy(body)
    totals["paid"] += 10
    await deploys.signal()
    assert totals["paid"] == 11


async def test_a_method_that_changes_its_object_is_reported(deploys, warned):
    class Cart:
        total = 0

        def add(self, cents):
            self.total += cents

    async def body(ctx):
        cart = Cart()
        for cents in 1, 2:
            await ctx.step(cart.add, cents)

    await deploys.deploy(body)
    assert warned("step 'add' changed its object, a Cart") == 1


async def test_moving_a_step_into_a_thread_keeps_its_identity_and_its_type(app):
    model = "class Page(BaseModel):\n    text: str\n"
    model += "def render(text) -> Page:\n    return Page(text=act(text))\n"
    lines = "page = await ctx.step(render, 'a')", "await ctx.wait('go')", "return page.text"
    await app.start(model + handler(*lines))
    await app.deploy("step(render", "step(asyncio.to_thread, render")
    await app.signal()
    assert (await app.result(), app.ledger) == ("did a", ["a"])


@pytest.mark.parametrize("pause", [0, 3])
async def test_a_replay_does_not_overwrite_what_other_branches_have_changed(deploys, pause):
    async def work(seconds, totals, done):
        await asyncio.sleep(seconds)
        return 10

    async def body(ctx):
        totals, done = {"cents": 0}, []

        async def branch(number):
            cents = await ctx.step(work, number, totals, done, key=str(number))
            await asyncio.sleep(pause and pause - number)
            totals["cents"] += cents
            done.append(number)

        await asyncio.gather(*map(branch, range(4)))
        await ctx.sleep(1_000)
        return totals, sorted(done)

    await deploys.deploy(body)
    assert await deploys.result() == [{"cents": 40}, [0, 1, 2, 3]]


@pytest.mark.parametrize(
    "edit", [("{'notes'", "{'reply': [], 'notes'"), ("['question']", "['system', 'question']")]
)
async def test_a_change_reaches_its_own_list_after_an_edit(app, edit):
    note = "def note(case):\n    case['notes'].append('fraud')\n"
    lines = (
        "case = {'notes': ['question']}",
        "await ctx.step(note, case, key='note')",
        "await ctx.wait('go')",
        "return case['notes'][-2:], case.get('reply', [])",
    )
    await app.start(note + handler(*lines))
    await app.deploy(*edit)
    await app.signal()
    assert await app.result() == [["question", "fraud"], []]


async def test_steps_that_share_a_key_keep_their_outcomes_in_another_order(app):
    app.outside["orders"] = "ab"
    lines = (
        "found = {one: await ctx.step(pay, one, key='pay') for one in outside('orders')}",
        "await ctx.wait('go')",
        "return found",
    )
    await app.start(handler(*lines))
    app.outside["orders"] = "ba"
    await app.signal()
    assert await app.result() == {"a": "did pay a", "b": "did pay b"}
    assert app.ledger == ["pay a", "pay b"]
