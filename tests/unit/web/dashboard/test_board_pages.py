"""The pages of named boards, and the board on the page of a workflow."""

from __future__ import annotations

from agentnode import Agent, Context
from coord.web.dashboard.pages import boards
from tests.support.dashboard import dashboard


async def test_named_boards_are_paged_and_a_delete_spares_an_unseen_change(monkeypatch) -> None:
    monkeypatch.setattr(boards, "PAGE_ROWS", 2)
    async with dashboard() as d:
        for name in ("<a>", "b", "c"):
            await d.cluster.client.boards.named(name).set("k", "<b>")
        page = await d.get("boards")
        assert (await d.get(page.link("Next page"))).texts("tbody a") == ["c"]
        board = d.cluster.client.boards.named("<a>")
        await board.set("large", bytes(20_000))
        await board.set("more", 1)
        page = await d.get(page.link("<a>"))
        assert page.texts("tbody .mono") == ["k", '"<b>"', "large", "…"]
        assert "more" in (await d.get(page.link("Next page"))).texts("tbody .mono")
        assert (await d.http.get(page.link("19.5 KiB"))).content == bytes(20_000)
        assert (await d.get(page.link("k"))).texts("pre") == ['"<b>"']
        await d.get("entry", name="<a>", key="lar", status=404)
        monkeypatch.setattr(boards, "_OPENED_BYTES", 19_999)
        large = await d.get(page.link("large"))
        assert not large.all("pre")
        assert (await d.http.get(large.link("Download"))).content == bytes(20_000)
        await board.set("k", "newer")
        assert "has changed" in (await d.press(page, "Delete", status=409))["message"]
        await d.press(await d.get("board", name="<a>"), "Delete")
        assert await board.get("k") is None
        await d.press(await d.get("board", name="<a>"), "Clear board")
        assert await board.list() == []


async def test_a_workflow_shows_its_board_with_authors() -> None:
    agent = Agent()

    @agent.task()
    async def write(ctx: Context) -> str:
        await ctx.board.set("k", 1)
        return ctx.task_id

    @agent.workflow()
    def flow():
        return write.node()

    async with dashboard() as d:
        d.cluster.work(agent)
        task_id = await (await flow.start(id="w")).result()
        page = await d.get((await d.get("workflow", id="w")).link("Board"))
        assert task_id in page.link(f"write ({task_id}) on worker")
        entry = await d.get(page.link("k"))
        assert entry.texts("pre") == ["1"]
        assert "tab=board" in entry.link("w")
