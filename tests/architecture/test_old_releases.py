"""The manual and the source describe today's product. Only the changelog, the table of feature
levels and the readers of old data name an unsupported release, or a level at which no node serves.
"""

from __future__ import annotations

import re
from functools import cache
from pathlib import Path

import pytest

from coord.core.base.levels import LOWEST_LEVEL
from tests.support.suite import ROOT

OLDEST_SUPPORTED_MINOR = 9
FOLDERS = ("agentnode", "chaos", "clients/typescript/src", "coord", "docs", "proto")
SUFFIXES = {".css", ".html", ".js", ".md", ".proto", ".py", ".pyi", ".toml", ".ts", ".yaml"}
EXEMPT = {"CHANGELOG.md", "coord/core/base/levels.py"}
READER = re.compile(r'(?:#.*\n|\n)*r?"""Reads stored data:')

SPACE = r"(?: |\n[ \t]*(?:(?:#|//|\*) *)?)"  # also the line break within a comment
# coord has had no patch releases, so a version such as 0.7.61 belongs to other software.
VERSION = re.compile(r"0(?<![\d.]0)\.([1-9]\d*)(\.0)?(?!\.?\d)")
LEVEL = re.compile(rf"evels?(?:-|{SPACE}(?:(?:is|of|below|above|to){SPACE})*)(\d+)\b(?![.,]\d)")
# Without its last digit, a version looks like any other number, unless these words surround it.
BEFORE_SHORT = re.compile(r"\b(?:coord|releases?|versions?|nodes (?:run|to)) v?$", re.IGNORECASE)
AFTER_SHORT = re.compile(
    r" (?:(?:or|and) (?:earlier|later|newer|older)|(?:node|worker|client)s?)\b"
)
REQUIREMENT = re.compile(r"[=<>~^@]v?$")
OTHER_LEVELS = re.compile(r"\b(?:compression|zstd|gzip|priority|nesting) l$", re.IGNORECASE)
# Other software whose name in prose does not end with the name of a package in constraints.txt.
PRODUCTS = {"adk", "agents", "ai", "codex", "opencode", "seaweedfs"}


@cache
def other_software() -> set[str]:
    pins = (ROOT / "constraints.txt").read_text("utf-8").lower()
    return {*PRODUCTS, *re.findall(r"^([\w.-]+)==", pins, re.MULTILINE)}


def is_old_release(found: re.Match[str]) -> bool:
    if int(found[1]) >= OLDEST_SUPPORTED_MINOR:
        return False
    before = found.string[max(0, found.start() - 60) : found.start()]
    if not (
        found[2] or BEFORE_SHORT.search(before) or AFTER_SHORT.match(found.string, found.end())
    ):
        return False
    name = re.search(rf"([\w.-]+)(?:\[[\w,]+\])?`?{SPACE}v?$", before)
    return not REQUIREMENT.search(before) and not (name and name[1].lower() in other_software())


def is_old_level(found: re.Match[str]) -> bool:
    before = found.string[max(0, found.start() - 20) : found.start()]
    is_level = re.search(r"\b[Ll]$", before) and not OTHER_LEVELS.search(before)
    return bool(is_level) and int(found[1]) < LOWEST_LEVEL


def lines_that_name_the_past(text: str) -> list[int]:
    found = [
        *filter(is_old_release, VERSION.finditer(text)),
        *filter(is_old_level, LEVEL.finditer(text)),
    ]
    return sorted({text.count("\n", 0, one.start()) + 1 for one in found})


def mentions(root: Path) -> list[str]:
    paths = [*root.glob("*.md"), *root.glob("clients/*/README.md")]
    for top in FOLDERS:
        paths += (folder / name for folder, _, names in (root / top).walk() for name in names)
    found = []
    for path in sorted(path for path in paths if path.suffix in SUFFIXES):
        text = path.read_text("utf-8")
        if (lines := lines_that_name_the_past(text)) and not (
            path.suffix == ".py" and READER.match(text)
        ):
            name = path.relative_to(root).as_posix()
            found += [] if name in EXEMPT else [f"{name}:{line}" for line in lines]
    return found


def test_nothing_else_names_an_old_release_or_level() -> None:
    found = mentions(ROOT)
    assert not found, (
        "describe today's behavior, or move the text to the changelog, or to a module whose"
        ' docstring starts with "Reads stored data:"\n' + "\n".join(found)
    )


@pytest.mark.parametrize(
    "text",
    [
        "# Workers of 0.8.0 cannot read this.",
        "Release 0.5.0 wrote no stamps",
        "scripts/bench --checkout ../coord-0.6.0",
        "keep workers on coord v0.1.0.",
        'help="Upgrade all nodes to 0.3 first."',
        "A leader that runs 0.3 or later",
        "// Needs feature level 13.",
        "Level 0 has no such rule",
        "levels 1 to 7",
        "a level-8 cluster",
        "0 if the level is below 8",
        "    # from feature level\n    # 10 on",
    ],
)
def test_a_planted_mention_is_found(text: str) -> None:
    assert lines_that_name_the_past(f"first line\n{text}") == [2]


@pytest.mark.parametrize(
    "text",
    [
        "Workers of 0.9.0 and 0.10.0 serve at level 14 and level 15.",
        "PySyncObj 0.3.17, Deep Agents 0.7.61 or newer, Temporal 1.31.0 and Python 3.15.0",
        "PySyncObj 0.3.0, `uvicorn[standard]` 0.4.0, typer 0.8 or newer and Pydantic AI 0.8.0",
        'pip install "deepagents>=0.7.0"; npm install @grpc/proto-loader@0.8.0',
        "It listens on 10.0.1.0, 0.0.0.0 or 127.0.0.1.",
        "A release takes 0.5 s, or 0.8 s at most.",
        "zstd level 3, 64 levels down, level = 3, level - 1.0",
    ],
)
def test_other_versions_and_levels_are_allowed(text: str) -> None:
    assert lines_that_name_the_past(text) == []


def test_only_the_changelog_the_table_and_the_readers_are_exempt(tmp_path: Path) -> None:
    reader = '"""Reads stored data: the journals of 0.4.0."""\n'
    allowed = {**dict.fromkeys(EXEMPT, "# 0.4.0\n"), "coord/reader.py": reader}
    planted = {
        "README.md": "0.4.0",
        "agentnode/late.py": f"import os\n{reader}",
        "chaos/run.py": 'HELP = "Needs level 8."',
        "clients/typescript/src/client.ts": "// level 10",
        "docs/guides/page.md": reader,
        "proto/coord/v1/tasks.proto": "// since 0.4.0",
    }
    for name, text in (allowed | planted).items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(text, "utf-8")
    assert {one.partition(":")[0] for one in mentions(tmp_path)} == set(planted)
