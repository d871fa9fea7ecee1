"""The recipes of the guide, against a mail server and an HTTP server on loopback."""

import email.policy
import html
import json
import logging
import ssl
import threading
from datetime import UTC, datetime, timedelta
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from types import SimpleNamespace

import pytest

from tests.support.extras import needs_extra

needs_extra("webhook-tests")

from aiosmtpd.controller import Controller
from aiosmtpd.smtp import AuthResult
from standardwebhooks import Webhook

from agentnode import PermanentError, approve
from coord.client import Budget
from coord.security.authority import Authority
from tests.support.dashboard import dashboard
from tests.support.pages import Page
from tests.support.ports import free_port
from tests.support.queue_events import published
from tests.web.test_server import write_pair

pytestmark = pytest.mark.slow

SECRET = "whsec_" + "c2VjcmV0" * 4
HOSTILE = "<!channel> *a*&b=c =?utf-8?q?=0ABcc:_eve@example.com?=\u2028x"


@pytest.fixture
def inbox(monkeypatch, tmp_path):
    """What the servers have received. HTTP requests get the statuses in `failures` first."""
    found = SimpleNamespace(mails=[], slack=[], webhook=[], failures={"slack": [], "webhook": []})

    class Mail:
        async def handle_DATA(self, server, session, envelope):  # noqa: N802
            message = email.message_from_bytes(envelope.content, policy=email.policy.default)
            found.mails.append((envelope.rcpt_tos, message))
            return "250 OK"

    class Receiver(BaseHTTPRequestHandler):
        def do_POST(self):
            name, body = self.path[1:], self.rfile.read(int(self.headers["content-length"]))
            getattr(found, name).append((dict(self.headers), body))
            self.send_response((found.failures[name] or [200]).pop())
            self.end_headers()

        def log_message(self, *arguments):
            pass

    def log_in(server, session, envelope, mechanism, login):
        found.logins.append(tuple(login))
        return AuthResult(success=True)

    found.logins, authority = [], Authority.create("mail")
    write_pair(tmp_path, authority)
    (tmp_path / "ca.crt").write_bytes(authority.pem)
    tls = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
    tls.load_cert_chain(tmp_path / "web.crt", tmp_path / "web.key")
    options = {"server_hostname": "localhost", "tls_context": tls, "authenticator": log_in}
    smtp = Controller(Mail(), "127.0.0.1", free_port(), **options)
    with ThreadingHTTPServer(("127.0.0.1", 0), Receiver) as http:
        threading.Thread(target=http.serve_forever, args=(0.01,), daemon=True).start()
        smtp.start()
        for name, value in {
            "SMTP_SERVER": f"127.0.0.1:{smtp.port}",
            "SLACK_WEBHOOK_URL": f"http://127.0.0.1:{http.server_port}/slack",
            "WEBHOOK_URL": f"http://127.0.0.1:{http.server_port}/webhook",
            "WEBHOOK_SECRET": SECRET,
            "DASHBOARD_URL": "/",
            "no_proxy": "*",
            "SSL_CERT_FILE": str(tmp_path / "ca.crt"),
        }.items():
            monkeypatch.setenv(name, value)
        yield found
        smtp.stop()
        http.shutdown()


def link_in(mail):
    return mail[1].get_content().split()[-1]


