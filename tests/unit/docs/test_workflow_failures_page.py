"""docs/guides/workflow-failures.md: its Python runs."""

from __future__ import annotations

import re
import sys
import types
from pathlib import Path

import pytest

PAGE = Path(__file__).parents[3] / "docs" / "guides" / "workflow-failures.md"
TEXT = PAGE.read_text("utf-8")


@pytest.mark.parametrize("name", re.findall(r"^async def (test_\w+)", TEXT, re.MULTILINE))
async def test_the_tests_of_the_page_pass(name: str, monkeypatch: pytest.MonkeyPatch) -> None:
    module = types.ModuleType("failures_of_the_docs")
    monkeypatch.setitem(sys.modules, module.__name__, module)
    for block in re.findall(r"```python\n(.*?)```", TEXT, re.DOTALL):
        exec(compile(block, str(PAGE), "exec"), vars(module))
    await getattr(module, name)()
