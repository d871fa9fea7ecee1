"""Mechanical edits of a program's syntax tree.

An edit's name is its kind and its target, such as `flip:12.4` (line and column) or `rename:pay`.
`+` joins two edits. `none` and `clock` leave the source as it is."""

from __future__ import annotations

import ast
import copy
import random
from collections.abc import Callable, Iterator
from functools import partial
from typing import Any

from tests.edit_search.source import (
    FUNCTIONS,
    durable_method,
    has_durable_call,
    is_handler,
    keyword,
    parse,
)

UNEDITED = ("none", "clock")
_RANDOM_PAIRS = 8
_INSERTED = {
    "add-step": ("ctx.step(added, 'extra')", "world.read(text)"),
    "add-model": ("ctx.step(added, 'extra')", "world.model(text)"),
    "add-effect": ("ctx.once(added, 'auditor', key='added')", "world.mail(text)"),
    "add-approval": ("ctx.approve('added', 'extra')", "text"),
}

Change = Callable[[], object]


def names(text: str, handler: str) -> list[str]:
    """Return all single edits of a program, and some pairs.

    A rename hides a move from anything that compares code, so every move is paired with one."""
    single = list(dict(_changes(parse(text), handler)))
    moves = [one for one in single if one.startswith(("delete:", "swap:"))]
    pairs = [f"{one}+rename-variables" for one in moves if "rename-variables" in single]
    rng = random.Random(text)
    pairs += ["+".join(rng.sample(single, 2)) for _ in range(_RANDOM_PAIRS) if len(single) > 1]
    return list(dict.fromkeys([*UNEDITED, *single, *pairs]))


def apply(text: str, handler: str, name: str) -> ast.Module | None:
    """Return the edited tree, or None if the edit does not apply or leaves invalid syntax."""
    tree = parse(text)
    for part in () if name in UNEDITED else name.split("+"):
        change = dict(_changes(tree, handler)).get(part)
        if change is None:
            return None
        change()
    try:
        compile(ast.unparse(ast.fix_missing_locations(tree)), "edited", "exec", dont_inherit=True)
    except SyntaxError:
        return None
    return tree


def _changes(tree: ast.Module, handler: str) -> Iterator[tuple[str, Change]]:
    yield from _renames(tree, handler)
    for node in _code(tree):
        if hasattr(node, "place"):
            for kind, change in _expression_changes(node):
                yield f"{kind}:{node.place}", change
    for function in tree.body:
        if isinstance(function, FUNCTIONS) and has_durable_call(function):
            for block in _blocks(function):
                yield from _statement_changes(tree, function, block)


def _code(node: ast.AST) -> Iterator[ast.AST]:
    """Walk a tree, except for classes and the signatures that stored tasks depend on."""
    yield node
    for name, value in ast.iter_fields(node):
        if name not in ("decorator_list", "annotation", "returns", "defaults"):
            for child in value if isinstance(value, list) else [value]:
                if isinstance(child, ast.AST) and not isinstance(child, ast.ClassDef):
                    yield from _code(child)


# ---- names


def _renames(tree: ast.Module, handler: str) -> Iterator[tuple[str, Change]]:
    """The handler keeps its name, and tasks keep their parameters: stored tasks refer to both.

    Classes are not edited, so the names that they use stay too."""
    nodes = list(_code(tree))
    fixed = {"ctx", "_", handler}
    fixed.update(one.arg for node in nodes if is_handler(node) for one in _parameters(node))
    classes = [node for node in tree.body if isinstance(node, ast.ClassDef)]
    fixed.update(one.id for node in classes for one in ast.walk(node) if isinstance(one, ast.Name))
    functions = {node.name for node in nodes if isinstance(node, FUNCTIONS)} - fixed
    variables = {node.arg for node in nodes if isinstance(node, ast.arg)}
    variables.update(
        node.id for node in nodes if isinstance(node, ast.Name) and isinstance(node.ctx, ast.Store)
    )
    variables -= fixed | {node.arg for node in nodes if isinstance(node, ast.keyword)}
    for name in sorted(functions | variables):
        yield f"rename:{name}", partial(_rename, tree, {name})
    if variables:
        yield "rename-variables", partial(_rename, tree, variables)


def _parameters(function: Any) -> list[ast.arg]:
    return [*function.args.args, *function.args.kwonlyargs]


