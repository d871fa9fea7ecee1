"""Runs the snippets of a documentation page in this process.

page = Page("guides/waits.md")
guide = page.module()  # the Python blocks, as one module
cluster.work(guide.agent)
printed = await Shell(cluster.client.endpoints).run(page.block("coord task signal"))
"""

from __future__ import annotations

import inspect
import io
import itertools
import os
import re
import shlex
import sys
from collections.abc import Awaitable, Callable, Iterable
from contextlib import redirect_stdout
from pathlib import Path
from types import ModuleType, SimpleNamespace
from typing import Any
from unittest.mock import patch

import typer
from structlog.testing import capture_logs

from coord.cli import app as coord_app
from coord.cli import remote
from coord.testing import LocalCluster

DOCS = Path(__file__).parents[2] / "docs"

_COORD: Any = typer.main.get_command(coord_app.app)
_MODULE_NUMBERS = itertools.count()


class Page:
    """A Markdown file, named relative to docs/.

    With `headings`, it is only those second-level sections. "" is the part before the first."""

    def __init__(self, name: str, *headings: str) -> None:
        self.path = DOCS / name
        # test_reading_paths.py substitutes a copy of docs/ with a broken example.
        self.text = Path(os.environ.get("TEST_DOCS", DOCS), name).read_text("utf-8")
        if headings:
            parts = ["", *re.split(r"^## (.+)\n", self.text, flags=re.MULTILINE)]
            sections = dict(zip(parts[::2], parts[1::2], strict=True))
            self.text = "".join(sections[heading] for heading in headings)

    def blocks(self, language: str = r"\w+") -> list[str]:
        """Return the fenced blocks of a language, in order."""
        return re.findall(rf"^```{language}\n(.*?)^```$", self.text, re.DOTALL | re.MULTILINE)

    def block(self, containing: str) -> str:
        """Return the only block that contains this text."""
        found = [block for block in self.blocks() if containing in block]
        assert len(found) == 1, f"{len(found)} blocks of {self.path.name} contain {containing!r}"
        return found[0]

    def module(self, **given: Any) -> ModuleType:
        """Run all Python blocks in a new module. `given` holds names that the page assumes."""
        module = ModuleType(f"page_{next(_MODULE_NUMBERS)}")
        vars(module).update(given)
        sys.modules[module.__name__] = module  # dataclasses and pydantic look it up
        for block in self.blocks("python"):
            exec(compile(block, str(self.path), "exec", dont_inherit=True), vars(module))
        return module

    @property
    def tests(self) -> list[str]:
        """The names of the test functions that the page shows."""
        return re.findall(r"^async def (test_\w+)", self.text, re.MULTILINE)

    async def run_test(self, name: str) -> None:
        """Run one of `tests`, with a cluster if it takes one."""
        test = getattr(self.module(), name)
        if "cluster" not in inspect.signature(test).parameters:
            await test()
            return
        marks = [mark for mark in getattr(test, "pytestmark", ()) if mark.name == "cluster"]
        async with LocalCluster(**(marks[0].kwargs if marks else {})) as cluster:
            await test(cluster)


class Shell:
    """Runs shell snippets against a cluster, one command to a line, and raises if one fails.

    It understands quotes, comments, continuation lines, `name=$(command)` and `$name`. `coord` runs
    on the caller's event loop. Any other program needs an entry in `programs`: a coroutine function
    that takes the arguments."""

    def __init__(self, endpoints: Iterable[str], **programs: Callable[..., Awaitable[Any]]) -> None:
        self.variables: dict[str, str] = {}
        self.endpoints = ",".join(endpoints)
        self.programs = {"coord": self.coord, **programs}

    async def run(self, script: str) -> str:
        """Run the commands, and return their standard output."""
        printed = ""
        for line in script.replace("\\\n", " ").splitlines():
            if assignment := re.fullmatch(r"(\w+)=\$\((.*)\)(\s+#.*)?", line):
                # The last line: in-process handlers may have printed before it.
                output = await self.run(assignment[2])
                self.variables[assignment[1]] = output.strip().rpartition("\n")[2]
            elif words := shlex.split(line, comments=True):
                program, *arguments = [self._expand(word) for word in words]
                with redirect_stdout(io.TextIOWrapper(io.BytesIO())) as out, capture_logs():
                    await self.programs[program](*arguments)
                out.seek(0)
                printed += out.read()
        return printed

    async def coord(self, *arguments: str) -> None:
        """Run a `coord` command."""
        bodies: list[Awaitable[None]] = []
        with patch.dict(os.environ, COORD_ENDPOINTS=self.endpoints):
            with patch.object(remote, "asyncio", SimpleNamespace(run=bodies.append)):
                code = _COORD.main(list(arguments), "coord", standalone_mode=False)
            try:
                for body in bodies:
                    await body
            except typer.Exit as end:
                code = end.exit_code
        assert not code, f"coord {shlex.join(arguments)} exited with {code}"

    def _expand(self, word: str) -> str:
        return re.sub(r"\$(\w+)", lambda name: self.variables.get(name[1], name[0]), word)
