"""Finds the tests that run a page's snippets or an example, by reading their source."""

from __future__ import annotations

import ast
from collections.abc import Iterator
from pathlib import Path


def snippet_tests(root: Path, folder: str) -> Iterator[str]:
    """Yield the IDs of the tests that use `Page`, `DOCS` or `examples`, directly or through a
    constant, function or fixture of their own file."""
    for path in sorted((root / folder).rglob("test_*.py")):
        for name in _users_in(ast.parse(path.read_bytes())):
            yield f"{path.relative_to(root)}::{name}"


def _users_in(module: ast.Module) -> list[str]:
    using, uses = set[str](), dict[str, set[str]]()
    for node in module.body:
        if isinstance(node, ast.ImportFrom):
            names = {one.asname or one.name for one in node.names}
            if node.module == "tests.support.pages":
                using |= names & {"Page", "DOCS"}
            elif (node.module or "").startswith("examples"):
                using |= names
        elif isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef | ast.ClassDef):
            uses[node.name] = _names_in(node)
        elif isinstance(node, ast.Assign):
            for target in node.targets:
                uses |= dict.fromkeys(_names_in(target), _names_in(node.value))
    while more := {name for name, used in uses.items() if used & using} - using:
        using |= more
    return [name for name in uses if name in using and name.startswith("test_")]


def _names_in(code: ast.AST) -> set[str]:
    """Return the variables that code mentions, and its parameters, which may be fixtures."""
    nodes = [one for one in ast.walk(code) if isinstance(one, ast.Name | ast.arg)]
    return {one.id if isinstance(one, ast.Name) else one.arg for one in nodes}
