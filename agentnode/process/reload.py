"""The Python files of a project, and their changes, for `agentnode run --reload`."""

from __future__ import annotations

import asyncio
import os
from collections.abc import AsyncGenerator, Iterable, Iterator
from itertools import islice
from pathlib import Path
from typing import Final

_PERIOD_S: Final = 0.3
_MOST_FILES: Final = 10_000  # that are looked at, and as many folders
_NOT_SOURCES: Final = frozenset({"__pycache__", "node_modules", "site-packages"})


async def changes(folders: Iterable[str], period_s: float = _PERIOD_S) -> AsyncGenerator[str]:
    """Yield a changed file each time that Python files in or below these folders have changed, and
    have then stayed as they are for a moment."""
    folders = list(folders)
    known = await asyncio.to_thread(_stamps, folders)
    while True:
        await asyncio.sleep(period_s)
        found = await asyncio.to_thread(_stamps, folders)
        if found == known:
            continue
        while (later := await asyncio.to_thread(_stamps, folders)) != found:
            found = later
            await asyncio.sleep(period_s)
        changed = dict(found.items() ^ known.items())
        known = found
        yield min(changed)


def _stamps(folders: Iterable[str]) -> dict[str, int]:
    """Return when each file was changed."""
    found = {}
    for file in _files(folders):
        try:
            found[file] = os.stat(file).st_mtime_ns
        except OSError:
            continue  # it is gone
        if len(found) == _MOST_FILES:
            break
    return found


def _files(folders: Iterable[str]) -> Iterator[str]:
    for top in folders:
        for folder, inner, names in islice(os.walk(top), _MOST_FILES):
            inner[:] = [one for one in sorted(inner) if _may_have_sources(Path(folder, one))]
            yield from (os.path.join(folder, name) for name in names if name.endswith(".py"))


def _may_have_sources(folder: Path) -> bool:
    hidden = folder.name.startswith(".") or folder.name in _NOT_SOURCES
    return not hidden and not (folder / "pyvenv.cfg").exists()
