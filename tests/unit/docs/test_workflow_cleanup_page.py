"""docs/guides/workflow-cleanup.md: its Python runs, and its file is valid."""

from __future__ import annotations

import re
import sys
import types
from pathlib import Path

import pytest

from coord.workflow.files import read_text

PAGE = Path(__file__).parents[3] / "docs" / "guides" / "workflow-cleanup.md"
TEXT = PAGE.read_text("utf-8")


@pytest.mark.parametrize("name", re.findall(r"^async def (test_\w+)", TEXT, re.MULTILINE))
async def test_the_tests_of_the_page_pass(name: str, monkeypatch: pytest.MonkeyPatch) -> None:
    module = types.ModuleType("cleanup_of_the_docs")
    monkeypatch.setitem(sys.modules, module.__name__, module)
    for block in re.findall(r"```python\n(.*?)```", TEXT, re.DOTALL):
        exec(compile(block, str(PAGE), "exec"), vars(module))
    await getattr(module, name)()


def test_the_file_of_the_page_has_both_handlers() -> None:
    (text,) = re.findall(r"```yaml\n(.*?)```", TEXT, re.DOTALL)
    found = read_text(text).definition
    assert (found.on_failure.task.type, found.on_exit.task.type) == ("alert", "close_cart")
