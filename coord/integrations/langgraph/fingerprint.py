"""The fingerprint of a graph's code, which tells a deploy from a restart.

It covers the nodes, the application's functions that they refer to, and the settings that those
read: module constants, immutable closure variables, and the public fields of a method's object."""

from __future__ import annotations

import contextlib
import dis
import hashlib
import inspect
import sys
from collections import Counter
from collections.abc import Callable, Iterator
from functools import lru_cache, partial
from importlib import import_module
from itertools import islice
from types import CodeType, FunctionType, LazyImportType, MethodType, ModuleType
from typing import Any, Final, TypedDict
from weakref import WeakKeyDictionary

from langchain_core.runnables import Runnable
from langgraph.pregel import Pregel
from langgraph.types import interrupt

_SCALARS: Final = (str, bytes, int, float, bool, type(None))
_MUTABLE: Final = (dict, list, set)
# Where runnables, tools and the functional API's tasks keep what they run.
_CALLEES: Final = ("func", "afunc", "coroutine", "bound", "steps", "_tools_by_name")
_FRAMEWORKS: Final = ("agentnode", "coord", "langchain_core", "langgraph")
_MAX_OBJECTS: Final = 2_000  # for each node
_MAX_ITEMS: Final = 200


class Fingerprint(TypedDict):
    """`interrupts` counts the calls of `interrupt` that were found in each node's code."""

    digest: str
    interrupts: dict[str, int]


_known: WeakKeyDictionary[Any, Fingerprint] = WeakKeyDictionary()


def fingerprint_of(
    graph: Any, source: str, check: Callable[[Any], None] | None = None
) -> Fingerprint:
    """Return a graph's fingerprint as of its first use, before its nodes have changed any data.
    `source` stands for the code that runs the graph. That first use calls `check` with each
    function that the nodes refer to."""
    if graph not in _known:
        digest, counts = hashlib.sha256(), Counter[str]()
        for name, node in sorted(graph.nodes.items()):
            digest.update(ascii(name).encode())
            for one in islice(_reachable(node.bound), _MAX_OBJECTS):
                if one is interrupt:
                    counts[name] += 1
                elif check is not None and type(one) is FunctionType:
                    check(one)
                elif type(one) in _SCALARS:
                    digest.update(ascii(one).encode())
        _known[graph] = {"digest": digest.hexdigest()[:16], "interrupts": dict(counts)}
    return {**_known[graph], "digest": _known[graph]["digest"] + source}


def _reachable(node: Any) -> Iterator[Any]:
    found, seen = [node], {id(interrupt)}
    for one in found:
        yield one
        if id(one) not in seen and type(one) not in _SCALARS:
            seen.add(id(one))
            found.extend(_parts_of(one))


def _parts_of(one: Any) -> list[Any]:
    kind = type(one)  # not isinstance, which a lazy proxy would answer by loading its target
    if kind in (list, tuple):
        return list(one[:_MAX_ITEMS])
    if kind is dict:
        return list(islice(one.items(), _MAX_ITEMS))
    if kind in (set, frozenset):
        return sorted(ascii(item) for item in one if type(item) in _SCALARS)[:_MAX_ITEMS]
    if kind is partial:
        return [one.func, one.args, one.keywords]
    if kind is FunctionType:
        return _function_parts(one, None)
    if kind is MethodType:
        return _method_parts(one.__func__, one.__self__)
    if issubclass(kind, Pregel):
        return [(name, node.bound) for name, node in sorted(one.nodes.items())]
    if issubclass(kind, Runnable) or _package_of(kind) == "langgraph":
        return [getattr(one, "__dict__", {}).get(name) for name in _CALLEES]
    return _method_parts(inspect.getattr_static(kind, "__call__", None), one)


def _method_parts(function: Any, owner: Any) -> list[Any]:
    return _function_parts(function, owner) if type(function) is FunctionType else []


def _function_parts(function: FunctionType, owner: Any) -> list[Any]:
    """Return the code of a function and what it refers to. For a method, this includes the other
    methods of `owner` that it calls."""
    parts: list[Any] = [vars(function).get("__wrapped__")]
    functions = [function]
    for one in functions:
        if _package_of(one) in _FRAMEWORKS:
            continue
        parts += [one.__defaults__, one.__kwdefaults__, *_captured_by(one)]
        for code in _codes_in(one.__code__):
            parts += [code.co_code, code.co_consts, " ".join(code.co_names)]
            parts += _globals_of(code, one)
            for name in code.co_names if owner is not None else ():
                member = inspect.getattr_static(owner, name, None)
                if type(member) is FunctionType:
                    functions += [] if member in functions else [member]
                elif not name.startswith("_"):
                    parts.append(member)
    return parts


def _captured_by(function: FunctionType) -> Iterator[Any]:
    for cell in function.__closure__ or ():
        with contextlib.suppress(ValueError):  # the cell is empty
            if type(cell.cell_contents) not in _MUTABLE:
                yield cell.cell_contents


def _codes_in(code: CodeType) -> Iterator[CodeType]:
    yield code
    for one in code.co_consts:
        if isinstance(one, CodeType):
            yield from _codes_in(one)


def _globals_of(code: CodeType, function: FunctionType) -> Iterator[Any]:
    """Yield the constants and callables that code loads from modules, once for each place."""
    value: object = None
    for name, is_global in _loads_in(code):
        module = vars(value) if type(value) is ModuleType else {}
        value = _variable(function.__globals__ if is_global else module, name)
        if type(value) is FunctionType:
            if value is interrupt or not _is_library(value, function):
                yield value
        elif name.isupper() or type(value) not in (*_SCALARS, *_MUTABLE):
            yield value


def _variable(module: dict[str, Any], name: str) -> object:
    """Return a module's variable. A lazy import is loaded, or the fingerprint would depend on what
    this process has run so far."""
    value = module.get(name)
    with contextlib.suppress(Exception):  # the node raises it again, if it needs the import
        if type(value) is LazyImportType:
            return value.resolve()
        if value is None and (submodule := f"{module.get('__name__')}.{name}") in sys.lazy_modules:
            return import_module(submodule)
    return value


@lru_cache(maxsize=4_096)  # a handler may build its graph for every run
def _loads_in(code: CodeType) -> list[tuple[str, bool]]:
    return [
        (one.argval, one.opname == "LOAD_GLOBAL")
        for one in dis.get_instructions(code)
        if one.opname in ("LOAD_GLOBAL", "LOAD_ATTR", "LOAD_METHOD")
    ]


def _is_library(function: FunctionType, caller: FunctionType) -> bool:
    package = _package_of(function)
    path = getattr(sys.modules.get(function.__module__), "__file__", None) or ""
    is_installed = package in sys.stdlib_module_names or "-packages" in path
    return is_installed and package != _package_of(caller)


def _package_of(one: Any) -> str:
    return str(one.__module__).partition(".")[0]
