"""The search for handlers that read the clock or a random source outside their steps.

It reads the source of a handler, and of the user's functions that it calls directly. A function
that is only passed on, as to `ctx.step`, is not followed. When in doubt, it reports nothing."""

from __future__ import annotations

import ast
import functools
import inspect
import sysconfig
from collections.abc import Iterator
from types import FunctionType, MethodType
from typing import Final, NamedTuple

from agentnode.base.logs import get_logger
from agentnode.handler.nondeterminism.names import (
    CONTEXT,
    Function,
    Instance,
    definition_of,
    member,
)
from agentnode.handler.nondeterminism.sources import SECRET, replacement_for
from agentnode.handler.registry import Handler, Registry, RegistryForm

_MAX_FUNCTIONS: Final = 200  # for one handler
_MAX_WRAPPERS: Final = 16
_SHOWN_PLACES: Final = 5
_DURABLE: Final = frozenset(
    {
        *("step", "once", "now", "uuid", "random", "patched", "board", "call", "start"),
        *("wait", "wait_any", "sleep", "approve", "send", "broadcast", "publish", "reply"),
        *("receive", "receive_message", "receive_batch", "request"),
    }
)
# A value that only reaches these functions cannot change the path of a replay.
_SINKS: Final = frozenset(
    {"print", "debug", "info", "warning", "error", "exception", "critical", "observe", "sleep"}
)


class _Read(NamedTuple):
    call: str
    place: str
    replacement: str


def nondeterminism_warnings(registry: Registry) -> list[str]:
    """Return one warning for each handler that makes durable calls, and reads the clock or a random
    source outside them."""
    found = []
    for handler in registry:
        try:
            scan = _Scan(handler)
        except Exception as error:  # an unusual program must not keep its worker from starting
            get_logger("agentnode").debug("handler not scanned", type=handler.name, error=error)
        else:
            found += [_warning(handler, scan.reads)] if scan.reads and scan.is_durable else []
    return found


def _warning(handler: Handler, reads: list[_Read]) -> str:
    first, *others = reads
    awaited = "await " if handler.is_async else ""
    remedy = f"Use `{awaited}ctx.{first.replacement}()`, or move the call into a step"
    if first.replacement == SECRET:
        remedy = (
            "Move the call into a step, or use `ctx.uuid()` or `ctx.random()` if it is no secret"
        )
    more = ", ".join(f"{one.call}() at {one.place}" for one in others[:_SHOWN_PLACES])
    return (
        f"{first.place}: handler {handler.name!r} calls {first.call}() outside a step, so each"
        f" replay gets a different value, which can repeat steps or park the run. {remedy}"
        + (f". The same applies to {more}" if more else "")
    )


@functools.cache
def _library_folders() -> tuple[str, ...]:
    paths = sysconfig.get_paths()
    return tuple({paths[name] for name in ("stdlib", "platstdlib", "purelib", "platlib")})


