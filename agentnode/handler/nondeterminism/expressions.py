"""Follows clock and random values through expressions. `flow` does that for statements."""

from __future__ import annotations

import abc
import ast
import asyncio
import functools
import sys
from collections.abc import Iterable, Sequence
from types import MethodType
from typing import Final, NamedTuple

from agentnode.base.hash_seed import has_fixed_hash_seed
from agentnode.handler.nondeterminism import sets
from agentnode.handler.nondeterminism.application import (
    Application,
    durable_method,
    is_dismissed,
    is_passed_to_step,
)
from agentnode.handler.nondeterminism.names import CONTEXT, Function, arguments_of
from agentnode.handler.nondeterminism.paths import Fork, Path, Variable
from agentnode.handler.nondeterminism.sources import (
    CHOICES,
    DRAWS,
    VIEWS,
    fields_of,
    is_adapter,
    is_computation,
    is_plain_collection,
    is_serializer,
    replacement_for,
)
from agentnode.handler.nondeterminism.varying import (
    DATA,
    ORDER,
    UNKNOWN,
    Read,
    Strings,
    Value,
    computed,
    container,
    earliest,
    either,
    holding,
)

# These pass their keywords to the user's function. For other durable calls, a limit is not data.
_PASS_KEYWORDS: Final = ("step", "once", "call", "start", "on_exit")
_LIMITS: Final = ("timeout_ms", "wait_ms", "quiet_ms", "max_wait_ms")
_EQUALITY: Final = {ast.Eq: True, ast.Is: True, ast.NotEq: False, ast.IsNot: False}
_COPIES: Final = ("copy", "model_copy", "model_dump", "model_dump_json", "_asdict")


class Use(NamedTuple):
    """`effect` says what the value of a `read` does at a line of a file."""

    read: Read
    effect: str
    place: str


class _Arguments(NamedTuple):
    by_position: list[Value]
    by_name: dict[object, Value]

    @property
    def all(self) -> list[Value]:
        return [*self.by_position, *self.by_name.values()]


def is_literal(node: ast.AST | None) -> bool:
    """Return whether an expression is a literal string, number or truth value."""
    return isinstance(node, ast.Constant) and node.value is not None


