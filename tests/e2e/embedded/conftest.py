from __future__ import annotations

from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from coord.client.embedded_store import close_stores
from tests.support.stores import ROOT, Site


@pytest.fixture
def site(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Site]:
    """An unconfigured project, whose path has odd characters and is too long for a socket."""
    project, hooks = tmp_path / ("my app, 100% é?#" + "x" * 100), tmp_path / "hooks"
    project.mkdir()
    hooks.mkdir()
    monkeypatch.chdir(project)
    monkeypatch.syspath_prepend(hooks)
    monkeypatch.setenv("PYTHONPATH", str(ROOT))
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    for name in ("COORD_DIR", "COORD_ENDPOINTS"):
        monkeypatch.delenv(name, raising=False)
    with ExitStack() as stack:
        stack.callback(close_stores)
        yield Site(project / ".coord", hooks, stack)
