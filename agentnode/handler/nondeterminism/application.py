"""The user's code that a handler reaches, as opposed to that of libraries."""

from __future__ import annotations

import ast
import contextlib
import functools
import inspect
import linecache
import re
import sysconfig
from types import FunctionType, MethodType
from typing import Final

from agentnode.handler.nondeterminism.names import CONTEXT, Function, Instance, member
from agentnode.handler.registry import Handler, RegistryForm
from agentnode.interpreter.functions import globals_of, place_of
from agentnode.interpreter.source import definition_of

MAX_FUNCTIONS: Final = 200  # that a scan reads for one handler
DURABLE: Final = frozenset(
    {
        *("step", "once", "now", "uuid", "random", "patched", "board", "call", "start", "on_exit"),
        *("wait", "wait_any", "sleep", "approve", "send", "broadcast", "publish", "reply"),
        *("receive", "receive_message", "receive_batch", "request"),
    }
)
DISMISSAL: Final = "# agentnode: ignore"
_DISMISSAL: Final = re.compile(r"#\s*agentnode:\s*ignore\b")
_BOARDS: Final = ("named", "of_workflow")  # these select a board
_MAX_WRAPPERS: Final = 16
_CACHE: Final = type(functools.cache(len))


class Application:
    """`entry` is the handler's function, or None if its source is not available."""

    def __init__(self, handler: Handler) -> None:
        # The application may be installed among its libraries.
        module = getattr(inspect.unwrap(handler.function), "__module__", None) or ""
        self.package = module.partition(".")[0]
        self.entry = entry = self.source_of(handler.function)
        if entry and isinstance(handler.form, RegistryForm) and len(entry.parameters) > 1:
            entry.bind(entry.parameters[-1].arg, CONTEXT)

    def source_of(self, called: object) -> Function | None:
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

    def helper_of(self, called: object) -> Function | None:
        """Return the user's function that a call is certain to run, with the call's arguments and
        outside a step. A library's decorator may make it a step, and a subclass may override it."""
        if type(called) is Function:
            return None if getattr(called.node, "decorator_list", None) else called
        function = called
        if type(called) is MethodType:
            function, owner = called.__func__, called.__self__
            if type(owner) is Instance and not owner.made_by and type.__subclasses__(owner.of):
                return None
        if type(function) is FunctionType:
            is_known = self._is_users(function) or globals_of(function) is vars(contextlib)
        else:
            is_known = type(function) is _CACHE or issubclass(type(function), type)
        return self.source_of(called) if is_known else None

    def _is_users(self, function: FunctionType) -> bool:
        package = str(globals_of(function).get("__name__")).partition(".")[0]
        if package in ("agentnode", "coord"):
            return False
        file, _ = place_of(function)
        is_installed = file.startswith(_library_folders()) or "-packages/" in file
        return package == self.package or not is_installed


@functools.cache
def _library_folders() -> tuple[str, ...]:
    paths = sysconfig.get_paths()
    return tuple({paths[name] for name in ("stdlib", "platstdlib", "purelib", "platlib")})


def is_passed_to_step(call: ast.Call, parents: dict[ast.AST, ast.AST]) -> bool:
    """The coroutine in `ctx.step(asyncio.wait_for, fetch(), 5)` runs inside the step."""
    match parents[call]:
        case ast.Call(func=ast.Attribute(attr="step" | "once")):
            return True
    return False


def durable_method(function: Function, call: ast.Call) -> str:
    """Return the name of the durable call that an expression makes, such as "step" or "board.set",
    and "" for any other call."""
    if not isinstance(call.func, ast.Attribute):
        return ""
    owner, name = call.func.value, call.func.attr
    if function.resolve(owner) is CONTEXT:
        return name if name in DURABLE or name in ("exec", "lock") else ""
    if isinstance(owner, ast.Name) and len(values := function.assigned_to(owner.id)) == 1:
        owner = values[0]
    if isinstance(owner, ast.Call) and isinstance(owner.func, ast.Attribute):
        owner = owner.func.value if owner.func.attr in _BOARDS else owner
    match owner:
        case ast.Attribute(attr="board") if function.resolve(owner.value) is CONTEXT:
            return "" if name in _BOARDS else f"board.{name}"
    return ""


def is_dismissed(function: Function, first: int, last: int | None) -> bool:
    """Return whether a comment on one of these lines dismisses a finding."""
    lines = linecache.getlines(function.file, function.globals)[first - 1 : last or first]
    return any(map(_DISMISSAL.search, lines))
