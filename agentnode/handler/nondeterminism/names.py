"""The source of a function, and what the names in it refer to. No code of the user runs here."""

from __future__ import annotations

import ast
import builtins
import functools
import inspect
import itertools
import sys
from collections import defaultdict
from collections.abc import Iterator
from types import ClassMethodDescriptorType, FunctionType, MethodType, ModuleType
from typing import Any, Final, NamedTuple

from agentnode.handler.current import current_context
from agentnode.interpreter.functions import captured_by, captured_names, globals_of, place_of
from agentnode.interpreter.source import Definition, definition_of
from coord.client.serializer.annotations import written_annotations

CONTEXT: Final = object()  # stands for the handler's context
_CONTEXT_TYPES: Final = ("Context", "TaskContext", "AsyncTaskContext")
_MAX_ALIASES: Final = 8  # in a chain of assignments


class Instance(NamedTuple):
    """Stands for an object that the function creates, or that is annotated with a class."""

    of: type
    made_by: tuple[Function, ast.Call] | None = None


class Function:
    """A function's definition. `outer` is the function that contains it, or else the function
    object, which has its closure and globals. `owner` is the value of its first parameter."""

    def __init__(
        self, node: Definition, outer: Function | FunctionType, owner: object = None
    ) -> None:
        self.node, self._outer, self.owner = node, outer, owner
        self.file: str = outer.file if isinstance(outer, Function) else place_of(outer)[0]
        self.globals: dict[str, Any] = (
            outer.globals if isinstance(outer, Function) else globals_of(outer)
        )
        self._bindings: dict[str, list[object]] = defaultdict(list)
        signature = node.args
        self.parameters = [*signature.posonlyargs, *signature.args, *signature.kwonlyargs]
        for at, one in enumerate(
            filter(None, [*self.parameters, signature.vararg, signature.kwarg])
        ):
            self.bind(one.arg, CONTEXT if _is_context(one) else None if at else owner)
        self.nodes = list(_own_nodes(node))
        self._nonlocals: set[str] = set()
        self._bind_variables()

    def bind(self, name: str, value: object) -> None:
        """Declare what a parameter refers to."""
        self._bindings[name] = [value]

    def infer_parameters(self, made_by: tuple[Function, ast.Call] | None, depth: int = 0) -> None:
        """Bind the unknown parameters to the arguments of a call, or else to their annotations."""
        given = arguments_of(self, made_by[1].args, made_by[1].keywords) if made_by else {}
        for one in self.parameters:
            found = (
                made_by[0].resolve(given[one.arg], depth) if made_by and one.arg in given else None
            )
            if found is not None and self._bindings[one.arg][0] is CONTEXT:
                self._bindings[one.arg][0] = found  # other libraries have a `ctx` too
            if found is None and one.annotation is not None:
                found = _instance_of(self.resolve(one.annotation, depth))
            if self._bindings[one.arg][0] is None:
                self._bindings[one.arg][0] = found

    @property
    def takes_context(self) -> bool:
        return any(self._bindings[one.arg] == [CONTEXT] for one in self.parameters)

    @functools.cached_property
    def parents(self) -> dict[ast.AST, ast.AST]:
        """The node that contains each node, including those of inner functions."""
        return {child: one for one in ast.walk(self.node) for child in ast.iter_child_nodes(one)}

    def binder_of(self, name: str) -> Function | None:
        """Return the function whose variable a name is, if that is this one or encloses it."""
        if name in self._bindings and name not in self._nonlocals:
            return self
        return self._outer.binder_of(name) if isinstance(self._outer, Function) else None

    def captures(self, name: str) -> bool:
        """Return whether a name is a variable of an enclosing function."""
        if (binder := self.binder_of(name)) is not None:
            return binder is not self
        outer = self._outer
        return (
            outer.captures(name) if isinstance(outer, Function) else name in captured_names(outer)
        )

    def assigned_to(self, name: str) -> list[ast.expr]:
        """Return the annotations and the values that this function gives a variable, or an
        attribute such as `self.items`."""
        return self._assignments.get(name, [])

    @functools.cached_property
    def _assignments(self) -> dict[str, list[ast.expr]]:
        found = {one.arg: [one.annotation] for one in self.parameters if one.annotation}
        for node in self.nodes:
            match node:
                case (
                    ast.Assign(targets=[target], value=value)
                    | ast.AnnAssign(target=target, annotation=value)
                ):
                    found.setdefault(ast.unparse(target), []).append(value)
        return found

    def defaults(self) -> dict[str, ast.expr]:
        """Return the default value of each parameter that has one."""
        signature = self.node.args
        last = reversed([*signature.posonlyargs, *signature.args])
        pairs = [
            *zip(last, reversed(signature.defaults), strict=False),
            *zip(signature.kwonlyargs, signature.kw_defaults, strict=True),
        ]
        return {one.arg: value for one, value in pairs if value is not None}

    def _bind_variables(self) -> None:
        values: dict[ast.AST, ast.expr | None] = {}
        for node in self.nodes:
            match node:
                case ast.Assign(targets=[target]) | ast.AnnAssign(target=target):
                    values[target] = node.value
                case ast.Name(ctx=ast.Store()):
                    self._bindings[node.id].append(values.get(node))
                case ast.FunctionDef() | ast.AsyncFunctionDef():
                    self._bindings[node.name].append(node)
                case (
                    ast.ClassDef(name=name)
                    | ast.ExceptHandler(name=str(name))
                    | ast.MatchAs(name=str(name))
                    | ast.MatchStar(name=str(name))
                    | ast.MatchMapping(rest=str(name))
                ):
                    self._bindings[name].append(None)
                case ast.Nonlocal():
                    self._nonlocals.update(node.names)
                case ast.Import():
                    for one in node.names:
                        name = one.name if one.asname else one.name.partition(".")[0]
                        self._bindings[one.asname or name].append(sys.modules.get(name))
                case ast.ImportFrom():
                    module = None if node.level else sys.modules.get(node.module or "")
                    for one in node.names:
                        self._bindings[one.asname or one.name].append(member(module, one.name))

    def resolve(self, node: ast.AST, depth: int = 0) -> object:
        """Return what an expression refers to, or None if only running the code would show it."""
        if depth > _MAX_ALIASES:
            return None
        match node:
            case ast.Name():
                return self._look_up(node.id, depth)
            case ast.Attribute():
                owner = self.resolve(node.value, depth)
                if (found := member(owner, node.attr)) is None and type(owner) is Instance:
                    return _attribute_of(owner, node.attr, depth + 1)
                return found
            case ast.FunctionDef() | ast.AsyncFunctionDef() | ast.Lambda():
                return Function(node, self)
            case ast.Call():
                called = self.resolve(node.func, depth)
                if called is current_context:
                    return CONTEXT
                return Instance(called, (self, node)) if issubclass(type(called), type) else None  # type: ignore[arg-type]
        return None

    def resolve_callee(self, node: ast.expr) -> object:
        """Return the same as `resolve`, or the builtin that a name refers to."""
        match node:
            case ast.Name(id=name) if not (
                name in self.globals or self.binder_of(name) or self.captures(name)
            ):
                return getattr(builtins, name, None)
        return self.resolve(node)

    def _look_up(self, name: str, depth: int) -> object:
        if name in self._bindings:
            first, *others = self._bindings[name]
            if others:
                return None
            return self.resolve(first, depth + 1) if issubclass(type(first), ast.AST) else first  # type: ignore[arg-type]
        outer = self._outer
        if isinstance(outer, Function):
            return outer._look_up(name, depth)
        return (captured_by(outer) if name in captured_names(outer) else globals_of(outer)).get(
            name
        )


