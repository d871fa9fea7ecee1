"""Regular expressions match the same text on every supported Python.

Before 3.11.5, a possessive group such as `(?:...)*+` can keep what its last, failed iteration has
consumed. An atomic group restores the position when it fails, so `(?>...)*+` is correct there. It
matches the same text, and needs no backtracking stack either."""

from __future__ import annotations

import re

import pytest

from tests.architecture.test_import_arrows import module_name, modules_in

POSSESSIVE_END = re.compile(r"\)(?:[*+?]|\{+[\d,]+\}+)\+")
TOKEN = re.compile(r"\\.|\(\?>|[()]")


def has_unsafe_group(line: str) -> bool:
    """Return whether a possessive group ends in this line without beginning there as atomic."""
    opened = []
    for token in TOKEN.finditer(line):
        if token[0].startswith("("):
            opened.append(token[0])
        elif token[0] == ")":
            opening = opened.pop() if opened else ""
            if opening != "(?>" and POSSESSIVE_END.match(line, token.start()):
                return True
    return False


def test_possessive_groups_are_atomic() -> None:
    found = [
        f"{module_name(path)}:{number}"
        for path in modules_in("coord", "agentnode", "chaos")
        if POSSESSIVE_END.search(source := path.read_text(encoding="utf-8"))
        for number, line in enumerate(source.splitlines(), 1)
        if has_unsafe_group(line)
    ]
    assert not found, "write (?>...)*+ instead of (?:...)*+"


@pytest.mark.parametrize("pattern", ["(?:a|-(?!-))++", "(?:a(?>b))*+", r"(?:a\()?+", "(?:ab){2,}+"])
def test_an_unsafe_group_is_found(pattern: str) -> None:
    assert has_unsafe_group(pattern)
    assert not has_unsafe_group(pattern.replace("(?:", "(?>"))
