"""The project that a reader builds from a page, running on the in-memory cluster."""

from __future__ import annotations

import asyncio
import importlib
import re
import sys
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, chdir
from pathlib import Path
from typing import Any
from unittest.mock import patch

from typer.main import get_command

from agentnode import ExecRunner, Worker, WorkerConfig
from agentnode import cli as agentnode_cli
from coord.testing import LocalCluster, Workers
from tests.support.pages import Page, Shell

_AGENTNODE: Any = get_command(agentnode_cli.app)


def save_files(page: Page, folder: Path) -> list[str]:
    """Save each block whose first line names a file, such as `# tasks.py`, and return the names. A
    Python block without a name continues the previous file, or starts tasks.py."""
    files: dict[str, list[str]] = {}
    name = "tasks.py"
    for block in page.blocks():
        if named := re.match(r"(?:#|<!--) (\w+\.\w+)\b", block):
            name = named[1]
        if named or block in page.blocks("python"):
            files.setdefault(name, []).append(block)
    for name, blocks in files.items():
        (folder / name).write_text("\n\n".join(blocks), "utf-8")
    return list(files)


class Project(Shell):
    """A shell in which `agentnode` starts in-memory workers, and `python` runs a file's `main`."""

    def __init__(self, cluster: LocalCluster) -> None:
        super().__init__(
            cluster.client.endpoints, agentnode=self.agentnode, python=self.python, kill=self.kill
        )
        self.cluster = cluster
        self.workers: list[Workers] = []
        self.commands: list[tuple[Worker, asyncio.Task[None]]] = []

    def load(self, file: str) -> Any:
        return importlib.import_module(file.removesuffix(".py"))

    async def agentnode(self, name: str, *arguments: str) -> None:
        words = [word for word in arguments if word != "&"]
        options = _AGENTNODE.commands[name].make_context(name, words).params
        queues = tuple(filter(None, options["queues"].split(",")))
        if name == "run":
            agent, count = self.load(options["module"]).agent, options["processes"]
            self.workers.append(
                self.cluster.work(agent, workers=count, slots=int(options["slots"]), queues=queues)
            )
        else:
            runner = ExecRunner(options["command"], dialogue=options["dialogue"])
            worker = Worker(self.cluster.client, runner, WorkerConfig(queues))
            self.commands.append((worker, asyncio.create_task(worker.run())))

    async def python(self, file: str) -> None:
        await self.load(file).main()

    async def kill(self, *arguments: str) -> None:
        assert arguments[-1] == "$!"
        workers = self.workers.pop()
        if "-9" in arguments:
            workers.kill()
        await workers.stop()


@asynccontextmanager
async def project_of(page: Page, cluster: LocalCluster, folder: Path) -> AsyncIterator[Project]:
    """Save the page's files in `folder`, and work there while the block runs."""
    files = save_files(page, folder)
    for file in files:  # another test may have imported a module of the same name
        sys.modules.pop(file.removesuffix(".py"), None)
    project = Project(cluster)
    with chdir(folder), patch.object(sys, "path", [str(folder), *sys.path]):
        try:
            yield project
        finally:
            for worker, running in project.commands:
                worker.stop()
                await running
            for file in files:
                sys.modules.pop(file.removesuffix(".py"), None)
