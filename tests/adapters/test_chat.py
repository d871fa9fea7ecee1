"""The chat endpoint with plain handlers, on a cluster in memory."""

import asyncio
import json
import tracemalloc

import pytest
from starlette.responses import Response

from agentnode import (
    Agent,
    Context,
    Node,
    PermanentError,
    WaitTimeoutError,
    days,
    hours,
    key,
    minutes,
)
from coord.integrations.chat import Turn, call_tool, chat_app, chat_task, following
from coord.testing import LocalCluster, crash_everywhere, replay
from tests.support import chat_shop
from tests.support.chat import Site, only_ada
from tests.support.chat_shop import ASKED, BOUGHT, shop, speak
from tests.support.pages import Page, Shell


@pytest.fixture
async def site(cluster):
    found = Site(shop)
    found.workers = cluster.work(chat_shop.agent)
    return found


def serve(cluster, handler, agent=None, **options):
    agent = agent or Agent()
    found = Site(chat_task(agent, **{"conversations": "shop", **options})(handler))
    found.workers = cluster.work(agent)
    return found


@pytest.mark.slow
async def test_an_approval_is_answered_days_later(cluster, site):
    assert (await site.resume()).status == 204
    assert (await site.say("tea")).shown == ASKED
    await cluster.advance(days=3)
    assert (await site.resume()).shown == ASKED
    assert (await site.decide(True)).shown == BOUGHT
    await cluster.advance(days=30)
    assert (await site.say("tea")).shown == BOUGHT
    assert await site.answers() == [BOUGHT]


async def test_half_an_emoji_does_not_break_a_conversation(cluster):
    async def reply(ctx: Context, turn: Turn) -> str:
        ctx.emit(f"{turn.text} \ud83d!")
        ctx.emit({"title": "😀\ud83d"})
        return "end \ude00"

    site = serve(cluster, reply)
    answer = ["cut \ufffd \ufffd!", ("output", {"title": "😀\ufffd"}), "end \ufffd"]
    for message_id in "12":
        assert (await site.say("cut \ud83d", message_id)).shown == answer
    assert await site.answers() == [answer] * 2


@pytest.mark.parametrize("text", ['[{"__proto__":1}]', '{"a":{"constructor":{"prototype":1}}}'])
async def test_data_that_the_ai_sdk_would_reject_is_sent_as_text(cluster, text):
    async def fetch(constructor: str):
        return json.loads(text)

    async def reply(ctx: Context, turn: Turn) -> None:
        ctx.emit(await call_tool(ctx, fetch, constructor="a"))

    site = serve(cluster, reply)
    answer = [("fetch", {"constructor": "a"}, {"json": text}), ("output", {"json": text})]
    assert (await site.say("hi")).shown == answer
    assert await site.answers() == [answer]


async def test_the_first_decision_counts(site):
    await site.say("tea")
    other_tab = await site.decided(True)
    declined = [*ASKED[:-1], ("buy", {"item": "tea"}, "output-denied"), "ada declined."]
    assert (await site.decide(False)).shown == declined
    assert (await site.post(other_tab)).shown == declined


async def test_history_and_content_come_from_the_store(site):
    other = Site(shop, "ada2")
    await asyncio.gather(site.say("tea"), other.say("tea"))
    claimed = await site.decided(True)
    claimed["parts"][-1]["input"] = {"item": "gold"}
    assert (await other.post(claimed)).shown == ASKED
    assert await site.answers() == [ASKED]
    assert (await site.post(claimed)).shown == BOUGHT
    question = {"id": "q", "role": "user", "parts": [{"type": "text", "text": "history"}]}
    assert (await Site(shop, "ada3").post(claimed, question)).shown == ["history"]


