"""The search for code that the replay rules reject when it runs.

It reads the source of a handler, of its steps, and of the user's functions that they call directly.
A run finds more, such as an outcome that would not come back equal."""

from __future__ import annotations

import ast
import asyncio
import functools
from collections.abc import Mapping
from typing import Final, NamedTuple, cast

from agentnode.base.logs import get_logger
from agentnode.base.service_classes import service_remedy
from agentnode.handler.logged import is_only_logged
from agentnode.handler.nondeterminism.application import (
    DURABLE,
    MAX_FUNCTIONS,
    Application,
    is_passed_to_step,
)
from agentnode.handler.nondeterminism.mutations import mutations_of
from agentnode.handler.nondeterminism.names import (
    CONTEXT,
    Function,
    arguments_of,
    context_attribute,
    member,
)
from agentnode.handler.registry import Handler, Registry

_CHECKPOINTS: Final = ("checkpoint", "checkpoint_json", "save_checkpoint")
_CHECKPOINT: Final = (
    "a checkpoint is used outside a step, in a handler with durable calls or durable output. Use it"
    " inside a step, or start each round with ctx.restart"
)
_ATTEMPT: Final = (
    "ctx.attempt is read outside a step, in a handler with durable calls or durable output. Read it"
    " inside a step or directly in a call that logs it, or retry a step with ctx.retrying"
)
_BRANCHES: Final = (ast.If, ast.IfExp, ast.Match, ast.ExceptHandler)
_SDK: Final = "agentnode.sdk."


class Rejection(NamedTuple):
    """`text` says what the code at `place` does, and how to correct it. It `is_certain` if a
    run stops whenever it gets there."""

    place: str
    text: str
    is_certain: bool


def rejections_in(registry: Registry) -> list[Rejection]:
    """Return what the replay rules would reject in the handlers, each place only once."""
    found: dict[tuple[str, str], Rejection] = {}
    for handler in registry:
        try:
            rejections = _Scan(handler).found
        except Exception as error:  # an unusual program must not fail the check
            get_logger("agentnode").debug("handler not scanned", type=handler.name, error=error)
            continue
        for one in sorted(rejections, key=lambda one: not one.is_certain):
            found.setdefault((one.place, one.text), one)
    return list(found.values())


class _Site(NamedTuple):
    function: Function
    node: ast.stmt | ast.expr

    @property
    def is_conditional(self) -> bool:
        """True if the function may end without executing the node."""
        function, node = self.function, cast(ast.AST, self.node)
        while (parent := function.parents.get(node)) is not None:
            if isinstance(parent, _BRANCHES) and node is not getattr(parent, "test", None):
                return True
            node = parent
        returns = (one for one in function.nodes if isinstance(one, ast.Return))
        return any((one.end_lineno or 0) < self.node.lineno for one in returns)


