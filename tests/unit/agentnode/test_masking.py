"""The secrets of the worker's environment are masked in errors and in the output of commands."""

import os
import subprocess
from types import SimpleNamespace
from urllib.parse import urlencode

import pytest

from agentnode import Agent, Context, PermanentError, TaskContext, TaskFailedError
from agentnode.base.masking import masked
from tests.support.strict import claiming_as_last_release

TOKEN = "made-up/7f3a9c2e51d04b86="
MASK = "[secret SHOP_TOKEN]"


@pytest.fixture(autouse=True)
def token(monkeypatch):
    monkeypatch.setenv("SHOP_TOKEN", TOKEN)


async def stored(cluster, handle) -> str:
    return repr(await handle.info()) + repr(await cluster.client.journal.read(handle.task_id))


@pytest.mark.parametrize(
    ("name", "value", "is_masked"),
    [
        ("A_KEY", "0123456789-123456789", True),
        ("A_KEY", "0123456789-12345678", False),
        ("GREETING", "0123456789-123456789", False),
        ("DATABASE", "postgres://app:hunter2@db.example/shop", True),
        ("TOKEN_URL", "https://login-of-a-large-company.example/oauth2/token", False),
        ("WEBHOOK_URL", "https://chat.example/hooks/0123456789abcdefghij", True),
        ("WEBHOOK_URL", "https://chat.example/hooks?code=abc", True),
        ("TOKENIZER_MODEL", "sentence-transformers/all-MiniLM", False),
        ("PUBLISHABLE_KEY", "0123456789-123456789", False),
    ],
)
def test_which_values_are_masked(monkeypatch, name, value, is_masked):
    monkeypatch.setenv(name, value)
    monkeypatch.setenv("AGENTNODE_PUBLIC_VARIABLES", "PUBLISHABLE_KEY")
    assert masked(f"it is {value}") == f"it is {f'[secret {name}]' if is_masked else value}"


class RequestError(Exception):
    """Its message comes from another object, which cannot be masked in place."""

    def __str__(self) -> str:
        return f"{self.args[0].status} for {self.args[0].url}"


ERRORS = {
    "message": lambda: ValueError(f"bad key {TOKEN}"),
    "query": lambda: ValueError(urlencode({"key": TOKEN})),
    "file name": lambda: FileNotFoundError(2, "missing", TOKEN),
    "bytes": lambda: subprocess.CalledProcessError(1, ["git", TOKEN], TOKEN.encode()),
    "object": lambda: RequestError(SimpleNamespace(status=403, url=TOKEN)),
    "group": lambda: ExceptionGroup(f"for {TOKEN}", [KeyError(TOKEN)]),
}


def fail(kind: str) -> None:
    raise ERRORS[kind]() from OSError(TOKEN)


def text_of(error: Exception) -> str:
    return f"{error} {error.__cause__} {getattr(error, 'output', '')}"


@pytest.mark.parametrize("kind", ERRORS)
@pytest.mark.parametrize("is_async", [True, False])
async def test_a_replay_gets_the_same_masked_error(cluster, kind, is_async):
    agent, seen, expected = Agent(), [], type(ERRORS[kind]())

    @agent.task(max_attempts=1)
    async def coroutine(ctx: Context) -> None:
        with pytest.raises(expected) as caught:
            await ctx.step(fail, kind)
        seen.append(text_of(caught.value))
        await ctx.step(str.upper, str(caught.value))
        await ctx.sleep(60_000)
        raise caught.value

    @agent.task(max_attempts=1)
    def thread(ctx: TaskContext) -> None:
        with pytest.raises(expected) as caught:
            ctx.once(fail, kind, key="fail")
        seen.append(text_of(caught.value))
        ctx.sleep(60_000)
        raise caught.value

    cluster.work(agent)
    handle = await (coroutine if is_async else thread).submit()
    with pytest.raises(TaskFailedError, match="secret SHOP_TOKEN"):
        await handle.result()
    first, replayed = seen
    assert first == replayed
    assert "7f3a9c2e" not in first + await stored(cluster, handle)


async def test_the_error_of_a_handler_is_masked(cluster):
    agent = Agent()

    @agent.task(max_attempts=1)
    async def job(ctx: Context) -> None:
        raise RuntimeError(TOKEN) from ValueError("x" * 470 + TOKEN)  # a cause is cut at 500 bytes

    cluster.work(agent)
    with pytest.raises(TaskFailedError, match=r"RuntimeError: \[secret SHOP_TOKEN\]") as failed:
        await (await job.submit()).result()
    assert "made-up" not in str(failed.value)


@pytest.mark.slow
async def test_output_with_a_secret_is_masked_and_not_whole(cluster):
    agent = Agent(record_inputs=True)

    @agent.task()
    async def job(ctx: Context) -> list[str]:
        result = await ctx.exec(["echo", os.environ["SHOP_TOKEN"]])
        with pytest.raises(subprocess.CalledProcessError) as caught:
            await ctx.exec(f"echo {TOKEN} >&2; false", check=True)
        await ctx.sleep(60_000)
        with pytest.raises(PermanentError, match=r"SHOP_TOKEN.*AGENTNODE_PUBLIC_VARIABLES"):
            _ = result.stdout
        return [result.stdout_excerpt, result.stderr, caught.value.stderr_excerpt]

    cluster.work(agent)
    handle = await job.submit()
    assert await handle.result() == [f"{MASK}\n", "", f"{MASK}\n"]
    assert TOKEN not in await stored(cluster, handle)


@pytest.mark.slow
async def test_a_spared_run_still_reads_a_secret_from_a_command(cluster):
    agent = Agent()

    @agent.task()
    async def job(ctx: Context) -> bool:
        return (await ctx.exec('printf %s "$SHOP_TOKEN"')).stdout == TOKEN

    cluster.work(agent)
    with claiming_as_last_release():
        assert await (await job.submit()).result()


@pytest.mark.parametrize("shift", [1, 7, 20])
async def test_no_part_of_a_secret_remains_where_long_output_is_cut(cluster, shift):
    agent = Agent()

    @agent.task()
    async def show(ctx: Context) -> str:
        line = f"head -c {shift} /dev/zero; yes $SHOP_TOKEN | head -n 100000; seq {shift}"
        return (await ctx.exec(line)).stdout_excerpt

    cluster.work(agent)
    lines = set((await (await show.submit()).result()).replace("\0", "").splitlines())
    assert {one for one in lines if one and "omitted" not in one and not one.isdigit()} == {MASK}
