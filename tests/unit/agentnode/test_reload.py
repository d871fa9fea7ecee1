"""Changes of Python files are noticed, those of other files are not."""

from __future__ import annotations

import asyncio
from pathlib import Path

from agentnode.process import reload as sources


async def test_changes_are_told_once(tmp_path: Path) -> None:
    package, hidden, environment = tmp_path / "a", tmp_path / ".b", tmp_path / "c"
    for folder in (package, hidden, environment):
        folder.mkdir()
        (folder / "module.py").write_text("1")
    (environment / "pyvenv.cfg").touch()
    changes = sources.changes([str(tmp_path)], period_s=0.02)
    coming = asyncio.ensure_future(anext(changes))
    await asyncio.sleep(0)  # it looks at the files in a thread
    for text in ("22", "333"):
        for folder in (hidden, environment):
            (folder / "module.py").write_text(text)
        (package / "notes.txt").write_text(text)
        while not coming.done():
            (package / "module.py").write_text(text)
            await asyncio.wait({coming}, timeout=0.5)
        assert coming.result() == str(package / "module.py")
        coming = asyncio.ensure_future(anext(changes))
    (package / "module.py").unlink()
    assert await coming == str(package / "module.py")
