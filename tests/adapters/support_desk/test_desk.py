"""The support example on a cluster in memory, with the real `openai` client."""

from __future__ import annotations

import asyncio
import json
import re
from collections.abc import AsyncIterator
from typing import Any

import pytest

pytest.importorskip("openai", reason="openai is not installed: pip install -e '.[dev]'")

import httpx2

from agentnode import days
from coord.client import Budget, TaskApproval
from coord.testing import LocalCluster, crash_everywhere
from examples.support import desk, model, scripted_model, shop, web
from examples.support.desk import Chat, Ticket, refund, support
from examples.support.load_test import until
from tests.support.model_api import openai_client, rate_limited

pytestmark = pytest.mark.slow

LETTER = "Thank you for your patience. Order 20 is refunded."


class Provider(httpx2.ASGITransport):
    """The scripted model, behind some responses of a test's own."""

    def __init__(self) -> None:
        super().__init__(scripted_model.create_app())
        self.first: list[httpx2.Response] = []
        self.requests: list[Any] = []

    async def handle_async_request(self, request: httpx2.Request) -> httpx2.Response:
        self.requests.append(json.loads(request.content))
        return self.first.pop(0) if self.first else await super().handle_async_request(request)


@pytest.fixture(autouse=True)
def provider(monkeypatch: pytest.MonkeyPatch) -> Provider:
    found = Provider()
    client = openai_client(found, "http://127.0.0.1:9")
    monkeypatch.setattr(model, "client", lambda: client)
    monkeypatch.setenv("SUPPORT_MODEL", "scripted")
    return found


@pytest.fixture
async def page(cluster: LocalCluster) -> AsyncIterator[httpx2.AsyncClient]:
    cluster.work(desk.agent)
    app = web.create_app("http://127.0.0.1:9/")
    transport = httpx2.ASGITransport(app)
    async with web.lifespan(app), httpx2.AsyncClient(transport=transport) as http:
        http.base_url = "http://127.0.0.1"
        yield http


def chat(text: str) -> Chat:
    return Chat(ticket="t1", messages=[{"role": "user", "content": text}])


async def say(cluster: LocalCluster, customer: str, text: str) -> str:
    ticket = Ticket(id="t1", text=text)
    reply = await cluster.client.mailboxes.request(f"customer/{customer}", ticket, wait_ms=days(1))
    return reply.json()


async def pending(cluster: LocalCluster) -> TaskApproval:
    (request,) = await until(cluster.client.tasks.approvals)
    return request


@pytest.mark.parametrize(
    ("approve", "told"), [(True, "is refunded."), (False, "was not approved.")]
)
async def test_a_manager_decides_and_the_answer_is_streamed(
    cluster: LocalCluster, page: httpx2.AsyncClient, approve: bool, told: str
) -> None:
    new = {"id": "t1", "ticket": {"customer": "Ada L. @ö", "text": "Where is order 20?"}}
    assert [(await page.post("/tickets", json=new)).status_code for _ in range(2)] == [201, 200]
    await pending(cluster)
    (offer,) = (await page.get("/approvals")).json()
    assert (offer["order"], offer["letter"]) == (20, LETTER)
    path, decision = f"/approvals/{offer['id']}", {"approve": approve, "request": offer["request"]}
    other = {**decision, "request": offer["request"] + 1}
    assert (await page.post(path, json=other)).status_code == 409
    assert (await page.post(path, json=decision)).status_code == 204
    events = re.findall(r"event: (\w+)\ndata: (.*)", (await page.get("/tickets/t1/events")).text)
    tokens = [json.loads(data) for name, data in events if name == "token"]
    assert tokens == [LETTER] if approve else len(tokens) > 5
    assert events[-1] == ("end", json.dumps("".join(tokens)))
    assert "".join(tokens).endswith(told)
    assert (await page.get("/approvals")).json() == []
    assert await shop.status_of(cluster.client, 20) == ("refunded" if approve else "lost")


