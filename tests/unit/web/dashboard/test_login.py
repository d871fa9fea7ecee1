"""Login, cookies, CSRF, roles and read-only mode, which hold for every page and action."""

from __future__ import annotations

import httpx
import pytest

from coord.web.dashboard.pages import SECTIONS
from tests.support.dashboard import Dashboard, dashboard
from tests.support.web import web_client

PAGES = [name for section in SECTIONS for name in section.pages]
ACTIONS = [name for section in SECTIONS for name in section.actions]
SECURED = ["worker"]


async def _is_paused(d: Dashboard) -> bool:
    return (await d.cluster.client.queues.get("mail")).paused


async def _pause(d: Dashboard) -> None:
    await d.cluster.client.tasks.submit("mail")
    await d.cluster.client.queues.pause("mail")


@pytest.mark.slow
async def test_nothing_is_served_without_a_login() -> None:
    async with dashboard(SECURED) as d:
        await d.get("login")
        for name in PAGES:
            response = await d.http.get("/" if name == "overview" else f"/{name}?id=t1")
            assert response.status_code == 303, name
            assert response.headers["location"].startswith("/login")
        for name in ACTIONS:
            await d.act(name, status=401)


async def test_a_login_works_on_every_replica_and_leads_back_to_the_page() -> None:
    async with dashboard(SECURED) as d, web_client(d.cluster.client.endpoints) as other:
        await _pause(d)
        await d.cluster.client.auth.put_user("dana", ["operator"])
        token = (await d.cluster.client.auth.create_token("dana")).text
        form = (await d.get("find", id="a b")).all("form")[1]
        response = await d.http.post(form.attrs["action"], data={"csrf": d.csrf, "token": token})
        assert response.headers["location"] == "/find?id=a+b"
        cookie = response.headers["set-cookie"]
        assert "HttpOnly" in cookie
        assert "SameSite=lax" in cookie
        page = await d.get("find", status=400)
        assert page.texts(".account strong") == ["dana"]
        assert token not in page.response.text

        other.cookies = d.http.cookies
        await Dashboard(d.cluster, other).act("queue/resume", queue="mail", csrf=d.csrf)
        assert not await _is_paused(d)

        await d.http.post("/logout", data={"csrf": d.csrf})
        assert (await d.get("find")).texts("h1") == ["Log in"]
        assert len(await d.cluster.client.auth.list_tokens("dana")) == 1  # pasted, so it is kept


@pytest.mark.slow
async def test_logging_out_revokes_the_token_of_a_password_login() -> None:
    async with dashboard(SECURED) as d:
        auth = d.cluster.client.auth
        await auth.put_user("dana", ["reader@team-a"], password="correct horse")
        wrong = await d.log_in(user="dana", password="wrong horse")
        assert (wrong.status_code, "set-cookie" in wrong.headers) == (401, False)
        assert "wrong horse" not in wrong.text
        response = await d.log_in(user="dana", password="correct horse")
        assert response.headers["location"] == "/?namespace=team-a"
        assert len(await auth.list_tokens("dana")) == 1
        await d.get("find", status=400)
        await d.http.post("/logout", data={"csrf": d.csrf})
        assert await auth.list_tokens("dana") == []


async def test_a_revoked_token_stops_working_immediately() -> None:
    async with dashboard(SECURED) as d:
        await _pause(d)
        await d.log_in_as("operator")
        await d.get("find", status=400)
        await d.cluster.client.auth.delete_user("dana")
        await d.act("queue/resume", queue="mail", status=401)
        assert "session has expired" in (await d.get("find", id="t1")).text


@pytest.mark.parametrize("token", ["", "nonsense", "“quoted”", "a\nb", "x" * 5_000])
async def test_a_bad_token_is_explained(token: str) -> None:
    async with dashboard(SECURED) as d:
        response = await d.log_in(token)
        assert response.status_code in {400, 401}
        assert "Login failed" in response.text
        assert "set-cookie" not in response.headers


