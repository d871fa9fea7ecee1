"""Files in a run's own workspace, in that of its child, and in one for each tenant."""

import asyncio
import os
import tempfile
from pathlib import Path
from unittest.mock import patch

from agentnode import Context, FileSnapshot
from tests.combination.features.lock import Lock
from tests.combination.parts import Feature


async def _append(root: Path, line: str, seconds: int) -> list[str]:
    """Add a line in two halves, and return all lines."""
    with (root / "log").open("a", buffering=1) as log:
        log.write(line[:3])
        log.flush()
        await asyncio.sleep(seconds)
        log.write(f"{line[3:]}\n")
    return (root / "log").read_text().splitlines()


def _install(root: Path) -> None:
    """Leave a dependency that refers to the workspace by its absolute path."""
    (root / "node_modules").mkdir()
    (root / "node_modules/.package-lock.json").touch()
    (root / "node_modules/log").symlink_to(root / "log")


class Workspace(Feature):
    """The steps last long enough that events find half-written lines. A named workspace has a
    lock, so it has the restrictions of `Lock`. After a revival, it needs the same operator."""

    name = "workspace"
    rerun_parked = Lock.rerun_parked

    async def accompany(self):
        if self.trial.has("revive"):
            await Lock.accompany(self)

    @property
    def may_lock(self) -> bool:
        return not any("lock" in part.impossible for part in self.trial.parts)

    async def prepare(self):
        disk = self.trial.cleanup.enter_context(tempfile.TemporaryDirectory())
        self.trial.cleanup.enter_context(patch.dict(os.environ, AGENTNODE_WORKSPACE_DIR=disk))

    def declare(self, program):
        @program.agent.task(**program.basics)
        async def revise(ctx: Context, files: FileSnapshot) -> FileSnapshot:
            async with ctx.workspace() as root:
                await ctx.restore_files(root, files)
                await ctx.step(_append, root, "revised", 20)
                return await ctx.snapshot_files(root)

        program.revise = revise

    async def between_calls(self, ctx, program, answer):
        draft = answer.drafts[0]
        async with ctx.workspace() as root:
            await ctx.step(_append, root, draft, 20)
            await ctx.step(_install, root)
            revised = await ctx.call(program.revise, await ctx.snapshot_files(root))
            await ctx.restore_files(root, revised)
            if self.may_lock:
                async with ctx.workspace(f"tenant/{answer.order.tenant}") as shared:
                    answer.notes["shared lines"] = await ctx.step(_append, shared, draft, 40)
            answer.notes["own lines"] = await ctx.step(_append, root / "node_modules", "signed", 20)

    async def took_effect(self):
        answers = [run.answer for run in self.trial.runs if run.answer]
        name = "shared lines" if self.may_lock else "own lines"
        return any(len(answer.notes[name]) > 1 for answer in answers)
