"""Parks an unpinned run if the source of its handler, or of a recorded call, has been edited.

Such an edit may change what the recorded outcomes mean without changing any call. Each call gets
two marks: `source` for the handler, and `code` for its own function. A replay collects the marks
that differ until it has reached all records, so that one decision of an operator covers them."""

from __future__ import annotations

import sys
from types import FunctionType, ModuleType
from typing import Final

from agentnode.base.held import HeldTask, SourceCheck
from agentnode.replay.journal.call import Call, Kind
from agentnode.replay.journal.function_marks import MARK_CHARS, function_mark, written_function
from agentnode.replay.journal.history import History
from agentnode.replay.journal.marks import Hints, Marks, hints_in, marks_in
from agentnode.replay.journal.source_files import remember_source
from agentnode.replay.strict.application import Application, is_library
from agentnode.replay.strict.records import Past, Stored
from coord.client.mailboxes.types import MAILBOX_LABEL

_MAX_NAMES: Final = 3
_REMEDY: Final = (
    ". Roll back, or continue with the new code by `coord task resolve --keep`. With"
    " agent.serve(pin_releases=True), new runs finish on the code that they began with. With"
    " pin_releases=False, edited code continues every run whose calls still match"
)


def remember_application(handlers: list[object]) -> None:
    """Read the files of the loaded modules that are not libraries."""
    packages = {Application(one).package for one in handlers}
    for name, module in sys.modules.copy().items():
        if type(module) is ModuleType and not all(is_library(name, one) for one in packages):
            remember_source(module)


class Edits:
    """The marks of one execution. An *edit* is a recorded mark followed by the current one. `found`
    has those that no operator has accepted, each with the function that it concerns."""

    def __init__(
        self, held: HeldTask, application: Application, past: Past, history: History
    ) -> None:
        self._package, self._past, self._history = application.package, past, history
        # An agent that has only waited for a message has no outcome that new code could misread.
        self._marks_waits = MAILBOX_LABEL not in held.claim.labels
        recorded = {self._marks_of(one) for scope in past.records.values() for one in scope}
        has_marks = any(one.source or one.code for one in recorded)
        self.applies = has_marks or held.source_check is not SourceCheck.MARKED_RUNS
        # The error of `Agent.run` has the remedies, with the ID of the task.
        self._remedy = "" if held.source_check is SourceCheck.SCRIPT_RUNS else _REMEDY
        handler = self._own_function(application.handler) if self.applies else None
        self._source = "" if handler is None else function_mark(handler)
        self.found: dict[str, str] = {}
        for one in recorded:
            self._compare(one.source, self._source, "the handler")
        self.of_handler = sorted(self.found)

    def marked(self, hints: Hints, call: Call) -> Hints:
        """Return the hints of a call with the current marks."""
        if call.kind is Kind.WAIT and not self._marks_waits:
            return hints
        marks = marks_in(hints.marks)._replace(source=self._source, code=self._code_of(call))
        return hints._replace(marks=str(marks))

    def compare(self, call: Call, record: Stored) -> None:
        """Note a call that has reached its record. A failed call may be fixed freely, unless it has
        recorded calls of its own."""
        if record.has_outcome or record.slot in self._past.enclosing:
            what = str(call)
            if call.child is not None and (function := written_function(call.child)):
                what = f"child {function.__name__!r}"
            end = None if record.has_outcome else MARK_CHARS
            self._compare(self._marks_of(record).code[:end], self._code_of(call)[:end], what)

    def reason(self) -> str:
        """Return why the run is parked."""
        names = [*dict.fromkeys(self.found.values())]
        more = " and others" * (len(names) > _MAX_NAMES)
        return (
            f"the source of {' and of '.join(names[:_MAX_NAMES])}{more}, including the constants"
            " and functions that it uses, has changed since the run began, so the new code may"
            f" misread its recorded results{self._remedy}"
        )

    def _compare(self, recorded: str, current: str, what: str) -> None:
        edit = recorded + current
        if recorded and current and recorded != current and edit not in self._past.kept_edits:
            self.found.setdefault(edit, what)

    def _code_of(self, call: Call) -> str:
        """Return the marks of a call's function while it is unfinished, and afterwards. A replay
        does not enter a finished call, so the second mark covers the calls inside it."""
        called = call.function if call.child is None else call.child
        if (function := self._own_function(called)) is None:
            return ""
        return function_mark(function) + function_mark(function, is_finished=True)

    def _own_function(self, called: object) -> FunctionType | None:
        function = written_function(called)
        if function is None or is_library(str(function.__module__), self._package):
            return None
        return function

    def _marks_of(self, record: Stored) -> Marks:
        """A step that was repeated after an edit keeps its key, so its entry has the new marks."""
        slot = record.slot
        found = slot.address.kind is Kind.STEP and self._history.outcome(slot)
        hints = hints_in(found.entry.marks) if found and found.entry.marks else slot.address.hints
        return marks_in(hints.marks)
