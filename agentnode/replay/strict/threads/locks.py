"""Finds the locks of `threading` that the current thread holds in `with` statements.

A lock does not know its holder, so they are looked up in the source of the running functions. One
that was taken with `acquire`, or that an expression computes, is not found."""

from __future__ import annotations

import ast
import inspect
import linecache
import threading
from collections.abc import Callable, Iterator
from functools import lru_cache
from types import CodeType, FrameType
from typing import Final

_EXCLUSIVE: Final = (type(threading.Lock()), type(threading.RLock()), threading.Condition)
_parsing: Final = threading.Lock()  # `ast.parse` is not thread-safe in some versions of Python


def held_locks(
    frame: FrameType | None, is_application: Callable[[FrameType], bool]
) -> Iterator[tuple[str, object]]:
    """Yield the name and the object of each lock for which another thread would have to wait."""
    while frame is not None:
        for path in _managers(frame.f_code, frame.f_lineno) if is_application(frame) else ():
            found = frame.f_locals.get(path[0], frame.f_globals.get(path[0]))
            for name in path[1:]:
                found = inspect.getattr_static(found, name, None)
            is_exhausted = isinstance(found, threading.Semaphore) and not found._value
            if is_exhausted or isinstance(found, _EXCLUSIVE):
                yield ".".join(path), found
        frame = frame.f_back


@lru_cache(1_024)
def _managers(code: CodeType, line: int) -> list[list[str]]:
    """Return the dotted names in the function's `with` statements around a line."""
    return [
        ast.unparse(item.context_expr).split(".")
        for block in _blocks_in(code.co_filename)
        if code.co_firstlineno < block.lineno
        and block.body[0].lineno <= line <= (block.end_lineno or 0)
        for item in block.items
        if isinstance(item.context_expr, ast.Name | ast.Attribute)
    ]


@lru_cache(64)
def _blocks_in(file: str) -> list[ast.With]:
    try:
        with _parsing:
            tree = ast.parse("".join(linecache.getlines(file)))
    except (SyntaxError, ValueError):  # the file has changed since it was imported
        return []
    return [node for node in ast.walk(tree) if isinstance(node, ast.With)]