async def test_the_login_leads_only_to_our_own_pages() -> None:
    async with dashboard() as d:
        for target in ("/example.com", "//example.com", "\\example.com", "https://example.com"):
            response = await d.http.get("/login", params={"next": target})
            assert response.headers["location"] == "/"


async def test_every_action_needs_the_csrf_token_of_this_browser() -> None:
    async with dashboard() as d, web_client(d.cluster.client.endpoints) as other:
        await _pause(d)
        stranger = Dashboard(d.cluster, other)
        await stranger.get("find", status=400)
        for name in ACTIONS:
            await d.act(name, queue="mail", csrf=stranger.csrf, status=403)
        for csrf in ("", "é"):
            await d.act("queue/resume", queue="mail", csrf=csrf, status=403)
        assert (await d.http.get(f"/queue/resume?queue=mail&csrf={d.csrf}")).status_code == 405
        assert (await d.http.post("/login", data={"token": "x"})).status_code == 403
        assert (await d.http.post("/logout")).status_code == 403
        assert await _is_paused(d)


async def test_read_only_mode_refuses_every_action() -> None:
    async with dashboard(read_only=True, kill_node=pytest.fail) as d:
        await _pause(d)
        page = await d.get("find", status=400)
        assert (page.forms, page.texts(".sidebar .badge")) == ([], ["read-only"])
        for name in ACTIONS:
            assert "read-only" in (await d.act(name, queue="mail", status=403))["message"]
        assert await _is_paused(d)


async def test_only_those_who_manage_a_dev_cluster_kill_its_leader() -> None:
    killed: list[str] = []
    async with dashboard(SECURED, kill_node=killed.append) as d:
        await d.log_in_as("submitter")
        await d.act("cluster/kill-leader", status=403)
        assert killed == []
        await d.cluster.client.auth.put_user("dana", ["operator@*"])
        await d.press(await d.get("find", status=400), "Kill the leader")
        assert killed == ["n1"]
    async with dashboard() as d:
        assert "Kill" not in (await d.get("find", status=400)).text
        assert "coord dev" in (await d.act("cluster/kill-leader", status=409))["message"]


async def test_a_sub_path_behind_https_has_its_own_links_and_secure_cookies() -> None:
    async with dashboard(root_path="/coord") as d:
        d.http.base_url = httpx.URL("https://localhost")
        page = await d.get("find", status=400)
        cookie = page.response.headers["set-cookie"]
        assert cookie.startswith("__Secure-")
        assert {"Secure", "Path=/coord"} <= {*cookie.split("; ")}
        urls = [
            v for e in page.walk() for k, v in e.attrs.items() if k in ("href", "src", "action")
        ]
        assert all(url.startswith(("/coord/", "#")) for url in urls)
        for url in (url for url in urls if "/static/" in url):
            assert "immutable" in (await d.http.get(url)).headers["cache-control"]
        assert (await d.http.get("/static/live.js")).status_code == 200  # the proxy strips the path
        assert (await d.http.get("/coord/static/app.py")).status_code == 404
        policy = page.response.headers["content-security-policy"]
        assert policy.startswith("default-src 'none'")
        assert "unsafe" not in policy


async def test_an_action_works_without_javascript_and_in_its_namespace() -> None:
    async with dashboard() as d:
        await _pause(d)
        await d.get("find", status=400)
        form = {"csrf": d.csrf, "queue": "mail"}
        await d.http.post("/queue/resume?namespace=other", data=form)
        assert await _is_paused(d)
        assert "Resumed queue mail." in (await d.http.post("/queue/resume", data=form)).text
        assert not await _is_paused(d)
        assert (await d.http.post("/queue/resume", content=b"\xff")).status_code == 400


async def test_a_tab_at_the_login_page_continues_after_a_login_in_another() -> None:
    async with dashboard(SECURED) as d:
        await d.log_in_as("reader")
        assert (await d.get("login", next="runs")).texts("h1") == ["Runs"]
