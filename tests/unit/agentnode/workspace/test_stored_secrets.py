"""A worker warns when a workspace stores a secret of its environment."""

import pytest
from structlog.testing import capture_logs

from coord.client.files.tree import PIECE_BYTES
from tests.support.workspaces import append

TOKEN = "made-up-token-0123456789"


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
