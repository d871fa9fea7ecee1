"""Every rule in docs/internals/raft-safety.md names a check, and every named check exists."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[3]
TEXT = (ROOT / "docs" / "internals" / "raft-safety.md").read_text(encoding="utf-8")
CHECK = re.compile(r"^- `(.+?)::(.+)`$", re.MULTILINE)
FILES = [path.as_posix() for kind in ("py", "txt") for path in (ROOT / "tests").rglob(f"*.{kind}")]


def exists(file: str, name: str) -> bool:
    """`file` is the end of exactly one path below tests/."""
    paths = [Path(path) for path in FILES if path.endswith(f"/{file}")]
    line = f"\n== {name}\n" if file.endswith(".txt") else f"def {name}("
    return len(paths) == 1 and line in paths[0].read_text(encoding="utf-8")


def test_every_named_check_exists() -> None:
    checks = CHECK.findall(TEXT)
    assert len(checks) == TEXT.count("\n- ")
    assert [check for check in checks if not exists(*check)] == []


def test_every_rule_names_a_check() -> None:
    rules = TEXT.split("\n**")[1:]
    assert len(rules) > 20
    assert [rule.partition("**")[0] for rule in rules if not CHECK.search(rule)] == []


@pytest.mark.parametrize(
    ("file", "name"),
    [
        ("election.txt", "a node that hears a leader"),
        ("test_epoch.py", "test_only_nodes"),
        ("test_missing.py", "test_only_nodes_of_one_restore_connect"),
    ],
)
def test_a_renamed_check_is_noticed(file: str, name: str) -> None:
    assert not exists(file, name)
