"""Questions about the source code of loaded functions."""

from __future__ import annotations

import ast
import functools
import linecache
import warnings
from types import (
    CodeType,
    FunctionType,
)

Definition = ast.FunctionDef | ast.AsyncFunctionDef | ast.Lambda


def definition_of(function: FunctionType) -> Definition | None:
    """Return a function's syntax tree, or None if its source is not available."""
    lines = linecache.getlines(function.__code__.co_filename, function.__globals__)
    return definition_in("".join(lines), function)


def definition_in(source: str, function: FunctionType) -> Definition | None:
    """Return a function's syntax tree, given the text of its file."""
    code = function.__code__
    return _definitions(source).get((code.co_name, code.co_firstlineno))


@functools.lru_cache(32)
def tree_of(source: str) -> ast.Module:
    """Return the syntax tree of a file's text, which is empty if the text is not valid."""
    try:
        with warnings.catch_warnings(action="ignore"):  # the import has reported them
            return ast.parse(source)
    except SyntaxError, ValueError:
        return ast.Module([], [])


@functools.lru_cache(32)
def _definitions(source: str) -> dict[tuple[str, int], Definition]:
    found: dict[tuple[str, int], Definition] = {}
    for node in ast.walk(tree_of(source)):
        if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef):
            found[node.name, min(one.lineno for one in (node, *node.decorator_list))] = node
        elif isinstance(node, ast.Lambda):
            found.setdefault(("<lambda>", node.lineno), node)
    return found


@functools.lru_cache(1_024)
def managers_around(code: CodeType, line: int) -> list[list[str]]:
    """Return the dotted names in the function's `with` statements around a line."""
    return [
        ast.unparse(item.context_expr).split(".")
        for block in _blocks_in(code.co_filename)
        if code.co_firstlineno < block.lineno
        and block.body[0].lineno <= line <= (block.end_lineno or 0)
        for item in block.items
        if isinstance(item.context_expr, ast.Name | ast.Attribute)
    ]


@functools.lru_cache(64)
def _blocks_in(file: str) -> list[ast.With]:
    try:
        tree = ast.parse("".join(linecache.getlines(file)))
    except SyntaxError, ValueError:  # the file has changed since it was imported
        return []
    return [node for node in ast.walk(tree) if isinstance(node, ast.With)]