def arguments_of(
    called: Function, args: list[ast.expr], keywords: list[ast.keyword]
) -> dict[str, ast.expr]:
    """Return the expression for each parameter, as far as the call shows it."""
    names = [one.arg for one in called.parameters][called.owner is not None :]
    known = itertools.takewhile(lambda one: not isinstance(one, ast.Starred), args)
    by_name = {one.arg: one.value for one in keywords if one.arg and one.arg in names}
    return dict(zip(names, known, strict=False)) | by_name


def _instance_of(kind: Any) -> Instance | None:
    return Instance(kind) if issubclass(type(kind), type) else None


def _attribute_of(owner: Instance, name: str, depth: int) -> object:
    """Return what `__init__` assigns to an attribute, or what the class annotates it with."""
    init = member(owner.of, "__init__")
    if type(init) is FunctionType and (node := definition_of(init)) is not None:
        function = Function(node, init, owner)
        function.infer_parameters(owner.made_by, depth)
        for one in function.assigned_to(f"self.{name}"):
            found = function.resolve(one, depth)
            return _instance_of(found) or found
    kind = written_annotations(owner.of).get(name)
    module = sys.modules.get(owner.of.__module__)
    return _instance_of(member(module, kind) if type(kind) is str else kind)


def member(owner: object, name: str) -> object:
    """Return an attribute, without running a property or `__getattr__`."""
    if owner is None or owner is CONTEXT:
        return None
    if issubclass(type(owner), ModuleType):
        return inspect.getattr_static(owner, name, None)
    is_class = issubclass(type(owner), type)
    kind: type = owner.of if type(owner) is Instance else owner if is_class else type(owner)  # type: ignore[assignment]
    found = inspect.getattr_static(kind if type(owner) is Instance else owner, name, None)
    if type(found) in (classmethod, staticmethod, ClassMethodDescriptorType):
        return found.__get__(None, kind)
    if is_class or inspect.getattr_static(kind, name, None) is not found:
        return found
    if type(found) is FunctionType:
        return MethodType(found, owner)
    is_builtin = type(found) is type(str.join) and type(owner) is not Instance
    return found.__get__(owner, kind) if is_builtin else found


def _own_nodes(function: Definition) -> Iterator[ast.AST]:
    """Yield the nodes that run when a function is called, each before its children. Of an inner
    function, only the default values do."""
    body = function.body
    pending: list[ast.AST] = [*reversed(body)] if isinstance(body, list) else [body]
    while pending:
        yield (node := pending.pop())
        if isinstance(node, Definition):
            pending += filter(None, [*node.args.defaults, *node.args.kw_defaults])
        elif not isinstance(node, ast.ClassDef):
            pending += reversed(list(ast.iter_child_nodes(node)))


def _is_context(parameter: ast.arg) -> bool:
    written = "" if parameter.annotation is None else ast.unparse(parameter.annotation)
    return parameter.arg == "ctx" or written.strip("'").rpartition(".")[2] in _CONTEXT_TYPES


def context_attribute(function: Function, node: ast.AST) -> str:
    """Return the name in `ctx.NAME` or `self.ctx.NAME`, and "" for any other expression."""
    match node:
        case ast.Attribute(value=ast.Attribute(attr="ctx" | "_ctx"), attr=name):
            return name
        case ast.Attribute(value=owner, attr=name) if function.resolve(owner) is CONTEXT:
            return name
    return ""
