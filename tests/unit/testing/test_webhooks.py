"""Each event has its effect once. tests/adapters/webhooks checks the providers' signatures."""

import asyncio
import json
from collections import Counter
from dataclasses import dataclass
from urllib.parse import urlencode

import pytest
import structlog

from agentnode import Agent, Context, Debounce, key
from coord.client import Client
from coord.integrations import bodies
from coord.integrations.webhooks import Send, Signal, Start, webhook_app
from coord.testing import LocalCluster
from tests.support.blobs import checked_state
from tests.support.webhooks import SECRET, deliver, github_headers, post

TARGETS = ["body", "start", "send", "signal"]


@pytest.fixture
async def cluster():
    async with LocalCluster() as running:
        yield running
        checked_state(running)


def endpoint(target, **options):
    return webhook_app(target, **{"provider": "github", "secret": SECRET, "name": "t", **options})


@dataclass
class Push:
    repo: str
    number: int


class Shop:
    def __init__(self):
        self.agent, self.seen = agent, seen = Agent(), []

        @agent.task(retention_ms=1)
        async def note(event) -> None:
            seen.append(event)

        @agent.mailbox("inbox")
        async def inbox(ctx: Context) -> None:
            seen.append(await ctx.receive())

        @agent.task(retention_ms=1)
        async def listen(ctx: Context) -> None:
            seen.append(await ctx.wait("event"))
            ctx.restart()

        @agent.task(debounce=Debounce(key("push.repo"), quiet_ms=5_000))
        async def build(push: Push) -> None:
            seen.append(push)

        self.note, self.listen, self.build = note, listen, build

    async def target(self, cluster, kind):
        self.workers = cluster.work(self.agent)
        self.listener = await self.listen.submit()

        async def signal(event):
            return Signal("event", event.data, task_id=self.listener.task_id)

        return {
            "body": self.note,
            "start": lambda event: Start(self.note, event.data),
            "send": lambda event: Send("inbox", event.data),
            "signal": signal,
        }[kind]


@pytest.mark.slow
@pytest.mark.parametrize("kind", TARGETS)
async def test_a_redelivery_starts_nothing_after_its_target_is_gone(cluster, kind):
    shop = Shop()
    target = await shop.target(cluster, kind)
    racing = await asyncio.gather(*[deliver(endpoint(target), {"n": 1}) for _ in range(3)])
    assert Counter(one.json()["status"] for one in racing) == {"accepted": 1, "duplicate": 2}
    await cluster.advance(1)
    await shop.listener.cancel()
    await cluster.client.mailboxes.delete("inbox", force=True)
    await cluster.advance(days=7)
    assert (await deliver(endpoint(target), {"n": 1, "try": 2})).json() == {"status": "duplicate"}
    await cluster.advance(hours=2)
    assert shop.seen == [{"n": 1}]
    assert not len(checked_state(cluster).parts["topics"].known_ids)


@pytest.mark.slow
@pytest.mark.parametrize("kind", TARGETS[1:])
async def test_a_request_that_dies_at_any_point_counts_once_with_its_retry(cluster, kind):
    shop, retries = Shop(), []
    target = await shop.target(cluster, kind)
    for turns in range(1_000):
        await cluster.advance(1)
        request = asyncio.create_task(deliver(endpoint(target), turns, str(turns)))
        for _ in range(turns):
            await asyncio.sleep(0)
        if not request.cancel():
            break
        retries.append((await deliver(endpoint(target), turns, str(turns))).json()["status"])
    await cluster.advance(1)
    assert set(retries) == {"accepted", "duplicate"}
    assert shop.seen == list(range(turns + 1))


async def test_without_a_leader_the_answer_is_503_before_the_provider_gives_up(cluster):
    shop = Shop()
    app = endpoint(await shop.target(cluster, "body"))
    await deliver(app, 1, "d1")
    await cluster.advance(1)
    outage, began = asyncio.create_task(cluster.lose_leader(9)), cluster.now
    await asyncio.sleep(0)
    refused = await deliver(app, 2, "d2")
    assert (refused.status_code, refused.headers["retry-after"]) == (503, "5")
    assert (cluster.now - began).total_seconds() < 9
    await outage
    assert (await deliver(app, 2, "d2")).status_code == 200
    await cluster.advance(30)
    assert shop.seen == [1, 2]