class Expressions(abc.ABC):
    """Evaluates the expressions of the current `function` on the current `path`."""

    def __init__(self, application: Application, entry: Function) -> None:
        self.function, self.path = entry, Path()
        self.uses: list[Use] = []
        self.forks: list[Fork] = []
        self._application = application
        self._reads = 0
        self._seeded: list[object] = []  # the shared generators that the handler has seeded

    @abc.abstractmethod
    def follow(self, function: Function, arguments: dict[str, Value]) -> Value:
        """Return the result of calling one of the user's functions."""

    def use(self, read: Read, function: Function, node: ast.stmt | ast.expr, effect: str) -> None:
        """Report that a replay needs the value of a read."""
        if not is_dismissed(function, node.lineno, node.lineno):
            self.uses.append(Use(read, effect, f"{function.file}:{node.lineno}"))

    def fork(self, node: ast.stmt | ast.expr, test: Value, arms: int) -> Fork | None:
        """Return the fork for a branch, if its test varies."""
        if test.read is None or not test.decides:
            return None
        actions = [set[str]() for _ in range(arms)]
        self.forks.append(
            Fork(self.function, node, test.read, self.path.is_stale(test.read), actions)
        )
        return self.forks[-1]

    def conclude(self, node: ast.stmt | ast.expr, outcome: Value, source: str) -> None:
        """Note that the handler ends. A fresh value is harmless here, because it is stored."""
        if outcome.read is not None and self.path.is_stale(outcome.read):
            self.use(outcome.read, self.function, node, "decides the result")
        for fork, arm in self.path.arms:
            if fork.is_stale:
                fork.actions[arm].add(source)

    def escape(self, values: Iterable[Value]) -> Value:
        """Return the result of unknown code, which may also change the containers that it gets."""
        for one in values:
            self.path.forget(one)
        return UNKNOWN

    def truth_of(self, test: ast.expr) -> bool | None:
        """Return the result that a test has in every new run, or None if it is unknown."""
        match test:
            case ast.Await(value=inner):
                return self.truth_of(inner)
            case ast.UnaryOp(op=ast.Not(), operand=inner):
                return None if (found := self.truth_of(inner)) is None else not found
            case ast.Name() if constant := self._look_up(test).constant:
                return bool(constant.value)
            case ast.Compare(left=ast.Name() as name, ops=[op], comparators=[ast.Constant() as to]):
                if (constant := self._look_up(name).constant) and type(op) in _EQUALITY:
                    return (constant.value == to.value) is _EQUALITY[type(op)]
            case ast.Name() if len(values := self.function.assigned_to(test.id)) == 1:
                is_call = isinstance(values[0], ast.Await | ast.Call)
                return self.truth_of(values[0]) if is_call else None
            case ast.Call() if durable_method(self.function, test) == "patched":
                return True
        return None

    # ---- sets

    def order_of(self, node: ast.expr, items: Value) -> Read | None:
        """Return the read that iterating over a value is, if another process gets another order."""
        if items.strings is not Strings.SET or has_fixed_hash_seed():
            return None
        if is_dismissed(self.function, node.lineno, node.end_lineno):
            return None
        # Any order is a valid result, so this read has a number that never becomes stale.
        return Read(sys.maxsize, self.function, node, ORDER)

    def iterate(
        self, loop: ast.For | ast.AsyncFor | ast.comprehension, items: Value, *body: ast.AST
    ) -> None:
        """Report a loop that makes durable calls in the order of a set."""
        is_listed = items.strings and items.read and items.read.replacement == ORDER
        if read := items.read if is_listed else self.order_of(loop.iter, items):
            for call in sets.calls_in_turn(self.function, loop.target, body):
                method = durable_method(self.function, call)
                self.use(read, self.function, call, f"decides the order of ctx.{method}")

    def _listed(self, node: ast.expr, items: Value) -> Value:
        """Return a list or a text of a set's items. It only holds the order, so that `sorted`,
        `len` and comparisons do not pass that on."""
        read = self.order_of(node, items)
        return UNKNOWN if read is None else holding([Value(read)])

    # ---- variables

    def assign(self, target: ast.expr, value: Value) -> None:
        """Store a value in a variable, or in a part of one."""
        match target:
            case ast.Name() if variable := self._variable(target.id):
                self.path.variables[variable] = value
            case ast.Tuple(elts=targets) | ast.List(elts=targets):
                is_exact = not any(isinstance(one, ast.Starred) for one in targets)
                for at, one in enumerate(targets):
                    self.assign(one, value.part(at) if is_exact else UNKNOWN)
            case ast.Starred():
                self.assign(target.value, UNKNOWN)
            case ast.Attribute(value=owner) | ast.Subscript(value=owner):
                whole, key = self.value_of(owner), _key_of(target)
                if isinstance(target, ast.Attribute) and target.attr.startswith("_"):
                    value = UNKNOWN  # it is not stored with its object
                self.path.forget(whole)
                if key in (whole.parts or ()) or (key is not None and not isinstance(key, int)):
                    self.assign(owner, whole.with_part(key, value))
                else:  # it may replace any part
                    self.assign(
                        owner, DATA.with_part(object(), value) if whole.is_data else UNKNOWN
                    )

    def unbind(self, name: str | None) -> None:
        """Note that a pattern or an `except` clause has assigned a variable."""
        if name is not None:
            self.assign(ast.Name(name), UNKNOWN)

    def _variable(self, name: str) -> Variable | None:
        binder = self.function.binder_of(name)
        return None if binder is None else (binder.node, name)

    def _look_up(self, node: ast.Name) -> Value:
        variable = self._variable(node.id)
        if variable in self.path.variables:
            return self.path.variables[variable]
        found = self.function.resolve(node)
        if type(found) is Function:
            return self._captured_by(found)
        return DATA if is_plain_collection(found) else UNKNOWN

    def _captured_by(self, inner: Function) -> Value:
        """The variables that a step captures are part of its data."""
        names = [one.id for one in inner.nodes if type(one) is ast.Name and inner.captures(one.id)]
        binders = [(inner.binder_of(name), name) for name in names]
        variables = [(binder.node, name) for binder, name in binders if binder]
        return holding(self.path.variables.get(one, UNKNOWN) for one in variables)

    # ---- expressions

    def value_of(self, node: ast.expr) -> Value:
        """Evaluate an expression, including the calls in it."""
        match node:
            case ast.Constant():
                return DATA
            case ast.Name():
                return self._look_up(node)
            case ast.Call():
                return self._call(node)
            case ast.Await(value=inner) | ast.FormattedValue(value=inner):
                return self.value_of(inner)
            case ast.NamedExpr():
                self.assign(node.target, value := self.value_of(node.value))
                return value
            case ast.Lambda():
                return self._captured_by(Function(node, self.function))
        return self._operation(node)

    def _operation(self, node: ast.expr) -> Value:
        match node:
            case ast.Attribute() | ast.Subscript():
                return self._part(node)
            case ast.IfExp():
                return self._choice(node)
            case ast.List(elts=[ast.Starred(value=inner)]):
                return self._listed(inner, self.value_of(inner))
            case ast.ListComp() | ast.SetComp() | ast.GeneratorExp() | ast.DictComp():
                return self._comprehension(node)
            case ast.Dict():
                keys = [UNKNOWN if one is None else self.value_of(one) for one in node.keys]
                parts: dict[object, Value] = {None: holding(keys) if earliest(keys) else DATA}
                for key, one in zip(node.keys, node.values, strict=True):
                    value = self.value_of(one)
                    if key is None:  # it may replace any earlier item
                        parts = {None: UNKNOWN}
                    parts[key.value if isinstance(key, ast.Constant) else object()] = value
                return container(parts)
        children = [one for one in ast.iter_child_nodes(node) if isinstance(one, ast.expr)]
        operands = [*map(self.value_of, children)]
        return _combined(node, operands)._replace(strings=sets.combined(node, operands))

    def _part(self, node: ast.Attribute | ast.Subscript) -> Value:
        whole = self.value_of(node.value)
        if isinstance(node, ast.Attribute):
            if whole.varies:
                return Value(whole.read) if node.attr in VIEWS else UNKNOWN
            is_data = is_plain_collection(self.function.resolve(node))
            return DATA if is_data else whole.part(node.attr)
        index = self.value_of(node.slice)
        if whole.varies:
            return Value(whole.read) if isinstance(node.slice, ast.Slice) else UNKNOWN
        if index.varies and whole.is_data:
            return Value(index.read)
        if (key := _key_of(node)) in (whole.parts or ()) and key is not None:
            return whole.part(key)
        return whole.part(object()) if isinstance(node.slice, ast.Slice) else whole.element()

    def _choice(self, node: ast.IfExp) -> Value:
        test = self.value_of(node.test)
        if (is_true := self.truth_of(node.test)) is not None:
            return self.value_of(node.body if is_true else node.orelse)
        fork, arms, values = self.fork(node, test, 2), self.path.arms, []
        stale = [self.path.stale]
        for index, arm in enumerate((node.body, node.orelse)):
            self.path.arms, self.path.stale = arms | ({(fork, index)} if fork else set()), stale[0]
            values.append(self.value_of(arm))
            stale.append(self.path.stale)
        self.path.arms, self.path.stale, self.path.has_ended = arms, max(stale), False
        if fork and (is_literal(node.body) or is_literal(node.orelse)):
            return Value(fork.read, decides=True)
        return either(values)

    def _comprehension(
        self, node: ast.ListComp | ast.SetComp | ast.GeneratorExp | ast.DictComp
    ) -> Value:
        outer = dict(self.path.variables)
        for one in node.generators:
            items = self.value_of(one.iter)
            self.assign(one.target, items.element())
            for condition in one.ifs:
                self.value_of(condition)
        if isinstance(node, ast.DictComp):
            result = holding([self.value_of(one) for one in (node.key, node.value) if one])
        elif isinstance(node, ast.GeneratorExp) and not self._is_consumed(node):
            result = UNKNOWN
        else:
            result = container({None: self.value_of(node.elt)})
        if len(node.generators) == 1 and items.strings and result.read is None:
            result = self._from_strings(node, items) or result
        for target in (name for one in node.generators for name in ast.walk(one.target)):
            if isinstance(target, ast.Name) and (variable := self._variable(target.id)):
                self.path.variables[variable] = outer.get(variable, UNKNOWN)
        return result

    def _from_strings(
        self, node: ast.ListComp | ast.SetComp | ast.GeneratorExp | ast.DictComp, items: Value
    ) -> Value | None:
        """Return the result of a comprehension over strings, if that has strings too."""
        (loop,) = node.generators
        if not loop.ifs:
            self.iterate(loop, items, *ast.iter_child_nodes(node))
        if isinstance(node, ast.DictComp) or not sets.is_text_of(node.elt, loop.target):
            return None
        if isinstance(node, ast.SetComp):
            return DATA._replace(strings=Strings.SET)
        listed = self._listed(loop.iter, items)
        return (listed if listed.read else DATA)._replace(strings=Strings.LIST)

    def _is_consumed(self, generator: ast.GeneratorExp) -> bool:
        return isinstance(self.function.parents[generator], ast.Call | ast.Starred)

    # ---- calls

    def _call(self, node: ast.Call) -> Value:
        function, name = self.function, getattr(node.func, "attr", "")
        owner = self.value_of(node.func.value) if isinstance(node.func, ast.Attribute) else UNKNOWN
        given = _Arguments(
            [*map(self.value_of, node.args)],
            {one.arg or object(): self.value_of(one.value) for one in node.keywords},
        )
        if method := durable_method(function, node):
            return self._durable_call(node, method, given)
        if name == "restart" and function.resolve(node.func.value) is CONTEXT:  # type: ignore[attr-defined]
            self.conclude(node, holding(given.all), ast.unparse(node))
            self.path.has_ended = True
            return UNKNOWN
        called = function.resolve_callee(node.func)
        if type(called) is MethodType and called.__name__ == "seed" and given.all:
            self._seeded.append(called.__self__)
        if replacement := replacement_for(called, len(given.all)):
            return self._read(node, called, replacement, given)
        if (
            called is asyncio.to_thread
            and node.args
            and not is_passed_to_step(node, function.parents)
        ):
            inner = ast.copy_location(ast.Call(node.args[0], node.args[1:], node.keywords), node)
            helper = self._application.helper_of(function.resolve(inner.func))
            given = given._replace(by_position=given.by_position[1:])
            return self._enter(helper, inner, given) if helper else self.escape(given.all)
        if (fields := fields_of(called, self._application.package)) is not None:
            known = fields if not any(type(one) is ast.Starred for one in node.args) else ()
            parts: dict[object, Value] = dict(zip(known, given.by_position, strict=False))
            named = {
                key: one for key, one in given.by_name.items() if called is dict or key in fields
            }
            return container({None: DATA, **parts, **named})
        if (helper := self._application.helper_of(called)) is not None:
            is_deferred = isinstance(helper.node, ast.AsyncFunctionDef)
            if is_deferred and is_passed_to_step(node, function.parents):
                return UNKNOWN
            return self._enter(helper, node, given)
        strings = sets.returned(called, name, [owner] if name else given.by_position)
        result = self._method(node, owner, given) or self._library_call(node, called, given)
        return result._replace(strings=strings) if strings else result

    def _durable_call(self, node: ast.Call, method: str, given: _Arguments) -> Value:
        ignored = () if method in _PASS_KEYWORDS else _LIMITS
        data = [*given.by_position, *(v for key, v in given.by_name.items() if key not in ignored)]
        read = earliest(data)
        if read and (read.replacement != ORDER or _compares_order(method, given)):
            self.use(read, self.function, node, f"reaches ctx.{method}")
        self._note_durable_call(node)
        if method in ("step", "call") and node.args:
            called = self._application.source_of(self.function.resolve(node.args[0]))
            returns = getattr(called and called.node, "returns", None)
            return DATA._replace(strings=sets.annotated(returns))
        return DATA

    def _note_durable_call(self, node: ast.Call) -> None:
        self.path.stale = self._reads
        for fork, arm in self.path.arms:
            fork.actions[arm].add(ast.unparse(node))

    def _read(self, node: ast.Call, called: object, replacement: str, given: _Arguments) -> Value:
        is_seeded = any(getattr(called, "__self__", None) is one for one in self._seeded)
        if is_seeded or is_dismissed(self.function, node.lineno, node.end_lineno):
            return UNKNOWN
        read = Read(self._reads, self.function, node, replacement)
        self._reads += 1
        return self._drawn(node, getattr(called, "__name__", ""), read, given)

    def _drawn(self, node: ast.Call, name: str, read: Read, given: _Arguments) -> Value:
        """A choice among clients, or among secrets, does not change the data of a call."""
        if name in CHOICES and not (given.all and given.all[0].is_data):
            return UNKNOWN
        if name == "shuffle":
            for shuffled in node.args:
                self.assign(shuffled, Value(read))
            return UNKNOWN
        return Value(read, decides=DRAWS.get(name, False))

    def _enter(self, helper: Function, node: ast.Call, given: _Arguments) -> Value:
        values = dict(
            zip([*node.args, *(one.value for one in node.keywords)], given.all, strict=True)
        )
        passed = arguments_of(helper, node.args, node.keywords)
        self.escape(value for one, value in values.items() if one not in passed.values())
        helper.infer_parameters((self.function, node))
        arguments = {name: values[one] for name, one in passed.items()}
        is_spelled_out = len(passed) == len(values)
        for name, one in ((helper.defaults() if is_spelled_out else {}) | passed).items():
            if isinstance(one, ast.Constant):
                arguments[name] = Value(is_data=True, constant=one)
        result = self.follow(helper, arguments)
        return UNKNOWN if getattr(helper.node, "name", "") == "__init__" else result

    def _method(self, node: ast.Call, owner: Value, given: _Arguments) -> Value | None:
        """Return the result of a method of a string, a container or a varying value."""
        if not isinstance(node.func, ast.Attribute):
            return None
        name, target = node.func.attr, node.func.value
        if owner.read is not None and owner.varies:
            if name == "seed":
                self.assign(target, computed(given.all))
            if name in DRAWS:
                return self._drawn(node, name, owner.read, given)
            return Value(owner.read) if name in VIEWS else UNKNOWN
        if is_literal(target) and name == "join" and node.args:
            return computed([*given.all, self._listed(node.args[0], given.all[0])])
        if is_literal(target) and name == "format":
            return computed(given.all)
        if name in ("append", "add") and len(node.args) == 1:
            self.assign(target, owner.with_part(object(), given.all[0]))
            return UNKNOWN
        if name in _COPIES and not given.all:
            return holding([owner]) if owner.read else owner
        self.path.forget(owner)
        return None

    def _library_call(self, node: ast.Call, called: object, given: _Arguments) -> Value:
        if called is asyncio.wait_for or called is asyncio.shield:
            return given.all[0] if node.args else UNKNOWN
        is_copy = (called is list or called is tuple) and node.args
        if is_copy and (listed := self._listed(node.args[0], given.all[0])).read:
            return listed
        if called is functools.partial or is_serializer(called):
            return computed(given.all)
        if is_computation(called):
            if earliest(given.all) is None and all(one.is_data for one in given.all):
                return DATA
            return computed([one for one in given.all if one.varies])
        is_awaited = isinstance(self.function.parents[node], ast.Await)
        if is_awaited and is_adapter(called) and CONTEXT in map(self.function.resolve, node.args):
            self._note_durable_call(node)
        return self.escape(given.all)


