"""Only the table in `coord/core/base/levels.py` gives feature levels as numbers."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

from coord.core.base import levels

ROOT = Path(__file__).resolve().parents[2]
TABLE = "coord/core/base/levels.py"
FROM_TASK_OPTIONS = "coord/common/task_options/table.py"  # generated
NUMBER = re.compile(
    r"""(?: LEVEL (?::\ \w+)? \ =\      # a constant
          | level \ (?:[<>]=?|[=!]=)\   # a comparison
          | \b level= | Trim\(          # an argument
        ) [1-9]\d* \b (?!\.)
      | \b [1-9]\d* \ [<>]=? \ [\w.]* level \b""",
    re.VERBOSE,
)
OTHER_MEANINGS = re.compile("zstd|MAX_LEVEL|RAISE_LEVEL =", re.IGNORECASE)


def numbered_levels(source: str) -> list[str]:
    lines = (line for line in source.splitlines() if "level" in line.lower() or "Trim(" in line)
    return [line for line in lines if NUMBER.search(line) and not OTHER_MEANINGS.search(line)]


@pytest.fixture(scope="module")
def sources() -> dict[str, str]:
    paths = {*ROOT.glob("coord/**/*.py"), *ROOT.glob("agentnode/**/*.py")}
    paths -= {ROOT / TABLE, ROOT / FROM_TASK_OPTIONS}
    return {str(path.relative_to(ROOT)): path.read_text(encoding="utf-8") for path in paths}


def test_no_other_module_has_the_number_of_a_level(sources: dict[str, str]) -> None:
    found = {name: lines for name, text in sources.items() if (lines := numbered_levels(text))}
    assert not found, f"use a constant from {TABLE}"


def test_each_feature_is_described_once_in_order_and_used(sources: dict[str, str]) -> None:
    table = (ROOT / TABLE).read_text(encoding="utf-8")
    names = re.findall(r'^(\w+): Final = \d+\n""".+"""$', table, re.MULTILINE)
    assert names == [name for name in vars(levels) if name.isupper()]
    highest, _lowest, *features = (getattr(levels, name) for name in names)
    assert [*features, highest] == sorted([*features, highest])
    lines = (line for text in sources.values() for line in text.splitlines() if "_LEVEL" in line)
    assert not set(names).difference(re.findall(r"\w+", " ".join(lines)))


@pytest.mark.parametrize(
    "line",
    [
        "_KEYS_LEVEL: Final = {}",
        "LEVEL = {}",
        "if ctx.level >= {}:",
        "return claim.feature_level < {}",
        "if before < {} <= ctx.level:",
        "row_of(K.FORK_TASK, ForkTask, level={})",
        "Trim({}, _without_keys)",
    ],
)
def test_a_planted_number_is_found(line: str) -> None:
    assert numbered_levels(line.format(12)) == [line.format(12)]
    assert numbered_levels(line.format("PINS_LEVEL")) == []
