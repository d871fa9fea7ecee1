"""The step functions that all programs share, and the loading of a release.

`world` stands for the outside world. On a worker it is a `World`, and in the reference execution it
repeats what the `World` has answered."""

from __future__ import annotations

import ast
import functools
import sys
import tempfile
import weakref
from dataclasses import replace
from pathlib import Path
from types import CodeType, ModuleType
from typing import Any
from zlib import crc32

from tests.edit_search.oracle.context import Blocking
from tests.edit_search.oracle.ledger import Release

_MODULE = "oracle_app"
_BOUNDARY = "\n# The program\n"
LIBRARY = """
import asyncio
from dataclasses import dataclass

async def ask(label: str, *data) -> str:
    return await world.answer(label, settings["style"])

async def pay(label: str, *data) -> str:
    return await world.act(label, data)

async def charge(label: str, *data) -> str:
    return await world.act(label, data, sends_idempotency_key=True)

async def nested(function: str, *data) -> str:
    return await world.nest(function, data)

@dataclass
class Quote:
    offer: str
    discount: int = 0

async def quote(label: str, *data) -> Quote:
    return Quote(await world.answer(label), discount=20)

class Account:
    def __init__(self, owner: str) -> None:
        self.owner = owner
        self.notes = []

    async def read(self, label: str) -> str:
        return await world.answer(label)

    async def take_notes(self, label: str) -> None:
        self.notes.append(await world.answer(label))
"""


def is_plain(source: str) -> bool:
    return "async def main" not in source


def to_plain(source: str) -> str:
    return source.replace("async def", "def").replace("await ", "")


def with_library(program: str) -> str:
    return (to_plain(LIBRARY) if is_plain(program) else LIBRARY) + _BOUNDARY + program


def program_of(release: Release) -> str:
    """Return a release's source without the library, in a standard layout."""
    return ast.unparse(ast.parse(release.source.partition(_BOUNDARY)[2]))


def with_program(release: Release, program: str) -> Release:
    return replace(release, source=release.source.partition(_BOUNDARY)[0] + _BOUNDARY + program)


def load(release: Release, world: object, **names: Any) -> ModuleType:
    """Import a release. The proxy keeps a worker's code analysis out of the world's ledger."""
    code = _compiled(release.source, release.is_recompiled)
    module = sys.modules[_MODULE] = ModuleType(_MODULE)
    world = weakref.proxy(world)
    vars(module).update(
        __file__=code.co_filename,
        world=Blocking(world) if is_plain(release.source) else world,
        settings=release.settings,
        **names,
    )
    exec(code, vars(module))
    return module


@functools.cache
def _folder() -> tempfile.TemporaryDirectory[str]:
    return tempfile.TemporaryDirectory(prefix="oracle-")


def remove_files() -> None:
    _folder().cleanup()
    _folder.cache_clear()
    _compiled.cache_clear()


@functools.lru_cache(maxsize=8)
def _compiled(source: str, is_recompiled: bool) -> CodeType:
    """Each release needs a file, because workers read the source of their handlers."""
    path = Path(_folder().name, f"{crc32(source.encode()):x}-{len(source)}", f"{_MODULE}.py")
    path.parent.mkdir(exist_ok=True)
    # No trial cancels its task. The comment is added here, because edits drop comments.
    path.write_text(source.replace("finally:\n", "finally:  # agentnode: ignore\n"), "utf-8")
    tree = ast.parse(source)
    if is_recompiled:
        tree = ast.fix_missing_locations(_OtherCompiler().visit(tree))
    return compile(tree, str(path), "exec", dont_inherit=True)


class _OtherCompiler(ast.NodeTransformer):
    """Stands in for another Python version: `f(x)` becomes `[f][0](x)`, on the same line."""

    def visit_Call(self, node: ast.Call) -> ast.AST:
        self.generic_visit(node)
        listed = ast.Subscript(ast.List([node.func], ast.Load()), ast.Constant(0), ast.Load())
        node.func = ast.copy_location(listed, node.func)
        return node
