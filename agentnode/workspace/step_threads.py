"""Notices which threads the steps of a run with a workspace have started.

Without its starter's context, such a thread looks like one of the handler. Not every supported
Python raises an audit event for a new thread, so the first workspace of a process wraps
`Thread.start`. That has no effect on the thread."""

from __future__ import annotations

import functools
import threading
import weakref
from typing import Final

from agentnode.base.spending import knows_its_step
from agentnode.replay.execution.scope import current_step
from agentnode.workspace.access import current_watcher

_started: Final[weakref.WeakSet[threading.Thread]] = weakref.WeakSet()


@functools.cache
def install() -> None:
    """Begin to notice new threads."""
    original = threading.Thread.start

    @functools.wraps(original)
    def start(self: threading.Thread) -> None:
        if current_watcher.get() is not None and current_step() is not None:
            _started.add(self)
        original(self)

    threading.Thread.start = start  # type: ignore[method-assign]


def lacks_context() -> bool:
    """Return whether a step has started the calling thread, which runs without its context."""
    return not knows_its_step.get() and threading.current_thread() in _started