class _Scan:
    """What was `found` in one handler."""

    def __init__(self, handler: Handler) -> None:
        self.found: list[Rejection] = []
        self._application = Application(handler)
        self._seen: set[tuple[ast.AST, bool]] = set()
        self._checkpoints: list[_Site] = []
        self._attempts: list[_Site] = []
        self._calls: list[_Site] = []
        self._is_patched = False  # a branch may only serve runs that began under the default rules
        if (entry := self._application.entry) is not None:
            self._visit(entry, in_step=False)
            has_output = handler.durable_output
            self._judge_uses(self._checkpoints, _CHECKPOINT, entry, has_output=has_output)
            self._judge_uses(self._attempts, _ATTEMPT, entry, has_output=has_output)

    def _add(self, site: _Site, text: str, *, is_certain: bool = True) -> None:
        is_certain = is_certain and not self._may_be_old_code(site)
        self.found.append(Rejection(f"{site.function.file}:{site.node.lineno}", text, is_certain))

    def _may_be_old_code(self, site: _Site) -> bool:
        is_own = site.function is self._application.entry
        return self._is_patched and (site.is_conditional or not is_own)

    def _visit(self, function: Function, *, in_step: bool) -> None:
        if (function.node, in_step) in self._seen or len(self._seen) >= MAX_FUNCTIONS:
            return
        self._seen.add((function.node, in_step))
        uses = [(one, context_attribute(function, one)) for one in function.nodes]
        self._is_patched |= any(name == "patched" for _, name in uses)
        for node, name in uses:
            if isinstance(node, ast.Call):
                self._visit_call(_Site(function, node), node, in_step=in_step)
            elif isinstance(node, ast.Attribute) and not in_step:
                self._visit_attribute(_Site(function, node), name)

    def _visit_attribute(self, site: _Site, name: str) -> None:
        if name == "attempt" and not is_only_logged(site.node, site.function.parents):
            self._attempts.append(site)
        elif name in _CHECKPOINTS:
            self._checkpoints.append(site)
        elif name in DURABLE:
            self._calls.append(site)

    def _visit_call(self, site: _Site, call: ast.Call, *, in_step: bool) -> None:
        function = site.function
        if (method := context_attribute(function, call.func)) in ("step", "once"):
            self._visit_step(site, call, is_effect=method == "once")
        elif not in_step and (remedy := _missing_key(function, call)):
            text = (
                f"{ast.unparse(call.func)}() is called outside a step, so every replay repeats it"
            )
            self._add(site, f"{text}. Use ctx.start or ctx.call, or {remedy}")
        elif (helper := self._application.source_of(function.resolve(call.func))) is not None:
            for name, value in arguments_of(helper, call.args, call.keywords).items():
                if function.resolve(value) is CONTEXT:
                    helper.bind(name, CONTEXT)
            is_async = isinstance(helper.node, ast.AsyncFunctionDef)
            self._visit(
                helper, in_step=in_step or (is_async and is_passed_to_step(call, function.parents))
            )

    def _visit_step(self, site: _Site, call: ast.Call, *, is_effect: bool) -> None:
        caller, args = site.function, list(call.args)
        keywords = [one for one in call.keywords if one.arg != "key"]
        has_key = any(one.arg in ("key", None) for one in call.keywords)
        if is_effect and not has_key:
            del args[:1]  # the effect's name
        if args and caller.resolve(args[0]) is asyncio.to_thread:
            del args[0]
        match args:
            case [ast.Call() as first, *rest] if caller.resolve(first.func) is functools.partial:
                args, keywords = [*first.args, *rest], [*first.keywords, *keywords]
        step = self._application.source_of(caller.resolve(args[0])) if args else None
        if step is None:
            return
        if isinstance(step.node, ast.Lambda) and not (has_key or is_effect):
            self._add(site, 'a step is a lambda without a key. Pass key="...", or a named function')
        given = {
            name: (caller, one) for name, one in arguments_of(step, args[1:], keywords).items()
        }
        for one in mutations_of(step, given, self._application):
            change = _Site(step, one.node)
            is_certain = one.is_certain and not (
                change.is_conditional or self._may_be_old_code(site)
            )
            text = (
                f"a step changes {one.what}, which a replay would not do. Return the new value, and"
                " apply it in the handler"
            )
            if one.owner is not None:
                changed = one.node.func.value if isinstance(one.node, ast.Call) else one.node  # type: ignore[attr-defined]
                text += f". The change is to {ast.unparse(changed)}. {service_remedy(one.owner)}"
            self.found.append(Rejection(f"{step.file}:{one.node.lineno}", text, is_certain))
        self._visit(step, in_step=True)

    def _judge_uses(
        self, uses: list[_Site], text: str, entry: Function, *, has_output: bool
    ) -> None:
        """A use and a call may be in different branches, unless one of them is always executed."""
        if not uses or not (self._calls or has_output):
            return
        sites = (*uses, *self._calls)
        self._add(
            uses[0],
            text,
            is_certain=has_output
            or any(one.function is entry and not one.is_conditional for one in sites),
        )


def _missing_key(function: Function, call: ast.Call) -> str:
    """Return how to give a key to a call that submits a task or starts a workflow without one."""
    if not isinstance(call.func, ast.Attribute) or call.func.attr not in ("submit", "map", "start"):
        return ""
    target, options = call.func.value, {one.arg for one in call.keywords}
    if call.func.attr != "start":
        options = set()
        while isinstance(target, ast.Call) and getattr(target.func, "attr", "") == "options":
            options |= {one.arg for one in target.keywords}
            target = target.func.value  # type: ignore[attr-defined]
    declared = function.resolve(target)
    if not type(declared).__module__.startswith(_SDK) or None in options:
        return ""
    if call.func.attr == "start":
        return "" if "id" in options else "pass id="
    defaults = member(declared, "_options")
    is_task = member(declared, "submit") is not None and isinstance(defaults, Mapping)
    if not is_task or "idempotency_key" in {*options, *defaults}:  # type: ignore[misc]
        return ""
    return "set the option idempotency_key"
