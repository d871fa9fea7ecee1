"""The search for mistakes that a run cannot notice: a clock or random value that a replay needs,
the order of a set in a durable call, and a durable call in a `finally` block.

It reads the source of a handler, and of the user's functions that it runs, including methods and
callbacks. A function that is passed to `ctx.step`, or to a library that may make it a step, is not
followed. A mistake fails the handler's new tasks, so when in doubt, it reports nothing."""

from __future__ import annotations

import ast
import asyncio
from collections.abc import Iterator
from typing import Final, NamedTuple

from agentnode.base.hash_seed import has_fixed_hash_seed
from agentnode.base.logs import get_logger
from agentnode.handler.logged import is_only_logged
from agentnode.handler.nondeterminism.application import (
    DISMISSAL,
    DURABLE,
    MAX_FUNCTIONS,
    Application,
    durable_method,
    is_dismissed,
    is_passed_to_step,
)
from agentnode.handler.nondeterminism.expressions import Use
from agentnode.handler.nondeterminism.flow import uses_in
from agentnode.handler.nondeterminism.names import CONTEXT, Function, context_attribute, member
from agentnode.handler.nondeterminism.sources import SECRET, is_adapter, replacement_for
from agentnode.handler.nondeterminism.varying import ORDER
from agentnode.handler.registry import Handler, Registry

_CALL_BACK: Final = ("map", "filter", "sorted", "sort", "min", "max", "reduce", "to_thread")
# Skipping one of these loses nothing.
_ONLY_READ: Final = ("now", "uuid", "random", "patched", "board.get", "board.entry", "board.list")
_SEES_CANCELLATION: Final = ("is_cancelled", "cancelled", "cancelling")
_IF_INTENDED: Final = f"If this is intended, add `{DISMISSAL}` to the line"
_FINALLY: Final = (
    "{}:{}: handler {!r} calls ctx.{} in a `finally` block, which does not make durable calls when"
    " the task is cancelled or times out. Register a cleanup task with ctx.on_exit before you"
    " acquire the resource, and give the handler `clean_up_after_ms`. {}"
)
_TIMEOUT: Final = (
    "{}: handler {!r} waits for an event or a queue with an asyncio timeout. Its expiry is not"
    " recorded, so each replay waits that long again, which stalls the run. Race the wait against"
    " ctx.sleep instead: make each a task, await asyncio.wait(tasks,"
    " return_when=asyncio.FIRST_COMPLETED), and cancel the other task"
)


class Findings(NamedTuple):
    """Each text starts with its place. `mistakes` fail new tasks, and `warnings` only slow runs.
    A handler that `only_logs_attempt` may read `ctx.attempt` outside a step."""

    mistakes: tuple[str, ...] = ()
    warnings: tuple[str, ...] = ()
    only_logs_attempt: bool = False


def findings_in(handler: Handler) -> Findings:
    """Scan a handler."""
    try:
        return _Scan(handler).findings()
    except Exception as error:  # an unusual program must still run
        get_logger("agentnode").debug("handler not scanned", type=handler.name, error=error)
        return Findings()


def scan(registry: Registry, handler: Handler) -> Findings:
    """Scan a handler, and keep the findings for the tasks that the registry runs."""
    found = findings_in(handler)
    registry._findings[handler.name] = found
    return found


def _varying_value(handler: Handler, use: Use) -> str:
    read, awaited = use.read, "await " if handler.is_async else ""
    place = f"{read.function.file}:{read.node.lineno}"
    if read.replacement == ORDER:
        return (
            f"{place}: handler {handler.name!r} iterates over a set of strings, and its order"
            f" {use.effect} at {use.place}. A replay in another process would get a different"
            " order. Use `sorted(...)`, or give all workers the same PYTHONHASHSEED, as"
            f" `agentnode run` does. If the order does no harm, add `{DISMISSAL}` to the line"
        )
    assert isinstance(read.node, ast.Call)
    remedy = f"Use `{awaited}ctx.{read.replacement}()`, or move the call into a step"
    if read.replacement == SECRET:
        remedy = (
            "Move the call into a step, or use `ctx.uuid()` or `ctx.random()` if it is no secret"
        )
    return (
        f"{place}: handler {handler.name!r} calls"
        f" {ast.unparse(read.node.func)}() outside a step, and the value {use.effect} at"
        f" {use.place}. A replay would get a different value. {remedy}. If a different value"
        f" does no harm, and never reaches a durable call, add `{DISMISSAL}` to the line"
    )


