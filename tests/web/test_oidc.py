"""Logins through a real OpenID Connect provider, without a browser: replicas, proxies, failures."""

from __future__ import annotations

import asyncio
import shlex
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager
from dataclasses import replace
from importlib import metadata
from pathlib import Path
from typing import Any

import httpx
import pytest
from structlog.testing import capture_logs

from coord.cli.exits import CommandError
from coord.security import jwts
from coord.security.authority import Authority
from coord.security.credentials import Origin
from coord.web import serve
from coord.web.server import listen
from coord.web.settings import OidcSettings
from coord.web.tls import ClusterTrust, ServerCertificate
from tests.support.dashboard import Page
from tests.support.extras import needs_extra
from tests.support.oidc import ANN, GUIDE, SECRET, Company, company, oidc_provider
from tests.support.pages import Shell
from tests.support.ports import free_port
from tests.support.rpc import local_node
from tests.support.waiting import eventually
from tests.support.web import served_web, settings_for, web_client
from tests.web.test_server import write_pair

URL = "http://localhost"


@pytest.fixture(scope="module")
def issuer() -> Iterator[str]:
    with oidc_provider() as url:
        yield url


@asynccontextmanager
async def site(
    issuer: str, folder: Path, **rules: str
) -> AsyncIterator[tuple[Company, httpx.AsyncClient]]:
    async with company(issuer, folder, **rules) as co, web_client(co.address, oidc=co.oidc) as http:
        await co.register(URL)
        yield co, http


async def start(http: httpx.AsyncClient, target: str = "", root: str = "") -> httpx.URL:
    response = await http.get(f"{root}/login/start", params={"next": target})
    assert response.status_code == 303, response.text
    return httpx.URL(response.headers["location"])


async def authorize(url: httpx.URL, account: str = "ann") -> httpx.URL:
    """Log in at the provider, and return the URL to which it sends the browser."""
    async with httpx.AsyncClient(trust_env=False, verify=False) as http:
        form = await http.get(url, follow_redirects=True)
        assert form.status_code == 200, form.text
        response = await http.post(form.url, data={"account": account})
        return httpx.URL((await http.get(response.headers["location"])).headers["location"])


async def log_in(http: httpx.AsyncClient, target: str = "", account: str = "ann") -> httpx.Response:
    return await http.get(await authorize(await start(http, target), account))


def problem(response: httpx.Response, status: int) -> str:
    assert response.status_code == status, response.text
    assert "coord-token" not in response.headers.get("set-cookie", "")
    (text,) = Page(response).texts(".form-error")
    return text


async def failure(issuer: str) -> str:
    """Return why a login through this provider cannot start."""
    async with web_client("127.0.0.1:1", oidc=OidcSettings(issuer, "coord")) as http:
        return problem(await http.get("/login/start"), 502)


@pytest.mark.slow
async def test_a_login_finishes_on_any_replica_but_only_in_its_browser(
    issuer: str, tmp_path: Path
) -> None:
    async with site(issuer, tmp_path) as (co, http), web_client(co.address, oidc=co.oidc) as other:
        url = await start(http, "task-types?search=private#end")
        assert url.params["code_challenge_method"] == "S256"
        assert "private" not in str(url)
        abandoned = [await start(http) for _ in range(5)]
        for name in ("state", "nonce", "code_challenge"):
            assert len({one.params[name] for one in (url, *abandoned)}) == 6
        assert len(http.cookies) == 1

        callback = await authorize(url)
        assert "not started in this browser" in problem(await other.get(callback), 400)
        for state in ("", "é", callback.params["state"][:-4]):
            damaged = callback.copy_set_param("state", state)
            assert "not started in this browser" in problem(await http.get(damaged), 400)
        other.cookies = http.cookies
        assert (await other.get(callback)).headers["location"] == "/task-types?search=private#end"
        assert (await other.get("/login/session")).json()["user"] == ANN
        assert "already used" in problem(await http.get(callback), 400)
        back = await other.get(callback, follow_redirects=True)  # the browser's Back button
        assert (back.status_code, back.url.path) == (200, "/task-types")

        wrong_nonce = await authorize((await start(http)).copy_set_param("nonce", "other"))
        assert "nonce" in problem(await http.get(wrong_nonce), 502)
        for target in ("//example.com", "https://example.com", "\\example.com", "a" * 5_000):
            assert (await log_in(http, target)).headers["location"] == "/"