async def test_a_mailed_link_shows_the_approval_and_decides_nothing(inbox, monkeypatch, caplog):
    monkeypatch.setenv("SMTP_USER", "coord")
    monkeypatch.setenv("SMTP_PASSWORD", "secret")
    caplog.set_level(logging.NOTSET, "httpx")  # so that the guide's level is undone afterwards
    caplog.set_level(logging.INFO)
    guide = Page("guides/notifications.md").module()
    async with dashboard() as d:
        d.cluster.work(guide.agent)
        handle = await guide.refund.submit(4_200)
        await d.cluster.advance(5)
        (mail,) = inbox.mails
        link = link_in(mail)
        for method in "GET", "HEAD", "POST":
            for url in link, link.replace("review?", "review/decide?name=refund&"):
                await d.http.request(method, f"{url}&decision=approve", follow_redirects=True)
        page = await d.get(link)
        assert "4200" in page.text
        assert len(await d.cluster.client.tasks.approvals()) == 1
        await d.press(page, "Approve", decision="approve")
        assert await handle.result() == 4_200
        await d.cluster.advance(5)
    assert (len(inbox.mails), inbox.logins) == (1, [(b"coord", b"secret")])
    assert mail[1]["Date"].datetime
    assert "/slack" not in caplog.text
    kinds = [json.loads(body)["text"] for _, body in inbox.slack]
    assert kinds == ["approval.pending", "approval.decided"]


async def test_names_stay_text_and_every_link_opens_its_page(inbox):
    guide = Page("guides/notifications.md").module()

    @guide.agent.task()
    async def fail() -> None:
        raise PermanentError("broken")

    @guide.agent.workflow()
    def order():
        return fail.node().when(approve("ship").approved)

    async with dashboard() as d:
        client = d.cluster.client
        await client.limits.set("usd", budget=Budget(1), by="tenant")
        d.cluster.work(guide.agent)
        await fail.options(labels={"tenant": HOSTILE}, limits={"usd": 1}).submit()
        await d.cluster.advance(5)
        await order.start(id=HOSTILE)
        await d.cluster.advance(5)
        ((recipients, message),) = inbox.mails
        assert recipients == ["support@example.com"]
        assert "eve" not in str(message.items())
        assert HOSTILE in message.get_content()
        page = await d.get(link_in(inbox.mails[0]))
        assert len(await client.workflows.approvals()) == 1
        await d.press(page, "Approve", decision="approve")
        await d.cluster.advance(30)

        events = await published(client)
        assert len(inbox.slack) == len(events) == 6
        for _, body in inbox.slack:
            text, link = (block["text"] for block in json.loads(body)["blocks"])
            assert text["type"] == "plain_text"
            url, label = link["text"][1:-1].split("|")
            assert label == "Open in coord"
            assert not set(url) & set("<>* ")
            if not text["text"].startswith("approval.pending"):
                await d.get(html.unescape(url))


async def test_a_webhook_is_signed_again_for_each_attempt_and_keeps_its_id(inbox):
    guide = Page("guides/notifications.md").module()
    ages = [0, 0, 400]  # the first attempt was made too long ago for its signature to be reused
    guide.datetime = SimpleNamespace(
        now=lambda zone: datetime.now(UTC) - timedelta(seconds=ages.pop())
    )
    inbox.failures["webhook"] += [302, 503]
    async with dashboard() as d:
        d.cluster.work(guide.agent)
        await guide.refund.submit(1)
        await d.cluster.advance(60)
        (event,) = await published(d.cluster.client)
    assert [headers["webhook-id"] for headers, _ in inbox.webhook] == [event.id] * 3
    headers, body = inbox.webhook[-1]
    assert Webhook(SECRET).verify(body, headers) == event.model_dump()
    assert headers["webhook-signature"] != inbox.webhook[0][0]["webhook-signature"]


async def test_a_notifier_outlasts_a_long_outage_and_a_pause_of_the_queue(inbox):
    guide = Page("guides/notifications.md").module()
    attempts = []

    def post(url, **request):
        attempts.append(url.rpartition("/")[2])
        if url.endswith("slack") and attempts.count("slack") <= 60:  # about ten hours
            raise OSError("down")

    guide.post = post
    async with dashboard() as d:
        await d.cluster.client.queues.configure("default", events_topic="events")
        await d.cluster.client.tasks.submit("default", b"", total_timeout_ms=1_000)
        await d.cluster.client.queues.pause("default")
        d.cluster.work(guide.agent)
        await d.cluster.advance(hours=12)
        assert len(await published(d.cluster.client)) == 1
    assert attempts.count("slack") == 61
