"""Reads stored data: the marks of code in default journals, which grew from 0.3.0 to 0.6.0.

Which code has recorded each call, and whether it was edited or only ran on another Python."""

from __future__ import annotations

from collections import defaultdict

from agentnode.replay.default import stamps
from agentnode.replay.default.program import Program
from agentnode.replay.journal.marks import PROGRAM_STAMP, Hints, marks_in

Deploy = tuple[str, str]
"""The marks `source` and `code`. Release 0.3.0 wrote neither, and 0.4.0 only the first."""


class Deploys:
    """Calls are named by their `Slot.scope`. Add all of them before asking about any."""

    def __init__(self, running: Deploy, program: Program | None) -> None:
        self._running, self._program = running, program
        self._by_call: dict[str, Deploy] = {}
        self._stamps: dict[Deploy, str] = {}
        self._of_older_workers: set[Deploy] = set()
        self._sites: dict[Deploy, set[str]] = defaultdict(set)
        self._recompiled: dict[Deploy, bool] = {}

    def add(self, call: str, hints: Hints, inherited: Deploy) -> None:
        """Note an entry about a call. Unless it has marks of its own, the first one counts."""
        marks = marks_in(hints.marks)
        if marks.source:
            self._by_call[call] = deploy = marks.source, marks.code
            self._stamps[deploy] = marks.program_stamp or self._stamps.get(deploy, "")
            if PROGRAM_STAMP not in marks.flags:
                self._of_older_workers.add(deploy)
        self._sites[self._by_call.setdefault(call, inherited)].add(hints.site)

    @property
    def may_have_unknown_keys(self) -> bool:
        """True if a worker before release 0.6.0 has run this very file. It recorded a dict in place
        of a model with all its keys, so an unknown key is no sign of a renamed field."""
        files = {source for source, _ in self._of_older_workers}
        return self._running[0] in files or not self._stamps

    def of(self, call: str) -> Deploy:
        return self._by_call.get(call, ("", ""))

    def is_marked(self, call: str) -> bool:
        """Return whether a call was recorded with the marks that came after release 0.4.0."""
        return bool(self.of(call)[1])

    def is_edited(self, call: str) -> bool:
        """Return whether other code has recorded a call."""
        source, code = deploy = self.of(call)
        if not code:
            return source not in ("", self._running[0])
        if code == self._running[1]:
            return False
        if self._program is None or not self.is_recompiled(call):
            return True
        stamp = self._stamps.get(deploy)
        return bool(stamp and not stamps.has_same_syntax(stamp, self._program.stamp))

    def is_recompiled(self, call: str) -> bool:
        """Return whether another version of Python has recorded a call, so that the digests of
        bytecode in its hints and marks say nothing."""
        source, code = deploy = self.of(call)
        if self._program is None or code in ("", self._running[1]):
            return False
        if deploy not in self._recompiled:
            if stamp := self._stamps.get(deploy):
                found = stamps.is_of_another_python(stamp)
            else:  # release 0.5.0 wrote no stamps
                is_same_file = source == self._running[0]
                found = is_same_file and self._program.has_other_bytecode(self._sites[deploy])
            self._recompiled[deploy] = found
        return self._recompiled[deploy]
