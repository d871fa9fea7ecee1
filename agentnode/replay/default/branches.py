"""The branches of a run under the default rules. A branch's hint stands for its function and
arguments, and for those of its ancestors."""

from __future__ import annotations

import asyncio
import sys
import threading
from types import FrameType
from typing import Any

from agentnode.replay.default.hints import (
    Describer,
    branch_hint,
    call_site,
    code_of,
    outermost_code,
    stable_part,
)
from agentnode.replay.execution.branches import THREAD, Branch, Branches, Origin
from agentnode.replay.execution.scope import Scope, current_step
from agentnode.replay.journal.marks import Hints


class HintedBranches(Branches):
    """Also remembers the hints of all branches that the run has started."""

    def __init__(self, describer: Describer) -> None:
        super().__init__()
        # By hint, the position of the last commitment replayed. A new branch inherits it.
        self.passed: dict[str, float] = {}
        self._describer = describer
        self.has_been_busy = False  # see `asides.Given`
        self.cancelled: set[str] = set()  # hints and their stable parts
        self._seen: set[tuple[str, str]] = set()
        self._parents: dict[str, str] = {}  # by hints and their stable parts
        self._shared: set[str] = set()  # the hints that several branches have had
        self._orders: dict[tuple[str, str, str], int] = {}

    def origin(self, scope: Scope | None, function: str = "") -> Origin:
        """Return where the current task or thread makes a call."""
        site, callers = call_site()
        cleanup = sys.exception() is not None
        inside = "" if scope is None else scope.slot.scope
        if self.thread:
            hint = "" if threading.get_ident() == self.thread else THREAD
            if hint:
                self._parents[THREAD], self.has_other_threads = "", True
        else:
            branch = self.running() if self._others else self.root
            self._note(branch.hint, outermost_code(site))
            hint, cleanup = branch.hint, cleanup or branch.cleanup
        counted = inside, hint, function or site
        order = self._orders[counted] = self._orders.get(counted, 0) + 1
        return Origin(site, scope, inside, callers, hint, cleanup, order)

    def is_another(self, recorded: Hints, branch: str, is_recompiled: bool) -> bool:
        """Return whether recorded hints belong to a branch of this run other than `branch`. If they
        are from another version of Python, their site says nothing."""
        if recorded.branch == branch:
            return False
        # The objects of a branch may have changed since, so its plain arguments count too.
        stable, code = stable_part(recorded.branch), outermost_code(recorded.site)
        hint = recorded.branch if stable == stable_part(branch) else stable
        is_seen = not hint or hint in self._parents if is_recompiled else (hint, code) in self._seen
        return recorded.branch == THREAD or is_seen

    def is_unrelated(self, recorded: str, branch: str) -> bool:
        """Return whether a recorded hint is that of a branch of this run which is neither `branch`
        nor one of its ancestors. Unlike `is_another`, this holds across edits of the code."""
        if recorded == THREAD:
            return branch != THREAD
        lineage = self.lineage_of(branch)
        if recorded in self._parents:
            return recorded not in lineage
        stable = stable_part(recorded)
        return stable in self._parents and stable not in map(stable_part, lineage)

    def lineage_of(self, branch: str) -> list[str]:
        """Return the hints of a branch and its ancestors."""
        lineage = [branch]
        while lineage[-1] and (parent := self._parents.get(lineage[-1], "")) not in lineage:
            lineage.append(parent)
        return lineage

    def has_started(self, branch: str) -> bool:
        """Return whether this run has started a branch with this hint."""
        return branch in self._parents

    def is_unique(self, branch: str) -> bool:
        """Return whether only one branch has this hint, so that its calls have a fixed order."""
        return branch != THREAD and branch not in self._shared

    def _note(self, hint: str, code: str) -> None:
        if (hint, code) not in self._seen:
            self._seen.update(((hint, code), (stable_part(hint), code)))

    def _hint_of(self, parent: Branch, frame: FrameType) -> str:
        code, hint = code_of(frame.f_code, frame.f_globals), parent.hint
        if not parent.has_spawned and current_step() is None:
            parent.has_spawned = True
            self.origin(None)  # the parent exists, even if it makes no call itself
        if not code.is_library:
            shared = frame.f_code.co_freevars  # objects among these are those of all branches
            given, describe = frame.f_locals, self._describer.values
            scalars = describe(one for one in given.values() if isinstance(one, str | int))
            objects = describe(one for name, one in given.items() if name not in shared)
            hint = branch_hint(hint, f"{frame.f_code.co_name}{scalars}", objects)
            self._note(hint, code.layout)
            if hint in self._parents:
                self._shared.add(hint)
            self._parents[hint] = self._parents[stable_part(hint)] = parent.hint
            if self.passed.get(parent.hint, 0) > self.passed.get(hint, 0):
                self.passed[hint] = self.passed[parent.hint]
        return hint

    def _ended(self, task: asyncio.Task[Any]) -> None:
        branch = self._others.get(task)
        if task.cancelled() and branch and branch.parent and branch.hint != branch.parent.hint:
            self.cancelled.update((branch.hint, stable_part(branch.hint)))
        super()._ended(task)
