"""Decides from a handler's source whether it only logs a value, which then cannot change a replay.
Whatever the source does not show counts as another use."""

from __future__ import annotations

import ast
from collections.abc import Mapping
from typing import Final

_LOGGING: Final = frozenset(
    {"debug", "info", "warning", "warn", "error", "exception", "critical", "log", "print"}
    | {"set_attribute", "set_attributes", "add_event"}  # of a span
)
_BINDING: Final = frozenset({"LoggerAdapter", "bind_contextvars", "bound_contextvars"})
_PURE: Final = frozenset({"format", "str", "repr", "dict"})
_PARTS: Final = (
    *(ast.JoinedStr, ast.FormattedValue, ast.TemplateStr, ast.Interpolation, ast.keyword),
    *(ast.Dict, ast.Tuple, ast.List, ast.BinOp, ast.UnaryOp, ast.Compare),
)
_CHOICES: Final = (ast.BoolOp, ast.IfExp)


def is_only_logged(node: ast.AST, parents: Mapping[ast.AST, ast.AST]) -> bool:
    """Return whether an expression only contributes to a log statement, or to the condition of an
    `if` that has nothing but such statements."""
    while (parent := parents.get(node)) is not None:
        if isinstance(parent, ast.If):
            return _is_inert(parent.test) and all(map(_only_logs, (*parent.body, *parent.orelse)))
        if isinstance(parent, ast.Call):
            if _name_of(parent) in _LOGGING:
                return isinstance(parents.get(parent), ast.Expr)
            if _name_of(parent) in _BINDING:
                return True
            if _name_of(parent) == "bind":  # structlog's, whose result is a logger
                logs = getattr(parents.get(parent), "attr", "") in _LOGGING
                is_logger = logs or "log" in ast.unparse(parent.func).lower()
                return isinstance(node, ast.keyword) and is_logger
            if _name_of(parent) not in _PURE:
                return False
        elif not isinstance(parent, _PARTS + _CHOICES if _is_inert(parent) else _PARTS):
            return False
        node = parent
    return False


def _only_logs(statement: ast.stmt) -> bool:
    match statement:
        case ast.Expr(value=ast.Call() as call) if _name_of(call) in _LOGGING:
            return all(map(_is_inert, (*call.args, *call.keywords)))
    return False


def _is_inert(node: ast.AST) -> bool:
    """Return whether skipping an expression skips no assignment or possibly durable call."""
    return not any(
        isinstance(one, ast.Await | ast.NamedExpr | ast.Yield)
        or (isinstance(one, ast.Call) and _name_of(one) not in _PURE)
        for one in ast.walk(node)
    )


def _name_of(call: ast.Call) -> str:
    return getattr(call.func, "attr", None) or getattr(call.func, "id", "")
