"""`ctx.exec` runs real commands."""

import asyncio
import contextlib
import os
import subprocess
import sys
import traceback
from pathlib import Path

import pytest
from pydantic import BaseModel, SecretStr

from agentnode import Agent, Context, ExecResult, PermanentError, TaskContext, current_context
from agentnode.base.values import ValueType
from coord.testing import explore
from tests.support.strict import claiming_as_last_release

pytestmark = [pytest.mark.slow, pytest.mark.skipif(sys.platform != "linux", reason="needs /proc")]

DETACHED = """(setsid sh -c 'trap "" TERM; echo $$ > pid; exec sleep 120' &)
until [ -s pid ]; do sleep 0.01; done; echo begun"""


@pytest.fixture
def agent(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    return Agent(record_inputs=True)


def ledger():
    return Path("ledger").read_text().split()


def is_alive() -> bool:
    return os.path.exists(f"/proc/{int(Path('pid').read_text())}/exe")


async def run(cluster, agent, task):
    cluster.work(agent)
    return await (await task.submit()).result()


def call(*args, **options):
    """Run a command in a task function that is called directly."""
    results = []

    @Agent().task()
    def job(ctx: TaskContext) -> None:
        results.append(ctx.exec(*args, **options))

    job()
    return results[0]


@pytest.mark.parametrize(
    ("command", "options", "expected"),
    [
        ("echo a; echo b >&2; exit 3", {}, (3, "a\n", "b\n")),
        (["printf", "%s", "$HOME; *", Path("/é")], {}, (0, "$HOME; */é", "")),
        (r"printf 'a\377\0\r\n'", {}, (0, "a\ufffd\0\r\n", "")),
        (["pwd"], {"cwd": Path("/")}, (0, "/\n", "")),
        (["env"], {"env": {"A": SecretStr("b")}}, (0, "A=b\n", "")),
        ("cat", {}, (0, "", "")),
        ("cat", {"input": "é" * 300_000}, (0, "é" * 300_000, "")),
        ("true", {"input": bytes(10**6)}, (0, "", "")),
        ("kill -9 0", {}, (-9, "", "")),
        ("yes | head -1", {}, (0, "y\n", "")),
    ],
    ids=range(10),
)
def test_results(command, options, expected):
    assert call(command, **options) == ExecResult(*expected)


@pytest.mark.parametrize(
    ("command", "options", "kind", "text"),
    [
        ([], {}, PermanentError, "command must be"),
        (["sleep", 1], {}, PermanentError, "text or a path, not int"),
        ("a\0", {}, PermanentError, "NUL"),
        ("true", {"env": {"A": None}}, PermanentError, r"env\['A'\]"),
        ("true", {"timeout_ms": float("nan")}, PermanentError, "timeout_ms"),
        (["echo", "a" * 10**6], {}, OSError, "too long: 'echo'"),
        (["no-such-program"], {}, FileNotFoundError, "no-such-program"),
        ("true", {"cwd": "/no-such-folder"}, FileNotFoundError, "no-such-folder"),
        ("echo why >&2; false", {"check": True}, subprocess.CalledProcessError, "code 1: why"),
    ],
)
def test_errors(command, options, kind, text):
    with pytest.raises(kind, match=text):
        call(command, **options)


@pytest.mark.parametrize("failure", ["exit code", "program", "folder", "interpreter"])
@pytest.mark.parametrize("env", [None, {"TOKEN": SecretStr("hunter2")}], ids=["inherited", "given"])
def test_no_frame_of_an_error_shows_a_secret(failure, env, monkeypatch):
    monkeypatch.setenv("TOKEN", "hunter2")
    monkeypatch.setattr(sys, "frozen", failure == "interpreter", raising=False)
    command = ["no-such-program"] if failure == "program" else "exit 1"
    with pytest.raises((OSError, subprocess.CalledProcessError)) as raised:
        call(command, cwd="/no-such-folder" if failure == "folder" else None, env=env, check=True)
    report = traceback.TracebackException.from_exception(raised.value, capture_locals=True)
    assert [one.name for one in report.stack if "hunter2" in str(one.locals)] == []


OWN_SECRETS = ("COORD_TOKEN", "COORD_CREDENTIALS", "COORD_RELEASE_KEY")


@pytest.mark.parametrize("case", ["inherited", "given", "spared"])
async def test_a_command_inherits_no_secret_of_coord(cluster, agent, monkeypatch, case):
    @agent.task()
    async def job(ctx: Context) -> list[str]:
        env = dict(os.environ) if case == "given" else None
        return (await ctx.exec("env | sed -n 's/=sesame$//p'", env=env)).stdout.split()

    for name in *OWN_SECRETS, "OPENAI_API_KEY":
        monkeypatch.setenv(name, "sesame")
    with claiming_as_last_release() if case == "spared" else contextlib.nullcontext():
        names = await run(cluster, agent, job)
    assert set(names) == {"OPENAI_API_KEY", *(() if case == "inherited" else OWN_SECRETS)}
    assert all(name in os.environ for name in OWN_SECRETS)  # the application still needs them


async def inner() -> ExecResult:
    return await current_context().exec("echo inner | tee -a ledger")


async def test_a_replay_repeats_no_command(cluster, agent):
    @agent.task()
    async def job(ctx: Context) -> list[str]:
        results = [await ctx.exec("echo step >> ledger; wc -l < ledger") for _ in range(2)]
        results.append(await ctx.step(inner))
        results.append(await ctx.once(ctx.exec, "echo effect | tee -a ledger", key="push"))
        try:
            await ctx.exec("echo failure | tee -a ledger; seq 99999 >&2; exit 2", check=True)
        except subprocess.CalledProcessError as error:
            results.append(error)
        await ctx.sleep(60_000)
        return [f"{one.returncode} {one.stdout.strip()}" for one in results]

    assert await run(cluster, agent, job) == [
        "0 1",
        "0 2",
        "0 inner",
        "0 effect",
        "2 failure",
    ]
    assert ledger() == ["step", "step", "inner", "effect", "failure"]


async def test_a_timeout_ends_the_tree_and_is_replayed(cluster, agent):
    @agent.task()
    def job(ctx: TaskContext) -> list:
        with pytest.raises(TimeoutError, match="timed out after 3000 ms: begun") as caught:
            ctx.exec(f"echo ran >> ledger; {DETACHED}; sleep 120", timeout_ms=3_000)
        alive = ctx.step(is_alive)
        ctx.sleep(60_000)
        return [alive, caught.value.stdout, isinstance(caught.value, subprocess.TimeoutExpired)]

    assert await run(cluster, agent, job) == [False, "begun\n", True]
    assert ledger() == ["ran"]


async def test_a_server_lives_until_the_run_leaves_the_worker(cluster, agent):
    @agent.task()
    async def job(ctx: Context) -> bool:
        await ctx.exec(f"{DETACHED}; (until [ -e go ]; do sleep 0.05; done; seq 999999 && rm go) &")
        await ctx.exec("touch go; while [ -e go ]; do sleep 0.05; done", timeout_ms=30_000)
        return await ctx.step(is_alive)

    assert await run(cluster, agent, job)
    assert not is_alive()


async def test_long_output_keeps_both_ends(cluster, agent):
    @agent.task()
    async def job(ctx: Context) -> str:
        result = await ctx.exec("echo first; head -c 50000000 /dev/zero; echo last")
        await ctx.sleep(60_000)
        with pytest.raises(PermanentError, match=r"50,000,011 bytes.*stdout_excerpt"):
            _ = result.stdout
        return result.stderr + result.stdout_excerpt.replace("\0", "")

    omitted = 50_000_011 - 2**20
    assert await run(cluster, agent, job) == f"first\n\n[... {omitted} bytes omitted ...]\nlast\n"


class Build(BaseModel):
    result: ExecResult


async def build() -> Build:
    return Build(result=await current_context().exec("seq 300000; echo done >&2"))


def last_line(result: ExecResult) -> str:
    return result.stdout_excerpt.split()[-1]


async def test_a_long_log_is_passed_on_without_being_read(cluster, agent):
    @agent.task()
    async def job(ctx: Context) -> ExecResult:
        result = (await ctx.step(build)).result
        assert await ctx.step(last_line, result) == "300000"
        await ctx.sleep(60_000)
        return result

    result = await run(cluster, agent, job)
    assert (result.returncode, result.stderr, last_line(result)) == (0, "done\n", "300000")
    with pytest.raises(PermanentError, match="stdout is incomplete"):
        _ = result.stdout


async def test_the_output_in_an_exception_is_whole_or_an_error(cluster, agent):
    @agent.task()
    async def job(ctx: Context) -> list[str]:
        with pytest.raises(subprocess.CalledProcessError, match="code 1: why") as caught:
            await ctx.exec("seq 9999; echo why >&2; false", check=True)
        await ctx.sleep(60_000)
        with pytest.raises(PermanentError, match="last 5,000 characters"):
            _ = caught.value.stdout
        return [caught.value.stdout_excerpt[-5:], caught.value.stderr]

    assert await run(cluster, agent, job) == ["9999\n", "why\n"]


async def test_a_spared_run_reads_long_output_as_before(cluster, agent):
    @agent.task()
    async def job(ctx: Context) -> bool:
        return "bytes omitted" in (await ctx.exec(["seq", "300000"])).stdout

    with claiming_as_last_release():
        assert await run(cluster, agent, job)


def test_a_result_is_stored_as_in_earlier_releases():
    """The fingerprint identifies the call of a child that returns this type."""
    kind = ValueType(ExecResult)
    data = b'{"returncode":0,"stdout":"a\\n[... 5 bytes omitted ...]\\nb","stderr":""}'
    assert kind.read(data).stdout == "a\n[... 5 bytes omitted ...]\nb"
    assert (kind.write(kind.read(data)), kind.fingerprint) == (data, "3cd26a514a02f3bb")


async def test_the_explorer_runs_commands_and_threads_under_a_lock(agent):
    @agent.task()
    async def job(ctx: Context) -> str:
        async with ctx.lock("files"), ctx.workspace() as root:
            await ctx.exec("echo a >> a", cwd=root)
            await ctx.step(asyncio.to_thread, subprocess.call, ["true"])
            return (await ctx.exec("cat a", cwd=root)).stdout

    async def scenario(cluster):
        assert await run(cluster, agent, job) == "a\n"

    await explore(scenario, seconds=3)


settings = {}


@pytest.mark.parametrize("changed", ["API_TOKEN", "HIDDEN", "INHERITED", "PATH", "STAGE"])
async def test_only_chosen_variables_identify_a_call(cluster, agent, monkeypatch, changed):
    settings.update(API_TOKEN="value-0001", HIDDEN="value-0002", STAGE="value-0003")
    monkeypatch.setenv("INHERITED", "value-0004")

    @agent.task()
    async def job(ctx: Context) -> None:
        env = {**os.environ, **settings, "HIDDEN": SecretStr(settings["HIDDEN"])}
        env["PATH"] = f"/opt/bin:{env['PATH']}"
        await ctx.exec("echo step >> ledger", env=env)
        await ctx.once(ctx.exec, "echo effect >> ledger", env=env, key="push")
        await ctx.wait("go")

    cluster.work(agent)
    handle, tasks = await job.submit(), cluster.client.tasks
    while (await handle.status()).name != "SUSPENDED":
        await cluster.advance(seconds=1)
    journal = repr(await cluster.client.journal.read(handle.task_id))
    assert "value-" not in journal
    if changed in settings:
        settings[changed] += "-new"
    else:
        monkeypatch.setenv(changed, f"{os.environ[changed]}:/new")
    await tasks.signal(handle.task_id, "go")
    await cluster.advance(minutes=1)
    if changed != "STAGE":
        assert (await handle.status()).name == "COMPLETED"
        assert ledger() == ["step", "effect"]
    else:
        assert "'env'" in (await tasks.get(handle.task_id)).parked


async def test_git_works_in_a_workspace_across_a_suspension(cluster, agent, tmp_path):
    @agent.task()
    async def job(ctx: Context) -> str:
        async def setup(root):
            await ctx.exec(f"echo setup >> {tmp_path}/ledger", cwd=root, check=True)

        async with ctx.workspace(setup=setup) as root:
            env = {"PATH": os.environ["PATH"], "HOME": root}
            await ctx.exec("git init -q; echo a > a; git add a", cwd=root, env=env, check=True)
            with contextlib.suppress(TimeoutError):
                await asyncio.wait_for(ctx.exec("sleep 120; rm a", cwd=root), 0.5)
            await ctx.sleep(60_000)
            return (await ctx.exec(["git", "-C", root, "status", "--short"], env=env)).stdout

    assert await run(cluster, agent, job) == "A  a\n"
    assert ledger() == ["setup"]
