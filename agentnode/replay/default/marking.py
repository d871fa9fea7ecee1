"""Describes the calls of one run for the journal: their hints and their marks."""

from __future__ import annotations

import functools
from collections.abc import Container
from types import FunctionType
from typing import Final

from agentnode.replay.default import flow
from agentnode.replay.default.branches import HintedBranches
from agentnode.replay.default.hints import Describer, code_of
from agentnode.replay.default.program import program_of
from agentnode.replay.execution.branches import Origin
from agentnode.replay.journal.arguments import argument_marks, captured_mark, has_own_key
from agentnode.replay.journal.call import Call, Kind, name_of, step_word, wait_words
from agentnode.replay.journal.functions import captured_values, inner_function, is_of_application
from agentnode.replay.journal.marks import (
    AFTER_SAVE,
    ATOMIC,
    IN_LOOP,
    LAMBDA_STAMP,
    PAID,
    PROGRAM_STAMP,
    UNNAMED,
    Hints,
    Marks,
    checkpoint_mark,
    hints_text,
    marks_in,
    scope_mark,
)
from agentnode.replay.journal.slots import Slot

MAX_FUNCTION_CHARS: Final = 100
_VALUES: Final = "ctx."  # begins the names of ctx.now, ctx.uuid and ctx.random
_hints: Final = functools.lru_cache(1_024)(Hints)  # the calls from one line usually share theirs


class Marker:
    """`source` is "" in a run that detects no changes, and then only checkpoints are marked."""

    def __init__(
        self, source: str, checkpoint: bytes, describer: Describer, branches: HintedBranches
    ) -> None:
        self.program = program_of(source)
        self.source = str(source)
        self.code = "" if self.program is None else self.program.mark
        self.deploy = self.source, self.code
        self.names = set[str]() if self.program is None else self.program.whole.names
        # The IDs of the objects that outlive the run.
        self.shared: Container[int] = () if self.program is None else self.program.whole.objects
        self.checkpoint = checkpoint_mark(checkpoint)
        self.is_deploy_marked = not source  # the journal shows which code the next step is from
        self._describer, self.branches = describer, branches
        self._saved_at: flow.Position = ()

    def saved(self, checkpoint: bytes) -> None:
        """Note that the handler saves a checkpoint here."""
        self.checkpoint = checkpoint_mark(checkpoint)
        self._saved_at = flow.position_of(flow.stack_of(self.branches)) if self.source else ()

    def hints(self, call: Call, origin: Origin) -> Hints:
        """Return the hints of a call."""
        function, described = call.function, ("", "")
        if function is not None:
            described = self._describer.function(function, call.args)
        is_usual = (
            type(function) is FunctionType
            and function.__qualname__ in self.names
            and self.is_deploy_marked
            and not (call.named or call.perform or origin.inside or self.checkpoint)
            and (self.branches.thread or self.branches.alone)
            and function.__name__ != "<lambda>"
        )
        marks = "" if is_usual else self._marks(call, origin)
        return _hints(origin.site, origin.branch, *described, "x" if origin.cleanup else "", marks)

    def is_checked(self, call: Call, origin: Origin) -> bool:
        """Return whether a replay must reach a call with a key. Adapters check their own
        steps, and their frameworks may skip the calls inside those."""
        is_in_adapter = origin.scope is not None and not is_of_application(origin.scope.call)
        return bool(self.source) and has_own_key(call) and not is_in_adapter

    def entry_marks(self, call: Call, slot: Slot) -> str:
        """Return the `marks` field for the entry that ends a step, or that begins an effect."""
        if slot.hints is None and (call.named or not self.source):
            return ""
        hints = slot.hints or Hints()
        if slot.is_paid:
            marks = marks_in(hints.marks)
            marks = marks._replace(flags=marks.flags + PAID, arguments=argument_marks(call))
            hints = hints._replace(marks=str(marks))
        return hints_text(hints)

    def _marks(self, call: Call, origin: Origin) -> str:
        if not self.source:
            return self.checkpoint and str(Marks(checkpoint=self.checkpoint))
        is_step = call.kind is Kind.STEP and not call.named
        is_concurrent = is_step and not (self.branches.thread or self.branches.alone)
        deploy = ("", "") if is_step and self.is_deploy_marked else self.deploy
        values, place, flags = call.target, "", self._flags(call)
        if deploy[0] and self.program is not None:
            flags += PROGRAM_STAMP + self.program.stamp
        function = inner_function(call.function)
        is_nested = type(function) is FunctionType and "<" in function.__qualname__
        if is_nested and not call.target and is_of_application(call):
            values = captured_mark(captured_values(function, self.shared))
            if function.__name__ == "<lambda>":
                place = next(filter(None, (one.place_of(function) for one in origin.callers)), "")
                flags += LAMBDA_STAMP + code_of(function.__code__, function.__globals__).stamp
        is_bare = call.kind is Kind.WAIT or call.identity.startswith(_VALUES)
        if is_bare and not call.named and origin.callers:  # nothing else tells these apart
            place = origin.callers[0].target_of(origin.site)
        name = name_of(call.function)[:MAX_FUNCTION_CHARS] if call.named else ""
        return str(
            Marks(
                str(origin.order) if is_concurrent else "",
                scope_mark(origin.inside),
                self.checkpoint,
                *deploy,
                flags,
                values,
                place,
                function="" if call.kind is Kind.WAIT else name,
            )
        )

    def _flags(self, call: Call) -> str:
        is_wait = call.kind is Kind.WAIT
        words = wait_words(call.args) if is_wait else (step_word(name_of(call.function)),)
        flags = UNNAMED if self.names.isdisjoint(words) else ""
        flags += ATOMIC if call.perform else ""
        if self._saved_at:
            stack = flow.stack_of(self.branches)
            if flow.comes_after(flow.position_of(stack), self._saved_at):
                flags += AFTER_SAVE + (IN_LOOP if flow.is_in_loop(stack) else "")
        return flags