@pytest.mark.slow
@pytest.mark.parametrize("word", ["me ", "has "])
@pytest.mark.parametrize("fault", ["worker", "leader", "connection"])
async def test_a_failure_leaves_the_answer_exact(cluster, site, fault, word):
    call = site.say("tea")
    await call.sees(word)
    if fault == "worker":
        site.workers.kill()
    elif fault == "leader":
        await cluster.lose_leader()
    else:
        call.disconnect()
        assert (await call).shown != ASKED
        call = site.say("tea")
    assert (await call).shown == ASKED
    assert await site.answers() == [ASKED]


async def test_stop_keeps_the_answer_so_far(cluster, site):
    call = site.say("tea")
    await call.sees("has ")
    await cluster.advance(0.1)
    assert (await site.stop()).status == 204
    assert (await call).shown == [*ASKED[:2], "north has ", "south has "]
    assert call.events[-1] == {"type": "abort"}
    await cluster.advance(days=1)
    history = "tea|Let me look. \n\nnorth has \n\nsouth has |history"
    assert (await site.say("history")).shown == [history]


async def test_a_dead_turn_hides_its_error_and_can_be_retried(cluster):
    errors = [PermanentError("secret detail")]

    async def reply(ctx, turn):
        await speak(ctx, "One moment.")
        if errors:
            raise errors.pop()
        return "Done."

    site = serve(cluster, reply)
    call = await site.say("a")
    assert (call.shown, call.events[-1]["type"]) == (["One moment. "], "error")
    assert "secret" not in call.text
    await site.say("b")
    await cluster.client.tasks.retry(call.events[0]["messageId"])
    await cluster.advance(minutes=1)
    assert await site.answers() == [["One moment. ", "Done."]] * 2


async def test_concurrent_repeats_start_one_turn(site):
    calls = await asyncio.gather(*(site.say("history") for _ in range(3)))
    assert [one.shown for one in calls] == [["history"]] * 3
    assert await site.answers() == [["history"]]


@pytest.mark.slow
async def test_messages_during_an_answer_are_answered_in_order(cluster):
    async def reply(ctx, turn):
        await ctx.sleep(minutes(1))
        return f"{turn.text} {len(turn.messages)}"

    site, calls = serve(cluster, reply), []
    for text in "abcdefghij":
        calls.append(site.say(text))
        await calls[-1].sees("start")
    assert (await site.say("k")).status == 429
    expected = [[f"{text} {2 * at + 1}"] for at, text in enumerate("abcdefghij")]
    assert (await site.resume()).shown == expected[-1]
    assert [(await one).shown for one in calls] == await site.answers() == expected


async def test_a_message_instead_of_a_decision_withdraws_the_request(cluster, site):
    await site.say("tea")
    late = await site.decided(True)
    assert (await site.say("history")).shown[0].endswith("south has tea |history")
    await site.post(late)
    assert (await site.answers())[0] == [*ASKED[:-1], ("buy", {"item": "tea"}, "output-error")]
    assert await cluster.client.tasks.approvals() == []


@pytest.mark.slow
@pytest.mark.parametrize("age_days", [0, 30])
async def test_erasing_a_label_removes_the_conversation(cluster, age_days):
    async def reply(ctx, turn):
        await speak(ctx, "Hello there.")

    site = serve(cluster, reply, labels={"customer": key("conversation")})
    other = Site(name="ada2", app=site.app)
    await asyncio.gather(site.say("a"), other.say("a"))
    await cluster.client.topics.publish("chat/shared", "", headers={"customer": "ada"})
    await cluster.advance(days=age_days)
    await Shell(cluster.client.endpoints).run("coord erase --label customer=ada --yes")
    assert (await site.answers(), await other.answers()) == ([], [["Hello there. "]])
    assert len(await cluster.client.topics.list("chat/")) == 2
    assert (await site.say("a")).shown == ["Hello there. "]