class _Scan:
    """Visits each function that one handler runs outside its steps."""

    def __init__(self, handler: Handler) -> None:
        self._handler = handler
        self._timeouts: dict[str, None] = {}  # their places
        self._skipped: dict[str, None] = {}  # the mistakes in `finally` blocks
        self._is_durable = self._has_reads = self._may_clean_up = False
        self._attempts: set[bool] = set()  # whether a read of `ctx.attempt` is only logged
        self._seen: set[tuple[ast.AST, ast.Call | None, bool]] = set()
        self._application = application = Application(handler)
        if application.entry is not None:
            self._visit(application.entry)

    def findings(self) -> Findings:
        handler, application = self._handler, self._application
        mistakes: dict[ast.expr, str] = {}
        may_vary = self._has_reads or (self._is_durable and not has_fixed_hash_seed())
        if may_vary and application.entry is not None:
            for use in uses_in(application, application.entry):
                mistakes.setdefault(use.read.node, _varying_value(handler, use))
        if self._skipped:
            middleware = filter(None, map(application.source_of, handler.middleware))
            self._may_clean_up |= any(map(_mentions_cleanup, middleware))
        timeouts = self._timeouts if self._is_durable else ()
        return Findings(
            (*mistakes.values(), *(() if self._may_clean_up else self._skipped)),
            tuple(_TIMEOUT.format(one, handler.name) for one in timeouts),
            self._attempts == {True},
        )

    def _visit(
        self,
        function: Function,
        made_by: tuple[Function, ast.Call] | None = None,
        *,
        in_finally: bool = False,
    ) -> None:
        has_callback = made_by and any(map(self._application.source_of, _arguments(*made_by)))
        key = function.node, made_by[1] if made_by and has_callback else None, in_finally
        if key in self._seen:
            return
        if len(self._seen) >= MAX_FUNCTIONS:
            self._may_clean_up = True
            self._attempts.add(False)
            return
        self._seen.add(key)
        function.infer_parameters(made_by)
        self._is_durable |= any(self._durable_uses(function, function.parents))
        self._may_clean_up |= _mentions_cleanup(function)
        cleanup = dict(_finally_calls(function))
        for node in function.nodes:
            if isinstance(node, ast.Call):
                is_skipped = cleanup.get(node, in_finally)
                is_skipped = is_skipped and not is_dismissed(function, node.lineno, node.end_lineno)
                self._visit_call(function, node, in_finally=is_skipped)
            elif isinstance(node, ast.Attribute) and context_attribute(function, node) == "attempt":
                self._attempts.add(is_only_logged(node, function.parents))

    def _visit_call(self, function: Function, node: ast.Call, *, in_finally: bool) -> None:
        parents, source_of = function.parents, self._application.source_of
        called, method = function.resolve(node.func), durable_method(function, node)
        if in_finally and method and method not in _ONLY_READ:
            place = function.file, node.lineno
            self._skipped[_FINALLY.format(*place, self._handler.name, method, _IF_INTENDED)] = None
        if _is_unrecorded_timeout(called, node, function):
            self._timeouts[f"{function.file}:{node.lineno}"] = None
        helper = source_of(called)
        if not method and any(one is CONTEXT for one in _arguments(function, node)):
            # Unknown code may register a cleanup or read the attempt, and so may an object that
            # keeps the context.
            is_known = is_adapter(called) or (helper and not issubclass(type(called), type))
            if not is_known:
                self._may_clean_up = True
                self._attempts.add(False)
        if replacement_for(called, len(node.args) + len(node.keywords)):
            self._has_reads = True
        elif helper is not None:
            is_async = isinstance(helper.node, ast.AsyncFunctionDef)
            if not (is_async and is_passed_to_step(node, parents)):
                self._visit(helper, (function, node), in_finally=in_finally)
        elif not (called is asyncio.to_thread and is_passed_to_step(node, parents)):
            calls_back = ast.unparse(node.func).rpartition(".")[2] in _CALL_BACK
            callbacks = _arguments(function, node) if calls_back else []
            for one in filter(None, map(source_of, [*callbacks, member(called, "__post_init__")])):
                self._visit(one, in_finally=in_finally)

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


def _mentions_cleanup(function: Function) -> bool:
    return any(getattr(one, "attr", "") == "on_exit" for one in function.parents)


def _finally_calls(function: Function) -> Iterator[tuple[ast.Call, bool]]:
    """Yield each call in a `finally` block, and whether a cancellation skips it unnoticed."""
    for node in function.nodes:
        if isinstance(node, ast.Try | ast.TryStar) and node.finalbody:
            inside = [one for statement in node.finalbody for one in ast.walk(statement)]
            before = (node.orelse or node.handlers or node.body)[-1]
            is_known = is_dismissed(
                function, (before.end_lineno or 0) + 1, node.finalbody[0].lineno - 1
            ) or any(getattr(one, "attr", "") in _SEES_CANCELLATION for one in inside)
            yield from ((one, not is_known) for one in inside if isinstance(one, ast.Call))


def _is_unrecorded_timeout(called: object, call: ast.Call, function: Function) -> bool:
    """Return whether a call puts a timeout on `event.wait()` or `queue.get()`."""
    inside: list[ast.AST] = [*call.args[:1]] if called is asyncio.wait_for else []
    if called is asyncio.timeout and isinstance(item := function.parents[call], ast.withitem):
        block = ast.walk(function.parents[item])
        inside = [one.value for one in block if isinstance(one, ast.Await)]
    return any(ast.unparse(one).endswith((".wait()", ".get()")) for one in inside)
