"""`check` predicts a deploy, and `replay` finds the first difference. Neither changes anything."""

import asyncio
import contextlib
from concurrent.futures import ThreadPoolExecutor

import pytest

from agentnode import Agent, Context, PermanentError, Retry, TaskContext
from coord.client import Client, CoordError, Credentials, NotFoundError, Rule
from coord.client.runs.reading import read_run
from coord.client.runs.recordings import RecordingError, unfinished_tasks
from coord.core.journal.queries import journal_of
from coord.node.history.pages import PageReader, Wanted
from coord.node.history.search import LAST, find_task, find_turn, list_runs
from coord.node.history.store import Store
from coord.node.history.terms import Filter
from coord.testing import LocalCluster
from tests.support import exported_app
from tests.support.offline import checked, replayed, verdicts
from tests.support.pages import Shell
from tests.unit.node.history.test_history_store import write as write_rows

ran = []


def write(prompt: str) -> str:
    ran.append(prompt)
    return f"a {prompt} reply"


def polish(prompt: str) -> str:
    return write(prompt)


def release(handler, **options):
    agent = Agent(**options)
    return agent, agent.task(name="reply", retry=Retry(1))(handler)


async def started(cluster, handler, **options):
    agent, task = release(handler, **options)
    async with cluster.work(agent):
        handle = await task.submit("Ada")
        await cluster.advance(1)
    ran.clear()
    return agent, handle


async def original(ctx: Context, name: str) -> str:
    await ctx.step(write, "brief")
    return await ctx.wait("sent")


async def prompt(ctx: Context, name: str) -> str:
    await ctx.step(write, "friendly")
    return await ctx.wait("sent")


async def patched(ctx: Context, name: str) -> str:
    await ctx.step(write, "friendly" if await ctx.patched("tone") else "brief")
    return await ctx.wait("sent")


async def renamed(ctx: Context, name: str) -> str:
    await ctx.step(polish, "brief")
    return await ctx.wait("sent")


async def removed(ctx: Context, name: str) -> str:
    return await ctx.wait("sent")


async def extended(ctx: Context, name: str) -> str:
    await original(ctx, name)
    ran.append("outside a step")
    return await ctx.once(write, "later", key="mail")


async def signature(ctx: Context, name: int) -> str:
    return "unreachable"


async def broken(ctx: Context, name: str) -> str:
    raise KeyError(name)


async def mistaken(ctx: Context, name: str) -> str:
    return await ctx.step(write, iter(name))


def blocking(ctx: TaskContext, name: str) -> str:
    ctx.step(write, "brief")
    return ctx.wait("sent")


def blocking_prompt(ctx: TaskContext, name: str) -> str:
    ctx.step(write, "friendly")
    return ctx.wait("sent")


def blocking_renamed(ctx: TaskContext, name: str) -> str:
    ctx.step(polish, "brief")
    return ctx.wait("sent")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("edit", "verdict", "real", "shown"),
    [
        (original, "continue", "completed", "Match: the code replays 1 call and stops at wait"),
        (patched, "continue", "completed", "Match"),
        (extended, "continue", "completed", "Match"),
        (blocking, "continue", "completed", "Match"),
        (removed, "parked", "parked", "step 'write' of entry 1"),
        (prompt, "parked", "parked", "another value for its argument 'prompt'"),
        (blocking_prompt, "parked", "parked", "another value for its argument 'prompt'"),
        (signature, "parked", "parked", "the payload is not valid"),
        (renamed, "parked", "parked", "in place of step 'write' of entry 1"),
        (blocking_renamed, "parked", "parked", "in place of step 'write' of entry 1"),
        (broken, "parked", "parked", "raises KeyError: 'Ada'"),
        (mistaken, "failed", "dead", "raises ReplayError"),
    ],
)
async def test_the_verdict_is_what_the_deploy_does(cluster, edit, verdict, real, shown):
    _, task = await started(cluster, original)
    new, state = release(edit)[0], cluster._server.state_machine.state
    revision = state.revision
    assert await verdicts(cluster.client, new) == {verdict: 1}
    assert shown in await replayed(cluster.client, new, task.task_id)
    assert state.revision == revision
    await task.signal("sent", "yes")
    assert await verdicts(cluster.client, new) == {verdict: 1}
    assert not ran
    cluster.work(new)
    await cluster.advance(5)
    found = await cluster.client.tasks.get(task.task_id)
    assert ("parked" if found.parked else str(found.state)) == real