async def test_a_fork_leaves_the_conversation_alone(cluster, site):
    task_id = [await site.say("history", name) for name in "abc"][1].events[0]["messageId"]
    before = await site.messages()
    for after in range(len(await cluster.client.journal.read(task_id)) + 1):
        fork = await cluster.client.tasks.fork(task_id, after=after)
        assert await shop.handle(fork.task_id).result() == "history|history|history"
    assert await site.messages() == before


async def test_the_server_adds_turns_in_order(cluster, site):
    await cluster.advance(seconds=1)
    payload = json.dumps({"conversation": "ada", "text": "fail"}).encode()
    await cluster.client.tasks.submit("default", payload, type="shop")
    assert await (await shop.submit("ada", "history")).result() == "fail|Let me look. |history"


@pytest.mark.slow
@pytest.mark.parametrize(("roles", "listed"), [([], []), (["manager"], ["refund"])])
async def test_descendants_outlive_an_approval_by_staff(cluster, roles, listed):
    agent = Agent()
    say = agent.task()(chat_shop.say.function)

    @agent.workflow()
    def both() -> Node[None]:
        return say.node("second").after(say.node("first"))

    @agent.task()
    async def middle(ctx: Context) -> None:
        await ctx.call(both)
        await ctx.call(say, "third")
        await ctx.call(say.options(labels={"coord_chat": ""}), "secret")

    async def reply(ctx, turn):
        await call_tool(ctx, middle)
        await ctx.approve("refund", "secret", roles=roles)

    site = serve(cluster, reply, agent, user_approvals=listed)
    call = site.say("go")
    await call.sees("requested")
    (request,) = await cluster.client.tasks.approvals()
    approval = {"id": f"{request.task_id}:{request.request_id}:refund", "approved": True}
    part = {"type": "tool-refund", "state": "approval-responded", "approval": approval}
    own = site.post({"id": "a", "role": "assistant", "parts": [part]})
    await own.sees("requested")
    call.disconnect()
    own.disconnect()
    await cluster.advance(days=3)
    await cluster.client.tasks.decide(request.task_id, "refund", approve=True)
    decided = ("approval", {"name": "refund", "state": "approved"})
    expected = [("middle", {}, None), "first ", "second ", "third ", decided]
    assert (await site.resume()).shown == expected
    assert "secret" not in call.text


@pytest.mark.slow
async def test_parallel_approvals_of_a_child(cluster):
    agent = Agent()

    @agent.task()
    async def ask(ctx: Context) -> None:
        try:
            await asyncio.gather(ctx.approve("pay", 1), ctx.approve("pay", 2, timeout_ms=hours(1)))
        except WaitTimeoutError:
            ctx.emit("Too late.")

    async def reply(ctx, turn):
        await ctx.call(ask)

    site = serve(cluster, reply, agent, user_approvals="pay")
    first, second = (await site.say("go")).shown
    assert (first, second) == (("pay", 1, "approval-requested"), ("pay", 2, "approval-requested"))
    paid = ("pay", 1, {"approved": True})
    assert (await site.decide(True)).shown == [paid, second]
    late = await site.decided(True)
    await cluster.advance(hours=2)
    assert (await site.post(late)).shown == [paid, ("pay", 2, "output-denied"), "Too late."]


@pytest.mark.slow
@pytest.mark.parametrize("how", ["keep", "rerun"])
async def test_a_deploy_cannot_change_what_was_approved(cluster, how):
    def deploy(item):
        async def reply(ctx, turn):
            await speak(ctx, item)
            return f"Bought {await ctx.approve('buy', item)}."

        return serve(cluster, reply, user_approvals=["buy"])

    site = deploy("tea")
    task_id = (await site.say("go")).events[0]["messageId"]
    await site.workers.stop()
    changed = deploy("gold")
    call = site.post(await site.decided(True))
    await cluster.advance(minutes=1)
    await cluster.client.tasks.resolve(task_id, **{how: True})
    if how == "keep":  # that continues past the step, but never changes an approval
        await cluster.advance(minutes=1)
        assert "'approve buy' has another value" in (await cluster.client.tasks.get(task_id)).parked
        await changed.workers.stop()
        deploy("tea")
    kept = ["tea ", ("buy", "tea", {"approved": True}), "Bought tea."]
    asked_again = ["gold ", ("buy", "gold", "approval-requested")]
    assert (await call).shown == (kept if how == "keep" else asked_again)


