"""The service of docs/guides/service.md passes its own tests, and serves its API."""

import httpx
import pytest

from tests.support.page_project import project_of
from tests.support.pages import Page

PAGE = Page("guides/service.md")


@pytest.fixture
async def project(cluster, tmp_path):
    async with project_of(PAGE, cluster, tmp_path) as opened:
        yield opened


async def test_the_tests_of_the_page_pass(project, cluster, monkeypatch, caplog):
    assert len(PAGE.tests) == 2
    tests = project.load("test_refunds.py")
    await tests.test_an_outage_is_retried(cluster, monkeypatch)
    await tests.test_a_refund_is_logged(cluster, monkeypatch, caplog)


async def test_a_repeated_request_starts_one_task(project, cluster):
    web, refunds = project.load("web.py"), project.load("refunds.py")
    bank = httpx.MockTransport(lambda request: httpx.Response(404))
    refunds.bank.http = httpx.AsyncClient(base_url="http://bank", transport=bank)
    site = httpx.AsyncClient(base_url="http://web", transport=httpx.ASGITransport(web.app))
    async with web.lifespan(web.app):
        assert (await site.get("/refunds/o1")).status_code == 404
        for _ in range(2):
            assert (await site.post("/refunds/o1")).json() == {"state": "ready"}
        await project.run(PAGE.block("agentnode run").splitlines()[0])
        await cluster.advance(minutes=1)
        assert (await site.get("/refunds/o1")).json() == {"state": "dead"}
    (task,) = await cluster.client.tasks.list()
    assert "unknown order o1" in task.last_error
