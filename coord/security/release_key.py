"""The file with the secret that signs and encrypts releases. Only workers may have it, because
whoever has it can make them run any code."""

from __future__ import annotations

import os
import secrets
from contextlib import suppress
from pathlib import Path
from typing import Final

from coord.security.private_files import replace_file

RELEASE_KEY_FILE: Final = "release.key"


def new_release_key() -> bytes:
    """Return the content of a new file. It has no newline, so a variable can take it as it is."""
    return secrets.token_hex(32).encode()


def ensure_release_key(path: Path) -> None:
    """Write a new key to a private file, unless the file exists. If several processes do this at
    the same time, all end up with the same complete file. Raises OSError."""
    if path.exists():
        return
    path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
    draft = path.with_name(f".{secrets.token_hex(8)}.key")
    replace_file(draft, new_release_key())
    try:
        with suppress(FileExistsError):
            path.hardlink_to(draft)  # unlike a rename, this never replaces another process's key
    finally:
        draft.unlink()
    if os.name == "posix":  # a power cut must not lose the key of a release that the cluster keeps
        folder = os.open(path.parent, os.O_RDONLY)
        try:
            os.fsync(folder)
        finally:
            os.close(folder)
