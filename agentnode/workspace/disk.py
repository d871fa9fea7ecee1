"""A worker's disk: the limits of a workspace, and the life of a lease's directory.

The worker holds a file lock on each directory that it uses. The system releases that when the
process ends, so any worker can tell which directories a crash has left behind."""

from __future__ import annotations

import atexit
import contextlib
import contextvars
import os
import re
import secrets
import shutil
import threading
import weakref
from collections.abc import Callable
from pathlib import Path
from typing import Final

import pydantic

from agentnode.base.work.trees import hang_up
from agentnode.errors import PermanentError
from agentnode.replay.lease_paths import BASE_VARIABLE, NAME, base_directory
from coord.client.files.directory import Limits, remove_tree
from coord.common import clock

BYTES_VARIABLE: Final = "AGENTNODE_WORKSPACE_MAX_BYTES"
FILES_VARIABLE: Final = "AGENTNODE_WORKSPACE_MAX_FILES"
_MAX_BYTES: Final = 1024**3
_MAX_FILES: Final = 100_000
_MIN_FREE_BYTES: Final = 1024**2
_SWEEP_EVERY_S: Final = 60
_SWEPT: Final = re.compile(NAME.pattern + "|coord-tmp-[0-9a-f]{16}")
_SIZE: Final = pydantic.TypeAdapter(pydantic.ByteSize)
_swept_s: dict[Path, float] = {}
_owners: Final[weakref.WeakKeyDictionary[LeaseDirectory, int]] = weakref.WeakKeyDictionary()  # PIDs


def limits() -> Limits:
    """Return the limits of each workspace on this worker."""
    return Limits(
        _setting(BYTES_VARIABLE, _MAX_BYTES, _SIZE.validate_python, "a size such as 4GiB"),
        _setting(FILES_VARIABLE, _MAX_FILES, int, "a number such as 200000"),
    )


def _setting(variable: str, default: int, parse: Callable[[str], int], example: str) -> int:
    if not (text := os.environ.get(variable, "").strip()):
        return default
    with contextlib.suppress(ValueError):
        if (value := int(parse(text))) > 0:
            return value
    raise PermanentError(f"{variable} must be {example}, not {text!r:.80}")


class LeaseDirectory:
    """Creates the directory, and keeps other workers from removing it."""

    def __init__(self, path: str) -> None:
        self.path = Path(path)
        base = self.path.parent
        base.mkdir(mode=0o700, parents=True, exist_ok=True)
        if base.stat().st_uid not in (os.getuid(), 0) and not os.environ.get(BASE_VARIABLE):
            raise PermissionError(f"{base} belongs to another user")
        self._unlock = weakref.finalize(self, os.close, self._create())
        self._removing = threading.Lock()
        self.had_processes = False
        _owners[self] = os.getpid()
        if not 0 <= clock.now_s() - _swept_s.get(base, -_SWEEP_EVERY_S) < _SWEEP_EVERY_S:
            _swept_s[base] = clock.now_s()
            _in_background(lambda: _sweep(base))

    def _create(self) -> int:
        while True:  # a sweep may remove the directory before it is locked
            self.path.mkdir(mode=0o700)
            with contextlib.suppress(FileNotFoundError):
                descriptor = _open(self.path)
                _lock(descriptor, waits=True)
                if self.path.exists():
                    return descriptor
                os.close(descriptor)

    def is_full(self) -> bool:
        return shutil.disk_usage(self.path).free < _MIN_FREE_BYTES

    def remove(self) -> None:
        _in_background(self.remove_now)

    def remove_now(self) -> None:
        with self._removing:
            if self.had_processes:
                hang_up(str(self.path))
            with contextlib.suppress(OSError):
                # A step that is still running finds no files, rather than some of them.
                for root in [*self.path.iterdir()]:
                    root.rename(f"{root}.removed")
            with contextlib.suppress(OSError):  # a later sweep tries again
                remove_tree(self.path)
            self._unlock()


def temporary_directory() -> LeaseDirectory:
    """Return a directory for other files of this worker, which is cleaned up in the same way."""
    return LeaseDirectory(f"{base_directory()}/coord-tmp-{secrets.token_hex(8)}")


@atexit.register
def remove_own() -> None:
    """Remove the directories of this process, which is about to exit although handlers may still be
    running. A forked process leaves those of its parent alone."""
    for reference in _owners.keyrefs():
        if (directory := reference()) is not None and _owners[directory] == os.getpid():
            directory.remove_now()


def remove_leftovers() -> None:
    """Remove the directories of workers that have crashed, without waiting for that."""
    with contextlib.suppress(PermanentError, OSError):  # a run that needs the directory reports it
        if (base := Path(base_directory())).is_dir():
            _in_background(lambda: _sweep(base))


def _sweep(base: Path) -> None:
    with contextlib.suppress(OSError):
        for path in [one for one in base.iterdir() if _SWEPT.fullmatch(one.name)]:
            with contextlib.suppress(OSError), contextlib.ExitStack() as stack:
                stack.callback(os.close, descriptor := _open(path))
                _lock(descriptor, waits=False)
                hang_up(str(path))
                remove_tree(path)


def _lock(descriptor: int, *, waits: bool) -> None:
    import fcntl  # missing on Windows, where the SDK imports this module

    fcntl.flock(descriptor, fcntl.LOCK_EX | (0 if waits else fcntl.LOCK_NB))


def _open(path: Path) -> int:
    return os.open(path, os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW)


def _in_background(work: Callable[[], None]) -> None:
    """The interpreter waits for the thread before it exits."""
    if clock.is_virtual():
        contextvars.Context().run(work)  # as in a thread, so it is no access by the handler
    else:
        threading.Thread(target=work, name="workspace-cleanup", daemon=False).start()