async def test_options(cluster):
    async def reply(ctx, turn):
        return f"{ctx.labels['user']} {len(turn.messages)}"

    site = serve(cluster, reply, history=1, expire_after_ms=days(1), labels={"user": key("user")})
    assert [(await site.say(one)).shown for one in "abc"] == [["ada 1"], ["ada 3"], ["ada 3"]]
    await cluster.advance(days=2)
    assert await site.messages() == []


async def test_the_application_labels_a_turn(cluster, site):
    app = chat_app(shop, authorize=only_ada, labels=lambda request, user: {"tenant": f"{user} inc"})
    assert (await Site(app=app).say("tea")).shown == ASKED
    assert [one.labels["tenant"] for one in await cluster.client.tasks.list()] == ["ada inc"] * 3
    await Shell(cluster.client.endpoints).run("coord erase --label 'tenant=ada inc' --yes")
    assert await cluster.client.topics.list("chat/") == []


async def test_the_server_labels_a_turn(site):
    turn = await shop.options(labels={"tenant": "z"}).submit("ada", "history")
    assert await turn.result() == "history"
    assert (await turn.info()).labels == {"tenant": "z", "coord_chat": "ada"}


async def test_a_turn_replays_offline(cluster, site, tmp_path):
    await site.say("tea")
    task_id, path = (await site.decide(True)).events[0]["messageId"], tmp_path / "turn.json"
    await Shell(cluster.client.endpoints).run(f"coord task export {task_id} --out {path}")
    await replay(chat_shop.agent, path)

    @chat_task(edited := Agent(), conversations="shop", name="shop")
    async def reply(ctx, turn):
        await speak(ctx, "Wait.")

    with pytest.raises(AssertionError, match="another value for its argument 'text'"):
        await replay(edited, path)


async def test_limits_are_visible(cluster, monkeypatch):
    monkeypatch.setattr(following, "MAX_ANSWER_CHARS", 10_000)

    async def download():
        return "ü" * 70_000

    async def reply(ctx, turn):
        ctx.emit(str(len(await call_tool(ctx, download))))
        ctx.emit("x" * 10_000)

    site = serve(cluster, reply)
    (_, _, output), *rest = (await site.say("a")).shown
    assert list(output) == ["truncated"]
    assert rest == ["70000", ("omitted", {"reason": "The answer is too long."})]


@pytest.mark.slow
async def test_a_stalled_reader_holds_little_and_misses_nothing(cluster):
    async def reply(ctx, turn):
        for number in range(70):
            ctx.emit(f"{number:<50000}")
            await asyncio.sleep(0.1)

    site = serve(cluster, reply)
    call = site.say("go")
    await call.sees("text-delta")
    call.reading.clear()
    tracemalloc.start()
    try:
        await cluster.advance(seconds=10)
        readers = tracemalloc.Filter(True, "*/client/tasks/output_*.py")
        held = sum(one.size for one in tracemalloc.take_snapshot().filter_traces([readers]).traces)
    finally:
        tracemalloc.stop()
    assert 500_000 < held < 1_500_000
    call.reading.set()
    assert (await call).shown[0].split() == [str(number) for number in range(70)]