async def test_an_operators_decision_counts(cluster):
    _, task = await started(cluster, original)
    new = release(prompt)[0]
    async with cluster.work(new):
        await task.signal("sent", "yes")
        await cluster.advance(1)
    assert await verdicts(cluster.client, new) == {"parked": 1}
    await cluster.client.tasks.resolve(task.task_id, keep=True)
    assert await verdicts(cluster.client, new) == {"continue": 1}


async def test_queued_payloads_are_read_without_calling_the_handler_and_grouped(cluster):
    agent, task = release(broken)
    ids = [(await task.submit(name)).task_id for name in ("Ada", "Bo", "Cy")]
    await cluster.client.tasks.submit("default", type="gone")
    assert await verdicts(cluster.client, agent) == {"continue": 3, "unhandled": 1}
    report = await checked(cluster.client, release(signature)[0], types=["reply"])
    assert [(one.verdict, one.task_ids) for one in report.groups.values()] == [("parked", ids)]


async def test_runs_of_another_version_count_only_if_they_are_moved(cluster):
    await started(cluster, original, version="1")
    new = release(prompt, version="2")[0]
    assert await verdicts(cluster.client, new) == {"skipped": 1}
    assert await verdicts(cluster.client, new, moved=["1"]) == {"parked": 1}


async def test_a_reader_replays_a_run_at_every_stage():
    agent = exported_app.agent
    async with LocalCluster(roles=["admin"]) as cluster:
        await cluster.client.auth.put_user("ci", ["reader"])
        token = await cluster.client.auth.create_token("ci")
        cluster.work(agent)
        task = await exported_app.order.submit("tea")
        async with Client(cluster.client.endpoints, credentials=Credentials(token.text)) as reader:
            await cluster.advance(minutes=3)
            assert journal_of(cluster._server.state_machine.state).storage.sealed.size
            assert await verdicts(reader, agent) == {"continue": 1}
            assert "Match" in await replayed(reader, agent, task.task_id)
            await task.decide("reply")
            await task.result()
            exported_app.ran.clear()
            kept = await read_run(reader, task.task_id)
            shown = await replayed(reader, agent, task.task_id)
            assert shown.endswith("returns the recorded result")
            await cluster.advance(hours=2)
            assert not await reader.tasks.list()
            assert await replayed(reader, agent, task.task_id) == shown
            assert not exported_app.ran
            assert await read_run(reader, task.task_id) == kept._replace(task=None)
            assert b"tea" in kept.input
            with pytest.raises(NotFoundError):
                await read_run(reader, "t999")


@pytest.mark.parametrize(
    ("prompts", "shown"),
    [("ab", "Match"), ("ax", "another value"), ("a", "was skipped"), ("abc", "without it")],
)
async def test_a_finished_run_is_compared_call_by_call(cluster, prompts, shown):
    def drafting(prompts):
        async def handler(ctx: Context, name: str) -> None:
            for one in prompts:
                await ctx.step(write, one)

        return handler

    _, task = await started(cluster, drafting("ab"))
    assert shown in await replayed(cluster.client, release(drafting(prompts))[0], task.task_id)


async def test_a_dead_run_raises_its_exception_again(cluster):
    async def handler(ctx: Context, name: str) -> None:
        await ctx.step(exported_app.reserve, name)

    agent, task = await started(cluster, handler)
    shown = await replayed(cluster.client, agent, task.task_id)
    assert "fails as the run did:\nOutOfStockError: Ada" in shown


async def test_a_running_task_and_a_thread_pool_replay(cluster):
    def pooled(ctx: TaskContext, name: str) -> None:
        with ThreadPoolExecutor(2) as pool:
            list(pool.map(lambda one: ctx.step(write, one), "ab"))
        ctx.wait("sent")

    agent, waiting = await started(cluster, pooled)

    @agent.task(durable_output=True)
    async def slow(ctx: Context) -> None:
        ctx.emit("thinking")
        await asyncio.gather(ctx.step(asyncio.sleep, 60), ctx.step(write, "c"))

    cluster.work(agent)
    running = await slow.submit()
    await cluster.advance(1)
    assert await verdicts(cluster.client, agent) == {"continue": 2}
    for task in waiting, running:
        assert "Match" in await replayed(cluster.client, agent, task.task_id)
    await running.result()


