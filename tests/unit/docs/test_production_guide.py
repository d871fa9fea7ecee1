"""The application of docs/guides/production.md. tests/e2e/test_tour.py runs it on real nodes."""

import pytest

from tests.support.chat import Site
from tests.support.pages import Page, Shell


@pytest.mark.slow
async def test_a_budget_delays_only_its_own_tenant(cluster, capsys):
    page, shell = Page("guides/production.md"), Shell(cluster.client.endpoints)
    create, increase, _ = [one for one in page.text.splitlines() if "coord limit set" in one]
    shop = page.module()
    await shell.run(create)
    cluster.work(shop.agent)
    async with shop.lifespan(shop.app):
        ada = Site(name="ada:1", app=shop.app, api="/chat/vercel")
        assert (await ada.say("Buy tea")).shown == [
            ("price", {"item": "tea"}, 12),
            ("buy", {"item": "tea", "dollars": 12}, "approval-requested"),
        ]
        assert (await ada.decide(True)).shown[-1] == "Your tea is on its way."

        delayed = ada.say("Buy coffee")
        await cluster.advance(minutes=1)
        shop.TENANTS["ada"] = "globex"  # the page's login knows only one user
        other = Site(name="ada:2", app=shop.app, api="/chat/vercel")
        assert (await other.say("Buy milk")).shown[0] == ("price", {"item": "milk"}, 12)
        assert delayed.shown == []

        await shell.run(increase)
        assert (await delayed).shown[0] == ("price", {"item": "coffee"}, 12)
        assert (await ada.decide(False)).shown[-1] == "I have not ordered it."
    assert capsys.readouterr().out.count("ordered:") == 1