def _rename(tree: ast.Module, old: set[str]) -> None:
    fields = {ast.Name: "id", ast.arg: "arg"} | dict.fromkeys(FUNCTIONS, "name")
    for node in ast.walk(tree):
        if (field := fields.get(type(node))) and getattr(node, field) in old:
            setattr(node, field, f"new_{getattr(node, field)}")


# ---- expressions


def _expression_changes(node: Any) -> Iterator[tuple[str, Change]]:
    match node:
        case ast.Constant(bool(value)):
            yield "negate", partial(setattr, node, "value", not value)
        case ast.Constant(int(value)):
            yield "raise", partial(setattr, node, "value", value * 2 or 1)
            if value:
                yield "lower", partial(setattr, node, "value", value // 2)
        case ast.Constant(str(value)) if value.strip():
            yield "reword", partial(setattr, node, "value", f"{value}2")
        case ast.If() | ast.IfExp():
            yield "flip", partial(setattr, node, "test", ast.UnaryOp(ast.Not(), node.test))
        case ast.List(items, ast.Load()) | ast.Tuple(items, ast.Load()) if len(items) > 1:
            yield "reverse", items.reverse
            yield "shorten", partial(items.pop, 0)
        case ast.Call(ast.Attribute(attr="gather"), items) if len(items) > 1:
            yield "reverse", items.reverse
            yield "shorten", partial(items.pop, 0)
        case ast.Call() if durable_method(node):
            yield from _call_changes(node)


def _call_changes(call: ast.Call) -> Iterator[tuple[str, Change]]:
    method = durable_method(call)
    if key := keyword(call, "key"):
        renamed = ast.BinOp(ast.Constant("new-"), ast.Add(), key.value)
        yield "rekey", partial(setattr, key, "value", renamed)
        if method == "step":
            yield "unkey", partial(call.keywords.remove, key)
    elif method == "step":
        yield "key", partial(call.keywords.append, ast.keyword("key", ast.Constant("added")))
    if method in ("step", "once") and isinstance(call.args[0], ast.Name | ast.Attribute):
        yield "lambda", partial(_wrap_in_lambda, call)


def _wrap_in_lambda(call: ast.Call) -> None:
    own = [one for one in call.keywords if one.arg in ("key", "repeatable")]
    wrapper: Any = ast.parse("lambda: 0", mode="eval").body
    passed = [one for one in call.keywords if one not in own]
    wrapper.body = ast.Call(call.args[0], call.args[1:], passed)
    call.args, call.keywords = [wrapper], own


# ---- statements


def _blocks(function: ast.AST) -> Iterator[list[Any]]:
    for node in ast.walk(function):
        for name in ("body", "orelse", "finalbody"):
            if isinstance(block := getattr(node, name, None), list):
                yield block


def _statement_changes(
    tree: ast.Module, function: ast.AST, block: list[Any]
) -> Iterator[tuple[str, Change]]:
    for at, statement in enumerate(block):
        if not hasattr(statement, "place"):  # the first edit of a pair has inserted it
            continue
        line = statement.lineno
        yield f"delete:{line}", partial(block.__setitem__, at, ast.Pass())
        if at + 1 < len(block) and any(map(has_durable_call, block[at : at + 2])):
            yield f"swap:{line}", partial(_swap, block, at)
        if has_durable_call(statement) and not isinstance(statement, FUNCTIONS):
            yield f"repeat:{line}", partial(_repeat, block, at)
            for kind in _INSERTED:
                yield f"{kind}:{line}", partial(_insert, tree, function, block, at, kind)


def _swap(block: list[Any], at: int) -> None:
    block[at], block[at + 1] = block[at + 1], block[at]


def _repeat(block: list[Any], at: int) -> None:
    block.insert(at, copy.deepcopy(block[at]))


def _insert(tree: ast.Module, function: ast.AST, block: list[Any], at: int, kind: str) -> None:
    call, body = _INSERTED[kind]
    is_async = isinstance(function, ast.AsyncFunctionDef)
    block.insert(at, ast.parse(f"await {call}" if is_async else call).body[0])
    if kind != "add-approval":
        definition = f"{'async ' if is_async else ''}def added(text: str) -> str: return {body}"
        tree.body.append(ast.parse(definition).body[0])
