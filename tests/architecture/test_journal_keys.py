"""In `coord`, only `coord.common.journal_keys` knows how the hint of a journal key is written."""

from __future__ import annotations

import ast
import re

import pytest

from coord.common import journal_keys
from tests.architecture.test_import_arrows import module_name, modules_in

_SPLITTING = {"split", "rsplit", "partition", "rpartition"}
_SUSPECT = re.compile(r'x1f|\.hint\b|[a-z];"')


def offences(source: str) -> list[int]:
    """Return the lines that spell out a hint or its mark, or that take a hint apart."""
    found = []
    for node in ast.walk(ast.parse(source)) if _SUSPECT.search(source) else ():
        match node:
            case ast.Constant(str(text)):
                has_mark = journal_keys.HINT_MARK in text.replace("-\x1f", "")  # not in a range
                if has_mark or re.fullmatch(r"([a-z]+;)+", text):
                    found.append(node.lineno)
            case ast.Attribute(ast.Attribute(attr="hint"), method) if method in _SPLITTING:
                found.append(node.lineno)
    return found


def test_one_module_owns_the_format() -> None:
    found = [
        f"{name}:{line}"
        for path in modules_in("coord")
        if not (name := module_name(path)).startswith(("coord.pb", journal_keys.__name__))
        for line in offences(path.read_text(encoding="utf-8"))
    ]
    assert not found


@pytest.mark.parametrize(
    "source", [r'key.partition("\x1f")', 'hint == "restart;"', 'entry.hint.split(";")']
)
def test_another_reader_is_found(source: str) -> None:
    assert offences(source) == [1]