class _Scan:
    """The `reads` of one handler, and whether it makes durable calls."""

    def __init__(self, handler: Handler) -> None:
        self.reads: list[_Read] = []
        self.is_durable = False
        self._seen: set[ast.AST] = set()
        # The application may be installed among its libraries.
        module = getattr(inspect.unwrap(handler.function), "__module__", None) or ""
        self._package = module.partition(".")[0]
        function = self._source_of(handler.function)
        if function is not None:
            if isinstance(handler.form, RegistryForm) and len(function.parameters) > 1:
                function.bind(function.parameters[-1].arg, CONTEXT)
            self._visit(function)

    def _source_of(self, called: object) -> Function | None:
        """Return the user's function that a call runs, looking through libraries' decorators."""
        owner = None
        for _ in range(_MAX_WRAPPERS):
            if called is None or type(called) is Function:
                return called
            if type(called) is MethodType:
                owner, called = called.__self__, called.__func__
            elif type(called) is functools.partial:
                called = called.func
            elif type(called) is FunctionType and self._is_users(called):
                node = definition_of(called)
                return None if node is None else Function(node, called, owner)
            elif issubclass(type(called), type):
                called = member(Instance(called), "__init__")  # type: ignore[arg-type]
            else:
                wrapped = member(called, "__wrapped__")
                is_plain = wrapped is not None or type(called) is FunctionType
                called = wrapped if is_plain else member(called, "__call__")
        return None

    def _is_users(self, function: FunctionType) -> bool:
        package = str(function.__globals__.get("__name__")).partition(".")[0]
        if package in ("agentnode", "coord"):
            return False
        file = function.__code__.co_filename
        is_installed = file.startswith(_library_folders()) or "-packages/" in file
        return package == self._package or not is_installed

    def _visit(self, function: Function) -> None:
        if function.node in self._seen or len(self._seen) >= _MAX_FUNCTIONS:
            return
        self._seen.add(function.node)
        parents = {
            child: node for node in ast.walk(function.node) for child in ast.iter_child_nodes(node)
        }
        self.is_durable |= any(self._durable_uses(function, parents))
        for node in function.nodes:
            if not isinstance(node, ast.Call):
                continue
            called = function.resolve(node.func)
            replacement = replacement_for(called, len(node.args) + len(node.keywords))
            if replacement:
                if not _is_only_reported(node, function, parents):
                    place = f"{function.file}:{node.lineno}"
                    self.reads.append(_Read(ast.unparse(node.func), place, replacement))
            elif (helper := self._source_of(called)) is not None:
                is_async = isinstance(helper.node, ast.AsyncFunctionDef)
                if is_async and _is_passed_to_step(node, parents):
                    continue
                if _gets_context(node, function) or not _is_only_reported(node, function, parents):
                    self._visit(helper)

    def _durable_uses(self, function: Function, parents: dict[ast.AST, ast.AST]) -> Iterator[bool]:
        """Yield whether each use of the context may be a durable call. One that is stored or passed
        to unknown code counts."""
        for node, parent in parents.items():
            is_read = isinstance(node, ast.Name) and isinstance(node.ctx, ast.Load)
            if not (is_read or isinstance(node, ast.Call)) or function.resolve(node) is not CONTEXT:
                continue
            user = parents[parent] if isinstance(parent, ast.keyword) else parent
            if isinstance(user, ast.Attribute):
                yield user.attr in _DURABLE
            elif isinstance(user, ast.Call):
                helper = self._source_of(function.resolve(user.func))
                yield helper is None or not helper.takes_context
            elif isinstance(user, ast.Assign):
                yield not isinstance(user.targets[0], ast.Name)


def _gets_context(call: ast.Call, function: Function) -> bool:
    arguments = [*call.args, *(one.value for one in call.keywords)]
    return any(function.resolve(one) is CONTEXT for one in arguments)


def _is_passed_to_step(call: ast.Call, parents: dict[ast.AST, ast.AST]) -> bool:
    """The coroutine in `ctx.step(asyncio.wait_for, fetch(), 5)` runs inside the step."""
    match parents[call]:
        case ast.Call(func=ast.Attribute(attr="step" | "once")):
            return True
    return False


def _is_only_reported(
    node: ast.AST, function: Function, parents: dict[ast.AST, ast.AST], depth: int = 0
) -> bool:
    """Return whether a value is only logged or slept for, directly or through a few variables."""
    while True:
        parent = parents.get(node)
        match parent:
            case ast.Call(func=ast.Attribute(attr=name, value=owner)) if node is not parent.func:
                is_of_context = function.resolve(owner) is CONTEXT
                if name in _SINKS or is_of_context:
                    return not is_of_context
            case ast.Call(func=ast.Name(id=name)) if name in _SINKS and node is not parent.func:
                return True
            case ast.Assign(targets=[ast.Name(id=name)]) if depth < 2:
                uses = [
                    one
                    for one in parents
                    if isinstance(one, ast.Name) and one.id == name and type(one.ctx) is ast.Load
                ]
                return bool(uses) and all(
                    _is_only_reported(one, function, parents, depth + 1) for one in uses
                )
        if isinstance(parent, ast.Await) or not isinstance(parent, ast.expr | ast.keyword):
            return False
        if isinstance(parent, ast.Call) and _gets_context(parent, function):
            return False
        node = parent
