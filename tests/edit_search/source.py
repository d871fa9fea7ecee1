"""Parses a program, adds probes to it, and loads it as a worker would.

`parse` labels the syntax tree. Edits move and copy nodes with their labels, so the judge can tell
that a call in an edited program is the same call as before."""

from __future__ import annotations

import ast
import copy
import functools
import sys
import tempfile
import weakref
from pathlib import Path
from types import CodeType, ModuleType
from typing import Any
from zlib import crc32

from agentnode import Agent, Retry, days

FUNCTIONS = (ast.FunctionDef, ast.AsyncFunctionDef)
BACKOFF_S = 5
_WITH_TARGET = ("approve", "wait", "receive", "send", "publish")
_DURABLE = (*_WITH_TARGET, "step", "once", "call", "start", "sleep")
_MODULE = "edit_search_app"


def durable_method(node: ast.AST) -> str | None:
    """Return the method's name if the node is a durable call such as `ctx.step(...)`."""
    match node:
        case ast.Call(func=ast.Attribute(ast.Name("ctx"), method)) if method in _DURABLE:
            return method
    return None


def has_durable_call(node: ast.AST) -> bool:
    return any(map(durable_method, ast.walk(node)))


def is_handler(node: ast.AST) -> bool:
    decorators = map(ast.unparse, getattr(node, "decorator_list", ()))
    return any(text.startswith("agent.task") for text in decorators)


def keyword(call: ast.Call, name: str) -> ast.keyword | None:
    return next((one for one in call.keywords if one.arg == name), None)


def parse(text: str) -> ast.Module:
    """Label each node with its `place`, and each durable call and handler with its `site`.

    A site is a line number, plus 1,000 for each earlier site on that line. Calls with the same text
    share one, because the program cannot tell them apart either."""
    tree = ast.parse(text)
    sites: dict[str, int] = {}
    for node in ast.walk(tree):
        if hasattr(node, "lineno"):
            node.place = f"{node.lineno}.{node.col_offset}"
        if durable_method(node) or is_handler(node):
            site = node.lineno
            while site in sites.values():
                site += 1_000
            node.site = sites.setdefault(ast.unparse(node), site)
    return tree


class _Probes(ast.NodeTransformer):
    """Wraps calls from the outside, so the SDK gets the program's own functions and arguments."""

    def __init__(self) -> None:
        self._functions: list[Any] = []

    def visit_FunctionDef(self, node: Any) -> ast.AST:
        self._functions.append(node)
        self.generic_visit(node)
        self._functions.pop()
        if is_handler(node):
            node.body.insert(0, ast.parse(f"world.enter({node.site}, locals())").body[0])
        return node

    def visit_AsyncFunctionDef(self, node: ast.AsyncFunctionDef) -> ast.AST:
        return self.visit_FunctionDef(node)

    def visit_While(self, node: ast.While) -> ast.AST:
        self.generic_visit(node)
        node.body.insert(0, ast.parse("world.iterate()").body[0])
        return node

    def visit_Await(self, node: ast.Await) -> ast.AST:
        if durable_method(node.value) in (None, "approve"):
            return self.generic_visit(node)
        return self._probe(node.value, "world.leave(world.start({}), await {})")

    def visit_Call(self, node: ast.Call) -> ast.AST:
        if durable_method(node) is None:
            return self.generic_visit(node)
        if any(isinstance(one, ast.AsyncFunctionDef) for one in self._functions):
            return self._probe(node, "world.follow({}, {})")
        return self._probe(node, "world.leave(world.start({}), {})")

    def _probe(self, call: Any, template: str) -> ast.AST:
        site, method = getattr(call, "site", 0), durable_method(call)  # 0: inserted by an edit
        begin = f"world.begin({site}, {method!r}, {self._names(call)}, locals(), {_details(call)})"
        text = template.format(begin, ast.unparse(self.generic_visit(call)))
        return ast.parse(text, mode="eval").body

    def _names(self, call: ast.Call) -> list[str]:
        """Return the names that a call uses, directly or through a local function."""
        used = _names_in(call)
        for inner in ast.walk(self._functions[0]):
            if isinstance(inner, FUNCTIONS) and inner.name in used:
                used |= _names_in(inner) - {one.arg for one in inner.args.args}
        return sorted(used)


def _names_in(node: ast.AST) -> set[str]:
    return {one.id for one in ast.walk(node) if isinstance(one, ast.Name)}


def _details(call: ast.Call) -> str:
    method, details = durable_method(call), {}
    if key := keyword(call, "key"):
        details["key"] = key.value
    elif method == "once" and isinstance(call.args[0], ast.Constant):
        details["key"] = call.args[0]
    if "key" in details:
        arguments = [*call.args, *(one for one in call.keywords if one.arg != "repeatable")]
        details["arguments"] = ast.Constant(", ".join(map(ast.unparse, arguments)))
    if repeatable := keyword(call, "repeatable"):
        details["is_repeatable"] = repeatable.value
    if method in _WITH_TARGET and call.args:
        details["target"] = call.args[0]
    return ", ".join(f"{name}={ast.unparse(value)}" for name, value in details.items())


def instrument(tree: ast.Module) -> str:
    return ast.unparse(_Probes().visit(copy.deepcopy(tree)))


@functools.cache
def _folder() -> tempfile.TemporaryDirectory[str]:
    return tempfile.TemporaryDirectory(prefix="edit-search-")


@functools.lru_cache(maxsize=64)
def _compiled(text: str) -> CodeType:
    """Give each release a file of its own, because workers read the source of their handlers."""
    path = Path(_folder().name, f"{crc32(text.encode()):x}-{len(text)}", f"{_MODULE}.py")
    path.parent.mkdir(exist_ok=True)
    path.write_text(text, "utf-8")
    return compile(text, str(path), "exec", dont_inherit=True)


def remove_files() -> None:
    _folder().cleanup()
    _folder.cache_clear()
    _compiled.cache_clear()


def load(text: str, world: object) -> ModuleType:
    """Import instrumented source. All releases of all programs have the same module name.

    Workers follow a handler's references to analyze its code. The proxy keeps them out of the
    world, where they would find the ledger and the previous release."""
    code = _compiled(text)
    module = sys.modules[_MODULE] = ModuleType(_MODULE)
    options = {"retry": Retry(3, backoff_initial_ms=BACKOFF_S * 1_000), "retention_ms": days(7)}
    vars(module).update(
        __file__=code.co_filename, world=weakref.proxy(world), agent=Agent(), OPTIONS=options
    )
    exec(code, vars(module))
    return module


@functools.lru_cache(maxsize=64)
def can_be_imported(text: str) -> bool:
    """Return False if an edit has broken the code at the top level of the module."""
    try:
        load(text, can_be_imported)  # no program uses its world before a handler runs
    except Exception:
        return False
    return True
