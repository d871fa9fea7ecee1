"""The application of docs/guides/streaming.md, called through ASGI on the in-memory cluster."""

from __future__ import annotations

import asyncio
import json
import re
import shutil
import subprocess

import pytest

from tests.support.page_project import project_of
from tests.support.pages import Page

PAGE = Page("guides/streaming.md", "Stream a run to the browser")
QUESTION = "Why are there tides?"
ANSWER = f"You asked: {QUESTION}"

# Stands in for the browser: it delivers the given events, and prints the text after each.
BROWSER = """
const element = { textContent: "" }, listeners = {}, sessionStorage = {}, requests = [];
const document = { getElementById: () => element };
const fetch = async (url) => (requests.push(url), { json: async () => ({ id: "t1" }) });
const setTimeout = (callback) => callback();
class EventSource {
  static CLOSED = 2;
  readyState = 2;
  constructor(url) { requests.push(url); }
  addEventListener(name, listener) { listeners[name] = listener; }
  close() { requests.push("closed"); }
}
SCRIPT
const shown = EVENTS.map((one) => (listeners[one.event ?? "message"](one), element.textContent));
console.log(JSON.stringify({ requests, texts: shown }));
"""


@pytest.fixture
async def project(cluster, tmp_path):
    async with project_of(PAGE, cluster, tmp_path) as project:
        await project.run(re.search(r"^agentnode .*", PAGE.text, re.MULTILINE)[0])
        web = project.load("web.py")
        async with web.lifespan(web.app):
            yield project


async def request(project, method, path, body="", *, leave_after=None, **headers):
    """Return the status and the body. The client disconnects after `leave_after` chunks."""
    incoming = asyncio.Queue()
    incoming.put_nowait({"type": "http.request", "body": body.encode()})
    sent = []

    async def send(message):
        sent.append(message)
        if len(sent) - 1 == leave_after:
            incoming.put_nowait({"type": "http.disconnect"})

    pairs = [(name.replace("_", "-").encode(), value.encode()) for name, value in headers.items()]
    path, _, query = path.partition("?")
    scope = {
        "type": "http",
        "method": method,
        "path": path,
        "headers": pairs,
        "query_string": query.encode(),
    }
    await project.load("web.py").app(scope, incoming.get, send)
    return sent[0]["status"], b"".join(message["body"] for message in sent[1:]).decode()


async def start(project):
    _, body = await request(project, "POST", "/runs", QUESTION, idempotency_key="k")
    return json.loads(body)["id"]


async def events_of(project, run, **options):
    status, body = await request(project, "GET", f"/runs/{run}/events", **options)
    assert status == 200
    events = [one for one in body.split("\n\n") if one.strip(":")]
    return [dict(line.split(": ", 1) for line in event.splitlines()) for event in events]


async def events_with_a_crash(project):
    reading = asyncio.create_task(events_of(project, await start(project)))
    await project.cluster.advance(0.5)
    project.workers[0].kill()
    return await reading


def shown(events):
    text = ""
    for event in events:
        value = json.loads(event["data"]).get("value", "")
        text = "" if event["event"] == "reset" else text + value
    return text


async def test_a_repeated_request_returns_the_same_run(project):
    first = await request(project, "POST", "/runs", QUESTION, idempotency_key="k")
    await project.cluster.advance(minutes=2)  # the live output has expired
    again = await request(project, "POST", "/runs", QUESTION, idempotency_key="k")
    assert (first[0], again) == (201, (200, first[1]))
    assert (await request(project, "POST", "/runs", "Another?", idempotency_key="k"))[0] == 409
    assert (await request(project, "POST", "/runs", QUESTION))[0] == 400
    assert (await request(project, "POST", "/runs", QUESTION, idempotency_key="k" * 2_000))[
        0
    ] == 400
    assert shown(await events_of(project, json.loads(first[1])["id"])) == f"{ANSWER} "


async def test_a_browser_that_reconnects_gets_each_word_once(project):
    run = await start(project)
    before = await events_of(project, run, leave_after=3)
    after = await events_of(project, run, last_event_id=before[-1]["id"])
    assert (shown(before), shown(after)) == ("You asked: ", f"{QUESTION} ")
    assert after[-1]["event"] == "done"
    _, reopened = await request(project, "GET", f"/runs/{run}/events?after={before[-1]['id']}")
    assert reopened.startswith(f"event: chunk\nid: {after[0]['id']}\n")


async def test_a_crash_of_the_worker_doubles_nothing(project):
    assert shown(await events_with_a_crash(project)) == f"{ANSWER} "


async def test_a_cancelled_run_ends_the_stream(project):
    run = await start(project)
    await project.cluster.client.tasks.cancel(run)
    assert json.loads((await events_of(project, run))[-2]["data"])["state"] == "cancelled"


async def test_only_the_owner_can_follow_a_run(project):
    run = await start(project)
    project.load("web.py").current_user = lambda request: "eve"
    for task_id in (run, "t999999", "nonsense"):
        assert (await request(project, "GET", f"/runs/{task_id}/events"))[0] == 404
    assert await start(project) != run


@pytest.mark.slow
@pytest.mark.skipif(not shutil.which("node"), reason="needs Node.js")
async def test_the_script_of_the_page_shows_the_events(project):
    _, html = await request(project, "GET", "/")
    script = re.search(r"<script.*?>(.*)</script>", html, re.DOTALL)[1]
    *sent, end = [
        one | {"lastEventId": one.get("id")} for one in await events_with_a_crash(project)
    ]
    events = json.dumps([*sent, {"event": "error"}, end])  # a proxy's 502
    program = BROWSER.replace("SCRIPT", script).replace("EVENTS", events)
    command = ["node", "--input-type=module", "-e", program]
    seen = json.loads(subprocess.check_output(command))  # noqa: ASYNC221 - virtual time must stop
    reopened = f"/runs/t1/events?after={sent[-1]['id']}"
    assert seen["requests"] == ["/runs", "/runs/t1/events", reopened, "closed"]
    assert seen["texts"][:3] == ["", "You ", "You asked: "]
    assert seen["texts"][-1] == f"{ANSWER} "
