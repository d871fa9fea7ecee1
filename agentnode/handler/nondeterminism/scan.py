"""The search for handlers that read the clock or a random source outside their steps.

It reads the source of a handler, and of the user's functions that it runs, including methods and
callbacks. A function that is passed to `ctx.step`, or to a library that may make it a step, is not
followed. When in doubt, it reports nothing."""

from __future__ import annotations

import ast
import asyncio
from collections.abc import Iterable, Iterator
from typing import Final, NamedTuple

from agentnode.base.logs import get_logger
from agentnode.handler.nondeterminism.application import (
    DURABLE,
    MAX_FUNCTIONS,
    Application,
    is_passed_to_step,
)
from agentnode.handler.nondeterminism.mutations import outer_changes
from agentnode.handler.nondeterminism.names import (
    CONTEXT,
    Function,
    member,
)
from agentnode.handler.nondeterminism.sources import SECRET, replacement_for
from agentnode.handler.registry import Handler, Registry

_SHOWN_PLACES: Final = 5
# A value that only reaches these functions cannot change the path of a replay.
_SINKS: Final = frozenset(
    {"print", "debug", "info", "warning", "error", "exception", "critical", "observe", "sleep"}
)
_CALL_BACK: Final = ("map", "filter", "sorted", "sort", "min", "max", "reduce", "to_thread")
_TIMEOUT: Final = (
    "{}: handler {!r} waits for an event or a queue with an asyncio timeout. Its expiry is not"
    " recorded, so each replay waits that long again, which stalls the run. Race the wait against"
    " ctx.sleep instead: make each a task, await asyncio.wait(tasks,"
    " return_when=asyncio.FIRST_COMPLETED), and cancel the other task"
)
_VARIABLE: Final = (
    "{}:{}: a step changes the variable {!r}, which its handler reads. That is not recorded, so a"
    " resumed run can lose the change. Return the data from the step, unless it is only a cache or"
    " a statistic"
)


class _Read(NamedTuple):
    call: str
    place: str
    replacement: str


def nondeterminism_warnings(registry: Registry, *, with_variables: bool = False) -> list[str]:
    """Return the warnings for handlers that make durable calls, and depend on the clock or a random
    source outside them. `with_variables` adds those about global variables, which may be caches."""
    found = []
    for handler in registry:
        try:
            scan = _Scan(handler)
        except Exception as error:  # an unusual program must not keep its worker from starting
            get_logger("agentnode").debug("handler not scanned", type=handler.name, error=error)
            continue
        if scan.is_durable:
            found += [_warning(handler, scan.reads)] if scan.reads else []
            found += [_TIMEOUT.format(one, handler.name) for one in scan.timeouts if handler.strict]
            found += scan.lost_changes() if with_variables and handler.strict else []
    return found


def _warning(handler: Handler, reads: list[_Read]) -> str:
    first, *others = dict.fromkeys(reads)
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


