"""Follows clock and random values through a handler's statements, to where a replay needs them.

That is the data of a durable call, a branch that decides which durable calls are made, or the
handler's outcome if a durable call has come between. A value that is only logged, measured or slept
for is harmless. So is one that passes through code which the scan does not understand."""

from __future__ import annotations

import ast
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Final

from agentnode.handler.nondeterminism import sets
from agentnode.handler.nondeterminism.application import MAX_FUNCTIONS, Application
from agentnode.handler.nondeterminism.expressions import Expressions, Use, is_literal
from agentnode.handler.nondeterminism.names import Function
from agentnode.handler.nondeterminism.paths import Fork, Path, merged
from agentnode.handler.nondeterminism.varying import DATA, UNKNOWN, Value, computed, either

_MAX_REPEATED_LOOPS: Final = 3  # nested ones, because each doubles the work


@dataclass
class _Loop:
    """The paths that leave an iteration early."""

    breaks: list[Path] = field(default_factory=list)
    continues: list[Path] = field(default_factory=list)


def uses_in(application: Application, entry: Function) -> list[Use]:
    """Return the places where a handler depends on a value that a replay would not get again."""
    flow = _Flow(application, entry)
    flow.run()
    return flow.uses


class _Flow(Expressions):
    def __init__(self, application: Application, entry: Function) -> None:
        super().__init__(application, entry)
        self._stack: list[ast.AST] = []
        self._followed = 0
        self._returns: list[tuple[Path, Value, ast.expr | None]] = []
        self._loops: list[_Loop] = []
        self._catching = 0  # the enclosing blocks that may catch an exception

    def run(self) -> None:
        entry = self.function
        parameters = entry.parameters if entry.owner is None else []
        self.follow(
            entry,
            {one.arg: DATA._replace(strings=sets.annotated(one.annotation)) for one in parameters},
        )
        for fork in self.forks:
            if any(one != fork.actions[0] for one in fork.actions):
                self.use(fork.read, fork.function, fork.node, "decides the branch")

    def follow(self, function: Function, arguments: dict[str, Value]) -> Value:
        if function.node in self._stack or self._followed >= MAX_FUNCTIONS:
            return self.escape(arguments.values())
        self._followed += 1
        outer, arms = (self.function, self._returns), self.path.arms
        self.function, self._returns = function, []
        self._stack.append(node := function.node)
        kept = {name: one for name, one in self.path.variables.items() if name[0] is not node}
        self.path.variables = kept | {(node, name): one for name, one in arguments.items()}
        if isinstance(node, ast.Lambda):
            self._return(node.body, node.body)
        else:
            self._block(node.body)
            if not self.path.has_ended:
                self._return(node.body[-1], None)
        result = self._result()
        self.path = merged([self.path, *(path for path, _, _ in self._returns)])
        self.path.arms = arms
        self.path.has_ended = False  # an endless function may run in the background
        self._stack.pop()
        self.function, self._returns = outer
        return result

    def _result(self) -> Value:
        if any(isinstance(one, ast.Yield | ast.YieldFrom) for one in self.function.nodes):
            return UNKNOWN
        returned = [one for _, _, one in self._returns]
        if all(map(is_literal, returned)) and len({*map(ast.dump, filter(None, returned))}) > 1:
            for fork, _ in (arm for path, _, _ in self._returns for arm in path.arms):
                if fork.function is self.function:
                    return Value(fork.read, decides=True)
        return either([value for _, value, _ in self._returns])

    def _return(self, node: ast.stmt | ast.expr, returned: ast.expr | None) -> None:
        value = DATA if returned is None else self.value_of(returned)
        if len(self._stack) == 1:
            self.conclude(node, value, "None" if returned is None else ast.unparse(returned))
        self._returns.append((self.path.copy(), value, returned))
        self.path.has_ended = True

    def _block(self, statements: Sequence[ast.stmt]) -> None:
        for one in statements:
            if not self.path.has_ended:
                self._statement(one)

    def _statement(self, node: ast.stmt) -> None:
        match node:
            case ast.Assign() | ast.AnnAssign() | ast.AugAssign() | ast.Delete():
                self._assignment(node)
            case ast.Return():
                self._return(node, node.value)
            case ast.If():
                self._if(node)
            case ast.Match():
                subject = self.value_of(node.subject)
                self._branch(node, subject, [*(one.body for one in node.cases)])
            case ast.For() | ast.AsyncFor() | ast.While():
                self._loop(node)
            case ast.Try() | ast.TryStar():
                self._try(node)
            case ast.With() | ast.AsyncWith():
                self._with(node)
            case ast.Raise() | ast.Break() | ast.Continue():
                self._jump(node)
            case ast.Expr():
                self.value_of(node.value)

    def _assignment(self, node: ast.Assign | ast.AnnAssign | ast.AugAssign | ast.Delete) -> None:
        match node:
            case ast.Assign():
                value = self.value_of(node.value)
                for target in node.targets:
                    self.assign(target, value)
            case ast.AnnAssign(value=ast.expr() as given):
                value, strings = self.value_of(given), sets.annotated(node.annotation)
                self.assign(node.target, value._replace(strings=value.strings or strings))
            case ast.AugAssign():
                operands = [self.value_of(node.target), self.value_of(node.value)]
                self.assign(node.target, computed(operands))
            case ast.Delete():
                for target in node.targets:
                    self.assign(target, UNKNOWN)

    def _jump(self, node: ast.Raise | ast.Break | ast.Continue) -> None:
        if not isinstance(node, ast.Raise):
            loop = self._loops[-1]
            (loop.breaks if isinstance(node, ast.Break) else loop.continues).append(
                self.path.copy()
            )
        elif not self._catching:
            self.conclude(node, UNKNOWN, "raise")
        self.path.has_ended = True

    def _if(self, node: ast.If) -> None:
        test = self.value_of(node.test)
        if (is_true := self.truth_of(node.test)) is not None:
            self._block(node.body if is_true else node.orelse)
        else:
            self._branch(node, test, [node.body, node.orelse])

    def _branch(self, node: ast.If | ast.Match, test: Value, arms: list[list[ast.stmt]]) -> None:
        before, ends = self.path, []
        fork = self.fork(node, test, len(arms))
        for index, arm in enumerate(arms):
            self.path = before.copy()
            self.path.arms |= {(fork, index)} if fork else set()
            if isinstance(node, ast.Match):
                for one in ast.walk(node.cases[index].pattern):
                    self.unbind(getattr(one, "name", None) or getattr(one, "rest", None))
            self._block(arm)
            ends.append(self.path)
        self.path = merged([*ends, before] if isinstance(node, ast.Match) else ends)
        if fork is None:
            return
        if isinstance(node, ast.Match) or not fork.contains(ast.Return, ast.Break, ast.Continue):
            self.path.arms = before.arms  # an arm that raises does not decide what follows
        for one in (one for arm in arms for one in arm):
            match one:
                case ast.Assign(targets=[ast.Name() as name]) if is_literal(one.value):
                    if not any(end.has_ended for end in ends):
                        self.assign(name, Value(fork.read, decides=True))

    def _loop(self, node: ast.For | ast.AsyncFor | ast.While) -> None:
        """The second iteration shows what the first leaves to it."""
        arms, loop = self.path.arms, _Loop()
        items = UNKNOWN if isinstance(node, ast.While) else self.value_of(node.iter)
        if not isinstance(node, ast.While):
            self.iterate(node, items, *node.body)
        self._loops.append(loop)
        last = self.path.copy()
        for _ in range(2 if len(self._loops) <= _MAX_REPEATED_LOOPS else 1):
            test = self.value_of(node.test) if isinstance(node, ast.While) else items
            if fork := self.fork(node, test, 2):
                self.path.arms |= {(fork, 0)}
            if not isinstance(node, ast.While):
                # Calls that a loop only starts run concurrently, so their order does not matter.
                is_ordered = items.varies and any(type(one) is ast.Await for one in ast.walk(node))
                self.assign(node.target, Value(items.read) if is_ordered else items.element())
            self._block(node.body)
            self.path = merged([self.path, *loop.continues])
            loop.continues.clear()
            if self.path.has_ended:
                break
            self.path.arms = arms | {one for one in self.path.arms if _ends_loop(one[0])}
            last = self.path.copy()
        self._loops.pop()
        self.path, last.arms = last, arms
        self.path.has_ended |= isinstance(node, ast.While) and is_literal(node.test)
        self._block(node.orelse)
        self.path = merged([self.path, *loop.breaks])
        self.path.arms = arms

    def _try(self, node: ast.Try | ast.TryStar) -> None:
        before = self.path.copy()
        self._catching += bool(node.handlers)
        self._block(node.body)
        self._catching -= bool(node.handlers)
        after = self.path.copy()
        after.has_ended = False
        raised = merged([before, after])
        raised.arms = before.arms
        self._block(node.orelse)
        ends = [self.path]
        for handler in node.handlers:
            self.path = raised.copy()
            self.unbind(handler.name)
            self._block(handler.body)
            ends.append(self.path)
        self.path = merged(ends)
        has_ended, arms = self.path.has_ended, self.path.arms
        if has_ended:
            self.path = raised
        self.path.arms = before.arms  # the last block runs on every path
        self._block(node.finalbody)
        self.path.arms = arms
        self.path.has_ended |= has_ended

    def _with(self, node: ast.With | ast.AsyncWith) -> None:
        for item in node.items:
            self.value_of(item.context_expr)
            if item.optional_vars is not None:
                self.assign(item.optional_vars, UNKNOWN)
        before = self.path.copy()
        catches = any("suppress" in ast.unparse(one.context_expr) for one in node.items)
        self._catching += catches
        self._block(node.body)
        self._catching -= catches
        if catches:
            self.path = merged([self.path, before])


def _ends_loop(fork: Fork) -> bool:
    return isinstance(fork.node, ast.If) and fork.contains(ast.Break, ast.Return)
