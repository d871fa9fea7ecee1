"""What the dashboard shows of a coding agent: diffs to approve, private files and restores."""

import asyncio
import os
import subprocess

import pytest

from agentnode import Agent, Context
from tests.support.dashboard import dashboard
from tests.support.pages import Shell
from tests.support.workspaces import append, disk  # noqa: F401

pytestmark = pytest.mark.usefixtures("disk")
agent = Agent()
PRIVATE = ".env", ".env.local", ".git/config", "api/.npmrc", "owner-only"


@agent.task(labels={"repository": "acme/shop"})
async def propose(ctx: Context, diff: str, form: str) -> None:
    forms = {"text": diff, "bytes": diff.encode(), "field": {"tests": 12345, "patch": diff}}
    await ctx.approve("diff", forms[form])


def create(root):
    for name in PRIVATE:
        append(root, name, f"hunter2 in {name}")
    (root / "owner-only").chmod(0o600)
    append(root, "src/environment.py", "public")


async def install(root):
    await asyncio.sleep(40)


async def build():
    await asyncio.sleep(3)


@agent.task()
async def develop(ctx: Context) -> None:
    async with ctx.workspace(setup=install) as root:
        await ctx.step(create, root)
        await ctx.sleep(600_000)
        await ctx.step(build)
        await ctx.wait("review")


def git_diff(folder):
    files = {
        "café/.env": [f"KEY=hunter2\n1\n2\n3\n4\n{port}\n" for port in (80, 81)],
        "query.sql": ["-- .env\n\nselect 1", "++ .env\n\n<img src=x>\u202e\n"],
    }
    for name, (old, new) in files.items():
        append(folder / "old", name, old)
        append(folder / "new", name, new)
    command, variables = ["git", "diff", "--no-index", "old", "new"], {"PATH": os.environ["PATH"]}
    done = subprocess.run(command, cwd=folder, env=variables, capture_output=True, check=False)
    return done.stdout.decode()


async def review_of(user, diff, form="text"):
    user.cluster.work(agent)
    await propose.submit(diff, form)
    await user.cluster.advance(10)
    return await user.get((await user.get("approvals")).link("Review"))


@pytest.mark.parametrize("form", ["text", "bytes", "field"])
async def test_an_approval_shows_a_diff_and_the_labels_of_its_run(tmp_path, form):
    async with dashboard() as user:
        page = await review_of(user, f"- a summary\n{git_diff(tmp_path)}+ a remark", form)
        assert page.texts(".tag") == ["repository=acme/shop"]
        assert page.texts(".diff del") == ["80", "-- .env", "select 1"]
        assert page.texts(".diff ins") == ["81", "++ .env", "<img src=x>\\u202e"]
        assert {"- a summary", "+ a remark"} < {*page.texts(".diff .text")}
        assert page.texts("details .diff") == ["@@ -3,4 +3,4 @@ KEY=hunter2 2 3 4 80 81"]
        assert page.text.count("hunter2") == 1
        assert page.texts(".patch .value") == ["12345"] * (form == "field")


async def test_the_list_of_approvals_quotes_no_lines_of_a_diff():
    async with dashboard() as user:
        await review_of(user, "--- /dev/null\n+++ b/.env\n@@ -0,0 +1 @@\n+KEY=hunter2\n")
        assert (await user.get("approvals")).texts("td.wrap") == ["--- /dev/null +++ b/.env"]


@pytest.mark.slow
async def test_a_diff_that_is_cut_says_so():
    async with dashboard() as user:
        page = await review_of(user, "--- a\n+++ b\n@@ -0,0 +1,3000 @@\n" + f"+{'x' * 99}\n" * 3000)
        assert page.texts(".diff .gap") == ["The rest is too long to show."]


async def developed(user):
    user.cluster.work(agent)
    handle = await develop.submit()
    await user.cluster.advance(700)
    return handle.task_id


async def test_a_private_file_is_sent_only_on_request():
    async with dashboard() as user:
        step = await user.get((await user.get("task", id=await developed(user))).link("create"))
        assert step.texts(".diff") == ["public"]
        assert step.texts(".file a") == ["Show private file"] * len(PRIVATE)
        selected = await user.get(step.all(".file a")[0].attrs["href"])
        assert selected.texts(".diff") == ["hunter2 in .env", "public"]


async def test_a_restore_has_its_own_bar():
    async with dashboard() as user:
        page = await user.get("task", id=(task_id := await developed(user)))
        assert "sleep" in page.texts(".tree .name")
        rows = [one for one in page.texts(".tree tr") if one.startswith(("restore", "build"))]
        assert [float(one.split()[-2]) for one in rows] == [40, 3]  # seconds of virtual time
        assert "wrote the stored files" in (await user.get(page.link("restore workspace"))).text
        journal = await Shell(user.cluster.client.endpoints).run(f"coord task journal {task_id}")
        assert "restore workspace" in journal
        assert "took 40," in journal