async def test_bad_requests_start_nothing(cluster, site):
    await site.say("history")
    bob, photo = Site(shop, "bob"), {"id": "p", "role": "user", "parts": [{"type": "file"}]}
    edited = {"interruptId": "a", "status": "resolved", "payload": {"approved": True, "args": 1}}
    run = {"threadId": "ada", "runId": "r", "messages": []}
    bodies = (b"", b"[]", b"\xff", b"[" * 5_000, b'{"id": "ada\\ud800", "messages": []}')
    cases = {
        403: [bob.say("hi"), bob.resume(), bob.stop(), bob.call("GET", "/ag-ui/bob")],
        400: [
            *(site.call("POST", "/vercel", body) for body in bodies),
            *(Site(shop, name).say("hi") for name in ("", "ada/1", "ada\n", "ada" * 50)),
            *(site.post(), site.post(photo), site.say(" "), site.say("x" * 100_001, "m")),
            site.call("POST", "/ag-ui", {**run, "resume": [edited]}),
        ],
        409: [site.say("edited", "history")],
        413: [site.call("POST", "/vercel", b" " * (17 << 20))],
        415: [site.call("POST", "/ag-ui", run, "text/plain")],
    }
    for status, calls in cases.items():
        assert [(await one).status for one in calls] == [status] * len(calls)
    assert len(await cluster.client.tasks.list()) == 1


async def test_without_a_leader_the_status_is_503(cluster, site):
    await site.say("history")
    outage = asyncio.create_task(cluster.lose_leader(seconds=60))
    await asyncio.sleep(1)
    assert (await site.say("tea")).status == 503
    await outage
    assert (await site.say("tea")).shown == ASKED


async def test_mistakes_are_explained(cluster):
    async def refuse(request, conversation):
        return Response(status_code=401)

    with pytest.raises(TypeError, match="not Response"):
        await Site(app=chat_app(shop, authorize=refuse)).say("hi")
    with pytest.raises(TypeError, match="request, conversation"):
        chat_app(shop, authorize=None)
    with pytest.raises(TypeError, match="declared with @chat_task"):
        chat_app(chat_shop.say, authorize=refuse)
    with pytest.raises(TypeError, match="async def"):
        chat_task(Agent())(lambda ctx, turn: None)
    with pytest.raises(TypeError, match="cannot have concurrency"):
        chat_task(Agent(), concurrency=5)
    with pytest.raises(ValueError, match="conversations must be printable"):
        chat_task(Agent(), conversations="a\nb")
    with pytest.raises(RuntimeError, match="inside a chat task"):
        await Turn("ada", "hi").run(None)


@pytest.mark.slow
async def test_the_guide(cluster):
    page = Page("guides/chat.md").module()
    async with page.lifespan(page.app):
        site = Site(name="ada:1", app=page.app, api="/chat/vercel")
        assert (await site.say("Hi")).shown == ["You said: Hi "]
        answers = [(await Site(page.remember).say(str(one))).shown for one in range(16)]
        assert answers[-2:] == [["I have 29 messages."], ["I have 22 messages."]]
    assert (await cluster.client.topics.read("chat/support/ada:1")).messages


async def buy_tea(name="ada"):
    site = Site(shop, name)
    assert (await site.say("tea")).shown == ASKED
    assert (await site.decide(True)).shown == BOUGHT
    assert await site.answers() == [BOUGHT]


async def test_the_roles_that_the_guide_names():
    async with LocalCluster(roles=["worker", "submitter"]) as cluster:
        cluster.work(chat_shop.agent)
        assert await (await shop.submit("ada1", "history")).result() == "history"
        await buy_tea()


@pytest.mark.long
async def test_sweep_of_crashes():
    async def scenario(cluster):
        cluster.work(chat_shop.agent)
        await buy_tea()

    assert await crash_everywhere(scenario) > 20


@pytest.mark.long
@pytest.mark.timeout(900)
async def test_sweep_of_a_thousand_conversations(cluster):
    workers = cluster.work(chat_shop.agent, slots=1_000)
    everyone = asyncio.gather(*(buy_tea(f"ada{number}") for number in range(1_000)))
    await asyncio.sleep(0.5)
    workers.kill()
    await everyone
