"""The SDK does not copy a secret from a worker's environment into a journal."""

import json
import os

import pytest
from pydantic import BaseModel, Field

from agentnode import Agent, Context
from agentnode.replay.journal.redaction import redacted, with_secrets
from coord.client.serializer.environment import is_from_environment, secret_variables
from tests.support.deploys import Deploys

OLD, NEW = 'old"0123456789', "new\\0123456789"


def read_token():
    return os.environ["SHOP_TOKEN"]


class Account(BaseModel):
    header: str = Field(default_factory=lambda: f"Bearer {read_token()}")


async def stored(cluster, task):
    return b"".join(one.outcome for one in await cluster.client.journal.read(task.task_id))


async def generated_field(ctx):
    await ctx.step(bool, Account())


async def changed_dict(ctx):
    def log_in(headers):
        headers["Authorization"] = f"Bearer {read_token()}"

    await ctx.step(log_in, {})


async def added_model(ctx):
    accounts = []
    await ctx.step(lambda: accounts.append(Account()), key="add")


@pytest.mark.parametrize("body", [generated_field, changed_dict, added_model])
async def test_a_secret_in_the_data_of_a_step_is_not_stored(cluster, monkeypatch, body):
    monkeypatch.setenv("SHOP_TOKEN", OLD)
    run = Deploys(cluster)
    await run.deploy(body)
    error = (await run.task.info()).last_error
    assert error.startswith("ReplayError") is (body is not generated_field)
    assert b"0123456789" not in error.encode() + await stored(cluster, run.task)


async def test_a_secret_in_a_payloads_default_is_not_recorded_and_can_be_rotated(
    cluster, monkeypatch
):
    agent = Agent()

    @agent.task()
    async def work(ctx: Context, account: Account) -> str:
        await ctx.wait("go")
        return account.header

    monkeypatch.setenv("SHOP_TOKEN", OLD)
    cluster.work(agent)
    task = work.handle((await cluster.client.tasks.submit("default", b"{}", type="work")).task_id)
    await cluster.advance(5)
    assert b"0123456789" not in await stored(cluster, task)
    monkeypatch.setenv("SHOP_TOKEN", NEW)
    await task.signal("go")
    assert await task.result() == f"Bearer {NEW}"


@pytest.mark.parametrize("ending", ["", "\r"])
def test_redacted_data_gets_the_present_value_of_its_variable(monkeypatch, ending):
    def headers(token):
        return {"Authorization": f"Bearer {token}", "model": json.dumps({"token": token})}

    monkeypatch.setenv("SHOP_TOKEN", OLD + ending)
    parts = redacted(headers(OLD))
    assert "0123456789" not in json.dumps(parts)
    monkeypatch.setenv("SHOP_TOKEN", NEW + ending)
    assert with_secrets(parts) == headers(NEW)
    monkeypatch.delenv("SHOP_TOKEN")
    with pytest.raises(LookupError, match="the environment variable SHOP_TOKEN is not set"):
        with_secrets(parts)


async def test_a_default_of_a_signal_is_not_recorded_whatever_its_variable(cluster, monkeypatch):
    class Login(BaseModel):
        code: str = Field(default_factory=lambda: os.environ["SHOP_LOGIN"])

    agent = Agent()

    @agent.task()
    async def work(ctx: Context) -> str:
        login = await ctx.wait("login", returns=Login)
        await ctx.wait("go")
        return login.code

    monkeypatch.setenv("SHOP_LOGIN", OLD)
    cluster.work(agent)
    task = await work.submit()
    await task.signal("login", {})
    await cluster.advance(5)
    assert b"0123456789" not in await stored(cluster, task)
    monkeypatch.setenv("SHOP_LOGIN", NEW)
    await task.signal("go")
    assert await task.result() == NEW


@pytest.mark.parametrize(
    ("name", "value", "is_secret"),
    [
        ("OPENAI_API_KEY", "sk-0123456789", True),
        ("GITHUB_PAT", "ghp_0123456789", True),
        ("DATABASE_URL", "postgresql://app:hunter2@db/app", True),
        ("DATABASE_URL", "postgresql://db:5432/app", False),
        ("MODEL", "gpt-5-mini", False),
        ("S3_KEY_PREFIX", "reports/2026/", False),
        ("API_KEY_FOR_MODEL", "sk-0123456789", True),
        ("URL_PREFIX", "https://app:hunter2@db/", True),
        ("TOKEN_FILE", "/run/token.txt", False),
        ("MAX_TOKENS", "10000000", False),
        ("POSTGRES_PASSWORD", "postgres", False),
    ],
)
def test_which_variables_are_secrets(monkeypatch, name, value, is_secret):
    monkeypatch.setenv(name, value)
    assert (name in secret_variables()) is is_secret


@pytest.mark.parametrize("name", ["DEFAULT_MODEL", "REPORT_BUCKET", "S3_KEY_PREFIX", "DB_PW"])
async def test_only_a_setting_keeps_its_value_during_a_run(cluster, monkeypatch, name):
    class Job(BaseModel):
        value: str = Field(default_factory=lambda: os.environ[name])

    agent = Agent()

    @agent.task()
    async def work(ctx: Context) -> str:
        job = await ctx.wait("job", returns=Job)
        await ctx.wait("go")
        return job.value

    monkeypatch.setenv(name, OLD)
    cluster.work(agent)
    task = await work.submit()
    await task.signal("job", {})
    await cluster.advance(5)
    assert (b"0123456789" in await stored(cluster, task)) is (name != "DB_PW")
    monkeypatch.setenv(name, NEW)
    await task.signal("go")
    assert await task.result() == (NEW if name == "DB_PW" else OLD)


@pytest.mark.parametrize(
    ("name", "value", "is_recorded"),
    [
        ("WEB3_PROVIDER", "https://rpc.example/v3/0123456789abcdef0123456789abcdef", False),
        ("WEB3_PROVIDER", "wss://abc123@rpc.example", False),
        ("REPORT_BUCKET", "https://blobs.example/reports?sig=abc123", False),
        ("REPORT_BUCKET", "s3://quarterly-reports-of-the-shop", True),
        ("URL_PREFIX", "https://cdn.example/v2/", True),
    ],
)
def test_a_url_that_may_hold_a_key_is_no_setting(monkeypatch, name, value, is_recorded):
    monkeypatch.setenv(name, value)
    assert is_from_environment(value) is not is_recorded