async def test_an_event_with_half_an_emoji_is_delivered(cluster):
    shop = Shop()
    app = endpoint(await shop.target(cluster, "body"))
    await deliver(app, ["cut \ud83d", "\ude00😀", "\\ud83d\ude00", "\\\ud83d"])
    await cluster.advance(1)
    assert shop.seen == [["cut \ufffd", "\ufffd😀", "\\ud83d\ufffd", "\\\ufffd"]]


async def test_a_signal_reaches_the_successor_of_a_debounced_task(cluster):
    shop = Shop()
    cluster.work(shop.agent)
    listen = shop.listen.options(concurrency_key="k", debounce_ms=1_000, retention_ms=60_000)
    first, _ = await listen.submit(), await listen.submit()
    app = endpoint(lambda event: Signal("event", event.data, task_id=first.task_id))
    assert [(await deliver(app, 1)).json()["status"] for _ in "12"] == ["accepted", "duplicate"]
    await cluster.advance(5)
    assert shop.seen == [1]


async def test_a_refused_action_leaves_no_receipt(cluster):
    app, flows = (
        endpoint(lambda e: Signal("paid", e.data, workflow_id="w")),
        cluster.client.workflows,
    )
    assert (await deliver(app, 5)).status_code == 404
    await flows.start(
        {"name": "pay", "nodes": {"n": {"wait": {"signals": ["paid"]}}}}, workflow_id="w"
    )
    assert (await deliver(app, 5)).json() == {"status": "accepted"}
    assert (await flows.wait("w")).finished
    assert (await deliver(app, 5)).json() == {"status": "duplicate"}
    assert (await deliver(app, 5, "d2")).status_code == 409


async def test_names_keep_endpoints_apart_and_a_deleted_topic_returns(cluster):
    shop = Shop()
    apps = [endpoint(one, name=one.name) for one in (shop.note, shop.build)]
    for app in apps:
        assert (await deliver(app, {"repo": "a", "number": 1})).json()["task_id"]
    assert await cluster.client.topics.delete("webhook/note")
    for status in "accepted", "duplicate":
        assert (await deliver(apps[0], 1, "x" * 999)).json()["status"] == status
        await cluster.advance(hours=1)


async def test_a_redelivery_does_not_supersede_a_newer_event(cluster):
    shop = Shop()
    cluster.work(shop.agent)
    app = endpoint(shop.build)
    assert (await deliver(app, {"repo": "a"}, "2")).status_code == 422
    for number in 1, 2, 1:
        await deliver(app, {"repo": "a", "number": number, "more": 0}, str(number))
    await cluster.advance(9)
    assert shop.seen == [Push("a", 2)]


@pytest.mark.slow
@pytest.mark.parametrize("kind", ["body", "send"])
async def test_a_large_body(cluster, kind):
    shop, text = Shop(), "x" * 1_100_000
    target = await shop.target(cluster, kind)
    assert (await deliver(endpoint(target, max_body_bytes=1 << 20), text)).status_code == 413
    for status in "accepted", "duplicate":
        response = await deliver(endpoint(target), text)
        assert response.json()["status"] == status
    await cluster.advance(1)
    assert shop.seen == [text]


@pytest.mark.slow
async def test_the_largest_event_of_github(cluster):
    shop, text = Shop(), "x" * 25_000_000
    app = endpoint(await shop.target(cluster, "body"))
    assert (await deliver(app, text)).json()["status"] == "accepted"
    await cluster.advance(5)
    assert [len(one) for one in shop.seen] == [len(text)]


async def test_refusals_are_logged_within_a_limit(cluster):
    app, headers = endpoint(print), github_headers(b"", "d\x1b7")
    with structlog.testing.capture_logs() as lines:
        for _ in range(50):
            assert (await post(app, b"{}", headers)).status_code == 401
        too_large = headers | {"content-length": str((25 << 20) + 1)}
        assert (await post(app, b"", too_large)).status_code == 413
    assert 1 < len(lines) < 25
    assert [lines[-1][name] for name in ("event", "status", "delivery")] == [
        "webhook refused",
        413,
        "d\\x1b7",
    ]


@pytest.mark.slow
@pytest.mark.parametrize("kind", TARGETS)
async def test_json_that_cannot_be_stored_is_no_server_error(cluster, kind):
    app = endpoint(await Shop().target(cluster, kind))
    for body in b'{"a": NaN}', b"[-Infinity]", b"[1e999]", b"9" * 5_000:
        assert (await deliver(app, body)).status_code == 400
    for depth in 300, 600, 900:
        body = b"[" * depth + b"]" * depth
        assert (await deliver(app, body, str(depth))).status_code in (200, 400, 422)