@pytest.mark.slow
async def test_a_public_client_behind_a_proxy_with_tls_and_a_prefix(
    issuer: str, tmp_path: Path
) -> None:
    async with company(issuer, tmp_path) as co:
        await co.register("https://coord.example.com/ops", secret="")
        settings: dict[str, Any] = {"root_path": "/ops", "allowed_hosts": ["coord.example.com"]}
        public = replace(co.oidc, secret_file=None)
        async with web_client(co.address, oidc=public, read_only=True, **settings) as http:
            referer = {"Referer": "https://coord.example.com/ops/login"}
            untrusted = await http.get("http://coord.example.com/login/start", headers=referer)
            assert "--trust-proxy" in problem(untrusted, 400)
            http.base_url = httpx.URL("https://coord.example.com")
            response = await http.get(await authorize(await start(http, "runs", "/ops")))
            assert response.headers["location"] == "/ops/runs"
            assert response.headers["set-cookie"].startswith("__Secure-coord-token=")


@pytest.mark.slow
async def test_the_provider_decides_who_logs_in_and_for_how_long(
    issuer: str, tmp_path: Path
) -> None:
    async with site(issuer, tmp_path) as (co, http):
        cancelled = await log_in(http, "runs", account="")
        assert "access_denied: <b>cancelled</b>" in problem(cancelled, 403)
        assert Page(cancelled).link("Log in with single sign-on") == "/login/start?next=runs"
        await co.control(claims={"email": ANN, "email_verified": False})
        assert "has not verified" in problem(await log_in(http, account="bob"), 403)
        await co.control(claims={"groups": [f"{n:036}" for n in range(200)]})
        assert "leave out groups" in problem(await log_in(http), 400)
        assert await co.admin.auth.list_tokens(ANN) == []

        await co.admin.auth.put_user(ANN, ["reader@team-a"])
        await co.control(claims={"groups": [f"{n:036}" for n in range(110)]}, ttl_s=600)
        response = await log_in(http)
        assert response.headers["location"] == "/?namespace=team-a"
        assert len(response.headers["set-cookie"]) < 300
        await co.control(ttl_s=10**7)
        await log_in(http)
        tokens = await co.admin.auth.list_tokens(ANN)
        lives_ms = [one.expires_unix_ms - one.created_unix_ms for one in tokens]
        assert lives_ms == [600_000, 12 * 3_600_000]


