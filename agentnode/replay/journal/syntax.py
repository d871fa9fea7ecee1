"""The digest of a piece of source, and the names that it uses.

A function that is passed to `ctx.step` or `ctx.once` can be *deferred*: it then does not count as
used, because its call gets a mark of its own once it is recorded."""

from __future__ import annotations

import ast
import hashlib
from collections import Counter
from collections.abc import Container, Iterator, Mapping, Sequence
from typing import Final, NamedTuple

from agentnode.interpreter.source import Definition

_IGNORED_FIELDS: Final = frozenset(
    {"annotation", "returns", "type_comment", "type_params", "kind", "ctx", "simple", "str"}
)
_DEFERRING: Final = ("step", "once")
_COMPREHENSIONS: Final = (ast.ListComp, ast.SetComp, ast.DictComp, ast.GeneratorExp)
FUNCTIONS: Final = (ast.FunctionDef, ast.AsyncFunctionDef)


class Use(NamedTuple):
    """A dotted name. It begins with a variable of the module, unless `level` is that of an import:
    0 for an absolute one, or the number of leading dots."""

    parts: tuple[str, ...]
    level: int | None = None
    is_called: bool = False
    is_argument: bool = False  # a whole argument of a step, whose record identifies the value


type Scope = Mapping[str, Sequence[Use]]
"""Local variables, each with the imports that assign it."""


class Reading(NamedTuple):
    """What some source says and uses. `attributes` may name methods of any class."""

    digest: str
    uses: list[Use]
    attributes: set[str]


def read(
    nodes: Sequence[object], scope: Scope, omitted: Container[ast.AST] = (), *, defers: bool
) -> Reading:
    """Read syntax trees, except the `omitted` nodes, among the local variables of `scope`."""
    uses: list[Use] = []
    attributes: set[str] = set()
    deferred: set[ast.AST] = set()
    arguments: set[ast.AST] = set()
    called: set[ast.AST] = set()
    pending = [(one, scope) for one in reversed(nodes) if isinstance(one, ast.AST)]
    steps = _steps_in([one for one, _ in pending]) if defers else {}
    while pending:  # a long chain of `elif` is too deep for recursion
        node, scope = pending.pop()
        is_target = isinstance(node, ast.Name) and isinstance(node.ctx, ast.Store)
        if is_target or node in deferred or node in omitted:
            continue
        if parts := dotted(node):
            attributes.update(parts[1:])
            uses += [
                Use(one.parts + parts[1:], one.level, node in called, node in arguments)
                for one in scope.get(parts[0], [Use(parts[:1])])
            ]
            continue
        match node:
            case ast.Attribute():
                attributes.add(node.attr)
            case ast.Call():
                called.add(node.func)
                if node in steps:
                    deferred.add(steps[node])
                    arguments.update(node.args, (one.value for one in node.keywords))
            case ast.FunctionDef() | ast.AsyncFunctionDef() | ast.Lambda():
                deferred.update(_deferred_locals(node, steps))
                outer, scope = scope, {**scope, **locals_of(node)}
                defaults = [*node.args.defaults, *filter(None, node.args.kw_defaults)]
                pending += [(one, outer) for one in defaults]
                deferred.add(node.args)
            case ast.ListComp() | ast.SetComp() | ast.DictComp() | ast.GeneratorExp():
                pending.append((node.generators[0].iter, scope))
                targets = [name for one in node.generators for name in _stored(one.target)]
                scope = {**scope, **dict.fromkeys(targets, ())}
        pending += [(one, scope) for one in reversed([*_children(node)])]
    return Reading(_digest(nodes, omitted, deferred), uses, attributes)


def unnamed(function: Definition) -> ast.Lambda:
    """Return a function's parameters and body, without its name and decorators."""
    body: object = function.body
    return ast.Lambda(function.args, body)  # type: ignore[arg-type]


def dotted(node: ast.AST) -> tuple[str, ...]:
    """Return the parts of a name such as `a.b.c`, or () for any other node."""
    parts: tuple[str, ...] = ()
    while isinstance(node, ast.Attribute):
        parts, node = (node.attr, *parts), node.value
    return (node.id, *parts) if isinstance(node, ast.Name) else ()


def imports_of(node: ast.AST) -> Iterator[tuple[str, Use]]:
    """Yield the variables that an import assigns, or "*", each with its origin."""
    if isinstance(node, ast.Import):
        for one in node.names:
            parts = tuple(one.name.split("."))
            yield one.asname or parts[0], Use(parts if one.asname else parts[:1], 0)
    elif isinstance(node, ast.ImportFrom):
        base = tuple(node.module.split(".")) if node.module else ()
        for one in node.names:
            parts = base if one.name == "*" else (*base, one.name)
            yield one.asname or one.name, Use(parts, node.level)


