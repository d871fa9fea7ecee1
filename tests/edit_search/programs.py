"""A program is one handler, together with the definitions that it needs from its file."""

from __future__ import annotations

import ast
import copy
from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import Any

from tests.edit_search.source import FUNCTIONS

_DECLARATIONS = ("task", "subscribe", "mailbox", "chat_task")
_PROVIDED = ("agent", "world")


@dataclass(frozen=True)
class Program:
    name: str
    text: str
    handler: str
    arguments: dict[str, Any] = field(default_factory=dict, compare=False)
    signal: Any = field(default="yes", compare=False)  # the value of its signals and messages
    expected: str | None = None  # the result as JSON, if a fresh run is no sure guide to it
    may_fail: bool = False


def declaration(node: ast.AST) -> str | None:
    """Return the name of the decorator that makes a function a handler."""
    for decorator in getattr(node, "decorator_list", ()):
        name = ast.unparse(decorator).partition("(")[0].rpartition(".")[2]
        if name in _DECLARATIONS:
            return name
    return None


def definitions(statements: Iterable[ast.stmt]) -> dict[str, ast.stmt]:
    """Return the statement that defines each top-level name. The last definition wins."""
    found: dict[str, ast.stmt] = {}
    for node in statements:
        match node:
            case ast.FunctionDef() | ast.AsyncFunctionDef() | ast.ClassDef():
                found[node.name] = node
            case ast.Assign([ast.Name(name)]) | ast.AnnAssign(ast.Name(name)):
                found[name] = node
            case ast.Import(names) | ast.ImportFrom(names=names):
                for alias in names:
                    found[alias.asname or alias.name] = single = copy.copy(node)
                    single.names = [alias]
    return {name: node for name, node in found.items() if name not in _PROVIDED}


def extract(handler: str, defined: dict[str, ast.stmt]) -> str:
    """Return the source of a handler and all that it uses, with every handler as a plain task."""
    needed: dict[str, ast.stmt] = {}
    visited = set()

    def add(name: str) -> None:
        visited.add(name)
        node = copy.deepcopy(defined[name])
        if declaration(node):
            node.decorator_list = [ast.parse("agent.task(**OPTIONS)", mode="eval").body]
            node.args.args.sort(key=lambda one: one.arg != "ctx")  # a `Registry` passes it last
        if isinstance(node, FUNCTIONS) and ast.get_docstring(node) and len(node.body) > 1:
            del node.body[0]
        names = [one for one in ast.walk(node) if isinstance(one, ast.Name)]
        local = {one.arg for one in ast.walk(node) if isinstance(one, ast.arg)}
        local.update(one.id for one in names if isinstance(one.ctx, ast.Store))
        for one in names:
            if one.id in defined.keys() - visited - local:
                add(one.id)
        needed[name] = node

    add(handler)
    nodes = sorted(
        needed.values(), key=lambda one: not isinstance(one, ast.Import | ast.ImportFrom)
    )
    return ast.unparse(ast.Module(nodes, []))