def _compares_order(method: str, given: _Arguments) -> bool:
    """Return whether the order of a list matters to a call. That of names or roles may not."""
    has_content = method == "approve" and earliest(given.by_position[1:2]) is not None
    return has_content or method in (*_PASS_KEYWORDS, "exec", "send", "publish", "board.set")


def _key_of(node: ast.Attribute | ast.Subscript) -> object:
    """Return the attribute's name or the literal index, and None for any other index."""
    if isinstance(node, ast.Attribute):
        return node.attr
    return node.slice.value if isinstance(node.slice, ast.Constant) else None


def _combined(node: ast.expr, operands: Sequence[Value]) -> Value:
    match node:
        case ast.List(elts=items) | ast.Tuple(elts=items) | ast.Set(elts=items):
            has_indexes = not any(isinstance(one, ast.Starred) for one in items)
            return container(dict(enumerate(operands))) if has_indexes else holding(operands)
        case ast.Compare():
            is_identity = any(isinstance(one, ast.Is | ast.IsNot) for one in node.ops)
            has_none = any(ast.unparse(one) == "None" for one in node.comparators)
            read = None if is_identity or has_none else earliest(v for v in operands if v.varies)
            return Value(read, decides=read is not None)
        case ast.BoolOp():
            tests = [one for one in operands if one.decides]
            return computed(tests) if tests else either(operands)
        case ast.UnaryOp(op=ast.Not()):
            return operands[0] if operands[0].decides else UNKNOWN
        case ast.BinOp(op=ast.Mod()) if operands[0].varies:
            return computed(operands)._replace(decides=True)
        case ast.JoinedStr():
            return computed(operands)._replace(decides=False)
        case ast.BinOp() | ast.UnaryOp():
            return computed(operands)
    return UNKNOWN
