"""What the source shows of collections of strings. The order of a set of strings depends on the
hash seed of the process, whereas that of a set of numbers does not."""

from __future__ import annotations

import ast
from collections.abc import Iterator, Sequence
from typing import Final

from agentnode.handler.nondeterminism.application import durable_method
from agentnode.handler.nondeterminism.names import Function
from agentnode.handler.nondeterminism.varying import Strings, Value

_SETS: Final = ("set", "frozenset")
_SEQUENCES: Final = ("list", "tuple", "Sequence")
_TEXT_METHODS: Final = ("lower", "upper", "casefold", "title", "strip", "lstrip", "rstrip")
_SET_METHODS: Final = ("union", "intersection", "difference", "symmetric_difference")
_BLOCKING: Final = ("step", "once", "call", "approve")  # a plain handler waits for these


def annotated(annotation: ast.expr | None) -> Strings | None:
    """Judge an annotation such as `list[str]`."""
    match annotation:
        case ast.Subscript(
            value=ast.Name(id=name),
            slice=ast.Name(id="str") | ast.Tuple(elts=[ast.Name(id="str"), *_]),
        ):
            return Strings.SET if name in _SETS else Strings.LIST if name in _SEQUENCES else None
    return None


def returned(called: object, method: str, operands: Sequence[Value]) -> Strings | None:
    """Judge the result of a library's call. The `operands` of a method begin with its object."""
    first = operands[0].strings if operands else None
    if first and (called is set or called is frozenset):
        return Strings.SET
    if first and (called is list or called is tuple or called is sorted):
        return Strings.LIST
    if method in ("split", "splitlines"):
        return Strings.LIST
    return first if first is Strings.SET and method in _SET_METHODS else None


def combined(node: ast.expr, operands: Sequence[Value]) -> Strings | None:
    """Judge a literal, or the result of an operator."""
    match node:
        case ast.List(elts=[_, _, *_] as items) | ast.Set(elts=[_, _, *_] as items):
            if all(isinstance(one, ast.Constant) and type(one.value) is str for one in items):
                return Strings.SET if isinstance(node, ast.Set) else Strings.LIST
        case ast.BinOp(op=ast.BitOr() | ast.BitAnd() | ast.BitXor() | ast.Sub()):
            return Strings.SET if operands[0].strings is Strings.SET else None
    return None


def is_text_of(node: ast.expr, target: ast.expr) -> bool:
    """Return whether an expression is a string that contains a loop's variable, if that is one."""
    match node:
        case ast.Name():
            return isinstance(target, ast.Name) and node.id == target.id
        case ast.JoinedStr(values=parts):
            return any(
                isinstance(one, ast.FormattedValue) and is_text_of(one.value, target)
                for one in parts
            )
        case ast.Call(func=ast.Attribute(value=owner, attr=name)) if name in _TEXT_METHODS:
            return is_text_of(owner, target)
    return False


def calls_in_turn(
    function: Function, target: ast.expr, body: Sequence[ast.AST]
) -> Iterator[ast.Call]:
    """Yield the durable calls that get a loop's variable, and that each iteration waits for. Calls
    that a loop only starts run concurrently, so their order does not matter."""
    for statement in body:
        if any(_diverts(one, target) for one in ast.walk(statement)):
            return
        if not isinstance(statement, ast.Expr | ast.Assign | ast.AnnAssign | ast.expr):
            continue
        for node in _evaluated(statement):
            if isinstance(node, ast.Call) and _is_waited_for(function, node):
                given = [*node.args, *(one.value for one in node.keywords)]
                if any(is_text_of(one, target) for one in given):
                    yield node


def _diverts(node: ast.AST, target: ast.expr) -> bool:
    """Return whether the rest of an iteration may be skipped, or see another value."""
    if isinstance(node, ast.Name) and isinstance(node.ctx, ast.Store):
        return is_text_of(node, target)
    return isinstance(node, ast.Continue | ast.Return)


def _evaluated(node: ast.AST) -> Iterator[ast.AST]:
    yield node
    if not isinstance(node, ast.Lambda | ast.IfExp | ast.BoolOp | ast.GeneratorExp):
        for child in ast.iter_child_nodes(node):
            yield from _evaluated(child)


def _is_waited_for(function: Function, call: ast.Call) -> bool:
    method, parent = durable_method(function, call), function.parents[call]
    if isinstance(parent, ast.Await):
        return bool(method)
    # A plain function may also return coroutines to an async handler.
    is_plain = isinstance(function.node, ast.FunctionDef)
    return is_plain and method in _BLOCKING and isinstance(parent, ast.Expr)
