"""Clients, commands and agents in a secured cluster: what they can do with their credentials, and
that nobody else gets these."""

from __future__ import annotations

import asyncio
import io
import json
import os
import sys
import traceback
from collections.abc import AsyncIterator, Iterator
from pathlib import Path
from typing import Any

import psutil
import pytest

from coord.client import (
    CallerIdentity,
    Client,
    Credentials,
    FailedPreconditionError,
    NotFoundError,
    PermissionDeniedError,
    TaskState,
    UnauthenticatedError,
)
from coord.client.sync import Client as BlockingClient
from coord.security.tokens import hash_of
from tests.support.agent_processes import AgentProcess, agent
from tests.support.coord_command import bare_environment, coord_here
from tests.support.ports import free_port
from tests.support.secured_endpoint import secured_endpoint

PASSWORD = "correct horse"

HANDLERS = '''
import os
import subprocess

from agentnode import Agent, Context
from coord.client import Client

agent = Agent(queue="q")


async def look(ctx: Context):
    """Says who it is, what programs that it starts could see, and what its own token may do."""
    token = await ctx.credential(["reader"])
    seen = subprocess.run(["env"], capture_output=True, text=True, check=True).stdout
    async with Client() as client, Client(token=token) as narrowed:
        me = await client.auth.whoami()
        await narrowed.kv.get("k")
        try:
            await narrowed.kv.put("k", b"v")
        except Exception as error:
            refused = type(error).__name__
    return {"user": me.user, "token": token, "seen": seen, "refused": refused}


agent.task(name="here")(look)
agent.task(name="apart", process=True)(look)
'''

COMMAND = """
read task
echo '@agentnode {"credential": ["reader"]}' >&2
read answer
echo "{\\"answer\\": $answer, \\"seen\\": \\"$(env | tr '\\n"\\\\' '   ')\\"}"
"""


@pytest.fixture
async def admin(tmp_path: Path) -> AsyncIterator[Client]:
    async with secured_endpoint(tmp_path / "cluster") as client:
        yield client


@pytest.mark.slow
async def test_the_life_of_a_user(admin: Client) -> None:
    auth, nodes = admin.auth, admin.endpoints
    made = await auth.put_user("ann", ["reader"], password=PASSWORD)
    assert (made.has_password, made.disabled) == (True, False)
    with pytest.raises(FailedPreconditionError):
        await auth.put_user("ann", only_new=True)
    with pytest.raises(NotFoundError):
        await auth.get_user("an")
    login = await _login(admin, "ann", PASSWORD)
    async with Client(nodes, token=login) as ann:
        assert (await ann.auth.whoami()).user == "ann"
        with pytest.raises(PermissionDeniedError, match="ann"):
            await ann.kv.put("k", b"v")
        await auth.put_role("notes", ["write key:/notes/*"])
        await auth.put_user("ann", ["reader", "notes"])
        await ann.kv.put("/notes/1", b"v")
        with pytest.raises(PermissionDeniedError):
            await ann.kv.put("/other", b"v")
        (token,) = await auth.list_tokens("ann")
        await auth.revoke_token(token.id)
        with pytest.raises(UnauthenticatedError):
            await ann.kv.get("k")
    await auth.delete_user("ann")
    assert [user.name for user in await auth.list_users()] == ["admin"]
    page = await auth.audit()
    previous = page.previous_hash
    for record in page.records:
        assert record.follows(previous)
        previous = record.hash
    assert {"PutUser", "RevokeToken"} <= {one.action.rpartition("/")[2] for one in page.records}


async def _login(admin: Client, user: str, password: str) -> str:
    """Log in as somebody who knows no more than the authority."""
    known = Credentials(roots=admin._discovery.access.roots)
    async with Client(admin.endpoints, credentials=known) as stranger:
        with pytest.raises(UnauthenticatedError):
            await stranger.auth.login(user, password + "!")
        return (await stranger.auth.login(user, password)).text


