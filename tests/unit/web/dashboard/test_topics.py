"""The pages of topics, subscriptions, messages and mailboxes."""

from __future__ import annotations

from agentnode import Agent, Context, PermanentError
from coord.client import NewMessage
from tests.support.dashboard import Page, dashboard
from tests.support.showcase import HOSTILE


def offsets(page: Page) -> list[int]:
    return [int(text) for text in page.texts("td.mono a")]


async def test_messages_and_errors_stay_text_and_dead_letters_can_be_redriven() -> None:
    async with dashboard() as d:
        topics = d.cluster.client.topics
        assert "No topics yet" in (await d.get("topics")).text
        await topics.subscribe(HOSTILE, HOSTILE)
        for value in (HOSTILE.encode(), b"x" * 20_000):
            await topics.publish(HOSTILE, value, key=HOSTILE, headers={"h": HOSTILE})
        for delivery in await topics.fetch(HOSTILE, HOSTILE, 2):
            await topics.reject(delivery, HOSTILE)
        await topics.create(HOSTILE, max_messages=1)

        topic = await d.get((await d.get("topics")).link(HOSTILE))
        assert offsets(topic) == [2]
        assert "Too large to preview" in topic.text
        assert "x" * 20_000 in (await d.get(str(topic.all("td.mono a")[0].attrs["href"]))).text
        subscription = await d.get(topic.link(HOSTILE))
        assert subscription.all("tbody tr")[0].texts("td")[:5] == [
            "1",
            *[HOSTILE] * 2,
            "1",
            HOSTILE,
        ]
        dead = await d.get(subscription.link("1"))  # it outlives the retention
        assert dead.texts("pre") == [HOSTILE, HOSTILE]
        await d.get("message", topic=HOSTILE, offset=1, status=404)
        await d.get("subscription", topic=HOSTILE, name="other", status=404)

        await d.press(subscription, "Discard")
        await d.press(subscription, "Redrive all", status=409)
        url = topic.link(HOSTILE)
        await d.press(await d.get(url), "Redrive all")
        assert [one.offset for one in await topics.fetch(HOSTILE, HOSTILE, 2)] == [2]
        await d.press(await d.get(url), "Delete")
        assert (await topics.get(HOSTILE)).subscriptions == ()
        await d.press(await d.get("topic", name=HOSTILE), "Delete")
        await d.press(topic, "Publish", value="late", status=404)
        assert await topics.list() == []


async def test_messages_are_paged_and_a_form_publishes_once() -> None:
    async with dashboard() as d:
        await d.cluster.client.topics.publish_many([NewMessage("t", n) for n in range(30)])
        newest = await d.get("topic", name="t")
        assert offsets(newest) == list(range(6, 31))
        older = await d.get(newest.link("Older"))
        assert offsets(older) == list(range(1, 26))
        assert offsets(await d.get(older.link("Newer"))) == list(range(26, 31))
        for _ in range(2):
            await d.press(newest, "Publish", value="a\r\nb", once="form-1")
        page = await d.cluster.client.topics.read("t", 31)
        assert [one.value for one in page.messages] == [b"a\nb"]


async def test_looking_at_a_mailbox_leaves_its_messages() -> None:
    async with dashboard() as d:
        mailboxes = d.cluster.client.mailboxes
        await mailboxes.send(HOSTILE, "first")
        mailbox = await d.get((await d.get("mailboxes")).link(HOSTILE))
        assert '"first"' in mailbox.text
        await d.press(mailbox, "Send", value="not JSON", status=400)
        await d.press(mailbox, "Send", value='{"n": 2}')
        received = [(await mailboxes.receive(HOSTILE)).json() for _ in range(2)]
        assert received == ["first", {"n": 2}]


async def test_a_mailbox_leads_to_its_dead_letters() -> None:
    agent, seen = Agent(), []

    @agent.mailbox("m")
    async def fail(ctx: Context) -> None:
        seen.append(await ctx.receive())
        raise PermanentError(HOSTILE)

    async with dashboard() as d:
        d.cluster.work(agent)
        await d.cluster.client.mailboxes.send("m", "hello")
        await d.cluster.advance(1)
        letters = await d.get((await d.get("mailboxes")).link("1"))
        assert HOSTILE in (await d.get(letters.link("1"))).text
        await d.press(letters, "Redrive all")
        await d.cluster.advance(1)
        assert seen == ["hello", "hello"]


async def test_a_user_without_access_sees_no_messages() -> None:
    async with dashboard(roles=["worker"]) as d:
        await d.cluster.client.topics.publish("secret", "text")
        await d.cluster.client.auth.put_role("nothing", [])
        await d.log_in_as("nothing")
        for page in ("topics", "mailboxes"):
            assert "You may not read" in (await d.get(page)).text
        await d.get("message", topic="secret", offset=1, status=403)