class _Scan:
    """The `reads` of one handler, and whether it makes durable calls."""

    def __init__(self, handler: Handler) -> None:
        self.reads: list[_Read] = []
        self.timeouts: dict[str, None] = {}  # their places
        self.is_durable = False
        self._variables: set[tuple[str, int]] = set()  # those read: their names and values' IDs
        self._steps: list[Function] = []
        self._seen: set[tuple[ast.AST, ast.Call | None]] = set()
        self._application = application = Application(handler)
        if application.entry is not None:
            self._visit(application.entry)

    def lost_changes(self) -> Iterable[str]:
        """Return a warning for each global variable that a step changes and the handler reads."""
        return {
            name: _VARIABLE.format(step.file, line, name)
            for step in self._steps
            for name, line in outer_changes(step)
            if (name, id(step.globals.get(name))) in self._variables and not step.captures(name)
        }.values()

    def _visit(self, function: Function, made_by: tuple[Function, ast.Call] | None = None) -> None:
        has_callback = made_by and any(map(self._application.source_of, _arguments(*made_by)))
        key = function.node, made_by[1] if made_by and has_callback else None
        if key in self._seen or len(self._seen) >= MAX_FUNCTIONS:
            return
        self._seen.add(key)
        function.infer_parameters(made_by)
        self.is_durable |= any(self._durable_uses(function, function.parents))
        for node in function.nodes:
            if isinstance(node, ast.Call):
                self._visit_call(function, node)
            elif isinstance(node, ast.Name) and _is_read_of_global(node, function):
                self._variables.add((node.id, id(function.globals[node.id])))

    def _visit_call(self, function: Function, node: ast.Call) -> None:
        parents, place = function.parents, f"{function.file}:{node.lineno}"
        called, source_of = function.resolve(node.func), self._application.source_of
        if getattr(node.func, "attr", "") in ("step", "once"):
            self._steps += filter(None, map(source_of, _arguments(function, node)[:2]))
        if _is_unrecorded_timeout(called, node, function):
            self.timeouts[place] = None
        if not _gets_context(node, function) and _is_only_reported(node, function, parents):
            return
        if replacement := replacement_for(called, len(node.args) + len(node.keywords)):
            self.reads.append(_Read(ast.unparse(node.func), place, replacement))
        elif (helper := source_of(called)) is not None:
            is_async = isinstance(helper.node, ast.AsyncFunctionDef)
            if not (is_async and is_passed_to_step(node, parents)):
                self._visit(helper, (function, node))
        elif not (called is asyncio.to_thread and is_passed_to_step(node, parents)):
            calls_back = ast.unparse(node.func).rpartition(".")[2] in _CALL_BACK
            callbacks = _arguments(function, node) if calls_back else []
            for one in filter(None, map(source_of, [*callbacks, member(called, "__post_init__")])):
                self._visit(one)

    def _durable_uses(self, function: Function, parents: dict[ast.AST, ast.AST]) -> Iterator[bool]:
        """Yield whether each use of the context may be a durable call. One that is stored or passed
        to unknown code counts."""
        for node, parent in parents.items():
            is_read = isinstance(node, ast.Name) and isinstance(node.ctx, ast.Load)
            if not (is_read or isinstance(node, ast.Call)) or function.resolve(node) is not CONTEXT:
                continue
            user = parents[parent] if isinstance(parent, ast.keyword) else parent
            if isinstance(user, ast.Attribute):
                yield user.attr in DURABLE
            elif isinstance(user, ast.Call):
                helper = self._application.source_of(function.resolve(user.func))
                yield helper is None or not helper.takes_context
            elif isinstance(user, ast.Assign):
                yield not isinstance(user.targets[0], ast.Name)


def _arguments(function: Function, call: ast.Call) -> list[object]:
    return [*map(function.resolve, [*call.args, *(one.value for one in call.keywords)])]


def _gets_context(call: ast.Call, function: Function) -> bool:
    return any(one is CONTEXT for one in _arguments(function, call))


def _is_read_of_global(node: ast.Name, function: Function) -> bool:
    if node.id not in function.globals or function.binder_of(node.id):
        return False
    only_adds = getattr(function.parents[node], "attr", "") in ("append", "add", "extend")
    return not (only_adds or _is_only_reported(node, function, function.parents))


def _is_unrecorded_timeout(called: object, call: ast.Call, function: Function) -> bool:
    """Return whether a call puts a timeout on `event.wait()` or `queue.get()`."""
    inside: list[ast.AST] = [*call.args[:1]] if called is asyncio.wait_for else []
    if called is asyncio.timeout and isinstance(item := function.parents[call], ast.withitem):
        block = ast.walk(function.parents[item])
        inside = [one.value for one in block if isinstance(one, ast.Await)]
    return any(ast.unparse(one).endswith((".wait()", ".get()")) for one in inside)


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