async def test_the_blocking_client_shows_a_token_too(admin: Client) -> None:
    token = (await admin.auth.create_token(note="blocking", roles=["operator"])).text

    def use() -> CallerIdentity:
        with BlockingClient(admin.endpoints, token=token) as client:
            client.kv.put("k", b"v")
            return client.auth.whoami()

    found = await asyncio.to_thread(use)
    assert (found.user, found.token_roles) == ("admin", ("operator",))


@pytest.fixture
async def bot(admin: Client) -> str:
    """The token of an agent."""
    await admin.auth.put_user("bot", ["worker"])
    return (await admin.auth.create_token("bot")).text


async def _result(admin: Client, task_type: str) -> dict[str, Any]:
    task = await admin.tasks.submit("q", b"{}", type=task_type, max_attempts=1)
    (ended,) = await admin.tasks.wait([task.task_id], timeout_ms=30_000)
    assert ended.state is TaskState.COMPLETED, ended.last_error
    found: dict[str, Any] = json.loads(ended.result)
    return found


def _family(process: AgentProcess) -> Iterator[psutil.Process]:
    """The worker with all that it has started."""
    parent = psutil.Process(process.pid)
    yield from (parent, *parent.children(recursive=True))


@pytest.mark.slow
async def test_handlers_get_a_token_of_their_own_and_leave_none_behind(
    admin: Client, bot: str, tmp_path: Path
) -> None:
    (tmp_path / "handlers.py").write_text(HANDLERS)
    env = bare_environment(COORD_TOKEN=bot, COORD_ENDPOINTS=",".join(admin.endpoints))
    env["COORD_RELEASE_KEY"] = "a key for tests only"
    async with agent(tmp_path, "run", "handlers.py", "--queues", "q", env=env) as process:
        for kind in ("here", "apart"):
            found = await _result(admin, kind)
            assert (found["user"], found["refused"]) == ("bot", "PermissionDeniedError")
            assert "COORD_ENDPOINTS" in found["seen"]
            assert bot not in found["seen"]
            async with Client(admin.endpoints, token=found["token"]) as late:
                with pytest.raises(UnauthenticatedError):  # the lease is over
                    await late.kv.get("k")
        for one in _family(process):
            assert bot not in " ".join(one.cmdline())
        assert _secret(bot) not in process.log


@pytest.mark.slow
async def test_commands_in_any_language_get_a_token_of_their_own(
    admin: Client, bot: str, tmp_path: Path
) -> None:
    """The worker has its token on the command line, and does not pass it on there."""
    arguments = ("exec", "--queues", "q", "--dialogue", "--processes", "2", "--token", bot)
    env = bare_environment(COORD_ENDPOINTS=",".join(admin.endpoints))
    async with agent(tmp_path, *arguments, "--", "sh", "-c", COMMAND, env=env) as process:
        found = await _result(admin, "any")
        assert bot not in str(found)
        assert found["answer"]["token"].startswith("coord.")
        for one in list(_family(process))[1:]:
            assert bot not in " ".join(one.cmdline())
        assert _secret(bot) not in process.log


@pytest.mark.slow
async def test_a_worker_that_is_not_let_in_says_so_and_ends(
    admin: Client, bot: str, tmp_path: Path
) -> None:
    nodes = ",".join(admin.endpoints)
    for env, said in (
        (bare_environment(COORD_ENDPOINTS=nodes), "has no credentials"),
        (bare_environment(COORD_ENDPOINTS=nodes, COORD_TOKEN=bot[:-1] + "_"), "UNAUTHENTICATED"),
    ):
        async with agent(tmp_path, "exec", "--queues", "q", "--", "true", env=env) as process:
            assert await process.wait() == 1
            assert said in process.log or "token is not valid" in process.log
            assert _secret(bot)[:-1] not in process.log
            assert "Traceback" not in process.log


def _secret(token: str) -> str:
    return token.rpartition(".")[2]


async def _coord(folder: Path, *arguments: str, typed: str = "", **env: str) -> tuple[int, str]:
    """Run `coord` for somebody whose home is this folder. Return its exit code and what it said."""
    process = await asyncio.create_subprocess_exec(
        *(sys.executable, "-m", "coord.cli", *arguments),
        env={**os.environ, "XDG_CONFIG_HOME": str(folder), **env},
        stdin=asyncio.subprocess.PIPE,
        stdout=asyncio.subprocess.PIPE,
        stderr=asyncio.subprocess.STDOUT,
    )
    out, _ = await asyncio.wait_for(process.communicate(typed.encode()), 60)
    assert process.returncode is not None
    return process.returncode, out.decode()


