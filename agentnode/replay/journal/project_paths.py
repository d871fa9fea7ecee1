"""Paths inside the project of a pinned run, which may continue in another folder after a move.

The first call whose data names the project's folder has the run record that folder. From then on,
calls are identified as if the project were still there."""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Sequence
from contextvars import ContextVar
from typing import ClassVar, Final

from agentnode.base.ports import JournalEntry, JournalState, JournalWrite
from coord.client.journal_types import is_aside
from coord.common.journal_keys import ASIDE_KEY, HINT_MARK, OBSERVED_HINT

_KEY: Final = f"{ASIDE_KEY}the project: folder "


class ProjectPaths:
    """The view of one execution. It may call `write` in any thread."""

    folder: ClassVar[str] = ""  # of this process's pinned release

    def __init__(
        self, entries: Sequence[JournalEntry], token: int, write: Callable[[JournalWrite], object]
    ) -> None:
        # An execution that has recorded no call may have been parked because of its folder.
        tokens = {one.fencing_token for one in entries if not is_aside(one)}
        found = [one for one in entries if one.key.startswith(_KEY) and one.fencing_token in tokens]
        self._recorded: str = json.loads(found[0].outcome) if found else ""
        self._key, self._write = f"{_KEY}{token}{HINT_MARK}{OBSERVED_HINT}", write

    def portable(self, text: str) -> str:
        if (present := spelled_in(text, self.folder)) not in text:
            return text
        if not self._recorded:
            self._recorded = self.folder
            content = json.dumps(self.folder).encode()
            self._write(JournalWrite(JournalState.STEP, self._key, content))
        parts = re.split(re.escape(present) + r"(?![\w.-])", text)
        return spelled_in(text, self._recorded).join(parts)


project_paths: Final[ContextVar[ProjectPaths | None]] = ContextVar("project_paths", default=None)


def spelled_in(text: str, path: str) -> str:
    """Return a path as it would appear in a text, which may be JSON."""
    return json.dumps(path)[1:-1] if text.startswith(('"', "[", "{")) else path
