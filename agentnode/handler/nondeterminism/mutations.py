"""The statements with which a step visibly changes its arguments, its captured variables or its
object. A service or a library's object, such as a client, is not data, so a step may change it."""

from __future__ import annotations

import ast
from collections import Counter
from collections.abc import Iterator, Mapping
from typing import Final, NamedTuple

from agentnode.base.service_classes import is_service
from agentnode.handler.nondeterminism.application import Application
from agentnode.handler.nondeterminism.names import CONTEXT, Function, Instance, member
from agentnode.replay.strict.application import is_library

_CONTAINERS: Final = frozenset({"list", "dict", "set", "deque", "defaultdict", "Counter"})
_LITERALS: Final = (ast.List, ast.Dict, ast.Set, ast.ListComp, ast.DictComp, ast.SetComp)
_ALWAYS_CHANGE: Final = frozenset({"append", "appendleft", "insert", "popleft", "popitem"})
# Clients have methods of these names too, so they count only for a known container.
_MAY_CHANGE: Final = frozenset(
    {
        "add",
        "clear",
        "discard",
        "extend",
        "pop",
        "remove",
        "reverse",
        "setdefault",
        "sort",
        "update",
    }
)

Given = Mapping[str, tuple[Function, ast.expr]]
"""For each parameter of a step, the caller and the expression that it passes."""


class Mutation(NamedTuple):
    """`is_certain` if the data differs after every execution of the `node`. `owner` is the
    application's class whose attribute it changes, if that is known."""

    node: ast.stmt | ast.expr
    what: str
    is_certain: bool
    owner: type | None = None


class _Type(NamedTuple):
    """What the source shows of a value. It is a container if it is data without a class."""

    is_data: bool | None = None
    of: type | None = None


def mutations_of(step: Function, given: Given, application: Application) -> list[Mutation]:
    """Return the first change of each value that the step's own body makes."""
    changes = list(_Search(step, given, application).changes())
    counts = Counter(one.what for one in changes)
    first = {one.what: one for one in reversed(changes)}
    # A second change may undo the first.
    return [
        one._replace(is_certain=one.is_certain and counts[one.what] == 1) for one in first.values()
    ]


def outer_changes(function: Function) -> Iterator[tuple[str, int]]:
    """Yield the name and line of each global or captured variable that a function's own body
    assigns, or whose list, dict or set it changes."""
    for node in function.nodes:
        root = None
        match node:
            case ast.Global():
                yield from ((one, node.lineno) for one in node.names if function.binder_of(one))
            case ast.Name(ctx=ast.Store()) if function.captures(node.id):
                yield node.id, node.lineno
            case ast.Attribute() if node.attr in _ALWAYS_CHANGE | _MAY_CHANGE:
                root = node.value
            case ast.Attribute() | ast.Subscript() if not isinstance(node.ctx, ast.Load):
                root = node.value
        while isinstance(root, ast.Attribute | ast.Subscript):
            root = root.value
        if isinstance(root, ast.Name) and type(function.resolve(root)).__name__ in _CONTAINERS:
            yield root.id, root.lineno