async def test_a_field_that_is_no_mailbox_name_is_refused(cluster):
    app = endpoint(lambda event: Send(event.data, 1))
    assert (await deliver(app, "")).status_code == 422


async def test_stalled_uploads_share_their_memory_and_lock_nobody_out(cluster, monkeypatch):
    monkeypatch.setattr(bodies, "_BUFFERED_BYTES", 1_000)
    app = endpoint(lambda _: None, max_body_bytes=400)

    async def stalled():
        yield b"x" * 250
        await asyncio.sleep(5)

    uploads = asyncio.gather(*[post(app, stalled(), github_headers(b"", "d")) for _ in range(20)])
    await cluster.advance(1)
    assert (await deliver(app, "x" * 100)).status_code == 200
    assert Counter(one.status_code for one in await uploads) == {503: 17, 401: 3}
    assert (await deliver(app, "x" * 390)).status_code == 200


async def test_bad_requests_reach_no_route(cluster):
    events = []
    app = endpoint(events.append, max_body_bytes=1 << 20)

    async def endless(pause_s):
        while True:
            yield b"x" * 100_000
            await asyncio.sleep(pause_s)

    assert (await post(app, endless(0), github_headers(b"", "d"))).status_code == 413
    assert (await post(app, endless(20), github_headers(b"", "d"))).status_code == 408
    assert (await post(app, b"{", github_headers(b"{}", "d"))).status_code == 401
    assert (await deliver(app, {}, "")).status_code == 400
    for body in b"", b"{", b"\xff", b"[" * 100_000, "{}".encode("utf-16"):
        assert (await deliver(app, body)).status_code == 400
    assert not events
    form = {"content-type": "application/x-www-form-urlencoded", "x-github-event": "ping"}
    body = urlencode({"payload": json.dumps({"a": "é&"})}).encode()
    for one in app, endpoint(Shop().note):
        assert (await deliver(one, body, headers=form)).json() == {"status": "ignored"}
    assert [(one.id, one.type, one.data) for one in events] == [("d1", "ping", {"a": "é&"})]


async def test_mistakes_in_the_declaration():
    shop = Shop()

    for target, options, text in [
        (shop.note, {"secret": ""}, "non-empty"),
        (shop.note, {"secret": None}, "non-empty"),
        (shop.note, {"secret": []}, "non-empty"),
        (shop.note, {"secret": "whsec_!", "provider": "standard"}, "base64"),
        (shop.note, {"provider": "gitlab"}, "one of standard"),
        (shop.listen, {}, "must take the event"),
        (shop.note.options(idempotency_key="k"), {}, "for each event"),
        (print, {"name": None}, "needs a name"),
        ("inbox", {}, "takes a task"),
    ]:
        with pytest.raises((TypeError, ValueError), match=text):
            endpoint(target, **options)
    with pytest.raises(TypeError, match="must return Start"):
        await deliver(endpoint(lambda event: event.data), {})


@pytest.mark.slow
@pytest.mark.parametrize("kind", TARGETS[1:])
async def test_the_rights_of_a_submitter_suffice(kind):
    async with LocalCluster(roles=["worker", "submitter"]) as cluster:
        shop, auth = Shop(), cluster.client.auth
        app = endpoint(await shop.target(cluster, kind), agent=shop.agent)

        async def deliver_as(role):
            await auth.put_user(role, roles=[role])
            async with (
                Client(token=(await auth.create_token(role)).text) as client,
                shop.agent.connect(client),
            ):
                return (await deliver(app, 1)).json()

        assert "PERMISSION_DENIED" in (await deliver_as("reader"))["error"]
        assert (await deliver_as("submitter"))["status"] == "accepted"
        await shop.listener.cancel()
        await cluster.advance(hours=1)
        assert (await deliver_as("submitter"))["status"] == "duplicate"


@pytest.mark.long
async def test_a_thousand_events_arrive_twice_during_a_failover(cluster):
    shop = Shop()
    app = endpoint(await shop.target(cluster, "body"))
    sending = asyncio.gather(*[deliver(app, n // 2, str(n // 2)) for n in range(2_000)])
    await cluster.lose_leader(1)
    assert Counter(one.json()["status"] for one in await sending) == {
        "accepted": 1_000,
        "duplicate": 1_000,
    }
    await cluster.advance(60)
    assert sorted(shop.seen) == list(range(1_000))
