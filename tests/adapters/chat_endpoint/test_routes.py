"""What requests mean in both protocols, and what the routes for files and pages return."""

import asyncio
import json
from base64 import b64encode

import httpx
import pytest
from starlette.applications import Starlette
from starlette.routing import Mount

from agentnode import Agent, Context, PermanentError
from coord.integrations.chat import Turn, browser_tool, chat_app, chat_task
from tests.support.chat import Site, only_ada

PNG = b"\x89PNG\r\n\x1a\n..."
PDF = b"%PDF-1.7 <script>"


@browser_tool
def locate() -> str: ...


@pytest.fixture
async def site(cluster):
    agent, runs = Agent(), []

    @chat_task(agent, conversations="reply", user_approvals=["buy"])
    async def reply(ctx: Context, turn: Turn) -> str | None:
        runs.append(turn.text)
        if turn.text == "fail":
            raise PermanentError("down")
        if turn.text == "slow":
            await ctx.sleep(5_000)
        if turn.text == "buy":
            await ctx.approve("buy", "tea")
        if turn.text == "where":
            return ascii(await locate())
        return None if turn.text == "silent" else f"answer {len(runs)}"

    cluster.work(agent)
    app = Starlette(routes=[Mount("/chat", chat_app(reply, authorize=only_ada))])
    found = Site(name="ada ?#", app=app, api="/chat/vercel")
    found.runs, found.path = runs, "/chat/vercel/ada%20%3F%23"
    return found


def attach(site, url, **more):
    part = {"type": "file", "mediaType": "text/html", "url": url, **more}
    return site.post({"id": "m", "role": "user", "parts": [part]})


def data_url(data):
    return f"data:text/html;base64,{b64encode(data).decode()}"


async def get(site, path):
    return json.loads((await site.call("GET", path)).text)


def run(site, *messages, **more):
    body = {"threadId": site.name, "runId": "r", "messages": messages, **more}
    return site.call("POST", "/chat/ag-ui", body)


def user(content):
    return {"id": "m", "role": "user", "content": content}


@pytest.mark.parametrize(("data", "kind"), [(PNG, "image/png"), (PDF, "application/pdf")])
async def test_a_file_is_served_as_what_it_is_to_its_conversation(site, data, kind):
    await attach(site, data_url(data), filename='a"\r\nb: ü.html')
    (part,) = (await get(site, site.path))[0]["parts"]
    call = await site.call("GET", part["url"])
    assert (call.content, call.headers["content-type"], part["mediaType"]) == (data, kind, kind)
    assert call.headers["content-disposition"] == "inline; filename*=UTF-8''a%22b%3A%20%C3%BC.html"
    assert call.headers["x-content-type-options"] == "nosniff"
    assert "no-store" in call.headers["cache-control"]
    for other, status in ("bob", 403), ("ada2", 404):
        url = part["url"].replace(site.path, f"/chat/vercel/{other}")
        assert (await site.call("GET", url)).status == status
    assert (await attach(Site(name="ada2", app=site.app, api=site.api), part["url"])).status < 500
    assert await get(site, "/chat/vercel/ada2") == []


async def test_a_page_of_another_origin_gets_absolute_urls(site):
    await attach(site, data_url(PNG))
    async with httpx.AsyncClient(transport=httpx.ASGITransport(site.app)) as http:
        page = f"http://127.0.0.1:1{site.path}"
        messages = (await http.get(page, headers={"sec-fetch-site": "same-site"})).json()
    assert messages[0]["parts"][0]["url"].startswith(f"{page}/files/")


async def test_two_files_of_5_mb_fit_the_default_limit(site):
    source = {"type": "data", "value": b64encode(PDF.ljust(5_000_000)).decode()}
    call = await run(site, user([{"type": "document", "source": source}] * 2))
    assert call.events[-1]["outcome"] == {"type": "success"}


async def test_links_and_other_files_are_refused(site):
    link = "http://127.0.0.1:1/a.png"
    cases = {
        400: [
            *(attach(site, url) for url in (link, "data:,x", "data:;base64,ü", None, ["a"])),
            run(site, user([{"type": "image", "source": {"type": "url", "value": link}}])),
            run(site, user([{"type": "image"}])),
        ],
        415: [
            attach(site, data_url(data))
            for data in (b"<svg onload='a()'/>", b"the %PDF-1.4 header")
        ],
    }
    for status, calls in cases.items():
        assert [(await one).status for one in calls] == [status] * len(calls)
    assert site.runs == []