@pytest.mark.parametrize("how", ["context", "own client", "submit", "hang"])
async def test_a_write_or_a_hang_outside_a_step_leaves_the_run_undecided(cluster, how):
    async def handler(ctx: Context, name: str) -> str:
        with contextlib.suppress(CoordError):
            if how == "hang":
                await asyncio.Event().wait()
            elif how == "submit":
                await task.options(idempotency_key="k").submit("Bo")
            else:
                await (ctx.client if how == "context" else cluster.client).kv.put("key", b"1")
        return await original(ctx, name)

    await started(cluster, original)
    agent, task = release(handler)
    assert await verdicts(cluster.client, agent) == {"undecided": 1}
    assert await cluster.client.kv.get("key") is None
    assert len(await cluster.client.tasks.list()) == 1


def cart(state_type, question="price"):
    agent = Agent()

    @agent.mailbox("cart", retry=Retry(1))
    async def turn(ctx: Context, last: state_type | None = None) -> None:
        item = await ctx.receive(returns=str)
        if item == "bad":
            raise PermanentError(item)
        if item == "dear":
            await ctx.approve("buy", question)
        ctx.restart(item)

    return agent


async def test_the_turns_and_states_of_mailbox_agents(cluster):
    async with cluster.work(cart(str)):
        for name, second in ("idle", "jam"), ("busy", "dear"), ("dead", "bad"):
            for item in "tea", second:
                await cluster.client.mailboxes.send(f"cart/{name}", item)
        await cluster.advance(5)
    assert await verdicts(cluster.client, cart(str)) == {"continue": 3}
    assert await verdicts(cluster.client, cart(str, "cost")) == {"continue": 2, "parked": 1}
    # The dead turn counts too, in addition to the state that it has left for the next instance.
    assert await verdicts(cluster.client, cart(int)) == {"parked": 4}
    for task in await cluster.client.tasks.list():
        assert "Match" in await replayed(cluster.client, cart(str), task.task_id)
    cluster.work(cart(int))
    await cluster.client.mailboxes.send("cart/dead", "tea")
    await cluster.advance(5)
    assert (await cluster.client.tasks.list())[-1].parked


def report(size):
    agent = Agent()

    @agent.task()
    async def fetch(topic: str) -> str:
        return topic * size

    @agent.task()
    async def review(ctx: Context, left: str, right: str) -> str:
        text = await ctx.step(write, left + right[:1])
        await ctx.sleep(60_000)
        return text

    @agent.workflow()
    def flow(topic: str):
        return review.node(fetch.node(topic), fetch.node("b"))

    return agent, flow, review


@pytest.mark.parametrize("size", [1, pytest.param(1_100_000, marks=pytest.mark.slow)])
async def test_workflow_nodes_and_large_values(cluster, size):
    (agent, flow, review), client = report(size), cluster.client
    cluster.work(agent)
    await flow.start("a")
    await review.submit("a" * size, "b")
    await cluster.advance(5)
    assert await verdicts(client, agent) == {"continue": 2}
    await cluster.advance(60)
    ids = [one.task_id for one in await client.tasks.list(omit_large=True)]
    for task_id in ids:
        assert "returns the recorded result" in await replayed(client, agent, task_id)
    await cluster.advance(days=2)
    assert (len(ids), await client.tasks.list()) == (4, [])
    for task_id in ids:
        with pytest.raises(RecordingError, match="large") if size > 1 else contextlib.nullcontext():
            assert "returns the recorded result" in await replayed(client, agent, task_id)


async def test_the_input_of_a_node_needs_the_right_to_read_its_workflow():
    agent, flow, _ = report(1)
    async with LocalCluster(roles=["worker"]) as cluster:
        auth = cluster.client.auth
        await auth.put_role("queues", Rule.parse("read queue:default"))
        await auth.put_user("ci", ["queues"])
        credentials = Credentials((await auth.create_token("ci")).text)
        await flow.start("a")
        async with Client(cluster.client.endpoints, credentials=credentials) as reader:
            (group,) = (await checked(reader, agent)).groups.values()
    assert group.verdict == "undecided"
    assert "workflow that you may not read" in group.cause


