"""The run page shows what each step has changed in a workspace."""

import asyncio
import os

import pytest

from agentnode import Agent, Context
from tests.support.dashboard import dashboard
from tests.support.showcase import HOSTILE
from tests.support.workspaces import append, append_slowly, disk  # noqa: F401

pytestmark = pytest.mark.usefixtures("disk")
agent = Agent()


def create(root):
    for name in ("edited", "gone", "script", "turned"):
        (root / name).write_text("one\ntwo\n")


def change(root):
    (root / os.fsdecode(b"<img src=x>\n\xff")).write_text(f"{HOSTILE}\x1b[2J\n")
    (root / "binary").write_bytes(b"\0\1")
    (root / "edited").write_text("one\n2")
    (root / "empty").mkdir()
    (root / "gone").unlink()
    (root / "huge").write_text("x" * 300_000)
    (root / "script").chmod(0o700)
    (root / "turned").unlink()
    (root / "turned").symlink_to("/etc/passwd")


def many(root):
    for number in range(130):
        append(root, f"many/{number}", "x")


@agent.task(retention_ms=60_000)
async def work(ctx: Context) -> None:
    async with ctx.workspace() as root:
        await ctx.step(create, root)
        await ctx.step(change, root)
        await ctx.step(len, "")
        await asyncio.gather(*(ctx.step(append_slowly, root, n, n, 4, key=n) for n in "ab"))
        await ctx.once(many, root, key="many")
        await ctx.wait("go")


async def started(user):
    user.cluster.work(agent)
    handle = await work.submit()
    await user.cluster.advance(10)
    return handle


@pytest.mark.slow
async def test_a_step_shows_its_changes_until_the_files_are_purged():
    async with dashboard() as user:
        handle = await started(user)
        page = await user.get("task", id=handle.task_id)
        marked = [f"{name} changed files" for name in ("create", "change", "a", "b", "many")]
        assert sorted(page.texts(".tree .name")[1:]) == sorted([*marked, "len"])
        assert not (await user.get(page.link("len"))).all(".file")

        step = await user.get(url := page.link("change"))
        assert [one.replace("mode 664", "mode 644") for one in step.texts(".file p")] == [
            f"added <img src=x>\\n\\udcff {len(HOSTILE.encode()) + 5} B",
            "added binary 2 B",
            "modified edited 8 B → 5 B",
            "added empty folder",
            "removed gone 8 B Show diff",
            "added huge 293 KiB Show diff",
            "modified script mode 644 → mode 700",
            "modified turned 8 B · mode 644 → link to /etc/passwd Show diff",
        ]
        assert step.texts(".diff")[1:] == [
            "This is a binary file.",
            "one two 2 The final line break was removed.",
        ]
        assert step.texts(".diff ins")[0].endswith("\\x1b[2J")
        assert not step.all("main img")
        gone, huge, _ = [await user.get(one.attrs["href"]) for one in step.all(".file a")]
        assert gone.texts(".diff del")[-2:] == ["one", "two"]
        assert huge.texts(".diff")[-1] == "This file is too large to compare."

        group = await user.get(page.link("a"))
        assert group.texts(".file bdi") == ["a", "b"]
        assert "with 1 step that ran at the same time: b." in group.text
        effect = await user.get(page.link("many"))
        assert len(effect.all(".file")) == 100
        assert "and 30 more" in effect.text

        await handle.signal("go")
        await user.cluster.advance(10)
        assert (await user.get(url)).texts(".diff") == step.texts(".diff")
        await user.cluster.advance(100)
        assert "are no longer stored" in (await user.get(url)).text


async def test_the_files_need_the_right_to_read_the_task():
    async with dashboard(["worker"]) as user:
        handle = await started(user)
        for queue in ("default", "other"):
            await user.cluster.client.auth.put_role(f"of-{queue}", [f"read queue:{queue}"])
        await user.log_in_as("of-default")
        url = (await user.get("task", id=handle.task_id)).link("create")
        assert (await user.get(url)).texts(".diff ins")[:2] == ["one", "two"]
        await user.log_in_as("of-other", user="eve")
        assert "edited" not in (await user.get(url, status=403)).text