def locals_of(function: Definition) -> Scope:
    """Return the local variables of a function."""
    found: dict[str, list[Use]] = {}
    shared: list[str] = []
    pending = [*_children(function)]
    while pending:
        match node := pending.pop():
            case ast.Name(id=name, ctx=ast.Store()) | ast.arg(arg=name):
                found.setdefault(name, [])
            case ast.FunctionDef() | ast.AsyncFunctionDef() | ast.ClassDef():
                found.setdefault(node.name, [])
            case ast.Global():
                shared += node.names
            case ast.Import() | ast.ImportFrom():
                for name, use in imports_of(node):
                    found.setdefault(name, []).append(use)
            case _ if not isinstance(node, (ast.Lambda, *_COMPREHENSIONS)):
                pending += _children(node)
    return {name: uses for name, uses in found.items() if name not in shared}


def _stored(target: ast.AST) -> list[str]:
    return [one.id for one in ast.walk(target) if isinstance(one, ast.Name)]


def _children(node: ast.AST) -> Iterator[ast.AST]:
    for name, field in sorted(ast.iter_fields(node)):
        if name not in _IGNORED_FIELDS:
            found = field if isinstance(field, list) else [field]
            yield from (one for one in found if isinstance(one, ast.AST))


def _steps_in(trees: Sequence[ast.AST]) -> dict[ast.AST, ast.expr]:
    """Return the calls of `ctx.step` and `ctx.once`, each with its function."""
    nodes = [one for tree in trees for one in ast.walk(tree)]
    parameters = [one for one in nodes if isinstance(one, ast.arg) and one.annotation]
    annotated = {one.arg for one in parameters if "Context" in ast.unparse(one)}
    found: dict[ast.AST, ast.expr] = {}
    for node in nodes:
        match node:
            case ast.Call(ast.Attribute(owner, method), [first, *others]) if method in _DEFERRING:
                name = "".join(dotted(owner.func if isinstance(owner, ast.Call) else owner)[-1:])
                if name in annotated or name.lower().endswith(("ctx", "context")):
                    is_key = others and isinstance(first, ast.Constant | ast.JoinedStr)
                    found[node] = others[0] if is_key else first
    return found


def _deferred_locals(function: Definition, steps: Mapping[ast.AST, ast.expr]) -> Iterator[ast.AST]:
    """Yield the sources of the local variables that serve only as the functions of steps."""
    nodes = [*ast.walk(function)] if steps else []
    passed = Counter(one.id for one in map(steps.get, nodes) if isinstance(one, ast.Name))
    names = (one for one in nodes if isinstance(one, ast.Name) and isinstance(one.ctx, ast.Load))
    loaded = Counter(one.id for one in names if one.id in passed)
    only = {name for name, count in passed.items() if loaded[name] == count}
    for node in nodes[1:] if only else ():
        match node:
            case ast.FunctionDef() | ast.AsyncFunctionDef() if node.name in only:
                if not node.decorator_list:  # a decorator may hide it from `written_function`
                    yield node
            case (
                ast.Assign(targets=[ast.Name(id=name)], value=value)
                | ast.For(target=ast.Name(id=name), iter=value)
                | ast.comprehension(target=ast.Name(id=name), iter=value)
            ) if name in only:
                yield value


def _digest(
    nodes: Sequence[object], omitted: Container[ast.AST], deferred: Container[ast.AST]
) -> str:
    """Unlike `ast.dump`, this omits empty fields, which a new version of Python may add."""
    words: list[str] = []
    pending: list[object] = [[*nodes]]
    while pending:
        match pending.pop():
            case ast.Expr(value=ast.Constant()):  # a docstring
                pass
            case ast.Constant(value=constant):
                words.append(ascii(constant))
            case ast.AST() as node:
                if isinstance(node, FUNCTIONS) and node in deferred:
                    continue
                words.append(f"{type(node).__name__}(")
                pending.append(")")
                for name, field in sorted(ast.iter_fields(node), reverse=True):
                    if field and name not in _IGNORED_FIELDS:
                        is_list = isinstance(field, list)
                        if kept := [at for at in field if at not in omitted] if is_list else field:
                            pending += kept, f"{name}="
            case list(items):
                pending += reversed(items)
            case word:
                words.append(str(word))
    return hashlib.blake2b(" ".join(words).encode(), digest_size=8).hexdigest()
