"""Stamps: digests of source code that every version of Python computes alike.

The other hints and marks hash bytecode, which changes with Python, even in a patch release. They
stay as they are, because journals have them. A stamp consists of the version of Python
and a digest of a syntax tree, and is consulted only if another version has recorded a call.

Stamps are upper-case hexadecimal, so they can be stored among the lower-case `Marks.flags`."""

from __future__ import annotations

import ast
import functools
import linecache
import sys
import zlib
from collections import defaultdict
from types import CodeType
from typing import Final

PYTHON: Final = f"{sys.version_info.minor:02X}{sys.version_info.micro:02X}"

_IGNORED_FIELDS: Final = ("ctx", "kind", "type_comment")
_Functions = dict[tuple[int, str], str]  # digests by first line and name


def stamp_of(text: str) -> str:
    """Return the stamp for the `syntax` of some code, or "" if its source is unknown."""
    return text and PYTHON + _digest(text)


def is_of_another_python(stamp: str) -> bool:
    return not stamp.startswith(PYTHON)


def has_same_syntax(stamp: str, other: str) -> bool:
    return stamp[len(PYTHON) :] == other[len(PYTHON) :]


def syntax(node: object, functions: _Functions | None = None) -> str:
    """Return a syntax tree as text, and add its functions to `functions`. Unlike `ast.dump`, this
    leaves out empty fields, which new versions of Python add."""
    if isinstance(node, list):
        return f"[{','.join([syntax(one, functions) for one in node])}]"
    if not isinstance(node, ast.AST):
        return hex(node) if type(node) is int else ascii(node)
    fields = [
        f"{name}={syntax(one, functions)}"
        for name, one in ast.iter_fields(node)
        if one is not None and one != [] and name not in _IGNORED_FIELDS
    ]
    text = f"{type(node).__name__}({','.join(fields)})"
    if functions is not None:
        if isinstance(node, ast.Lambda):  # those on one line share a digest
            functions[node.lineno, "<lambda>"] += _digest(text)
        elif isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef):
            functions[(*node.decorator_list, node)[0].lineno, node.name] += _digest(text)
    return text


def syntax_of_function(code: CodeType) -> str:
    """Return the digest of a function's syntax tree. It is "" for one without a source, and for
    those that only some versions of Python generate, such as comprehensions."""
    linecache.checkcache(code.co_filename)
    functions = _functions_in("".join(linecache.getlines(code.co_filename)))
    return functions.get((code.co_firstlineno, code.co_name), "")


@functools.lru_cache(256)
def _functions_in(text: str) -> _Functions:
    functions: _Functions = defaultdict(str)
    try:
        syntax(ast.parse(text), functions)
    except SyntaxError, ValueError, RecursionError:
        return {}
    return functions


def _digest(text: str) -> str:
    return f"{zlib.crc32(text.encode('utf-8', 'replace')):08X}"