class _Search:
    def __init__(self, step: Function, given: Given, application: Application) -> None:
        self._step, self._given, self._application = step, given, application

    def changes(self) -> Iterator[Mutation]:
        step = self._step
        for node in step.nodes:
            match node:
                case ast.Call(func=ast.Attribute(value=target, attr=name)):
                    kind = (
                        self._type_of(step, target)
                        if name in _ALWAYS_CHANGE | _MAY_CHANGE
                        else None
                    )
                    if kind == _Type(True) or (kind == _Type() and name == "append"):
                        yield from self._change(node, target, name in _ALWAYS_CHANGE)
                case (
                    ast.Attribute(ctx=ast.Store() | ast.Del())
                    | ast.Subscript(ctx=ast.Store() | ast.Del())
                ):
                    statement = step.parents[node]
                    value = statement.value if isinstance(statement, ast.Assign) else None
                    if value is None or self._type_of(step, value).is_data is not False:
                        yield from self._change(
                            node, node.value, isinstance(statement, ast.AugAssign)
                        )
                case ast.Name(ctx=ast.Store()) if step.captures(node.id):
                    if self._type_of(step, node).is_data is not False:
                        is_certain = isinstance(step.parents[node], ast.AugAssign)
                        yield Mutation(node, f"the captured variable {node.id!r}", is_certain)

    def _change(self, node: ast.expr, target: ast.expr, always: bool) -> Iterator[Mutation]:
        root, is_data = target, self._type_of(self._step, target).is_data
        owner = None
        while (found := self._type_of(self._step, root)).is_data is not False:
            owner = owner or found.of
            if not isinstance(root, ast.Attribute | ast.Subscript):
                if isinstance(root, ast.Name) and (what := self._described(root.id)):
                    yield Mutation(node, what, always and bool(is_data), owner)
                return
            root = root.value

    def _described(self, name: str) -> str:
        """Return how a message refers to a variable, or "" if it is not the step's data."""
        step = self._step
        if step.captures(name):
            return f"the captured variable {name!r}"
        names = [one.arg for one in step.parameters]
        stored = (
            one for one in step.nodes if isinstance(one, ast.Name) and type(one.ctx) is ast.Store
        )
        if name not in names or any(one.id == name for one in stored):  # it may be a copy by then
            return ""
        if name in self._given:
            return f"its argument {name!r}"
        is_owner = name == names[0] and step.owner is not None and not isinstance(step.owner, type)
        return "an attribute of its object" if is_owner else ""

    def _type_of(self, function: Function, node: ast.expr, depth: int = 0) -> _Type:
        """Judge a value or an annotation."""
        if isinstance(node, _LITERALS):
            return _Type(True)
        named = node.func if isinstance(node, ast.Call) else node
        if isinstance(node, ast.Subscript) and isinstance(node.value, ast.Name):
            named = node.value if function.binder_of(node.value.id) is None else node
        if isinstance(named, ast.Name) and named.id in _CONTAINERS:
            return _Type(True)
        if (found := self._of_value(function.resolve(node))) is not None:
            return found
        sources = self._sources(function, node, depth) if depth < 4 else ()
        types = (self._type_of(*one, depth + 1) for one in sources)
        return next((one for one in types if one.is_data is not None), _Type())

    def _of_value(self, value: object) -> _Type | None:
        if value is None or isinstance(value, Function):
            return None
        if value is CONTEXT:
            return _Type(False)
        kind = (
            value.of
            if type(value) is Instance
            else value
            if isinstance(value, type)
            else type(value)
        )
        if is_service(kind):
            return _Type(False, kind)
        if kind.__name__ in _CONTAINERS:
            return _Type(True)
        if kind.__module__ in ("builtins", "typing", "types", "dataclasses"):
            return None  # such as `Any`, a slot, or an attribute's default
        return _Type(not is_library(kind.__module__, self._application.package), kind)

    def _sources(
        self, function: Function, node: ast.expr, depth: int
    ) -> Iterator[tuple[Function, ast.expr]]:
        """Yield the expressions from which a variable or an attribute gets its value."""
        if isinstance(node, ast.Name) and (binder := function.binder_of(node.id)):
            yield from ((binder, one) for one in binder.assigned_to(node.id))
            if binder is self._step and node.id in self._given:
                yield self._given[node.id]
        elif isinstance(node, ast.Attribute) and (
            owner := self._type_of(function, node.value, depth + 1).of
        ):
            init = self._application.source_of(member(Instance(owner), "__init__"))
            if init is not None and init.parameters:
                attribute = f"{init.parameters[0].arg}.{node.attr}"
                yield from ((init, one) for one in init.assigned_to(attribute))
