"""The programs of the guide to workspaces run on the in-memory cluster, with real subprocesses."""

import asyncio
import json
import shutil
import subprocess

import pytest

from agentnode import Context
from tests.support.pages import Page
from tests.support.ports import free_port
from tests.support.workspaces import contents, disk  # noqa: F401

pytestmark = pytest.mark.usefixtures("disk")


@pytest.fixture
async def guide(cluster):
    return Page("guides/workspaces.md").module()


async def test_a_file_is_there_after_a_sleep(guide, cluster, capsys):
    cluster.work(guide.agent)
    await guide.main(cluster.client)
    assert "hello" in capsys.readouterr().out.splitlines()


@pytest.mark.slow
@pytest.mark.skipif(not (shutil.which("git") and shutil.which("npm")), reason="install git, npm")
async def test_a_new_workspace_gets_its_dependencies(guide, cluster, tmp_path, monkeypatch):
    origin = tmp_path / "origin"
    (origin / "answer").mkdir(parents=True)
    (origin / "answer/package.json").write_text('{"name": "answer", "version": "1.0.0"}')
    (origin / "answer/index.js").write_text("console.log(6 * 7)")
    scripts = {"build": "node -r answer -e 0"}
    manifest = {"dependencies": {"answer": "file:answer"}, "scripts": scripts}
    (origin / "package.json").write_text(json.dumps(manifest))
    monkeypatch.setenv("npm_config_cache", str(tmp_path / "cache"))
    monkeypatch.setenv("npm_config_offline", "true")
    for name in ("audit", "fund", "update_notifier"):
        monkeypatch.setenv(f"npm_config_{name}", "false")
    lock = ["npm", "install", "--package-lock-only"]
    await asyncio.to_thread(subprocess.run, lock, cwd=origin, check=True)
    git(origin, "init")
    git(origin, "add", ".")
    git(origin, "-c", "user.name=Test", "-c", "user.email=test@example.org", "commit", "-m", "Add")

    cluster.work(guide.agent)
    assert (await (await guide.build.submit(str(origin))).result()).split()[-1] == "42"


@pytest.mark.slow
async def test_the_turns_of_a_chat_share_their_files(guide, cluster):
    @guide.agent.task()
    async def look(ctx: Context, chat: str) -> dict[str, str]:
        async with ctx.workspace(f"chat/{chat}") as root:
            return await ctx.step(contents, root)

    cluster.work(guide.agent)
    turns = [("ann", "a.txt", "one"), ("ann", "b.txt", "two"), ("bob", "a.txt", "three")]
    for handle in [await guide.turn.submit(*one) for one in turns]:
        await handle.result()
    assert await (await look.submit("ann")).result() == {"a.txt": "one", "b.txt": "two"}
    assert await (await look.submit("bob")).result() == {"a.txt": "three"}


@pytest.mark.slow
async def test_the_parent_takes_the_fix_that_works(guide, cluster):
    cluster.work(guide.agent)
    handle = await guide.repair.submit(["answer = 41", "answer = 42", "answer = 43"])
    assert await handle.result() == "True"


@pytest.mark.slow
@pytest.mark.skipif(not (shutil.which("git") and shutil.which("curl")), reason="install git, curl")
async def test_a_resumed_run_has_its_token_and_its_server(guide, cluster, tmp_path, monkeypatch):
    @guide.agent.task()
    async def browse(ctx: Context, port: int) -> list[str]:
        async with ctx.workspace() as root:
            await guide.clone(ctx, root, str(tmp_path / "origin"))
            await guide.fetch(ctx, root, port)
            await ctx.sleep(5_000)
            asked = await ctx.exec(
                "git credential fill", cwd=root, input="url=https://github.com\n"
            )
            found = await ctx.exec('grep -rl "$GIT_TOKEN" .', cwd=root)
            return [await guide.fetch(ctx, root, port), asked.stdout_excerpt, found.stdout]

    monkeypatch.setenv("GIT_TOKEN", "a-token-of-the-worker")
    monkeypatch.setenv("no_proxy", "127.0.0.1")
    git(tmp_path, "init", "origin")
    cluster.work(guide.agent)
    page, credentials, found = await (await browse.submit(free_port())).result()
    assert "server.log" in page
    assert "password=[secret GIT_TOKEN]" in credentials
    assert not found


@pytest.mark.slow
async def test_the_guide_to_commands(cluster, tmp_path, monkeypatch):
    guide, script = Page("guides/commands.md").module(), tmp_path / "deploy.sh"
    script.write_text('#!/bin/sh\necho "$FENCING_TOKEN $1"\n')
    script.chmod(0o755)
    monkeypatch.chdir(tmp_path)
    cluster.work(guide.agent)
    assert await (await guide.count_words.submit("one; $two three")).result() == 3
    first, second = [(await (await guide.deploy.submit(v)).result()).split() for v in ("a", "b")]
    assert int(first[0]) < int(second[0])
    assert [first[1], second[1]] == ["a", "b"]


def git(folder, *arguments):
    subprocess.run(["git", *arguments], cwd=folder, check=True)


@pytest.mark.skipif(not shutil.which("git"), reason="install git")
async def test_a_revert_keeps_its_lock_and_files_until_it_is_approved(
    cluster, tmp_path, monkeypatch
):
    guide, origin = Page("guides/steps.md", "", "Locks and files").module(), tmp_path / "origin"
    config = tmp_path / "gitconfig"
    config.write_text(
        "[user]\nname = Ada\nemail = ada@example.org\n"
        "[receive]\ndenyCurrentBranch = updateInstead\n"
    )
    monkeypatch.setenv("GIT_CONFIG_GLOBAL", str(config))
    git(tmp_path, "init", "origin")
    (origin / "bug.py").write_text("1 / 0\n")
    git(origin, "add", ".")
    git(origin, "commit", "-m", "Add a bug")

    workers = cluster.work(guide.agent)
    handle = await guide.revert.submit(str(origin), "HEAD")
    request = await handle.wait_for_approval("diff")
    assert "-1 / 0" in str(await cluster.client.tasks.approval_content(request))
    workers.kill()
    await cluster.advance(days=1)
    assert await cluster.client.locks.acquire(str(origin)) is None
    await handle.decide("diff")
    await handle.result()
    assert not (origin / "bug.py").exists()