async def test_the_input_of_a_keyed_step_is_compared_as_it_was_at_the_call(cluster):
    def chatting(tone):
        async def handler(ctx: Context, name: str) -> None:
            messages = [tone]
            messages.append(await ctx.step(write, messages, key="draft"))

        return handler

    agent, task = await started(cluster, chatting("brief"), record_inputs=True)
    assert "Match" in await replayed(cluster.client, agent, task.task_id)
    new = release(chatting("kind"), record_inputs=True)[0]
    shown = await replayed(cluster.client, new, task.task_id)
    assert "-prompt[0]: 'brief'\n  +prompt[0]: 'kind'" in shown


async def test_a_reader_gets_neither_baggage_nor_an_erased_input():
    def sign(op):
        if op.kind == "submit":
            op.baggage["token"] = "hunter2"
        assert op.baggage["token"]
        yield

    agent, task = release(original, middleware=[sign])
    async with LocalCluster(roles=["admin"]) as cluster:
        admin = cluster.client
        await admin.auth.put_user("ci", ["reader"])
        credentials = Credentials((await admin.auth.create_token("ci")).text)
        cluster.work(agent)
        handle = await task.submit("Ada")
        await cluster.advance(1)
        async with Client(admin.endpoints, credentials=credentials) as reader:
            for client, verdict in (admin, "continue"), (reader, "undecided"):
                (info,) = [one async for one in unfinished_tasks(client, "default")]
                assert ("hunter2" in str(info)) == (client is admin)
                assert info.claim.fencing_token == info.claim.trace_seed == 0
                assert await verdicts(client, agent) == {verdict: 1}
            await handle.signal("sent", "yes")
            await handle.result()
            await admin.history.erase(handle.task_id)
            assert "Match" in await replayed(admin, agent, handle.task_id)
            with pytest.raises(RecordingError, match="right to work"):
                await replayed(reader, agent, handle.task_id)


@pytest.mark.parametrize("call", ["once", "step"])
async def test_a_removed_call_with_a_key_differs_but_a_nested_one_does_not(cluster, call):
    async def enclose(ctx):
        return await getattr(ctx, call)(write, "inner", key="inner")

    def mailing(sends):
        async def handler(ctx: Context, name: str) -> None:
            if sends:
                await getattr(ctx, call)(write, name, key="mail")
            await ctx.step(write, "log")
            await ctx.step(lambda: enclose(ctx), key="enclose")
            await ctx.once(lambda: ctx.step(write, "deep", key="deep"), key="last")

        return handler

    _, task = await started(cluster, mailing(True))
    for sends, shown in (True, "Match"), (False, "'mail' of entry 1"):
        new = release(mailing(sends), version="2")[0]
        assert shown in await replayed(cluster.client, new, task.task_id)


@pytest.mark.slow
async def test_a_purged_run_replays_up_to_its_first_large_value(cluster):
    def loading(tone):
        async def handler(ctx: Context, name: str) -> None:
            await ctx.step(write, tone)
            ran.append(len(await ctx.step("x".center, 1_100_000)))

        return handler

    agent, task = await started(cluster, loading("brief"))
    await cluster.advance(hours=2)
    with pytest.raises(RecordingError, match="replays up to entry 2"):
        await replayed(cluster.client, agent, task.task_id)
    new = release(loading("kind"))[0]
    assert "another value" in await replayed(cluster.client, new, task.task_id)
    assert not ran


def chat(tone="brief", joint=" ", *, record_inputs=True):
    agent = Agent(record_inputs=record_inputs)

    @agent.mailbox("chat")
    async def turn(ctx: Context, said: str = "") -> None:
        text = await ctx.receive(returns=str)
        ctx.restart(said + joint + await ctx.step(write, f"{tone} {text}"))

    return agent


