"""Questions about a function: where it is defined, what it takes, and what it has captured.

An argument of type `object` may be any callable. One without Python code gets an empty answer."""

from __future__ import annotations

import dis
import functools
import sys
from collections.abc import Iterator
from contextlib import suppress
from inspect import Signature
from types import (
    CellType,
    CodeType,
    FunctionType,
    MethodType,
    SimpleNamespace,
)
from typing import Any


def code_object(function: object) -> CodeType | None:
    """Return what all functions from one `def` or `lambda` have in common."""
    return getattr(function, "__code__", None)


def place_of(function: object) -> tuple[str, int]:
    """Return the file and the first line of a function."""
    code = code_object(function)
    return ("", 0) if code is None else (code.co_filename, code.co_firstlineno)


def is_nested(function: FunctionType) -> bool:
    """Return whether a function is a lambda or is defined in another, whatever its name says."""
    return "<" in function.__code__.co_qualname


def globals_of(function: object) -> dict[str, Any]:
    """Return the variables of the module that defines a function."""
    return getattr(function, "__globals__", {})


def parameters_of(function: object, *, keyword_only: bool = False) -> tuple[str, ...]:
    """Return the positional parameters, optionally followed by the keyword-only ones. This is much
    faster than `inspect.signature`, but does not look through decorators."""
    if (code := code_object(function)) is None:
        return ()
    return code.co_varnames[: code.co_argcount + (code.co_kwonlyargcount if keyword_only else 0)]


def defaults_of(function: FunctionType) -> dict[str, Any]:
    """Return the default values of a function's parameters."""
    names, values = parameters_of(function), function.__defaults__ or ()
    return dict(zip(names[::-1], values[::-1], strict=False)) | (function.__kwdefaults__ or {})


def cells_of(function: object) -> tuple[CellType, ...]:
    """Return the objects that hold a function's captured variables."""
    return getattr(function, "__closure__", None) or ()


def captured_names(function: object) -> tuple[str, ...]:
    """Return the names of a function's captured variables."""
    return getattr(code_object(function), "co_freevars", ())


def captured_by(function: object) -> dict[str, Any]:
    """Return the values of a function's captured variables."""
    found = {}
    for name, cell in zip(captured_names(function), cells_of(function), strict=False):
        with suppress(ValueError):  # it is not assigned yet
            found[name] = cell.cell_contents
    return found


@functools.lru_cache(4_096)
def _assigned_cells(code: CodeType) -> set[str]:
    return {one.argval for one in dis.get_instructions(code) if one.opname == "STORE_DEREF"}


def read_only_captures(function: FunctionType) -> dict[str, Any]:
    """Return the captured variables that a function does not assign."""
    assigned = _assigned_cells(function.__code__)
    return {name: one for name, one in captured_by(function).items() if name not in assigned}


def bytecode_of(value: object) -> tuple[str, object] | None:
    """Return the instructions of a function or a code object, and its names and constants."""
    if not isinstance(code := getattr(value, "__code__", value), CodeType):
        return None
    return code.co_code.hex(), (code.co_names, code.co_consts)


def words_in(code: CodeType) -> Iterator[object]:
    """Yield what a function mentions. Unlike its bytecode, that hardly depends on Python's version,
    and its own name and decorators are not part of it."""
    yield sorted({*code.co_names, *code.co_varnames, *code.co_freevars})
    for one in code.co_consts:
        if isinstance(one, CodeType):
            yield from words_in(one)
        elif isinstance(one, str) and "<locals>" not in one:
            yield one


def mocked(function: Any) -> Any:
    """Return an object with the name, annotations and global variables of the function that a mock
    from `create_autospec` stands for, or None for anything else."""
    if (module := sys.modules.get("unittest.mock")) is None:
        return None
    while isinstance(function, functools.partial):
        function = function.func
    function = function.__func__ if type(function) is MethodType else function
    mock = vars(function).get("mock") if type(function) is FunctionType else function
    if not issubclass(type(mock), module.NonCallableMock):
        return None
    if not isinstance(signature := getattr(function, "__signature__", None), Signature):
        return None
    written = {name: one.annotation for name, one in signature.parameters.items()}
    written["return"] = signature.return_annotation
    # A mock has no reference to the function, but the helper that checks its arguments names the
    # function's module.
    if function is mock:
        check = getattr(type(mock), "_mock_check_sig", None)
    else:
        check = globals_of(function).get("_checksig_")
    home = sys.modules.get(getattr(check, "__module__", ""))
    return SimpleNamespace(
        __annotations__={name: one for name, one in written.items() if one is not signature.empty},
        __name__=getattr(check, "__name__", type(mock).__name__),
        __globals__=vars(home) if home else {},
    )
