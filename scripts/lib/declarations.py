"""Read signatures, fields and members from the source, as their authors wrote them.

`inspect.signature` would lose overloads and comments, and its output varies between Pythons."""

from __future__ import annotations

import ast
import inspect
import re
import sys
from collections.abc import Iterator
from functools import cache
from typing import Any

Function = ast.FunctionDef | ast.AsyncFunctionDef

_LINE = 96


@cache
def _source(module: str) -> tuple[list[str], ast.Module]:
    text = inspect.getsource(sys.modules[module])
    tree, names = ast.parse(text), vars(sys.modules[module])
    for arguments in (one for one in ast.walk(tree) if isinstance(one, ast.arguments)):
        for default in [*arguments.defaults, *arguments.kw_defaults]:
            if isinstance(default, ast.Name) and type(names.get(default.id)) is int:
                default.id = f"{names[default.id]:_}"  # a reader cannot look up the constant
    return text.splitlines(), tree


def definitions(target: Any) -> list[Any]:
    """Return the statements that define a top-level class or function, including overloads."""
    _, tree = _source(target.__module__)
    return [one for one in tree.body if getattr(one, "name", "") == target.__name__]


def _own_bases(kind: type) -> list[type]:
    return [one for one in kind.__mro__ if one.__module__.startswith(("agentnode", "coord"))]


def members(kind: type) -> dict[str, list[Function]]:
    """Return the definitions of each method and property, followed by the inherited ones."""
    found: dict[str, list[Function]] = {}
    for base in _own_bases(kind):
        functions = [one for one in definitions(base)[-1].body if isinstance(one, Function)]
        for function in functions:
            found.setdefault(function.name, [one for one in functions if one.name == function.name])
    return found


def fields(kind: type) -> Iterator[str]:
    """Yield the public attributes that have an annotation, with the comments after them."""
    for base in _own_bases(kind):
        lines, _ = _source(base.__module__)
        body = definitions(base)[-1].body
        in_init = [
            line for one in body if getattr(one, "name", "") == "__init__" for line in one.body
        ]
        for one in [*body, *in_init]:
            if not isinstance(one, ast.AnnAssign):
                continue
            name = ast.unparse(one.target).removeprefix("self.")
            if name.startswith("_") and name != "_":  # `_: KW_ONLY` changes how a class is called
                continue
            if one in body:
                yield from (line[4:] for line in lines[one.lineno - 1 : one.end_lineno])
            elif isinstance(one.target, ast.Attribute):
                yield f"{name}: {ast.unparse(one.annotation)}"


def docstring(functions: list[Function]) -> str:
    return next(filter(None, map(ast.get_docstring, functions)), "")


def signatures(name: str, functions: list[Function]) -> str:
    """Return how to call a function, once for each overload."""
    overloads = [one for one in functions if "overload" in _decorators(one)]
    return "\n".join(dict.fromkeys(_signature(name, one) for one in overloads or functions[:1]))


def _decorators(function: Function) -> set[str]:
    return {ast.unparse(one).rpartition(".")[2] for one in function.decorator_list}


def _signature(name: str, function: Function) -> str:
    decorators = _decorators(function)
    result = ast.unparse(function.returns).replace("builtins.", "") if function.returns else "None"
    if decorators & {"property", "cached_property"}:
        return f"{name}: {result}"
    if decorators & {"contextmanager", "asynccontextmanager"}:
        name = f"with {name}" if "contextmanager" in decorators else f"async with {name}"
        result = result.partition("[")[2][:-1]
    elif inner := re.fullmatch(r"AbstractAsyncContextManager\[(.*)\]", result):
        name, result = f"async with {name}", inner[1]
    elif inner := re.fullmatch(r"Coroutine\[Any, Any, (.*)\]", result):
        name, result = f"await {name}", inner[1]
    elif isinstance(function, ast.AsyncFunctionDef) and not result.startswith("Async"):
        name = f"await {name}"
    parameters = list(_parameters(function.args))
    end = ")" if result == "None" else f") -> {result}"
    whole = f"{name}({', '.join(parameters)}{end}"
    if len(whole) <= _LINE:
        return whole
    return f"{name}(\n" + "".join(f"    {one},\n" for one in parameters) + end


def _parameters(arguments: ast.arguments) -> Iterator[str]:
    def shown(parameter: ast.arg, default: ast.expr | None) -> str:
        return ast.unparse(parameter) + (f" = {ast.unparse(default)}" if default else "")

    positional = [*arguments.posonlyargs, *arguments.args]
    defaults = dict(zip(reversed(positional), reversed(arguments.defaults), strict=False))
    for one in positional:
        if one.arg not in {"self", "cls"} and not one.arg.startswith("_"):
            yield shown(one, defaults.get(one))
            if one in arguments.posonlyargs[-1:]:
                yield "/"
    if arguments.vararg:
        yield f"*{ast.unparse(arguments.vararg)}"
    elif arguments.kwonlyargs:
        yield "*"
    yield from map(shown, arguments.kwonlyargs, arguments.kw_defaults, strict=False)
    if arguments.kwarg:
        yield f"**{ast.unparse(arguments.kwarg)}"
