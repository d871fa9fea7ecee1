"""Notices which code uses a workspace, through Python's audit events.

That serves two purposes. A handler that uses the files outside a step is stopped, because a replay
would find the directory empty. And the changes of a failed step can be told from those of the
steps that ran at the same time. Other programs and C libraries raise no events, so a scan of the
directory decides what has changed."""

from __future__ import annotations

import functools
import os
import sys
from collections.abc import Callable, Iterable
from contextvars import ContextVar
from enum import Enum
from typing import Any, Final, Protocol

from agentnode.interpreter.stack import calling_module
from agentnode.replay.journal.lease_paths import LOOK_EVENT, MARK
from coord.client.files.tree import parents_of


class Use(Enum):
    READ = 0
    WRITE = 1
    WRITE_BELOW = 2  # also everything in a directory
    UNSEEN = 3  # a C library or another program may use anything at or below the path
    LIST = 4


class Watcher(Protocol):
    def used(self, path: str, use: Use) -> None: ...

    def started_process(self) -> None: ...


# The use, and the positions of the paths among the event's arguments.
_EVENTS: Final = {
    **dict.fromkeys(("open", LOOK_EVENT), (Use.READ, (0,))),
    **dict.fromkeys(("os.listdir", "os.scandir"), (Use.LIST, (0,))),
    **dict.fromkeys(("os.mkdir", "os.remove", "os.rmdir", "os.chmod"), (Use.WRITE, (0,))),
    **dict.fromkeys(("os.truncate", "os.utime"), (Use.WRITE, (0,))),
    **dict.fromkeys(("os.link", "os.symlink"), (Use.WRITE, (1,))),
    "subprocess.Popen": (Use.UNSEEN, (2,)),  # its working directory
    "os.rename": (Use.WRITE_BELOW, (0, 1)),
    "shutil.rmtree": (Use.WRITE_BELOW, (0,)),
    "sqlite3.connect": (Use.UNSEEN, (0,)),
}
_PROCESSES: Final = frozenset({"subprocess.Popen", "os.system", "os.posix_spawn"})
_WRITING: Final = os.O_WRONLY | os.O_RDWR | os.O_CREAT | os.O_TRUNC
_INTERPRETER: Final = ("linecache", "tokenize", "importlib.", "_frozen_importlib")  # for tracebacks

current_watcher: Final[ContextVar[Callable[[], Watcher | None] | None]] = ContextVar(
    "workspace", default=None
)


@functools.cache
def install() -> None:
    """Add the hooks to the process. They cannot be removed, so this waits for the first need."""
    sys.addaudithook(_audit)
    os.register_at_fork(before=_started_process)  # uvloop raises no event for a subprocess


def _audit(event: str, arguments: tuple[Any, ...]) -> None:
    if event in _PROCESSES:
        _started_process()
    if event in _EVENTS and (find := current_watcher.get()) is not None:
        use, positions = _EVENTS[event]
        use = Use.WRITE if event == "open" and (arguments[2] or 0) & _WRITING else use
        paths = [arguments[at] for at in positions]
        if event == "subprocess.Popen":  # as in `git -C ROOT`
            paths += [one for one in arguments[1] if _is_absolute(one)]
        for given in paths:
            if not isinstance(given, str | bytes | os.PathLike) or MARK not in os.fsdecode(given):
                continue
            if not calling_module().startswith(_INTERPRETER) and (watcher := find()) is not None:
                watcher.used(os.path.normpath(os.fsdecode(given)), use)


def _is_absolute(value: object) -> bool:
    return isinstance(value, str | bytes | os.PathLike) and os.path.isabs(value)


def _started_process() -> None:
    if (find := current_watcher.get()) is not None and (watcher := find()) is not None:
        watcher.started_process()


class Footprint:
    """What one step is known to have used, by absolute path. `is_opaque` is true if it may have
    written more, because it has used a process or a database, or was given a workspace's path."""

    def __init__(self, arguments: Iterable[object]) -> None:
        paths = [one for one in arguments if isinstance(one, os.PathLike | str)]
        paths = [one for one in paths if os.path.isabs(one)]
        self.is_opaque = any(MARK in os.fsdecode(one) for one in paths)
        self.has_process = False  # a scan has yet to show that this changed nothing
        self._paths: dict[Use, set[str]] = {use: set() for use in Use}

    def add(self, path: str, use: Use) -> None:
        if use is Use.UNSEEN:
            self.is_opaque = True
        self._paths[use].add(path)

    @property
    def is_empty(self) -> bool:
        """True if it has written nothing."""
        return not (self.is_opaque or self._paths[Use.WRITE] or self._paths[Use.WRITE_BELOW])

    @property
    def is_untouched(self) -> bool:
        """True if nothing shows that it has anything to do with the files."""
        return not (self.is_opaque or any(self._paths.values()))

    @property
    def has_written(self) -> bool:
        """True if it has written a file, or started a process that may have."""
        return bool(self.has_process or self._paths[Use.WRITE] or self._paths[Use.WRITE_BELOW])

    def covers(self, path: str) -> bool:
        """Return whether it has written a path."""
        return path in self._paths[Use.WRITE] or self._is_below(Use.WRITE_BELOW, path)

    def has_read(self, path: str) -> bool:
        is_listed = os.path.dirname(path) in self._paths[Use.LIST]
        return is_listed or path in self._paths[Use.READ] or self._is_below(Use.UNSEEN, path)

    def _is_below(self, use: Use, path: str) -> bool:
        trees = self._paths[use]
        return bool(trees) and not trees.isdisjoint([path, *parents_of(path)])
