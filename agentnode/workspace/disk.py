"""A worker's disk: the limits of a workspace, and the life of its directory.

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
from functools import partial
from pathlib import Path
from typing import Final

import pydantic

from agentnode.base.work.trees import hang_up
from agentnode.errors import PermanentError
from agentnode.replay.journal.lease_paths import BASE_VARIABLE, NAME, base_directory
from coord.client.files.directory import Limits, remove_tree
from coord.common import clock

BYTES_VARIABLE: Final = "AGENTNODE_WORKSPACE_MAX_BYTES"
FILES_VARIABLE: Final = "AGENTNODE_WORKSPACE_MAX_FILES"
_MAX_BYTES: Final = 1024**3
_MAX_FILES: Final = 100_000
_MIN_FREE_BYTES: Final = 1024**2
_SWEEP_EVERY_S: Final = 60
_SWEPT: Final = re.compile(f"({NAME.pattern}|coord-tmp-[0-9a-f]{{16}})([.][0-9a-f]{{8}})?")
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


def is_full(base: str) -> bool:
    return shutil.disk_usage(base).free < _MIN_FREE_BYTES


class LeaseDirectory:
    """Locks a directory, which it creates or empties. Raises BlockingIOError if that is locked."""

    def __init__(self, path: str, *, waits: bool = False) -> None:
        self.path = Path(path)
        base = self.path.parent
        base.mkdir(mode=0o700, parents=True, exist_ok=True)
        if base.stat().st_uid not in (os.getuid(), 0) and not os.environ.get(BASE_VARIABLE):
            raise PermissionError(f"{base} belongs to another user")
        self._unlock = weakref.finalize(self, os.close, _create(self.path, waits=waits))
        self._removing = threading.RLock()
        self.clear(hangs_up=True)
        _owners[self] = os.getpid()
        if not 0 <= clock.now_s() - _swept_s.get(base, -_SWEEP_EVERY_S) < _SWEEP_EVERY_S:
            _swept_s[base] = clock.now_s()
            _in_background(lambda: _sweep(base))

    def clear(self, *, hangs_up: bool, now: bool = False) -> None:
        """Empty the directory immediately, so that a step that is still running finds no files
        rather than some of them. Unless `now`, they are deleted in the background."""
        with self._removing, contextlib.suppress(OSError):  # a later sweep tries again
            if self._unlock.alive and (trash := contextvars.Context().run(_empty, self.path)):
                delete = partial(_delete, *trash, hangs_up=hangs_up)
                delete() if now else _in_background(delete)

    def remove(self, *, hangs_up: bool = False, now: bool = False) -> None:
        with self._removing:
            self.clear(hangs_up=hangs_up, now=now)
            with contextlib.suppress(OSError):
                if self._unlock.alive:  # otherwise another execution may have the path by now
                    contextvars.Context().run(self.path.rmdir)
            self._unlock()


def neighbour_of(path: Path) -> str:
    """Return a new path with this prefix, by which the users of moved files can still be found."""
    return str(path.with_suffix(f".{secrets.token_hex(4)}"))


def rename(source: Path, target: Path) -> None:
    """A directory must be writable to get another parent."""
    if source.is_symlink() or os.access(source, os.W_OK):
        source.rename(target)
    else:
        source.chmod((mode := source.stat().st_mode) | 0o200)
        source.rename(target).chmod(mode)


def _create(path: Path, *, waits: bool) -> int:
    """Return a locked descriptor of a directory, which is created if necessary."""
    while True:  # its holder or a sweep may remove the directory before it is locked
        is_new = False
        with contextlib.suppress(FileExistsError):
            path.mkdir(mode=0o700, parents=True)
            is_new = True
        with contextlib.suppress(FileNotFoundError):
            if not is_new and path.lstat().st_uid != os.getuid():
                raise BlockingIOError(f"{path} belongs to another user")
            return _locked(path, waits=waits)


def _empty(path: Path) -> tuple[Path, int] | None:
    """Move a directory's content to a neighbour. Return that with its locked descriptor, without
    which a sweep could take it away halfway through."""
    if not (names := os.listdir(path)):
        return None
    descriptor = _create(trash := Path(neighbour_of(path)), waits=True)
    try:
        for name in names:
            rename(path / name, trash / name)
    except BaseException:
        os.close(descriptor)
        raise
    return trash, descriptor


def _delete(path: Path, descriptor: int, *, hangs_up: bool) -> None:
    try:
        if hangs_up:
            hang_up(str(path))
        with contextlib.suppress(OSError):
            remove_tree(path)
    finally:
        os.close(descriptor)


def temporary_directory() -> LeaseDirectory:
    """Return a directory for other files of this worker, which is cleaned up in the same way."""
    return LeaseDirectory(f"{base_directory()}/coord-tmp-{secrets.token_hex(8)}", waits=True)


@atexit.register
def remove_own() -> None:
    """Remove the directories of this process, which is about to exit although handlers may still be
    running. A forked process leaves those of its parent alone."""
    for reference in _owners.keyrefs():
        if (directory := reference()) is not None and _owners[directory] == os.getpid():
            directory.remove(hangs_up=True, now=True)


def remove_leftovers() -> None:
    """Remove the directories of workers that have crashed, without waiting for that."""
    with contextlib.suppress(PermanentError, OSError):  # a run that needs the directory reports it
        if (base := Path(base_directory())).is_dir():
            _in_background(lambda: _sweep(base))


def _sweep(base: Path) -> None:
    with contextlib.suppress(OSError):
        for path in [one for one in base.iterdir() if _SWEPT.fullmatch(one.name)]:
            with contextlib.suppress(OSError):
                descriptor = _locked(path, waits=False)
                try:  # a run may be waiting for the path, so this frees it first
                    trash = path.rename(neighbour_of(path))
                    _delete(trash, os.dup(descriptor), hangs_up=True)
                finally:
                    os.close(descriptor)


def _locked(path: Path, *, waits: bool) -> int:
    """Return a locked descriptor. Raises FileNotFoundError if the directory was removed."""
    import fcntl  # missing on Windows, where the SDK imports this module

    with contextlib.ExitStack() as stack:
        descriptor = os.open(path, os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW)
        stack.callback(os.close, descriptor)
        fcntl.flock(descriptor, fcntl.LOCK_EX | (0 if waits else fcntl.LOCK_NB))
        if not os.path.samestat(os.fstat(descriptor), path.lstat()):
            raise FileNotFoundError(path)
        stack.pop_all()
        return descriptor


def _in_background(work: Callable[[], None]) -> None:
    """The interpreter waits for the thread before it exits."""
    if clock.is_virtual():
        contextvars.Context().run(work)  # as in a thread, so it is no access by the handler
    else:
        threading.Thread(target=work, name="workspace-cleanup", daemon=False).start()
