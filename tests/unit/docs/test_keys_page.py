"""docs/guides/keys.md: its Python runs, and its file is valid."""

from __future__ import annotations

import re
import sys
import types
from pathlib import Path

import pytest

from coord.workflow.files import read_text

PAGE = Path(__file__).parents[3] / "docs" / "guides" / "keys.md"
TEXT = PAGE.read_text("utf-8")


@pytest.mark.parametrize("name", re.findall(r"^async def (test_\w+)", TEXT, re.MULTILINE))
async def test_the_tests_of_the_page_pass(name: str, monkeypatch: pytest.MonkeyPatch) -> None:
    module = types.ModuleType("keys_of_the_docs")
    monkeypatch.setitem(sys.modules, module.__name__, module)
    for block in re.findall(r"```python\n(.*?)```", TEXT, re.DOTALL):
        exec(compile(block, str(PAGE), "exec"), vars(module))
    await getattr(module, name)()


def test_the_file_of_the_page_computes_its_options() -> None:
    (text,) = re.findall(r"```yaml\n(.*?)```", TEXT, re.DOTALL)
    found = read_text(text).definition
    assert [one.input for one in found.keys.computed] == ["customer.id", "tenant"]
    assert [len(node.computed) for node in found.nodes] == [1, 1, 2]