@pytest.mark.slow
async def test_an_outage_and_rotations_of_the_key_and_the_secret(
    issuer: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(jwts, "_PAUSE_S", 0.2)
    async with site(issuer, tmp_path) as (co, http):
        await log_in(http)
        callback = await authorize(await start(http))
        await co.control(down=True)
        await start(http)  # the provider's metadata is cached
        assert "status 503. Try again later" in problem(await http.get(callback), 502)
        monkeypatch.setattr("coord.web.oidc._METADATA_TTL_S", 0)
        for url in ("/login/start", callback):
            assert "status 503. Try again later" in problem(await http.get(url), 502)
        assert (await http.get("/queues")).status_code == 200

        await co.register(URL, secret="rotated")
        async with web_client(co.address, oidc=co.oidc) as other:
            with capture_logs() as logs:
                refused = problem(await log_in(other), 502)
        assert "rejected the client ID or secret" in refused
        assert "oidc.login_failed" in str(logs)
        assert SECRET not in f"{refused} {logs}"
        co.oidc.secret_file.write_text("rotated")
        assert (await log_in(http)).status_code == 303


@pytest.mark.slow
async def test_after_a_logout_every_link_asks_for_an_account(issuer: str, tmp_path: Path) -> None:
    async with site(issuer, tmp_path) as (_, http):
        await log_in(http)
        assert "prompt" not in (await start(http)).params
        await http.post("/logout", data={"csrf": (await http.get("/login/session")).json()["csrf"]})
        page = Page(await http.get("/approvals", follow_redirects=True))
        assert not page.texts(".form-error")
        assert "Use another account" not in page.text
        assert (await start(http)).params["prompt"] == "login"
        http.cookies.jar.clear_session_cookies()  # the browser restarts
        assert (await start(http)).params["prompt"] == "login"

        await log_in(http)
        assert "prompt" not in (await start(http)).params
        assert not any(cookie.expires for cookie in http.cookies.jar)


@pytest.mark.slow
async def test_changes_to_a_user_apply_to_an_open_session(issuer: str, tmp_path: Path) -> None:
    async with site(issuer, tmp_path) as (co, http):
        await log_in(http)
        page = f"/task?id={(await co.admin.tasks.submit('refunds')).task_id}"
        assert "refunds" in (await http.get("/queues")).text
        assert (await http.get(page)).status_code == 200
        await co.admin.auth.put_user(ANN, [])
        assert "refunds" not in (await http.get("/queues")).text
        refused = await http.get(page)
        assert refused.status_code == 403
        assert "Log out" in Page(refused).text

        await co.admin.auth.put_user(ANN, ["operator"], disabled=True)
        assert "Log in again" in problem(await http.get("/queues", follow_redirects=True), 200)
        assert "is disabled" in problem(await log_in(http), 403)


@pytest.mark.slow
async def test_unusual_and_missing_addresses(issuer: str, tmp_path: Path) -> None:
    async with site(issuer, tmp_path) as (co, http):
        await co.control(claims={"email": "Ann@Example.com"})
        text = problem(await log_in(http), 403)
        assert "'Ann@Example.com' does not exist" in text
        assert "case-sensitive" in text
        await co.control(claims={"email": None})
        assert 'missing the "email" claim' in problem(await log_in(http), 401)

        await co.admin.auth.put_user(name := "zoë.o'neil+ops@example.com", ["reader"])
        await co.control(claims={"email": name})
        await log_in(http)
        assert Page(await http.get("/queues")).texts(".account strong") == [name]


@pytest.mark.slow
async def test_a_provider_with_a_trailing_slash_that_wants_the_secret_in_the_body(
    issuer: str, tmp_path: Path
) -> None:
    async with site(f"{issuer}/", tmp_path) as (co, http):
        await co.register(URL, path="/")
        assert (await log_in(http)).status_code == 303
        await co.control(no_basic=True)
        assert (await log_in(http)).status_code == 303


@pytest.mark.slow
async def test_a_wrong_clock_and_a_symmetric_signature_are_explained(
    issuer: str, tmp_path: Path
) -> None:
    async with site(issuer, tmp_path) as (co, http):
        await co.control(skew_s=30)
        assert (await log_in(http)).status_code == 303
        for skew_s, status in (100, 401), (600, 502), (-3_680, 401), (-7_200, 502):
            await co.control(skew_s=skew_s)
            text = problem(await log_in(http), status)
            assert "Check the clocks" in text
            assert "jwt_issuer" not in text
        await co.register(URL, algorithm="HS256")
        assert "sign ID tokens with RS256" in problem(await log_in(http), 502)


@pytest.mark.slow
async def test_a_private_ca_is_explained_and_can_be_trusted(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    needs_extra("oidc")
    write_pair(tmp_path, authority := Authority.create("company"))
    (tmp_path / "ca.crt").write_bytes(authority.pem)
    tls = ServerCertificate(tmp_path / "web.crt", tmp_path / "web.key").context
    async with served_web("127.0.0.1:1", tls=tls) as url:
        assert "set SSL_CERT_FILE" in await failure(url)
        monkeypatch.setenv("SSL_CERT_FILE", str(tmp_path / "ca.crt"))
        assert "status 404" in await failure(url)


@pytest.mark.slow
async def test_an_unusable_provider_is_reported_at_startup_and_stops_nothing(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    needs_extra("oidc")
    monkeypatch.setattr(serve, "set_up_logs", lambda *_: None)
    oidc = OidcSettings(f"http://127.0.0.1:{free_port()}", "coord")
    settings, listener = settings_for("127.0.0.1:1", oidc=oidc), listen("127.0.0.1:0")
    url = f"http://127.0.0.1:{listener.getsockname()[1]}"
    trust = ClusterTrust(Origin())
    with capture_logs() as logs:
        server = asyncio.create_task(
            serve.serve(settings, listener, trust, None, "json", lambda: None)
        )
        try:
            await eventually(lambda: "oidc.provider_unusable" in str(logs))
            assert f"cannot reach the identity provider {oidc.issuer}" in str(logs)
            async with httpx.AsyncClient(trust_env=False, verify=False) as http:
                assert (await http.get(f"{url}/healthz")).status_code == 200
        finally:
            server.cancel()
            await asyncio.wait([server])


@pytest.mark.slow
@pytest.mark.parametrize("rules", [{"audience": "other"}, {"user_claim": "upn"}])
async def test_nodes_with_other_settings_are_explained(
    issuer: str, tmp_path: Path, rules: dict[str, str]
) -> None:
    async with site(issuer, tmp_path, **rules) as (_, http):
        text = problem(await log_in(http), 401)
        assert f"jwt_issuer must be {issuer}, jwt_audience the client ID" in text


@pytest.mark.slow
async def test_a_wrong_or_silent_issuer_is_explained(
    issuer: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with httpx.AsyncClient(trust_env=False) as http:
        reset = {"new_key": True, "down": False, "redirect_uris": [URL]}
        await http.post(f"{issuer}/control", json=reset)
    assert f"its issuer is '{issuer}'" in await failure(f"{issuer}/")
    assert "status 404. Check --oidc-issuer" in await failure(f"{issuer}/realm")
    assert "cannot reach" in await failure(f"http://127.0.0.1:{free_port()}")

    async def ignore(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.read()
        writer.close()

    monkeypatch.setattr("coord.web.oidc._TIMEOUT_S", 0.2)
    async with await asyncio.start_server(ignore, "127.0.0.1", 0) as silent:
        port = silent.sockets[0].getsockname()[1]
        assert "did not respond within" in await failure(f"http://127.0.0.1:{port}")


@pytest.mark.slow
async def test_each_bad_setting_has_one_error(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    needs_extra("oidc")
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    monkeypatch.chdir(tmp_path)
    (tmp_path / "oidc-secret").write_text(SECRET)
    (tmp_path / "empty").write_text("\n")
    words = shlex.split(GUIDE.block("coord web").replace("\\\n", " "))
    guide = words[words.index("--oidc-issuer") :]

    async def error(*options: str) -> str:
        with pytest.raises(CommandError) as raised:
            await Shell([node.address]).coord("web", *options)
        assert SECRET not in str(raised.value)
        return str(raised.value)

    def missing(name: str) -> str:
        raise metadata.PackageNotFoundError(name)

    async with local_node() as node:
        assert "needs a secured cluster" in await error(*guide)
        assert "needs both" in await error("--oidc-client-id", "coord")
        for url in (
            *("id.example.com", "http://id.example.com", "https://id.example.com:port"),
            *(f"https://a:{SECRET}@example.com", "https://example.com/.well-known/openid"),
        ):
            assert "must be an https:// URL" in await error(*guide, "--oidc-issuer", url)
        assert "cannot read" in await error(*guide, "--oidc-client-secret-file", SECRET)
        assert "only the secret" in await error(*guide, "--oidc-client-secret-file", "empty")
        monkeypatch.setattr(metadata, "version", missing)
        assert "authlib, which is not installed: pip install" in await error(*guide)
