"""Replaces a file as a whole, so that a reader finds either the old content or the new one."""

from __future__ import annotations

import os
import stat
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import IO, Final

_DEFAULT_MODE: Final = 0o666


@contextmanager
def replacing(
    path: str | os.PathLike[str],
    *,
    mode: int | None = None,
    sync: bool = False,
    follow: bool = False,
) -> Iterator[IO[bytes]]:
    """Yield a temporary file that replaces `path` if the block succeeds, and is deleted otherwise.
    Raises OSError.

    The file has `mode`, less the umask, from its first byte. By default it keeps the mode of the
    file that it replaces. With `sync`, a power cut cannot leave it incomplete. `follow` is for
    paths that users choose: a symbolic link is followed instead of replaced, and a device or pipe
    is written in place."""
    target = Path(path)
    if follow:
        if target.exists() and not target.is_file():
            with target.open("wb") as special:
                yield special
            return
        target = target.resolve()
    kept_mode = None
    if mode is None:
        with suppress(FileNotFoundError):
            kept_mode = stat.S_IMODE(target.stat().st_mode)
        mode = _DEFAULT_MODE if kept_mode is None else kept_mode
    # The target's own name may already be as long as a name can be.
    temporary = target.with_name(f".{os.urandom(8).hex()}.partial")
    try:
        file = open(temporary, "xb", opener=lambda name, flags: os.open(name, flags, mode))  # noqa: SIM115
    except OSError as error:
        error.filename = os.fspath(path)
        raise
    try:
        with file:
            yield file
            if sync:
                file.flush()
                os.fsync(file.fileno())
        if kept_mode is not None:
            temporary.chmod(kept_mode)  # the umask may have removed bits
        temporary.replace(target)
    except BaseException:
        temporary.unlink(missing_ok=True)
        raise