async def test_bad_requests_are_explained(page: httpx2.AsyncClient) -> None:
    new = {"id": "t1", "ticket": {"customer": "ada", "text": "Hi"}}
    empty = await page.post("/tickets", json={**new, "ticket": {"customer": "ada", "text": ""}})
    assert (empty.status_code, empty.json()["error"][:12]) == (400, "ticket.text:")
    assert (await page.post("/tickets", content=json.dumps(new))).status_code == 415
    assert (await page.get("/tickets/t1/events")).status_code == 404
    await page.post("/tickets", json=new)
    other = {**new, "ticket": {"customer": "bob", "text": "Hi"}}
    assert (await page.post("/tickets", json=other)).status_code == 409
    assert (await page.post("/approvals/t1", json={"approve": True})).status_code == 400
    assert "<h1>Support desk</h1>" in (await page.get("/")).text


async def test_a_customers_tickets_are_answered_in_order(
    cluster: LocalCluster, provider: Provider
) -> None:
    cluster.work(desk.agent)
    await cluster.client.mailboxes.send("customer/ada", Ticket(id="t0", text="Refund order 20!"))
    second = asyncio.create_task(say(cluster, "ada", "Any news?"))
    assert (await say(cluster, "bob", "And order 21?")).endswith("Order 21 is on its way.")
    await cluster.advance(minutes=10)
    assert not second.done()
    await refund.handle((await pending(cluster)).task_id).decide("refund")
    assert await second == LETTER
    roles = [one["role"] for one in provider.requests[-1]["messages"]]
    assert roles == ["system", "user", "assistant", "user"]


async def test_two_customers_cannot_both_get_one_refund(cluster: LocalCluster) -> None:
    cluster.work(desk.agent)
    answers = asyncio.gather(*(say(cluster, name, "Refund order 20!") for name in ("ada", "bob")))
    await cluster.advance(minutes=1)
    await refund.handle((await pending(cluster)).task_id).decide("refund")
    assert await answers == [LETTER, LETTER]
    assert await shop.payments(cluster.client) == [20]


async def test_an_undecided_refund_expires(cluster: LocalCluster) -> None:
    cluster.work(desk.agent)
    handle = await support.start(chat("Refund order 20!"))
    assert (await handle.result()).endswith("The refund was not approved.")
    assert await shop.payments(cluster.client) == []


async def test_the_budget_stops_a_ticket_until_it_is_raised(cluster: LocalCluster) -> None:
    cluster.work(desk.agent)
    await cluster.client.limits.set(model.BUDGET, budget=Budget(10), by="workflow:support")
    handle = await support.start(chat("Hello"))
    await cluster.advance(hours=1)
    assert "budget" in str(await handle.explain())
    await cluster.client.limits.set(model.BUDGET, budget=Budget(1_000), by="workflow:support")
    assert "number of your order" in await handle.result()


async def test_rate_limits_and_a_confused_model_do_no_harm(
    cluster: LocalCluster, provider: Provider
) -> None:
    def saying(**message: Any) -> httpx2.Response:
        return httpx2.Response(
            200, json={"choices": [{"message": {"role": "assistant", **message}}]}
        )

    broken = {"id": "c", "function": {"name": "request_refund", "arguments": '{"order": "'}}
    provider.first = [
        *(rate_limited(60) for _ in range(5)),
        saying(content="Not JSON"),
        saying(tool_calls=[broken]),
        *(saying(**scripted_model.tool_call("request_refund", "21")) for _ in range(3)),
    ]
    cluster.work(desk.agent)
    handle = await support.start(chat("Refund order 21"))
    assert (await handle.result()).endswith("Order 21 is on its way.")
    assert cluster.now.minute >= 5


@pytest.mark.long
async def test_a_refund_happens_once_wherever_a_worker_crashes() -> None:
    async def scenario(cluster: LocalCluster) -> None:
        cluster.work(desk.agent)
        answer = asyncio.create_task(say(cluster, "ada", "Where is order 20?"))
        await refund.handle((await pending(cluster)).task_id).decide("refund")
        assert await answer == LETTER
        assert await say(cluster, "ada", "Any news?") == LETTER
        assert await shop.payments(cluster.client) == [20]

    assert await crash_everywhere(scenario) > 20
