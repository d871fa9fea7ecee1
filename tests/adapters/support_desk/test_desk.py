"""The support example on a cluster in memory, with the real `openai` client."""

from __future__ import annotations

import asyncio
import itertools
import json
from typing import Any

import pytest

pytest.importorskip("openai", reason="openai is not installed: pip install -e '.[dev]'")

import httpx2

from coord.client import Budget, LimitBudget, TaskApproval
from coord.integrations.usage import metered
from coord.testing import LocalCluster, crash_everywhere, explore
from examples.support import books, desk, model, scripted_model, shop
from examples.support.desk import Chat, refund, support
from examples.support.load_test import until
from tests.support.chat import Site
from tests.support.model_api import openai_client, rate_limited

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("desk_app")]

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
    monkeypatch.setattr(model, "client", lambda: metered(client, model.BUDGETS))
    monkeypatch.setenv("SUPPORT_MODEL", "scripted")
    return found


def chat(text: str) -> Chat:
    return Chat(messages=[{"role": "user", "content": text}])


async def say(customer: str, text: str) -> str:
    return await (await desk.reply.submit(customer, text)).result()


async def pending(cluster: LocalCluster) -> TaskApproval:
    (request,) = await until(cluster.client.tasks.approvals)
    return request


@pytest.mark.parametrize(
    ("approve", "told"), [(True, "is refunded."), (False, "was not approved.")]
)
async def test_a_manager_decides_and_the_answer_is_streamed(
    cluster: LocalCluster, desk_app: Any, approve: bool, told: str
) -> None:
    cluster.work(desk.agent)
    call = Site(name="Ada L. @ö", app=desk_app, api="/chat/vercel").say("Where is order 20?")
    await call.sees("requested")
    request = await pending(cluster)
    assert await cluster.client.tasks.approval_content(request) == {"order": 20, "letter": LETTER}
    assert LETTER not in call.text
    await refund.handle(request.task_id).decide("refund", approve)
    first, *_, text = (await call).shown
    assert first == ("order_status", {"order": 20}, "lost")
    assert text.endswith(told)
    assert await shop.status_of(20) == ("refunded" if approve else "lost")


async def test_the_mail_links_to_the_approval(cluster: LocalCluster, links: list[str]) -> None:
    cluster.work(desk.agent)
    await support.start(chat("Refund order 20!"))
    request = await pending(cluster)
    await cluster.advance(10)
    (link,) = links
    response = await shop.site().get(link)
    page = f"/review?task={request.task_id}&request={request.request_id}"
    assert response.headers["location"] == page


async def test_a_wrongly_signed_webhook_confirms_nothing(
    cluster: LocalCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("SUPPORT_BANK_SECRET", "whsec_another")
    with pytest.raises(httpx2.HTTPStatusError, match="Client error"):
        await shop.transfer(cluster.client, 20, "key", "t1")
    assert await cluster.client.tasks.list() == []


async def test_a_customers_tickets_are_answered_in_order(
    cluster: LocalCluster, provider: Provider
) -> None:
    cluster.work(desk.agent)
    await desk.reply.submit("ada", "Refund order 20!")
    second = asyncio.create_task(say("ada", "Any news?"))
    assert (await say("bob", "And order 21?")).endswith("Order 21 is on its way.")
    await cluster.advance(minutes=10)
    assert not second.done()
    await refund.handle((await pending(cluster)).task_id).decide("refund")
    assert await second == LETTER
    roles = [one["role"] for one in provider.requests[-1]["messages"]]
    assert roles == ["system", "user", "assistant", "user"]


async def test_two_customers_cannot_both_get_one_refund(cluster: LocalCluster) -> None:
    cluster.work(desk.agent)
    answers = asyncio.gather(*(say(name, "Refund order 20!") for name in ("ada", "bob")))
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


@pytest.mark.parametrize(("failures", "refunded"), [(5, [20]), (1_000, [])])
async def test_a_refund_is_undone_only_if_the_carrier_stays_away(
    cluster: LocalCluster, monkeypatch: pytest.MonkeyPatch, failures: int, refunded: list[int]
) -> None:
    tries = itertools.count(1)
    monkeypatch.setattr(shop, "is_carrier_away", lambda order: next(tries) <= failures)
    cluster.work(desk.agent)
    await support.start(chat("Refund order 20!"))
    await refund.handle((await pending(cluster)).task_id).decide("refund")
    await cluster.advance(minutes=20)
    assert await shop.payments(cluster.client) == books.refunded_orders() == refunded


async def test_a_lookup_waits_for_the_database(
    cluster: LocalCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    def refuse(order: int) -> bool:
        raise ConnectionRefusedError

    cluster.work(desk.agent)
    with monkeypatch.context() as outage:
        outage.setattr(books, "is_refunded", refuse)
        handle = await support.start(chat("Where is order 21?"))
        await cluster.advance(minutes=2)
    assert (await handle.result()).endswith("Order 21 is on its way.")


async def test_a_tenant_waits_at_its_hard_budget(
    cluster: LocalCluster, desk_app: Any, provider: Provider, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setitem(model.BUDGETS, model.PLAN, model.BUDGETS[model.BUDGET])
    limits, tenant = cluster.client.limits, shop.tenant_of("ada")
    await limits.set(model.PLAN, budget=LimitBudget(1, per="month", hard=True), by="tenant")
    cluster.work(desk.agent)
    call = Site(name="ada", app=desk_app, api="/chat/vercel").say("Where is order 21?")
    await cluster.advance(seconds=30)
    assert [one["user"] for one in provider.requests] == [tenant]
    await limits.set_key_budget(model.PLAN, tenant, 10_000)
    assert (await call).shown[-1].endswith("Order 21 is on its way.")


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
async def test_a_refund_happens_once_wherever_a_worker_crashes(empty_books: Any) -> None:
    async def scenario(cluster: LocalCluster) -> None:
        empty_books()
        cluster.work(desk.agent)
        answer = asyncio.create_task(say("ada", "Where is order 20?"))
        await refund.handle((await pending(cluster)).task_id).decide("refund")
        assert await answer == LETTER
        assert await say("ada", "Any news?") == LETTER
        assert await shop.payments(cluster.client) == books.refunded_orders() == [20]

    assert await crash_everywhere(scenario) > 20


@pytest.mark.parametrize("seconds", [1, pytest.param(120, marks=pytest.mark.long)])
async def test_two_customers_get_one_refund_under_any_faults(
    seconds: int, empty_books: Any
) -> None:
    async def scenario(cluster: LocalCluster) -> None:
        empty_books()
        cluster.work(desk.agent, workers=2)
        answers = asyncio.gather(*(say(name, "Refund order 20!") for name in ("ada", "bob")))
        while not (requests := await cluster.client.tasks.approvals()):
            await cluster.advance(seconds=10)
        await refund.handle(requests[0].task_id).decide("refund")
        assert await answers == [LETTER, LETTER]
        assert await shop.payments(cluster.client) == books.refunded_orders() == [20]

    assert await explore(scenario, seconds=seconds)