@pytest.fixture
def coord_in_process(monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]) -> Any:
    """Like `_coord`, without the cost of a process."""

    async def run(folder: Path, *arguments: str, typed: str = "") -> tuple[int, str]:
        with monkeypatch.context() as patch:
            patch.setenv("XDG_CONFIG_HOME", str(folder))
            patch.setattr(sys, "stdin", io.TextIOWrapper(io.BytesIO(typed.encode())))
            done = await asyncio.to_thread(coord_here, capsys, *arguments)
        return done.returncode, done.stdout + done.stderr

    return run


@pytest.mark.slow
async def test_a_login_is_kept_for_the_next_commands(
    admin: Client, tmp_path: Path, coord_in_process: Any
) -> None:
    await admin.auth.put_user("ann", ["reader"], password=PASSWORD)
    home, nodes = tmp_path / "home", ("--endpoints", ",".join(admin.endpoints))
    fingerprint = ("--fingerprint", admin._discovery.access.fingerprint)
    login = ("login", "ann", *nodes)
    code, said = await coord_in_process(home, *login, typed=PASSWORD)
    assert (code, "--fingerprint" in said) == (2, True)
    code, said = await coord_in_process(home, *login, *fingerprint, typed="wrong horse")
    assert (code, "invalid user name or password" in said) == (1, True)
    assert not home.exists()
    code, said = await coord_in_process(home, *login, *fingerprint, typed=PASSWORD)
    assert (code, PASSWORD in said) == (0, False), said
    kept = home / "coord" / "credentials.toml"
    assert kept.stat().st_mode & 0o777 == 0o600
    for arguments in (("whoami",), ("whoami", *nodes), (*login, "--out", str(tmp_path / "more"))):
        code, said = await _coord(home, *arguments, typed=PASSWORD)
        assert (code, "ann" in said) == (0, True), said
    code, said = await _coord(home, "status", "--endpoints", f"127.0.0.1:{free_port()}")
    assert (code, "no node is available" in said) == (3, True), said


@pytest.mark.slow
async def test_a_login_does_not_hand_on_the_certificate_of_the_administrator(
    admin: Client, tmp_path: Path, coord_in_process: Any
) -> None:
    await admin.auth.put_user("ann", ["reader"], password=PASSWORD)
    files, out = tmp_path / "cluster" / "admin.credentials", tmp_path / "ann.credentials"
    login = ("--credentials", str(files), "login", "ann", "--out", str(out))
    code, said = await coord_in_process(tmp_path, *login, typed=PASSWORD)
    assert (code, "PRIVATE KEY" in files.read_text()) == (0, True), said
    assert "PRIVATE KEY" not in out.read_text()


@pytest.mark.slow
async def test_no_secret_is_stored_or_logged(
    admin: Client, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    """Hashes alone enter the journal of a node, its log and the audit log."""
    await admin.auth.put_user("ann", ["reader"], password=PASSWORD)
    tokens = [
        await _login(admin, "ann", PASSWORD),
        (await admin.auth.create_token("ann")).text,
        (await admin.auth.create_join_token("n2")).text,
    ]
    with pytest.raises(UnauthenticatedError) as refused:
        async with Client(admin.endpoints, token=tokens[0][:-1] + "_") as stranger:
            await stranger.kv.get("k")
    secrets = [PASSWORD, *(token.split(".")[2][:-1] for token in tokens)]
    data = [path for path in (tmp_path / "cluster" / "n1").rglob("*") if path.is_file()]
    stored = b"".join(path.read_bytes() for path in data)
    assert all(hash_of(token.split(".")[2]) in stored for token in tokens)
    said = capsys.readouterr()
    told = "".join(traceback.format_exception(refused.value)) + str(await admin.auth.audit())
    for secret in secrets:
        assert secret.encode() not in stored
        assert secret not in said.out + said.err + told