async def test_earlier_turns_replay_from_the_history_until_they_are_erased(cluster, tmp_path):
    client = cluster.client
    for text in "private", "one", "two" * 1_000:
        async with cluster.work(chat(record_inputs=text != "private")):
            await client.mailboxes.send("chat/ada", text)
            await cluster.advance(5)
    (task_id,) = [one.task_id for one in await client.tasks.list()]
    assert not (await client.history.list()).runs
    assert "--turns-back 1" in await replayed(client, chat(), task_id)
    assert "with the recorded state" in await replayed(client, chat(), task_id, 1)
    assert "another state" in await replayed(client, chat(joint=","), task_id, 1)
    exported = await Shell(client.endpoints).run(
        f"coord task export {task_id} --turns-back 1 --out {tmp_path}/turn"
    )
    assert "restarted" in exported
    await client.tasks.cancel(task_id)
    assert "+prompt: 'kind one'" in await replayed(client, chat("kind"), task_id, 2)
    for back in 3, 4:
        with pytest.raises(RecordingError, match="does not have that turn"):
            await replayed(client, chat(), task_id, back)
    await client.history.erase(task_id)
    with pytest.raises(RecordingError, match="does not have that turn"):
        await replayed(client, chat(), task_id, 1)


async def restarting(ctx: Context, name: str) -> None:
    if name:
        await ctx.step(write, name)
        ctx.restart("")
    await ctx.wait("sent")


async def test_a_turn_is_erased_by_label_even_if_the_end_of_its_task_was_not_recorded(cluster):
    (agent, task), client = release(restarting, record_inputs=True), cluster.client
    cluster.work(agent)
    handle = await task.options(labels={"tenant": "acme"}).submit("Ada")
    await cluster.advance(1)
    await client.history.set_queue("default", enabled=False)
    await handle.signal("sent")
    await cluster.advance(hours=2)
    assert "Match" in await replayed(client, agent, handle.task_id, 1)
    await Shell(client.endpoints).run("coord erase --label tenant=acme --yes --wait")
    with pytest.raises(RecordingError, match="does not have that turn"):
        await replayed(client, agent, handle.task_id, 1)


async def test_a_copy_of_the_history_has_a_turn_but_does_not_take_it_for_a_run(cluster):
    _, handle = await started(cluster, broken)
    await cluster.client.tasks.retry(handle.task_id)
    cluster.work(release(restarting, record_inputs=True)[0])
    await cluster.advance(1)
    reader, page = PageReader(), None
    while page is None:
        page = await cluster._server.history.read(
            lambda one: reader.read(Wanted(0, 2**60, LAST), one)
        )
    assert all(one.is_listed == bool(one.row[8]) for one in page.records)
    with contextlib.closing(Store(None)) as copy:
        write_rows(copy)
        copy.merge(page.records)
        (run,) = list_runs(copy, Filter(""), 10).heads
        assert run.state == "dead"
        assert find_turn(copy, find_task(copy, "", run.serial, 0), 1, 0).body


@pytest.mark.parametrize(("kind", "shown"), [(set, "Match"), (list, "Difference")])
async def test_the_order_of_a_set_is_no_difference(cluster, kind, shown):
    def tagging(*items):  # 0 and 8 collide, so a set keeps them in the order of insertion
        async def handler(ctx: Context, name: str, tags: kind[int] | None = None) -> kind[int]:
            await ctx.step(write, name)
            if tags is None:
                ctx.restart(name, kind(items))
            return kind(items)

        return handler

    _, task = await started(cluster, tagging(0, 8), record_inputs=True)
    for back in 0, 1:
        for items, expected in ((8, 0), shown), ((8, 1), "Difference"):
            agent = release(tagging(*items))[0]
            assert expected in await replayed(cluster.client, agent, task.task_id, back)


async def test_check_and_replay_before_and_after_a_run_has_finished():
    async with LocalCluster() as cluster:
        client, new = cluster.client, release(prompt)[0]
        old, task = await started(cluster, original, record_inputs=True)
        assert await verdicts(client, old) == {"continue": 1}
        assert await verdicts(client, new) == {"parked": 1}
        assert "stops at wait" in await replayed(client, old, task.task_id)
        async with cluster.work(old):
            await task.signal("sent", "yes")
            await task.result()
        async with cluster.work(cart(str)):
            await client.mailboxes.send("cart/ada", "tea")
            await cluster.advance(5)
        await cluster.advance(hours=2)
        assert "the recorded result" in await replayed(client, old, task.task_id)
        assert "another value" in await replayed(client, new, task.task_id)
        assert await verdicts(client, cart(str)) == {"continue": 1}
        assert await verdicts(client, cart(int)) == {"parked": 1}
