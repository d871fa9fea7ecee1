"""Follows a guide as a reader would: saves its files, starts its worker and runs its commands."""

from __future__ import annotations

import re
from pathlib import Path
from types import ModuleType
from typing import Any

import typer

from agentnode import cli as agentnode_cli
from coord.testing import LocalCluster
from tests.support.pages import Page, Shell

_AGENTNODE: Any = typer.main.get_command(agentnode_cli.app)


class Reader:
    """Works in the current directory. `agentnode run FILE &` and `python FILE` run in process."""

    def __init__(self, cluster: LocalCluster) -> None:
        self.shell = Shell(cluster.client.endpoints, agentnode=self._work, python=self._run_main)
        self.modules: dict[str, ModuleType] = {}
        self._cluster = cluster

    def save(self, page: Page) -> None:
        """Write the files that a page names in the first lines of its blocks. All its Python goes
        into one file."""
        for block in page.blocks():
            if named := re.match(r"# (\w+\.(py|yaml))\n", block):
                if named[2] == "py":
                    self.modules[named[1]] = page.module()
                text = "\n\n".join(page.blocks("python")) if named[2] == "py" else block
                Path(named[1]).write_text(text, encoding="utf-8")

    async def follow(self, page: Page) -> str:
        """Save the files of a page, run all its commands, and return what they print."""
        self.save(page)
        return await self.shell.run("".join(page.blocks("bash")))

    async def _work(self, command: str, *arguments: str) -> None:
        assert (command, arguments[-1]) == ("run", "&")
        given = _AGENTNODE.commands[command].make_context(command, [*arguments[:-1]]).params
        resources = dict(one.split("=") for one in given["resource"] or ())
        self._cluster.work(
            self.modules[arguments[0]].agent,
            slots=int(given["slots"]),
            labels=dict(one.split("=") for one in given["label"] or ()),
            resources={name: int(amount) for name, amount in resources.items()},
        )
        await self._cluster.settle()

    async def _run_main(self, file: str) -> None:
        await self.modules[file].main()