@pytest.mark.parametrize("protocol", ["vercel", "ag-ui"])
async def test_older_turns_come_in_pages(site, protocol):
    for text in "abcde":
        await site.say(text)
    path, pages, cursor = site.path.replace("vercel", protocol), [], ""
    while cursor is not None:
        call = await site.call("GET", f"{path}?limit=2&before={cursor}")
        pages.insert(0, json.loads(call.text))
        cursor = call.headers.get("chat-cursor")
    assert [len(one) for one in pages] == [2, 4, 4]
    assert [one for page in pages for one in page] == await get(site, path)
    for query in "limit=0", "limit=x", "limit=1001", "before=x":
        assert (await site.call("GET", f"{path}?{query}")).status == 400


async def test_a_finished_turn_is_resumed_although_another_tab_has_loaded_it(site):
    await site.say("a")
    await get(site, site.path)
    assert (await site.call("GET", f"{site.path}/stream")).shown == ["answer 1"]
    await site.say("fail")
    call = await site.call("GET", f"{site.path}/stream")
    assert call.events[-1] == {"type": "finish", "finishReason": "error"}


@pytest.mark.parametrize(("text", "runs"), [("a", 2), ("silent", 1)])
async def test_ag_ui_regenerates_only_an_answer_that_the_client_has_dropped(site, text, runs):
    first, _ = await asyncio.gather(*(run(site, user(text), state={}) for _ in range(2)))
    await run(site, user(text), state={})
    assert site.runs == [text]
    state = {"coordAnswered": first.events[-2]["delta"][0]["value"]}
    for _ in range(2):
        await run(site, user(text), state=state)
        assert site.runs == [text] * runs


async def test_a_stale_tab_does_not_undo_an_edit(site):
    old, new = ({"id": "m", "role": "user", "parts": [{"type": "text", "text": x}]} for x in "ab")
    await site.post(old)
    answer = (await get(site, site.path))[-1]
    await site.call("POST", site.api, {"id": site.name, "messages": [new], "messageId": "m"})
    assert (await site.post(old, answer)).status == 409
    assert site.runs == ["a", "b"]


@pytest.mark.parametrize("payload", ["yes", True, '{"approved":"no"}', '{"approved":true,"a":1}'])
async def test_neither_a_tool_result_nor_an_unclear_payload_approves(site, payload):
    (asked,) = (await run(site, user("buy"))).events[-1]["outcome"]["interrupts"]
    resume = [{"interruptId": asked["id"], "status": "resolved", "payload": payload}]
    assert (await run(site, resume=resume)).status == 400
    result = {"id": "r", "role": "tool", "toolCallId": asked["toolCallId"], "content": "true"}
    assert (await run(site, result)).events[-1]["outcome"]["interrupts"] == [asked]


@pytest.mark.parametrize(
    ("output", "shown"), [("cut \ud83d", "'cut \\ufffd'"), ("x" * 16_001, "output-error")]
)
async def test_an_awkward_result_from_the_browser_ends_the_wait(site, output, shown):
    await site.say("where")
    answer = (await get(site, site.path))[-1]
    answer["parts"][0] |= {"state": "output-available", "output": output}
    last = (await site.post(answer)).shown[-1]
    assert shown == (last if isinstance(last, str) else last[2])


@pytest.mark.parametrize("protocol", ["vercel", "ag-ui"])
async def test_a_result_that_comes_with_the_next_message_is_kept(site, protocol):
    await site.say("where")
    answer = (await get(site, site.path))[-1]
    (call,) = answer["parts"]
    if protocol == "vercel":
        call |= {"state": "output-available", "output": "Oslo"}
        await site.post(
            answer, {"id": "m", "role": "user", "parts": [{"type": "text", "text": "a"}]}
        )
    else:
        result = {"id": "r", "role": "tool", "toolCallId": call["toolCallId"], "content": "Oslo"}
        await run(site, result, user("a"))
    _, first, _, second = await get(site, site.path)
    assert [one["metadata"]["status"] for one in (first, second)] == ["completed"] * 2
    assert first["parts"][-1]["text"] == "'Oslo'"
