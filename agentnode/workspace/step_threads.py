"""Notices which threads the steps of a run with a workspace have started.

Without its starter's context, such a thread looks like one of the handler. Its durable calls would
then wait forever for the step that is waiting for them."""

from __future__ import annotations

import threading
import weakref
from typing import Final

from agentnode.base.spending import knows_its_step
from agentnode.replay.execution.scope import current_step
from agentnode.workspace.access import current_watcher

_started: Final[weakref.WeakSet[threading.Thread]] = weakref.WeakSet()


def note_start(thread: threading.Thread) -> None:
    """Remember a thread that the caller is starting, if the caller is such a step."""
    if current_watcher.get() is not None and current_step() is not None:
        _started.add(thread)


def lacks_context() -> bool:
    """Return whether a step has started the calling thread, which runs without its context."""
    return not knows_its_step.get() and threading.current_thread() in _started
