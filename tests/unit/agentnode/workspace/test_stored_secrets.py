"""A workspace refuses the long secrets of the worker's environment, and warns of short ones."""

import pytest
from structlog.testing import capture_logs

from coord.client.files.stored import TaskBlobs
from coord.client.files.tree import PIECE_BYTES
from tests.support.strict import claiming_as_last_release
from tests.support.workspaces import append

TOKEN = "made-up-token-01"
KEY = "made-up-key-0123456789"


@pytest.fixture
def warned(monkeypatch):
    """Returns the paths in the warnings so far."""
    monkeypatch.setenv("FORGE_TOKEN", TOKEN)

    def paths():
        assert TOKEN not in str(lines)
        return [one["event"].split("'")[1] for one in lines if "of FORGE_TOKEN" in one["event"]]

    with capture_logs() as lines:
        yield paths


async def test_each_stored_file_is_reported_once(fleet, warned, tmp_path):
    (tmp_path / "outside").write_text(TOKEN)

    def write(root):
        for name in ".git/config", "ignored", TOKEN:
            append(root, name, f"https://x:{TOKEN}@git.invalid")
        append(root, "large", "x" * (PIECE_BYTES - 5) + TOKEN[:5])
        (root / "link").symlink_to(tmp_path / "outside")

    async def body(ctx):
        async with ctx.workspace(ignore=["ignored"]) as root:
            await ctx.step(write, root)
            await ctx.step(append, root, ".git/config", "more")
            await ctx.step(append, root, "large", TOKEN[5:])

    await fleet.result(await fleet.start(body))
    assert warned() == ["$FORGE_TOKEN", ".git/config", "large"]


async def test_a_secret_in_many_files_does_not_flood_the_log(fleet, warned):
    def write(root):
        for name in "settings", *(f"build/{number}" for number in range(50)):
            append(root, name, TOKEN)

    async def body(ctx):
        async with ctx.workspace() as root:
            await ctx.step(write, root)

    await fleet.result(await fleet.start(body))
    assert (warned()[0], len(warned())) == ("settings", 10)


@pytest.fixture
def saves_key(monkeypatch):
    """A handler whose step puts a key into a file."""
    monkeypatch.setenv("FORGE_KEY", KEY)

    def write(root):
        append(root, ".git/config", f"https://x:{KEY}@git.invalid")

    async def body(ctx):
        async with ctx.workspace() as root:
            await ctx.step(write, root)

    return body


async def test_a_step_fails_before_it_stores_a_key(fleet, saves_key, monkeypatch):
    stored = []
    monkeypatch.setattr(TaskBlobs, "put", stored.append)
    named = "'.git/config' in the workspace contains the value of FORGE_KEY"
    with pytest.raises(AssertionError, match=f"^PermanentError: {named}") as failed:
        await fleet.result(await fleet.start(saves_key))
    assert KEY not in str(failed.value)
    assert not stored


async def test_a_public_variable_is_stored(fleet, saves_key, monkeypatch):
    monkeypatch.setenv("AGENTNODE_PUBLIC_VARIABLES", "OTHER, FORGE_KEY")
    with capture_logs() as lines:
        await fleet.result(await fleet.start(saves_key))
    assert "FORGE_KEY" not in str(lines)


async def test_a_spared_run_only_gets_a_warning(fleet, saves_key):
    with claiming_as_last_release(), capture_logs() as lines:
        await fleet.result(await fleet.start(saves_key))
    assert "contains the value of FORGE_KEY, and is stored" in str(lines)
