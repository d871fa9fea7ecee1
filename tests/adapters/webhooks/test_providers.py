"""Requests that the providers' own libraries sign, and the guide."""

import json
import time
from datetime import UTC, datetime

import pytest

from tests.support.extras import needs_extra

needs_extra("webhook-tests")

from slack_sdk.signature import SignatureVerifier
from standardwebhooks import Webhook
from stripe import WebhookSignature

from agentnode import Context
from coord.integrations.webhooks import Send, webhook_app
from coord.testing import LocalCluster
from tests.support.nodejs import run_node
from tests.support.pages import Page
from tests.support.webhooks import SECRET, deliver, post

OTHER = "whsec_b3RoZXI="
BODY = '{"id": "e1",\r\n  "event_id":"e1", "type": "paid", "name": "Zoë 🎉"}\n'


def standard(body, secret, at):
    when = datetime.fromtimestamp(at, UTC)
    both = " ".join(Webhook(one).sign("e1", when, body) for one in (OTHER, secret))
    return {"webhook-id": "e1", "webhook-timestamp": str(at), "webhook-signature": both}


def stripe(body, secret, at):
    both = [WebhookSignature._compute_signature(f"{at}.{body}", one) for one in (OTHER, secret)]
    header = f"t={at},v1={both[0]},v1={both[1]},v0=0"
    assert WebhookSignature.verify_header(body, header, secret, tolerance=None)
    return {"Stripe-Signature": header}


def slack(body, secret, at):
    signature = SignatureVerifier(secret).generate_signature(timestamp=str(at), body=body)
    return {"X-Slack-Signature": signature, "X-Slack-Request-Timestamp": str(at)}


def forwarder(provider):
    def route(event):
        return Send("events", [event.type, event.data])

    return webhook_app(route, provider=provider, secret=["whsec_bmV3", SECRET + "\n"], name="t")


async def received(cluster):
    found = []
    while message := await cluster.client.mailboxes.receive("events", wait_ms=0):
        found.append(message.json())
    return found


@pytest.mark.parametrize("sign", [standard, stripe, slack])
async def test_only_a_fresh_and_unchanged_request_is_accepted(sign):
    async with LocalCluster() as cluster:
        app, now = forwarder(sign.__name__), int(time.time())
        good = sign(BODY, SECRET, now)
        bad = [sign(BODY, OTHER, now), sign(BODY + " ", SECRET, now)]
        bad += [sign(BODY, SECRET, now + off_s) for off_s in (-301, 600)]
        for junk in b"", b"\xff\xb2", b"v1,", b"t=,v1=", b"9" * 5_000, b"%d" % (now - 1):
            bad += [{**good, name: junk} for name in good]
        for headers in bad:
            assert (await post(app, BODY, headers)).status_code == 401, headers
        assert not await received(cluster)
        for headers in good, sign(BODY, SECRET, now - 60):
            assert (await post(app, BODY, headers)).status_code == 200
        assert await received(cluster) == [["paid", json.loads(BODY)]]


async def test_github():
    program = (
        'import { sign } from "@octokit/webhooks-methods";'
        "process.stdout.write(await sign(...process.argv.slice(1)));"
    )
    signature = await run_node("--input-type=module", "-e", program, SECRET, BODY)
    headers = {"X-Hub-Signature-256": signature, "X-GitHub-Delivery": "d", "X-GitHub-Event": "push"}
    async with LocalCluster() as cluster:
        for body, status in (BODY.strip(), 401), (BODY, 200), (BODY, 200):
            assert (await post(forwarder("github"), body, headers)).status_code == status
        assert await received(cluster) == [["push", json.loads(BODY)]]


async def test_the_header_names_of_svix():
    signed = standard(BODY, SECRET, int(time.time()))
    headers = {name.replace("webhook", "svix"): value for name, value in signed.items()}
    async with LocalCluster() as cluster:
        app = forwarder("standard")
        assert (await post(app, BODY + " ", headers)).status_code == 401
        for unsigned in {}, {"webhook-id": "another"}:
            assert (await post(app, BODY, headers | unsigned)).status_code == 200
        assert len(await received(cluster)) == 1


async def test_slacks_challenge_and_commands():
    async with LocalCluster() as cluster:
        app, now = forwarder("slack"), int(time.time())
        body = '{"type": "url_verification", "challenge": "abc"}'
        assert (await post(app, body, slack(body, SECRET, now))).json() == {"challenge": "abc"}
        assert (await post(app, body, slack(body, OTHER, now))).status_code == 401
        for value, status in ("1", 200), ("10", 401), ("1&command=%2Fask", 200):
            assert (await post(app, f"ssl_check={value}&token=x", {})).status_code == status
        for trigger in "121":
            body = f"command=%2Fask&text=&trigger_id={trigger}"
            form = {"content-type": "application/x-www-form-urlencoded"}
            assert (await post(app, body, slack(body, SECRET, now) | form)).content == b""
        found = [(kind, data["trigger_id"]) for kind, data in await received(cluster)]
        assert found == [("/ask", "1"), ("/ask", "2")]


@pytest.mark.slow
async def test_the_guide(monkeypatch):
    for name in "GITHUB", "STRIPE":
        monkeypatch.setenv(f"{name}_WEBHOOK_SECRET", SECRET)
    guide = Page("guides/webhooks.md").module()

    @guide.agent.task()
    async def order(ctx: Context) -> int:
        return await ctx.wait("paid")

    async def from_stripe(kind, **subject):
        body = json.dumps({"id": kind, "type": kind, "data": {"object": subject}})
        headers = stripe(body, SECRET, int(time.time()))
        return (await post(guide.app, body, headers, "/hooks/stripe")).json()

    async with LocalCluster() as cluster:
        cluster.work(guide.agent)
        opened = await deliver(guide.app, {"issue": {"title": "a bug"}}, path="/hooks/github")
        assert await guide.triage.handle(opened.json()["task_id"]).result() == "Looking at a bug"
        disputed = await from_stripe("charge.dispute.created", id="dp")
        assert await guide.contest.handle(disputed["task_id"]).result() == "Contested dp"
        await from_stripe("invoice.paid", customer="c")
        assert (await cluster.client.mailboxes.receive("account/c")).json() == {"customer": "c"}
        run = await order.submit()
        await from_stripe(
            "checkout.session.completed", amount_total=9, client_reference_id=run.task_id
        )
        assert await run.result() == 9
        assert await from_stripe("other") == {"status": "ignored"}
        unrelated = await from_stripe("checkout.session.completed", client_reference_id=None)
        thin = json.dumps({"id": "evt", "type": "v1.billing.meter.no_meter_found"})
        headers = stripe(thin, SECRET, int(time.time()))
        ignored = await post(guide.app, thin, headers, "/hooks/stripe")
        assert unrelated == ignored.json() == {"status": "ignored"}
